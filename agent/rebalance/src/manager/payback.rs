//! Applies the payback limit in a pass: credits forwarding fees, caps bids and the cost of accepted
//! cycles, and notifies the operator.

use crate::engine::node::LocalChannel;
use crate::manager::channel_ids::ChannelIds;
use crate::manager::pass::Inputs;
use crate::manager::survey::{Survey, VerdictDetails, display_name};
use crate::manager::{Event, PassSummary};
use debal_fees::state::Forward;
use debal_liquidity::payback::{
    Account, Activity, Bought, CyclePurchase, INCOME_DAYS, Level, Mark, Outflow, PeerBalance,
    RebateFee, Scope,
};
use debal_liquidity::{Need, Policy, Spending, fee_text, thousands};
use debal_protocol::cycles::{Attempt, Member, Offer, PaybackRoom, RebatePayment, Tier};
use debal_types::{DAY_S, NodeKey};
use std::collections::BTreeMap;

/// The fee that a forward earned: as reported, or else the difference between its amounts.
fn fee_msat(forward: &Forward) -> u64 {
    let difference_sat = forward.amt_in_sat.saturating_sub(forward.amt_out_sat);
    u64::try_from(forward.fee_msat.unwrap_or(difference_sat.saturating_mul(1_000))).unwrap_or(0)
}

fn settled_s(forward: &Forward) -> u64 {
    u64::try_from(forward.timestamp).unwrap_or(0)
}

/// The balances and pending HTLCs of all channels with each peer, by the peer's key.
fn peer_balances(inputs: &Inputs<'_>) -> BTreeMap<String, PeerBalance> {
    let reserve = |channel: &debal_fees::state::Channel| {
        let id = channel.switches.confirmed_id.unwrap_or(channel.chan_id);
        (id, channel.local_constraints.chan_reserve_sat.unsigned_abs())
    };
    let reserves_sat: BTreeMap<u64, u64> = inputs.state.channels.iter().map(reserve).collect();

    let mut balances = BTreeMap::<String, PeerBalance>::new();
    for channel in &inputs.node.channels {
        let reserve_sat = reserves_sat.get(&channel.id).copied().unwrap_or(0);
        let spendable_sat = channel.local_sat.saturating_sub(reserve_sat);
        let balance = balances.entry(channel.peer.to_string()).or_default();
        balance.spendable_sat = balance.spendable_sat.saturating_add(spendable_sat);
        for htlc in channel.htlcs.iter() {
            balance.pending_sat = balance.pending_sat.saturating_add(htlc.sat);
            if !htlc.incoming {
                balance.outgoing_sat = balance.outgoing_sat.saturating_add(htlc.sat);
            }
        }
    }
    balances
}

/// Updates the payback limit from a pass's forwards, payments and balances. Returns an event if the
/// node has paid for automatic rebalances that `book` had no record of.
pub(crate) fn reconcile(
    book: &mut Spending,
    inputs: &Inputs<'_>,
    ids: &ChannelIds,
) -> Option<Event> {
    let own = &inputs.own_records;
    // Wait until past rebalances are loaded, or the forwards that repay them would go uncredited.
    if own.is_pending {
        return None;
    }

    let now_s = inputs.node.now_s;
    let forwards = &inputs.state.node.forwards;
    let income_msat = inputs.income_msat.unwrap_or_else(|| {
        let since_s = now_s.saturating_sub(INCOME_DAYS * DAY_S);
        let recent = forwards.iter().filter(|forward| settled_s(forward) > since_s);
        recent.map(fee_msat).fold(0, u64::saturating_add)
    });

    // Find the peer for any id that a record may use: a channel's current id, its alias, an earlier
    // id, or the id of a closed channel.
    let mut peers: BTreeMap<u64, &NodeKey> =
        inputs.node.channels.iter().map(|channel| (channel.id, &channel.peer)).collect();
    for channel in &inputs.state.channels {
        if let Some(peer) = channel.switches.confirmed_id.and_then(|id| peers.get(&id).copied()) {
            peers.entry(channel.chan_id).or_insert(peer);
        }
    }
    let peer_of = |channel: u64| {
        let current = ids.current(channel);
        let former = || [current, channel].iter().find_map(|id| own.former_peers.get(id));
        peers.get(&current).copied().or_else(former)
    };

    let sales = own.forwards.as_ref().unwrap_or(forwards).iter().filter_map(|forward| {
        Some(Outflow {
            peer: peer_of(forward.chan_id_out)?,
            at_s: settled_s(forward),
            amount_sat: u64::try_from(forward.amt_out_sat).ok()?,
            fee_msat: Some(fee_msat(forward)),
        })
    });
    let payments = own.sent.iter().filter_map(|htlc| {
        let peer = peer_of(htlc.channel)?;
        Some(Outflow { peer, at_s: htlc.at_s, amount_sat: htlc.amount_sat, fee_msat: None })
    });
    let activity = Activity {
        outflows: sales.chain(payments).collect(),
        marked: &own.marked,
        balances: peer_balances(inputs),
        income_msat,
    };

    let restored = book.reconcile_payback(&activity, now_s);
    let costs = restored.iter().map(|payment| payment.bought.cost_msat);
    // There is no event if no payment was restored.
    let restored_msat = costs.reduce(u64::saturating_add)?;
    let text = format!(
        "The node has paid {} for automatic rebalances that this data directory had no record of. \
         They count towards the budget and the payback limit",
        fee_text(restored_msat)
    );
    Some(Event { kind: "payback_restored", text })
}

/// Records the cost of the member's newly committed cycles in `book`, and reserves the cost of
/// those in flight.
pub fn mirror_cycles(book: &mut Spending, member: &Member, policy: &Policy, now_s: u64) {
    let purchase = |attempt: &Attempt, committed_ms: Option<u64>| {
        let cost_msat = u64::try_from(attempt.cost_msat()).ok().filter(|msat| *msat > 0)?;
        // A cycle buys local balance in its incoming channel, which is the first of each pair.
        let [channel, _] = attempt.channels;
        let [peer, _] = attempt.peers;
        let [amount_msat, _] = attempt.amounts_msat;
        let bought = Bought::new(amount_msat / 1_000, cost_msat);
        let origin = policy.origin(channel.0, &peer);
        let mut cycle = CyclePurchase::new(attempt.id.to_string(), peer, origin, bought);
        cycle.committed_s = committed_ms.map(|ms| ms / 1_000);
        Some(cycle)
    };
    let committed = member.commits().filter_map(|(at_ms, attempt)| purchase(attempt, Some(at_ms)));
    let in_flight = member.in_flight().filter_map(|attempt| purchase(attempt, None));
    book.mirror_cycles(committed.chain(in_flight).collect(), now_s);
}

/// Books the routing fees of the member's newly paid rebates.
pub fn mirror_rebate_fees(
    book: &mut Spending,
    member: &Member,
    is_trusted: impl Fn(NodeKey) -> bool,
    now_s: u64,
) {
    let fee = |payment: RebatePayment| RebateFee { at_ms: payment.at_ms, msat: payment.fee_msat };
    let payments = || member.rebate_payments();
    let trusted = payments().filter(|payment| payment.creditor.is_some_and(&is_trusted));
    let trusted: Vec<RebateFee> = trusted.map(fee).collect();

    book.mirror_rebate_fees(payments().map(fee).collect(), &trusted, now_s);
}

/// The payment label that identifies a cycle opened by this node as an automatic rebalance.
pub fn cycle_mark(attempt: &Attempt, policy: &Policy) -> Mark {
    let [channel, _] = attempt.channels;
    let [peer, _] = attempt.peers;
    Mark {
        id: attempt.id.to_string(),
        at_s: attempt.started_ms / 1_000,
        peer: peer.to_string(),
        origin: policy.origin(channel.0, &peer),
        share_msat: Some(u64::try_from(attempt.cost_msat()).unwrap_or(0)),
    }
}

/// Whether routing fees for rebates have overdrawn the payback limit, which stops bids and asks.
pub(crate) fn stops_cycles(book: &Spending, policy: &Policy, now_s: u64) -> bool {
    policy.payback.scope != Scope::Off
        && book.node_payback(&policy.payback, now_s).is_overdrawn_by_rebates()
}

/// The most that further cycles may cost under the payback limit, for the peers that `offers` bid
/// for. Capping the bids is not enough: they stay valid for an epoch, and the node's own payments
/// can use up the limit meanwhile.
pub fn cycle_room<'a>(
    book: &Spending,
    policy: &Policy,
    offers: impl Iterator<Item = (&'a NodeKey, &'a Offer)>,
    now_s: u64,
) -> PaybackRoom {
    let mut room = PaybackRoom::default();
    if policy.payback.scope == Scope::Off {
        return room;
    }

    for (peer, _) in offers.filter(|(_, offer)| offer.has_bid()) {
        let account = book.peer_payback(&(*peer).to_string(), &policy.payback, now_s);
        room.by_peer_msat.insert(*peer, account.remaining_msat());
    }
    if !room.by_peer_msat.is_empty() {
        room.total_msat = book.node_payback(&policy.payback, now_s).remaining_msat();
    }
    room
}

/// Reduces the bids' amounts to a total cost of `room_msat`. The cheaper bid is funded first,
/// because it buys more.
fn limit_amounts(mut bids: [Tier; 2], mut room_msat: u64) -> [Tier; 2] {
    let mut cheapest_first = bids.each_mut();
    cheapest_first.sort_by_key(|bid| bid.price_ppm);
    for bid in cheapest_first {
        let price_ppm = u64::from(bid.price_ppm);
        if let Some(max_sat) = room_msat.saturating_mul(1_000).checked_div(price_ppm) {
            bid.amount_sat = bid.amount_sat.min(max_sat);
        }
        let price_msat = bid.amount_sat.saturating_mul(price_ppm).div_ceil(1_000);
        room_msat = room_msat.saturating_sub(price_msat);
    }
    bids
}

/// Caps the bids at the highest rate at which `room_msat` buys their full amounts, but not below
/// `min_ppm`. A member usually pays far less than its bid, so lowering the rate buys more than
/// reducing the amount.
fn limit_rates(mut bids: [Tier; 2], room_msat: u64, min_ppm: u32) -> [Tier; 2] {
    let mut sorted = bids;
    sorted.sort_by_key(|bid| bid.price_ppm);
    let [cheap, expensive] = sorted;
    let room = room_msat.saturating_mul(1_000);

    // Either both bids pay the cap, or the cheap bid stays below it and leaves more of the room to
    // the expensive one.
    let both_capped_ppm = room / cheap.amount_sat.saturating_add(expensive.amount_sat).max(1);
    let remaining_room =
        room.saturating_sub(cheap.amount_sat.saturating_mul(cheap.price_ppm.into()));
    let expensive_capped_ppm = if both_capped_ppm < cheap.price_ppm.into() {
        0
    } else {
        remaining_room / expensive.amount_sat.max(1)
    };
    let cap_ppm =
        u32::try_from(both_capped_ppm.max(expensive_capped_ppm)).unwrap_or(u32::MAX).max(min_ppm);

    bids.iter_mut().for_each(|bid| bid.price_ppm = bid.price_ppm.min(cap_ppm));
    bids
}

impl Survey<'_> {
    /// Reduces the bids for a need, so that their total cost stays within the payback limit.
    pub(crate) fn within_payback(&self, mut bids: [Tier; 2], need: &Need) -> [Tier; 2] {
        let Some(account) = self.payback(need) else { return bids };
        let channel = self.node.channel(need.channel);
        if let Some(channel) =
            channel.filter(|own| self.policy.effects(&own.peer).finishes_requests)
        {
            // The estimated rate for a cycle omits rounding and base fees, so a margin is added.
            let needed_ppm = self.correction(channel.peer).needed_ppm.unwrap_or(0);
            let min_ppm = needed_ppm.saturating_add(needed_ppm / 8).saturating_add(1);
            bids = limit_rates(bids, account.remaining_msat(), min_ppm);
        }
        limit_amounts(bids, account.remaining_msat())
    }

    /// The state of the payback limit for a need; `None` if the need is exempt.
    pub(crate) fn payback(&self, need: &Need) -> Option<Account> {
        self.book.payback(need, &self.policy.payback, self.node.now_s)
    }
}

/// The operator's notifications about the payback limit that are due after a pass. `book` remembers
/// them, so each is returned once.
pub(crate) fn take_events(
    book: &mut Spending,
    policy: &Policy,
    snapshot: &PassSummary,
    details: &BTreeMap<u64, VerdictDetails>,
) -> Vec<Event> {
    let now_s = snapshot.at_s;
    let mut events = Vec::new();
    let mut is_node_blocking = stops_cycles(book, policy, now_s);
    for (channel, _) in &snapshot.channels {
        let blocked_by = details.get(&channel.id).and_then(|details| details.payback.as_ref());
        let peer = channel.peer.to_string();
        let event = match blocked_by {
            Some(account) if account.level == Level::Node => {
                is_node_blocking = true;
                None
            }
            Some(account) => Some(on_hold_event(Some(display_name(&channel.name)), account)),
            None => loss_warning(book, policy, channel, now_s),
        };
        events.extend(event.filter(|_| book.take_peer_payback_notice(&peer, now_s)));
    }

    let node = book.node_payback(&policy.payback, now_s);
    if book.take_node_payback_notice(&node, is_node_blocking) {
        events.push(on_hold_event(None, &node));
    }
    events
}

/// The notice that the payback limit has stopped rebalancing to one peer, or to all if `None`.
fn on_hold_event(peer_name: Option<&str>, account: &Account) -> Event {
    let target = peer_name.map_or_else(String::new, |name| format!(" to {name}"));
    let text = format!("Rebalancing{target} is on hold: {account}. Next: {}", account.remedy());
    Event { kind: "payback_limit", text }
}

/// The warning that rebalancing to a channel's peer has lost more than the payback limit would
/// allow. `None` if it has not, or if the limit is enforced for all rebalances.
fn loss_warning(
    book: &Spending,
    policy: &Policy,
    channel: &LocalChannel,
    now_s: u64,
) -> Option<Event> {
    let setting = policy.target_setting(channel.id, &channel.peer);
    if policy.payback.scope == Scope::All {
        return None;
    }
    let account = book.peer_payback(&channel.peer.to_string(), &policy.payback, now_s);
    if account.unrecovered_msat <= account.limit_msat {
        return None;
    }

    let unsold = match account.unsold_sat {
        0 => "nothing that it bought is left".to_owned(),
        sat => format!("{} sat of what it bought is unsold", thousands(sat)),
    };
    let cause = setting.map_or_else(String::new, |setting| format!(" because of {setting}"));
    let text = format!(
        "Rebalancing to {} has lost {} so far, and {unsold}. It continues{cause}; \
         rebalancing.payback = \"all\" would stop it",
        display_name(&channel.name),
        fee_text(account.unrecovered_msat),
    );
    Some(Event { kind: "rebalancing_loss", text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cheaper_bid_keeps_its_amount_first() {
        let bids = [Tier::new(1_000_000, 800, true), Tier::new(1_000_000, 100, true)];
        let amounts = |room_msat| limit_amounts(bids, room_msat).map(|bid| bid.amount_sat);
        assert_eq!(amounts(900_000), [1_000_000, 1_000_000]);
        assert_eq!(amounts(500_000), [500_000, 1_000_000]);
        assert_eq!(amounts(50_000), [0, 500_000]);
        let free = [Tier::new(7, 0, true); 2];
        assert_eq!(limit_amounts(free, 0), free);
    }

    #[test]
    fn a_spread_bid_keeps_its_amount_unless_a_higher_price_is_needed() {
        let bids = [Tier::new(1_000_000, 800, true), Tier::new(1_000_000, 100, true)];
        let fitted = |room_msat, min_ppm| {
            let bids = limit_amounts(limit_rates(bids, room_msat, min_ppm), room_msat);
            bids.map(|bid| (bid.amount_sat, bid.price_ppm))
        };
        assert_eq!(fitted(900_000, 1), [(1_000_000, 800), (1_000_000, 100)]);
        assert_eq!(fitted(500_000, 1), [(1_000_000, 400), (1_000_000, 100)]);
        assert_eq!(fitted(50_000, 1), [(1_000_000, 25), (1_000_000, 25)]);
        assert_eq!(fitted(500_000, 500), [(800_000, 500), (1_000_000, 100)]);
        assert_eq!(fitted(0, 1), [(0, 1), (0, 1)]);
    }
}
