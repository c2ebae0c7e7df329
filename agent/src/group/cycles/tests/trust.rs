//! The stored trust and the tag, in the messages of a running agent.

use super::*;
use crate::store::{DataDir, StoredKey};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_members_channel_is_not_lent_until_the_stored_trust_is_lost() {
    let mut operator = Operator::new();
    operator.start().await.stop().await;

    let directory = DataDir::new(operator.directory.path());
    let mut trusted = directory.trusted().unwrap();
    trusted.revoked.insert(StoredKey(Peer::Bob.key()));
    directory.store_trusted(&trusted).unwrap();

    for is_revoked in [true, false] {
        let mut agent = Agent::start(&operator.sources, &operator.group);
        let me = agent.parts.cycles.view().unwrap().me;
        let lending = |agent: &Agent| agent.parts.cycles.state().lending.get(&me).cloned();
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
