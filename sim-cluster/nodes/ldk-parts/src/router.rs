//! Finds routes as LDK does, and remembers what a payer would want to know of them.

use crate::{Graph, Log};
use bitcoin::secp256k1::{PublicKey, Secp256k1, Signing, Verification};
use lightning::blinded_path::payment::{BlindedPaymentPath, ReceiveTlvs};
use lightning::ln::channel_state::ChannelDetails;
use lightning::ln::channelmanager::PaymentId;
use lightning::routing::gossip::NodeId;
use lightning::routing::router::{
    DefaultRouter, InFlightHtlcs, Path, Route, RouteHop, RouteParameters, Router,
};
use lightning::routing::scoring::{
    ProbabilisticScorer, ProbabilisticScoringDecayParameters, ProbabilisticScoringFeeParameters,
    ScoreUpdate as _,
};
use lightning::sign::KeysManager;
use lightning::types::features::{ChannelFeatures, NodeFeatures};
use lightning::types::payment::PaymentHash;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

type Scorer = ProbabilisticScorer<Arc<Graph>, Arc<Log>>;
type Search = DefaultRouter<
    Arc<Graph>,
    Arc<Log>,
    Arc<KeysManager>,
    Arc<RwLock<Scorer>>,
    ProbabilisticScoringFeeParameters,
    Scorer,
>;

/// What was searched for one payment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tried {
    /// Parts sent.
    pub parts: u64,
    /// Hops of the longest.
    pub hops: u64,
    /// How likely the first route was, millionths.
    pub chance_ppm: u64,
}

/// The node's routes and what it learned from failures.
pub struct Routes {
    search: Search,
    scorer: Arc<RwLock<Scorer>>,
    graph: Arc<Graph>,
    log: Arc<Log>,
    tried: Mutex<HashMap<PaymentId, Tried>>,
    clock_scale: AtomicU32,
}

fn new_scorer(graph: &Arc<Graph>, log: &Arc<Log>) -> Scorer {
    Scorer::new(ProbabilisticScoringDecayParameters::default(), Arc::clone(graph), Arc::clone(log))
}

impl Routes {
    /// With nothing learned yet.
    pub fn new(graph: &Arc<Graph>, log: &Arc<Log>, keys: &Arc<KeysManager>) -> Self {
        let scorer = Arc::new(RwLock::new(new_scorer(graph, log)));
        let search = Search::new(
            Arc::clone(graph),
            Arc::clone(log),
            Arc::clone(keys),
            Arc::clone(&scorer),
            ProbabilisticScoringFeeParameters::default(),
        );
        Self {
            search,
            scorer,
            graph: Arc::clone(graph),
            log: Arc::clone(log),
            tried: Mutex::default(),
            clock_scale: AtomicU32::new(1),
        }
    }

    /// Forgets the results of all earlier payments.
    pub fn reset_scorer(&self) {
        *self.learn() = new_scorer(&self.graph, &self.log);
    }

    /// See [`Self::set_clock_scale`].
    pub fn clock_scale(&self) -> u32 {
        self.clock_scale.load(Ordering::Relaxed)
    }

    /// Makes the scorer's clock run `scale` times as fast, so that it forgets sooner.
    pub fn set_clock_scale(&self, scale: u32) {
        self.clock_scale.store(scale, Ordering::Relaxed);
    }

    /// How long `elapsed` is on the scorer's clock.
    pub fn scaled(&self, elapsed: Duration) -> Duration {
        elapsed.saturating_mul(self.clock_scale())
    }

    fn now(&self) -> Duration {
        self.scaled(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
    }

    /// A part arrived: its channels carried it.
    pub fn arrived(&self, path: &Path) {
        self.learn().payment_path_successful(path, self.now());
    }

    /// A part failed at this channel.
    pub fn failed(&self, path: &Path, channel: u64) {
        self.learn().payment_path_failed(path, channel, self.now());
    }

    /// The range that a channel is said to carry towards `to`. It counts as two probes.
    pub fn heard(&self, channel: u64, to: PublicKey, least_msat: u64, most_msat: u64) {
        let probe = |msat| {
            let hop = RouteHop {
                pubkey: to,
                node_features: NodeFeatures::empty(),
                short_channel_id: channel,
                channel_features: ChannelFeatures::empty(),
                fee_msat: msat,
                cltv_expiry_delta: 0,
                maybe_announced_channel: true,
            };
            Path { hops: vec![hop], blinded_tail: None }
        };
        let mut scorer = self.learn();
        scorer.probe_successful(&probe(least_msat), self.now());
        scorer.probe_failed(&probe(most_msat), channel, self.now());
    }

    /// What is known fades.
    pub fn time_passed(&self) {
        self.learn().time_passed(self.now());
    }

    /// From now on what is tried for a payment is remembered.
    pub fn follow(&self, payment: PaymentId) {
        let mut tried = self.tried.lock().unwrap_or_else(PoisonError::into_inner);
        tried.insert(payment, Tried::default());
    }

    /// What was tried for a payment that has ended.
    pub fn take(&self, payment: PaymentId) -> Tried {
        let mut tried = self.tried.lock().unwrap_or_else(PoisonError::into_inner);
        tried.remove(&payment).unwrap_or_default()
    }

    fn learn(&self) -> RwLockWriteGuard<'_, Scorer> {
        self.scorer.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, payment: PaymentId, route: &Route) {
        let mut tried = self.tried.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(tried) = tried.get_mut(&payment) else { return };
        let count = |length: usize| u64::try_from(length).unwrap_or(u64::MAX);
        if tried.parts == 0 {
            tried.chance_ppm = self.chance_ppm(route);
        }
        tried.parts = tried.parts.saturating_add(count(route.paths.len()));
        let longest = route.paths.iter().map(|path| count(path.hops.len())).max();
        tried.hops = tried.hops.max(longest.unwrap_or_default());
    }

    /// How likely a route carries its amounts. The payer knows its own channels, so that the first
    /// hop is certain.
    fn chance_ppm(&self, route: &Route) -> u64 {
        let scorer: RwLockReadGuard<'_, Scorer> =
            self.scorer.read().unwrap_or_else(PoisonError::into_inner);
        let parameters = ProbabilisticScoringFeeParameters::default();
        let mut chance = 1.0_f64;
        for path in &route.paths {
            for (index, hop) in path.hops.iter().enumerate().skip(1) {
                let carried = path.hops.iter().skip(index).map(|hop| hop.fee_msat);
                let amount = carried.fold(0, u64::saturating_add);
                let target = NodeId::from_pubkey(&hop.pubkey);
                chance *= scorer
                    .live_estimated_payment_success_probability(
                        hop.short_channel_id,
                        &target,
                        amount,
                        &parameters,
                    )
                    .unwrap_or(1.0);
            }
        }
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let ppm = (chance.clamp(0.0, 1.0) * 1e6) as u64;
        ppm
    }
}

impl Router for Routes {
    fn find_route(
        &self,
        payer: &PublicKey,
        parameters: &RouteParameters,
        first_hops: Option<&[&ChannelDetails]>,
        in_flight: InFlightHtlcs,
    ) -> Result<Route, &'static str> {
        self.search.find_route(payer, parameters, first_hops, in_flight)
    }

    fn find_route_with_id(
        &self,
        payer: &PublicKey,
        parameters: &RouteParameters,
        first_hops: Option<&[&ChannelDetails]>,
        in_flight: InFlightHtlcs,
        hash: PaymentHash,
        id: PaymentId,
    ) -> Result<Route, &'static str> {
        let found =
            self.search.find_route_with_id(payer, parameters, first_hops, in_flight, hash, id);
        if let Ok(route) = &found {
            self.note(id, route);
        }
        found
    }

    fn create_blinded_payment_paths<T: Signing + Verification>(
        &self,
        _: PublicKey,
        _: Vec<ChannelDetails>,
        _: ReceiveTlvs,
        _: Option<u64>,
        _: &Secp256k1<T>,
    ) -> Result<Vec<BlindedPaymentPath>, ()> {
        Err(())
    }
}
