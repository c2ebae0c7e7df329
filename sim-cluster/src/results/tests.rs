//! The files of a small report.

use super::*;

fn section() -> Section {
    let row = |method: &str, values: [f64; 2]| Row {
        method: method.to_owned(),
        metrics: vec![
            ("failed_htlcs".to_owned(), Measured::of(values.to_vec())),
            ("worst".to_owned(), Measured { mean: 9.0, ci95: 0.0, by_seed: Vec::new() }),
        ],
        seeds: vec![7, 8],
    };
    let mut report = Report {
        experiment: "test".to_owned(),
        graph: "=ring".to_owned(),
        seeds: 2,
        state: "busy".to_owned(),
        rows: vec![row("off", [10.0, 20.0]), row("<on>", [4.0, 14.0])],
    };
    report.add_differences("off", "failed_htlcs");
    Section::plotting("test".to_owned(), report, &PAYMENT_PLOTS)
}

#[test]
fn the_files_have_each_seed_and_name_their_origin() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    std::fs::write(path("input"), "abc").unwrap();
    let digest = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    let origin = Provenance::of_this_process(&[path("input")]).unwrap();
    let files = ResultFiles {
        csv: Some(path("new/results.csv")),
        svg: Some(path("plots")),
        html: Some(path("page.html")),
    };
    files.prepare(&origin).unwrap();
    files.write(&[section()], &origin).unwrap();

    let read = |name: &str| std::fs::read_to_string(path(name)).unwrap();
    let csv = read("new/results.csv");
    assert_eq!(csv.lines().count(), 9, "{csv}");
    assert!(csv.lines().skip(1).all(|line| line.contains(digest)), "{csv}");
    for line in ["test,'=ring,busy,2,<on>,failed_htlcs_less_off,-6,0,8,-6,", ",off,worst,9,0,,9,"] {
        assert!(csv.contains(line), "{csv}");
    }

    assert_eq!(std::fs::read_dir(path("plots")).unwrap().count(), 2);
    for text in [read("plots/test-failed_htlcs_less_off.svg"), read("page.html")] {
        assert!(text.contains(digest) && text.contains("&lt;on&gt;") && !text.contains("<on>"));
    }
}

#[test]
fn an_input_is_not_overwritten() {
    let input = tempfile::NamedTempFile::new().unwrap();
    let origin = Provenance::of_this_process(&[input.path().to_owned()]).unwrap();
    let files = ResultFiles { csv: Some(input.path().to_owned()), ..ResultFiles::default() };

    assert!(files.prepare(&origin).unwrap_err().to_string().contains("is an input"));
}
