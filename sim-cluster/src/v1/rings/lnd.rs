//! Rings over lnd nodes.

use super::legs::{self, Circle, Leg, LightningRings, wrong};
use super::{AMOUNT_MSAT, CAPACITY_SAT};
use crate::cli::options::RingsOptions;
use crate::error::ClusterError;
use crate::launch::{Beside, LndNodes};
use crate::v1::launch::lnd::failed;
use async_trait::async_trait;
use debal_htlc::HtlcNode;
use debal_lnd::NodeKey;
use debal_lnd::payments::{Hop, Outcome, PaymentAddress, PaymentHash, Payments, Route};
use debal_lnd_network::{NewChannel, Policy};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Blocks that a node wants between two HTLCs.
const CLTV: u16 = 40;
/// Blocks that a circular payment leaves: a policy that had to be told again asks for one more.
const GAP: u32 = 41;
/// Blocks until the last one expires: lnd's invoices want eighty, and a block may come meanwhile.
const LAST_CLTV: u32 = 90;

/// Starts a ring of lnd nodes and measures.
///
/// # Errors
/// The first thing that fails.
pub async fn measure(options: &RingsOptions) -> Result<LightningRings, ClusterError> {
    let (size, started) = (options.size, Instant::now());
    let channel = |number: usize| NewChannel {
        ends: [number, (number + 1) % size],
        capacity_sat: CAPACITY_SAT,
        first_sat: CAPACITY_SAT / 2,
        policies: [Policy { base_msat: 0, ppm: 0, cltv: CLTV }; 2],
    };
    let channels: Vec<NewChannel> = (0..size).map(channel).collect();
    let (nodes, ids) = LndNodes::start(size, &channels, &options.out).await?;
    let payers = (0..size).map(|number| Payments::new(nodes.config(number)?).map_err(wrong));
    let circle = LndCircle { payers: payers.collect::<Result<_, _>>()?, nodes };
    let figures = legs::measure(options, &circle, &ids, started.elapsed().as_secs_f64()).await?;
    drop(circle);
    std::fs::remove_dir_all(&options.out)
        .map_err(|e| ClusterError::io("remove", &options.out, &e))?;
    Ok(figures)
}

struct LndCircle {
    nodes: LndNodes,
    payers: Vec<Payments>,
}

impl Beside for LndCircle {
    fn ports(&self) -> Vec<Arc<dyn HtlcNode>> {
        self.nodes.ports()
    }

    fn tables(&self) -> Result<Vec<toml::Table>, ClusterError> {
        self.nodes.tables()
    }
}

#[async_trait]
impl Circle for LndCircle {
    async fn circular(&self, legs: &[Leg]) -> Result<(), ClusterError> {
        let missing = || wrong("the ring has no legs");
        let payer = legs.first().ok_or_else(missing)?.payer;
        let rest = &self.nodes.network.members.get(payer).ok_or_else(missing)?.rest;
        let payer = self.payers.get(payer).ok_or_else(missing)?;
        let invoice = rest.invoice(AMOUNT_MSAT).await.map_err(wrong)?;
        let height = payer.get_info().await.map_err(wrong)?.block_height;
        let hop = |(later, leg): (u32, &Leg)| Hop {
            channel: leg.channel.0,
            to: NodeKey(leg.key.0),
            amount_msat: AMOUNT_MSAT,
            expiry: height.saturating_add(LAST_CLTV).saturating_add(GAP.saturating_mul(later)),
        };
        let mut hops: Vec<Hop> = (0..).zip(legs.iter().rev()).map(hop).collect();
        hops.reverse();
        let route = Route::new(hops, PaymentAddress::new(invoice.address)).map_err(wrong)?;
        match payer.send_to_route(PaymentHash(invoice.hash), &route).await.map_err(wrong)? {
            Outcome::Paid { .. } => Ok(()),
            other => Err(wrong(format!("circular: {other:?}"))),
        }
    }

    async fn audit(&self, limit: Duration) -> Result<(i64, Vec<String>), ClusterError> {
        let found = self.nodes.network.settle(limit).await.map_err(failed)?;
        Ok((found.lost_msat, found.violations))
    }
}
