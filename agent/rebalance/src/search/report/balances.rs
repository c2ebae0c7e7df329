//! The balances after a run, as the node reports them. Customers may have moved them too.

use super::{Report, RunResult};
use crate::engine::Payer;
use crate::engine::node::{LocalChannel, OpenHtlc};
use crate::engine::pay::read_channels;
use crate::engine::stop::Stop;
use crate::search::targets::IndexedSnapshot;
use debal_liquidity::status::PendingSplice;
use debal_types::ChannelId;
use serde::Serialize;
use std::time::Duration;

/// How often the balances are read, at most, while waiting for the run's HTLCs to clear. A settled
/// HTLC stays in the channel's commitments for a moment, and counts in neither balance.
const SETTLING_POLLS: u32 = 8;
const SETTLING_INTERVAL: Duration = Duration::from_millis(250);

/// The local balance of a source or target channel after a run.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct FinalBalance {
    pub(crate) channel: String,
    pub(crate) local_sat: u64,
}

/// A channel of ours with a pending splice.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SplicingChannel {
    pub(crate) channel: String,
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) splice: PendingSplice,
}

impl SplicingChannel {
    pub(crate) fn of(snapshot: &IndexedSnapshot, channel: &LocalChannel) -> Option<Self> {
        Some(Self {
            splice: channel.splice?,
            channel: ChannelId(channel.id).to_string(),
            name: snapshot.names.of(&channel.peer),
        })
    }
}

/// A report with the node's balances after the run.
#[derive(Clone, Debug, Serialize)]
pub struct FinalReport {
    /// The payments and their totals.
    #[serde(flatten)]
    pub report: Report,
    /// The balances of the source and target channels; `None` for a dry run. Channels that could
    /// not be read are left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) balances_after: Option<Vec<FinalBalance>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) pending_splices: Vec<SplicingChannel>,
    /// The payments of this or an earlier run that have not ended.
    pub(crate) open_payments: usize,
    /// Whether our node may hold one of the open payments until the next run cancels it.
    pub(crate) needs_another_run: bool,
}

impl FinalReport {
    pub(crate) async fn read(
        node: &dyn Payer,
        result: RunResult,
        snapshot: &IndexedSnapshot,
        stop: &Stop,
    ) -> Self {
        let RunResult { report, open_payments, may_be_held: needs_another_run, .. } = result;
        let splices = |channels: &[LocalChannel]| -> Vec<_> {
            channels.iter().filter_map(|channel| SplicingChannel::of(snapshot, channel)).collect()
        };
        if report.dry_run {
            let pending_splices = splices(&snapshot.channels);
            let balances_after = None;
            return Self {
                report,
                balances_after,
                pending_splices,
                open_payments,
                needs_another_run,
            };
        }

        let is_ours = |htlc: &OpenHtlc| {
            htlc.incoming && report.payments.iter().any(|payment| payment.sat == htlc.sat)
        };
        let mut channels = Vec::new();
        for _ in 0..SETTLING_POLLS {
            channels = read_channels(node, stop).await.unwrap_or_default();
            if stop.is_requested()
                || !channels.iter().flat_map(|channel| &channel.htlcs).any(is_ours)
            {
                break;
            }
            tokio::time::sleep(SETTLING_INTERVAL).await;
        }

        let balance = |channel: &LocalChannel| FinalBalance {
            channel: ChannelId(channel.id).to_string(),
            local_sat: channel.local_sat,
        };
        let is_listed = |balance: &FinalBalance| {
            report.channels.iter().any(|row| row.channel == balance.channel)
        };
        let balances_after = Some(channels.iter().map(balance).filter(is_listed).collect());
        let pending_splices = splices(&channels);
        Self { report, balances_after, pending_splices, open_payments, needs_another_run }
    }
}
