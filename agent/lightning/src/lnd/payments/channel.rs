//! Computes how much a channel can send and receive, by the rules that lnd applies to its own
//! payments.
//!
//! All rounding is conservative, so these amounts can be sent unless the peer changes the channel.

use super::id::PaymentHash;
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::Result;
use crate::lnd::permission::LIST_CHANNELS;
use crate::lnd::proto::lnrpc;
use crate::lnd::types::{Channel, HtlcLimits};

/// Weight of one more HTLC in a commitment transaction.
const HTLC_WEIGHT: u64 = 172;

/// Names for the `incoming` argument of `room_msat` and `in_flight_room_msat`.
const INCOMING: bool = true;
const OUTGOING: bool = false;

/// A pending HTLC in a channel, of any payment or forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelHtlc {
    /// The payment's hash.
    pub hash: PaymentHash,
    /// Whether the peer has offered the HTLC to us.
    pub incoming: bool,
}

/// The alias ids of a channel (`option_scid_alias`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aliases {
    /// The aliases that our node assigned.
    pub local: Vec<u64>,
    /// The alias that the peer assigned. On a private or unconfirmed channel, the peer may forward
    /// to us by no other id.
    pub peer: Option<u64>,
}

impl Aliases {
    pub(super) fn read(raw: &lnrpc::Channel) -> Self {
        let peer = Some(raw.peer_scid_alias).filter(|id| *id != 0);
        Self { local: raw.alias_scids.clone(), peer }
    }
}

/// An open channel, with the data that determine how much it can carry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenChannel {
    /// The channel.
    pub channel: Channel,
    /// Weight of its commitment transaction.
    pub commit_weight: u64,
    /// The fee rate of the commitment transaction, in sat per 1,000 weight units.
    pub sat_per_kw: u64,
    /// The pending HTLCs in both directions.
    pub htlcs: Vec<ChannelHtlc>,
}

impl OpenChannel {
    pub(super) fn read(raw: &lnrpc::Channel) -> Result<Self> {
        let parser = ResponseParser(LIST_CHANNELS);
        let htlcs = raw.pending_htlcs.iter().filter_map(|htlc| {
            Some(ChannelHtlc {
                hash: PaymentHash(htlc.hash_lock.as_slice().try_into().ok()?),
                incoming: htlc.incoming,
            })
        });
        Ok(Self {
            htlcs: htlcs.collect(),
            channel: Channel::read(raw)?,
            commit_weight: parser.unsigned(raw.commit_weight, "weight")?,
            sat_per_kw: parser.unsigned(raw.fee_per_kw, "fee rate")?,
        })
    }

    /// The id under which both ends and the graph know the channel: the confirmed one, if it has
    /// one.
    pub fn public_id(&self) -> u64 {
        self.channel.confirmed_id.unwrap_or(self.channel.channel_id)
    }

    /// The largest HTLC that can leave now. Our policy's `max_htlc_msat` may be lower.
    pub fn can_send_msat(&self) -> u64 {
        self.spendable_msat().min(self.in_flight_room_msat(OUTGOING))
    }

    /// The largest HTLC that can arrive now, as far as this end knows.
    pub fn can_receive_msat(&self) -> u64 {
        self.receivable_msat().min(self.in_flight_room_msat(INCOMING))
    }

    /// The total that can be sent in successive HTLCs.
    pub fn spendable_msat(&self) -> u64 {
        if self.channel.active { self.room_msat(OUTGOING) } else { 0 }
    }

    /// The total that can be received in successive HTLCs.
    pub fn receivable_msat(&self) -> u64 {
        if self.channel.active { self.room_msat(INCOMING) } else { 0 }
    }

    /// The total that can move in one direction whenever the peer is online.
    pub fn room_msat(&self, incoming: bool) -> u64 {
        let channel = &self.channel;
        if !self.can_funder_pay_for_htlc() {
            0
        } else if incoming {
            self.room(channel.balance.remote_sat, channel.remote_limits, !channel.initiator)
        } else {
            self.room(channel.balance.local_sat, channel.local_limits, channel.initiator)
        }
    }

    /// The commitment fee that one HTLC above the dust limit adds.
    pub const fn htlc_commit_fee_sat(&self) -> u64 {
        self.sat_per_kw.saturating_mul(HTLC_WEIGHT).div_ceil(1_000)
    }

    /// Whether the funder can pay the commitment fee of one more HTLC, which it owes even for an
    /// HTLC that it receives. lnd's `validateCommitmentSanity` refuses an HTLC that lowers the
    /// funder's balance and leaves it below the reserve.
    const fn can_funder_pay_for_htlc(&self) -> bool {
        let Channel { balance, local_limits, remote_limits, initiator, .. } = &self.channel;
        let above_reserve_sat = if *initiator {
            balance.local_sat.saturating_sub(local_limits.reserve_sat)
        } else {
            balance.remote_sat.saturating_sub(remote_limits.reserve_sat)
        };
        above_reserve_sat >= self.htlc_commit_fee_sat()
    }

    /// The amount that the channel's in-flight limits still allow in one direction.
    pub fn in_flight_room_msat(&self, incoming: bool) -> u64 {
        let limits = if incoming { self.channel.remote_limits } else { self.channel.local_limits };
        let offered = self.channel.pending.iter().filter(|htlc| htlc.incoming == incoming);

        // lnd reports whole satoshis, so each amount is rounded up.
        let (count, in_flight_sat) = offered.fold((0_u32, 0_u64), |(count, sum), htlc| {
            (count.saturating_add(1), sum.saturating_add(htlc.amount_sat).saturating_add(1))
        });
        if count >= limits.max_htlcs {
            return 0;
        }
        limits.max_pending_msat.saturating_sub(in_flight_sat.saturating_mul(1_000))
    }

    /// The amount that the side with this balance can still offer the other.
    fn room(&self, balance_sat: u64, limits: HtlcLimits, pays_fees: bool) -> u64 {
        // lnd makes the funder keep twice the fee of a commitment with two more HTLCs. The current
        // commitment fee has already been deducted from the balance.
        let weight = self.commit_weight.saturating_add(2 * HTLC_WEIGHT);
        let buffer_sat = self.sat_per_kw.saturating_mul(2).saturating_mul(weight) / 1_000 + 1;
        let kept_sat = buffer_sat.saturating_sub(self.channel.balance.commit_fee_sat);
        let kept_sat = if pays_fees { kept_sat } else { 0 };

        let free_sat = balance_sat.saturating_sub(limits.reserve_sat).saturating_sub(kept_sat);
        free_sat.saturating_mul(1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn channel(initiator: bool) -> OpenChannel {
        let limits = lnrpc::ChannelConstraints {
            chan_reserve_sat: 10_000,
            max_pending_amt_msat: 990_000_000,
            max_accepted_htlcs: 483,
            ..Default::default()
        };
        let key = format!("02{}", "ab".repeat(32));
        let raw = lnrpc::Channel {
            active: true,
            remote_pubkey: key,
            channel_point: format!("{}:0", "cd".repeat(32)),
            capacity: 1_000_000,
            local_balance: 596_530,
            remote_balance: 400_000,
            commit_fee: 2_810,
            commit_weight: 1_116,
            fee_per_kw: 2_500,
            initiator,
            local_constraints: Some(limits),
            remote_constraints: Some(limits),
            ..Default::default()
        };
        OpenChannel::read(&raw).unwrap()
    }

    #[test]
    fn the_funder_keeps_twice_the_commitment_fee() {
        // 2 * 2,500 * (1,116 + 344) / 1,000 = 7,300, of which 2,810 are paid already.
        let opened = channel(true);
        assert_eq!(opened.can_send_msat(), (596_530 - 10_000 - 7_301 + 2_810) * 1_000);
        assert_eq!(opened.can_receive_msat(), 390_000_000);
        assert_eq!(channel(false).can_send_msat(), 586_530_000);
        assert_eq!(channel(false).can_receive_msat(), (390_000 - 7_301 + 2_810) * 1_000);
    }

    #[test]
    fn a_funder_below_its_reserve_receives_nothing() {
        for (funder_sat, has_room) in [(10_429, false), (10_430, true)] {
            let mut ours = channel(true);
            ours.channel.balance.local_sat = funder_sat;
            assert_eq!(ours.can_receive_msat() > 0, has_room);

            let mut theirs = channel(false);
            theirs.channel.balance.remote_sat = funder_sat;
            assert_eq!(theirs.can_send_msat() > 0, has_room);
        }
    }

    #[test]
    fn an_inactive_or_full_channel_carries_nothing() {
        let mut away = channel(true);
        away.channel.active = false;
        assert_eq!((away.can_send_msat(), away.can_receive_msat()), (0, 0));
        assert_eq!(away.room_msat(true), 390_000_000, "its room remains");
        let mut full = channel(true);
        full.channel.local_limits.max_htlcs = 0;
        assert_eq!(full.can_send_msat(), 0);
        assert_ne!(full.can_receive_msat(), 0);
    }
}
