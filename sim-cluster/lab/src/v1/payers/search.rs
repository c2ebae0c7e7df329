//! Payers as LDK nodes are: the same search for routes, the same learning from failures, the same
//! splits, over balances that are simulated.
//!
//! A payer must never see a balance that is not its own.

use bitcoin::constants::ChainHash;
use bitcoin::secp256k1::{PublicKey, Secp256k1, SecretKey};
use debal_bench::BenchError;
use debal_bench::states::State;
use lightning::ln::channel_state::{ChannelCounterparty, ChannelDetails};
use lightning::ln::msgs::UnsignedChannelUpdate;
use lightning::ln::types::ChannelId;
use lightning::routing::gossip::{NetworkGraph, NodeId};
use lightning::routing::router::{Path, PaymentParameters, RouteParameters, find_route};
use lightning::routing::scoring::{
    ProbabilisticScorer, ProbabilisticScoringDecayParameters, ProbabilisticScoringFeeParameters,
    ScoreUpdate as _,
};
use lightning::types::features::{Bolt11InvoiceFeatures, ChannelFeatures, InitFeatures};
use lightning::util::logger::{Logger, Record};
use sim_cluster::demand::Payment;
use sim_cluster::topology::{Channel, Graph};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Searches for one payment: more than a payer manages in a minute.
const SEARCHES_MAX: u32 = 200;
/// Blocks until a payment expires at its payee.
const FINAL_CLTV: u32 = 18;
/// Part of its capacity that the owner of a channel's end can never spend, as a divisor.
const RESERVE: u64 = 100;
/// Most fee of a payment: a twentieth, and never less than ten satoshi, as in a cluster.
const FEE_MAX_SHARE: u64 = 20;
const FEE_MAX_FLOOR_MSAT: u64 = 10_000;

struct Quiet;

impl Logger for Quiet {
    fn log(&self, _: Record) {}
}

type Known = NetworkGraph<Arc<Quiet>>;

/// The public graph as every payer knows it.
pub(super) struct Gossip {
    known: Arc<Known>,
    keys: Vec<PublicKey>,
    /// LDK takes no news that is older than two weeks, so that its time is today's.
    start: Duration,
}

/// How a payment ended.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Paid {
    pub(super) arrived: bool,
    /// Parts that failed on the way.
    pub(super) in_vain: u32,
    pub(super) fee_msat: u64,
}

/// The payers of one run, with what each has learned.
pub(super) struct Payers<'a> {
    gossip: &'a Gossip,
    learned: Vec<ProbabilisticScorer<Arc<Known>, Arc<Quiet>>>,
}

/// An amount that a channel's end has promised to a payment under way.
type Held = Vec<(usize, usize, u64)>;

const fn id(channel: usize) -> u64 {
    // Blocks start at 1, and the funding transaction is never a block's first.
    ((channel as u64 + 1) << 40) | (1 << 16)
}

fn number(id: u64) -> usize {
    usize::try_from(id >> 40).map_or(usize::MAX, |block| block.saturating_sub(1))
}

impl Gossip {
    /// Announces the channels of `graph` with their policies.
    pub(super) fn of(graph: &Graph) -> Result<Self, BenchError> {
        let odd = |what: String| BenchError::Usage(format!("LDK rejected the graph: {what}"));
        let curve = Secp256k1::new();
        let key = |node: usize| {
            let mut secret = [1u8; 32];
            secret[..8].copy_from_slice(&(node as u64).to_be_bytes());
            let secret = SecretKey::from_slice(&secret).map_err(|error| odd(error.to_string()))?;
            Ok::<_, BenchError>(PublicKey::from_secret_key(&curve, &secret))
        };
        let keys = (0..graph.nodes.len()).map(key).collect::<Result<Vec<_>, _>>()?;
        let start = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let known = Known::new(bitcoin::Network::Regtest, Arc::new(Quiet));
        for (index, channel) in graph.channels.iter().enumerate() {
            let ends = channel.ends.map(|end| NodeId::from_pubkey(&keys[end]));
            let turned = ends[0] > ends[1];
            let [first, second] = if turned { [ends[1], ends[0]] } else { ends };
            let (sat, at) = (Some(channel.capacity_sat), start.as_secs());
            let features = ChannelFeatures::empty();
            known
                .add_channel_from_partial_announcement(id(index), sat, at, features, first, second)
                .map_err(|error| odd(error.err))?;
            for end in [0, 1] {
                let update = update(index, channel, end, turned, start);
                known.update_channel_unsigned(&update).map_err(|error| odd(error.err))?;
            }
        }
        Ok(Self { known: Arc::new(known), keys, start })
    }
}

fn update(
    index: usize,
    channel: &Channel,
    end: usize,
    turned: bool,
    start: Duration,
) -> UnsignedChannelUpdate {
    let policy = &channel.policies[end];
    UnsignedChannelUpdate {
        chain_hash: ChainHash::REGTEST,
        short_channel_id: id(index),
        timestamp: u32::try_from(start.as_secs()).unwrap_or(u32::MAX),
        message_flags: 1,
        channel_flags: u8::from((end == 1) != turned),
        cltv_expiry_delta: policy.cltv,
        htlc_minimum_msat: 1,
        htlc_maximum_msat: channel.capacity_msat() - channel.capacity_msat() / RESERVE,
        fee_base_msat: policy.base_msat,
        fee_proportional_millionths: policy.ppm,
        excess_data: Vec::new(),
    }
}

impl<'a> Payers<'a> {
    pub(super) fn new(gossip: &'a Gossip) -> Self {
        let scorer = |_: &PublicKey| {
            let decay = ProbabilisticScoringDecayParameters::default();
            ProbabilisticScorer::new(decay, Arc::clone(&gossip.known), Arc::new(Quiet))
        };
        Self { gossip, learned: gossip.keys.iter().map(scorer).collect() }
    }

    /// Makes a payment as LDK does: the best route; without the channels that refused this payment
    /// the next one, for what is still missing; until all has arrived or no route is left.
    pub(super) fn pay(&mut self, state: &mut State, payment: &Payment) -> Paid {
        let now = self.gossip.start + Duration::from_millis(payment.at_ms);
        let most_msat = (payment.amount_msat / FEE_MAX_SHARE).max(FEE_MAX_FLOOR_MSAT);
        let mut paid = Paid::default();
        let mut held = Held::new();
        let mut missing_msat = payment.amount_msat;
        let Some(mut parameters) = parameters(self.gossip.keys[payment.to]) else { return paid };
        self.learned[payment.from].time_passed(now);
        for _ in 0..SEARCHES_MAX {
            let own = self.own_channels(state, &held, payment.from);
            let mut wanted =
                RouteParameters::from_payment_params_and_value(parameters.clone(), missing_msat);
            wanted.max_total_routing_fee_msat = Some(most_msat.saturating_sub(paid.fee_msat));
            let found = find_route(
                &self.gossip.keys[payment.from],
                &wanted,
                &self.gossip.known,
                Some(&own.iter().collect::<Vec<_>>()),
                Arc::new(Quiet),
                &self.learned[payment.from],
                &ProbabilisticScoringFeeParameters::default(),
                &[0; 32],
            );
            let Ok(route) = found else { break };
            for path in &route.paths {
                let learned = &mut self.learned[payment.from];
                if let Err(refused) = send(state, &mut held, payment.from, path) {
                    learned.payment_path_failed(path, refused, now);
                    parameters.previously_failed_channels.push(refused);
                    paid.in_vain += 1;
                } else {
                    learned.payment_path_successful(path, now);
                    missing_msat = missing_msat.saturating_sub(path.final_value_msat());
                    paid.fee_msat += path.fee_msat();
                }
            }
            if missing_msat == 0 {
                paid.arrived = true;
                break;
            }
        }
        if paid.arrived {
            for (channel, end, msat) in held {
                let channel = &mut state.channels[channel];
                let after =
                    if end == 0 { channel.held_msat - msat } else { channel.held_msat + msat };
                channel.held_msat = after;
            }
        }
        paid
    }

    fn own_channels(&self, state: &State, held: &Held, payer: usize) -> Vec<ChannelDetails> {
        let end_of = |ends: [u32; 2]| ends.iter().position(|end| *end as usize == payer);
        let channels = state.channels.iter().enumerate();
        let own = channels.filter_map(|(index, channel)| Some((index, end_of(channel.ends)?)));
        own.map(|(index, end)| {
            let peer = self.gossip.keys[state.channels[index].ends[1 - end] as usize];
            let capacity_sat = state.channels[index].capacity_msat / 1_000;
            details(index, peer, capacity_sat, free_msat(state, held, index, end))
        })
        .collect()
    }
}

fn parameters(payee: PublicKey) -> Option<PaymentParameters> {
    let mut features = Bolt11InvoiceFeatures::empty();
    features.set_variable_length_onion_required();
    features.set_payment_secret_required();
    features.set_basic_mpp_optional();
    PaymentParameters::from_node_id(payee, FINAL_CLTV).with_bolt11_features(features).ok()
}

/// What an end can still promise.
fn free_msat(state: &State, held: &Held, channel: usize, end: usize) -> u64 {
    let promised = held.iter().filter(|(other, of, _)| (*other, *of) == (channel, end));
    let promised: u64 = promised.map(|(_, _, msat)| msat).sum();
    let channel = &state.channels[channel];
    channel.holds(end).saturating_sub(channel.capacity_msat / RESERVE).saturating_sub(promised)
}

/// Locks one part along its path, or names the channel that cannot carry it and locks nothing.
fn send(state: &State, held: &mut Held, payer: usize, path: &Path) -> Result<(), u64> {
    let (before, mut at) = (held.len(), payer);
    for (index, hop) in path.hops.iter().enumerate() {
        let channel = number(hop.short_channel_id);
        let msat: u64 = path.hops[index..].iter().map(|hop| hop.fee_msat).sum();
        let ends = state.channels[channel].ends;
        let end = usize::from(ends[0] as usize != at);
        if free_msat(state, held, channel, end) < msat {
            held.truncate(before);
            return Err(hop.short_channel_id);
        }
        held.push((channel, end, msat));
        at = ends[1 - end] as usize;
    }
    Ok(())
}

/// A channel of the payer's own, as its node would list it.
fn details(index: usize, peer: PublicKey, capacity_sat: u64, free_msat: u64) -> ChannelDetails {
    ChannelDetails {
        channel_id: ChannelId([0; 32]),
        counterparty: ChannelCounterparty {
            node_id: peer,
            features: InitFeatures::empty(),
            unspendable_punishment_reserve: capacity_sat / RESERVE,
            forwarding_info: None,
            outbound_htlc_minimum_msat: None,
            outbound_htlc_maximum_msat: None,
        },
        funding_txo: None,
        channel_type: None,
        short_channel_id: Some(id(index)),
        outbound_scid_alias: None,
        inbound_scid_alias: None,
        channel_value_satoshis: capacity_sat,
        unspendable_punishment_reserve: Some(capacity_sat / RESERVE),
        user_channel_id: 0,
        feerate_sat_per_1000_weight: None,
        outbound_capacity_msat: free_msat,
        next_outbound_htlc_limit_msat: free_msat,
        next_outbound_htlc_minimum_msat: 1,
        inbound_capacity_msat: 0,
        confirmations_required: None,
        confirmations: None,
        force_close_spend_delay: None,
        is_outbound: true,
        is_channel_ready: true,
        channel_shutdown_state: None,
        is_usable: true,
        is_announced: true,
        inbound_htlc_minimum_msat: None,
        inbound_htlc_maximum_msat: None,
        config: None,
        pending_inbound_htlcs: Vec::new(),
        pending_outbound_htlcs: Vec::new(),
        funding_redeem_script: None,
    }
}
