//! The oracle's rules for all that the agent shows: its status, the dashboard's answers, the
//! metrics and the exports.

use super::machine::Machine;
use super::oracle::{Oracle, Violation};
use super::safeguards::BUDGET_SAT;
use super::world::{DAY_S, HOUR_S, Kind, World, scid};
use debal::daemon::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn rows(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// The texts in which the status tells the operator of a problem.
pub fn complaints(machine: &Machine) -> Vec<String> {
    let status = machine.status();
    let problems = [&status["trouble"], &status["unhealthy"]].into_iter();
    let problems = problems.chain(rows(&status["warnings"])).filter_map(Value::as_str);
    let items = rows(&status["todo"]).map(|item| format!("{}: {}", item["title"], item["detail"]));
    problems.map(str::to_owned).chain(items).collect()
}

/// The dashboard's list of fee changes, the newest first. A stopped agent has none.
pub fn fee_changes(machine: &Machine) -> Vec<Value> {
    if !machine.agent.is_started() {
        return Vec::new();
    }
    let answer = machine.query(json!({ "op": "fee_changes" }));
    rows(&answer["changes"]).cloned().collect()
}

/// The index of a fee change's channel.
pub fn channel_of(change: &Value, world: &World) -> usize {
    world.index_of(change["channel"].as_str().unwrap().parse::<ChannelId>().unwrap().0)
}

/// The ids of the fee changes that the agent attributes to another tool.
pub fn foreign_changes(machine: &Machine) -> BTreeSet<i64> {
    let foreign = fee_changes(machine).into_iter().filter(|change| change["origin"] == "foreign");
    foreign.map(|change| change["id"].as_i64().unwrap()).collect()
}

impl Oracle {
    /// The checks of an idle agent.
    pub fn check_views(&mut self, machine: &Machine) {
        self.check_channels(machine, "after a pass");
        self.check_budget(machine);

        let money = machine.query(json!({ "op": "money", "days": 365 }));
        let world = &machine.world;
        let expected = [Kind::Forward, Kind::AgentRebalance].map(|kind| world.fees_msat(kind, 0));
        let shown = [&money["earned_msat"], &money["spent_msat"]];
        if json!(shown) != json!(expected) {
            let text = format!("the dashboard has {} msat, not {expected:?}", json!(shown));
            self.report_once(Violation::WrongBooks, &text);
        }
    }

    /// The status and the metrics must have the node's channels, with their balances and rates.
    pub fn check_channels(&mut self, machine: &Machine, moment: &str) {
        let status = machine.status();
        let metrics = machine.agent.metrics();
        let shown: Vec<&Value> =
            rows(&status["channels"]).filter(|it| it["closing"] != true).collect();
        let mut faults = Vec::new();
        if shown.len() != machine.world.working_channels().count() {
            faults.push(format!("{} channels are listed", shown.len()));
        }

        for (index, channel) in machine.world.working_channels() {
            let names = [Some(channel.id), channel.alias].map(|id| id.map(scid));
            let is_own = |row: &&&Value| names.iter().flatten().any(|name| row["channel"] == *name);
            let Some(row) = shown.iter().find(is_own) else {
                faults.push(format!("channel {index} is missing"));
                continue;
            };

            let series = format!("debal_channel_local_msat{{scid={}}} ", row["channel"]);
            let metric = metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok());
            // The agent counts whole sat.
            let local_msat = channel.local_msat / 1_000 * 1_000;
            for (name, shown, expected) in [
                ("fee_ppm", row["fee_ppm"].as_u64(), channel.fee_ppm),
                ("local_msat", row["local_msat"].as_u64(), local_msat),
                ("the metric", metric, local_msat),
            ] {
                if shown != Some(expected) {
                    faults.push(format!("channel {index}: {name} is {shown:?}, not {expected}"));
                }
            }
        }
        if !faults.is_empty() {
            self.report(Violation::WrongStatus, &format!("{moment}: {}", faults.join("; ")));
        }
    }

    /// The budget must count each of the day's payments once.
    fn check_budget(&mut self, machine: &Machine) {
        let world = &machine.world;
        // A payment is dated when the test sees it, and an interrupted one when the agent does.
        let [latest_s, mut earliest_s] =
            [DAY_S - HOUR_S / 2, DAY_S + HOUR_S / 2].map(|age_s| world.now_s - age_s);
        if self.full_disk_s.contains(&earliest_s) {
            earliest_s = self.full_disk_s.start;
        }
        let [least_msat, most_msat] =
            [latest_s, earliest_s].map(|since_s| world.fees_msat(Kind::AgentRebalance, since_s));
        let is_cautious = world.now_s < self.precaution_until_s;
        let most_msat = if is_cautious { most_msat.max(1_000 * BUDGET_SAT) } else { most_msat };

        let shown_msat = machine.status()["fees_day_msat"].as_u64().unwrap();
        if !(least_msat..=most_msat).contains(&shown_msat) {
            let text = format!("{shown_msat} msat count today, not {least_msat} to {most_msat}");
            self.report_once(Violation::WrongBudget, &text);
        }
    }

    /// Only DEBAL has changed fees since the node was as `before`, when the agent knew of the
    /// foreign changes `earlier`. It may still discover one that had led to that state.
    pub fn check_blame(&mut self, machine: &Machine, before: &World, earlier: &BTreeSet<i64>) {
        for change in fee_changes(machine).iter().filter(|change| change["origin"] == "foreign") {
            let old = &before.channels[channel_of(change, before)];
            let is_new = !earlier.contains(&change["id"].as_i64().unwrap());
            if is_new && change["new"]["fee_ppm"] != old.fee_ppm {
                self.report(Violation::FalseBlame, &format!("no other tool has made {change}"));
            }
        }
    }

    /// `debal cycles` must list each payment once. It joins the parts of one rebalance.
    pub fn check_rebalances_listed(&mut self, machine: &Machine) {
        let listed = machine.export("cycles --days 1000");
        let listed_msat: i64 = rows(&listed).map(|row| row["net_msat"].as_i64().unwrap()).sum();
        let paid_msat = machine.world.fees_msat(Kind::AgentRebalance, 0);

        let missing_msat = paid_msat.cast_signed() + listed_msat;
        if missing_msat != 0 {
            let text = format!("`cycles` lacks fees of {missing_msat} msat");
            self.report_once(Violation::WrongHistory, &text);
        }
    }

    pub fn check_exports(&mut self, machine: &Machine) {
        self.check_rebalances_listed(machine);
        let world = &machine.world;
        let fees_msat = |kinds: &[Kind]| -> Vec<u64> {
            let flows = world.flows.iter().filter(|flow| kinds.contains(&flow.kind));
            flows.map(|flow| flow.fee_msat).collect()
        };

        let forwards = machine.export("forwards --days 1000");
        let listed = rows(&forwards).map(|row| row["net_msat"].as_u64().unwrap());
        self.compare_lists("forwards", listed.collect(), fees_msat(&[Kind::Forward]));

        let statement = machine.export("statement --days 1000");
        for (name, kinds) in [
            ("forward", &[Kind::Forward][..]),
            ("rebalance", &[Kind::AgentRebalance, Kind::OtherRebalance]),
        ] {
            let entries = rows(&statement).filter(|row| row["kind"] == name);
            let listed = entries.map(|row| row["amount_msat"].as_i64().unwrap().unsigned_abs());
            self.compare_lists(&format!("statement ({name})"), listed.collect(), fees_msat(kinds));
        }
    }

    fn compare_lists(&mut self, command: &str, mut listed_msat: Vec<u64>, paid_msat: Vec<u64>) {
        let mut missing_msat = Vec::new();
        for msat in paid_msat {
            match listed_msat.iter().position(|other| *other == msat) {
                Some(index) => _ = listed_msat.swap_remove(index),
                None => missing_msat.push(msat),
            }
        }

        // A fee of nothing needs no entry.
        missing_msat.retain(|msat| *msat > 0);
        listed_msat.retain(|msat| *msat > 0);
        if !missing_msat.is_empty() || !listed_msat.is_empty() {
            let text =
                format!("`{command}` lacks the fees {missing_msat:?}, and adds {listed_msat:?}");
            self.report_once(Violation::WrongHistory, &text);
        }
    }
}
