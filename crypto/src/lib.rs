//! Keys, signatures, the election's VRF, hash locks and digests.
//!
//! Start with [`Identity`], an agent's long-term key. The protocol signs and verifies through a
//! [`Suite`], so that a simulation can use a faster one. [`vrf`] draws the tickets of an election.
//!
//! Every hash and signature covers a label from the [`domain`] table, so that a message of one kind
//! never passes for another. No secret is logged, printed or serialised, and no clock is read.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

pub mod bytes;
pub mod digest;
pub mod domain;
pub mod hashlock;
pub mod identity;
pub mod seed_file;
pub mod signature;
pub mod suite;
pub mod vrf;

pub use bytes::{HexError, NodeId, VrfKey};
pub use digest::Digest;
pub use domain::Domain;
pub use hashlock::{LockHash, Secret};
pub use identity::Identity;
pub use seed_file::{SeedFile, SeedFileError};
pub use signature::{Signature, SignatureError};
pub use suite::{RealSuite, Suite};
pub use vrf::{VrfError, VrfOutput, VrfPreout, VrfProof};
