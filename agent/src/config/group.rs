//! A member's limits for the forwarded cycles of its group.

use super::raw::ConfigError;
use super::reader::Reader;
use super::{AgentConfig, ModelFiles, Ring};
use debal_liquidity::{Goal, Mode};
use debal_protocol::cycles::CreditLimits;
use debal_rebalance::group::Prior;
use debal_rebalance::ring::{ListedMember, MemberList};
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) const MEMBERS: &str = "group.members";
pub(crate) const OWN_NODES: &str = "group.own_nodes";
pub(crate) const EPOCH: &str = "group.epoch_s";

/// The minimum credit limits while all members belong to this node's operator. These and
/// `OWNER_EXPOSURE_SAT` are 25 times the defaults.
const OWNER_CREDIT: CreditLimits =
    CreditLimits { per_member_msat: 50_000_000, total_msat: 250_000_000 };
const OWNER_EXPOSURE_SAT: u64 = 500_000_000;

/// Whether a text has the form `host:port`.
pub(crate) fn is_node_address(text: &str) -> bool {
    let is_host = |(host, port): (&str, &str)| {
        !host.is_empty() && !host.contains(['@', '/']) && port.parse::<u16>().is_ok()
    };
    text.len() <= debal_protocol::group::limits::ADDRESS_BYTES
        && text.bytes().all(|byte| byte.is_ascii_graphic())
        && text.rsplit_once(':').is_some_and(is_host)
}

pub(crate) fn read_members(key: &str, text: &str) -> Result<MemberList, ConfigError> {
    MemberList::read(text).map_err(|failure| {
        let cause = debal_lightning::lnd::redacted(&failure.message);
        ConfigError::Invalid(format!("{key} must list full node keys: {cause}"))
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedNode {
    pub(crate) key: NodeKey,
    /// `HOST:PORT`, for a node whose address the graph lacks.
    pub(crate) address: Option<String>,
}

impl std::fmt::Display for ListedNode {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", self.key)?;
        self.address.iter().try_for_each(|address| write!(formatter, "@{address}"))
    }
}

impl ListedNode {
    pub(crate) fn new(member: &ListedMember) -> Option<Self> {
        let key: NodeKey = member.key.parse().ok()?;
        let address = member.address.clone();
        address.as_deref().is_none_or(is_node_address).then_some(Self { key, address })
    }

    /// Parses and checks the member list of the setting `key`, and sorts it by node key.
    pub(crate) fn read_all(key: &str, texts: &[String]) -> Result<Arc<[Self]>, ConfigError> {
        let invalid = |reason: String| ConfigError::Invalid(format!("{key} {reason}"));

        // The parser skips a title line in a pasted list. Each element is therefore parsed alone
        // first, so that an invalid one is an error, and is not skipped as a title.
        let mut entries = Vec::new();
        for text in texts {
            entries.extend(read_members(key, text)?.entries());
        }
        let list = read_members(key, &entries.join("\n"))?;

        let node = |member| {
            Self::new(member).ok_or_else(|| invalid(format!("has an invalid address: {member}")))
        };
        let mut nodes = list.members.iter().map(node).collect::<Result<Vec<_>, _>>()?;
        nodes.sort_by_key(|node| node.key);

        let max_members = debal_protocol::group::limits::MEMBERS;
        if nodes.len() == 1 || nodes.len() > max_members {
            return Err(invalid(format!(
                "must have 2 to {max_members} keys, with this node's own"
            )));
        }
        Ok(nodes.into())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct GroupConfig {
    /// All rings in the node's configuration.
    pub(crate) rings: Arc<[Ring]>,
    pub(crate) own_nodes: Arc<BTreeSet<NodeKey>>,
    /// The epoch length of a group that this node founds.
    pub(crate) epoch_ms: u64,
    /// Whether the operator has set the epoch length.
    pub(crate) has_epoch: bool,
    pub(crate) shares_private_channels: bool,
    /// Whether counts of forwards are published (L13).
    pub(crate) shares_demand: bool,
    pub(crate) announces_limits: bool,
    /// `rebalancing.mode`, if the operator has set it.
    pub(crate) mode: Option<Mode>,
    pub(crate) goal: Goal,
    /// The most that cycles may cost in a day, under all budgets.
    pub(crate) budget_day_msat: u64,
    /// Whether fee rules are configured. The member's macaroon must then also allow fee changes.
    pub(crate) has_rules: bool,
    pub(crate) credit: CreditLimits,
    pub(crate) lend_band_ppm: u32,
    pub(crate) trusted_band_ppm: u32,
    pub(crate) price_ppm: u32,
    pub(crate) exposure_sat: u64,
    pub(crate) min_cycle_sat: u64,
    pub(crate) max_cycle_sat: u64,
    pub(crate) cycles_per_plan: usize,
    /// How the planner estimates the balances of channels that nobody has observed.
    pub(crate) prior: Prior,
    pub(crate) models: Arc<ModelFiles>,
}

impl GroupConfig {
    pub(crate) fn cycle_mode(&self) -> Mode {
        self.mode.unwrap_or(Mode::Observe)
    }

    /// The mode after the operator has created or joined a group.
    pub(crate) fn mode_as_member(&self) -> Mode {
        self.mode.unwrap_or(Mode::Suggest)
    }

    /// The limits that apply while the node's groups have only `own_nodes`.
    pub(crate) fn for_one_owner(self) -> Self {
        let credit = CreditLimits {
            per_member_msat: self.credit.per_member_msat.max(OWNER_CREDIT.per_member_msat),
            total_msat: self.credit.total_msat.max(OWNER_CREDIT.total_msat),
        };
        Self { credit, exposure_sat: self.exposure_sat.max(OWNER_EXPOSURE_SAT), ..self }
    }

    /// Whether the configured limits equal the raised ones for a single owner's nodes. They then
    /// apply to every member, and not only to `own_nodes`.
    pub(crate) fn grants_owner_limits_to_all(&self) -> bool {
        self.credit == OWNER_CREDIT && self.exposure_sat == OWNER_EXPOSURE_SAT
    }

    pub(super) fn read(
        read: &Reader,
        config: &AgentConfig,
        goal: Goal,
        rings: Arc<[Ring]>,
        own_nodes: Arc<BTreeSet<NodeKey>>,
    ) -> Self {
        let credit = CreditLimits {
            per_member_msat: read.sat("group.credit_member_sat").0,
            total_msat: read.sat("group.credit_total_sat").0,
        };
        let AgentConfig { liquidity, caps, .. } = config;
        let total = "rebalancing.budget_day_sat";
        let total_msat = if read.is_set(total) { read.sat(total).0 } else { u64::MAX };
        Self {
            mode: Mode::named(&read.text("rebalancing.mode")),
            rings,
            own_nodes,
            epoch_ms: read.whole(EPOCH).saturating_mul(1_000),
            has_epoch: read.is_set(EPOCH),
            shares_private_channels: read.switch("group.private_channels"),
            announces_limits: read.switch(super::ANNOUNCE_LIMITS),
            shares_demand: read.switch("group.share_demand"),
            trusted_band_ppm: read.share("group.trusted_band"),
            goal,
            budget_day_msat: caps.fees_day_msat.0.min(total_msat),
            has_rules: config.fee_rules.is_some(),
            credit,
            lend_band_ppm: liquidity.lend_band_ppm,
            price_ppm: liquidity.price_ppm,
            exposure_sat: caps.exposure_msat.0 / 1_000,
            min_cycle_sat: caps.cycle_min_msat.0 / 1_000,
            max_cycle_sat: caps.cycle_max_msat.0 / 1_000,
            cycles_per_plan: caps.cycles_per_plan as usize,
            prior: if read.switch("group.gnn") { Prior::Model } else { Prior::Fixed },
            models: Arc::new(ModelFiles::read(read)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(list: &str) -> Result<Arc<[ListedNode]>, ConfigError> {
        ListedNode::read_all(MEMBERS, &[list.to_owned()])
    }

    #[test]
    fn the_list_takes_full_keys_in_any_order_and_case() {
        let [a, b] = ["02", "03"].map(|parity| format!("{parity}{}", "ab".repeat(32)));
        let read = members(&format!("{}@node.example:9735, {a}", b.to_uppercase())).unwrap();
        let entries: Vec<_> =
            read.iter().map(|node| (node.key.to_string(), node.address.as_deref())).collect();
        assert_eq!(entries, [(a.clone(), None), (b.clone(), Some("node.example:9735"))]);

        for wrong in [a.clone(), format!("{a},bob"), format!("{a},{a}"), format!("{a},{b}@host:x")]
        {
            assert!(members(&wrong).unwrap_err().to_string().contains(MEMBERS), "{wrong}");
        }
    }
}
