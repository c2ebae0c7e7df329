//! Starts a session's payments, and books their results.
//!
//! A payment's fee and amount count as used from its start, and are released when it can no longer
//! settle. Concurrent payments therefore stay within the budget and the requested amounts together.

use super::{MAX_ATTEMPTS, PaymentAttempt, PricedPayment, RunState, Session};
use crate::engine::journal::{Entry, JournalError, Mark};
use crate::engine::pay::{Order, PayOptions, pay};
use crate::engine::recovery::delete_failed;
use crate::engine::{Outcome, PaymentHash, Preimage, Resolution, moves};
use crate::search::selection::{Choice, TargetProgress};
use crate::search::stuck::PendingRoute;
use debal_liquidity::hex;
use std::time::Duration;

/// The time for a settled HTLC to leave a channel's commitments.
const SETTLING_PAUSE: Duration = Duration::from_millis(700);

pub(super) struct SentPayment {
    choice: Choice,
    hash: [u8; 32],
    fee_msat: u64,
}

impl Session<'_> {
    /// Records a payment as successful without sending it, for dry runs.
    pub(crate) fn simulate_success(&mut self, payment: PricedPayment) {
        let PricedPayment { choice, fee_msat, .. } = payment;
        let last_hop = choice.arcs.last().and_then(|arc_index| self.state.graph.arc(*arc_index));
        let outcome = Outcome::Paid(last_hop.map_or(0, |arc| arc.id));

        self.spent_msat = self.spent_msat.saturating_add(fee_msat);
        self.dry_run_fees_msat = self.dry_run_fees_msat.saturating_add(fee_msat);
        self.add_progress(&choice);
        self.learn(&choice, &outcome);
        self.record_attempt(choice, fee_msat, outcome, None);
    }

    /// Journals and starts the next payment. Returns false if none can be sent now.
    pub(super) fn start_payment(&mut self) -> Result<bool, JournalError> {
        let Some(node) = self.node.filter(|_| self.attempts.len() < MAX_ATTEMPTS) else {
            return Ok(false);
        };
        let Some(PricedPayment { choice, hops, fee_msat }) = self.next_payment() else {
            return Ok(false);
        };
        if !self.has_free_slots(&choice) || self.awaits_failing_peer(&choice) {
            return Ok(false);
        }

        let Ok(preimage) = Preimage::draw() else { return Ok(false) };
        let hash = preimage.hash();
        // If the caller keeps records of payments, the journal also stores such a record, in case
        // the payment's success is discovered only after a crash.
        let ends = hops.first().zip(hops.last()).filter(|_| self.rules.records_moves);
        let record = ends.map(|(first, last)| moves::Move {
            is_automatic: self.rules.is_automatic,
            ..moves::paid((first.id, last.id), choice.sat, fee_msat)
        });
        let entry = self.journal_entry(hash, Mark::Open, fee_msat);
        self.journal.begin(entry, PendingRoute::of_hops(&hops), record)?;

        let channels = self.permitted_arrivals(&choice);
        self.in_flight_nodes.insert(hash, self.nodes_of(&choice));
        self.spent_msat = self.spent_msat.saturating_add(fee_msat);
        self.reserve_amount(&choice);
        self.add_progress(&choice);

        let msat = choice.sat.saturating_mul(1_000);
        let order = Order { preimage, hops, msat, channels, height: self.state.height };
        let options = PayOptions {
            stop: self.stop.clone(),
            label: self.rules.label.clone(),
            limits: Some(self.rules.limits.clone()),
        };
        let needs_pause = std::mem::take(&mut self.needs_pause);
        self.in_flight.push(Box::pin(async move {
            if needs_pause {
                tokio::time::sleep(SETTLING_PAUSE).await;
            }
            let resolution = pay(node.payer, &order, &options).await;
            if let Some(source) = node.graph_source {
                source.note_result(&order.hops, &resolution);
            }
            (SentPayment { choice, hash, fee_msat }, resolution)
        }));
        Ok(true)
    }

    /// The channels over which a payment may arrive. With non-strict forwarding the peer may use a
    /// parallel channel. That is accepted if `Rules::substitutes` lists it, or if it is a target
    /// that also needs the amount.
    fn permitted_arrivals(&self, choice: &Choice) -> Vec<u64> {
        let RunState { graph, goal, .. } = &self.state;
        let source_id =
            choice.arcs.first().and_then(|arc_index| graph.arc(*arc_index)).map(|arc| arc.id);
        let last_peer =
            choice.arcs.last().and_then(|arc_index| graph.arc(*arc_index)).map(|arc| arc.from);

        let targets = goal.to.iter().filter(|target| target.max_sat >= choice.sat);
        let arcs = targets.filter_map(|target| graph.arc(target.arc));
        let ids = arcs.filter(|arc| Some(arc.from) == last_peer).map(|arc| arc.id);
        let permitted = ids.chain(self.rules.substitutes.iter().copied());
        permitted.filter(|id| Some(*id) != source_id).collect()
    }

    /// Journals the result of a payment, releases what it has not used, and learns from it.
    pub(super) fn finish_payment(
        &mut self,
        payment: SentPayment,
        resolution: Resolution,
    ) -> Result<(), JournalError> {
        let SentPayment { choice, hash, fee_msat } = payment;
        let may_be_paid = matches!(
            resolution,
            Resolution::Settled(_) | Resolution::Stuck { may_be_paid: true, .. }
        );
        self.may_be_held |= matches!(resolution, Resolution::Stuck { may_be_held: true, .. });
        let (breach, was_attempted) = match resolution {
            Resolution::Superseded { breach, was_sent } => (Some(breach), was_sent),
            _ => (None, true),
        };
        let outcome = Outcome::from(resolution);
        let mark = match outcome {
            Outcome::Paid(_) => Mark::Paid,
            Outcome::Stuck => Mark::Open,
            _ => Mark::Over,
        };

        self.in_flight_nodes.remove(&hash);
        let entry = self.journal_entry(hash, mark, fee_msat);
        if self.journal.finish(entry)? {
            self.update_stuck_routes();
        }
        if mark == Mark::Over
            && was_attempted
            && !self.rules.keep_failed
            && let Some(node) = self.node
        {
            self.deletions.push(Box::pin(delete_failed(node.payer, PaymentHash(hash))));
        }

        if !may_be_paid {
            self.spent_msat = self.spent_msat.saturating_sub(fee_msat);
        }
        // A stuck payment that may still settle keeps its amount reserved. One that can only fail
        // releases it, but still locks the balance of its source channel.
        let is_stuck = outcome == Outcome::Stuck;
        if !is_stuck || !may_be_paid {
            self.release_amount(&choice);
        }
        if is_stuck && !may_be_paid {
            let sources = self.state.goal.from.iter_mut();
            for source in sources.filter(|source| choice.arcs.first() == Some(&source.arc)) {
                source.max_sat = source.max_sat.saturating_sub(choice.sat);
            }
        }
        if mark != Mark::Paid {
            let progress = self.progress_of(&choice);
            progress.sat = progress.sat.saturating_sub(choice.sat);
        }

        match breach {
            Some(breach) => self.note_superseded(&choice, breach),
            None => self.learn(&choice, &outcome),
        }
        self.update_staleness(&choice, &outcome);
        if was_attempted {
            self.record_attempt(choice, fee_msat, outcome, Some(hash));
        }
        Ok(())
    }

    fn journal_entry(&self, hash: [u8; 32], mark: Mark, fee_msat: u64) -> Entry {
        Entry { hash: hex(&hash), mark, at_s: self.now_s(), fee_msat }
    }

    fn record_attempt(
        &mut self,
        choice: Choice,
        fee_msat: u64,
        outcome: Outcome,
        hash: Option<[u8; 32]>,
    ) {
        let elapsed_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        // A dry run's output must not depend on the machine's speed.
        let at_ms = if hash.is_some() { elapsed_ms } else { 0 };
        let Choice { arcs, sat, .. } = choice;
        let attempt = PaymentAttempt { arcs, sat, fee_msat, outcome, hash, at_ms };
        (self.on_attempt)(&self.state.graph, &attempt);
        self.attempts.push(attempt);
        self.is_search_current = false;
    }

    fn progress_of(&mut self, choice: &Choice) -> &mut TargetProgress {
        let target = choice.arcs.last().copied().unwrap_or(0);
        self.progress.entry(target).or_default()
    }

    fn add_progress(&mut self, choice: &Choice) {
        let progress = self.progress_of(choice);
        progress.attempts = progress.attempts.saturating_add(1);
        progress.sat = progress.sat.saturating_add(choice.sat);
    }

    /// Deducts a payment from the amounts that remain to be moved, and marks it as in flight.
    fn reserve_amount(&mut self, choice: &Choice) {
        self.change_remaining(choice, u64::saturating_sub);
        for arc_index in &choice.arcs {
            let sat = self.in_flight_sat.entry(*arc_index).or_default();
            *sat = sat.saturating_add(choice.sat);
        }
    }

    fn release_amount(&mut self, choice: &Choice) {
        self.change_remaining(choice, u64::saturating_add);
        for arc_index in &choice.arcs {
            let sat = self.in_flight_sat.entry(*arc_index).or_default();
            *sat = sat.saturating_sub(choice.sat);
        }
    }

    /// Applies a payment's amount to the remainders of its source, its target and the whole run.
    fn change_remaining(&mut self, choice: &Choice, change: fn(u64, u64) -> u64) {
        let goal = &mut self.state.goal;
        let ends = goal.from.iter_mut().chain(&mut goal.to);
        for end in ends.filter(|end| choice.arcs.contains(&end.arc)) {
            end.max_sat = change(end.max_sat, choice.sat);
        }
        goal.max_sat = change(goal.max_sat, choice.sat);
    }
}
