//! Named random streams. Each part of a world has its own, so that its draws never shift another's.
//!
//! ChaCha's output is the same in every release of its crate, so a failing seed stays reproducible.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// The stream named `label` in the world of `seed`.
pub fn stream(seed: u64, label: &str) -> ChaCha8Rng {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&seed.to_be_bytes());
    hasher.update(label.as_bytes());
    ChaCha8Rng::from_seed(*hasher.finalize().as_bytes())
}

/// Returns `true` with a probability of `per_mille`. It draws even if that is 0, so that changing a
/// probability does not shift later draws.
pub(crate) fn happens(rng: &mut ChaCha8Rng, per_mille: u32) -> bool {
    rng.random_range(0..1_000) < per_mille
}
