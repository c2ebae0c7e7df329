//! Runs a round: alternates passes with the rebalances that they propose.

use async_trait::async_trait;
use debal_liquidity::{Method, Proposal};

/// The maximum number of circular payments in one round.
const PAYMENTS_MAX: usize = 5;

/// The IO of a round: running passes and executing their proposals.
#[async_trait(?Send)]
pub trait Round {
    /// The error that ends a round.
    type Error;

    /// Runs a pass, and returns the proposals that the manager is to start now, the best first.
    async fn pass(&mut self) -> Result<Vec<Proposal>, Self::Error>;

    /// Starts a proposal; `false` if it has to wait.
    async fn execute(&mut self, proposal: &Proposal) -> Result<bool, Self::Error>;
}

/// Alternates passes and rebalances, until no circular payment is worth its price or five are made.
///
/// # Errors
/// The first error of `round`.
pub async fn run_round<R: Round>(round: &mut R) -> Result<(), R::Error> {
    for _ in 0..PAYMENTS_MAX {
        let proposals = round.pass().await?;
        let (circular, others): (Vec<_>, Vec<_>) =
            proposals.iter().partition(|proposal| proposal.quote.method == Method::Circular);
        for proposal in others {
            round.execute(proposal).await?;
        }
        // A payment changes balances and routing history, so the other payments are replanned.
        let Some(best) = circular.first() else { break };
        if !round.execute(best).await? {
            break;
        }
    }
    Ok(())
}
