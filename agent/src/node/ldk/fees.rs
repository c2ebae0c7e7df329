//! Implements [`FeeNode`] for an LDK node of a test cluster: its policies and forwards, from which
//! rebalances are valued.
//!
//! The cluster sets all fees, and fee rules cannot change them. Only the largest HTLC can be set.

use crate::clock;
use crate::store::reader::signed;
use async_trait::async_trait;
use debal_fees::state::{
    Channel, Constraints, Funds, Node, NodeState, PendingHtlc, Policy, Switches, UnsupportedFeature,
};
use debal_fees::{Needs, PolicyUpdate, Status};
use debal_fees_manager::history::{FailedForward, ForwardRow, INSUFFICIENT_BALANCE};
use debal_fees_manager::{Failures, FeeNode, NodeError, Settlements, Target};
use debal_lightning::ldk::wire::routing::{self, ChannelDetails, ChannelPolicy, SettledForward};
use debal_lightning::ldk::{CallError, LdkNode};
use debal_types::ChannelId;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval at which the balances are polled. LDK reports a settlement before the balance shows
/// it.
const SETTLEMENTS_POLL: Duration = Duration::from_millis(500);

pub(crate) struct LdkFees(pub(crate) LdkNode);

fn unavailable(error: CallError) -> NodeError {
    NodeError::Unavailable(error.to_string())
}

fn read_only() -> NodeError {
    NodeError::Refused("the cluster sets the fees of its LDK nodes".to_owned())
}

fn policy(policy: ChannelPolicy) -> Policy {
    Policy {
        base_fee_msat: policy.base_msat.into(),
        fee_ppm: policy.ppm.into(),
        time_lock_delta: policy.cltv_delta.into(),
        min_htlc_msat: signed(policy.min_msat),
        max_htlc_msat: signed(policy.max_msat),
        disabled: policy.disabled,
        ..Policy::default()
    }
}

fn channel(details: ChannelDetails) -> Channel {
    let ChannelDetails { fields, htlcs, .. } = details;
    let pending = htlcs.iter().map(|htlc| PendingHtlc {
        incoming: htlc.incoming,
        amount_sat: signed(htlc.amount_msat / 1_000),
        expiration_height: htlc.expiry.into(),
    });
    let [local_constraints, remote_constraints] = details.reserves_sat.map(|sat| Constraints {
        chan_reserve_sat: signed(sat),
        min_htlc_msat: 0,
        max_pending_amt_msat: signed(fields.capacity_msat.0),
    });
    Channel {
        chan_id: fields.channel.0,
        channel_point: fields.funding,
        remote_pubkey: fields.peer.to_string(),
        active: fields.usable,
        private: !details.announced,
        initiator: details.initiator,
        funds: Funds {
            capacity: signed(fields.capacity_msat.0 / 1_000),
            local_balance: signed(fields.local_msat.0 / 1_000),
            remote_balance: signed(fields.remote_msat.0 / 1_000),
            commit_fee: 0,
            pending_htlcs: pending.collect(),
        },
        local_constraints,
        remote_constraints,
        local_policy: policy(details.policy),
        remote_policy: details.peer_policy.map(policy),
        switches: Switches::default(),
        fee_trials: Vec::new(),
    }
}

fn row(forward: SettledForward) -> ForwardRow {
    ForwardRow {
        timestamp_ns: signed(forward.settled_us.saturating_mul(1_000)),
        channel_in: forward.channel_in.0,
        channel_out: forward.channel_out.0,
        in_msat: signed(forward.amount_out_msat.saturating_add(forward.fee_msat)),
        out_msat: signed(forward.amount_out_msat),
        fee_msat: signed(forward.fee_msat),
    }
}

fn failed_row(forward: routing::FailedForward) -> FailedForward {
    FailedForward {
        timestamp_ns: signed(forward.failed_us.saturating_mul(1_000)),
        channel_in: forward.channel_in.0,
        channel_out: forward.channel_out.0,
        htlc_in: forward.htlc_in,
        amount_msat: signed(forward.amount_out_msat),
        offered_msat: signed(forward.fee_msat),
        reason: INSUFFICIENT_BALANCE.to_owned(),
    }
}

#[async_trait]
impl FeeNode for LdkFees {
    async fn state(&self, now_s: i64, _: &Needs) -> Result<NodeState, NodeError> {
        let info = self.0.about().await.map_err(unavailable)?;
        let channels = self.0.channel_details().await.map_err(unavailable)?;
        let node = Node {
            pubkey: info.key.to_string(),
            alias: info.alias,
            version: info.implementation,
            supports_inbound_fees: false,
            accept_positive_inbound_fees: false,
            time_lock_delta_range: (0, u16::MAX.into()),
            block_height: info.height.0.into(),
            now: now_s,
            synced_to_chain: info.synced,
            fee_estimates_sat_per_kw: BTreeMap::new(),
            transactions: Vec::new(),
            peers: BTreeMap::new(),
            forwards: Vec::new(),
            failed_forwards: Vec::new(),
            lacks: [UnsupportedFeature::InboundFees, UnsupportedFeature::Switch].into(),
        };
        let channels = channels.into_iter().map(channel).collect();
        Ok(NodeState { node, channels, circuitbreaker: None })
    }

    async fn forwards(&self, from_s: i64, to_s: i64) -> Result<Vec<ForwardRow>, NodeError> {
        let since_ms = from_s.max(0).unsigned_abs().saturating_mul(1_000);
        let rows = self.0.forwards(since_ms).await.map_err(unavailable)?.into_iter().map(row);
        Ok(rows.filter(|row| row.timestamp_ns / 1_000_000_000 <= to_s).collect())
    }

    async fn failures(&self) -> Result<Failures, NodeError> {
        let node = self.0.clone();
        let next_batch = move |since_us| {
            let node = node.clone();
            async move {
                let batch = node.failed_forwards(since_us).await.map_err(unavailable)?;
                let last_us = batch.last().map_or(since_us, |forward| forward.failed_us);
                Ok::<_, NodeError>(Some((stream::iter(batch).map(failed_row).map(Ok), last_us)))
            }
        };

        // The stream must not count as open while the node is down.
        self.0.about().await.map_err(unavailable)?;
        let now_us = clock::unix_ms().saturating_mul(1_000);
        Ok(stream::try_unfold(now_us, next_batch).try_flatten().boxed())
    }

    /// Polls the balances, and yields each channel whose local balance has risen.
    async fn settlements(&self) -> Result<Settlements, NodeError> {
        let node = self.0.clone();
        let next_batch = move |earlier_msat: BTreeMap<u64, u64>| {
            let node = node.clone();
            async move {
                tokio::time::sleep(SETTLEMENTS_POLL).await;
                let channels = node.list().await.map_err(unavailable)?;
                let balances =
                    channels.iter().map(|fields| (fields.channel.0, fields.local_msat.0));

                let risen = balances.clone().filter(|(channel, msat)| {
                    earlier_msat.get(channel).is_some_and(|earlier| earlier < msat)
                });
                let risen: Vec<u64> = risen.map(|(channel, _)| channel).collect();
                Ok::<_, NodeError>(Some((stream::iter(risen).map(Ok), balances.collect())))
            }
        };
        Ok(stream::try_unfold(BTreeMap::new(), next_batch).try_flatten().boxed())
    }

    async fn update(&self, _: Target<'_>, _: &PolicyUpdate) -> Result<(), NodeError> {
        Err(read_only())
    }

    async fn replace_max_htlc(
        &self,
        target: Target<'_>,
        _old_msat: u64,
        new_msat: u64,
    ) -> Result<(), NodeError> {
        let result = self.0.set_max_htlc(ChannelId(target.chan_id), new_msat).await;
        result.map_err(|error| match error {
            CallError::Refused(_) => NodeError::Refused(error.to_string()),
            CallError::NotAsked(..) => unavailable(error),
            CallError::Lost(_) => NodeError::Unknown(error.to_string()),
        })
    }

    async fn clock_scale(&self) -> Result<u32, NodeError> {
        self.0.clock_scale().await.map_err(unavailable)
    }

    async fn switch(&self, _: Target<'_>, _: Status) -> Result<(), NodeError> {
        Err(read_only())
    }

    async fn policy(&self, chan_id: u64) -> Result<Option<Policy>, NodeError> {
        let channels = self.0.channel_details().await.map_err(unavailable)?;
        let found = channels.iter().find(|channel| channel.fields.channel.0 == chan_id);
        let found = found.ok_or_else(|| NodeError::Missing(chan_id.to_string()))?;
        Ok(Some(policy(found.policy)))
    }
}
