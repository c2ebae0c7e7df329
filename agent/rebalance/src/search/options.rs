//! The optional settings of a rebalance run, such as limits on balances, fee rates and hops.

use crate::engine::limits::BalanceLimits;
use crate::engine::node::LocalChannel;
use crate::engine::stop::Stop;
use debal_liquidity::Settings;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// The optional settings of a rebalance run. Where a channel's own configuration sets the same
/// limit, the stricter value applies.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The operator's settings per channel and peer.
    pub settings: Settings,
    /// A signal that ends the run early. If `None`, the run listens for Ctrl-C instead.
    pub stop: Option<Stop>,
    /// A signal after which no payment starts. Those in flight end as usual.
    pub halt: Option<Stop>,
    /// No source channel goes below this local balance, in percent of its capacity.
    pub floor_percent: Option<u64>,
    /// No target channel goes above this local balance, in percent of its capacity.
    pub ceiling_percent: Option<u64>,
    /// No source channel goes below this local balance.
    pub floor_sat: Option<u64>,
    /// No target channel goes above this local balance.
    pub ceiling_sat: Option<u64>,
    /// Target channels keep at least this much remote balance.
    pub min_inbound_sat: Option<u64>,
    /// Only channels on which we charge at most this rate are sources, in ppm.
    pub max_source_rate: Option<u64>,
    /// Only channels on which we charge at least this rate are targets, in ppm.
    pub min_target_rate: Option<u64>,
    /// The maximum number of channels in a route, our own two included.
    pub max_hops: Option<usize>,
    /// Fee limit as a share of the target channel's own fee rate, in ppm of that rate.
    pub fee_ratio_ppm: Option<u64>,
    /// Counts the source channel's fee rate as lost income, which lowers the fee limit from
    /// `fee_ratio_ppm`. The target channel is assumed to earn at most 2,000 ppm.
    pub lost_profit: bool,
    /// The minimum payment. Only a last payment that completes the rebalance may be smaller.
    pub min_payment_sat: Option<u64>,
    /// Channels younger than this are not rebalanced.
    pub min_age_blocks: Option<u32>,
    /// Leaves failed payments and cancelled invoices in the node's database.
    pub keep_failed: bool,
    /// Whether the caller keeps records of successful payments. If so, a payment whose success is
    /// discovered only after a crash or an outage is saved for it in [`crate::engine::moves`].
    pub records_moves: bool,
    /// Marks the payments that `records_moves` saves as
    /// [`crate::engine::moves::Move::is_automatic`].
    pub is_automatic: bool,
    /// The budget's reservation that the run's fees belong to.
    pub reservation: Option<u64>,
    /// The label of each payment in the node's records.
    pub label: Option<String>,
    /// Floors and ceilings beside those that follow from the request and the other options.
    pub limits: BalanceLimits,
    /// The channels on which a payment may arrive in place of a parallel target channel.
    pub substitutes: Vec<u64>,
    /// A source channel is given up after this many HTLCs in a row have not got beyond its peer.
    pub source_failure_limit: Option<u32>,
    /// Gives up the source channel of a stuck payment, because the caller has others to try first.
    pub drops_stuck_source: bool,
    /// The stuck cycles that the node has opened. Their routes are avoided, like those of the stuck
    /// payments in the payment journal.
    pub stuck_cycles: Vec<debal_protocol::cycles::Attempt>,
    /// The hops that are excluded from routes, as pairs of sending and receiving node.
    pub avoided_hops: Vec<[NodeKey; 2]>,
    /// By channel: the most that the run sends over it, fees included.
    pub send_limits_sat: BTreeMap<u64, u64>,
    /// Whether the run belongs to `debal rebalance`, so that the reasons in its report can name
    /// that command's options. The reasons of other runs appear in the dashboard and the agent's
    /// status, where those options do not exist.
    pub is_command_line: bool,
    /// Explains why a target channel got less than its amount only if nothing moved at all, because
    /// finding the reason takes another route search.
    pub explains_only_failure: bool,
}

impl Options {
    /// Lowers the sendable amount of each channel to its entry in [`Self::send_limits_sat`].
    pub(crate) fn limit_sending(&self, channels: &mut [LocalChannel]) {
        for channel in channels {
            let limit_sat = self.send_limits_sat.get(&channel.id).copied().unwrap_or(u64::MAX);
            channel.can_send_sat = channel.can_send_sat.min(limit_sat);
        }
    }

    /// The highest local balance that a target channel may reach, if one is configured.
    pub(crate) fn ceiling(&self, capacity_sat: u64) -> Option<u64> {
        let by_share =
            self.ceiling_percent.map(|percent| (capacity_sat / 100).saturating_mul(percent));
        // Reserve and commitment fee are not usable inbound liquidity.
        let usable_sat = capacity_sat - capacity_sat / 50;
        let by_inbound = self.min_inbound_sat.map(|sat| usable_sat.saturating_sub(sat));
        [by_share, self.ceiling_sat, by_inbound].into_iter().flatten().min()
    }

    /// The local balance that a source channel must keep, if one is configured.
    pub(crate) fn floor(&self, capacity_sat: u64) -> Option<u64> {
        let by_share =
            self.floor_percent.map(|percent| capacity_sat.div_ceil(100).saturating_mul(percent));
        by_share.max(self.floor_sat)
    }

    /// The minimum payment, if the operator set one.
    pub(crate) fn min_payment_sat(&self) -> Option<u64> {
        self.min_payment_sat.or(self.settings.min_payment_sat).map(|sat| sat.max(1))
    }
}
