//! The balance below which one end of a ring's channel counts as a shortage.

use super::balance_map::OwnBalance;
use debal_keeper::Terms;
use debal_liquidity::Policy;
use debal_liquidity::status::NetworkChannel;

#[derive(Clone, Copy, Debug)]
pub(super) struct ChannelEnd {
    pub(super) sat: u64,
    pub(super) capacity_sat: u64,
    pub(super) lowest_sat: u64,
}

impl ChannelEnd {
    /// Our end and the peer's. A balance that our settings ask for, or forbid to correct, is no
    /// shortage.
    pub(super) fn of_own(policy: &Policy, own: &OwnBalance) -> [Self; 2] {
        let OwnBalance { capacity_sat, local_sat, .. } = *own;
        let settings = policy.settings.channel(own.channel.0, &own.peer.into());
        let theta_sat = policy.thresholds.theta_sat(capacity_sat);

        let is_managed = settings.managed != Some(false);
        let may_receive = is_managed && settings.never_target != Some(true);
        let may_send = is_managed && settings.never_source != Some(true);
        let wanted_sat = settings.target_sat(capacity_sat).unwrap_or(capacity_sat);
        let lendable_sat =
            capacity_sat.saturating_sub(settings.floor_sat(capacity_sat).unwrap_or(0));

        let lowest_local_sat = if may_receive { theta_sat.min(wanted_sat) } else { 0 };
        let lowest_remote_sat = if may_send { theta_sat.min(lendable_sat) } else { 0 };
        Self::pair(local_sat, capacity_sat, [lowest_local_sat, lowest_remote_sat])
    }

    /// The ends of a channel between two other members. Their thresholds are not published, so
    /// ours counts only up to the default.
    pub(super) fn of_others(policy: &Policy, channel: &NetworkChannel) -> [Self; 2] {
        let NetworkChannel { capacity_sat, local_sat, .. } = *channel;
        let default_sat = Terms::default_policy().thresholds.theta_sat(capacity_sat);
        let lowest_sat = policy.thresholds.theta_sat(capacity_sat).min(default_sat);
        Self::pair(local_sat, capacity_sat, [lowest_sat; 2])
    }

    const fn pair(local_sat: u64, capacity_sat: u64, [local, remote]: [u64; 2]) -> [Self; 2] {
        [
            Self { sat: local_sat, capacity_sat, lowest_sat: local },
            Self { sat: capacity_sat.saturating_sub(local_sat), capacity_sat, lowest_sat: remote },
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_liquidity::{ChannelSettings, Thresholds};
    use debal_types::ChannelId;
    use std::time::Duration;

    #[test]
    fn a_channel_that_is_one_sided_on_purpose_has_no_shortage() {
        let lowest_sat = |change: fn(&mut ChannelSettings)| {
            let mut settings = ChannelSettings::default();
            change(&mut settings);
            let mut policy = Terms::default_policy();
            policy.settings.insert_channel(7, settings);

            let own = OwnBalance {
                peer: [2; 33].into(),
                channel: ChannelId(7),
                capacity_sat: 100,
                local_sat: 50,
                read_ms: 0,
            };
            ChannelEnd::of_own(&policy, &own).map(|end| end.lowest_sat)
        };

        assert_eq!(lowest_sat(|_| {}), [20, 20]);
        assert_eq!(lowest_sat(|settings| settings.managed = Some(false)), [0, 0]);
        assert_eq!(lowest_sat(|settings| settings.never_target = Some(true)), [0, 20]);
        assert_eq!(lowest_sat(|settings| settings.target_sat = Some(90)), [20, 10]);
    }

    #[test]
    fn our_higher_theta_does_not_apply_to_other_members() {
        let mut policy = Terms::default_policy();
        policy.thresholds = Thresholds::new(0, 300_000, Duration::ZERO);
        let channel = NetworkChannel { capacity_sat: 100, ..NetworkChannel::default() };
        assert_eq!(ChannelEnd::of_others(&policy, &channel).map(|end| end.lowest_sat), [20, 20]);
    }
}
