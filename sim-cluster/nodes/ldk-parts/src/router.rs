//! Wraps LDK's router and scorer, and records statistics of each payment's route searches.

use crate::{Graph, Log};
use bitcoin::secp256k1::{PublicKey, Secp256k1, Signing, Verification};
use lightning::blinded_path::payment::{BlindedPaymentPath, ReceiveTlvs};
use lightning::ln::channel_state::ChannelDetails;
use lightning::ln::channelmanager::PaymentId;
use lightning::routing::gossip::NodeId;
use lightning::routing::router::{
    DefaultRouter, InFlightHtlcs, Path, Route, RouteParameters, Router,
};
use lightning::routing::scoring::{
    ProbabilisticScorer, ProbabilisticScoringDecayParameters, ProbabilisticScoringFeeParameters,
    ScoreUpdate as _,
};
use lightning::sign::KeysManager;
use lightning::types::payment::PaymentHash;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

type Scorer = ProbabilisticScorer<Arc<Graph>, Arc<Log>>;
type LdkRouter = DefaultRouter<
    Arc<Graph>,
    Arc<Log>,
    Arc<KeysManager>,
    Arc<RwLock<Scorer>>,
    ProbabilisticScoringFeeParameters,
    Scorer,
>;

/// The statistics of one payment's route searches.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchStats {
    /// The number of parts that were sent.
    pub parts: u64,
    /// The number of hops of the longest part.
    pub hops: u64,
    /// The estimated success probability of the first route.
    pub chance_ppm: u64,
}

/// The node's router, with the scorer that learns from its payments.
pub struct Routes {
    router: LdkRouter,
    scorer: Arc<RwLock<Scorer>>,
    graph: Arc<Graph>,
    log: Arc<Log>,
    stats: Mutex<HashMap<PaymentId, SearchStats>>,
    clock_scale: AtomicU32,
}

fn new_scorer(graph: &Arc<Graph>, log: &Arc<Log>) -> Scorer {
    Scorer::new(ProbabilisticScoringDecayParameters::default(), Arc::clone(graph), Arc::clone(log))
}

impl Routes {
    /// Creates a router whose scorer has no history.
    pub fn new(graph: &Arc<Graph>, log: &Arc<Log>, keys: &Arc<KeysManager>) -> Self {
        let scorer = Arc::new(RwLock::new(new_scorer(graph, log)));
        let router = LdkRouter::new(
            Arc::clone(graph),
            Arc::clone(log),
            Arc::clone(keys),
            Arc::clone(&scorer),
            ProbabilisticScoringFeeParameters::default(),
        );
        Self {
            router,
            scorer,
            graph: Arc::clone(graph),
            log: Arc::clone(log),
            stats: Mutex::default(),
            clock_scale: AtomicU32::new(1),
        }
    }

    /// Forgets the results of all earlier payments.
    pub fn reset_scorer(&self) {
        *self.scorer_mut() = new_scorer(&self.graph, &self.log);
    }

    /// See [`Self::set_clock_scale`].
    pub fn clock_scale(&self) -> u32 {
        self.clock_scale.load(Ordering::Relaxed)
    }

    /// Makes the scorer's clock run `scale` times as fast, so that it forgets sooner.
    pub fn set_clock_scale(&self, scale: u32) {
        self.clock_scale.store(scale, Ordering::Relaxed);
    }

    /// Converts a real duration to the scorer's clock.
    pub fn scaled(&self, elapsed: Duration) -> Duration {
        elapsed.saturating_mul(self.clock_scale())
    }

    fn now(&self) -> Duration {
        self.scaled(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
    }

    /// Tells the scorer that a part has reached its recipient.
    pub fn record_success(&self, path: &Path) {
        self.scorer_mut().payment_path_successful(path, self.now());
    }

    /// Tells the scorer that a part has failed at `channel`.
    pub fn record_failure(&self, path: &Path, channel: u64) {
        self.scorer_mut().payment_path_failed(path, channel, self.now());
    }

    /// Lets the scorer's knowledge decay up to the present.
    pub fn time_passed(&self) {
        self.scorer_mut().time_passed(self.now());
    }

    /// Starts to record the statistics of a payment.
    pub fn track(&self, payment: PaymentId) {
        let mut stats = self.stats.lock().unwrap_or_else(PoisonError::into_inner);
        stats.insert(payment, SearchStats::default());
    }

    /// Removes and returns the statistics of a payment that has ended.
    pub fn take_stats(&self, payment: PaymentId) -> SearchStats {
        let mut stats = self.stats.lock().unwrap_or_else(PoisonError::into_inner);
        stats.remove(&payment).unwrap_or_default()
    }

    fn scorer_mut(&self) -> RwLockWriteGuard<'_, Scorer> {
        self.scorer.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn record_search(&self, payment: PaymentId, route: &Route) {
        let mut stats = self.stats.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(stats) = stats.get_mut(&payment) else { return };
        let count = |length: usize| u64::try_from(length).unwrap_or(u64::MAX);

        if stats.parts == 0 {
            stats.chance_ppm = self.chance_ppm(route);
        }
        stats.parts = stats.parts.saturating_add(count(route.paths.len()));
        let longest = route.paths.iter().map(|path| count(path.hops.len())).max();
        stats.hops = stats.hops.max(longest.unwrap_or_default());
    }

    /// The probability that a route can carry its amounts. The first hop is certain, because the
    /// payer knows its own balances.
    fn chance_ppm(&self, route: &Route) -> u64 {
        let scorer: RwLockReadGuard<'_, Scorer> =
            self.scorer.read().unwrap_or_else(PoisonError::into_inner);
        let parameters = ProbabilisticScoringFeeParameters::default();

        let mut chance = 1.0_f64;
        for path in &route.paths {
            for (index, hop) in path.hops.iter().enumerate().skip(1) {
                // LDK stores the delivered amount in the last hop's `fee_msat`, so this sum is the
                // amount that crosses the hop.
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
        self.router.find_route(payer, parameters, first_hops, in_flight)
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
            self.router.find_route_with_id(payer, parameters, first_hops, in_flight, hash, id);
        if let Ok(route) = &found {
            self.record_search(id, route);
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
