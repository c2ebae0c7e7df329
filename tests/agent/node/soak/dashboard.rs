//! The operator's actions in the dashboard, sent as its server sends them.

use super::operator::{LIMIT, Operator};
use super::oracle::Violation;
use super::safeguards::{NEVER_TARGET, new_fees, payments};
use super::steps::{Mishap, Rules, Step};
use super::views::{channel_of, fee_changes};
use super::world::{World, scid};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The words with which an error admits that the node may have changed.
const ADMISSIONS: [&str; 2] = ["(unknown)", "may not have been"];

fn with_password(action: Value) -> Value {
    json!({ "op": "administer", "action": action, "has_password": true })
}

impl Operator {
    /// Sends a request, and moves the clock until it is answered.
    fn ask(&mut self, mut request: Value) -> Value {
        self.note(&format!("dashboard: {request}"));
        request["id"] = 1.into();
        let client = debal_web::ControlClient::new(self.machine.agent.path("control.sock"));
        let call = async move { client.call_json::<Value>(request, LIMIT).await };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let answer = std::thread::spawn(move || runtime.block_on(call));

        self.tick_until(None, || answer.is_finished());
        let answer = answer.join().unwrap();
        answer.unwrap_or_else(|error| {
            self.note(&format!("it fails: {error}"));
            json!({ "error": error.to_string() })
        })
    }

    /// Sends the request of a step, with its incident.
    fn act(&mut self, step: &Step, request: Value) -> Value {
        let before = self.machine.world.clone();
        self.arm(step);
        let answer = self.ask(request);

        // A killed agent gives no answer, and one in `act` mode may change the node by itself.
        let is_alone = self.is_paused || step.mode != "act";
        let after = &self.machine.world;
        let has_changed = new_fees(&before, after) > 0 || payments(&before) != payments(after);
        if let Some(error) = answer["error"].as_str()
            && (self.machine.agent.is_started() && is_alone && has_changed)
            && !ADMISSIONS.iter().any(|words| error.contains(words))
        {
            self.oracle.report(Violation::RefusalChangedNode, error);
        }

        if self.struck.is_none() {
            self.check_views_at_once(&before);
        }
        answer
    }

    /// The status must show an action's changes without waiting for a pass.
    pub fn check_views_at_once(&mut self, before: &World) {
        let world = &self.machine.world;
        let has_changed = new_fees(before, world) > 0 || payments(before) != payments(world);
        if has_changed && !self.machine.is_paying() {
            self.oracle.check_channels(&self.machine, "right after the action");
        }
    }

    fn rebalance_request(&self) -> Value {
        let channels = self.machine.world.working_channels();
        let targets = channels.filter(|(_, channel)| channel.peer != NEVER_TARGET);
        let (_, target) = targets.min_by_key(|(_, channel)| channel.local_msat).unwrap();
        with_password(json!({
            "op": "run_rebalance", "from": null, "to": scid(target.id), "amount_sat": 300_000,
            "max_ppm": 1_000, "dry_run": false,
        }))
    }

    pub fn rebalance_in_dashboard(&mut self, step: &Step) {
        self.act(step, self.rebalance_request());
    }

    /// The agent must begin a rebalance, although that may find no route or no budget.
    pub fn expect_manual_rebalance(&mut self) {
        let answer = self.ask(self.rebalance_request());
        if !answer["error"].is_null() {
            self.oracle.report(Violation::HealthyWorkRefused, &answer.to_string());
        }
    }

    pub fn set_fee(&mut self, step: &Step) {
        let fee_ppm = step.fee_ppm();
        // Most channels stay with the rules.
        let (index, channel) =
            self.machine.world.working_channels().nth(step.number as usize % 2).unwrap();
        let action = json!({
            "op": "set_fee", "channel": scid(channel.id), "fee_ppm": fee_ppm, "base_fee_msat": 0,
        });
        let answer = self.act(step, with_password(action));

        let is_refused = self.struck.as_ref().is_some_and(|it| it.mishap == Mishap::NodeRefuses);
        if answer["error"].is_null() {
            self.hand_fees.insert(index, fee_ppm);
        } else if self.struck.is_none() {
            self.oracle.report(Violation::HealthyWorkRefused, &answer.to_string());
        } else if !is_refused || self.machine.world.channels[index].fee_ppm == fee_ppm {
            // The result is uncertain, so the operator gives the channel back to the rules.
            self.hand_fees.remove(&index);
            self.end_incident();
            self.release_fee(index);
        }
    }

    pub fn release_fee(&mut self, index: usize) {
        let channel = scid(self.machine.world.channels[index].id);
        let answer = self.ask(with_password(json!({ "op": "release_fee", "channel": channel })));
        if !answer["error"].is_null() {
            self.oracle.report(Violation::HealthyWorkRefused, &answer.to_string());
        }
    }

    pub fn revert_fee(&mut self, step: &Step) {
        let world = &self.machine.world;
        let index_of = |change: &Value| channel_of(change, world);
        let is_in_force = |change: &Value| {
            let index = index_of(change);
            let is_own = change["origin"] == "rules" || change["origin"] == "learning";
            is_own
                && change["old"].is_object()
                && world.working_channels().any(|(other, _)| other == index)
                && change["new"]["fee_ppm"] == world.channels[index].fee_ppm
        };
        let changes = fee_changes(&self.machine);
        let mut seen = BTreeSet::new();
        let newest = changes.iter().find(|it| seen.insert(index_of(it)) && is_in_force(it));
        let Some(change) = newest else { return self.note("there is no change to revert") };
        let index = index_of(change);

        let is_by_hand = self.hand_fees.contains_key(&index);
        let request = if is_by_hand {
            with_password(json!({ "op": "revert_held_fee", "id": change["id"] }))
        } else {
            json!({ "op": "roll_back_fee", "which": change["id"] })
        };
        let answer = self.act(step, request);

        let fee_ppm = self.machine.world.channels[index].fee_ppm;
        if is_by_hand {
            self.hand_fees.insert(index, fee_ppm);
        }
        if answer["error"].is_null() && change["old"]["fee_ppm"] != fee_ppm {
            self.oracle.report(Violation::WrongAnswer, &format!("{answer}, at {fee_ppm} ppm"));
        } else if !answer["error"].is_null() && self.struck.is_none() {
            self.oracle.report(Violation::HealthyWorkRefused, &answer.to_string());
        }
    }

    pub fn preview(&mut self) {
        self.set_paused(true);
        self.configure("act", Rules::Learned);
        self.finish_interval();
        let action = json!({ "op": "preview_fees", "source": "learned-fees.conf" });
        let preview = self.ask(with_password(action));

        let before = self.machine.world.clone();
        self.request_pause(false);
        // A pass sends its fees at once, and no payment can end while the clock stands still.
        self.machine.tick(0);
        self.oracle.check_dashboard_preview(&preview, &before, &self.machine.world);
    }
}
