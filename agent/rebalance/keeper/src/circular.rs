//! Executes a proposed circular payment: rechecks balances and settings, reserves the fee on disk,
//! pays, and records the cost.

use crate::book::BookError;
use crate::config::{Mode, part};
use crate::runner::{Done, Keeper, KeeperError};
use crate::snapshot::STUCK_AFTER_S;
use crate::survey::channel_state;
use debal_liquidity::payback::Bought;
use debal_liquidity::{
    Method, Need, Origin, Outcome, Policy, Proposal, Reason, Reservation, fee_text,
};
use debal_rebalance::engine::node::{Channel, Info};
use debal_rebalance::engine::{self, PayerError};
use debal_rebalance::search::graph::Key;
use debal_rebalance::search::report::{Attempt, ppm};
use debal_rebalance::search::session::Budget;
use debal_rebalance::search::{RunNode, run};
use debal_rebalance::{Options, Request};
use std::collections::BTreeMap;

/// The options of a route search. The caller sets the channels and the fee limit.
pub(crate) fn search_options(policy: &Policy) -> Options {
    let mut options = Options::default();
    options.settings.min_payment_sat = policy.settings.min_payment_sat;
    options
}

/// The channel's target balance plus a margin. Our payment is failed back if it would exceed this
/// on arrival, as when another node has rebalanced the channel meanwhile. `None` unless the need
/// comes from the target balance.
fn arrival_ceiling_sat(need: &Need, policy: &Policy, channels: &[Channel]) -> Option<u64> {
    let channel = channels.iter().find(|channel| channel.id == need.channel)?;
    let settings = policy.settings.channel(channel.id, &channel.peer);
    let default_sat = part(channel.capacity_sat, policy.target_ppm);
    let target_sat = settings.target_sat(channel.capacity_sat).unwrap_or(default_sat);

    let margin_sat = part(channel.capacity_sat, policy.band_ppm);
    (need.origin == Origin::Target).then(|| target_sat.saturating_add(margin_sat))
}

impl Keeper<'_> {
    /// Closes the reservations of interrupted circular payments. The budget counts each as paid
    /// now, at its maximum cost; the payback limit counts the fees in the payment journal of
    /// `node`.
    pub(crate) fn close_interrupted(&self, node: &Key, now_s: u64) -> Result<(), BookError> {
        self.desk.update(|book| {
            let open: Vec<_> =
                book.reservations().filter(|it| it.method == Method::Circular).collect();
            for held in open {
                let state = self.state.as_deref();
                let journaled =
                    state.and_then(|state| run::fees_since(state, node, held.at_s, now_s));
                let cost_msat = journaled.unwrap_or(u64::MAX).min(held.max_cost_msat);
                let bought = Bought::new(book.reserved_sat(held.id), cost_msat);
                let outcome = Outcome::Moved { cost_msat: held.max_cost_msat };
                book.finish_with(held.id, outcome, bought, now_s);
            }
        })
    }

    /// Pays a proposed circular payment, or returns the reason why it was not paid.
    ///
    /// # Errors
    /// [`KeeperError`]; any amount that may have been spent stays reserved.
    pub async fn pay_circular(
        &mut self,
        proposal: &Proposal,
        now_s: u64,
    ) -> Result<Done, KeeperError> {
        let policy = self.desk.policy();
        if policy.mode == Mode::Observe {
            return Err(KeeperError::Node("no payments are made in observe mode".to_owned()));
        }
        let failed = |error: PayerError| KeeperError::Node(error.to_string());
        let Info { key, height, .. } = self.payer().info().await.map_err(failed)?;
        self.close_interrupted(&key, now_s)?;
        let channels = self.payer().channels().await.map_err(failed)?;
        let reserved = match self.recheck(proposal, &policy, (&channels, height), now_s) {
            Ok(current) => {
                let held = self.desk.update(|book| book.reserve(&current, &policy, now_s))?;
                held.map(|held| (current, held))
            }
            Err(reason) => Err(reason),
        };
        let done = match reserved {
            Ok((current, held)) => self.send(&current, &held, &policy, &channels, now_s).await?,
            Err(reason) => {
                self.desk.update(|book| book.withdraw(&proposal.id))?;
                Done { why: Some(reason.to_string()), ..Done::default() }
            }
        };

        let moved_sat = done.moved_msat / 1_000;
        self.last.memory.partner_hops.note_payment(moved_sat);
        self.last.memory.unfinished_requests.note_payment(&proposal.need, moved_sat, now_s);

        let mut moved = proposal.clone();
        moved.quote.amount_sat = moved_sat;
        match &done.why {
            Some(why) => {
                self.report("refill_failed", format!("{}: failed, {why}", proposal.what()))
            }
            None => {
                let what = moved.what().replacen("Move", "Moved", 1);
                let fee = fee_text(done.fee_msat);
                let ppm = ppm(done.fee_msat, moved.quote.amount_sat);
                moved.quote.cost_msat = done.fee_msat;
                moved.gain_msat = proposal.gain_msat.saturating_mul(moved.quote.amount_sat)
                    / proposal.quote.amount_sat.max(1);
                // Only a rebalance towards a balance target can cost more than it earns.
                let loss = moved.loss().filter(|_| proposal.need.origin == Origin::Target);
                let loss = loss.map_or_else(String::new, |loss| format!("; {loss}"));
                self.report("refill", format!("{what} for {fee} ({ppm} ppm){loss}"));
            }
        }
        Ok(done)
    }

    /// Reduces a proposal to the amount that current balances and settings allow.
    fn recheck(
        &self,
        proposal: &Proposal,
        policy: &Policy,
        (channels, height): (&[Channel], u32),
        now_s: u64,
    ) -> Result<Proposal, Reason> {
        let pair = (proposal.quote.source_id(), proposal.need.channel);
        let (stuck, cooldown_s) = self.desk.book(|book| {
            let left_s =
                book.read().cooldown_left_s(Method::Circular, pair, policy.cooldown_s, now_s);
            (book.stuck(STUCK_AFTER_S, now_s), left_s)
        });
        let capacity = self.desk.capacity().unwrap_or_default();
        let state = |id: u64| {
            let channel = channels.iter().find(|channel| channel.id == id);
            let mut state = channel_state(channel.ok_or(Reason::PeerOffline)?, height, &stuck);
            if let Some(flows) = capacity.flows.get(&id) {
                flows.withhold(&mut state);
            }
            Ok::<_, Reason>(state)
        };
        let (source, target) = (state(pair.0)?, state(pair.1)?);
        let quoted_sat = proposal.quote.amount_sat;
        // A cycle or a swap may have rebalanced the channel while the proposal awaited approval.
        let wanted_sat = policy.deficit(&target)?.amount_sat.min(quoted_sat);
        let sat = wanted_sat.min(policy.spare_sat(&source));
        if sat < policy.min_payment_sat().min(quoted_sat) {
            return Err(Reason::NoSource { lower_floor: None });
        }
        if cooldown_s > 0 {
            return Err(Reason::Cooldown(Method::Circular));
        }
        let mut current = proposal.clone();
        current.quote.amount_sat = sat;
        current.quote.max_cost_msat = sat.saturating_mul(proposal.quote.max_ppm()) / 1_000;
        Ok(current)
    }

    async fn send(
        &self,
        proposal: &Proposal,
        held: &Reservation,
        policy: &Policy,
        channels: &[Channel],
        now_s: u64,
    ) -> Result<Done, KeeperError> {
        let (from, to, sat) = (proposal.quote.source_id(), held.channel, proposal.quote.amount_sat);
        let max_ppm = held.max_ppm;
        let request = Request::new([from].into(), to, sat, max_ppm);
        // The source channel's send limit must cover the maximum fee as well as the amount.
        let fee_sat = sat.saturating_mul(max_ppm) / 1_000_000;
        let most = sat.saturating_add(fee_sat).saturating_add(max_ppm).saturating_add(1);
        let payer = self.payer();
        let node = RunNode::new(&*payer).with_graph(&self.last.graph);
        let budget = Budget { run_msat: Some(held.max_cost_msat), day_msat: None };
        let terms = run::Terms { budget, state: self.state.clone(), ..run::Terms::default() };
        let mut options = search_options(policy);
        options.send_limits_sat = BTreeMap::from([(from, most)]);
        options.stop = Some(self.desk.stop_signal());
        options.arrival_ceiling_sat = arrival_ceiling_sat(&proposal.need, policy, channels);
        options.avoided_hops = self.last.memory.partner_hops.avoided(sat);
        // Save a payment in `engine::moves` if its success is found only after a crash or outage.
        options.records_moves = true;
        let mark = self.desk.update(|book| book.mark_purchase(held.id))?;
        options.label = mark.map(|mark| mark.to_string());
        let result = match run::execute(node, &request, &terms, &options, now_s).await {
            Ok(result) => result,
            Err(error) => {
                if !error.may_have_paid() {
                    self.desk.update(|book| book.finish(held.id, Outcome::Released, now_s))?;
                }
                return Err(KeeperError::Node(error.to_string()));
            }
        };
        let report = &result.report;
        let mut cost_msat = report.fee_msat;
        let mut reason = result.shortfalls.get(&to).map(|shortfall| &shortfall.reason.text);
        for Attempt { payment, .. } in &result.attempts {
            match &payment.outcome {
                // A stuck payment may still cost its fee.
                engine::Outcome::Hangs => cost_msat = cost_msat.saturating_add(payment.fee_msat),
                engine::Outcome::NotSent(why) => reason = Some(why),
                _ => {}
            }
        }
        let moved = report.moved_sat > 0;
        let outcome = if moved {
            Outcome::Moved { cost_msat }
        } else if result.was_superseded && cost_msat == 0 {
            // Other payments were filling the target channel. The route works, so no cooldown.
            Outcome::Released
        } else {
            Outcome::Failed { cost_msat }
        };
        let ended_s = now_s.saturating_add(report.took_ms.div_ceil(1_000));
        self.desk.update(|book| {
            // The payback limit counts only fees paid: a stuck payment's invoice is cancelled, so
            // it should fail back. The budget still counts its fee, as a precaution.
            let bought = Bought::new(report.moved_sat, report.fee_msat);
            book.finish_with(held.id, outcome, bought, ended_s);
            book.note_purchase(to, report.moved_sat, report.fee_msat, ended_s);
        })?;
        let why = || reason.map_or("no route has enough liquidity", String::as_str).to_owned();
        Ok(Done {
            moved_msat: report.moved_sat.saturating_mul(1_000),
            fee_msat: report.fee_msat,
            why: (!moved).then(why),
        })
    }

    /// Resolves payments that a previous run or an outage of the node left open.
    ///
    /// # Errors
    /// [`KeeperError::Node`].
    pub async fn end_open(&mut self) -> Result<(), KeeperError> {
        let Some(state) = self.state.clone() else { return Ok(()) };
        let info =
            self.payer().info().await.map_err(|error| KeeperError::Node(error.to_string()))?;
        if run::count_open(&state, &info.key) == 0 {
            return Ok(());
        }
        let ended = run::end_open(&*self.payer(), &state).await;
        let ended = ended.map_err(|failure| KeeperError::Node(failure.message))?;
        if ended > 0 {
            self.report("refill_ended", format!("Resolved {ended} payments from a previous run"));
        }
        Ok(())
    }
}
