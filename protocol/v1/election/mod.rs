//! Leader election: who plans for everybody in this epoch.
//!
//! One member plans for all, and no member may be able to choose itself. So it is a lottery:
//!
//! 1. **The draw.** Each epoch has a *seed*, a number that was unknown when members chose their
//!    keys. A member puts it through a verifiable random function (VRF): its private key gives
//!    exactly one result for a seed, and a proof that anyone can check with the public key. Nobody
//!    can try again for a better result, or compute another member's. Result and proof are the
//!    member's [`claim`].
//! 2. **The order.** Claims are ranked like runners whose speed is their weight: who has a tenth of
//!    the weight wins a tenth of the races ([`ranking`]). A leader rests for up to three epochs;
//!    [`race`] makes up for what that costs heavy members.
//! 3. **The vote.** Messages are late or lost, so members may know different claims. Each votes for
//!    the best one it knows. Votes of more than two thirds of the weight are a [`certificate`].
//!    Two of them in one round would need a third of the weight to vote twice, which is signed and
//!    so can be proven ([`crate::evidence`]).
//! 4. **The next round.** A certified leader that publishes no plan is replaced: up to four rounds
//!    an epoch.
//! 5. **The chain.** A certified claim becomes a *record*. The leader's random number goes into the
//!    seed of the epoch after the next, and each record names the one before it. The end of this
//!    chain is the [`tip`]: whoever was away needs only that, with its certificate, to go on.
//!
//! With up to three members a simple majority decides, which survives crashes but no liar.
//!
//! Leading is a service, not a power. Nothing in this module may decide about money: a wrong, late
//! or forked election costs an epoch and never a millisatoshi.

pub mod certificate;
pub mod checks;
pub mod claim;
pub mod durable;
pub mod fairness;
pub mod file;
pub mod machine;
mod pool;
pub mod race;
pub mod ranking;
pub mod tip;
pub mod types;

pub use certificate::CheckedCertificate;
pub use checks::{Checks, Curves};
pub use claim::CheckedClaim;
pub use durable::{Durable, ElectionRecord};
pub use fairness::{FairnessReport, simulate_fairness};
pub use file::{CertificateFileError, VerifiedCertificate, verify_file};
pub use machine::{Context, Election, ElectionEffect, Genesis, Settings};
pub use tip::View;
pub use types::{Certificate, Claim, Endorse, Endorsement, Tip};

#[cfg(test)]
pub(crate) mod tests;
