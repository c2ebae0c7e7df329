//! The command line end to end, on searches of a few generations.

use super::*;
use debal_learn::model::ModelFile;

/// Runs `debal learn`, and returns its exit code, standard output and standard error.
fn learn(args: &str) -> (u8, String, String) {
    let args: Vec<String> = args.split_whitespace().map(str::to_owned).collect();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let code = run(&args, &mut out, &mut err);
    (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
}

#[test]
fn resuming_or_exporting_a_checkpoint_gives_the_same_model() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let base = "--json train --what needs --profile ci --seed 3";
    let whole = path("whole.model");
    let checkpoint = path("kept.json");
    assert_eq!(learn(&format!("{base} --generations 4 --out {whole}")).0, 0);

    let half =
        format!("{base} --generations 4 --out {} --checkpoint {checkpoint}", path("half.model"));
    assert_eq!(learn(&half).0, 0);
    // The checkpoint holds all four generations, so resuming adds none.
    assert_eq!(learn(&format!("{half} --resume")).0, 0);
    let bytes = |name: &str| std::fs::read(path(name)).unwrap();
    assert_eq!(bytes("whole.model"), bytes("half.model"));

    let exported = path("exported.model");
    assert_eq!(learn(&format!("export --checkpoint {checkpoint} --out {exported}")).0, 0);
    assert_eq!(bytes("whole.model"), bytes("exported.model"));

    let record = std::fs::read_to_string(path("whole.toml")).unwrap();
    assert!(record.contains("seed = 3") && record.contains("--profile ci"), "{record}");
}

#[test]
fn the_balance_model_learns_and_the_shipped_one_beats_any_fixed_histogram() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("b.model").display().to_string();
    let json = |args: &str| serde_json::from_str::<Value>(&learn(args).1).unwrap();
    let output = json(&format!("--json train --what balances --generations 40 --out {out}"));
    assert_eq!(output["learned"], true, "{output}");
    assert_eq!(learn(&format!("evaluate --what balances --seeds 1 --model {out}")).0, 0);

    let shipped = debal_learn::gnn::balances::BalanceModel::shipped().unwrap();
    let [learned, fixed] = crate::train::arcs::balances::evaluate(&shipped, 0).unwrap();
    assert!(learned < fixed - 0.1, "{learned} {fixed}");
}

#[test]
fn the_needs_policy_learns_repeatably_and_the_shipped_one_beats_not_rebalancing() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let json = |args: &str| serde_json::from_str::<Value>(&learn(args).1).unwrap();
    let out = path("a.model");
    let again = path("b.model");
    let checkpoint = path("kept.json");
    let output = json(&format!("--json train --what needs --profile ci --out {out}"));
    assert_eq!(output["learned"], true, "{output}");

    learn(&format!("train --what needs --profile ci --out {again} --checkpoint {checkpoint}"));
    assert_eq!(learn(&format!("export --checkpoint {checkpoint} --out {again}")).0, 0);
    let bytes = std::fs::read(out).unwrap();
    assert_eq!(bytes, std::fs::read(again).unwrap());
    assert_eq!(NeedModel::read(&bytes).unwrap().name(), "needs-1");

    let rows = &json("--json evaluate --what needs --seeds 2")["rows"];
    let net = |row: usize| rows[row]["metrics"]["net_sat"]["mean"].as_f64().unwrap();
    assert!(net(0) > 1.1 * net(1), "{rows}");
}

#[test]
fn invalid_commands_have_the_documented_exit_codes() {
    let (code, _, err) = learn("train --what routes --out x");
    assert_eq!((code, err.contains("needs")), (2, true), "{err}");
    assert_eq!(learn("train").0, 2);
    assert_eq!(learn("evaluate --what balances --announced").0, 2);
    assert_eq!(learn("evaluate --what needs --announced --graph x").0, 3);
    assert_eq!(learn("evaluate --what needs --model no-such-file").0, 1);
    assert_eq!(learn("--help").0, 0);
}

#[test]
fn a_file_that_would_not_be_used_is_refused() {
    for (option, models) in [("--graph", "needs demand"), ("--seeds 0 --graph", "balances")] {
        for what in models.split(' ') {
            let (code, out, err) = learn(&format!("evaluate --what {what} {option} missing"));
            assert_eq!((code, out.as_str()), (3, ""), "{what} {option}");
            assert!(err.contains(option.rsplit(' ').next().unwrap()), "{err}");
        }
    }
}

#[test]
fn a_model_of_another_kind_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("needs.model");
    std::fs::write(&path, debal_learn::needs::MODEL).unwrap();

    let (code, _, err) = learn(&format!("evaluate --what demand --model {}", path.display()));
    assert!(code == 3 && err.contains("wrong model kind"), "{err}");
}

#[test]
fn another_unused_option_gets_a_warning() {
    let resume = "train --what needs --out x --checkpoint missing --resume";
    let (_, _, err) = learn(&format!("{resume} --seed 2"));
    assert!(err.starts_with("warning: --seed has no effect"), "{err}");
    assert!(!learn(resume).2.contains("warning"));
}

#[test]
fn the_best_score_is_never_below_the_initial_one() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("tiny.model").display().to_string();
    let args = format!("--json train --what needs --profile ci --generations 2 --out {out}");
    let (code, text, err) = learn(&args);
    assert_eq!(code, 0, "{err}");

    let output: Value = serde_json::from_str(&text).unwrap();
    let score = |name: &str| output[name].as_f64().unwrap();
    assert!(score("score_best") >= score("score_first"), "{output}");
    assert!(ModelFile::read(&std::fs::read(&out).unwrap()).is_ok());
}

#[test]
fn the_demand_model_learns_a_trace_and_says_when_it_does_not_win() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("own.model").display().to_string();
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../data");
    let files = format!("--what demand --graph {data}/channels.csv --trace {data}/payments.csv");

    let (code, text, err) = learn(&format!("--json train {files} --generations 60 --out {out}"));
    assert_eq!(code, 0, "{err}");
    let trained: Value = serde_json::from_str(&text).unwrap();
    let shipped = &trained["comparisons"][0];
    assert!(shipped["rival"] == "the shipped model" && shipped["beats"] == true, "{trained}");

    let (_, text, _) = learn(&format!("--json evaluate {files} --model {out}"));
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["rows"], trained["rows"]);

    // Without a step, the model is the shipped one.
    let (_, text, _) = learn(&format!("train {files} --generations 0 --out {out}"));
    assert!(text.contains("does not beat the shipped model: +0.000"), "{text}");
    assert_eq!(learn(&format!("train {} --out {out}", files.replace("demand", "needs"))).0, 3);
}

#[test]
fn the_demand_model_trains_and_the_shipped_one_beats_the_counts() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("demand.model").display().to_string();
    assert_eq!(learn(&format!("train --what demand --generations 12 --out {out}")).0, 0);
    assert_eq!(learn(&format!("evaluate --what demand --seeds 1 --model {out}")).0, 0);

    let shipped = debal_learn::gnn::demand::DemandGnn::shipped().unwrap();
    let scores = crate::train::arcs::demand::evaluate(&shipped, 0.3, 0).unwrap();
    assert!(scores.gnn < scores.counts && scores.counts < scores.uniform, "{scores:?}");
}
