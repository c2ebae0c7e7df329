//! A channel's deficit or surplus, and the value of rebalancing it.

use crate::amount::{WHOLE_PPM, part, rate_ppm, scale};
use crate::policy::Policy;
use crate::quote::Method;
use crate::reason::Reason;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One of the node's channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelState {
    /// Short channel id.
    pub id: u64,
    /// The peer's public key.
    pub peer: NodeKey,
    /// The peer's alias.
    pub alias: String,
    /// Capacity.
    pub capacity_sat: u64,
    /// Local balance, without pending HTLCs.
    pub local_sat: u64,
    /// Pending HTLCs in both directions.
    pub pending_sat: u64,
    /// The most that can leave now.
    pub can_send_sat: u64,
    /// The most that can arrive now.
    pub can_receive_sat: u64,
    /// Whether the peer is connected.
    pub online: bool,
    /// Whether its close has begun. It is then not `online`.
    pub closing: bool,
    /// Whether an HTLC is stuck in it.
    pub stuck: bool,
    /// Our own fee rate; zero if it is not known.
    pub fee_rate_ppm: u64,
    /// The block height at which it was read.
    pub height: u32,
}

impl ChannelState {
    /// An online channel without reserves or pending HTLCs.
    #[must_use]
    pub const fn new(id: u64, peer: NodeKey, capacity_sat: u64, local_sat: u64) -> Self {
        Self {
            id,
            peer,
            alias: String::new(),
            capacity_sat,
            local_sat,
            pending_sat: 0,
            can_send_sat: local_sat,
            can_receive_sat: capacity_sat.saturating_sub(local_sat),
            online: true,
            closing: false,
            stuck: false,
            fee_rate_ppm: 0,
            height: 0,
        }
    }

    /// The local balance, in whole percent of the capacity.
    pub fn local_percent(&self) -> u64 {
        scale(self.local_sat, 100, self.capacity_sat.max(1))
    }

    const fn check_usable(&self) -> Result<(), Reason> {
        match (self.online, self.stuck) {
            _ if self.closing => Err(Reason::Closing),
            (false, _) => Err(Reason::PeerOffline),
            (_, true) => Err(Reason::StuckHtlc),
            _ => Ok(()),
        }
    }
}

/// The motive for rebalancing a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Forwards would earn more. The rebalance must cost less than that.
    Demand,
    /// The operator set a target, or wants requests served. Only the fee limits bound the price.
    Target,
}

/// The setting under which a channel is rebalanced even at a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TargetSetting {
    /// A `target` of the channel or its peer.
    Target,
    /// `rebalancing.enforce_target`.
    EnforceTarget,
    /// The policy `thresholds`.
    Thresholds,
    /// The goal `balance`.
    Balance,
}

impl fmt::Display for TargetSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Target => "the target that you set",
            Self::EnforceTarget => "rebalancing.enforce_target",
            Self::Balance => "rebalancing.goal = \"balance\"",
            Self::Thresholds => "rebalancing.policy = \"thresholds\"",
        })
    }
}

/// The distance from a channel's balance up to its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deficit {
    /// The amount.
    pub amount_sat: u64,
    /// The justification for paying a fee.
    pub origin: Origin,
}

/// An amount that a channel should receive, with its value and price limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Need {
    /// The target channel.
    pub channel: u64,
    /// The public key of the target channel's peer, in hex.
    pub peer: String,
    /// The alias of the target channel's peer.
    pub alias: String,
    /// The amount.
    pub amount_sat: u64,
    /// The additional fee income expected from the whole amount.
    pub value_msat: u64,
    /// The justification for paying a fee.
    pub origin: Origin,
    /// Highest fee rate of a cycle or circular payment.
    pub fee_limit_ppm: u64,
    /// The setting behind [`Origin::Target`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setting: Option<TargetSetting>,
    /// Whether the value comes from the source instead of the target: the source channel is full,
    /// and the rebalance lets it receive again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub makes_room: bool,
}

impl Need {
    /// A need with the origin `Demand`, an empty peer and alias, and a fee limit of zero.
    #[must_use]
    pub const fn new(channel: u64, amount_sat: u64, value_msat: u64) -> Self {
        Self {
            channel,
            peer: String::new(),
            alias: String::new(),
            amount_sat,
            value_msat,
            origin: Origin::Demand,
            fee_limit_ppm: 0,
            setting: None,
            makes_room: false,
        }
    }

    /// The value as a rate on the amount.
    pub fn value_ppm(&self) -> u64 {
        rate_ppm(self.value_msat, self.amount_sat)
    }
}

impl Policy {
    /// The setting under which a channel is rebalanced whatever it earns, if there is one.
    pub fn target_setting(&self, channel: u64, peer: &NodeKey) -> Option<TargetSetting> {
        let settings = self.settings.channel(channel, peer);
        if settings.target_ppm.is_some() || settings.target_sat.is_some() {
            Some(TargetSetting::Target)
        } else if self.enforce_target {
            Some(TargetSetting::EnforceTarget)
        } else if self.balances(peer) {
            Some(TargetSetting::Balance)
        } else {
            self.serves_requests.then_some(TargetSetting::Thresholds)
        }
    }

    /// The motive that a need of this channel has.
    pub fn origin(&self, channel: u64, peer: &NodeKey) -> Origin {
        self.target_setting(channel, peer).map_or(Origin::Demand, |_| Origin::Target)
    }

    /// Whether a rebalance may fill the channel now.
    ///
    /// # Errors
    /// The setting or the state that forbids it.
    pub fn check_target(&self, channel: &ChannelState) -> Result<(), Reason> {
        self.settings
            .channel(channel.id, &channel.peer)
            .check_target(channel.id, channel.height)?;
        channel.check_usable()
    }

    /// Computes a channel's deficit.
    ///
    /// # Errors
    /// The reason not to rebalance it at any price.
    pub fn deficit(&self, channel: &ChannelState) -> Result<Deficit, Reason> {
        self.check_target(channel)?;
        let settings = self.settings.channel(channel.id, &channel.peer);
        let own_target = settings.target_sat(channel.capacity_sat);
        let target_sat = own_target.unwrap_or_else(|| part(channel.capacity_sat, self.target_ppm));

        // Pending HTLCs count as ours. A rebalance that has just settled is still pending for a
        // moment, and must not be bought a second time.
        let expected_sat = channel.local_sat.saturating_add(channel.pending_sat);
        let amount_sat = target_sat.saturating_sub(expected_sat).min(channel.can_receive_sat);

        // A deficit within the band is tolerated. The default band is a share of the capacity, so
        // it is narrowed for a channel's own target, which might otherwise lie entirely within it.
        let band_sat = part(channel.capacity_sat, self.band_ppm);
        let band_sat = own_target.map_or(band_sat, |target_sat| band_sat.min(target_sat / 2));
        let band_sat = settings.band_ppm.map_or(band_sat, |ppm| part(channel.capacity_sat, ppm));
        if amount_sat < band_sat.max(self.min_payment_sat()).max(1) {
            let spare_sat = self.spare_sat(channel, Origin::Demand);
            let spare_sat = (spare_sat >= self.min_payment_sat()).then_some(spare_sat);
            return Err(Reason::Balanced { local_percent: channel.local_percent(), spare_sat });
        }

        let enforced = own_target.is_some() || self.enforce_target;
        Ok(Deficit { amount_sat, origin: if enforced { Origin::Target } else { Origin::Demand } })
    }

    /// Whether a rebalance with this motive must also earn the fees that its source channel will
    /// lose. The valuation cannot tell that loss if the source is itself kept at a target.
    pub fn pays_for_loss(&self, source: &ChannelState, motive: Origin) -> bool {
        motive == Origin::Demand && self.origin(source.id, &source.peer) == Origin::Demand
    }

    /// The local balance that the settings reserve in the source of a rebalance with this motive.
    fn floor_sat(&self, source: &ChannelState, motive: Origin) -> u64 {
        let floor_ppm = if self.pays_for_loss(source, motive) {
            self.floor_ppm.unwrap_or(0)
        } else {
            self.unpriced_floor_ppm()
        };

        let settings = self.settings.channel(source.id, &source.peer);
        settings
            .floor_sat(source.capacity_sat)
            .unwrap_or_else(|| part(source.capacity_sat, floor_ppm))
    }

    /// The amount that a channel could send as a source if it had no floor.
    pub fn movable_sat(&self, source: &ChannelState) -> u64 {
        let settings = self.settings.channel(source.id, &source.peer);
        let is_allowed = settings.check_source(source.id, source.height).is_ok();
        if is_allowed && source.check_usable().is_ok() { source.can_send_sat } else { 0 }
    }

    /// The amount that the settings let a channel provide for a rebalance with this motive.
    pub fn spare_sat(&self, source: &ChannelState, motive: Origin) -> u64 {
        source
            .local_sat
            .saturating_sub(self.floor_sat(source, motive))
            .min(self.movable_sat(source))
    }

    /// The need of a channel for which `amount_sat` is expected to earn `value_msat`.
    pub fn need(
        &self,
        channel: &ChannelState,
        origin: Origin,
        amount_sat: u64,
        value_msat: u64,
    ) -> Need {
        let settings = self.settings.channel(channel.id, &channel.peer);

        Need {
            peer: channel.peer.to_string(),
            alias: channel.alias.clone(),
            origin,
            fee_limit_ppm: settings.fee_limit_ppm(self.fee_max_ppm.into(), channel.fee_rate_ppm),
            setting: self.target_setting(channel.id, &channel.peer),
            ..Need::new(channel.id, amount_sat, value_msat)
        }
    }

    /// The highest rate that may be paid for liquidity that earns `value_ppm`.
    pub fn max_price_ppm(&self, need: &Need, value_ppm: u64) -> u64 {
        let after_margin = part(value_ppm, WHOLE_PPM.saturating_sub(self.margin_ppm.into()));
        match need.origin {
            Origin::Demand => need.fee_limit_ppm.min(after_margin),
            Origin::Target => need.fee_limit_ppm,
        }
    }

    /// The rate that liquidity must earn to be worth a price of `cost_ppm`.
    pub fn required_ppm(&self, cost_ppm: u64) -> u64 {
        scale(cost_ppm, WHOLE_PPM, WHOLE_PPM.saturating_sub(self.margin_ppm.into()).max(1))
    }

    /// The reason to reject a price of `cost_ppm` from `method` for liquidity that earns
    /// `value_ppm`.
    pub fn too_expensive(
        &self,
        need: &Need,
        method: Method,
        value_ppm: u64,
        cost_ppm: u64,
    ) -> Reason {
        let limit_ppm = need.fee_limit_ppm;
        let unlimited = Need { fee_limit_ppm: u64::MAX, ..need.clone() };
        if self.max_price_ppm(&unlimited, value_ppm) < cost_ppm {
            let required_ppm = self.required_ppm(cost_ppm);
            return Reason::NotWorth { method, cost_ppm, value_ppm, required_ppm };
        }

        let own_limit = limit_ppm != u64::from(self.fee_max_ppm);
        Reason::FeeLimit { method, cost_ppm, limit_ppm, own_limit }
    }
}
