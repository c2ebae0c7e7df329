//! Finds the channels that were earning, and have been depleted or full for a day.

use crate::engine::node::LocalChannel;
use crate::manager::requests::{Decisions, outcome};
use crate::manager::survey::{Survey, Verdict, VerdictDetails};
use debal_liquidity::status::Obstacle;
use debal_liquidity::status::todo::{HeldBack, STAKE_DAYS, Stall, StallCause};
use debal_types::ChannelId;
use std::collections::BTreeMap;

/// A channel that would earn less in [`STAKE_DAYS`] is not worth the operator's attention.
const LEAST_STAKE_MSAT: u64 = 100_000;
/// After this long, the operator has accepted the channel's state, and its demand is unknown.
const FORGOTTEN_AFTER_S: u64 = 45 * 86_400;

/// A channel that has stopped earning, as a pass has found it.
#[derive(Clone, Debug)]
pub(crate) struct StalledChannel {
    cause: StallCause,
    lasted_s: u64,
    stake_msat: u64,
    /// For a full channel: the text that says what is being done about it. `None` for a depleted
    /// channel, whose text comes from its verdict when it is reported, because the verdict can be
    /// revised after the pass.
    answer: Option<String>,
}

impl StalledChannel {
    pub(crate) fn report(&self, id: u64, verdict: &Verdict, details: &VerdictDetails) -> Stall {
        let channel = ChannelId(id);
        let held_back = match self.cause {
            StallCause::Depleted => details.held_back(channel, verdict),
            StallCause::Full => details.room.as_ref().and_then(|refusal| {
                let need = refusal.need.as_ref()?;
                let obstacle = Obstacle::of(&refusal.reason, 0)
                    .filter(|obstacle| !matches!(obstacle, Obstacle::LowFee { .. }))?;
                let amount_sat = need.amount_sat;
                Some(HeldBack { channel, obstacle, amount_sat, gain_msat: need.value_msat })
            }),
        };

        let Self { cause, lasted_s, stake_msat, .. } = *self;
        let reason = self.answer.clone().unwrap_or_else(|| outcome(verdict));
        Stall { channel, cause, lasted_s, stake_msat, reason, held_back }
    }
}

impl Survey<'_> {
    /// The channels that have stopped earning, by id.
    pub(crate) fn stalls(&self, decisions: &Decisions<'_>) -> BTreeMap<u64, StalledChannel> {
        let channels = self.node.channels.iter();
        channels.filter_map(|channel| Some((channel.id, self.stall(channel, decisions)?))).collect()
    }

    fn stall(&self, channel: &LocalChannel, decisions: &Decisions<'_>) -> Option<StalledChannel> {
        let id = channel.id;
        let demand = self.demand().channel(id)?;
        let is_managed = self.policy.settings.channel(id, &channel.peer).managed != Some(false);
        if !channel.usable || !is_managed || self.awaits_records {
            return None;
        }

        // Only the side that customers drain loses income. The other recovers by itself.
        let expected = self.expected_demand(id);
        let is_sink = expected.out_msat_per_day > expected.in_msat_per_day;
        let cause = if is_sink { StallCause::Depleted } else { StallCause::Full };
        let since_s = self.blocked_since_s(channel, cause)?;
        let lasted_s = self.node.now_s.saturating_sub(since_s);

        let ppm = match cause {
            StallCause::Depleted if demand.outgoing.has_recurred() => self.proven_rate_ppm(id)?,
            StallCause::Full if demand.incoming.has_recurred() => self.room_ppm(id),
            _ => return None,
        };
        let daily_sat = expected.out_msat_per_day.abs_diff(expected.in_msat_per_day) / 1_000;
        let stake_msat = daily_sat.saturating_mul(STAKE_DAYS).saturating_mul(ppm) / 1_000;
        if stake_msat < LEAST_STAKE_MSAT || !(Stall::AFTER_S..FORGOTTEN_AFTER_S).contains(&lasted_s)
        {
            return None;
        }

        let answer = (!is_sink).then(|| self.answer_full(&self.state_of(channel), decisions));
        Some(StalledChannel { cause, lasted_s, stake_msat, answer })
    }

    /// The Unix time since which all online channels with this channel's peer have been depleted,
    /// or full, according to `cause`. `None` if one of them is not.
    fn blocked_since_s(&self, channel: &LocalChannel, cause: StallCause) -> Option<u64> {
        let since_s = |parallel: &LocalChannel| {
            let blockage = self.demand().channel(parallel.id)?.blockage;
            let since_s = match cause {
                StallCause::Depleted => blockage.depleted_since_s,
                StallCause::Full => blockage.full_since_s,
            };
            u64::try_from(since_s?).ok()
        };
        let mut online = self.listed_with(channel.peer).filter(|parallel| parallel.usable);
        online.try_fold(0, |latest_s, parallel| Some(since_s(parallel)?.max(latest_s)))
    }
}
