//! Membership, invitations and leader election of a group; no IO.
