//! `debal fees report` and `status` show the age of their figures.

use debal_fees_manager::history::FeeHistory;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

struct Printed {
    out: String,
    err: String,
}

fn run(history: &Path, words: &[&str]) -> Printed {
    let words = words.iter().copied().chain(["--history", history.to_str().unwrap()]);
    let args: Vec<String> = words.map(str::to_owned).collect();
    let mut out = Vec::new();
    let mut err = Vec::new();
    assert_eq!(debal_fees_manager::cli::run(&args, &mut out, &mut err), 0);
    Printed { out: String::from_utf8(out).unwrap(), err: String::from_utf8(err).unwrap() }
}

#[test]
fn every_form_of_the_report_shows_the_age_of_the_last_run() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("fees.db");
    let history = FeeHistory::open(&path).unwrap();
    assert!(run(&path, &["report"]).out.contains("no run has read the node yet"));

    // The hourly snapshot is older than the last run, and a dry run stores no forwards.
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
    let run_s = now_s - 10 * 60;
    history.store_state(now_s - 50 * 60, "{}").unwrap();
    history.begin_run(run_s, "digest", false).unwrap();
    history.begin_run(now_s, "digest", true).unwrap();

    let age = "the last run, 10 min ago";
    let file = directory.path().join("report.csv");
    for words in [&["report"][..], &["report", "--output", file.to_str().unwrap()], &["status"]] {
        let text = run(&path, words).out;
        assert!(text.contains(age), "{text}");
    }

    let csv = run(&path, &["report", "--format", "csv"]);
    assert!(csv.err.contains(age) && csv.out.lines().count() == 1, "{}{}", csv.out, csv.err);

    let json = run(&path, &["report", "--json"]).out;
    assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap()["read_unix_s"], run_s);
}
