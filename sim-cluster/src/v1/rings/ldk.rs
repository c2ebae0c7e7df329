//! Rings over LDK nodes.

use super::CAPACITY_SAT;
use super::legs::{self, Circle, Leg, wrong};
use crate::cli::options::RingsOptions;
use crate::error::ClusterError;
use crate::launch::lightning::failed;
use async_trait::async_trait;
use debal_ldk_client::wire::Hop;
use debal_ldk_client::{Fee, LdkNetwork, NewChannel, Program};
use std::time::{Duration, Instant};

pub use super::legs::LightningRings;

/// Blocks until an HTLC of a circular payment expires at its payee, and between two of them.
const CLTV: u32 = 60;

/// Starts a ring of Lightning nodes and measures.
///
/// # Errors
/// The first thing that fails.
pub async fn measure(options: &RingsOptions) -> Result<LightningRings, ClusterError> {
    let program = Program::beside_this_one().map_err(ClusterError::Usage)?;
    let (size, started) = (options.size, Instant::now());
    let aliases: Vec<String> = (0..size).map(|number| format!("ring {number}")).collect();
    let network = LdkNetwork::start(program, &options.out, &aliases).await;
    let mut network = network.map_err(failed)?;
    let free = Fee { base_msat: 0, ppm: 0, cltv: 48 };
    let channel = |number: usize| NewChannel {
        ends: [number, (number + 1) % size],
        capacity_sat: CAPACITY_SAT,
        first_msat: CAPACITY_SAT.saturating_mul(500),
        fees: [free; 2],
    };
    let channels: Vec<NewChannel> = (0..size).map(channel).collect();
    let ids = network.open(&channels).await.map_err(failed)?;
    let figures = legs::measure(options, &network, &ids, started.elapsed().as_secs_f64()).await?;
    drop(network);
    std::fs::remove_dir_all(&options.out)
        .map_err(|e| ClusterError::io("remove", &options.out, &e))?;
    Ok(figures)
}

#[async_trait]
impl Circle for LdkNetwork {
    async fn circular(&self, legs: &[Leg]) -> Result<(), ClusterError> {
        let payer = legs.first().and_then(|leg| self.members.get(leg.payer));
        let payer = &payer.ok_or_else(|| wrong("the ring has no legs"))?.node;
        let invoice = payer.invoice(super::AMOUNT_MSAT).await.map_err(wrong)?;
        let hop = |leg: &Leg| Hop { channel: leg.channel, to: leg.key, fee_msat: 0, cltv: CLTV };
        let paid = payer.pay_route(invoice, legs.iter().map(hop).collect()).await.map_err(wrong)?;
        if paid.succeeded { Ok(()) } else { Err(wrong(format!("circular: {paid:?}"))) }
    }

    async fn audit(&self, limit: Duration) -> Result<(i64, Vec<String>), ClusterError> {
        let found = self.settle(limit).await.map_err(failed)?;
        Ok((found.lost_msat, found.violations))
    }
}
