//! The goal `balance`: a member's bands, its ordinary offers, and its own payments.

use super::*;
use debal_liquidity::payback::RebateFee;
use debal_liquidity::{Goal, GoalScope, Settings, Thresholds};
use debal_protocol::cycles::lending::{Band, Lending, Loan};
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::node::PublicGraph;
use debal_types::{ChannelId, NodeKey};
use std::time::Duration;

fn choose_goal(manager: &LiquidityManager<'_>, theta_ppm: u32) {
    manager.approvals.update_policy(|policy| {
        policy.thresholds = Thresholds::new(0, theta_ppm, Duration::ZERO);
        policy.goal = Goal::Balance;
    });
}

impl<'a> Member<'a> {
    async fn with_partner(world: &'a World) -> Self {
        let mut member = Self::new(world).await;
        member.terms.partners.trusted.insert(NodeKey([7; 33]));
        member
    }

    fn has_request(&self, channel: &LocalChannel) -> bool {
        self.offers.lending.as_ref().unwrap().requests.contains_key(&channel.peer)
    }

    fn band(&self, channel: &LocalChannel) -> Option<Band> {
        self.offers.lending.as_ref()?.bands.get(&channel.peer).copied()
    }
}

/// The fullest channel that has no parallel one.
async fn fullest(world: &World) -> LocalChannel {
    let channels = world.channels().await.unwrap();
    let is_single = |channel: &&LocalChannel| {
        channels.iter().filter(|other| other.peer == channel.peer).count() == 1
    };
    let share = |channel: &&LocalChannel| channel.local_sat * 100 / channel.capacity_sat;
    channels.iter().filter(is_single).max_by_key(share).unwrap().clone()
}

#[tokio::test(start_paused = true)]
async fn a_band_ends_at_theta_and_at_the_operators_settings() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    let full = fullest(&world).await;
    let percent = |share: u64| full.capacity_sat * share / 100;

    member.pass(&mut manager, false).await;
    assert_eq!(member.offers.lending, None);

    for (theta_ppm, floor) in [(200_000, 30), (400_000, 40)] {
        choose_goal(&manager, theta_ppm);
        member.pass(&mut manager, false).await;
        let band = Band { floor_sat: percent(floor), ceiling_sat: percent(100 - floor) };
        assert_eq!(member.band(&full), Some(band));
    }

    let settings = ChannelSettings {
        floor_ppm: Some(450_000),
        never_target: Some(true),
        ..ChannelSettings::default()
    };
    manager.approvals.update_policy(|policy| _ = policy.settings.insert_peer(&full.peer, settings));
    member.pass(&mut manager, false).await;
    assert_eq!(member.band(&full), Some(Band { floor_sat: percent(45), ceiling_sat: 0 }));

    manager.approvals.update_policy(|policy| policy.settings = Settings::default());
    member.terms.partners.untrusted.insert(full.peer);
    member.pass(&mut manager, false).await;
    assert_eq!(member.band(&full), Some(Band { floor_sat: percent(50), ceiling_sat: percent(50) }));

    member.terms.partners.revoked.insert(full.peer);
    member.pass(&mut manager, false).await;
    assert_eq!(member.band(&full), None);
}

#[tokio::test(start_paused = true)]
async fn only_a_shared_and_managed_channel_opens_a_request() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    let full = fullest(&world).await;
    choose_goal(&manager, 200_000);
    member.pass(&mut manager, false).await;
    assert!(member.has_request(&full));

    member.terms.public.remove(&full.id);
    member.pass(&mut manager, false).await;
    assert!(!member.has_request(&full));

    member.terms.public.insert(full.id);
    let settings = ChannelSettings { managed: Some(false), ..ChannelSettings::default() };
    manager.approvals.update_policy(|policy| _ = policy.settings.insert_peer(&full.peer, settings));
    member.pass(&mut manager, false).await;
    assert!(!member.has_request(&full));
}

#[tokio::test(start_paused = true)]
async fn a_router_buys_for_non_members_only_what_sells_and_still_lends_there() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    let targets = |proposals: Vec<Proposal>| -> BTreeSet<u64> {
        proposals.iter().map(|proposal| proposal.need.channel).collect()
    };
    let selling = targets(member.pass(&mut manager, false).await);

    choose_goal(&manager, 200_000);
    let idle = &targets(member.pass(&mut manager, false).await) - &selling;
    let idle = world.channels().await.unwrap().into_iter().find(|own| idle.contains(&own.id));
    let idle = idle.expect("the goal buys for a channel without sales");

    manager.approvals.update_policy(|policy| policy.goal_scope = GoalScope::Members);
    assert_eq!(targets(member.pass(&mut manager, false).await), selling);
    assert!(member.band(&idle).is_some() && !member.has_request(&idle));

    manager.approvals.update_policy(|policy| _ = policy.members.insert(idle.peer));
    assert!(targets(member.pass(&mut manager, false).await).contains(&idle.id));
}

#[tokio::test(start_paused = true)]
async fn a_routers_expected_sales_are_not_lent_above_the_target_under_any_policy() {
    let world = World::new(&[("cyd", 5_000_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    let selling = world.channel_with("cyd").await;
    choose_goal(&manager, 200_000);
    member.pass(&mut manager, false).await;
    assert!(member.band(&selling).unwrap().floor_sat <= selling.capacity_sat / 2);

    for serves_requests in [false, true] {
        manager.approvals.update_policy(|policy| {
            policy.goal_scope = GoalScope::Members;
            policy.serves_requests = serves_requests;
        });
        member.pass(&mut manager, false).await;
        assert!(member.band(&selling).unwrap().floor_sat >= selling.capacity_sat);
    }
}

#[tokio::test(start_paused = true)]
async fn neither_limit_on_the_fees_of_rebates_ends_the_loans() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    let full = fullest(&world).await;
    limit(&manager, Scope::All);
    choose_goal(&manager, 200_000);
    let fees = [1, 2].map(|ms| RebateFee { at_ms: NOW * 1_000 - ms, msat: 10_000_000 });
    let sells = |member: &Member<'_>| member.offer_for(&full).unwrap().send.total_sat() > 0;

    manager
        .approvals
        .update(|book| book.mirror_rebate_fees(fees[..1].to_vec(), &fees, NOW))
        .unwrap();
    member.pass(&mut manager, false).await;
    assert!(member.offers.opens_only && sells(&member) && member.band(&full).is_some());

    manager.approvals.update(|book| book.mirror_rebate_fees(fees.to_vec(), &[], NOW)).unwrap();
    member.pass(&mut manager, false).await;
    assert!(!sells(&member) && member.band(&full).is_some());
}

#[tokio::test(start_paused = true)]
async fn nothing_is_free_in_the_summary_and_bids_stay_within_the_payback_limit() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    limit(&manager, Scope::All);
    choose_goal(&manager, 200_000);
    member.pass(&mut manager, false).await;

    let offers = member.offers.peers.values();
    let asks = offers.clone().flat_map(|offer| offer.send.iter());
    assert_eq!(asks.map(|tier| tier.price_ppm).min(), Some(225), "15 % of the fee rate");
    let highest_msat = offers.map(|offer| total_price_msat(&offer.receive)).max().unwrap();
    assert!((1..=LIMIT_MSAT).contains(&highest_msat), "{highest_msat}");
}

/// Every other node is a partner that would lend on all its channels, which are at half.
async fn balanced_partners(world: &World) -> impl Iterator<Item = (NodeKey, Lending)> {
    let PublicGraph { edges, names } = world.graph().await.unwrap();
    names.into_iter().map(move |(key, _)| {
        let loans = edges.iter().filter(|edge| edge.ends.contains(&key)).map(|edge| {
            let band = Band { floor_sat: 0, ceiling_sat: edge.capacity_sat };
            Loan::new(ChannelId(edge.id), edge.capacity_sat, edge.capacity_sat / 2, band)
        });
        (key, Lending::new(1, false, &BTreeSet::new(), loans))
    })
}

#[tokio::test(start_paused = true)]
async fn own_payments_wait_for_the_leader_and_pass_no_shortage_to_a_partner() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    let pays_alone = |proposals: Vec<Proposal>| methods(&proposals).contains(&Method::Circular);
    choose_goal(&manager, 200_000);

    assert!(!pays_alone(member.pass(&mut manager, false).await));
    assert!(pays_alone(member.pass(&mut manager, true).await));

    member.terms.partners.loans = balanced_partners(&world).await.collect();
    assert!(!pays_alone(member.pass(&mut manager, true).await));
}

#[tokio::test(start_paused = true)]
async fn own_payments_pass_a_partners_unpublished_channel_only_if_it_has_other_groups() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    let pays_alone = |proposals: Vec<Proposal>| methods(&proposals).contains(&Method::Circular);
    choose_goal(&manager, 200_000);
    member.pass(&mut manager, false).await;

    let nodes: BTreeSet<NodeKey> = balanced_partners(&world).await.map(|(key, _)| key).collect();
    let no_loans = || nodes.iter().map(|key| (*key, Lending::new(1, false, &BTreeSet::new(), [])));
    member.terms.partners.loans = no_loans().collect();
    assert!(!pays_alone(member.pass(&mut manager, true).await), "withheld channels");

    let naming = |named: BTreeSet<u64>| nodes.iter().map(|key| (*key, named.clone())).collect();
    let channels = world.graph().await.unwrap().edges.iter().map(|edge| edge.id).collect();
    member.terms.partners.partial_lenders = naming(channels);
    assert!(!pays_alone(member.pass(&mut manager, true).await), "channels with an open cycle");

    member.terms.partners.partial_lenders = naming(BTreeSet::new());
    assert!(pays_alone(member.pass(&mut manager, true).await), "channels of other groups");

    member.terms.partners.loans = balanced_partners(&world).await.collect();
    assert!(!pays_alone(member.pass(&mut manager, true).await), "published loans");

    member.terms.partners.loans = no_loans().collect();
    member.terms.partners.trusted.clone_from(&nodes);
    assert!(!pays_alone(member.pass(&mut manager, true).await), "channels between our partners");
}

#[tokio::test(start_paused = true)]
async fn the_smallest_of_a_channels_loans_in_several_groups_limits_an_own_payment() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::with_partner(&world).await;
    choose_goal(&manager, 200_000);
    member.pass(&mut manager, false).await;

    let target = member.pass(&mut manager, true).await[0].need.channel;
    let refills = |mut proposals: Vec<Proposal>| {
        proposals.retain(|proposal| proposal.need.channel == target);
        methods(&proposals).contains(&Method::Circular)
    };
    let edges = world.graph().await.unwrap().edges;
    let ends = edges.iter().find(|edge| edge.id == target).unwrap().ends;
    let balanced: Vec<_> =
        balanced_partners(&world).await.filter(|(key, _)| ends.contains(key)).collect();

    // The older group has not seen the cycles that have refilled the peer.
    for (key, lending) in &balanced {
        let drained = lending.loans().iter().map(|loan| Loan { local_sat: 0, ..*loan });
        member.terms.partners.loans.insert(*key, Lending::new(1, false, &BTreeSet::new(), drained));
    }
    assert!(refills(member.pass(&mut manager, true).await));

    for (key, lending) in &balanced {
        member.terms.partners.loans.get_mut(key).unwrap().merge(lending);
    }
    assert!(!refills(member.pass(&mut manager, true).await));
}

#[tokio::test(start_paused = true)]
async fn a_payment_that_meets_another_nodes_correction_is_failed_back_and_tried_again() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    choose_goal(&manager, 200_000);
    let proposal = world.plan(&mut manager, NOW).await.remove(0);
    let before = world.local_balances().await;

    *world.rival.lock().unwrap() = crate::manager::Rival::AfterNextSend;
    let done = manager.pay_circular(&proposal, NOW).await.unwrap();
    assert_eq!(done.why.unwrap(), "other payments were filling the channel at the same time");
    assert_eq!(world.local_balances().await, before);

    *world.rival.lock().unwrap() = crate::manager::Rival::Absent;
    assert!(manager.pay_circular(&proposal, NOW).await.unwrap().moved_msat > 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_stays_open_for_ten_minutes_after_a_partial_payment() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    choose_goal(&manager, 200_000);
    let mut partial = world.plan(&mut manager, NOW).await.remove(0);
    partial.quote.amount_sat /= 4;
    partial.quote.max_cost_msat /= 4;
    assert!(manager.pay_circular(&partial, NOW).await.unwrap().moved_msat > 0);

    // No channel is below this threshold.
    choose_goal(&manager, 0);
    let proposals = world.plan(&mut manager, NOW + 599).await;
    let targets: Vec<u64> = proposals.iter().map(|proposal| proposal.need.channel).collect();
    assert_eq!(targets, [partial.need.channel]);
    assert!(world.plan(&mut manager, NOW + 600).await.is_empty());
}
