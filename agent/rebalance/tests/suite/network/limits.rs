//! Exclusions, floors, targets and fee limits of single channels.

use super::{channel_id, half, moved_to, run, run_with, star, words};
use crate::{rebalance, rebalance_at};
use debal_liquidity::ChannelSettings;
use debal_rebalance::Options;
use debal_rebalance::engine::simulated::Network;
use debal_rebalance::search::run::Terms;
use debal_rebalance::search::targets::{Aim, NamedRequest};

/// Options in which the channel on this line of the network has settings of its own.
fn with_channel(line: u64, change: fn(&mut ChannelSettings)) -> Options {
    let mut options = Options::default();
    let mut own = ChannelSettings::default();
    change(&mut own);
    options.settings.insert_channel(channel_id(line), own);
    options
}

#[tokio::test(start_paused = true)]
async fn a_closed_channel_is_skipped_but_never_widens_the_run() {
    let gone = format!("400x1x0 {}", "02".repeat(33));
    let not_gone = words(&format!("!{}", gone.replace(' ', " !")));
    let ask =
        NamedRequest { avoid: words(&gone), from: not_gone, to: words("400x1x0 p1"), ..half(300) };
    let done = run(&Network::new(&star(2, 0)), &ask, &Terms::default()).await;
    assert!(moved_to(&done, "p0") == 0 && moved_to(&done, "p1") > 330_000, "{done:?}");
    // An unknown name may be a typo, or a peer that has renamed itself.
    for ask in [
        NamedRequest { to: words(&gone), ..half(300) },
        NamedRequest { avoid: words("hubb"), ..half(300) },
    ] {
        let network = Network::new(&star(2, 0));
        let refused = rebalance(&network, &ask, &Terms::default(), &mut |_, _, _| {}).await;
        assert_eq!((refused.unwrap_err().code, network.attempts()), (3, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn settings_keep_channels_out_even_when_they_are_named() {
    let changes: [fn(&mut ChannelSettings); 3] = [
        |own| own.never_target = Some(true),
        |own| own.managed = Some(false),
        |own| own.min_age_blocks = Some(4_320),
    ];
    for change in changes {
        let network = Network::new(&star(2, 0));
        let options = with_channel(2, change);
        let done = run_with(&network, &half(300), &options).await;
        assert!(moved_to(&done, "p0") == 0 && moved_to(&done, "p1") > 330_000, "{done:?}");
        let ask = NamedRequest { to: words("p0"), ..half(300) };
        let terms = Terms::default();
        let named = rebalance_at(&network, &ask, &terms, &options, 1, &mut |_, _, _| {}).await;
        assert_eq!(named.unwrap_err().code, 3);
    }
    let options = with_channel(0, |own| own.never_source = Some(true));
    assert_eq!(run_with(&Network::new(&star(2, 0)), &half(300), &options).await.htlcs, 0);
}

#[tokio::test(start_paused = true)]
async fn a_target_a_ceiling_and_a_floor_end_a_repeated_run() {
    let fixed = NamedRequest {
        from: words("hub"),
        to: words("p0"),
        aim: Aim::Amount(90_000),
        max_ppm: 300,
        avoid: vec![],
    };
    let mut ceiling = Options::default();
    let mut floor = Options::default();
    (ceiling.ceiling_percent, floor.floor_percent) = (Some(25), Some(50));
    let mut lines = star(1, 0);
    for (ask, options, source_sat, most_sat) in [
        (half(300), with_channel(2, |own| own.target_sat = Some(200_000)), 89_000_000, 183_000),
        (fixed.clone(), ceiling, 89_000_000, 183_000),
        (fixed, floor, 45_203_000, 199_980),
    ] {
        lines[0].local_sat = source_sat;
        let network = Network::new(&lines);
        let mut moved = 0;
        for _ in 0..4 {
            moved += run_with(&network, &ask, &options).await.moved_sat;
        }
        assert!((most_sat - 25_000..=most_sat).contains(&moved), "{moved} of {most_sat} sat");
    }
}

#[tokio::test(start_paused = true)]
async fn the_fee_limit_follows_the_rates_of_target_and_source() {
    // Routes cost 100 ppm to p0 and 101 ppm to p1; we charge 150 and 400 ppm there.
    let mut lines = star(2, 0);
    (lines[2].policies[0].ppm, lines[4].policies[0].ppm) = (150, 400);
    lines[0].policies[0].ppm = 120;
    let mut ratio = Options::default();
    let mut lost = Options::default();
    ratio.fee_ratio_ppm = Some(500_000);
    (lost.fee_ratio_ppm, lost.lost_profit) = (Some(500_000), true);
    for (options, refilled) in [
        (ratio, [false, true]),
        (lost, [false, false]),
        (with_channel(2, |own| own.fee_ratio_ppm = Some(500_000)), [false, true]),
        (with_channel(4, |own| own.fee_max_ppm = Some(100)), [true, false]),
    ] {
        let done = run_with(&Network::new(&lines), &half(300), &options).await;
        assert_eq!(["p0", "p1"].map(|name| moved_to(&done, name) > 0), refilled, "{done:?}");
        let mut reasons = done.channels.iter().filter_map(|row| row.reason.as_ref());
        assert!(reasons.all(|it| it.code != "fee" || it.text.contains("fee ratio")), "{done:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn fee_rates_hops_and_inbound_liquidity_narrow_a_run() {
    let mut lines = star(2, 0);
    (lines[0].policies[0].ppm, lines[4].policies[0].ppm) = (10, 400);
    type Change = fn(&mut Options);
    let cases: [(Change, [u64; 2]); 5] = [
        (|options| options.min_target_rate = Some(400), [0, 383_000]),
        (|options| options.max_source_rate = Some(9), [0, 0]),
        (|options| options.max_hops = Some(2), [0, 0]),
        (|options| options.ceiling_sat = Some(117_000), [100_000, 100_000]),
        (|options| options.min_inbound_sat = Some(667_000), [100_000, 100_000]),
    ];
    for (change, most_sat) in cases {
        let mut options = Options::default();
        change(&mut options);
        let done = run_with(&Network::new(&lines), &half(300), &options).await;
        for (name, most) in ["p0", "p1"].into_iter().zip(most_sat) {
            assert!((most / 2..=most).contains(&moved_to(&done, name)), "{options:?}: {done:?}");
        }
    }
}
