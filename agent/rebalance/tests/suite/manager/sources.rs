//! The choice of sources at any share of local balance, room in full channels, and stalls.

use super::*;
use debal_liquidity::status::todo::{Findings, TodoItem, TodoKind};

const CAPACITY_SAT: u64 = 5_000_000;

/// Customers leave by `sink`, at 1,500 ppm. A refill costs a little less from `left`.
fn node([left, right, sink]: [u64; 3], entries: &[&'static str]) -> World {
    let own = |name: &str, percent: u64| {
        format!("me {name} {CAPACITY_SAT} {} 0 1500 0 0 0 0", CAPACITY_SAT / 100 * percent)
    };
    let text = format!(
        "network star\n{}\n{}\n{}
        left sink 50000000 45000000 0 100 0 0 100 0
        right sink 50000000 45000000 0 110 0 0 110 0",
        own("left", left),
        own("right", right),
        own("sink", sink)
    );
    World { entries: entries.to_vec(), ..World::on(&text, &[("sink", 200_000)]) }
}

fn defaults() -> Terms {
    Terms { floor_ppm: None, ..terms(Mode::Act) }
}

async fn source_of(world: &World, proposal: &Proposal) -> &'static str {
    if world.channel_with("left").await.id == proposal.quote.source_id() { "left" } else { "right" }
}

fn change_policy(manager: &LiquidityManager<'_>, change: impl FnOnce(&mut Policy)) {
    let mut policy = Policy::clone(&manager.approvals.policy());
    change(&mut policy);
    manager.approvals.set_policy(policy);
}

fn todo(manager: &LiquidityManager<'_>) -> Vec<TodoItem> {
    let queue = &manager.approvals;
    let mut status = queue.status(NOW);
    status.build_todo(&Findings {
        proposals: queue.proposals(),
        held_back: queue.held_back(),
        stalls: queue.stalls(),
        ..Findings::default()
    });
    status.todo
}

#[tokio::test(start_paused = true)]
async fn a_source_below_half_serves_demand_unless_the_operator_has_set_a_floor() {
    let world = node([25, 25, 2], &[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, defaults(), directory.path());

    change_policy(&manager, |policy| policy.floor_ppm = Some(500_000));
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
    let [item] = todo(&manager).try_into().unwrap();
    assert_eq!(item.kind, TodoKind::Floor);
    assert_eq!(item.command.unwrap(), "debal set --unset rebalancing.floor");

    change_policy(&manager, |policy| policy.floor_ppm = None);
    let proposals = pass(&mut manager, &world, NOW).await;
    let paid = manager.pay_circular(&proposals[0], NOW).await.unwrap();
    assert!(paid.moved_msat > 500_000_000, "{paid:?}");
}

#[tokio::test(start_paused = true)]
async fn a_target_leaves_its_source_the_default_floor() {
    let world = node([40, 25, 2], &[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, defaults(), directory.path());
    let sink = world.channel_with("sink").await.id;
    let target = ChannelSettings { target_ppm: Some(200_000), ..ChannelSettings::default() };
    change_policy(&manager, |policy| _ = policy.settings.insert_channel(sink, target));

    assert_eq!(pass(&mut manager, &world, NOW).await, []);
    let next = &why(&manager, &world, "sink").await["next"];
    assert_eq!(next, "rebalancing.floor = 0.21 would make left a source");
}

#[tokio::test(start_paused = true)]
async fn the_full_one_of_two_entries_is_emptied_first_although_its_route_is_dearer() {
    for (balances, source) in [([60, 60, 2], "left"), ([60, 98, 2], "right")] {
        let world = node(balances, &["left", "right"]);
        let directory = tempfile::tempdir().unwrap();
        let (mut manager, _) = manager(&world, defaults(), directory.path());

        let proposals = pass(&mut manager, &world, NOW).await;
        assert_eq!(source_of(&world, &proposals[0]).await, source);
    }
}

#[tokio::test(start_paused = true)]
async fn room_is_bought_beyond_the_default_target_but_not_beyond_the_operators() {
    let world = node([98, 60, 70], &["left"]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, defaults(), directory.path());

    change_policy(&manager, |policy| policy.is_target_set = true);
    assert_eq!(pass(&mut manager, &world, NOW).await, []);

    change_policy(&manager, |policy| policy.is_target_set = false);
    let [proposal] = pass(&mut manager, &world, NOW).await.try_into().unwrap();
    assert!(proposal.need.makes_room && proposal.need.value_ppm() <= 1_500, "{proposal:?}");
    assert_eq!(source_of(&world, &proposal).await, "left");

    // A second approval of the same room buys next to nothing.
    let first = manager.pay_circular(&proposal, NOW).await.unwrap();
    let second = manager.pay_circular(&proposal, NOW).await.unwrap();
    assert_eq!(first.moved_msat, 1_000 * proposal.quote.amount_sat);
    assert!(second.moved_msat <= 100_000_000, "{second:?}");
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_full_channel_that_nobody_comes_in_by_gets_no_room() {
    let world = node([60, 98, 70], &["left"]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, defaults(), directory.path());
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
}

/// Runs a pass after two days without a forward.
async fn pass_after_silence(manager: &mut LiquidityManager<'_>, world: &World) {
    let (_, mut state) = world.fee_state(NOW - 2 * DAY_S).await;
    state.node.now = NOW.cast_signed();
    let demand = world.demand(state);
    let complete = |inputs: &mut Inputs<'_>| {
        inputs.demand = Some(demand);
        Fees::default()
    };
    world.run_pass(manager, NOW, complete).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_has_stopped_earning_is_one_item_with_the_reason_of_why() {
    let floor = Terms { floor_ppm: Some(990_000), ..defaults() };
    let observing = Terms { mode: Mode::Observe, ..defaults() };
    for (balances, peer, state) in
        [([25, 25, 1], "sink", "depleted"), ([99, 60, 70], "left", "full")]
    {
        for (terms, command) in
            [(floor, "debal set --unset rebalancing.floor"), (observing, "debal set mode suggest")]
        {
            let world = node(balances, &["left"]);
            let directory = tempfile::tempdir().unwrap();
            let (mut manager, _) = manager(&world, terms, directory.path());
            change_policy(&manager, |policy| {
                policy.thresholds = Terms::default_policy().thresholds
            });
            pass_after_silence(&mut manager, &world).await;

            let mut items = todo(&manager);
            items.retain(|item| item.kind != TodoKind::Mode);
            let [item] = items.try_into().unwrap();
            assert_eq!(item.title, format!("The channel with {peer} has been {state} for 2 days"));
            assert_eq!(item.command.unwrap(), command);

            let why = why(&manager, &world, peer).await;
            let reason = item.detail.strip_prefix("It earns nothing now: ").unwrap();
            assert!(why["request"]["text"].as_str().unwrap().ends_with(reason), "{reason}: {why}");
        }
    }
}
