//! Executes a proposed circular payment: rechecks balances and settings, reserves the fee on disk,
//! pays, and records the cost.

use crate::engine::limits::{BalanceLimits, net_of_fee};
use crate::engine::node::{Info, LocalChannel};
use crate::engine::{self, PayerError};
use crate::manager::book::{BookError, Pending};
use crate::manager::config::Mode;
use crate::manager::failing_peers::{record_run, refused_hops};
use crate::manager::limits::PaymentChannels;
use crate::manager::parallel::substitutes;
use crate::manager::runner::{LiquidityManager, PassError, PaymentResult};
use crate::manager::snapshot::STUCK_AFTER_S;
use crate::manager::survey::{channel_state, held_channels};
use crate::search::report::Attempt;
use crate::search::session::FeeAllowance;
use crate::search::{RunNode, run};
use crate::{Options, Request};
use debal_liquidity::payback::Bought;
use debal_liquidity::{
    Method, Origin, Outcome, Policy, Proposal, Reason, Reservation, paid_fee_text, rate_ppm,
};
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// The options of a route search. The caller sets the channels and the fee limit.
pub(crate) fn search_options(policy: &Policy) -> Options {
    let mut options = Options::default();
    options.settings.min_payment_sat = policy.settings.min_payment_sat;
    options
}

/// A proposal that fits the node's present balances.
struct CheckedPayment {
    proposal: Proposal,
    channels: PaymentChannels,
    limits: BalanceLimits,
}

impl LiquidityManager<'_> {
    /// Closes the reservations of interrupted circular payments. Each counts as paid now, at the
    /// fees in the payment journal of `node`, or at its maximum if that cannot be read.
    pub(crate) fn close_interrupted(&self, node: &NodeKey, now_s: u64) -> Result<(), BookError> {
        self.approvals.update(|book| {
            let open: Vec<_> = book
                .reservations()
                .filter(|reservation| reservation.method == Method::Circular)
                .collect();
            for reservation in open {
                let state = self.state.as_deref();
                let journaled_msat =
                    state.and_then(|state| run::fees_of(state, node, &reservation, now_s));
                let cost_msat = journaled_msat.unwrap_or(u64::MAX).min(reservation.max_cost_msat);
                let bought = Bought::new(book.reserved_sat(reservation.id), cost_msat);
                book.finish_purchase(reservation.id, Outcome::Moved { cost_msat }, bought, now_s);
            }
        })
    }

    /// Pays a proposed circular payment, or returns the reason why it was not paid.
    ///
    /// # Errors
    /// [`PassError`]; any amount that may have been spent stays reserved.
    pub async fn pay_circular(
        &mut self,
        proposal: &Proposal,
        now_s: u64,
    ) -> Result<PaymentResult, PassError> {
        let policy = self.approvals.policy();
        if policy.mode == Mode::Observe {
            return Err(PassError::Node("no payments are made in observe mode".to_owned()));
        }
        let failed = |error: PayerError| PassError::Node(error.to_string());
        let Info { key, height, .. } = self.node.info().await.map_err(failed)?;
        self.close_interrupted(&key, now_s)?;
        let channels = self.node.channels().await.map_err(failed)?;

        let reserved = match self.recheck(proposal, &policy, (&channels, height), now_s) {
            Ok(payment) => {
                let reservation = self
                    .approvals
                    .update(|book| book.reserve(&payment.proposal, &policy, now_s))?;
                reservation.map(|reservation| (payment, reservation))
            }
            Err(reason) => Err(reason),
        };
        let done = match reserved {
            Ok((payment, reservation)) => self.send(&payment, &reservation, &policy, now_s).await?,
            Err(reason) => {
                self.approvals.update(|book| book.withdraw(&proposal.id))?;
                PaymentResult { why: Some(reason.to_string()), ..PaymentResult::default() }
            }
        };

        let moved_sat = done.moved_msat / 1_000;
        self.last.memory.partner_hops.note_payment(moved_sat);
        self.last.memory.unfinished_requests.note_payment(&proposal.need, moved_sat, now_s);

        self.report_payment(proposal, &done);
        Ok(done)
    }

    fn report_payment(&mut self, proposal: &Proposal, done: &PaymentResult) {
        let mut moved = proposal.clone();
        moved.quote.amount_sat = done.moved_msat / 1_000;
        match &done.why {
            Some(why) => {
                self.report("refill_failed", format!("{}: failed, {why}", proposal.what()))
            }
            None => {
                let what = moved.what().replacen("Move", "Moved", 1);
                let fee = paid_fee_text(done.fee_msat);
                let ppm = rate_ppm(done.fee_msat, moved.quote.amount_sat);
                moved.quote.cost_msat = done.fee_msat;
                moved.gain_msat = proposal.gain_msat.saturating_mul(moved.quote.amount_sat)
                    / proposal.quote.amount_sat.max(1);
                // Only a rebalance towards a balance target can cost more than it earns.
                let loss = moved.loss().filter(|_| proposal.need.origin == Origin::Target);
                let loss = loss.map_or_else(String::new, |loss| format!("; {loss}"));
                self.report("refill", format!("{what} for {fee} ({ppm} ppm){loss}"));
            }
        }
    }

    /// Reduces a proposal to the amount that current balances and settings allow.
    fn recheck(
        &self,
        proposal: &Proposal,
        policy: &Policy,
        (listed, height): (&[LocalChannel], u32),
        now_s: u64,
    ) -> Result<CheckedPayment, Reason> {
        let Proposal { need, quote, .. } = proposal;
        let stuck: Vec<Pending> =
            self.approvals.book(|book| book.stuck_htlcs(STUCK_AFTER_S, now_s).copied().collect());
        let excluded = held_channels(listed, height, &stuck);
        let capacity = self.approvals.capacity().unwrap_or_default();
        let state_of = |id: u64| {
            let mut state =
                channel_state(listed.iter().find(|channel| channel.id == id)?, height, &excluded);
            if let Some(flows) = capacity.flows.get(&id) {
                flows.withhold(&mut state);
            }
            Some(state)
        };

        let ids = [quote.source_id(), need.channel];
        let channels = PaymentChannels::new(ids, &self.last.memory.channel_terms, state_of);
        let channels = channels.ok_or(Reason::PeerOffline)?;
        let limits = channels.limits(need, policy, listed);

        // A cycle or a swap may have rebalanced the channel while the proposal awaited approval.
        let deficit_sat = if need.makes_room {
            policy.check_target(&channels.target).map(|()| need.amount_sat)?
        } else {
            policy.deficit(&channels.target)?.amount_sat
        };
        let wanted_sat = deficit_sat
            .min(limits.room_to_receive(listed, need.channel).sat())
            .min(quote.amount_sat);
        let spare_sat = limits.room_to_send(listed, channels.source.id).sat();

        let min_sat = policy.min_payment_sat().min(quote.amount_sat);
        if wanted_sat < min_sat {
            return Err(Reason::ParallelChannel);
        }
        if spare_sat < min_sat {
            return Err(Reason::NoSource { lower_floor: None });
        }
        self.check_pauses(&channels, policy, now_s)?;

        let sat = wanted_sat.min(net_of_fee(spare_sat, quote.max_ppm()));
        let mut proposal = proposal.clone();
        proposal.quote.amount_sat = sat;
        proposal.quote.max_cost_msat = sat.saturating_mul(quote.max_ppm()) / 1_000;
        Ok(CheckedPayment { proposal, channels, limits })
    }

    /// Fails during a cooldown of the two channels, or a pause of their peers.
    fn check_pauses(
        &self,
        channels: &PaymentChannels,
        policy: &Policy,
        now_s: u64,
    ) -> Result<(), Reason> {
        let PaymentChannels { source, target, .. } = channels;

        self.approvals.book(|book| {
            let book = book.read();
            let pair = (source.id, target.id);
            if book.cooldown_left_s(Method::Circular, pair, policy.cooldown_s, now_s) > 0 {
                return Err(Reason::Cooldown(Method::Circular));
            }

            let target_peer = target.peer.to_string();
            let target_pause = book.backoffs.target_pause(&target_peer, now_s);
            let pair_pause =
                book.backoffs.pair_pause(&source.peer.to_string(), &target_peer, now_s);
            target_pause.or(pair_pause).map_or(Ok(()), Err)
        })
    }

    /// The options of a payment's run, which restrict its amounts and routes.
    fn payment_options(&self, payment: &CheckedPayment, policy: &Policy, now_s: u64) -> Options {
        let PaymentChannels { source, target, pooled, .. } = &payment.channels;
        let sat = payment.proposal.quote.amount_sat;
        let max_ppm = payment.proposal.quote.max_ppm();

        // The source channel's send limit must cover the maximum fee as well as the amount.
        let fee_sat = sat.saturating_mul(max_ppm) / 1_000_000;
        let send_limit_sat = sat.saturating_add(fee_sat).saturating_add(max_ppm).saturating_add(1);

        let backoffs = self.approvals.book(|book| book.read().backoffs.clone());
        let source_htlcs =
            backoffs.source_htlcs(&source.peer.to_string(), &target.peer.to_string(), now_s);

        let mut options = search_options(policy);
        options.send_limits_sat = BTreeMap::from([(source.id, send_limit_sat)]);
        options.limits = payment.limits.clone();
        options.substitutes = substitutes(policy, pooled);
        options.avoided_hops = self.last.memory.partner_hops.avoided(sat);
        options.avoided_hops.extend(refused_hops(&backoffs, target.peer, now_s));
        options.source_failure_limit = Some(source_htlcs);
        options.drops_stuck_source = true;
        options.stuck_cycles = self.approvals.stuck_cycles();

        options.stop = Some(self.approvals.stop_signal());
        // Save a payment in `engine::moves` if its success is found only after a crash or outage.
        options.records_moves = true;
        options.is_automatic = true;
        options
    }

    /// Runs the route search within the reserved fee, and records the result in the book.
    async fn send(
        &self,
        payment: &CheckedPayment,
        reservation: &Reservation,
        policy: &Policy,
        now_s: u64,
    ) -> Result<PaymentResult, PassError> {
        let quote = &payment.proposal.quote;
        let to = reservation.channel;
        let request =
            Request::new([quote.source_id()].into(), to, quote.amount_sat, reservation.max_ppm);

        let payer = self.node;
        let node = RunNode::new(payer).with_graph(&self.last.graph);
        let budget = FeeAllowance { run_msat: Some(reservation.max_cost_msat), day_msat: None };
        let terms = run::Terms { budget, state: self.state.clone(), ..run::Terms::default() };

        let mut options = self.payment_options(payment, policy, now_s);
        let halt = self.approvals.halt_signal(policy.mode);
        options.halt = Some(halt.clone());
        options.reservation = Some(reservation.id);
        let mark = self.approvals.update(|book| book.mark_purchase(reservation.id))?;
        options.label = mark.map(|mark| mark.to_string());
        let result = match run::execute(node, &request, &terms, &options, now_s).await {
            Ok(result) => result,
            Err(error) => {
                if !error.may_have_paid() {
                    self.approvals
                        .update(|book| book.finish(reservation.id, Outcome::Released, now_s))?;
                }
                return Err(PassError::Node(error.to_string()));
            }
        };

        let report = &result.report;
        // A stuck payment may still cost its fee.
        let sent = result.attempts.iter().map(|Attempt { payment, .. }| payment);
        let stuck = sent.filter(|payment| payment.outcome == engine::Outcome::Stuck);
        let cost_msat = stuck.map(|it| it.fee_msat).fold(report.fee_msat, u64::saturating_add);

        let last = result.attempts.last().map(|attempt| &attempt.payment.outcome);
        let reason = match last {
            Some(engine::Outcome::NotSent(why)) => Some(why),
            _ => result.shortfalls.get(&to).map(|shortfall| &shortfall.reason.text),
        };
        let moved = report.moved_sat > 0;
        let outcome = if moved {
            Outcome::Moved { cost_msat }
        } else if (result.was_superseded || halt.is_requested()) && cost_msat == 0 {
            // A balance has moved, or the operator has paused. The route may work, so no cooldown.
            Outcome::Released
        } else {
            Outcome::Failed { cost_msat }
        };

        let ended_s = now_s.saturating_add(report.took_ms.div_ceil(1_000));
        let booked = self.approvals.update(|book| {
            // The payback limit counts only fees paid: a stuck payment's invoice is cancelled, so
            // it should fail back. The budget still counts its fee, as a precaution.
            let bought = Bought::new(report.moved_sat, report.fee_msat);
            book.finish_purchase(reservation.id, outcome, bought, ended_s);
            book.note_purchase(to, report.moved_sat, report.fee_msat, ended_s);
            record_run(&mut book.backoffs, &payment.channels, &result, ended_s);
        });
        // The caller must learn of the payment even so. Its reservation stays open, and the next
        // pass either closes that or fails with the same error.
        if let Err(error) = booked {
            tracing::warn!(%error, "failed to book a rebalance, will retry");
        }

        let why = || reason.map_or("no route has enough liquidity", String::as_str).to_owned();
        let is_cut_short = result.was_superseded || self.approvals.stop_signal().is_requested();
        let is_unsent = matches!(last, Some(engine::Outcome::NotSent(_)));
        Ok(PaymentResult {
            is_refused_by_node: is_unsent && !moved && !is_cut_short,
            moved_msat: report.moved_sat.saturating_mul(1_000),
            fee_msat: report.fee_msat,
            why: (!moved).then(why),
        })
    }

    /// Resolves payments that a previous run or an outage of the node left open.
    ///
    /// # Errors
    /// [`PassError::Node`].
    pub async fn end_open(&mut self) -> Result<(), PassError> {
        let Some(state) = self.state.clone() else { return Ok(()) };
        let info = self.node.info().await.map_err(|error| PassError::Node(error.to_string()))?;
        if run::count_open(&state, &info.key) == 0 {
            return Ok(());
        }
        let ended = run::end_open(self.node, &state).await;
        let ended = ended.map_err(|failure| PassError::Node(failure.message))?;
        if ended > 0 {
            self.report("refill_ended", format!("Resolved {ended} payments from a previous run"));
        }
        Ok(())
    }
}
