//! The guard's verdicts on simple, regular histories.

use super::*;

/// One forward of `fee_msat` every `every_s`, over a span.
fn steady(span: Span, every_s: i64, fee_msat: u64) -> Vec<Forward> {
    let times = (0..).map(|step| span.from_s + step * every_s).take_while(|at_s| span.holds(*at_s));
    times.map(|at_s| Forward { at_s, amount_msat: 1_000_000, fee_msat }).collect()
}

fn days_of(from: i64, to: i64) -> Span {
    Span { from_s: from * DAY_S, to_s: to * DAY_S }
}

/// Forty days of one forward an hour, then `after` until day 50.
fn history(after: Vec<Forward>) -> Vec<Forward> {
    let mut forwards = steady(days_of(0, 40), 3_600, 1_000);
    forwards.extend(after);
    forwards
}

fn verdict(own: &[Forward], others: &[Forward], samples: &[Sample], now: i64) -> Verdict {
    let mut all = [own, others].concat();
    all.sort_by_key(|forward| forward.at_s);
    let input = GuardInput { own, all: &all, samples, old_since_s: 0 };
    judge(&Watch::default(), &input, 40 * DAY_S, now * DAY_S)
}

#[test]
fn a_channel_that_lost_most_of_its_revenue_is_rolled_back() {
    let own = history(steady(days_of(40, 50), 7_200, 1_000));
    let Verdict::RollBack(figures) = verdict(&own, &[], &[], 44) else { panic!() };
    assert!((figures.drop - 0.5).abs() < 1e-9, "{figures:?}");
    assert_eq!(figures.before_msat_per_day, 24_000.0);

    // Four windows of four days, each on the same weekdays, against four days after.
    assert_eq!((figures.usable_days, figures.forwards), ((16.0, 4.0), (384, 48)));
}

#[test]
fn a_small_loss_is_watched_and_then_kept() {
    let own = history(steady(days_of(40, 60), 4_000, 1_000));
    assert!(
        matches!(verdict(&own, &[], &[], 47), Verdict::Watching(figures) if figures.drop < 0.3)
    );
    assert!(matches!(verdict(&own, &[], &[], 60), Verdict::Keep(figures) if figures.drop > 0.05));
}

#[test]
fn a_loss_of_the_whole_node_is_no_loss_of_the_change() {
    let own = history(steady(days_of(40, 50), 7_200, 1_000));
    let others = history(steady(days_of(40, 50), 7_200, 1_000));
    let Verdict::Watching(figures) = verdict(&own, &others, &[], 44) else { panic!() };
    assert!((figures.trend - 0.5).abs() < 1e-9 && figures.drop.abs() < 1e-9, "{figures:?}");
}

#[test]
fn an_empty_channel_is_not_blamed() {
    // Nothing was forwarded after day 42, because nothing could be.
    let own = history(steady(days_of(40, 42), 3_600, 1_000));
    let empty = [
        Sample { at_s: 0, outbound_msat: 500_000_000, active: true },
        Sample { at_s: 42 * DAY_S, outbound_msat: 0, active: true },
    ];
    let Verdict::Watching(figures) = verdict(&own, &[], &empty, 50) else { panic!() };
    assert_eq!((figures.drop, figures.usable_days.1), (0.0, 2.0));
    assert!(matches!(verdict(&own, &[], &[], 50), Verdict::RollBack(_)));
}

#[test]
fn a_drop_within_chance_is_not_reverted() {
    // Five forwards a day of very different size: a missing large one is no evidence.
    let mut own = steady(days_of(0, 40), DAY_S / 5, 100);
    own.extend((0..40).map(|day| {
        let fee_msat = if day % 10 == 9 { 100_000 } else { 100 };
        Forward { at_s: day * DAY_S + 7, amount_msat: 1, fee_msat }
    }));
    own.extend(steady(days_of(40, 50), DAY_S / 5, 100));
    own.sort_by_key(|forward| forward.at_s);
    let Verdict::Watching(figures) = verdict(&own, &[], &[], 44) else { panic!() };
    assert!(figures.drop > 0.9 && figures.deviations < 1.645, "{figures:?}");
}

#[test]
fn too_little_time_or_history_gives_no_verdict() {
    let own = history(Vec::new());
    let wait = Verdict::Wait { usable_s: DAY_S, wanted_s: 2 * DAY_S };
    assert_eq!(verdict(&own, &[], &[], 41), wait);
    let input = GuardInput { own: &own, all: &own, samples: &[], old_since_s: 39 * DAY_S };
    let judged = judge(&Watch::default(), &input, 40 * DAY_S, 44 * DAY_S);
    assert_eq!(judged, Verdict::NoBaseline { forwards: 0 });

    // The baseline has the same weekdays, so there is no verdict if those had no forwards.
    let weekdays: Vec<Forward> =
        own.iter().copied().filter(|forward| (forward.at_s / DAY_S) % 7 < 5).collect();
    let input = GuardInput { own: &weekdays, all: &weekdays, samples: &[], old_since_s: 0 };
    let judged = judge(&Watch::default(), &input, 33 * DAY_S, 35 * DAY_S);
    assert_eq!(judged, Verdict::NoBaseline { forwards: 0 });
}

#[test]
fn a_quiet_week_after_a_few_bursts_is_no_evidence() {
    let burst = |week: i64| {
        let at_s = week * WEEK_S + DAY_S;
        (0..30).map(move |second| Forward { at_s: at_s + second, amount_msat: 1, fee_msat: 9_000 })
    };
    let own: Vec<Forward> = (0..8).flat_map(burst).collect();
    let input = GuardInput { own: &own, all: &own, samples: &[], old_since_s: 0 };
    let verdict = judge(&Watch::default(), &input, 8 * WEEK_S, 9 * WEEK_S - 1);
    assert!(matches!(verdict, Verdict::Watching(figures) if figures.drop == 1.0), "{verdict:?}");
}

/// The verdict on the first of two channels that have both lost half of their revenue.
fn verdict_beside(other_every_s: i64, other_changes_s: Vec<i64>) -> Verdict {
    let halved = |every_s| {
        [steady(days_of(0, 40), every_s, 1_000), steady(days_of(40, 50), 2 * every_s, 1_000)]
            .concat()
    };
    let own = ChannelPast { forwards: halved(3_600), changes_s: vec![40 * DAY_S] };
    let other = ChannelPast { forwards: halved(other_every_s), changes_s: other_changes_s };
    let node = NodePast::new([(1, own), (2, other)].into());
    let change = Change { channel: 1, at_s: 40 * DAY_S, old_since_s: 0, samples: &[] };
    change.judge(&Watch::default(), &node, 44 * DAY_S)
}

#[test]
fn only_unchanged_channels_with_enough_sales_excuse_a_loss() {
    let is_excused =
        |verdict| matches!(verdict, Verdict::Watching(figures) if figures.trend == 0.5);
    let is_reverted =
        |verdict| matches!(verdict, Verdict::RollBack(figures) if figures.trend == 1.0);

    assert!(is_excused(verdict_beside(3_600, vec![])));
    assert!(is_excused(verdict_beside(3_600, vec![DAY_S])), "it changed before the baseline");
    for changed_day in [30, 40, 42] {
        assert!(is_reverted(verdict_beside(3_600, vec![changed_day * DAY_S])));
    }
    assert!(is_reverted(verdict_beside(DAY_S / 2, vec![])));
}
