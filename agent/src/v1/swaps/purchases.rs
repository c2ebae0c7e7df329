//! Swaps as a method of the liquidity manager: quotes, purchases, and their entries in the book.
//!
//! A request leaves only after its reservation is on disk. The reservation is then kept in step
//! with the swap journal, which also recovers it after a crash.

use crate::clock;
use crate::events::report;
use crate::liquidity::now_s;
use crate::store::HistoryWriter;
use crate::store::reader::ON_CHAIN;
use crate::v1::driver::feed::Feed;
use crate::v1::legs::Members;
use debal_htlc::{HtlcNode, LightningChannel};
use debal_keeper::{ApprovalQueue, BookError};
use debal_liquidity::{ChannelState, Method, Need, Proposal, Quote, Reason, Reservation};
use debal_liquidity::{Mode, Settings, thousands};
use debal_protocol::{ChannelId, LockHash};
use debal_store::history::{MoveKind, MoveRow};
use debal_swap::{Outcome, Role, Row, Swapper, Terms};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// A request that is not answered within this time is withdrawn, to free its channel and budget.
const RESPONSE_TIMEOUT_S: u64 = 30;
/// Precedes the hash in a reservation's reference until the funding has been reported.
const REQUESTED: &str = "requested ";

pub(super) enum Request {
    Quote(Need, oneshot::Sender<Option<Result<Quote, Reason>>>),
    Buy(Proposal, oneshot::Sender<Result<(), Reason>>),
}

/// The manager's handle to the task that runs swaps.
#[derive(Clone)]
pub(crate) struct Buyer(pub(super) mpsc::Sender<Request>);

fn unavailable(text: impl std::fmt::Display) -> Reason {
    Reason::Unavailable { method: Method::Swap, text: text.to_string() }
}

impl Buyer {
    /// `None` for a channel whose peer is no member.
    pub(crate) async fn quote(&self, need: &Need) -> Option<Result<Quote, Reason>> {
        let (reply, answer) = oneshot::channel();
        self.0.send(Request::Quote(need.clone(), reply)).await.ok()?;
        answer.await.ok()?
    }

    /// Reserves the cost and asks the peer.
    pub(crate) async fn buy(&self, proposal: &Proposal) -> Result<(), Reason> {
        let (reply, answer) = oneshot::channel();
        // If the task has ended, the answer says so.
        let _ = self.0.send(Request::Buy(proposal.clone(), reply)).await;
        answer.await.unwrap_or_else(|_| Err(unavailable("the agent is stopping")))
    }
}

pub(super) struct Purchases {
    pub(super) desk: Arc<ApprovalQueue>,
    pub(super) node: Arc<dyn HtlcNode>,
    pub(super) members: Members,
    pub(super) feed: Feed,
    pub(super) history: HistoryWriter,
    pub(super) below_ppm: u32,
    /// The hashes of unanswered requests, by reservation.
    pub(super) requests: BTreeMap<u64, LockHash>,
}

impl Purchases {
    pub(super) async fn answer(&mut self, swapper: &mut Swapper, request: Request) {
        // A manager that has stopped wants no answer.
        match request {
            Request::Quote(need, reply) => {
                let member = need.peer.parse().ok().and_then(|key| self.members.node(&key));
                let quote =
                    if member.is_some() { Some(self.quote(swapper, &need).await) } else { None };
                let _ = reply.send(quote);
            }
            Request::Buy(proposal, reply) => _ = reply.send(self.buy(swapper, &proposal).await),
        }
    }

    /// The channel, if a swap may be requested for it now, and what it still lacks.
    async fn eligible(
        &self,
        swapper: &Swapper,
        id: u64,
    ) -> Result<(LightningChannel, u64), Reason> {
        let listed = self.node.channels().await.map_err(unavailable)?;
        let channel = listed.channels.into_iter().find(|channel| channel.channel.0 == id);
        let channel = channel.ok_or(Reason::PeerOffline)?;
        // Pending HTLCs count as ours: they may come back.
        let ours = channel.capacity_msat.minus_or_zero(channel.remote_msat);
        if ours >= channel.capacity_msat.ppm(self.below_ppm) {
            let percent = self.below_ppm / 10_000;
            return Err(unavailable(format!(
                "local balance is not below {percent} % (swaps.below)"
            )));
        }
        if swapper.is_backing_off(channel.channel, listed.height) {
            return Err(unavailable(swapper.answer(channel.channel).unwrap_or_default()));
        }
        let mut state =
            ChannelState::new(id, channel.peer.0, channel.capacity_msat.0 / 1_000, ours.0 / 1_000);
        (state.online, state.height) = (channel.usable, listed.height.0);
        Ok((channel, self.desk.policy().deficit(&state)?.amount_sat))
    }

    async fn quote(&self, swapper: &Swapper, need: &Need) -> Result<Quote, Reason> {
        let (channel, _) = self.eligible(swapper, need.channel).await?;
        let quote = swapper.quote(&channel, need.amount_sat).await.map_err(unavailable)?;
        let cost_msat = quote.cost_sat.saturating_mul(1_000);
        // The funding may need more inputs than the quote assumes.
        Ok(Quote::new(Method::Swap, quote.amount_sat, cost_msat, cost_msat.saturating_mul(2)))
    }

    async fn buy(&mut self, swapper: &mut Swapper, proposal: &Proposal) -> Result<(), Reason> {
        let (channel, lacks_sat) = self.eligible(swapper, proposal.need.channel).await?;
        let wanted_sat = proposal.quote.amount_sat.min(lacks_sat);
        let amount_sat = swapper.quote(&channel, wanted_sat).await.map_err(unavailable)?.amount_sat;
        let policy = self.desk.policy();
        let held = self.desk.update(|book| book.reserve(proposal, &policy, now_s()));
        let held = held.map_err(unavailable)??;
        // The approved rate holds for a smaller amount too.
        let max_msat = held.max_cost_msat.min(amount_sat.saturating_mul(held.max_ppm) / 1_000);
        // A reservation without a reference is released by `reconcile`.
        let asked = swapper.buy_within(&channel, amount_sat, max_msat / 1_000).await;
        let hash = asked
            .map_err(unavailable)?
            .ok_or_else(|| unavailable("a request was just sent to the peer"))?;
        let reference = format!("{REQUESTED}{hash}");
        let noted = self.desk.update(|book| book.set_reference(held.id, &reference));
        noted.inspect_err(|_| swapper.withdraw(hash)).map_err(unavailable)?;
        self.requests.insert(held.id, hash);
        Ok(())
    }

    /// Brings the book in line with the swap journal, and reports every change of on-chain funds.
    pub(super) fn reconcile(
        &mut self,
        swapper: &mut Swapper,
        rows: &[Row],
    ) -> Result<(), BookError> {
        let is_swap = |held: &Reservation| held.method == Method::Swap;
        let open: Vec<_> = self.desk.book(|it| it.read().reservations().filter(is_swap).collect());
        let is_for = |held: &Reservation, row: &Row| {
            held.reference.as_ref().is_some_and(|reference| reference.ends_with(&row.hash))
        };
        for held in &open {
            match rows.iter().find(|row| is_for(held, row)) {
                Some(row) => self.follow(held, row)?,
                None => self.await_answer(swapper, held)?,
            }
        }
        // A sale, or a swap that an earlier version began.
        let unbooked = |row: &&Row| row.outcome.is_none() && !open.iter().any(|it| is_for(it, row));
        for row in rows.iter().filter(unbooked) {
            let target = row.channel.parse::<ChannelId>().ok().filter(|_| row.role == Role::Buyer);
            self.announce(row);
            self.desk.update(|book| {
                let held =
                    book.adopt(Method::Swap, target.map_or(0, |id| id.0), cost_msat(row), now_s());
                book.set_reference(held.id, &row.hash);
            })?;
        }
        Ok(())
    }

    fn await_answer(&mut self, swapper: &mut Swapper, held: &Reservation) -> Result<(), BookError> {
        if let Some(hash) = self.requests.get(&held.id).copied() {
            if swapper.is_pending(hash) && now_s() < held.at_s.saturating_add(RESPONSE_TIMEOUT_S) {
                return Ok(());
            }
            swapper.withdraw(hash);
            self.requests.remove(&held.id);
            let channel = ChannelId(held.channel);
            let why = swapper.answer(channel).unwrap_or_default();
            report(&self.feed, "refill_failed", format!("No swap into channel {channel}: {why}"));
        }
        self.desk.update(|book| book.finish(held.id, debal_liquidity::Outcome::Released, now_s()))
    }

    /// Events come before the book's update, so that a crash repeats one and never loses one.
    fn follow(&mut self, held: &Reservation, row: &Row) -> Result<(), BookError> {
        let (cost_msat, mut known_msat) = (cost_msat(row), held.max_cost_msat);
        if held.reference.as_ref().is_some_and(|reference| reference.starts_with(REQUESTED)) {
            self.requests.remove(&held.id);
            self.announce(row);
            known_msat = cost_msat;
            self.desk.update(|book| {
                book.set_reference(held.id, &row.hash);
                book.set_cost(held.id, cost_msat);
            })?;
        }
        let Some(outcome) = row.outcome else { return Ok(()) };
        let (kind, result) = match outcome {
            Outcome::Done if cost_msat > known_msat => ("swap_onchain", "is complete"),
            Outcome::Done => ("swap_ended", "is complete"),
            Outcome::Lost => ("swap_ended", "was lost: the peer claimed the on-chain refund"),
            _ if cost_msat > 0 => ("swap_onchain", "failed, and its on-chain funds were refunded"),
            _ => ("swap_ended", "was cancelled"),
        };
        let (amount, cost) = (thousands(row.amount_sat), thousands(cost_msat / 1_000));
        let text =
            format!("The swap of {amount} sat {} {result}; it cost {cost} sat", self.place(row));
        report(&self.feed, kind, text);
        self.record(row);
        let outcome = match outcome {
            Outcome::Done => debal_liquidity::Outcome::Moved { cost_msat },
            _ => debal_liquidity::Outcome::Failed { cost_msat },
        };
        self.desk.wake();
        self.desk.update(|book| book.finish(held.id, outcome, now_s()))
    }

    /// Whether the mode and the settings let a peer buy this much of a channel's local balance.
    pub(super) fn may_sell(&self, terms: &Terms) -> bool {
        let (policy, id) = (self.desk.policy(), terms.channel.0);
        let allowed = self.desk.picture(|picture| {
            let (channel, _) = picture.channels.iter().find(|(channel, _)| channel.id == id)?;
            let settings = policy.settings.channel(id, &channel.peer);
            let floor_sat = settings.floor_sat(channel.capacity_sat).unwrap_or(0);
            let above_floor = channel.local_sat.saturating_sub(terms.amount_sat) >= floor_sat;
            Some(above_floor && settings.check_source(id, picture.info.height).is_ok())
        });
        let unrestricted = || policy.settings == Settings::default();
        policy.group_mode != Mode::Observe && allowed.flatten().unwrap_or_else(unrestricted)
    }

    /// A swap that has ended: a refill from the chain, or a cost without one.
    fn record(&self, swap: &Row) {
        let (in_sat, out_sat) = match (swap.role, swap.outcome) {
            (Role::Buyer, Some(Outcome::Done)) => (swap.amount_sat, swap.amount_sat),
            (_, Some(Outcome::Lost)) => (0, swap.amount_sat),
            _ if swap.fee_sat > 0 => (0, 0),
            _ => return,
        };
        self.history.insert(&MoveRow {
            transfer_id: format!("swap-{}", swap.hash),
            kind: MoveKind::Rebalance,
            channel_in: swap.channel.clone(),
            in_msat: in_sat.saturating_mul(1_000),
            channel_out: ON_CHAIN.to_owned(),
            out_msat: out_sat.saturating_add(swap.fee_sat).saturating_mul(1_000),
            done_ms: clock::unix_ms(),
        });
    }

    fn announce(&self, row: &Row) {
        let (amount, fee, place) =
            (thousands(row.amount_sat), thousands(row.fee_sat), self.place(row));
        let (kind, text) = match row.role {
            Role::Buyer => (
                "swap_onchain",
                format!(
                    "Sent {amount} sat on-chain for a swap {place}; the on-chain fee is {fee} sat"
                ),
            ),
            Role::Seller => {
                ("swap_sold", format!("Agreed to sell {amount} sat {place} for on-chain funds"))
            }
        };
        report(&self.feed, kind, text);
    }

    fn place(&self, row: &Row) -> String {
        let alias = self.desk.picture(|picture| {
            let found = picture.channels.iter().find(|(channel, _)| channel.peer == row.peer.0);
            found.map(|(channel, _)| debal_text::visible(&channel.name).into_owned())
        });
        let alias = alias.flatten().filter(|it| !it.is_empty()).unwrap_or_else(|| row.peer.short());
        format!("in channel {} with {alias}", row.channel)
    }
}

/// This node's cost of a swap so far.
fn cost_msat(row: &Row) -> u64 {
    let lost_sat = if row.outcome == Some(Outcome::Lost) { row.amount_sat } else { 0 };
    row.fee_sat.saturating_add(lost_sat).saturating_mul(1_000)
}
