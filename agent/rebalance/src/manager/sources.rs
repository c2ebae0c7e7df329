//! The channels that may be the source of a circular payment, and what each loses by it.

use crate::manager::parallel::has_own_target;
use crate::manager::survey::{Survey, percent};
use debal_liquidity::{ChannelState, LowerFloor, Method, Need, Origin, Reason, rate_ppm};
use debal_protocol::cycles::limits::TIERS;
use debal_protocol::cycles::{Tier, Tiers};
use debal_types::ChannelId;
use std::collections::BTreeMap;

impl Survey<'_> {
    /// The amount that a channel can give to a need.
    pub(crate) fn spare_for(&self, need: &Need, source: &ChannelState) -> u64 {
        let spare_sat = self.policy.spare_sat(source, need.origin);
        if spare_sat == 0 {
            return 0;
        }

        spare_sat.min(self.unkept_sat(need, source))
    }

    /// The amount that a channel would give to a need if it had no floor.
    fn unkept_sat(&self, need: &Need, source: &ChannelState) -> u64 {
        let unkept_sat = source.local_sat.saturating_sub(self.kept_balance(source).against(need));
        unkept_sat.min(self.policy.movable_sat(source))
    }

    /// The channels that may be a source for `need`, before their spare balance is checked.
    fn candidates(&self, need: &Need) -> impl Iterator<Item = ChannelState> {
        let target = self.node.channel(need.channel);
        let only_surplus = target.is_some_and(|own| self.only_takes_surplus(own));
        let others = self.possible_sources(need.channel);
        let others = others.filter(move |other| !only_surplus || self.sheds_surplus(other.id));
        let others = others.map(|other| self.state_of(other));
        others.filter(|other| !need.makes_room || self.fullness(other).is_some())
    }

    /// The channels that have liquidity to spare for a need, and how much each can give.
    fn sources(&self, need: &Need) -> BTreeMap<u64, u64> {
        let spare = self.candidates(need).map(|source| (source.id, self.spare_for(need, &source)));
        spare.filter(|(_, sat)| *sat >= self.policy.min_payment_sat()).collect()
    }

    fn cooldown_left_s(&self, source: u64, need: &Need) -> u64 {
        let pair = (source, need.channel);
        self.book.cooldown_left_s(Method::Circular, pair, self.policy.cooldown_s, self.node.now_s)
    }

    /// The sources of a need that neither a cooldown nor a failing peer holds back.
    pub(crate) fn ready_sources(&self, need: &Need) -> Result<BTreeMap<u64, u64>, Reason> {
        let backoffs = &self.book.backoffs;
        let now_s = self.node.now_s;
        if let Some(pause) = backoffs.target_pause(&need.peer, now_s) {
            return Err(pause);
        }

        let pause_of = |source: &u64| {
            backoffs.pair_pause(&self.node.channel(*source)?.peer.to_string(), &need.peer, now_s)
        };
        let mut sources = self.sources(need);
        let source_pause = sources.keys().find_map(pause_of);
        sources.retain(|source, _| pause_of(source).is_none());

        match sources.keys().map(|source| self.cooldown_left_s(*source, need)).min() {
            None => Err(source_pause.unwrap_or_else(|| self.no_source(need))),
            Some(0) => {
                sources.retain(|source, _| self.cooldown_left_s(*source, need) == 0);
                Ok(sources)
            }
            // Every source is in a cooldown. Recent failures at the need's peer are reported
            // instead, unless they concern a stuck payment and no payment is open any more.
            Some(left_s) => Err(self.refusal(need).unwrap_or_else(|| {
                let backoff = backoffs.target_period(&need.peer, now_s);
                match backoff.filter(|backoff| self.has_open_payments || !backoff.failed.is_stuck) {
                    Some(backoff) => backoff.failed.reason(left_s),
                    None => Reason::SourcesInCooldown { left_s },
                }
            })),
        }
    }

    /// The reason to report if the need's peer has recently refused HTLCs from some nodes, so that
    /// the route search avoids those hops.
    pub(crate) fn refusal(&self, need: &Need) -> Option<Reason> {
        let backoff = self.book.backoffs.target_period(&need.peer, self.node.now_s)?;
        (!backoff.failed.previous_nodes.is_empty()).then(|| backoff.reason(self.node.now_s))
    }

    /// Limits each source to the balance that is worth less than `ppm`.
    pub(crate) fn cheaper_than(
        &self,
        sources: &BTreeMap<u64, u64>,
        ppm: u64,
    ) -> BTreeMap<u64, u64> {
        let cheap = |(id, spare_sat): (&u64, &u64)| {
            let source = self.state_of(self.node.channel(*id)?);
            let kept_sat = self.value(&source).ok()?.worth_at_least_sat(ppm);
            let sat = source.local_sat.saturating_sub(kept_sat).min(*spare_sat);
            (sat >= self.policy.min_payment_sat()).then_some((*id, sat))
        };
        sources.iter().filter_map(cheap).collect()
    }

    /// The amount by which taking `amount_sat` from `source` lowers the value of a need.
    pub(crate) fn loss_msat(
        &self,
        need: &Need,
        source: &ChannelState,
        amount_sat: u64,
    ) -> Result<u64, Reason> {
        let value = self.value(source)?;
        let loss_msat = value.loss_msat(source.local_sat, amount_sat);
        if !need.makes_room {
            return Ok(loss_msat);
        }

        // A need that makes room (inbound capacity) in full channels is valued by the channel whose
        // room is worth most. If room in this source is worth less, the difference counts as a
        // loss.
        let assumed_msat = amount_sat.saturating_mul(need.value_ppm()) / 1_000;
        let room_msat = value.room_gain_msat(source.local_sat, amount_sat);
        Ok(assumed_msat.saturating_sub(room_msat).saturating_add(loss_msat))
    }

    /// A channel's spare balance, priced by the value lost if the node's own rebalances spend it.
    pub(crate) fn source_costs(&self, channel: &ChannelState) -> Tiers {
        let Ok(value) = self.value(channel) else { return Tiers::default() };
        let part_sat = self.policy.spare_sat(channel, Origin::Target) / TIERS as u64;
        let mut tiers: Vec<Tier> = Vec::new();
        for index in 0..TIERS as u64 {
            let loss_msat = value.loss_msat(channel.local_sat - index * part_sat, part_sat);
            let price_ppm = u32::try_from(rate_ppm(loss_msat, part_sat)).unwrap_or(u32::MAX);
            match tiers.last_mut() {
                Some(last) if last.price_ppm >= price_ppm => last.amount_sat += part_sat,
                _ => tiers.push(Tier::new(part_sat, price_ppm, false)),
            }
        }
        tiers.into_iter().collect()
    }

    /// The reason to report when no channel can be a source for a need. If some channels are held
    /// back only by their floors, it suggests a lower floor for the fullest of them.
    fn no_source(&self, need: &Need) -> Reason {
        let lacks_only_a_lower_floor = |source: &ChannelState| {
            self.unkept_sat(need, source) >= self.policy.min_payment_sat()
                && !has_own_target(&self.policy, source.id, &source.peer)
        };
        let sources = self.candidates(need).filter(lacks_only_a_lower_floor);
        let fullest = sources.max_by_key(ChannelState::local_percent);
        Reason::NoSource { lower_floor: fullest.map(|source| self.lower_floor(need, source)) }
    }

    /// The floor that lets a source give all that is needed, or all that it can.
    fn lower_floor(&self, need: &Need, source: ChannelState) -> LowerFloor {
        let given_sat = self.unkept_sat(need, &source).min(need.amount_sat);
        let percent = percent(source.local_sat.saturating_sub(given_sat), source.capacity_sat);

        if self.policy.settings.channel(source.id, &source.peer).floor_ppm.is_some() {
            let key = format!("channels.{}.floor", ChannelId(source.id));
            return LowerFloor { key, percent: Some(percent), alias: source.alias };
        }
        let percent = (!self.policy.pays_for_loss(&source, need.origin)).then_some(percent);
        LowerFloor { key: "rebalancing.floor".to_owned(), percent, alias: source.alias }
    }
}
