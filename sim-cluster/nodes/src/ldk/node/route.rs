//! Sends payments over a given route, and determines at which hop and why they have failed. Each
//! payment is stored on disk as an outgoing *leg* (see the module `legs`), so its result survives a
//! restart.

use super::graph::policy;
use super::legs::Outgoing;
use super::pay::public_key;
use super::{Node, lock, refused};
use debal_crypto::LockHash;
use debal_lightning::ldk::wire::Refusal;
use debal_lightning::ldk::wire::routing::{
    ChannelPolicy, FailureCause, History, RouteFailure, RouteHtlc,
};
use debal_types::PaymentSecret;
use lightning::events::PathFailure;
use lightning::routing::gossip::{NetworkUpdate, NodeId};
use lightning::routing::router::{Path, RouteHop};
use lightning::types::features::{ChannelFeatures, NodeFeatures};

impl Node {
    /// Sends a payment, unless an earlier request has sent this hash. In both cases, the payment is
    /// on disk when this returns.
    pub(super) fn send_to_route(
        &self,
        hash: LockHash,
        payment_secret: &PaymentSecret,
        htlcs: &[RouteHtlc],
    ) -> Result<(), Refusal> {
        // LDK expects each hop's fee and CLTV delta, which are the differences from the next HTLC.
        // For the payee it expects the full values, so zeros follow the last HTLC.
        let mut hops = Vec::new();
        let next = htlcs.iter().skip(1).map(|next| (next.amount_msat, next.cltv_delta));
        for (htlc, (next_msat, next_delta)) in htlcs.iter().zip(next.chain([(0, 0)])) {
            let (Some(fee_msat), Some(cltv_expiry_delta)) =
                (htlc.amount_msat.checked_sub(next_msat), htlc.cltv_delta.checked_sub(next_delta))
            else {
                return refused("amounts and expiries must not increase along a route");
            };
            hops.push(RouteHop {
                pubkey: public_key(&htlc.to)?,
                node_features: NodeFeatures::empty(),
                short_channel_id: htlc.channel.0,
                channel_features: ChannelFeatures::empty(),
                fee_msat,
                cltv_expiry_delta,
                maybe_announced_channel: true,
            });
        }
        if hops.is_empty() {
            return refused("a route needs at least one hop");
        }

        match self.send_once(hash, payment_secret, hops, htlcs) {
            Ok(()) | Err(Refusal::HashUsed { .. }) => self.persist_and_wake(),
            Err(refusal) => return Err(refusal),
        }
        Ok(())
    }

    /// Summarises the node's payments: those sent over a given route, and the totals of BOLT 11
    /// invoices.
    pub(super) fn history(&self) -> History {
        let mut history = lock(&self.invoices).totals();
        for (_, leg) in lock(&self.legs).iter().filter(|(_, leg)| !leg.route.is_empty()) {
            match leg.outgoing {
                Some(Outgoing::Paid { .. }) => history.succeeded.push(leg.route.clone()),
                Some(Outgoing::Failed { .. }) => history.failed += 1,
                Some(Outgoing::Asked) | None => history.pending.push(leg.route.clone()),
            }
        }
        history
    }

    /// Stores where a pending leg of more than one hop has failed. It is called before the leg is
    /// marked as failed.
    pub(super) fn route_failed(
        &self,
        hash: LockHash,
        path: &Path,
        failure: &PathFailure,
        by_payee: bool,
    ) {
        let outgoing = lock(&self.legs).get(hash).and_then(|leg| leg.outgoing.clone());
        if path.hops.len() > 1 && matches!(outgoing, Some(Outgoing::Asked)) {
            let failure = Some(self.locate_failure(path, failure, by_payee));
            // A failed write has already started the shutdown.
            let _ = self.update_legs(|legs| legs.change(hash, |leg| leg.failure = failure));
        }
    }

    /// Finds the hop that could not be sent, and the cause. A failure that LDK does not attribute
    /// to a channel or node of the path is reported for the first hop.
    fn locate_failure(&self, path: &Path, failure: &PathFailure, by_payee: bool) -> RouteFailure {
        let at = |hop, cause| RouteFailure { hop, cause };
        let update = match failure {
            PathFailure::OnPath { .. } if by_payee => {
                return at(path.hops.len(), FailureCause::Payee);
            }
            PathFailure::OnPath { network_update } => network_update,
            PathFailure::InitialSend { .. } => {
                let first = path.hops.first().map(|hop| hop.short_channel_id);
                let usable = self.manager.list_usable_channels();
                return match usable.iter().any(|channel| channel.short_channel_id == first) {
                    true => at(0, FailureCause::Liquidity),
                    false => at(0, FailureCause::Offline),
                };
            }
        };

        let located = match update {
            Some(NetworkUpdate::ChannelFailure { short_channel_id, is_permanent }) => {
                let hop =
                    path.hops.iter().position(|hop| hop.short_channel_id == *short_channel_id);
                hop.map(|hop| match is_permanent {
                    true => at(hop, FailureCause::Offline),
                    false => at(hop, self.temporary_cause(path, hop)),
                })
            }
            Some(NetworkUpdate::NodeFailure { node_id, .. }) => {
                let hop_to_node = path.hops.iter().position(|hop| hop.pubkey == *node_id);
                hop_to_node.map(|hop| at(hop.saturating_add(1), FailureCause::Other))
            }
            None => None,
        };
        located.unwrap_or(at(0, FailureCause::Other))
    }

    /// Infers the cause of a hop's temporary failure from the channel's policy in the graph,
    /// because LDK does not report the failure code. If the policy does not explain it, the cause
    /// is liquidity.
    fn temporary_cause(&self, path: &Path, hop: usize) -> FailureCause {
        let Some([previous, failed, ..]) = hop.checked_sub(1).and_then(|at| path.hops.get(at..))
        else {
            return FailureCause::Liquidity;
        };

        let graph = self.graph.read_only();
        let update = graph.channel(failed.short_channel_id).and_then(|channel| {
            let is_from_one = channel.node_one == NodeId::from_pubkey(&previous.pubkey);
            if is_from_one { channel.one_to_two.as_ref() } else { channel.two_to_one.as_ref() }
        });

        // The hop carries the later fees and the payee's amount, which LDK lists as the last fee.
        let fees_msat = path.hops.iter().skip(hop).map(|hop| hop.fee_msat);
        let amount_msat = fees_msat.fold(0, u64::saturating_add);
        match update.map(policy) {
            Some(policy) if policy.disabled => FailureCause::Offline,
            Some(policy) if !meets_policy(&policy, previous, amount_msat) => {
                FailureCause::Policy(policy)
            }
            _ => FailureCause::Liquidity,
        }
    }
}

/// Whether the HTLC offered to a forwarding node meets its policy.
fn meets_policy(policy: &ChannelPolicy, offered: &RouteHop, amount_msat: u64) -> bool {
    let fee_msat = (amount_msat.saturating_mul(policy.ppm.into()) / 1_000_000)
        .saturating_add(policy.base_msat.into());
    offered.fee_msat >= fee_msat
        && offered.cltv_expiry_delta >= policy.cltv_delta.into()
        && amount_msat >= policy.min_msat
}
