//! The checks of a Core Lightning node: version, sync, hold plugins, settings and policies.

use super::{Check, Doctor, Finding, Severity};
use crate::books::commands::Commands;
use crate::node::Task;
use debal_liquidity::thousands;
use debal_types::ChannelId;
use std::path::Path;

/// With more than this, lightningd's deadline leaves no time to claim the last leg of a cycle.
const CLTV_DELTA_MAX: u32 = 94;
/// A swap's seller needs its payment's preimage for up to 1,008 blocks; this is twice as long.
const RETENTION_MIN_S: u64 = 14 * 86_400;

pub(super) async fn examine(doctor: &Doctor, socket: &Path) -> Vec<Finding> {
    let node = crate::node::cln_reader(socket);
    let info = match node.get_info().await {
        Ok(info) => info,
        Err(error @ debal_cln::Error::TooOld { .. }) => {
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
            Err(error @ debal_cln::Error::Unavailable { .. }) => {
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
    if doctor.needs.legs {
        match tokio::try_join!(node.cltv_delta(), node.payment_retention_s()) {
            Ok((cltv_delta, retention_s)) => findings.extend(settings(cltv_delta, retention_s)),
            Err(error) => findings.push(Finding::new(
                Check::Settings,
                Severity::Skipped,
                error.to_string(),
                "Check cltv-delta and autoclean-succeededpays-age in `lightning-cli listconfigs`",
            )),
        }
    }

    // A node that does not list its channels fails every pass, which is reported.
    let channels = crate::node::cln_channels(socket).await.unwrap_or_default();
    let commands = Commands::new(false, &info.network);
    findings.extend(channels.iter().filter_map(|channel| oversized_htlc(channel, &commands)));
    findings
}

/// lightningd 26.06 keeps a channel's `max_htlc` through a splice-out, and lnd rejects an update
/// whose `max_htlc` exceeds the capacity.
fn oversized_htlc(channel: &debal_cln::Channel, commands: &Commands) -> Option<Finding> {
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

fn settings(cltv_delta: u32, retention_s: Option<u64>) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(seconds) = retention_s.filter(|seconds| *seconds < RETENTION_MIN_S) {
        findings.push(Finding::new(
            Check::Settings,
            Severity::Error,
            format!(
                "autoclean-succeededpays-age={seconds}: a payment can be deleted with its \
                 preimage before an offline agent has read it, and its amount is then lost"
            ),
            format!("Set it to 0 or to at least {RETENTION_MIN_S} (14 days)"),
        ));
    }
    if cltv_delta > CLTV_DELTA_MAX {
        findings.push(Finding::new(
            Check::Settings,
            Severity::Warning,
            format!(
                "cltv-delta={cltv_delta}: the agent refuses cycles whose HTLCs expire too soon for \
                 this delta; with default timelocks, that is every cycle this node would open"
            ),
            format!("Set cltv-delta to at most {CLTV_DELTA_MAX}"),
        ));
    }
    if findings.is_empty() {
        findings.push(Finding::ok(Check::Settings, "No unsafe settings"));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_deletion_of_payments_is_an_error_and_a_large_cltv_delta_a_warning() {
        let judge = |delta, retention_s| -> Vec<Severity> {
            settings(delta, retention_s).iter().map(|finding| finding.severity).collect()
        };
        assert_eq!(judge(34, None), [Severity::Ok]);
        assert_eq!(judge(94, Some(RETENTION_MIN_S)), [Severity::Ok]);
        assert_eq!(judge(144, Some(86_400)), [Severity::Error, Severity::Warning]);
    }
}
