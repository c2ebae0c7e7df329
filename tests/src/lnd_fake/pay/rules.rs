//! LND's limits for payments, and a pair of nodes for payment tests.

use crate::lnd_fake::model::Node;
use crate::lnd_fake::proto::lnrpc;
use crate::lnd_fake::sample::{OWN_KEY, PEERS, Sample, sample};

/// The maximum number of blocks for which LND locks a payment.
pub(super) const MAX_CLTV: u32 = 2_016;

impl Node {
    /// `MinCLTVDelta`: the smallest CLTV delta of an invoice or a channel policy.
    pub(crate) fn min_cltv_delta(&self) -> u32 {
        if self.version() >= (0, 21) { 24 } else { 18 }
    }

    /// `DefaultHoldInvoiceExpiryDelta`: blocks before its expiry at which a held HTLC is failed.
    pub(super) fn hold_expiry_delta(&self) -> u32 {
        if self.version() >= (0, 21) { 18 } else { 12 }
    }
}

/// Two nodes with two parallel channels, each balanced and without an HTLC.
pub fn pair(options: &Sample) -> [Node; 2] {
    let mut first = sample(options);
    first.channels.truncate(2);
    for open in &mut first.channels {
        let channel = &mut open.channel;
        channel.pending_htlcs.clear();
        channel.unsettled_balance = 0;
        channel.private = false;
        channel.commit_weight = 1_116;
        channel.fee_per_kw = 2_500;
        (channel.local_balance, channel.remote_balance) = (2_498_000, 2_498_530);
    }
    let mut second = first.clone();
    second.key = PEERS[0].to_owned();
    second.alias = "alias-peer1".to_owned();
    for open in &mut second.channels {
        let channel = &mut open.channel;
        std::mem::swap(&mut channel.local_balance, &mut channel.remote_balance);
        std::mem::swap(&mut open.ours, &mut open.theirs);
        channel.remote_pubkey = OWN_KEY.to_owned();
        channel.initiator = false;
    }
    [first, second]
}

/// The failure of an attempt, at the node with index `at`.
pub(super) fn failure(code: lnrpc::FailureCode, at: u32) -> lnrpc::Failure {
    lnrpc::Failure { code: code.into(), channel_update: None, failure_source_index: at }
}
