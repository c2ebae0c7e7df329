//! The stored trust and the tag, in the messages of a running agent.

use super::*;
use crate::store::DataDir;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_members_channel_is_not_lent_until_the_stored_trust_is_lost() {
    let mut operator = Operator::new();
    operator.start().await.stop().await;

    let directory = DataDir::new(operator.directory.path());
    let mut trusted = directory.trusted().unwrap();
    trusted.revoked.insert(Peer::Bob.key());
    directory.store_trusted(&trusted).unwrap();

    for is_revoked in [true, false] {
        let mut agent = Agent::start(&operator.sources, &operator.group);
        let me = agent.parts.cycles.groups.view().unwrap().me;
        let lending = |agent: &Agent| {
            agent
                .parts
                .cycles
                .policy
                .group_state(member::ID)
                .lock()
                .latest()
                .lending
                .get(&me)
                .cloned()
        };
        agent.run_until(&mut operator.group, "loans", |agent, _| lending(agent).is_some()).await;
        let lending = lending(&agent).unwrap();
        agent.stop().await;

        let lends = |peer: Peer| lending.loans().iter().any(|loan| loan.channel == peer.channel());
        assert!(lends(Peer::Shop) && !lending.trusts(Peer::Shop.key()));
        assert_eq!([lends(Peer::Bob), lending.trusts(Peer::Bob.key())], [!is_revoked; 2]);

        std::fs::remove_file(directory.trusted_file()).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_agent_draws_a_new_tag_for_each_summary() {
    let mut operator = Operator::new();
    operator.set("rebalancing.goal", "earnings");
    let mut agent = Agent::start(&operator.sources, &operator.group);

    // All four are equal once in a billion runs.
    let mut tags = BTreeSet::new();
    for _ in 0..4 {
        let published = agent.observe(&mut operator.group, 0, "the tag").await;
        tags.insert(published[0].summary.tag().unwrap().to_string());
    }
    agent.stop().await;

    assert!(tags.len() > 1, "{tags:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_reports_each_change_of_trust_once_and_an_absent_node_can_be_revoked() {
    let mut operator = Operator::new();
    let short = |peer: Peer| format!("{:.8}", peer.key().to_string());
    let reports = |agent: &Agent| agent.events("trust_changed");
    let mut agent = operator.start().await;
    agent.run_until(&mut operator.group, "a report", |agent, _| !reports(agent).is_empty()).await;
    assert!(Peer::MEMBERS.iter().all(|peer| reports(&agent)[0].contains(&short(*peer))));
    agent.stop().await;

    operator.set("rebalancing.goal_scope", "members");
    operator.set("group.members", &member_list(&[Peer::Bob, Peer::Carol, Peer::Sink]));
    let mut agent = Agent::start(&operator.sources, &operator.group);
    agent.run_until(&mut operator.group, "a report", |agent, _| !reports(agent).is_empty()).await;
    let expected =
        format!("free of charge: {}. No longer trusted: {}.", short(Peer::Sink), short(Peer::Dave));
    assert!(reports(&agent)[0].contains(&expected), "{:?}", reports(&agent));

    // The sink is listed, and runs no agent.
    let has_goal =
        |agent: &Agent| agent.parts.cycles.policy.approvals.policy().balances(&Peer::Sink.key());
    assert!(has_goal(&agent));

    agent.parts.cycles.set_trust(None, Some(short(Peer::Sink)), true).unwrap();
    agent.run_until(&mut operator.group, "the revocation", |agent, _| !has_goal(agent)).await;
    assert!(reports(&agent)[1].contains(&format!("No longer trusted: {}.", short(Peer::Sink))));
    assert_eq!(reports(&agent).len(), 2);
    agent.stop().await;
}
