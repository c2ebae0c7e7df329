//! Single situations, each with its right result.

use super::*;
use crate::manager::why;
use debal_liquidity::{Goal, GoalScope, Thresholds};
use debal_rebalance::engine::node::OpenHtlc;

#[tokio::test(start_paused = true)]
async fn a_forward_during_a_payment_leaves_the_floor_intact() {
    for is_agent in [false, true] {
        let node = BusyNode::new(Shape::SIMPLE);
        node.forward_after(100, node.customer("target0", "source0", 400_000).await);

        if is_agent {
            node.round(&mut node.agent(88), 0).await;
        } else {
            assert_eq!(reason_of(&node.command(88).await, "target0"), Some("superseded"));
        }
        assert_eq!([node.percent("source0").await, node.percent("target0").await], [88, 39]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_commitment_fee_of_our_own_htlc_does_not_break_the_floor() {
    let node = BusyNode::on(Network::new(&Shape::SIMPLE.lines()).with_htlc_commit_fee(2_150));
    let report = node.command(90).await;

    assert!(report.payments.iter().all(|payment| payment.outcome == "paid"), "{report:?}");
    assert!(report.moved_sat > 495_000, "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pending_forward_is_not_bought_back() {
    let node = BusyNode::new(Shape::SIMPLE);
    node.command(50).await;

    let payment = node.customer("source0", "target0", 600_000).await;
    node.forward_after(0, CustomerPayment { pending_for: Duration::from_secs(600), ..payment });
    tokio::time::sleep(Duration::from_secs(1)).await;

    assert_eq!(node.percent("target0").await, 20);
    assert_eq!(node.command(50).await.htlcs, 0);
}

#[tokio::test(start_paused = true)]
async fn one_refusal_does_not_lower_the_total() {
    let shape = Shape { part_sat: 200_000, hubs: 1, ..Shape::SIMPLE };
    let report =
        BusyNode::new(shape).with_fault("target0", PeerFault::RefusesOnce).command(50).await;

    assert_eq!(report.payments[0].outcome, "refused from target0 to me");
    assert_eq!(report.moved_sat, report.wished_sat);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_always_refuses_gets_30_htlcs_in_the_first_hour_and_100_a_day() {
    for (peer, sources, targets) in [("target0", 4, 1), ("source0", 1, 4)] {
        let refusal = PeerFault::RefusesAbove(0);
        for (hubs, fault) in [(1, refusal.clone()), (12, refusal), (12, PeerFault::Unreadable)] {
            let shape = Shape { sources, targets, hubs, ..Shape::SIMPLE };
            let node = BusyNode::new(shape).with_fault(peer, fault);

            let mut first_hour = 0;
            for minute in (0..24 * 60).step_by(10) {
                node.round(&mut node.agent(50), minute).await;
                if minute <= 60 {
                    first_hour = count_through(&node.sent(), peer);
                }
            }
            let day = count_through(&node.sent(), peer);
            println!("{peer} behind {hubs} hubs: {first_hour} HTLCs in an hour, {day} in a day");
            assert!((1..=30).contains(&first_hour) && day <= 100);

            node.world.network.set_fault(peer, None);
            node.round(&mut node.agent(50), 41 * 60).await;
            assert!(node.percent("target0").await >= 45, "the pause has no end");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_names_the_refusal_and_does_not_bind_the_command() {
    let node = BusyNode::new(Shape::SIMPLE).with_fault("target0", PeerFault::RefusesAbove(0));
    let mut agent = node.agent(50);
    node.round(&mut agent, 0).await;

    assert_eq!(
        why(&agent, &node.world, "target0").await["explanation"],
        "target0 refused 5 HTLCs, although the channel has the balance; the next attempt is \
         possible in 31 min"
    );

    node.world.network.set_fault("target0", None);
    node.command(50).await;
    assert_eq!(node.percent("target0").await, 50);
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_holds_gets_one_payment_while_there_is_another() {
    let shape = Shape { sources: 4, targets: 4, ..Shape::SIMPLE };
    let node = BusyNode::new(shape).with_fault("hub0", PeerFault::Holds);

    for minute in [0, 45] {
        node.round(&mut node.agent(50), minute).await;
    }
    assert_eq!(count_through(&node.sent(), "hub0"), 1);
    for index in 0..4 {
        assert!(node.percent(&format!("target{index}")).await >= 45);
    }
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_withholds_our_own_failure_is_avoided_too() {
    let shape = Shape { sources: 2, ..Shape::SIMPLE };
    let node = BusyNode::new(shape).with_fault("hub0", PeerFault::HoldsFailures);
    node.forward_after(100, node.customer("target0", "source0", 400_000).await);

    node.command(50).await;
    node.command(50).await;
    assert_eq!([count_through(&node.sent(), "hub0"), node.stuck().len()], [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_source_whose_peer_holds_gets_no_second_part() {
    let shape = Shape { sources: 2, part_sat: 200_000, ..Shape::SIMPLE };

    for holder in ["source0", "source1"] {
        let node = BusyNode::new(shape).with_fault(holder, PeerFault::Holds);
        node.round(&mut node.agent(50), 0).await;
        assert!(node.stuck().len() <= 1 && node.percent("target0").await >= 45);
    }
}

#[tokio::test(start_paused = true)]
async fn an_only_hub_gets_one_more_payment_and_is_used_again_when_both_have_ended() {
    let shape = Shape { sources: 3, targets: 3, hubs: 1, ..Shape::SIMPLE };
    let node = BusyNode::new(shape).with_fault("hub0", PeerFault::Holds);

    node.command(50).await;
    let report = node.command(50).await;
    assert_eq!((report.htlcs, reason_of(&report, "target2")), (0, Some("hangs")));

    let [first, second] = node.stuck().try_into().unwrap();
    assert_ne!(first.via.last(), second.via.last());

    node.world.network.set_fault("hub0", None);
    let report = node.command(50).await;
    assert_eq!((report.ended_before, report.moved_sat), (2, report.wished_sat));
}

#[tokio::test(start_paused = true)]
async fn an_only_hub_that_forwards_serves_the_other_targets() {
    let shape = Shape { targets: 3, hubs: 1, part_sat: 200_000, ..Shape::SIMPLE };
    let node = BusyNode::new(shape).with_fault("target0", PeerFault::Holds);
    node.round(&mut node.agent(50), 0).await;

    assert_eq!(node.stuck().len(), 1);
    assert_eq!([node.percent("target1").await, node.percent("target2").await], [50, 50]);
}

#[tokio::test(start_paused = true)]
async fn a_channel_near_a_force_close_is_not_used() {
    let mut node = BusyNode::new(Shape::SIMPLE);
    node.world.stuck_htlc = Some(OpenHtlc { incoming: false, sat: 1_000, expiry: 801 });

    let report = node.command(50).await;
    assert_eq!(["source0", "target0"].map(|peer| reason_of(&report, peer)), [Some("hangs"); 2]);
    node.round(&mut node.agent(50), 0).await;
    assert!(node.sent().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_small_held_htlc_is_reported_and_stops_nothing() {
    let mut node = BusyNode::new(Shape::SIMPLE);
    node.world.stuck_htlc = Some(OpenHtlc { incoming: false, sat: 1_000, expiry: 900 });
    let mut agent = node.agent(50);
    crate::manager::pass(&mut agent, &node.world, NOW).await;

    node.round(&mut agent, 60).await;
    assert_eq!(agent.approvals.status(NOW).hanging.len(), 2);
    assert_eq!(node.percent("target0").await, 49);
}

#[tokio::test(start_paused = true)]
async fn a_funder_below_its_reserve_is_named_and_gets_no_htlc() {
    let node = BusyNode::new(Shape::SIMPLE);
    let graph = node.world.network.routing_graph();
    let arc =
        graph.leaving(node.world.channel_with("target0").await.id, graph.me()).unwrap() as usize;
    node.world.network.balances(|sendable| [sendable[arc], sendable[arc ^ 1]] = [0, 0]);

    assert_eq!(reason_of(&node.command(50).await, "target0"), Some("reserve"));
    let mut agent = node.agent(50);
    node.round(&mut agent, 0).await;
    assert_eq!(why(&agent, &node.world, "target0").await["reason"], "reserve");
    assert!(node.sent().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_goal_balance_spends_expected_sales_only_within_its_scope() {
    for (members, is_spent) in [(&["target0"][..], false), (&["target0", "source0"], true)] {
        let mut node = BusyNode::new(Shape::SIMPLE);
        node.world.daily.insert("source0", 3_000_000);

        let mut agent = node.agent(50);
        for member in members {
            let peer = node.world.channel_with(member).await.peer;
            agent.approvals.update_policy(|policy| _ = policy.members.insert(peer));
        }
        agent.approvals.update_policy(|policy| {
            policy.enforce_target = false;
            policy.thresholds = Thresholds::new(0, 200_000, Duration::ZERO);
            policy.goal_scope = GoalScope::Members;
            policy.goal = Goal::Balance;
        });

        node.round(&mut agent, 0).await;
        assert_eq!(node.percent("source0").await < 90, is_spent);
    }
}
