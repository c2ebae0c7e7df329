//! A second ring, of Bob and the shop, beside that of Bob, Carol and Dave.

use super::member::ID;
use super::*;
use crate::group::assignment::Access;
use crate::group::link::{Inbound, LinkEnd};
use debal_crypto::Digest;
use debal_liquidity::Origin;
use debal_liquidity::payback::{Bought, CyclePurchase};
use debal_liquidity::status::RingCause;
use debal_protocol::cycles::lending::{Lending, PartialLoans};
use debal_protocol::cycles::{Extension as _, Message, RefusedChannels, Summary};
use debal_rebalance::group::EmptyPlan;
use debal_types::ChannelId;
use std::time::{Duration, Instant};

const SECOND: Digest = Digest([3; 32]);

/// Returns once the second ring has a summary. Carol is a guest there.
async fn add_ring(operator: &mut Operator, agent: &mut Agent) -> LinkEnd {
    let ring_count = |agent: &Agent| agent.parts.cycles.groups.config().rings.len();
    let rings_before = ring_count(agent);
    operator.set("group.rings.second", &member_list(&[Peer::Bob, Peer::Shop]));
    // The reload's event comes before the lists and the trust are in force.
    let has_list = |agent: &Agent, _: &Group| ring_count(agent) > rings_before;
    agent.run_until(&mut operator.group, "the new list", has_list).await;

    let mut view = operator.group.view();
    view.id = SECOND;
    view.epoch = 900;
    view.members[2].key = Peer::Shop.key();
    let (_, link) = agent.parts.cycles.groups.links.add(Some("second".parse().unwrap()));
    link.view.send_replace(Some(view));

    agent.run_until(&mut operator.group, "its summary", |agent, _| summary(agent).is_some()).await;
    link
}

fn summary(agent: &Agent) -> Option<Summary> {
    agent.parts.cycles.policy.group_state(SECOND).lock().published.clone()
}

fn peers_where(test: impl Fn(Peer) -> bool) -> Vec<Peer> {
    Peer::ALL.into_iter().filter(|peer| test(*peer)).collect()
}

fn published_peers(summary: &Summary) -> Vec<Peer> {
    peers_where(|peer| summary.channels.iter().any(|shared| shared.channel == peer.published_id()))
}

fn lent_peers(lending: &Lending) -> Vec<Peer> {
    peers_where(|peer| lending.loans().iter().any(|loan| loan.channel == peer.published_id()))
}

/// The peers whose priced offers a plan could use now.
fn priced_peers(agent: &Agent, group: Digest) -> Vec<Peer> {
    let offers =
        agent.parts.cycles.policy.state().member.in_group(group, |member| member.offers().clone());
    peers_where(|peer| {
        offers
            .peers
            .get(&peer.key())
            .is_some_and(|offer| offer.send.total_sat() + offer.receive.total_sat() > 0)
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_ring_takes_only_its_own_peers_and_leaves_the_other_offers_in_force() {
    let mut operator = Operator::new();
    let mut agent = operator.start().await;
    let mut priced = priced_peers(&agent, ID);
    assert!(priced.starts_with(&[Peer::Bob, Peer::Shop]), "{priced:?}");

    let _link = add_ring(&mut operator, &mut agent).await;
    let has_moved = |agent: &Agent, _: &Group| !priced_peers(agent, ID).contains(&Peer::Shop);
    agent.run_until(&mut operator.group, "the shop's move", has_moved).await;
    priced.retain(|peer| *peer != Peer::Shop);
    assert_eq!(priced_peers(&agent, ID), priced);

    let me = operator.group.view().me;
    let lending =
        agent.parts.cycles.policy.group_state(SECOND).lock().latest().lending[&me].clone();
    assert_eq!(published_peers(&summary(&agent).unwrap()), [Peer::Bob, Peer::Shop]);
    assert_eq!(priced_peers(&agent, SECOND), [Peer::Shop]);
    assert_eq!(lent_peers(&lending), [Peer::Bob, Peer::Shop]);
    assert_eq!(peers_where(|peer| lending.trusts(peer.key())), [Peer::Bob, Peer::Shop]);

    for published in agent.observe(&mut operator.group, 2, "the first ring").await {
        assert!(published.has_partial_loans);
        let lending = published.lending.unwrap();
        assert_eq!(published_peers(&published.summary), peers_where(|peer| peer != Peer::Shop));
        assert_eq!(lent_peers(&lending), peers_where(|peer| peer != Peer::Shop));
        assert_eq!(peers_where(|peer| lending.trusts(peer.key())), Peer::MEMBERS);
    }
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_recent_notice_of_other_groups_opens_a_members_channels() {
    let mut operator = Operator::new();
    let mut agent = operator.start().await;
    assert_eq!(agent.parts.cycles.status.privacy().unwrap()["partial_loans"], false);
    let link = add_ring(&mut operator, &mut agent).await;

    let notice = PartialLoans { epoch: 899 }.to_payload();
    assert_eq!(notice, [0xff, 11, 251, 131, 3]);
    let from_shop = |payload| Inbound { from: Peer::Shop.key(), payload };
    let loans = |epoch| from_shop(Lending::new(epoch, false, &BTreeSet::new(), []).to_payload());
    let is_open = |agent: &Agent| {
        let partners = agent.parts.cycles.policy.partners(&agent.parts.cycles.groups.running());
        partners.partial_lenders.contains_key(&Peer::Shop.key())
    };

    link.inbound.send(from_shop(notice)).await.unwrap();
    link.inbound.send(loans(900)).await.unwrap();
    let summary = Message::encode(&[Message::Summary(summary(&agent).unwrap())]).unwrap();
    link.inbound.send(from_shop(summary)).await.unwrap();
    agent.run_until(&mut operator.group, "the notice", |agent, _| is_open(agent)).await;

    link.inbound.send(loans(901)).await.unwrap();
    agent.run_until(&mut operator.group, "its end", |agent, _| !is_open(agent)).await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_in_one_ring_holds_in_all() {
    let mut operator = Operator::new();
    let mut agent = operator.start().await;
    let _link = add_ring(&mut operator, &mut agent).await;

    let cycles = &agent.parts.cycles;
    let groups = cycles.groups.running();
    cycles.set_trust(Some(groups[1].link.slot()), Some(Peer::Bob.key().to_string()), true).unwrap();

    let trusted = |group| {
        peers_where(|peer| cycles.policy.trust.trusted_members(group).contains(&peer.key()))
    };
    assert_eq!(trusted(&groups[0]), [Peer::Carol, Peer::Dave]);
    assert_eq!(trusted(&groups[1]), [Peer::Shop]);
    agent.run_until(&mut operator.group, "the offers' end", |agent, _| !agent.has_offers()).await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ring_that_forms_or_floods_holds_up_no_other() {
    let mut operator = Operator::new();
    let mut agent = operator.start().await;
    let link = add_ring(&mut operator, &mut agent).await;

    agent.parts.cycles.groups.running()[1].link.set_forming(true);
    assert_eq!(
        peers_where(|peer| agent.parts.cycles.groups.is_home_forming(peer.key())),
        [Peer::Shop]
    );

    // It keeps its queue full, and each message is also a job for the planner.
    let payload = RefusedChannels::new([ChannelId(1)]).unwrap().to_payload();
    let message = Inbound { from: Peer::Shop.key(), payload };
    let inbound = link.inbound.clone();
    let flood = tokio::spawn(async move { while inbound.send(message.clone()).await.is_ok() {} });

    let published = agent.observe(&mut operator.group, 2, "the flood").await;
    assert!(published.iter().any(|sent| sent.is_refresh));
    assert!(!flood.is_finished());
    flood.abort();
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_channel_that_is_not_shared_is_never_called_balanced() {
    let mut operator = Operator::new();
    operator.set("group.private_channels", "false");
    let mut agent = Agent::start(&operator.sources, &operator.group);
    agent.observe(&mut operator.group, 0, "the start").await;

    let cycles = &agent.parts.cycles;
    let group = &cycles.groups.running()[0];
    let network = cycles.status.network_of(group.link.slot()).unwrap();
    // 90, 90 and 50 %; the channels with the two non-members do not count.
    assert_eq!([network.channels.len(), network.imbalance_ppm as usize / 10_000], [3, 53]);

    cycles.status.group_record(ID).lock().empty_reason = Some(EmptyPlan::Balanced);
    let reason = cycles.status.empty_reason(group, Some(&network)).unwrap_or_default();
    assert!(reason.contains("held 90 % of its channel"), "{reason}");
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_missed_its_roll_call_blocks_the_ring_and_an_unconnected_one_does_not() {
    let mut operator = Operator::new();
    let agent = operator.start().await;
    let cause_with = |silent_since| {
        let mut view = operator.group.view();
        view.leader = Some(Peer::Bob.key());
        let leader = view.members.iter_mut().find(|member| member.key == Peer::Bob.key()).unwrap();
        leader.connected = false;
        leader.silent_since = silent_since;
        agent.link.view.send_replace(Some(view));
        agent.parts.cycles.status.verdicts()[0].cause
    };

    assert_ne!(cause_with(None), RingCause::Offline);
    assert_eq!(cause_with(Some(Instant::now() - Duration::from_secs(90))), RingCause::Offline);
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_names_a_payback_limit_that_leaves_a_listed_channel_short() {
    let mut operator = Operator::new();
    operator.set("group.members", &member_list(&[Peer::Bob, Peer::Carol, Peer::Dave, Peer::Sink]));
    let agent = operator.start().await;
    let line = |agent: &Agent| {
        agent.parts.cycles.status.payback_line(&agent.parts.cycles.groups.running()[0].list)
    };
    assert_eq!(line(&agent), None);

    let now_s = crate::clock::unix_ms() / 1_000;
    let bought = Bought::new(1_000_000, 100_000_000);
    let mut cycle = CyclePurchase::new("1".into(), Peer::Sink.key(), Origin::Demand, bought);
    cycle.committed_s = Some(now_s);
    agent
        .parts
        .cycles
        .policy
        .approvals
        .update(|book| book.mirror_cycles(vec![cycle], now_s))
        .unwrap();

    let text = line(&agent).unwrap();
    assert!(text.contains("payback_peer_sat"), "{text}");
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_younger_invited_group_gets_only_its_members_channels_and_no_trust() {
    let mut operator = Operator::new();
    let agent = operator.start().await;
    let cycles = &agent.parts.cycles;

    let mut view = operator.group.view();
    view.id = SECOND;
    view.members.remove(2);
    view.members[1].key = Peer::Shop.key();
    let (invited, link) = cycles.groups.links.add(None);
    link.view.send_replace(Some(view));

    let peers = |slot, access| {
        peers_where(|peer| cycles.groups.assignment().access(slot, peer.key()) == access)
    };
    assert_eq!(peers(invited.slot(), Access::Home), [Peer::Shop]);
    assert_eq!(peers(invited.slot(), Access::Loans), [Peer::Bob]);
    assert_eq!(peers(cycles.groups.oldest_slot().unwrap(), Access::None), [Peer::Shop]);
    assert_eq!(cycles.policy.trust.trusted_members(&cycles.groups.running()[1]), BTreeSet::new());
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bid_for_a_new_members_channel_waits_as_long_as_an_own_payment() {
    let mut operator = Operator::new();
    operator.set(&format!("channels.{}.target", Peer::Dave.channel()), "75%");
    let mut agent = operator.start().await;

    // An instant in the future has no age, however slow the machine is.
    let recently = Instant::now() + Duration::from_secs(3_600);
    let earlier = Instant::now().checked_sub(Duration::from_secs(60)).unwrap();
    for (regrouped_at, has_bid) in [(recently, false), (earlier, true)] {
        agent.parts.cycles.policy.group_state(ID).lock().regrouped_at = Some(regrouped_at);
        let published = agent.observe(&mut operator.group, 2, "the bids").await;
        // On a busy machine, a refresh can precede the summary, and has no bids.
        let summary = &published.iter().find(|sent| !sent.is_refresh).unwrap().summary;
        let bids = |peer: Peer| {
            let mut channels = summary.channels.iter();
            channels.any(|own| own.channel == peer.published_id() && own.receive.total_sat() > 0)
        };
        assert_eq!([Peer::Dave, Peer::Sink].map(bids), [has_bid, true]);
    }
    agent.stop().await;
}
