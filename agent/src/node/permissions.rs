//! What lnd's macaroon allows, by its own list of grants.

use super::NodeClient;
use debal_liquidity::Mode;
use debal_lnd::Grant;

/// The permissions that the mode requires and lnd's macaroon lacks, each with its remedy.
#[derive(Debug, Default)]
pub(crate) struct MissingPermissions {
    pub(crate) payments: Option<String>,
    pub(crate) fees: Option<String>,
}

impl MissingPermissions {
    pub(crate) fn of(node: &NodeClient, mode: Mode, has_rules: bool) -> Self {
        let Some(grants) = node.grants().filter(|_| mode != Mode::Observe) else {
            return Self::default();
        };
        let tasks = if has_rules { "fees rebalance" } else { "rebalance" };
        let check = |method: &str, what: &str| {
            let mut grants = grants.iter().map(ToString::to_string);
            let granted = grants.any(|it| it == "offchain:write" || it.ends_with(method));
            (!granted).then(|| {
                format!("lnd's macaroon does not allow {what}; see `debal permissions {tasks}`")
            })
        };
        Self {
            payments: check("/SendToRouteV2", "payments"),
            fees: check("/UpdateChannelPolicy", "fee changes").filter(|_| has_rules),
        }
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.payments.iter().chain(&self.fees).cloned()
    }
}

/// The short names of the `needed` methods that a macaroon does not allow.
pub(crate) fn missing_lnd_methods(
    needed: impl Iterator<Item = (&'static str, &'static str)>,
    grants: &[Grant],
    unneeded: &[&str],
) -> Vec<&'static str> {
    let missing = needed.filter(|(name, _)| !debal_lnd::covers(grants, name));
    let short = missing.filter_map(|(name, _)| name.rsplit('/').next());
    // Cleaning up is optional, and only `debal swaps recover` lists invoices.
    let optional = |name: &str| {
        name.starts_with("Delete") || name == "ListInvoices" || unneeded.contains(&name)
    };
    let mut missing: Vec<_> = short.filter(|name| !optional(name)).collect();
    missing.sort_unstable();
    missing.dedup();
    missing
}
