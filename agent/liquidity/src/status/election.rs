//! The election of the current epoch's leader, as one member sees it. Each member claims the lead
//! with a VRF output, which is its *rank*. The signed votes for the winner form a *certificate*.

use serde::{Deserialize, Serialize};

/// The claims, the votes and their result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ElectionStatus {
    /// One claim for each member that counts in this election, the lowest rank first.
    pub claims: Vec<Claim>,
    /// The number of votes that is needed to elect a leader.
    pub quorum: usize,
    /// The leader's key.
    pub leader: Option<String>,
    /// The round that elected it, from 0.
    pub round: Option<u8>,
    /// The result of verifying its certificate as `debal verify` does.
    pub certificate: Option<CertificateCheck>,
}

/// One member's claim to lead, and its vote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Claim {
    /// The member's key.
    pub key: String,
    /// The member's alias.
    pub alias: String,
    /// The first four bytes of its VRF output in hex; `None` until that has arrived.
    pub rank: Option<String>,
    /// The key of the member that it voted for.
    pub voted_for: Option<String>,
}

/// The result of verifying a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateCheck {
    /// Whether the roster, the VRF proof and all signatures verify.
    pub valid: bool,
    /// The number of signed votes in the certificate. It is issued at the first majority, and lacks
    /// later votes.
    pub votes: usize,
    /// The number of members from which that majority is computed.
    pub counted: usize,
    /// The reason that the certificate is not valid.
    pub error: Option<String>,
}
