//! Simulates senders that use LDK's own router and scorer, over simulated balances. Experiment B12
//! uses them.
//!
//! A search sees only the public graph, the sender's own channels and its earlier results. An *arc*
//! is one direction of a channel: arc `2 * i` leaves the first end of channel `i`, and arc
//! `2 * i + 1` the other.

use crate::train::{Error, failure};
use bitcoin::constants::ChainHash;
use bitcoin::secp256k1::{PublicKey, Secp256k1, SecretKey};
use debal_rebalance::search::graph::Policy;
use lightning::ln::channel_state::{ChannelCounterparty, ChannelDetails};
use lightning::ln::msgs::UnsignedChannelUpdate;
use lightning::ln::types::ChannelId;
use lightning::routing::gossip::{NetworkGraph, NodeId};
use lightning::routing::router::{
    InFlightHtlcs, Path, PaymentParameters, Route, RouteParameters,
    ScorerAccountingForInFlightHtlcs, find_route,
};
use lightning::routing::scoring::{
    ProbabilisticScorer, ProbabilisticScoringDecayParameters, ProbabilisticScoringFeeParameters,
    ScoreUpdate as _,
};
use lightning::types::features::{Bolt11InvoiceFeatures, ChannelFeatures, InitFeatures};
use lightning::util::logger::{Logger, Record};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Blocks until a payment expires at its recipient.
const FINAL_CLTV: u32 = 18;

struct NullLogger;

impl Logger for NullLogger {
    fn log(&self, _: Record) {}
}

type Graph = NetworkGraph<&'static NullLogger>;
type Scorer = ProbabilisticScorer<Arc<Graph>, &'static NullLogger>;

fn new_scorer(graph: &Arc<Graph>) -> Scorer {
    Scorer::new(ProbabilisticScoringDecayParameters::default(), Arc::clone(graph), &NullLogger)
}

/// A channel as it is announced.
pub struct PublicChannel {
    /// The numbers of its nodes.
    pub ends: [usize; 2],
    /// The channel's size.
    pub capacity_sat: u64,
    /// The policy of each end, in the order of `ends`.
    pub policies: [Policy; 2],
}

/// A customer's payment.
pub struct Payment {
    /// The number of the node that pays.
    pub sender: usize,
    /// The number of the node that is paid.
    pub recipient: usize,
    /// The amount that must arrive.
    pub amount_msat: u64,
    /// The limit on the routing fees.
    pub max_fee_msat: u64,
    /// The maximum number of route searches. Each may split the remaining amount into parts.
    pub searches: u32,
    /// The simulated time, by which the scorers' knowledge decays.
    pub at: Duration,
}

/// One route that a payment has tried.
pub struct PaymentAttempt {
    /// The arcs, with their amounts.
    pub hops: Vec<(usize, u64)>,
    /// The index of the hop that has refused the HTLC, if one has.
    pub failed_hop: Option<usize>,
}

/// The result of a payment. If it was delivered, the attempts that have not failed are its parts,
/// which the caller must settle. Otherwise only the failed attempts are listed.
#[derive(Default)]
pub struct Outcome {
    /// The routes that were tried, in order.
    pub attempts: Vec<PaymentAttempt>,
    /// Whether the whole amount has arrived.
    pub is_delivered: bool,
}

impl Outcome {
    /// The arcs and amounts of each route that has not failed.
    pub fn parts(&self) -> impl Iterator<Item = &[(usize, u64)]> {
        let parts = self.attempts.iter().filter(|attempt| attempt.failed_hop.is_none());
        parts.map(|part| part.hops.as_slice())
    }

    /// The routing fees of the parts.
    pub fn fee_msat(&self) -> u64 {
        let part_fee_msat = |hops: &[(usize, u64)]| {
            let (_, sent_msat) = hops[0];
            let (_, delivered_msat) = hops[hops.len() - 1];
            sent_msat - delivered_msat
        };
        self.parts().map(part_fee_msat).sum()
    }

    /// The amount that the payment's arrived parts occupy on an arc.
    fn locked_msat(&self, arc: usize) -> u64 {
        self.parts().flatten().filter(|(used, _)| *used == arc).map(|(_, msat)| msat).sum()
    }
}

/// The true state of the arcs.
pub(crate) trait Arcs {
    fn spendable_msat(&self, arc: usize) -> u64;

    /// The largest HTLC that the node forwards over this arc.
    fn enforced_limit_msat(&self, _arc: usize) -> u64 {
        u64::MAX
    }
}

/// One sender at each node, all with the same graph.
pub struct Senders {
    channels: Vec<PublicChannel>,
    /// Indexed by node, as are the next two.
    leaving: Vec<Vec<usize>>,
    keys: Vec<PublicKey>,
    scorers: Vec<Scorer>,
    graph: Arc<Graph>,
    /// The timestamp of the last `channel_update`. LDK accepts only times within the two weeks
    /// before the real time, so this starts 12 days ago and grows by a second with each update.
    timestamp: u32,
}

const fn short_channel_id(arc: usize) -> u64 {
    // Blocks start at 1, and a funding transaction is never a block's first.
    ((arc as u64 / 2 + 1) << 40) | (1 << 16)
}

const fn first_arc(short_channel_id: u64) -> usize {
    2 * ((short_channel_id >> 40) as usize - 1)
}

fn rejected(cause: impl std::fmt::Display) -> Error {
    failure(format!("LDK rejected the graph: {cause}"))
}

impl Senders {
    /// Senders that have learned nothing yet.
    ///
    /// # Errors
    /// LDK rejects a channel.
    pub fn new(nodes: usize, channels: Vec<PublicChannel>) -> Result<Self, Error> {
        let curve = Secp256k1::new();
        let key = |node: usize| {
            let mut secret = [1; 32];
            secret[..8].copy_from_slice(&(node as u64).to_be_bytes());
            Ok(SecretKey::from_slice(&secret).map_err(rejected)?.public_key(&curve))
        };

        let graph = Arc::new(Graph::new(bitcoin::Network::Regtest, &NullLogger));
        let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();

        let mut senders = Self {
            channels: Vec::new(),
            leaving: vec![Vec::new(); nodes],
            keys: (0..nodes).map(key).collect::<Result<_, Error>>()?,
            scorers: (0..nodes).map(|_| new_scorer(&graph)).collect(),
            graph,
            timestamp: now_s.saturating_sub(12 * 86_400) as u32,
        };
        for channel in channels {
            senders.add_channel(channel, now_s)?;
        }
        Ok(senders)
    }

    fn add_channel(&mut self, channel: PublicChannel, now_s: u64) -> Result<(), Error> {
        let first = 2 * self.channels.len();
        let PublicChannel { ends, capacity_sat, policies } = channel;
        self.channels.push(channel);

        let [one, other] = ends.map(|end| NodeId::from_pubkey(&self.keys[end]));
        let added = self.graph.add_channel_from_partial_announcement(
            short_channel_id(first),
            Some(capacity_sat),
            now_s,
            ChannelFeatures::empty(),
            one.min(other),
            one.max(other),
        );
        added.map_err(|error| rejected(error.err))?;

        for end in 0..2 {
            self.leaving[ends[end]].push(first + end);
            self.announce_limit(first + end, policies[end].max_msat)?;
        }
        Ok(())
    }

    /// Announces an arc's policy to all senders, with `max_msat` as its HTLC limit.
    ///
    /// # Errors
    /// LDK rejects the update.
    pub(crate) fn announce_limit(&mut self, arc: usize, max_msat: u64) -> Result<(), Error> {
        let channel = &self.channels[arc / 2];
        let policy = channel.policies[arc % 2];
        let [from, to] =
            [arc, arc ^ 1].map(|arc| NodeId::from_pubkey(&self.keys[self.sender(arc)]));

        self.timestamp += 1;
        let update = UnsignedChannelUpdate {
            chain_hash: ChainHash::REGTEST,
            short_channel_id: short_channel_id(arc),
            timestamp: self.timestamp,
            // BOLT 7 requires this bit to be set.
            message_flags: 1,
            // Bit 0 is the direction, and bit 1 disables it.
            channel_flags: u8::from(from > to) | u8::from(policy.disabled) << 1,
            cltv_expiry_delta: u16::try_from(policy.delta).map_err(rejected)?,
            htlc_minimum_msat: policy.min_msat,
            htlc_maximum_msat: max_msat.min(channel.capacity_sat * 1_000),
            fee_base_msat: u32::try_from(policy.base_msat).map_err(rejected)?,
            fee_proportional_millionths: u32::try_from(policy.ppm).map_err(rejected)?,
            excess_data: Vec::new(),
        };
        self.graph.update_channel_unsigned(&update).map(drop).map_err(|error| rejected(error.err))
    }

    /// Gives a sender a new scorer, which knows nothing of its earlier payments.
    pub(crate) fn reset_scorer(&mut self, sender: usize) {
        self.scorers[sender] = new_scorer(&self.graph);
    }

    fn sender(&self, arc: usize) -> usize {
        self.channels[arc / 2].ends[arc % 2]
    }

    /// Tries a payment, without changing any balance. Each search routes the remaining amount, and
    /// avoids the channels at which this payment has failed.
    pub(crate) fn pay(&mut self, payment: &Payment, arcs: &impl Arcs) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(mut request) = self.request(payment) else { return outcome };
        let mut in_flight = Vec::new();
        self.scorers[payment.sender].time_passed(payment.at);

        for _ in 0..payment.searches {
            // The sender also respects the limits that its own node enforces, as the routers of lnd
            // and Core Lightning do.
            let sendable_msat = |arc| {
                let free_msat = arcs.spendable_msat(arc).saturating_sub(outcome.locked_msat(arc));
                free_msat.min(arcs.enforced_limit_msat(arc))
            };
            let found = self.search(payment.sender, &request, &in_flight, sendable_msat);
            let Some(route) = found else { break };

            for path in route.paths {
                let hops = self.hops(payment.sender, &path);
                let failed_hop = hops.iter().position(|(arc, msat)| {
                    msat + outcome.locked_msat(*arc) > arcs.spendable_msat(*arc)
                        || *msat > arcs.enforced_limit_msat(*arc)
                });
                outcome.attempts.push(PaymentAttempt { hops, failed_hop });

                let scorer = &mut self.scorers[payment.sender];
                if let Some(hop) = failed_hop {
                    let channel = path.hops[hop].short_channel_id;
                    scorer.payment_path_failed(&path, channel, payment.at);
                    request.payment_params.previously_failed_channels.push(channel);
                    continue;
                }

                request.final_value_msat =
                    request.final_value_msat.saturating_sub(path.final_value_msat());
                request.max_total_routing_fee_msat =
                    Some(payment.max_fee_msat.saturating_sub(outcome.fee_msat()));
                // As in a node, the scorer learns of a part only once the whole payment has
                // arrived.
                in_flight.push(path);
            }

            if request.final_value_msat == 0 {
                for path in &in_flight {
                    self.scorers[payment.sender].payment_path_successful(path, payment.at);
                }
                return Outcome { is_delivered: true, ..outcome };
            }
        }

        outcome.attempts.retain(|attempt| attempt.failed_hop.is_some());
        outcome
    }

    fn request(&self, payment: &Payment) -> Option<RouteParameters> {
        let mut features = Bolt11InvoiceFeatures::empty();
        features.set_variable_length_onion_required();
        features.set_payment_secret_required();
        features.set_basic_mpp_optional();

        let recipient = PaymentParameters::from_node_id(self.keys[payment.recipient], FINAL_CLTV);
        Some(RouteParameters {
            payment_params: recipient.with_bolt11_features(features).ok()?,
            final_value_msat: payment.amount_msat,
            max_total_routing_fee_msat: Some(payment.max_fee_msat),
        })
    }

    fn search(
        &self,
        sender: usize,
        request: &RouteParameters,
        in_flight: &[Path],
        sendable_msat: impl Fn(usize) -> u64,
    ) -> Option<Route> {
        let own_channels =
            self.leaving[sender].iter().map(|arc| self.channel_details(*arc, sendable_msat(*arc)));
        let own_channels: Vec<ChannelDetails> = own_channels.collect();

        let mut htlcs = InFlightHtlcs::new();
        for path in in_flight {
            htlcs.process_path(path, self.keys[sender]);
        }

        let random_seed = [0; 32];
        let found = find_route(
            &self.keys[sender],
            request,
            &self.graph,
            Some(&own_channels.iter().collect::<Vec<_>>()),
            &NullLogger,
            &ScorerAccountingForInFlightHtlcs::new(&self.scorers[sender], &htlcs),
            &ProbabilisticScoringFeeParameters::default(),
            &random_seed,
        );
        found.ok()
    }

    /// The arcs of a path, with their amounts. LDK lists each hop's fee instead, and gives the
    /// delivered amount as the fee of the last hop.
    fn hops(&self, sender: usize, path: &Path) -> Vec<(usize, u64)> {
        let mut node = sender;
        let mut hops = Vec::new();
        for (position, hop) in path.hops.iter().enumerate() {
            let first = first_arc(hop.short_channel_id);
            let arc = first + usize::from(self.sender(first) != node);
            hops.push((arc, path.hops[position..].iter().map(|hop| hop.fee_msat).sum()));
            node = self.sender(arc ^ 1);
        }
        hops
    }

    /// One of the sender's own channels, as its node would list it.
    fn channel_details(&self, arc: usize, sendable_msat: u64) -> ChannelDetails {
        ChannelDetails {
            channel_id: ChannelId([0; 32]),
            counterparty: ChannelCounterparty {
                node_id: self.keys[self.sender(arc ^ 1)],
                features: InitFeatures::empty(),
                unspendable_punishment_reserve: 0,
                forwarding_info: None,
                outbound_htlc_minimum_msat: None,
                outbound_htlc_maximum_msat: None,
            },
            funding_txo: None,
            channel_type: None,
            short_channel_id: Some(short_channel_id(arc)),
            outbound_scid_alias: None,
            inbound_scid_alias: None,
            channel_value_satoshis: self.channels[arc / 2].capacity_sat,
            unspendable_punishment_reserve: None,
            user_channel_id: 0,
            feerate_sat_per_1000_weight: None,
            outbound_capacity_msat: sendable_msat,
            next_outbound_htlc_limit_msat: sendable_msat,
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
}
