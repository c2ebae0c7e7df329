//! Values that are derived from a member's state: its remaining offers, its credit and costs, its
//! summary, and the tasks for its node.

use super::{Member, RebatePayment, Task};
use crate::cycles::PaymentHash;
use crate::cycles::account::{Balance, sum};
use crate::cycles::conduct::{PartyRole, Suspension};
use crate::cycles::limits::{BUCKETS, NODE_CLOCK_MS, REDUCED_CREDITS};
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::offers::Offer;
use crate::cycles::plan::CycleId;
use crate::cycles::state::{Attempt, Role};
use crate::cycles::summary::{ChannelSummary, Credit, Summary, Tiers};
use debal_types::{Bounded, NodeKey};
use std::collections::BTreeMap;

/// The unit in which budget and credit are published.
const STEP_SAT: u64 = 10;
/// The indices of the two sides in an [`Attempt`]'s peers and amounts.
const INCOMING: usize = 0;
const OUTGOING: usize = 1;

const fn published_sat(msat: u64) -> u64 {
    (msat / 1_000 / STEP_SAT).saturating_mul(STEP_SAT)
}

fn saturating_sum(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

impl Member {
    /// The cycles that hold a part of our offers, budget and credit.
    pub fn in_flight(&self) -> impl Iterator<Item = &Attempt> {
        self.state.open.values().chain(self.reserved.values().map(|reserved| &reserved.attempt))
    }

    /// Our cycles that have committed since `since_ms`; those of the last day at most.
    pub fn committed_since(&self, since_ms: u64) -> impl Iterator<Item = &Attempt> {
        let recent =
            self.state.committed.iter().rev().take_while(move |(at_ms, _)| *at_ms >= since_ms);
        recent.map(|(_, attempt)| attempt)
    }

    /// The cycles of the last day, each with the time of its commit in Unix milliseconds.
    pub fn commits(&self) -> impl Iterator<Item = (u64, &Attempt)> {
        self.state.committed.iter().map(|(at_ms, attempt)| (*at_ms, attempt))
    }

    /// The rebate payments of the last day, newest first.
    pub fn rebate_payments(&self) -> impl Iterator<Item = RebatePayment> {
        // Each payment appends to `rebate_fees` and to `base_fees`, and only the latter names the
        // creditor. Payments that an older release journaled may have no entry there.
        let mut base_fees = self.state.additions.base_fees.iter().rev();
        self.state.rebate_fees.iter().rev().map(move |&(at_ms, fee_msat)| {
            let base_fee = base_fees.next().filter(|(booked_ms, _)| *booked_ms == at_ms);
            RebatePayment { at_ms, fee_msat, creditor: base_fee.map(|(_, fee)| fee.creditor) }
        })
    }

    /// The epoch of a cycle that is recent, open, or has committed in the last day.
    pub fn epoch_of(&self, id: CycleId) -> Option<u64> {
        let mut own = self.in_flight().chain(self.committed_since(0));
        let planned = self.planned.get(&id).map(|planned| planned.epoch);
        planned.or_else(|| own.find(|attempt| attempt.id == id).map(|attempt| attempt.epoch))
    }

    /// The cycles whose rebates the open invoice with this hash would settle.
    pub fn billed_cycles(&self, hash: PaymentHash) -> Vec<CycleId> {
        let mut bills = self.state.accounts.values().flat_map(|account| {
            account.issued.iter().chain(account.paying.iter().map(|payment| &payment.bill))
        });
        bills.find(|bill| bill.hash == hash).map(|bill| bill.statement.cycles()).unwrap_or_default()
    }

    pub(super) fn knows(&self, id: CycleId) -> bool {
        self.planned.contains_key(&id) || self.state.open.contains_key(&id)
    }

    /// The cost of the cycles and rebate payments that have ended since `since_ms`, or have begun
    /// since then and are in flight. A stuck payment thus does not use up the budget of later
    /// periods (F7).
    pub fn spent_msat(&self, since_ms: u64) -> u64 {
        let begun = self.in_flight().filter(|attempt| attempt.started_ms >= since_ms);
        let cycles = self.committed_since(since_ms).chain(begun).map(Attempt::budget_msat);
        let fees = self.state.rebate_fees.iter().filter(|(at_ms, _)| *at_ms >= since_ms);
        let fees = fees.map(|(_, fee_msat)| *fee_msat);
        let paying = self.state.accounts.values().flat_map(|account| &account.paying);
        let paying = paying.filter(|payment| payment.bill.at_ms >= since_ms);
        saturating_sum(cycles.chain(fees).chain(paying.map(|payment| payment.max_fee_msat)))
    }

    /// The members that are suspended in `epoch`.
    pub fn suspensions(&self, epoch: u64) -> impl Iterator<Item = Suspension> {
        self.group.conduct.suspensions(epoch)
    }

    /// Whether we have agreed to forward a cycle that has not ended. The node must then be read
    /// every few seconds.
    pub fn awaits_forward(&self) -> bool {
        self.state.open.values().any(|attempt| !attempt.is_opener())
    }

    /// The time from which the next reading of the node must list its forwards.
    pub fn forwards_since_ms(&self, now_ms: u64) -> u64 {
        let open = self.state.open.values().filter(|attempt| !attempt.is_opener());
        open.map(|attempt| attempt.started_ms).fold(now_ms, u64::min).saturating_sub(NODE_CLOCK_MS)
    }

    /// The remaining offer for `peer`.
    pub(super) fn available(&self, peer: NodeKey) -> Offer {
        let Some(mut offer) = self.group.offers.peers.get(&peer).cloned() else {
            return Offer::default();
        };

        let channels = offer.channels.iter().filter_map(|id| self.node.channel(*id));
        // The offer must cover all channels with the peer, because either node may forward over any
        // of them. A channel that it left out would be drained, or be filled again and again for
        // the same bid.
        let mut with_peer = self.node.channels.iter().filter(|channel| channel.peer == peer);
        let is_complete = with_peer.all(|channel| offer.channels.contains(&channel.id));
        let is_online = channels.clone().any(|channel| channel.online);
        let capacity_sat = saturating_sum(channels.clone().map(|channel| channel.capacity_sat));
        let is_spliced = offer.capacity_sat.is_some_and(|offered_sat| offered_sat != capacity_sat);
        if self.conditions.paused || !is_complete || !is_online || is_spliced {
            return Offer::default();
        }

        // Customers' payments move the balance too, and that *drift* uses up the offer. A drift of
        // one of the summary's rounding steps is tolerated, or a busy channel would refuse every
        // cycle that was planned on its summary.
        let local_sat = saturating_sum(channels.map(|channel| channel.local_sat));
        let step_sat = self.step_sat(&offer);
        let drift = |from_sat: u64, to_sat: u64| {
            let drift_sat = to_sat.saturating_sub(from_sat.saturating_add(step_sat));
            drift_sat.checked_next_multiple_of(step_sat).unwrap_or(drift_sat).saturating_mul(1_000)
        };

        // The used part of one side's offer. The drift includes the committed cycles, so only the
        // larger of the two counts.
        let used_msat = |side: usize, drift_msat: u64| {
            let amount_msat = |attempt: &Attempt| {
                let is_with_peer = attempt.peers.get(side) == Some(&peer);
                attempt.amounts_msat.get(side).copied().filter(|_| is_with_peer)
            };
            let committed = self.committed_since(self.group.offers.made_ms);
            let committed_msat = saturating_sum(committed.filter_map(amount_msat));
            let in_flight_msat = saturating_sum(self.in_flight().filter_map(amount_msat));
            committed_msat.max(drift_msat).saturating_add(in_flight_msat)
        };
        let received_msat = used_msat(INCOMING, drift(offer.local_sat, local_sat));
        let sent_msat = used_msat(OUTGOING, drift(local_sat, offer.local_sat));

        // The offers are rounded as in the summary. Otherwise a leader could learn the exact
        // amounts from which cycles we refuse (F4).
        offer.receive = offer.receive.rounded(step_sat);
        offer.send = offer.send.rounded(step_sat);
        offer.receive.take(received_msat);
        offer.lone.take(received_msat);
        offer.send.take(sent_msat);
        if self.conditions.busy.contains(&peer) {
            offer.receive = Tiers::default();
        }
        offer
    }

    /// The size of one of the buckets to which the summary rounds an offer's amounts.
    fn step_sat(&self, offer: &Offer) -> u64 {
        let channels = offer.channels.iter().filter_map(|id| self.node.channel(*id));
        saturating_sum(channels.map(|channel| channel.capacity_sat))
            .checked_div(BUCKETS.into())
            .unwrap_or(0)
    }

    /// Each member's net debt to us, assuming that all cycles in flight that we have opened commit.
    pub(super) fn at_risk(&self) -> BTreeMap<NodeKey, i64> {
        let accounts = self.state.accounts.iter();
        let mut at_risk: BTreeMap<_, _> =
            accounts.map(|(key, account)| (*key, account.at_risk_msat())).collect();
        let opened = self
            .in_flight()
            .filter(|attempt| attempt.is_opener() && !planted(Mutant::OpenCyclesFree));
        for (member, msat) in opened.flat_map(Attempt::rebates) {
            let sum = at_risk.entry(member).or_default();
            *sum = sum.saturating_add(msat);
        }
        at_risk
    }

    /// Whether we may add `more_msat` to the debt of `member` (D2). Our own debts to it offset
    /// that.
    pub(super) fn has_credit(
        &self,
        at_risk: &BTreeMap<NodeKey, i64>,
        member: NodeKey,
        more_msat: i64,
    ) -> bool {
        let used_msat =
            positive_part(at_risk.get(&member).copied().unwrap_or(0).saturating_add(more_msat));
        let others =
            at_risk.iter().filter(|(key, _)| **key != member).map(|(_, msat)| positive_part(*msat));
        used_msat == 0
            || (used_msat <= self.limits.per_member_msat
                && saturating_sum(others).saturating_add(used_msat) <= self.limits.total_msat)
    }

    /// The credit to publish. `reduced` lists the members with less than the usual credit, the
    /// lowest first. If they do not all fit, the usual credit is lowered to cover the rest.
    fn credit(&self, epoch: u64) -> Credit {
        let limits = self.limits;
        let at_risk = self.at_risk();
        let left_sat =
            |msat: i64| published_sat(limits.per_member_msat.saturating_sub(positive_part(msat)));

        let indebted = at_risk.iter().filter(|(_, msat)| **msat > 0);
        let mut reduced: BTreeMap<_, _> =
            indebted.map(|(key, msat)| (*key, left_sat(*msat))).collect();
        for suspension in self.suspensions(epoch) {
            if suspension.role == PartyRole::Forwarder {
                reduced.insert(suspension.member, 0);
            }
        }
        if let Some(roster) = &self.group.offers.roster {
            reduced.retain(|member, _| roster.contains(member));
        }

        let mut reduced: Vec<_> = reduced.into_iter().collect();
        reduced.sort_by_key(|(_, sat)| *sat);
        let used_msat = saturating_sum(at_risk.values().copied().map(positive_part));
        Credit {
            total_sat: published_sat(limits.total_msat.saturating_sub(used_msat)),
            per_member_sat: reduced.get(REDUCED_CREDITS).map_or(left_sat(0), |(_, sat)| *sat),
            reduced: Bounded::first_of(reduced),
        }
    }

    /// The most that a plan can cost us without a refusal.
    fn plannable_msat(&self) -> u64 {
        let payback = &self.conditions.payback;
        let mut bids = self.group.offers.peers.iter().filter(|(_, offer)| offer.has_bid());
        let is_limited = !payback.by_peer_msat.is_empty()
            && bids.all(|(peer, _)| payback.by_peer_msat.contains_key(peer));
        self.cycle_budget_msat().min(if is_limited { payback.total_msat } else { u64::MAX })
    }

    /// The summary to publish now, without observations (F1).
    pub fn summary(&self, epoch: u64, sequence: u64) -> Summary {
        let mut peers = Vec::new();
        for (peer, offer) in &self.group.offers.peers {
            let left = self.available(*peer);
            let step_sat = self.step_sat(offer);
            let channels = offer.channels.iter().filter_map(|id| self.node.channel(*id));
            let summarise = |(index, channel): (usize, &crate::cycles::ChannelState)| {
                let id = self.group.offers.published_id(channel.id);
                let mut summary = ChannelSummary::new(id, channel.local_sat, channel.capacity_sat);
                summary.parallel = index > 0;
                if index == 0 {
                    summary.receive = left.receive.rounded(step_sat);
                    summary.send = left.send.rounded(step_sat);
                }
                summary
            };
            peers.push(channels.enumerate().map(summarise).collect::<Vec<_>>());
        }

        // A very large node's channels do not all fit in a summary. The peers for which it bids
        // most come first, and then those to which it can send most.
        peers.sort_by_cached_key(|channels| {
            let rank = |channel: &ChannelSummary| {
                let bid_msat =
                    channel.receive.price_msat(channel.receive.total_sat().saturating_mul(1_000));
                (bid_msat, channel.send.total_sat())
            };
            std::cmp::Reverse(channels.first().map(rank))
        });
        Summary {
            epoch,
            sequence: self.group.offers.tag.map_or(sequence, |tag| tag.append_to(sequence)),
            channels: Bounded::first_of(peers.into_iter().flatten()),
            budget_sat: published_sat(self.plannable_msat()),
            min_amount_sat: self.group.offers.min_amount_sat,
            max_amount_sat: self.group.offers.max_amount_sat,
            credit: (self.group.offers.opens && !self.conditions.paused)
                .then(|| self.credit(epoch)),
            observations: Bounded::new(),
        }
    }

    /// The accounts that are not settled.
    pub fn balances(&self, now_ms: u64) -> Vec<Balance> {
        let at_risk = self.at_risk();
        let balance = |(member, account): (&NodeKey, &crate::cycles::account::Account)| Balance {
            member: *member,
            net_msat: account.net_msat(),
            disputed_msat: positive_part(sum(account.items.values().filter(|item| item.disputed))),
            credit_used_msat: at_risk.get(member).copied().map_or(0, positive_part),
            cycles: account.items.len(),
            oldest_ms: account.oldest_ms().unwrap_or(now_ms),
            overdue: account.is_overdue(now_ms),
            settling: account.issued.is_some() || account.paying.is_some(),
        };
        self.state.accounts.iter().map(balance).collect()
    }

    /// Pending actions and queries for the node.
    pub fn tasks(&self) -> Vec<Task> {
        let mut tasks = Vec::new();
        for attempt in self.state.open.values() {
            if let Role::Opener { hash } = attempt.role {
                tasks.push(Task::ResolveCycle(attempt.id, hash));
            }
        }
        for (member, account) in &self.state.accounts {
            let billing = self.billing.get(member);
            let draft = billing.and_then(|billing| billing.draft.as_ref()?.total_msat());
            tasks.extend(draft.map(|msat| Task::CreateInvoice(*member, msat)));

            let cancel = billing.is_some_and(|billing| billing.withdrawing.is_some());
            let task = if cancel { Task::CancelInvoice } else { Task::WatchInvoice };
            tasks.extend(account.issued.iter().map(|bill| task(bill.hash)));
            tasks.extend(account.paying.iter().map(|payment| Task::PayInvoice {
                hash: payment.bill.hash,
                invoice: payment.bill.statement.invoice().to_owned(),
                max_fee_msat: payment.max_fee_msat,
                expires_s: payment.expires_s,
            }));
        }
        tasks
    }
}

/// A signed amount, or 0 if it is negative. For an account, that is the credit that it uses.
pub(super) fn positive_part(net_msat: i64) -> u64 {
    u64::try_from(net_msat).unwrap_or(0)
}
