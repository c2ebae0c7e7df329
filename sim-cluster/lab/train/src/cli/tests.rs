//! The command line end to end, on searches of a few generations.

use super::*;
use debal_learn::model::ModelFile;

fn learn(words: &str) -> (u8, String, String) {
    let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let code = run(&words, &mut out, &mut err);
    (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
}

#[test]
fn a_stopped_training_resumed_is_the_same_training() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    let base = "--json train --what forecast --profile ci --seed 3";
    let (whole, kept) = (at("whole.model"), at("kept.json"));
    assert_eq!(learn(&format!("{base} --generations 4 --out {whole}")).0, 0);
    let half = format!("{base} --generations 4 --out {} --checkpoint {kept}", at("half.model"));
    assert_eq!(learn(&half).0, 0);
    // The checkpoint holds all four generations: going on adds none.
    assert_eq!(learn(&format!("{half} --resume")).0, 0);
    let bytes = |name: &str| std::fs::read(at(name)).unwrap();
    assert_eq!(bytes("whole.model"), bytes("half.model"));
    let exported = at("exported.model");
    assert_eq!(learn(&format!("export --checkpoint {kept} --out {exported}")).0, 0);
    assert_eq!(bytes("whole.model"), bytes("exported.model"));
    let beside = std::fs::read_to_string(at("whole.toml")).unwrap();
    assert!(beside.contains("seed = 3") && beside.contains("--profile ci"), "{beside}");
    // A search for something else is refused by name.
    let wrong = format!("train --what policy --out {exported} --checkpoint {kept} --resume");
    let (code, _, err) = learn(&wrong);
    assert_eq!(code, 3);
    assert!(err.contains("a checkpoint of forecast"), "{err}");
}

#[test]
fn the_balance_model_learns_and_the_shipped_one_beats_any_fixed_histogram() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("b.model").display().to_string();
    let json = |words: &str| serde_json::from_str::<Value>(&learn(words).1).unwrap();
    let said = json(&format!("--json train --what balances --generations 40 --out {out}"));
    assert_eq!(said["learned"], true, "{said}");
    assert_eq!(learn(&format!("evaluate --what balances --seeds 1 --model {out}")).0, 0);
    let shipped = debal_learn::arcs::balances::BalanceModel::shipped().unwrap();
    let [learned, fixed] = crate::arcs::balances::evaluate(&shipped, 0).unwrap();
    assert!(learned < fixed - 0.1, "{learned} {fixed}");
}

#[test]
fn the_policy_of_needs_learns_repeatably_and_the_shipped_one_earns_more_than_never() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    let json = |words: &str| serde_json::from_str::<Value>(&learn(words).1).unwrap();
    let (out, again, kept) = (at("a.model"), at("b.model"), at("kept.json"));
    let said = json(&format!("--json train --what needs --profile ci --out {out}"));
    assert_eq!(said["learned"], true, "{said}");
    learn(&format!("train --what needs --profile ci --out {again} --checkpoint {kept}"));
    assert_eq!(learn(&format!("export --checkpoint {kept} --out {again}")).0, 0);
    let bytes = std::fs::read(out).unwrap();
    assert_eq!(bytes, std::fs::read(again).unwrap());
    assert_eq!(NeedModel::read(&bytes).unwrap().name(), "needs-1");
    let rows = &json("--json evaluate --what needs --seeds 2")["rows"];
    let net = |row: usize| rows[row]["metrics"]["net_sat"]["mean"].as_f64().unwrap();
    assert!(net(0) > 1.1 * net(1), "{rows}");
}

#[test]
fn what_cannot_be_done_is_named() {
    let (code, _, err) = learn("train --what routes --out x");
    assert_eq!((code, err.contains("rounds")), (2, true), "{err}");
    assert_eq!(learn("train").0, 2);
    assert_eq!(learn("evaluate --what balances --announced").0, 2);
    assert_eq!(learn("evaluate --what policy --announced --graph x").0, 3);
    assert_eq!(learn("evaluate --what policy --model no-such-file").0, 1);
    assert_eq!(learn("--help").0, 0);
}

#[test]
fn a_file_that_would_not_be_used_is_refused() {
    for (option, models) in [
        ("--forwards", "policy arcs balances rounds needs"),
        ("--graph", "policy forecast arcs needs"),
        ("--b3 --model", "policy"),
        ("--seeds 0 --graph", "balances rounds"),
        ("--announced --graph x --forwards", "balances"),
    ] {
        for what in models.split(' ') {
            let (code, out, err) = learn(&format!("evaluate --what {what} {option} missing"));
            assert_eq!((code, out.as_str()), (3, ""), "{what} {option}");
            assert!(err.contains(option.rsplit(' ').next().unwrap()), "{err}");
        }
    }
}

#[test]
fn a_file_that_would_give_no_figure_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let short = b"unix_ms,chan_in,chan_out,in_msat,out_msat\n1000,0,1,500,499\n";
    for (words, content, cause) in [
        ("forecast --forwards", &short[..], "36 hours"),
        ("rounds --model", POLICY, "wrong model kind"),
    ] {
        let path = directory.path().join("input");
        std::fs::write(&path, content).unwrap();
        let (code, _, err) = learn(&format!("evaluate --what {words} {}", path.display()));
        assert!(code == 3 && err.contains(cause), "{words}: {err}");
    }
}

#[test]
fn another_unused_option_gets_a_warning() {
    let resume = "train --what needs --out x --checkpoint missing --resume";
    for option in ["--local", "--rounds 3", "--seed 2"] {
        let name = option.split(' ').next().unwrap();
        let (_, _, err) = learn(&format!("{resume} {option}"));
        assert!(err.starts_with(&format!("warning: {name} has no effect")), "{err}");
    }
    assert!(!learn(resume).2.contains("warning"));
    assert!(learn("evaluate --what needs --b3 --model missing").2.contains("--b3 has no effect"));
}

#[test]
fn a_search_never_answers_with_less_than_it_began_with() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("tiny.model").display().to_string();
    let words = format!("--json train --what policy --profile ci --generations 2 --out {out}");
    let (code, text, err) = learn(&words);
    assert_eq!(code, 0, "{err}");
    let said: Value = serde_json::from_str(&text).unwrap();
    let score = |name: &str| said[name].as_f64().unwrap();
    assert!(score("score_best") >= score("score_first"), "{said}");
    assert!(ModelFile::read(&std::fs::read(&out).unwrap()).is_ok());
}

#[test]
fn rounds_are_searched_for_written_and_read_back() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("three.model").display().to_string();
    let words = format!("--json train --what rounds --rounds 3 --profile ci --out {out}");
    let (code, text, err) = learn(&words);
    assert_eq!(code, 0, "{err}");
    let said: Value = serde_json::from_str(&text).unwrap();
    assert!(said["score_best"].as_f64() >= said["score_first"].as_f64(), "{said}");
    let read = Chosen::from_bytes(&std::fs::read(&out).unwrap());
    assert!(matches!(read, Chosen::Learned { rounds: 3, .. }), "{read:?}");
}

#[test]
fn a_training_of_arcs_is_kept_and_exported_and_says_how_it_was_made() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name).display().to_string();
    let base = "--json train --what arcs --profile ci --seed 2 --generations";
    let (whole, kept) = (at("whole.model"), at("kept.json"));
    let (code, text, err) = learn(&format!("{base} 40 --out {whole} --checkpoint {kept}"));
    assert_eq!(code, 0, "{err}");
    let said: Value = serde_json::from_str(&text).unwrap();
    assert!(said["loss_best"].as_f64() < said["loss_first"].as_f64(), "{said}");
    let exported = at("exported.model");
    assert_eq!(learn(&format!("export --checkpoint {kept} --out {exported}")).0, 0);
    let bytes = |name: &str| std::fs::read(at(name)).unwrap();
    assert_eq!(bytes("whole.model"), bytes("exported.model"));
    let beside = std::fs::read_to_string(at("whole.toml")).unwrap();
    assert!(beside.contains("seed = 2") && beside.contains("loss_best"), "{beside}");
    // The ablation's checkpoint is another training.
    let wrong = format!("{base} 40 --local --out {exported} --checkpoint {kept} --resume");
    assert_eq!(learn(&wrong).0, 3);
}

#[test]
fn the_demand_model_trains_and_the_shipped_one_beats_the_counts() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("demand.model").display().to_string();
    assert_eq!(learn(&format!("train --what demand --generations 12 --out {out}")).0, 0);
    assert_eq!(learn(&format!("evaluate --what demand --seeds 1 --model {out}")).0, 0);

    let shipped = debal_learn::gnn::demand::DemandGnn::shipped().unwrap();
    let scores = crate::arcs::demand::evaluate(&shipped, 0.3, 0).unwrap();
    assert!(scores.gnn < scores.counts && scores.counts < scores.uniform, "{scores:?}");
}
