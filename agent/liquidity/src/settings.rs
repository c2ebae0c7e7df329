//! The operator's settings per channel and per peer, shared by the agent and `debal rebalance`.

use crate::amount::part;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Settings of one channel. `None` inherits from the peer, then from the node-wide default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChannelSettings {
    /// `false`: neither a source nor a target.
    pub managed: Option<bool>,
    /// Rebalancing never lowers its local balance.
    pub never_source: Option<bool>,
    /// Rebalancing never raises its local balance.
    pub never_target: Option<bool>,
    /// Target local balance, in ppm of the capacity.
    pub target_ppm: Option<u32>,
    /// Target local balance as an amount.
    pub target_sat: Option<u64>,
    /// The distance below the target within which it is not rebalanced, in ppm of the capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub band_ppm: Option<u32>,
    /// The channel is not used as a source below this local balance, in ppm of the capacity.
    pub floor_ppm: Option<u32>,
    /// Highest fee rate for rebalancing it.
    pub fee_max_ppm: Option<u32>,
    /// Highest fee rate for rebalancing it, in ppm of its own fee rate.
    pub fee_ratio_ppm: Option<u32>,
    /// The channel is neither a source nor a target until this many blocks follow its funding.
    pub min_age_blocks: Option<u32>,
    /// `false`: nothing about it is published to a group, and no cycle uses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share: Option<bool>,
}

/// A setting that excludes a channel from a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// `managed = false`.
    #[error("the channel is unmanaged (managed = false)")]
    Unmanaged,
    /// `never_source = true`.
    #[error("the channel is never a source (never_source = true)")]
    NeverSource,
    /// `never_target = true`.
    #[error("the channel is never a target (never_target = true)")]
    NeverTarget,
    /// Younger than `min_age_blocks`.
    #[error("the channel reaches min_age_blocks in {blocks_left} blocks")]
    TooYoung {
        /// Blocks until it is old enough.
        blocks_left: u32,
    },
}

impl Exclusion {
    /// Stable name, for JSON.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Unmanaged => "unmanaged",
            Self::NeverSource => "never_source",
            Self::NeverTarget => "never_target",
            Self::TooYoung { .. } => "too_young",
        }
    }
}

impl ChannelSettings {
    /// Fills unset values from `parent`.
    fn inherit(self, parent: Self) -> Self {
        // `target_ppm` and `target_sat` are one setting, so they are inherited together.
        let has_target = self.target_ppm.is_some() || self.target_sat.is_some();
        let target = if has_target { self } else { parent };
        Self {
            managed: self.managed.or(parent.managed),
            never_source: self.never_source.or(parent.never_source),
            never_target: self.never_target.or(parent.never_target),
            target_ppm: target.target_ppm,
            target_sat: target.target_sat,
            band_ppm: self.band_ppm.or(parent.band_ppm),
            floor_ppm: self.floor_ppm.or(parent.floor_ppm),
            fee_max_ppm: self.fee_max_ppm.or(parent.fee_max_ppm),
            fee_ratio_ppm: self.fee_ratio_ppm.or(parent.fee_ratio_ppm),
            min_age_blocks: self.min_age_blocks.or(parent.min_age_blocks),
            share: self.share.or(parent.share),
        }
    }

    /// Whether channel `id` may lose local balance at block `height`.
    ///
    /// # Errors
    /// The setting that forbids it.
    pub fn check_source(&self, id: u64, height: u32) -> Result<(), Exclusion> {
        self.check(self.never_source, Exclusion::NeverSource, id, height)
    }

    /// Whether channel `id` may gain local balance at block `height`.
    ///
    /// # Errors
    /// The setting that forbids it.
    pub fn check_target(&self, id: u64, height: u32) -> Result<(), Exclusion> {
        self.check(self.never_target, Exclusion::NeverTarget, id, height)
    }

    /// Checks one direction. `never` is the setting that forbids it, and `exclusion` its error.
    fn check(
        &self,
        never: Option<bool>,
        exclusion: Exclusion,
        id: u64,
        height: u32,
    ) -> Result<(), Exclusion> {
        if self.managed == Some(false) {
            return Err(Exclusion::Unmanaged);
        }
        if never == Some(true) {
            return Err(exclusion);
        }

        // A short channel id begins with the funding height. An unconfirmed channel has an alias
        // instead, whose height lies above the chain tip, so its age is zero.
        let funding_height = u32::try_from(id >> 40).unwrap_or(u32::MAX);
        let age_blocks = height.saturating_sub(funding_height);
        match self.min_age_blocks.unwrap_or(0).saturating_sub(age_blocks) {
            0 => Ok(()),
            blocks_left => Err(Exclusion::TooYoung { blocks_left }),
        }
    }

    /// The local balance that the operator wants, if a target is set.
    pub fn target_sat(&self, capacity_sat: u64) -> Option<u64> {
        let by_ratio = self.target_ppm.map(|ppm| part(capacity_sat, ppm));
        self.target_sat.or(by_ratio).map(|sat| sat.min(capacity_sat))
    }

    /// The local balance that the channel keeps as a source: its floor, or else its target.
    pub fn floor_sat(&self, capacity_sat: u64) -> Option<u64> {
        let floor = self.floor_ppm.map(|ppm| part(capacity_sat, ppm));
        floor.or_else(|| self.target_sat(capacity_sat))
    }

    /// The highest fee rate for rebalancing a channel that charges `own_rate_ppm`: its own limit or
    /// else `default_ppm`, lowered by the fee ratio.
    pub fn fee_limit_ppm(&self, default_ppm: u64, own_rate_ppm: u64) -> u64 {
        let limit = self.fee_max_ppm.map_or(default_ppm, u64::from);
        self.fee_ratio_ppm.map_or(limit, |ratio| limit.min(part(own_rate_ppm, ratio)))
    }
}

/// The settings of all channels of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Smallest circular payment, unless a smaller one completes the amount.
    pub min_payment_sat: Option<u64>,
    /// Node-wide values.
    pub defaults: ChannelSettings,
    /// By public key, in lower-case hex.
    peers: BTreeMap<String, ChannelSettings>,
    channels: BTreeMap<u64, ChannelSettings>,
}

impl Settings {
    /// Sets the values of one channel and returns those it had.
    pub fn insert_channel(&mut self, id: u64, values: ChannelSettings) -> Option<ChannelSettings> {
        self.channels.insert(id, values)
    }

    /// Sets the values of all channels with one peer and returns those it had.
    pub fn insert_peer(
        &mut self,
        key: &NodeKey,
        values: ChannelSettings,
    ) -> Option<ChannelSettings> {
        self.peers.insert(key.to_string(), values)
    }

    /// The channels that have settings of their own.
    pub fn channel_ids(&self) -> impl Iterator<Item = u64> {
        self.channels.keys().copied()
    }

    /// Moves the values that are set under an alias or an earlier id of a channel to its current
    /// id. Where both have a value, that of the current id applies.
    pub fn follow_channels(&mut self, current_id: impl Fn(u64) -> u64) {
        let moved: Vec<u64> = self.channel_ids().filter(|id| current_id(*id) != *id).collect();
        for former_id in moved.into_iter().rev() {
            let former = self.channels.remove(&former_id).unwrap_or_default();
            let current = self.channels.entry(current_id(former_id)).or_default();
            *current = current.inherit(former);
        }
    }

    /// The settings in force for a channel: its own, then its peer's, then the defaults.
    pub fn channel(&self, id: u64, peer: &NodeKey) -> ChannelSettings {
        let of_peer = if self.peers.is_empty() { None } else { self.peers.get(&peer.to_string()) };
        let own = self.channels.get(&id).copied().unwrap_or_default();
        own.inherit(of_peer.copied().unwrap_or_default()).inherit(self.defaults)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: u64 = 800_000 << 40;
    const PEER: NodeKey = NodeKey([2; 33]);

    fn unset() -> ChannelSettings {
        ChannelSettings::default()
    }

    #[test]
    fn channel_overrides_peer_overrides_defaults() {
        let mut settings = Settings::default();
        settings.defaults.fee_ratio_ppm = Some(500_000);
        let peer =
            ChannelSettings { never_source: Some(true), target_sat: Some(700_000), ..unset() };
        let own =
            ChannelSettings { never_source: Some(false), target_ppm: Some(400_000), ..unset() };
        settings.insert_peer(&PEER, peer);
        settings.insert_channel(ID, own);

        let merged = settings.channel(ID, &PEER);
        assert_eq!(merged.check_source(ID, 0), Ok(()));
        assert_eq!(merged.target_sat(1_000_000), Some(400_000));
        assert_eq!(merged.fee_ratio_ppm, Some(500_000));
        let sibling = settings.channel(ID + 1, &PEER);
        assert_eq!(sibling.check_source(ID + 1, 0), Err(Exclusion::NeverSource));
        assert_eq!(sibling.check_target(ID + 1, 0), Ok(()));
        assert_eq!(sibling.floor_sat(1_000_000), Some(700_000));
        assert_eq!(sibling.target_sat(500_000), Some(500_000));

        let text = serde_json::to_string(&settings).unwrap();
        assert_eq!(serde_json::from_str::<Settings>(&text).unwrap(), settings);
    }

    #[test]
    fn young_and_unconfirmed_channels_are_excluded() {
        let settings = ChannelSettings { min_age_blocks: Some(144), ..unset() };
        assert_eq!(
            settings.check_target(ID, 800_100),
            Err(Exclusion::TooYoung { blocks_left: 44 })
        );
        assert_eq!(settings.check_target(ID, 800_144), Ok(()));
        let alias = 16_000_000 << 40;
        assert_eq!(settings.check_source(alias, 900_000).unwrap_err().code(), "too_young");
        assert_eq!(unset().check_source(alias, 900_000), Ok(()));
    }

    #[test]
    fn fee_limit_is_the_lower_of_rate_and_ratio() {
        let settings =
            ChannelSettings { fee_max_ppm: Some(1_500), fee_ratio_ppm: Some(500_000), ..unset() };
        assert_eq!(settings.fee_limit_ppm(1_000, 600), 300);
        assert_eq!(settings.fee_limit_ppm(1_000, 9_000), 1_500);
        assert_eq!(unset().fee_limit_ppm(1_000, 0), 1_000);
    }
}
