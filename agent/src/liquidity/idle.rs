//! Caches the advice of `debal advise` on idle channels, for the to-do list.

use super::LiquidityService;
use crate::books::Books;
use crate::books::advice::is_excluded_by;
use crate::books::commands::Commands;
use crate::books::update::{OpenChannel, Updated};
use crate::clock;
use crate::node::Identity;
use crate::store::reader::ReadError;
use crate::sync::lock;
use debal_liquidity::Settings;
use debal_liquidity::status::todo::IdleChannel;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The lifetime of the advice, which is slow to make: it reads three months of forwards.
const RENEW_AFTER: Duration = Duration::from_secs(3_600);

pub(super) struct IdleCapital {
    channels: Vec<IdleChannel>,
    /// The settings whose exclusions the advice respects.
    settings: Settings,
    made: Instant,
}

impl LiquidityService {
    /// The channels of the last advice, except those that were closed or excluded since.
    pub(super) fn idle_channels(&self) -> Vec<IdleChannel> {
        let policy = self.approvals().policy();
        let advice = lock(&self.shared.idle_capital).as_ref().map(|advice| advice.channels.clone());
        let mut channels = advice.unwrap_or_default();

        let open = self.approvals().current_channels(|_| true);
        let peers: BTreeMap<u64, NodeKey> = open.iter().map(|own| (own.id, own.peer)).collect();
        channels.retain(|idle| {
            let peer = peers.get(&idle.channel.0);
            peer.is_some_and(|peer| !is_excluded_by(&policy.settings, idle.channel.0, peer))
        });
        channels
    }

    /// Renews the advice after an update of the books. This blocks while it reads them.
    pub(super) fn update_advice(&self, updated: &Updated, identity: &Identity) {
        let settings = self.approvals().policy().settings.clone();
        // Advice to close a channel is never cached, because one new forward must withdraw it.
        let is_fresh = lock(&self.shared.idle_capital).as_ref().is_some_and(|advice| {
            advice.made.elapsed() < RENEW_AFTER
                && advice.settings == settings
                && advice.channels.iter().all(|idle| idle.close_command.is_none())
        });
        if is_fresh {
            return;
        }
        let advice = self.advise(updated, identity, &settings).inspect_err(|error| {
            tracing::warn!(%error, "the to-do list has no advice on idle channels");
        });
        *lock(&self.shared.idle_capital) =
            advice.ok().map(|channels| IdleCapital { channels, settings, made: Instant::now() });
    }

    fn advise(
        &self,
        updated: &Updated,
        identity: &Identity,
        settings: &Settings,
    ) -> Result<Vec<IdleChannel>, ReadError> {
        // Without the forwards, every channel would look idle.
        if updated.failures.contains_key(&crate::books::Part::Forwards) {
            return Ok(Vec::new());
        }
        let books = Books::open(self.shared.context.store.directory.path())?;
        let is_excluded = |open: &OpenChannel| is_excluded_by(settings, open.id, &open.peer);
        let advice = books.advice(updated, &is_excluded, clock::unix_ms())?;
        Ok(advice.idle_channels(&Commands::of(self.node(), identity)))
    }
}
