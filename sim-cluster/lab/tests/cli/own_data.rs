//! B12 with a user's network, payments, settings and forecasts, and its result files.

use serde_json::Value;
use std::process::Output;
use tempfile::TempDir;

const CHANNELS: &str = include_str!("../../../data/channels.csv");
const PAYMENTS: &str = include_str!("../../../data/payments.csv");
/// The first four epochs of the shipped example.
const EXAMPLE: &str = "--topology channels.csv --trace payments.csv --epochs 4 --no-rivals";

/// A directory with the example files, in which the commands run.
struct Study(TempDir);

impl Study {
    fn new() -> Self {
        let study = Self(tempfile::tempdir().unwrap());
        study.write("channels.csv", CHANNELS);
        study.write("payments.csv", PAYMENTS);
        study
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.0.path().join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn bench(&self, words: &str) -> Output {
        let mut command =
            debal_test_support::command(env!("CARGO_BIN_EXE_debal-lab"), self.0.path());
        command.current_dir(self.0.path()).arg("bench").args(words.split_whitespace());
        command.output().unwrap()
    }

    /// Runs B12 on one seed, and returns its report.
    fn b12(&self, options: &str) -> Value {
        let output = self.bench(&format!("b12 --seeds 1 --json {options}"));
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

fn mean(report: &Value, name: &str, metric: &str) -> f64 {
    super::mean(report, "traffic", name, metric)
}

#[test]
fn the_balances_members_and_payments_are_those_of_the_files() {
    let study = Study::new();
    let header = "node1,node2,capacity_sat,balance1_sat,fee1_ppm,member1,member2";
    study.write("payments.csv", "sender,recipient,amount_sat\na,c,100000\na,c,100000\na,c,100000");

    // The member b earns 100 sat for each payment that its balance can forward.
    for (balance_sat, failed_htlcs, income_sat) in
        [(150_000, 200.0 / 3.0, 100.0), (900_000, 0.0, 300.0)]
    {
        let rows = format!("a,b,1000000,900000,0,no,yes\nb,c,1000000,{balance_sat},1000,yes,yes");
        study.write("channels.csv", format!("{header}\n{rows}"));
        let report =
            study.b12("--topology channels.csv --trace payments.csv --senders fixed --arms off");

        assert_eq!(mean(&report, "no rebalancing", "failed_htlcs"), failed_htlcs);
        assert_eq!(mean(&report, "no rebalancing", "members_income_sat"), income_sat);
        assert_eq!([&report["start"], &report["members"]], ["given", "given"]);
    }
}

#[test]
fn a_piece_of_a_graph_keeps_its_balances_unless_start_is_given() {
    let study = Study::new();
    let triangle = "node1,node2,capacity_sat,balance1_sat\na,b,4000000,2000000\n\
                    b,c,4000000,2000000\nc,a,4000000,2000000";
    study.write("even.csv", triangle);
    let depleted = |options: &str| {
        let report =
            study.b12(&format!("--graph even.csv --nodes 3 --demands none --arms off {options}"));
        super::mean(&report, "pieces", "no rebalancing", "below_theta")
    };

    assert_eq!([depleted(""), depleted("--start depleted")], [0.0, 1.0]);
}

#[test]
fn the_settings_and_models_reach_the_members() {
    let study = Study::new();
    let htlcs = |options: &str| {
        mean(&study.b12(&format!("{EXAMPLE} --arms together {options}")), "DEBAL", "htlcs")
    };
    assert!(htlcs("") > 0.0);
    assert_eq!(htlcs("--set rebalancing.min_payment_sat=100000000"), 0.0);

    let limits = study.b12(&format!("{EXAMPLE} --set policy.announce_limits=true"));
    assert_eq!(mean(&limits, "no rebalancing", "updates_per_day"), 0.0);
    for name in ["lone agents", "DEBAL"] {
        assert!(mean(&limits, name, "updates_per_day") > 0.0, "{name}");
    }

    study.write("demand.model", debal_learn::gnn::demand::MODEL);
    let shared = "--set group.share_demand=true";
    assert_eq!(htlcs(&format!("{shared} --set group.demand_model=demand.model")), htlcs(shared));
}

#[test]
fn what_cannot_be_honoured_is_refused_by_name() {
    let study = Study::new();
    study.write("table.csv", "from,to,forwards\namber,birch,1");
    for (options, name) in [
        ("--backend lnd", "--backend"),
        ("--fault heal@1", "--fault"),
        ("--slowdown 2", "--slowdown"),
        ("--keep", "--keep"),
        ("--set fees.auto_rollback=false", "fees.auto_rollback"),
        ("--set group.demand_model=missing", "group.demand_model"),
        ("--set policy.announce_limits=true --senders fixed", "policy.announce_limits"),
        ("--arms shuffled", "--forecasts"),
        ("--goal earnings --forecasts table.csv", "--goal balance"),
        ("--demands triples", "--trace"),
        ("--cut walk", "--cut"),
        ("--csv payments.csv", "is an input"),
    ] {
        let output = study.bench(&format!("b12 {EXAMPLE} {options}"));
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(2) && errors.contains(name), "{options}: {errors}");
    }
    assert_eq!(study.bench("--needs-model missing b12").status.code(), Some(2));
    assert_eq!(study.bench("b12 --trace missing.csv").status.code(), Some(3));
}

#[test]
fn an_outside_table_replaces_the_forecast() {
    let study = Study::new();
    study.b12(&format!("{EXAMPLE} --arms off --save-demand future.csv"));
    let future = study.read("future.csv");
    assert_eq!(future.lines().count(), 1 + 4 * 18, "{future}");

    let arms =
        |file: &str| study.b12(&format!("{EXAMPLE} --arms uniform,shuffled --forecasts {file}"));
    let results =
        |report: &Value, name| ["htlcs", "members_income_sat"].map(|key| mean(report, name, key));
    let report = arms("future.csv");
    assert_ne!(results(&report, "DEBAL, table"), results(&report, "DEBAL, shuffled table"));

    // A direction without a row gets the mean, so one row says nothing.
    study.write("even.csv", "from,to,forwards\namber,birch,0.3");
    let report = arms("even.csv");
    assert_eq!(results(&report, "DEBAL, table"), results(&report, "DEBAL, no forecast"));

    study.write("other.csv", "from,to,forwards\namber,nobody,1");
    assert_eq!(study.bench(&format!("b12 {EXAMPLE} --forecasts other.csv")).status.code(), Some(3));
}

#[test]
fn the_csv_has_a_row_for_each_seed_arm_and_measure() {
    let study = Study::new();
    let output =
        study.bench(&format!("b12 {EXAMPLE} --seed 7 --seeds 2 --csv r.csv --svg plots --json"));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let digest = report["provenance"]["inputs"][1]["sha256"].as_str().unwrap();

    let csv = study.read("r.csv");
    let rows = debal_text::rows(&csv).unwrap();
    for method in report["traffic"][0]["methods"].as_array().unwrap() {
        let own = rows
            .iter()
            .filter(|row| method["name"] == row.cell(4) && row.cell(5) == "failed_htlcs");
        let values: Vec<(&str, f64)> =
            own.map(|row| (row.cell(8), row.cell(9).parse().unwrap())).collect();
        let by_seed = |index: usize| method["failed_htlcs"]["by_seed"][index].as_f64().unwrap();

        assert_eq!(values.iter().map(|(seed, _)| *seed).collect::<Vec<_>>(), ["7", "8"]);
        assert!((values[1].1 - by_seed(1)).abs() < 1e-9, "{csv}");
    }
    assert!(
        rows[1].cell(12).contains(digest) && rows[1].cell(11).starts_with("debal-lab bench b12")
    );
    assert!(study.read("plots/b12-failed_htlcs.svg").contains(digest));
}
