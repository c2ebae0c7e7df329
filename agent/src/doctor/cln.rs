//! The checks of a Core Lightning node: version, sync, hold plugins, settings and policies.

use super::{Check, Doctor, Finding, Severity};
use crate::books::commands::Commands;
use crate::node::Task;
use debal_liquidity::thousands;
use debal_types::ChannelId;
use std::path::Path;

/// The shortest time for which the node must keep its successful payments. The record of a payment
/// is the proof that a rebate was paid, and the payee may be absent for a long time.
const MIN_RETENTION_S: u64 = 14 * 86_400;

pub(super) async fn examine(doctor: &Doctor, socket: &Path) -> Vec<Finding> {
    let node = crate::node::cln_reader(socket);
    let info = match node.get_info().await {
        Ok(info) => info,
        Err(error @ debal_lightning::cln::Error::TooOld { .. }) => {
            let fix = "Upgrade Core Lightning";
            return vec![Finding::new(Check::Version, Severity::Error, error.to_string(), fix)];
        }
        Err(error) => {
            let fix = "Check that lightningd is running, and that the agent's user may open the \
                       socket in lightning.cln_rpc";
            return vec![Finding::unreachable(&error, fix)];
        }
    };

    let alias = debal_text::visible(&info.alias);
    let mut findings = vec![
        Finding::ok(Check::Connection, format!("Connected to {alias} on {}", info.network)),
        Finding::ok(Check::Version, format!("Core Lightning {}", info.version_text)),
        Finding::sync(info.synced_to_chain, info.block_height),
    ];
    findings.extend(doctor.other_node(&info.node));
    if doctor.needs.tasks().contains(&Task::Settle) {
        findings.push(match node.holders().await {
            Ok(()) => Finding::ok(Check::Permissions, "Both hold plugins are running"),
            Err(error @ debal_lightning::cln::Error::Unavailable { .. }) => {
                Finding::unreachable(&error, "Check that lightningd is running")
            }
            Err(error) => Finding::new(
                Check::Permissions,
                Severity::Error,
                error.to_string(),
                "Load debal-hold-1 and debal-hold-2 with important-plugin, and restart lightningd",
            ),
        });
    }

    if doctor.needs.joins_cycles() {
        findings.extend(node.payment_retention_s().await.ok().flatten().and_then(early_deletion));
    }

    // An error is ignored here: a node that cannot list its channels also fails every pass, and
    // that is reported.
    let channels = crate::node::cln_channels(socket).await.unwrap_or_default();
    let is_lnd = false;
    let commands = Commands::new(is_lnd, &info.network);
    findings.extend(channels.iter().filter_map(|channel| oversized_htlc(channel, &commands)));
    findings
}

fn early_deletion(retention_s: u64) -> Option<Finding> {
    let text = format!(
        "autoclean-succeededpays-age={retention_s}: the payment of a rebate can be deleted before \
         the agent has read it"
    );
    let fix = format!("Set it to 0 or to at least {MIN_RETENTION_S} (14 days)");
    (retention_s < MIN_RETENTION_S)
        .then(|| Finding::new(Check::Settings, Severity::Warning, text, fix))
}

/// Warns if a public channel's `max_htlc` exceeds its capacity, because lnd nodes reject such a
/// channel update. This happens after a splice-out, in which lightningd 26.06 keeps the old
/// `max_htlc`.
fn oversized_htlc(channel: &debal_lightning::cln::Channel, commands: &Commands) -> Option<Finding> {
    if channel.private || channel.our_policy.max_htlc_msat <= channel.capacity_msat {
        return None;
    }

    let id = ChannelId(channel.channel_id);
    let capacity_sat = channel.capacity_msat / 1_000;
    let text = format!(
        "Channel {id} announces a max_htlc of {} sat, above its capacity of {} sat, so lnd nodes \
         do not route over it",
        thousands(channel.our_policy.max_htlc_msat / 1_000),
        thousands(capacity_sat)
    );
    let fix = format!("Run `{}`", commands.set_cln_max_htlc(id, capacity_sat));
    Some(Finding::new(Check::Policies, Severity::Warning, text, fix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_early_deletion_of_payments_is_a_warning() {
        assert_eq!(early_deletion(MIN_RETENTION_S), None);
        assert_eq!(early_deletion(86_400).unwrap().severity, Severity::Warning);
    }
}
