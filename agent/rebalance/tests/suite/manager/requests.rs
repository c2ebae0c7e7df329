//! Requests, their answers, and the policy that pays for them.

use super::*;
use debal_liquidity::{Request, Thresholds};
use std::time::Duration;

fn set_thresholds(manager: &LiquidityManager<'_>, kappa_ppm: u32, serves_requests: bool) {
    let mut policy = Policy::clone(&manager.approvals.policy());
    policy.thresholds = Thresholds::new(kappa_ppm, 200_000, Duration::ZERO);
    policy.serves_requests = serves_requests;
    manager.approvals.set_policy(policy);
}

fn answer(manager: &LiquidityManager<'_>, request: Request) -> Option<String> {
    let requests = manager.approvals.requests();
    requests.iter().find(|answered| answered.request == request).map(|answered| answered.text())
}

#[tokio::test(start_paused = true)]
async fn a_request_without_demand_is_answered_and_not_paid_for() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    set_thresholds(&manager, 1_000_000, false);
    assert_eq!(pass(&mut manager, &world, NOW).await, []);

    let empty = Request::Outbound(ChannelId(world.channel_with("cyd").await.id));
    let text = answer(&manager, empty).unwrap();
    assert!(text.starts_with("The channel with cyd is nearly empty: "), "{text}");
    assert!(text.contains("no outgoing forwards"), "{text}");
    let text = answer(&manager, Request::NodeOutbound).unwrap();
    assert!(text.ends_with("a swap in or a new channel (see `debal advise`) would"), "{text}");
    manager.approvals.pause(true);
    assert!(answer(&manager, empty).unwrap().ends_with(": rebalancing is paused"));
}

#[tokio::test(start_paused = true)]
async fn under_thresholds_requests_are_paid_for_within_the_limits() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let terms = Terms { day_msat: 60_000, fee_max_ppm: 700, ..terms(Mode::Act) };
    let (mut manager, _) = manager(&world, terms, directory.path());
    set_thresholds(&manager, 0, true);
    for now_s in (NOW..).step_by(600).take(4) {
        let found = pass(&mut manager, &world, now_s).await;
        for refill in &found {
            let requests = |request| answer(&manager, request).is_some();
            let is_requested = requests(Request::Outbound(ChannelId(refill.need.channel)))
                || requests(Request::Inbound(ChannelId(refill.quote.source_id())));
            assert!(is_requested && refill.quote.max_ppm() <= 700, "{refill:?}");
        }
        if let Some(best) = found.first() {
            manager.pay_circular(best, now_s).await.unwrap();
        }
    }
    let day_msat = super::spent(&manager, NOW + 2_400).day_msat;
    assert!((50_000..=60_000).contains(&day_msat), "{day_msat}");
}

#[tokio::test(start_paused = true)]
async fn reports_follow_newer_balances_and_a_payment_that_is_put_off() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    set_thresholds(&manager, 0, true);
    let id = pass(&mut manager, &world, NOW).await[0].need.channel;
    let why = || manager.approvals.explain(ChannelId(id)).unwrap();
    assert!(why().receive_msat > 0);

    manager.approvals.revise_decision(id, &[], "it awaits its turn");
    assert_eq!((why().receive_msat, why().explanation.as_str()), (0, "it awaits its turn"));
    assert!(why().request.is_none_or(|request| request.text.ends_with(": it awaits its turn")));

    let of_pass = manager.approvals.current_channels(|channel| channel.id == id);
    let mut newer = of_pass.clone();
    newer[0].local_sat = 123;
    manager.approvals.note_balances(&newer, 2_000, 2_000);
    manager.approvals.note_balances(&of_pass, 1_000, 3_000);
    assert_eq!((why().channel.local_msat, why().balances_unix_ms), (123_000, Some(2_000)));
    let is_kept =
        manager.approvals.last_pass(|pass| pass.channels.iter().any(|(own, _)| *own == of_pass[0]));
    assert_eq!(is_kept, Some(true));
}
