//! Each reason names the real cause, and its advice works when it is followed.

use super::{run, run_with, star, to_half, words};
use debal_rebalance::Options;
use debal_rebalance::engine::simulated::{Network, SimulatedChannel, read};
use debal_rebalance::search::report::{Reason, Report};
use debal_rebalance::search::run::Terms;
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};

/// We have 95 % towards ada and 5 % towards bob. Both charge this base fee and rate.
fn triangle(base_msat: u64, ppm: u64) -> Vec<SimulatedChannel> {
    let text = format!(
        "network triangle\nme ada 4000000 3800000 0 0 0 0 0 0\n\
         ada bob 10000000 5000000 {base_msat} {ppm} 0 0 0 0\n\
         bob me 2000000 1900000 {base_msat} {ppm} 0 0 0 0\n"
    );
    read(&text).swap_remove(0).1
}

async fn plan(lines: &[SimulatedChannel], ask: &NamedRequest) -> Report {
    run(&Network::new(lines), ask, &Terms { dry_run: true, ..Terms::default() }).await
}

async fn run_command(lines: &[SimulatedChannel], ask: &NamedRequest) -> Report {
    let options = Options { is_command_line: true, ..Options::default() };
    run_with(&Network::new(lines), ask, &options).await
}

fn reason(report: &Report) -> &Reason {
    report.channels.iter().find_map(|row| row.reason.as_ref()).expect("a reason")
}

#[tokio::test(start_paused = true)]
async fn the_needed_limit_is_the_smallest_that_moves_the_amount() {
    assert_eq!(reason(&plan(&triangle(0, 50), &to_half(20)).await).needs_ppm, Some(101));
    for (base_msat, ppm) in [(0, 50), (0, 777), (1_000, 50), (1_000, 499), (25_000, 15)] {
        for aim in [
            RequestedAmount::Share(50),
            RequestedAmount::Amount(300_000),
            RequestedAmount::Amount(7_000),
        ] {
            let lines = triangle(base_msat, ppm);
            let ask = |max_ppm| NamedRequest { aim, ..to_half(max_ppm) };
            let needs = reason(&plan(&lines, &ask(20)).await).needs_ppm.unwrap();
            let done = run(&Network::new(&lines), &ask(needs), &Terms::default()).await;
            assert_eq!(done.moved_sat, done.wished_sat, "{base_msat} {ppm} {aim:?}: {done:?}");
            assert_eq!(plan(&lines, &ask(needs - 1)).await.moved_sat, 0, "{base_msat} {ppm}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_htlc_limit_leads_to_small_payments_or_is_named() {
    let mut lines = triangle(0, 50);
    lines[2].policies[0].max_msat = 40_000_000;
    let done = run(&Network::new(&lines), &to_half(300), &Terms::default()).await;
    assert_eq!(done.moved_sat, 900_000, "{done:?}");
    lines[2].policies[0].max_msat = 5_000_000;
    let ask = NamedRequest { aim: RequestedAmount::Amount(60_000), ..to_half(300) };
    let in_dashboard = plan(&lines, &ask).await;
    let text = &reason(&in_dashboard).text;
    assert!(text.ends_with("rebalancing.min_payment_sat would have to be at most 4950"), "{text}");

    let refused = run_command(&lines, &ask).await;
    let text = &reason(&refused).text;
    assert!(text.starts_with("bob allows HTLCs of at most 5,000 sat"), "{text}");
    let options = Options {
        min_payment_sat: text.rsplit_once("--min-payment ").unwrap().1.parse().ok(),
        ..Options::default()
    };
    assert_eq!(run_with(&Network::new(&lines), &ask, &options).await.moved_sat, 60_000);
}

#[tokio::test(start_paused = true)]
async fn a_policy_or_an_option_that_rules_a_channel_out_is_named() {
    let mut lines = triangle(0, 50);
    let avoided = run_command(&lines, &NamedRequest { avoid: words("bob"), ..to_half(300) }).await;
    assert!(reason(&avoided).text.contains("--avoid"), "{avoided:?}");
    let no_source =
        run_command(&lines, &NamedRequest { avoid: words("101x1x0"), ..to_half(300) }).await;
    assert!(reason(&no_source).text.contains("--avoid"), "{no_source:?}");
    lines[2].policies[0].min_msat = 1_000_000_000;
    assert!(
        reason(&plan(&lines, &to_half(300)).await).text.contains("minimum HTLC of 1,000,000 sat")
    );
    lines[2].policies[0].disabled = true;
    assert_eq!(reason(&plan(&lines, &to_half(300)).await).code, "disabled");
}

#[tokio::test(start_paused = true)]
async fn draining_a_channel_that_nothing_takes_from_is_not_a_success() {
    let mut lines = triangle(0, 50);
    lines[2].local_sat = 1_000_000;
    let done = plan(
        &lines,
        &NamedRequest { from: words("ada"), aim: RequestedAmount::Share(20), ..to_half(300) },
    )
    .await;
    assert_eq!((done.wished_sat, done.moved_sat, reason(&done).code), (2_997_000, 0, "no_target"));
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_that_is_cut_says_so_and_advises_no_higher_fee() {
    let done = plan(&star(40, 0), &to_half(300)).await;
    assert_eq!(done.payments.len(), 30);
    let untouched = done.channels.iter().filter(|row| row.moved_sat == 0);
    let codes: Vec<&str> = untouched.map(|row| row.reason.as_ref().unwrap().code).collect();
    assert!(codes.len() >= 10 && codes.iter().all(|code| *code == "not_listed"), "{codes:?}");
}
