//! A member's offers to its group, and the alternation between group cycles and own payments.

#[path = "group/balance.rs"]
mod balance;

use super::payback::{LIMIT_MSAT, limit};
use super::{Fees, Inputs, LiquidityManager, Mode, NOW, World, manager, terms};
use debal_liquidity::payback::Scope;
use debal_liquidity::{ChannelSettings, Method, Policy, Proposal};
use debal_protocol::cycles::{Offer, Tiers};
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::payback::cycle_room;
use debal_rebalance::manager::preview::{OfferPreview, ProspectiveGroup};
use debal_rebalance::manager::{GroupOffers, GroupTerms};
use std::collections::BTreeSet;
use std::sync::Arc;

struct Member<'a> {
    world: &'a World,
    terms: GroupTerms,
    offers: GroupOffers,
    /// The mode that it would have in a group, if it is in none yet.
    prospective_mode: Option<Mode>,
    /// The queue whose policy is replaced just after the terms have been read.
    reloading: Option<Arc<debal_rebalance::manager::ApprovalQueue>>,
}

impl<'a> Member<'a> {
    async fn new(world: &'a World) -> Self {
        let terms = GroupTerms {
            public: world.local_balances().await.into_keys().collect(),
            has_partners: true,
            lend_band_ppm: 200_000,
            exposure_sat: u64::MAX,
            ..GroupTerms::default()
        };

        Self {
            world,
            terms,
            offers: GroupOffers::default(),
            prospective_mode: None,
            reloading: None,
        }
    }

    /// Runs a pass. With `planned`, the leader's plans have just left every bid unserved.
    async fn pass(&mut self, manager: &mut LiquidityManager<'_>, planned: bool) -> Vec<Proposal> {
        self.terms.planned = if planned { self.offers.bidding.clone() } else { BTreeSet::new() };
        let add_group = |inputs: &mut Inputs<'_>| {
            let terms = self.terms.clone();
            match self.prospective_mode {
                Some(mode) => inputs.prospective_group = Some(ProspectiveGroup { terms, mode }),
                None => inputs.group = Some(terms),
            }
            if let Some(queue) = self.reloading.take() {
                queue.update_policy(|_| ());
            }
            Fees::default()
        };

        let decision = self.world.run_pass(manager, NOW, add_group).await.unwrap();
        if let Some(offers) = decision.offers {
            self.offers = offers;
        }
        decision.proposals
    }

    fn offer_for(&self, channel: &LocalChannel) -> Option<&Offer> {
        self.offers.peers.get(&channel.peer)
    }
}

fn total_price_msat(tiers: &Tiers) -> u64 {
    tiers.price_msat(tiers.total_sat() * 1_000).unwrap()
}

fn methods(proposals: &[Proposal]) -> BTreeSet<Method> {
    proposals.iter().map(|proposal| proposal.quote.method).collect()
}

#[tokio::test(start_paused = true)]
async fn the_group_goes_first_at_no_more_than_the_cost_alone_and_for_one_epoch() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::new(&world).await;
    let cyd = world.channel_with("cyd").await;
    assert_eq!(methods(&member.pass(&mut manager, false).await), [Method::Cycle].into());
    let bids = member.offer_for(&cyd).unwrap().receive.clone();

    let alone = member.pass(&mut manager, true).await;
    assert_eq!(methods(&alone), [Method::Circular].into());
    let sum = |of: fn(&Proposal) -> u64| alone.iter().map(of).sum::<u64>();
    let unrouted_sat = alone[0].need.amount_sat - sum(|proposal| proposal.quote.amount_sat);
    // The amount without a route is bid at the fee limit of 1,000 ppm. Rates are rounded up.
    let most_msat =
        sum(|proposal| proposal.quote.cost_msat + proposal.quote.amount_sat / 1_000) + unrouted_sat;
    assert!((1..=most_msat).contains(&total_price_msat(&bids)), "{bids:?} {alone:?}");

    assert_eq!(methods(&member.pass(&mut manager, false).await), [Method::Cycle].into());
    member.terms.has_partners = false;
    assert_eq!(methods(&member.pass(&mut manager, false).await), [Method::Circular].into());
}

#[tokio::test(start_paused = true)]
async fn nothing_is_bid_before_it_is_approved_and_nothing_is_offered_by_an_observer() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Suggest), directory.path());
    let mut member = Member::new(&world).await;
    let cyd = world.channel_with("cyd").await;
    member.pass(&mut manager, false).await;
    let free = &member.offer_for(&cyd).unwrap().receive;
    assert!(free.total_sat() > 0 && total_price_msat(free) == 0, "{free:?}");

    let approvals = Arc::clone(&manager.approvals);
    let policy = manager.approvals.policy();
    let id =
        serde_json::json!(approvals.proposals())["approvals"][0]["id"].as_str().unwrap().to_owned();
    let approved = approvals.resolve(&id, true, NOW).unwrap();
    approvals.update(|book| book.reserve(&approved, &policy, NOW)).unwrap().unwrap();
    let price_msat = approved.quote.max_cost_msat;
    member.terms.costs = vec![(cyd.peer, NOW, price_msat / 2)];
    assert_eq!(member.pass(&mut manager, false).await, []);
    let bid_msat = total_price_msat(&member.offer_for(&cyd).unwrap().receive);
    assert!((1..=price_msat - price_msat / 2).contains(&bid_msat), "{bid_msat} of {price_msat}");

    // The epoch did not serve it, so the node's own route is proposed instead.
    assert_eq!(methods(&member.pass(&mut manager, true).await), [Method::Circular].into());
    member.pass(&mut manager, false).await;
    assert_eq!(total_price_msat(&member.offer_for(&cyd).unwrap().receive), 0);

    approvals.set_policy(Policy::from(&terms(Mode::Observe)));
    member.pass(&mut manager, false).await;
    let mut offers = member.offers.peers.values();
    assert!(offers.all(|offer| offer.receive.total_sat() + offer.send.total_sat() == 0));
}

#[tokio::test(start_paused = true)]
async fn private_and_excluded_channels_are_not_offered_and_lending_costs_a_target_its_fee_limit() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::new(&world).await;
    let cyd = world.channel_with("cyd").await;
    let mut policy = Policy::clone(&manager.approvals.policy());
    policy.enforce_target = true;
    manager.approvals.set_policy(policy.clone());
    member.pass(&mut manager, false).await;
    let (source, offer) =
        member.offers.peers.iter().find(|(_, offer)| offer.send.total_sat() > 0).unwrap();
    assert_eq!(offer.send.iter().map(|tier| tier.price_ppm).collect::<Vec<_>>(), [0, 1_000]);

    let source = *source;
    let mut settings = ChannelSettings { never_source: Some(true), ..ChannelSettings::default() };
    policy.settings.insert_peer(&source, settings);
    manager.approvals.set_policy(policy.clone());
    member.terms.public.remove(&cyd.id);
    member.pass(&mut manager, false).await;
    assert_eq!(member.offers.peers[&source].send, Tiers::default());
    assert_eq!(member.offer_for(&cyd), None);

    settings.share = Some(false);
    policy.settings.insert_peer(&source, settings);
    manager.approvals.set_policy(policy);
    member.pass(&mut manager, false).await;
    assert!(!member.offers.peers.contains_key(&source));
}

#[tokio::test(start_paused = true)]
async fn a_need_beside_an_excluded_parallel_channel_is_left_to_own_payments() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::new(&world).await;
    let peer = world.channel_with("ada").await.peer;
    let mut parallel = debal_rebalance::engine::Payer::channels(&world).await.unwrap();
    parallel.retain(|channel| channel.peer == peer);
    parallel.sort_by_key(|channel| channel.local_sat);
    let mut policy = Policy::clone(&manager.approvals.policy());
    let settings = ChannelSettings { never_target: Some(true), ..ChannelSettings::default() };
    policy.settings.insert_channel(parallel[1].id, settings);
    // Otherwise the full channel would cover its need.
    let own_target = ChannelSettings { target_ppm: Some(500_000), ..ChannelSettings::default() };
    policy.settings.insert_channel(parallel[0].id, own_target);
    policy.enforce_target = true;
    manager.approvals.set_policy(policy);

    member.pass(&mut manager, false).await;
    assert_eq!(member.offer_for(&parallel[0]).unwrap().receive, Tiers::default());
    let mut alone = member.pass(&mut manager, true).await;
    alone.retain(|proposal| proposal.need.channel == parallel[0].id);
    assert!(!methods(&alone).contains(&Method::Cycle), "{alone:?}");
    assert!(member.terms.planned.contains(&parallel[0].id));
}

#[tokio::test(start_paused = true)]
async fn a_peer_with_a_private_parallel_channel_is_not_offered() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::new(&world).await;
    let ada = world.channel_with("ada").await;
    member.pass(&mut manager, false).await;
    assert_eq!(member.offer_for(&ada).unwrap().channels.len(), 2);

    member.terms.public.remove(&ada.id);
    member.pass(&mut manager, false).await;
    assert!(!member.offers.peers.contains_key(&ada.peer));
}

#[tokio::test(start_paused = true)]
async fn bids_stay_within_the_payback_limit_and_end_at_it() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::new(&world).await;
    let cyd = world.channel_with("cyd").await;
    member.pass(&mut manager, false).await;
    assert!(total_price_msat(&member.offer_for(&cyd).unwrap().receive) > LIMIT_MSAT);

    limit(&manager, Scope::All);
    assert_eq!(methods(&member.pass(&mut manager, false).await), [Method::Cycle].into());
    assert!((1..=LIMIT_MSAT).contains(&total_price_msat(&member.offer_for(&cyd).unwrap().receive)));

    // The node's own payment uses the limit up while the bid is still published.
    let published = member.offers.clone();
    let alone = member.pass(&mut manager, true).await;
    let paid_msat = manager.pay_circular(&alone[0], NOW).await.unwrap().fee_msat;
    let room = manager.approvals.book(|book| {
        cycle_room(book.read(), &published.policy, published.peers.iter(), NOW).by_peer_msat
    });
    assert_eq!(room, [(cyd.peer, LIMIT_MSAT - paid_msat)].into());
    assert_eq!(member.pass(&mut manager, false).await, []);
    assert_eq!(total_price_msat(&member.offer_for(&cyd).unwrap().receive), 0);
    assert_eq!(super::why(&manager, &world, "cyd").await["reason"], "payback_peer");
}

#[tokio::test(start_paused = true)]
async fn an_observer_outside_a_group_previews_the_offers_that_it_then_makes() {
    for mode in [Mode::Suggest, Mode::Act] {
        let world = World::new(&[("cyd", 100_000)]);
        let directory = tempfile::tempdir().unwrap();
        let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
        let mut member = Member::new(&world).await;
        member.prospective_mode = Some(mode);
        assert_eq!(methods(&member.pass(&mut manager, false).await), [Method::Circular].into());
        assert!(member.offers.peers.is_empty(), "nothing is published");
        let preview = manager.approvals.offer_preview().unwrap();
        assert!(preview.sell_sat > 0, "{preview:?}");

        member.prospective_mode = None;
        manager.approvals.set_policy(Policy::from(&terms(mode)));
        member.pass(&mut manager, false).await;
        assert_eq!(OfferPreview::of(&member.offers), preview, "{mode:?}");
        assert_eq!(manager.approvals.offer_preview(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reload_after_the_terms_were_read_outdates_the_offers() {
    let world = World::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut member = Member::new(&world).await;

    member.reloading = Some(Arc::clone(&manager.approvals));
    for is_current in [false, true] {
        member.pass(&mut manager, false).await;
        assert_eq!(Arc::ptr_eq(&member.offers.policy, &manager.approvals.policy()), is_current);
    }
}
