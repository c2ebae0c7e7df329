//! The consequences of `debal ring keep --write`, which are shown before anything is written.

use super::outlook::Outlook;
use super::{Host, bullets};
use crate::config::{GroupConfig, LiquidityConfig, Placement};
use debal_liquidity::payback::Scope;
use debal_liquidity::{Mode, Policy, Thresholds, thousands};
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::ring::ListedMember;
use debal_text::wrapped;
use debal_web::words::plain;

pub(super) struct Terms<'a> {
    pub(super) host: &'a Host,
    pub(super) outlook: &'a Outlook,
    pub(super) liquidity: &'a LiquidityConfig,
    pub(super) members: &'a [ListedMember],
    pub(super) placement: &'a Placement,
    /// The consequences for the groups, the trust and the channels.
    pub(super) effects: &'a [String],
    /// The node-wide settings that change.
    pub(super) settings: &'a [String],
    pub(super) shares_private_channels: bool,
    pub(super) shares_demand: bool,
    pub(super) announces_limits: bool,
    pub(super) mode: Mode,
    /// Whether `--one-owner` was given: the operator owns all listed nodes.
    pub(super) has_one_owner: bool,
}

impl Terms<'_> {
    pub(super) fn text(&self) -> String {
        let config = &self.host.config;
        // `keeping` has the liquidity manager's mode, targets and budgets.
        let keeping = self.liquidity.keeping(config);
        let policy = self.liquidity.policy(&keeping);
        let group = self.liquidity.group(config);

        let sections = [
            self.heading() + &bullets(self.effects),
            self.changed_keys(),
            self.trust(&policy.thresholds, &group)
                + &self.shared_demand_note()
                + &self.announced_limits_note()
                + &self.spending(&policy, &group),
            self.changed_settings(),
            self.raised_limits(&group),
            self.outlook.first_correction(&policy.thresholds),
        ];
        sections.into_iter().filter(|text| !text.is_empty()).map(|text| text + "\n").collect()
    }

    fn shared_demand_note(&self) -> String {
        let text = "This ring, and any other group whose members you all trust, sees roughly how \
                    many payments you forward to each of its members. \
                    `debal set group.share_demand false` ends that.";
        if self.shares_demand { bullets(&[text.to_owned()]) } else { String::new() }
    }

    fn announced_limits_note(&self) -> String {
        let text = "With announced limits, everyone can see which of your public channels are \
                    depleted, and their balance to within a factor of two or less. A sender with \
                    an old graph can miss a channel that has been rebalanced.";
        if self.announces_limits { bullets(&[text.to_owned()]) } else { String::new() }
    }

    fn heading(&self) -> String {
        let Placement { ring, replaces, .. } = self.placement;
        let others = self.members.len().saturating_sub(1);
        let action = if *replaces { "replaces the list of" } else { "adds" };
        let mut text = format!("This {action} the ring {ring}, with {others} other listed nodes.");

        if !replaces && !self.host.rings.is_empty() {
            text += " All your rings share one budget and one total credit.";
        }
        wrapped(&text, 0)
    }

    fn changed_settings(&self) -> String {
        if self.settings.is_empty() {
            return String::new();
        }
        format!("It changes these settings, for all groups:\n  {}\n", self.settings.join("\n  "))
    }

    fn changed_keys(&self) -> String {
        let Placement { replaces, added, dropped, .. } = self.placement;
        let lines = |keys: &[String]| -> String {
            let line = |key: &String| {
                let alias = self.alias(key).map(|alias| format!("    {}\n", plain(alias)));
                format!("  {key}\n{}", alias.unwrap_or_default())
            };
            keys.iter().map(line).collect()
        };

        let mut text = String::new();
        if *replaces && !added.is_empty() {
            text += &format!("It adds these keys:\n{}", lines(added));
        }
        if !dropped.is_empty() {
            text += &format!("It drops these keys:\n{}", lines(dropped));
        }
        text
    }

    fn alias(&self, key: &str) -> Option<&str> {
        let status = self.host.status.as_ref()?;
        let mut members = status.groups.iter().flat_map(|group| &group.members);
        match members.find(|member| member.key == key) {
            Some(member) => Some(&member.alias),
            None => status.channels.iter().find(|channel| channel.peer == key)?.alias.as_deref(),
        }
    }

    fn trust(&self, thresholds: &Thresholds, group: &GroupConfig) -> String {
        let amounts =
            self.outlook.channels().map(|channels| describe_movable_amounts(channels, thresholds));
        let private = if self.shares_private_channels { "even" } else { "but not" };
        bullets(&[
            format!(
                "Trusted nodes may move your channels with them free of charge, at most down to \
                 {} % on either side (policy.theta).{} No cycle changes your total.",
                thresholds.theta_sat(100),
                amounts.unwrap_or_default()
            ),
            format!(
                "They see the balances of those channels, {private} of private ones. They may move \
                 any other channel that their group sees by up to {} % of its capacity from its \
                 target (policy.lend_band).",
                group.lend_band_ppm.div_ceil(10_000)
            ),
            format!(
                "One that does not repay your routing fees costs you at most {} sat, and all \
                 together {} sat.",
                thousands(group.credit.per_member_msat / 1_000),
                thousands(group.credit.total_msat / 1_000)
            ),
        ])
    }

    fn spending(&self, policy: &Policy, group: &GroupConfig) -> String {
        let approval =
            if self.mode == Mode::Act { "without approval" } else { "after your approval" };
        let mut items = vec![format!(
            "The mode is {}: where no free cycle helps, the agent spends up to {} sat a day, \
             {approval}. The same mode applies to your fee rules.",
            self.mode.name(),
            thousands(group.budget_day_msat / 1_000)
        )];
        if policy.payback.scope != Scope::Off {
            items.push(format!(
                "It also stops paying at the payback limit, until forwards have earned the fees \
                 back. That limit starts at {} sat for one peer, and {} sat in all.",
                thousands(policy.payback.peer_msat / 1_000),
                thousands(policy.payback.node_msat / 1_000)
            ));
        }
        items.push(
            "A few nodes in a larger network can expect fewer depleted channels, but no more \
             income. It takes paid corrections to refill them, which can cost more than they \
             earn. To allow only free cycles, run `debal set peers.KEY.fee_max_ppm 0` with the \
             key of each other member."
                .to_owned(),
        );
        bullets(&items)
    }

    fn raised_limits(&self, group: &GroupConfig) -> String {
        if !self.has_one_owner {
            return String::new();
        }

        let raised = group.clone().for_one_owner();
        let text = format!(
            "--one-owner saves these nodes as your own. While your groups have no other nodes, the \
             credit is {} sat for one member and {} sat in all, and stuck cycles can lock {} sat \
             with each peer.",
            thousands(raised.credit.per_member_msat / 1_000),
            thousands(raised.credit.total_msat / 1_000),
            thousands(raised.exposure_sat)
        );
        wrapped(&text, 0)
    }
}

/// Describes the amounts that the members could move at today's balances.
fn describe_movable_amounts(channels: &[LocalChannel], thresholds: &Thresholds) -> String {
    let mut local_sat = 0;
    let mut inbound_sat = 0;
    for channel in channels {
        let theta_sat = thresholds.theta_sat(channel.capacity_sat);
        let remote_sat = channel.capacity_sat.saturating_sub(channel.local_sat);
        local_sat += channel.local_sat.saturating_sub(theta_sat);
        inbound_sat += remote_sat.saturating_sub(theta_sat);
    }
    format!(
        " Today that is up to {} sat of local balance and {} sat of inbound capacity.",
        thousands(local_sat),
        thousands(inbound_sat)
    )
}
