//! The score of an estimate against a true balance.

/// An estimate is scored on whether it predicts that each direction can send 5, 10, 25 and 50 % of
/// the capacity. These are the first end's shares at which the answers change.
pub const TESTED_SHARES: [f64; 8] = [0.05, 0.1, 0.25, 0.5, 0.5, 0.75, 0.9, 0.95];
/// No result counts as less likely than this, as in the agent's own scores.
const MIN_LIKELIHOOD: f64 = 0.01;

/// The mean log loss in nats. `below` has the estimated probability that the first end holds less
/// than each of [`TESTED_SHARES`].
pub fn log_loss(below: [f64; TESTED_SHARES.len()], true_share: f64) -> f64 {
    let loss = |(tested, below): (f64, f64)| {
        let likelihood = if true_share < tested { below } else { 1.0 - below };
        -likelihood.max(MIN_LIKELIHOOD).ln()
    };
    TESTED_SHARES.into_iter().zip(below).map(loss).sum::<f64>() / TESTED_SHARES.len() as f64
}
