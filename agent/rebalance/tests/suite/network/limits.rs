//! Exclusions, floors, targets and fee limits of single channels.

use super::{channel_id, moved_to, run, run_with, star, to_half, words};
use crate::{rebalance, rebalance_at};
use debal_liquidity::ChannelSettings;
use debal_rebalance::Options;
use debal_rebalance::engine::simulated::Network;
use debal_rebalance::search::run::Terms;
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};

/// Options in which the channel on this line of the network has settings of its own.
fn with_channel(line: u64, change: fn(&mut ChannelSettings)) -> Options {
    let mut options = Options::default();
    let mut settings = ChannelSettings::default();
    change(&mut settings);
    options.settings.insert_channel(channel_id(line), settings);
    options
}

#[tokio::test(start_paused = true)]
async fn a_closed_channel_is_skipped_but_never_widens_the_run() {
    let closed = format!("400x1x0 {}", "02".repeat(33));
    let without_closed = words(&format!("!{}", closed.replace(' ', " !")));
    let request = NamedRequest {
        avoid: words(&closed),
        from: without_closed,
        to: words("400x1x0 p1"),
        ..to_half(300)
    };
    let report = run(&Network::new(&star(2, 0)), &request, &Terms::default()).await;
    assert!(moved_to(&report, "p0") == 0 && moved_to(&report, "p1") > 330_000, "{report:?}");
    // An unknown name may be a typo, or a peer that has renamed itself.
    for request in [
        NamedRequest { to: words(&closed), ..to_half(300) },
        NamedRequest { avoid: words("hubb"), ..to_half(300) },
    ] {
        let network = Network::new(&star(2, 0));
        let refused = rebalance(&network, &request, &Terms::default(), &mut |_, _, _| {}).await;
        assert_eq!((refused.unwrap_err().code, network.attempts()), (3, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn settings_keep_channels_out_even_when_they_are_named() {
    let changes: [fn(&mut ChannelSettings); 3] = [
        |settings| settings.never_target = Some(true),
        |settings| settings.managed = Some(false),
        |settings| settings.min_age_blocks = Some(4_320),
    ];
    for change in changes {
        let network = Network::new(&star(2, 0));
        let options = with_channel(2, change);
        let report = run_with(&network, &to_half(300), &options).await;
        assert!(moved_to(&report, "p0") == 0 && moved_to(&report, "p1") > 330_000, "{report:?}");
        let request = NamedRequest { to: words("p0"), ..to_half(300) };
        let terms = Terms::default();
        let named = rebalance_at(&network, &request, &terms, &options, 1, &mut |_, _, _| {}).await;
        assert_eq!(named.unwrap_err().code, 3);
    }
    let options = with_channel(0, |settings| settings.never_source = Some(true));
    assert_eq!(run_with(&Network::new(&star(2, 0)), &to_half(300), &options).await.htlcs, 0);
}

#[tokio::test(start_paused = true)]
async fn a_target_a_ceiling_and_a_floor_end_a_repeated_run() {
    let fixed = NamedRequest {
        from: words("hub"),
        to: words("p0"),
        aim: RequestedAmount::Amount(90_000),
        max_ppm: 300,
        avoid: vec![],
    };
    let ceiling = Options { ceiling_percent: Some(25), ..Options::default() };
    let floor = Options { floor_percent: Some(50), ..Options::default() };
    let mut channels = star(1, 0);
    for (request, options, source_sat, max_sat) in [
        (
            to_half(300),
            with_channel(2, |settings| settings.target_sat = Some(200_000)),
            89_000_000,
            183_000,
        ),
        (fixed.clone(), ceiling, 89_000_000, 183_000),
        (fixed, floor, 45_203_000, 199_980),
    ] {
        channels[0].local_sat = source_sat;
        let network = Network::new(&channels);
        let mut moved = 0;
        for _ in 0..4 {
            moved += run_with(&network, &request, &options).await.moved_sat;
        }
        assert!((max_sat - 25_000..=max_sat).contains(&moved), "{moved} of {max_sat} sat");
    }
}

#[tokio::test(start_paused = true)]
async fn the_fee_limit_follows_the_rates_of_target_and_source() {
    // Routes cost 100 ppm to p0 and 101 ppm to p1; we charge 150 and 400 ppm there.
    let mut channels = star(2, 0);
    channels[2].policies[0].ppm = 150;
    channels[4].policies[0].ppm = 400;
    channels[0].policies[0].ppm = 120;
    let ratio = Options { fee_ratio_ppm: Some(500_000), ..Options::default() };
    let lost = Options { fee_ratio_ppm: Some(500_000), lost_profit: true, ..Options::default() };
    for (options, refilled) in [
        (ratio, [false, true]),
        (lost, [false, false]),
        (with_channel(2, |settings| settings.fee_ratio_ppm = Some(500_000)), [false, true]),
        (with_channel(4, |settings| settings.fee_max_ppm = Some(100)), [true, false]),
    ] {
        let report = run_with(&Network::new(&channels), &to_half(300), &options).await;
        assert_eq!(["p0", "p1"].map(|name| moved_to(&report, name) > 0), refilled, "{report:?}");
        let mut reasons = report.channels.iter().filter_map(|row| row.reason.as_ref());
        assert!(
            reasons.all(|reason| reason.code != "fee" || reason.text.contains("fee ratio")),
            "{report:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn fee_rates_hops_and_inbound_liquidity_narrow_a_run() {
    let mut channels = star(2, 0);
    channels[0].policies[0].ppm = 10;
    channels[4].policies[0].ppm = 400;
    type Change = fn(&mut Options);
    let cases: [(Change, [u64; 2]); 5] = [
        (|options| options.min_target_rate = Some(400), [0, 383_000]),
        (|options| options.max_source_rate = Some(9), [0, 0]),
        (|options| options.max_hops = Some(2), [0, 0]),
        (|options| options.ceiling_sat = Some(117_000), [100_000, 100_000]),
        (|options| options.min_inbound_sat = Some(667_000), [100_000, 100_000]),
    ];
    for (change, max_sat) in cases {
        let mut options = Options::default();
        change(&mut options);
        let report = run_with(&Network::new(&channels), &to_half(300), &options).await;
        for (name, limit_sat) in ["p0", "p1"].into_iter().zip(max_sat) {
            assert!(
                (limit_sat / 2..=limit_sat).contains(&moved_to(&report, name)),
                "{options:?}: {report:?}"
            );
        }
    }
}
