//! The [`FeeNode`] implementation for Core Lightning.
//!
//! Core Lightning has no inbound fees, cannot disable a channel, and has one time lock delta for
//! all channels. Its state lists these as unsupported, so that rules which use them are reported. A
//! lost response is reported as unknown, never as a rejection.

pub(crate) mod fundings;
mod missed;

use crate::error::NodeError;
use crate::history::ForwardRow;
use crate::node::{FeeNode, ForwardsCursor, Page, Target};
use crate::signed;
use async_trait::async_trait;
use debal_fees::ids::Fundings;
use debal_fees::state::{
    Alternative, Channel, Constraints, FailedForward, Funds, Node, NodeState, Peer, PendingHtlc,
    Policy, Switches, UnsupportedFeature,
};
use debal_fees::{Needs, PolicyUpdate, Status};
use debal_lightning::cln::ListedChannels;
use debal_lightning::cln::{Cln, Error, ForwardStatus, HalfChannel, Identity, Version};
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

/// The bookkeeper records an opening at its confirmation. This is the window in which to search for
/// it: the seconds before and after the channel came into use.
const OPENING_WINDOW_S: (u64, u64) = (6 * 3_600, 3_600);
/// A wider window, for slow openings.
const SLOW_OPENING_WINDOW_S: (u64, u64) = (4 * 86_400, 86_400);
/// The maximum number of notes that are queued for [`FeeNode::remarks`].
const REMARKS_MAX: usize = 100;

/// A Core Lightning node.
#[derive(Debug)]
pub struct ClnNode {
    cln: Cln,
    own_key: String,
    /// The time at which each channel came into use, as of the last reading.
    in_use_s: Mutex<BTreeMap<u64, u64>>,
    permanent_ids: Mutex<BTreeMap<u64, String>>,
    splicing: Mutex<BTreeSet<u64>>,
    /// Each channel's policy as it was last read. A write removes it.
    policies: Mutex<BTreeMap<u64, debal_lightning::cln::Policy>>,
    /// False if the last reading has shown that no channel was spliced.
    may_have_splices: AtomicBool,
    remarks: Mutex<Vec<String>>,
    /// The cache of failed forwards.
    missed: tokio::sync::Mutex<missed::Missed>,
}

impl ClnNode {
    /// Connects, and reads the node's identity.
    ///
    /// # Errors
    /// [`NodeError`] if the node does not respond, or is too old.
    pub async fn connect(cln: Cln) -> Result<Self, NodeError> {
        let own_key = cln.get_info().await?.node;
        Ok(Self {
            cln,
            own_key,
            in_use_s: Mutex::default(),
            permanent_ids: Mutex::default(),
            splicing: Mutex::default(),
            policies: Mutex::default(),
            may_have_splices: AtomicBool::new(true),
            remarks: Mutex::default(),
            missed: Default::default(),
        })
    }

    fn remember_policies(&self, channels: &[debal_lightning::cln::Channel]) {
        let policies = channels.iter().map(|channel| (channel.channel_id, channel.our_policy));
        *self.policies.lock().unwrap_or_else(PoisonError::into_inner) = policies.collect();
    }

    /// Turns the failure of an optional query, such as one about a single peer, into a note and
    /// `None`. It is an error only if the node is unavailable or denies access.
    async fn optional<T>(
        &self,
        what: &str,
        response: debal_lightning::cln::Result<T>,
    ) -> Result<Option<T>, NodeError> {
        let error = match response.map_err(NodeError::from) {
            Ok(found) => return Ok(Some(found)),
            // If the node still responds to `getinfo`, only this query has failed.
            Err(NodeError::Unavailable(why)) if self.cln.get_info().await.is_ok() => {
                NodeError::Broken(why)
            }
            Err(error) if error.ends_run() => return Err(error),
            Err(error) => error,
        };

        let text = format!("{what} is skipped: {error}");
        let mut remarks = self.remarks.lock().unwrap_or_else(PoisonError::into_inner);
        if remarks.len() < REMARKS_MAX && !remarks.contains(&text) {
            remarks.push(text);
        }
        Ok(None)
    }

    async fn node(
        &self,
        identity: Identity,
        channels: &[debal_lightning::cln::Channel],
        needs: &Needs,
        now_s: i64,
    ) -> Result<Node, NodeError> {
        let mut estimates = BTreeMap::new();
        if !needs.fee_targets.is_empty() {
            let rates = self.optional("the on-chain fee", self.cln.fee_rates().await).await?;
            let rates = rates.unwrap_or_default();
            estimates.extend(rates.into_iter().map(|(target, rate)| (target, i64::from(rate))));
        }
        Ok(Node {
            pubkey: identity.node,
            alias: identity.alias,
            version: identity.version_text,
            supports_inbound_fees: false,
            accept_positive_inbound_fees: false,
            // The delta is never sent, so any current value must count as accepted.
            time_lock_delta_range: (0, 65_535),
            block_height: i64::from(identity.block_height),
            now: now_s,
            synced_to_chain: identity.synced_to_chain,
            fee_estimates_sat_per_kw: estimates,
            transactions: Vec::new(),
            peers: self.peers(channels, needs).await?,
            forwards: Vec::new(),
            failed_forwards: self.failed_forwards(channels, needs, now_s).await?,
            lacks: [
                UnsupportedFeature::InboundFees,
                UnsupportedFeature::TimeLockDelta,
                UnsupportedFeature::Switch,
            ]
            .into(),
        })
    }

    async fn peers(
        &self,
        channels: &[debal_lightning::cln::Channel],
        needs: &Needs,
    ) -> Result<BTreeMap<String, Peer>, NodeError> {
        let mut peers = BTreeMap::new();
        if !needs.peers && !needs.alternatives {
            return Ok(peers);
        }
        let keys: BTreeSet<&String> = channels.iter().map(|channel| &channel.peer).collect();
        for key in keys {
            let node =
                self.optional(&format!("the peer {key}"), self.cln.graph_node(key).await).await?;
            let Some(node) = node.flatten() else { continue };
            let alternatives = match needs.alternatives {
                true => self.alternatives(key).await?,
                false => None,
            };
            let peer = Peer {
                alias: node.alias,
                num_channels: i64::from(node.channels),
                total_capacity: sat(node.capacity_msat),
                alternatives,
            };
            peers.insert(key.clone(), peer);
        }
        Ok(peers)
    }

    /// The other nodes' channels into a peer; `None` if the query has failed.
    async fn alternatives(&self, peer: &str) -> Result<Option<Vec<Alternative>>, NodeError> {
        let what = format!("the channels of {peer}");
        let halves = self.optional(&what, self.cln.channels_into(peer).await).await?;
        let Some(halves) = halves else { return Ok(None) };
        let others = halves.iter().filter(|half| half.source != self.own_key);
        let to_alternative = |half: &HalfChannel| Alternative {
            capacity: sat(half.amount_msat),
            fee_ppm: i64::from(half.fee_per_millionth),
            disabled: !half.active,
        };
        Ok(Some(others.map(to_alternative).collect()))
    }

    async fn failed_forwards(
        &self,
        channels: &[debal_lightning::cln::Channel],
        needs: &Needs,
        now_s: i64,
    ) -> Result<Vec<FailedForward>, NodeError> {
        if needs.failed_s == 0 {
            return Ok(Vec::new());
        }
        Ok(self.missed.lock().await.within(&self.cln, channels, needs.failed_s, now_s).await?)
    }

    async fn channel(
        &self,
        channel: &debal_lightning::cln::Channel,
        version: Version,
        needs: &Needs,
    ) -> Result<Channel, NodeError> {
        let mut remote_policy = channel.peer_policy.as_ref().map(policy);
        // Older versions also report a side as disabled while its owner is offline.
        let is_reliable = channel.active || version >= Version::REPORTS_DISABLED_CHANNELS;
        // Ask whether the peer has disabled its side, if the rules need that and it is reliable.
        if let Some(policy) = remote_policy.as_mut().filter(|_| needs.peer_switches && is_reliable)
        {
            let is_disabled = self.cln.is_disabled_by(channel.channel_id, &channel.peer).await;
            let what = format!("the channel {}", ChannelId(channel.channel_id));
            policy.disabled = self.optional(&what, is_disabled).await?.flatten().unwrap_or(false);
        }

        let (our_reserve, peer_reserve) = channel.reserves_msat;
        // The node does not report the peer's minimum HTLC, but applies it by itself.
        let constraints = |reserve_msat: u64, max_pending_msat: u64| Constraints {
            chan_reserve_sat: sat(reserve_msat),
            min_htlc_msat: 0,
            max_pending_amt_msat: signed(max_pending_msat),
        };
        Ok(Channel {
            chan_id: channel.channel_id,
            channel_point: channel.point.clone(),
            remote_pubkey: channel.peer.clone(),
            active: channel.active,
            private: channel.private,
            initiator: channel.initiator,
            funds: funds(channel),
            local_constraints: constraints(our_reserve, channel.max_in_flight_msat),
            remote_constraints: constraints(peer_reserve, channel.capacity_msat),
            local_policy: policy(&channel.our_policy),
            remote_policy,
            switches: Switches::default(),
            fee_trials: Vec::new(),
        })
    }
}

fn policy(policy: &debal_lightning::cln::Policy) -> Policy {
    Policy {
        base_fee_msat: signed(policy.base_fee_msat),
        fee_ppm: i64::from(policy.fee_rate_ppm),
        time_lock_delta: i64::from(policy.time_lock_delta),
        min_htlc_msat: signed(policy.min_htlc_msat),
        max_htlc_msat: signed(policy.max_htlc_msat),
        ..Policy::default()
    }
}

/// Converts the balances, which must not include pending HTLCs. The node's figure for our share
/// already includes the commitment fee, so none is added.
fn funds(channel: &debal_lightning::cln::Channel) -> Funds {
    let pending_msat = |incoming: bool| -> u64 {
        let htlcs = channel.pending.iter().filter(|htlc| htlc.incoming == incoming);
        htlcs.fold(0, |sum: u64, htlc| sum.saturating_add(htlc.amount_msat))
    };
    let theirs_msat = channel.capacity_msat.saturating_sub(channel.ours_msat);
    let pending = channel.pending.iter().map(|htlc| PendingHtlc {
        incoming: htlc.incoming,
        amount_sat: sat(htlc.amount_msat),
        expiration_height: i64::from(htlc.expiry_height),
    });
    Funds {
        capacity: sat(channel.capacity_msat),
        local_balance: sat(channel.ours_msat.saturating_sub(pending_msat(false))),
        remote_balance: sat(theirs_msat.saturating_sub(pending_msat(true))),
        commit_fee: 0,
        pending_htlcs: pending.collect(),
    }
}

fn sat(msat: u64) -> i64 {
    signed(msat / 1_000)
}

fn row(forward: &debal_lightning::cln::Forward) -> ForwardRow {
    ForwardRow {
        timestamp_ns: signed(forward.at_ns),
        channel_in: forward.channel_in,
        channel_out: forward.channel_out,
        in_msat: signed(forward.amount_in_msat),
        out_msat: signed(forward.amount_out_msat),
        fee_msat: signed(forward.fee_msat),
    }
}

impl From<Error> for NodeError {
    fn from(error: Error) -> Self {
        let why = error.to_string();
        match error {
            Error::Unavailable { reason } => Self::Unavailable(reason),
            Error::Denied { .. } | Error::NotAllowed { .. } => Self::Denied(why),
            Error::Ambiguous { .. } => Self::Unknown(why),
            Error::Refused { .. } | Error::Invalid(_) => Self::Refused(why),
            Error::TooLarge { .. }
            | Error::TooOld { .. }
            | Error::Unimplemented { .. }
            | Error::Protocol { .. } => Self::Broken(why),
        }
    }
}

#[async_trait]
impl FeeNode for ClnNode {
    fn keeps_failures(&self) -> bool {
        true
    }

    async fn state(&self, now_s: i64, needs: &Needs) -> Result<NodeState, NodeError> {
        let identity = self.cln.get_info().await?;
        let ListedChannels { channels: listed, permanent_ids, splicing, may_have_splices } =
            self.cln.list_channels_with_permanent_ids().await?;
        self.may_have_splices.store(may_have_splices, Ordering::Relaxed);
        *self.permanent_ids.lock().unwrap_or_else(PoisonError::into_inner) = permanent_ids;
        *self.splicing.lock().unwrap_or_else(PoisonError::into_inner) = splicing;
        self.remember_policies(&listed);

        let version = identity.version;
        let node = self.node(identity, &listed, needs, now_s).await?;
        let mut channels = Vec::with_capacity(listed.len());
        for channel in &listed {
            channels.push(self.channel(channel, version, needs).await?);
        }

        let used =
            listed.iter().filter_map(|channel| Some((channel.channel_id, channel.in_use_s?)));
        *self.in_use_s.lock().unwrap_or_else(PoisonError::into_inner) = used.collect();

        let state = NodeState { node, channels, circuitbreaker: None };
        state.check().map_err(|error| NodeError::Broken(error.to_string()))?;
        Ok(state)
    }

    async fn forwards(&self, from_s: i64, to_s: i64) -> Result<Vec<ForwardRow>, NodeError> {
        let from_s = from_s.max(0).unsigned_abs();
        let to_s = to_s.max(0).unsigned_abs();
        let forwards = self.cln.forwards(ForwardStatus::Settled, from_s, to_s).await;
        let mut forwards = forwards?;
        forwards.sort_by_key(|forward| forward.at_ns);
        Ok(forwards.iter().map(row).collect())
    }

    /// The node indexes forwards in the order of their settlement, so only new ones are read.
    async fn forwards_page(&self, from: ForwardsCursor, _to_s: i64) -> Result<Page, NodeError> {
        let after = match from.after {
            Some(after) => after,
            None => {
                let from_s = from.from_s.max(0).unsigned_abs();
                self.cln.settled_before(from_s).await?
            }
        };
        let page = self.cln.settled_after(after).await?;
        let next = ForwardsCursor { after: Some(page.last), ..from };
        Ok(Page { forwards: page.forwards.iter().map(row).collect(), next, more: page.more })
    }

    /// The bookkeeper lists every payment that was ever routed, and blocks the node while it does
    /// so. It is therefore queried only for the hours around the opening.
    async fn opening_fee(&self, channel: &Channel) -> Result<Option<i64>, NodeError> {
        let used = {
            let known = self.in_use_s.lock().unwrap_or_else(PoisonError::into_inner);
            known.get(&channel.chan_id).copied()
        };
        let unknown_opening =
            || NodeError::Refused("it does not report when the channel was opened".into());
        let used_s = used.ok_or_else(unknown_opening)?;

        let txid = crate::policy::opening(channel);
        for (before_s, after_s) in [OPENING_WINDOW_S, SLOW_OPENING_WINDOW_S] {
            let from_s = used_s.saturating_sub(before_s);
            let to_s = used_s.saturating_add(after_s);
            let paid = match self.cln.openings_between(from_s, to_s).await {
                // Without the bookkeeper the fee is unknown, which each strategy handles.
                Err(Error::Unimplemented { .. }) => return Ok(None),
                paid => paid?,
            };
            if let Some(opening) = paid.iter().find(|opening| opening.txid == txid) {
                return Ok(Some(sat(opening.fee_msat)));
            }
        }
        Ok(None)
    }

    fn permanent_ids(&self) -> BTreeMap<u64, String> {
        self.permanent_ids.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn splicing(&self) -> BTreeSet<u64> {
        self.splicing.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn fundings(&self) -> Result<Option<Fundings>, NodeError> {
        if !self.may_have_splices.load(Ordering::Relaxed) {
            return Ok(Some(Fundings::new()));
        }
        self.optional("the record of splices", fundings::read(&self.cln).await).await
    }

    fn key(&self) -> Option<String> {
        Some(self.own_key.clone())
    }

    fn remarks(&self) -> Vec<String> {
        std::mem::take(&mut self.remarks.lock().unwrap_or_else(PoisonError::into_inner))
    }

    async fn update(&self, target: Target<'_>, update: &PolicyUpdate) -> Result<(), NodeError> {
        let out_of_range = |what: &str| NodeError::Refused(format!("{what} is out of range"));
        if update.inbound_base_fee_msat != 0 || update.inbound_fee_ppm != 0 {
            return Err(NodeError::Refused("this node has no inbound fees".to_owned()));
        }
        let min_htlc_msat = update.min_htlc_msat.map(u64::try_from).transpose();
        let max_htlc_msat =
            u64::try_from(update.max_htlc_msat).map_err(|_| out_of_range("max_htlc_msat"))?;
        let min_htlc_msat = min_htlc_msat.map_err(|_| out_of_range("min_htlc_msat"))?;

        // HTLC limits that do not change are left out of the request. After a splice-out the
        // present maximum can exceed the capacity, and the node would lower it if it were sent
        // back.
        let present =
            self.policies.lock().unwrap_or_else(PoisonError::into_inner).remove(&target.chan_id);

        let update = debal_lightning::cln::PolicyUpdate {
            channel_id: target.chan_id,
            base_fee_msat: u32::try_from(update.base_fee_msat)
                .map_err(|_| out_of_range("base_fee_msat"))?,
            fee_rate_ppm: u32::try_from(update.fee_ppm).map_err(|_| out_of_range("fee_ppm"))?,
            min_htlc_msat: min_htlc_msat
                .filter(|msat| present.is_none_or(|own| own.min_htlc_msat != *msat)),
            max_htlc_msat: Some(max_htlc_msat)
                .filter(|msat| *msat != 0 && present.is_none_or(|own| own.max_htlc_msat != *msat)),
        };

        let applied = self.cln.set_channel(&update).await?;
        let limits = [
            ("min_htlc_msat", update.min_htlc_msat, applied.min_htlc_msat),
            ("max_htlc_msat", update.max_htlc_msat, applied.max_htlc_msat),
        ];
        for (name, requested, applied) in limits {
            if let Some(requested) = requested.filter(|requested| *requested != applied) {
                return Err(NodeError::Adjusted(format!(
                    "the peer's limit made {name} {applied} instead of {requested}; the rest was \
                     applied"
                )));
            }
        }
        Ok(())
    }

    async fn replace_max_htlc(
        &self,
        target: Target<'_>,
        _old_msat: u64,
        new_msat: u64,
    ) -> Result<(), NodeError> {
        Ok(self.cln.set_max_htlc(target.chan_id, new_msat).await?)
    }

    async fn set_ceilings(&self, ceilings_msat: BTreeMap<u64, u64>) {
        self.missed.lock().await.ceilings_msat = ceilings_msat;
    }

    async fn switch(&self, _: Target<'_>, status: Status) -> Result<(), NodeError> {
        match status {
            // We never disable a channel on this node.
            Status::Enable => Ok(()),
            Status::Disable => {
                Err(NodeError::Refused("this node cannot disable a channel".to_owned()))
            }
        }
    }

    async fn policy(&self, chan_id: u64) -> Result<Option<Policy>, NodeError> {
        let channels = self.cln.list_channels().await?;
        self.remember_policies(&channels);
        let found = channels.iter().find(|channel| channel.channel_id == chan_id);
        let missing = || NodeError::Missing(ChannelId(chan_id).to_string());
        found.map(|channel| Some(policy(&channel.our_policy))).ok_or_else(missing)
    }
}
