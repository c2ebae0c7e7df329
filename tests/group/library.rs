//! A program that embeds the agent through `debal::Daemon`, beside real lnd nodes.

use crate::harness::{Harness, LIMIT, ring};
use debal::Daemon;
use debal::daemon::{ChannelId, Error, Event, EventKind, Events, Mode, Request, Status, Vote};
use debal_test_support::{needs, wait_for_async};
use std::time::Duration;

async fn start(harness: &Harness, node: usize) -> Daemon {
    let builder = Daemon::builder()
        .config_file(harness.data_dir(node).join("debal.toml"))
        .mode(Mode::Suggest)
        .kappa(0.1)
        .theta(0.2)
        .tau(Duration::from_secs(3_600))
        .epoch_length(Duration::from_secs(4));
    builder.start().await.unwrap()
}

async fn next_of(events: &mut Events, is_wanted: impl Fn(EventKind) -> bool) -> Event {
    let found = async {
        loop {
            let event = events.next().await.unwrap();
            if is_wanted(event.kind) {
                return event;
            }
        }
    };
    tokio::time::timeout(LIMIT, found).await.unwrap()
}

fn emptiest(status: &Status) -> ChannelId {
    status.channels.iter().min_by_key(|channel| channel.local_sat).unwrap().id
}

async fn two_voters_remove_a_guest(harness: &Harness, founder: &Daemon, second: &Daemon) {
    // A sole voter promotes its first guest by itself, but a further one needs both voters (G7).
    let is_voter = async || second.invite(Duration::from_secs(600)).await;
    wait_for_async("the promotion", LIMIT, is_voter).await;
    let guest = start(harness, 2).await;
    guest.join(founder.invite(Duration::from_secs(600)).await.unwrap()).await.unwrap();
    let refused = guest.remove(harness.key(0)).await;
    assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
    assert!(founder.promote("nobody").await.is_err());

    for vote in [founder.promote(harness.key(2)).await, founder.remove(harness.key(2)).await] {
        assert!(matches!(vote, Ok(Vote::Pending { votes: 1, majority: 2, .. })), "{vote:?}");
    }
    wait_for_async("the second vote", LIMIT, async || second.remove(harness.key(2)).await).await;
    let is_removed = async || {
        let group = founder.request_rebalance().await.unwrap().group;
        group.unwrap().members.len() == 2
    };
    wait_for_async("the removal", LIMIT, is_removed).await;
    guest.stop().await;
}

#[needs(lnd)]
#[test]
fn a_program_forms_a_group_follows_its_events_and_rebalances() {
    let harness = Harness::new(3, &ring(3, 100));
    harness.configure(0, "group", "");
    harness.configure(1, "group", "");
    harness.configure(2, "group", "");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let founder = start(&harness, 0).await;
        let guest = start(&harness, 1).await;
        let mut events = guest.events();

        founder.create_group("embedded").await.unwrap();
        assert!(matches!(founder.create_group("second").await, Err(Error::Refused(_))));
        let invitation = founder.invite(Duration::from_secs(600)).await.unwrap().encode();
        guest.join(invitation.parse().unwrap()).await.unwrap();
        next_of(&mut events, |kind| {
            matches!(kind, EventKind::LeaderElected { leader: Some(_), .. })
        })
        .await;

        let status = guest.request_rebalance().await.unwrap();
        let group = status.group.as_ref().unwrap();
        assert_eq!((group.name.as_str(), group.members.len()), ("embedded", 2));
        let depleted = emptiest(&status);
        assert!(status.requests.contains(&Request::Outbound(depleted)), "{status:?}");

        let moved = guest.rebalance(None, depleted, 200_000, 500).await.unwrap();
        assert_eq!(moved.moved_sat, 200_000, "{moved:?}");
        // lnd reports the payment before both commitments have dropped its HTLC.
        harness.until("the new balances", || !harness.has_htlcs(1));
        let status = guest.request_rebalance().await.unwrap();
        assert_eq!(status.spent_day_msat, moved.fee_msat);
        assert!(!status.requests.contains(&Request::Outbound(depleted)), "{status:?}");

        two_voters_remove_a_guest(&harness, &founder, &guest).await;

        assert_eq!(guest.status().groups[0].label, "invited");
        assert!(matches!(guest.group("north").leave().await, Err(Error::InvalidInput(_))));
        guest.group("invited").invite(LIMIT).await.unwrap();

        guest.leave_group().await.unwrap();
        assert!(guest.status().group.is_none());
        guest.stop().await;
        founder.stop().await;
    });
}

#[needs(lnd)]
#[test]
fn a_program_learns_the_leader_and_its_part_in_a_cycle_as_typed_values() {
    let harness = Harness::new(3, &ring(3, 100));
    harness.configure(0, "group", &harness.targets(1, 2));
    harness.configure(2, "group", &harness.targets(0, 1));
    let start = async |node| {
        let builder = Daemon::builder().config_file(harness.data_dir(node).join("debal.toml"));
        builder.epoch_length(Duration::from_secs(6)).start().await.unwrap()
    };

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let founder = start(0).await;
        let guest = start(2).await;
        let depleted = emptiest(&founder.request_rebalance().await.unwrap());
        founder.create_group("typed").await.unwrap();
        let mut events = founder.events();
        let elected =
            next_of(&mut events, |kind| matches!(kind, EventKind::LeaderElected { .. })).await;
        let EventKind::LeaderElected { leader, .. } = elected.kind else { unreachable!() };
        assert_eq!(leader.unwrap().to_string(), harness.key(0));

        guest.join(founder.invite(LIMIT).await.unwrap()).await.unwrap();
        for node in [0, 2] {
            assert!(harness.agents[node].read("debal.toml").contains("mode = \"suggest\""));
            harness.text(node, "set mode act");
        }

        let cycle =
            next_of(&mut events, |kind| kind == EventKind::CycleCommitted).await.cycle.unwrap();
        let listed = crate::cycles::cycles(&harness, 0);
        let listed = listed.iter().find(|listed| listed["id"] == cycle.id).unwrap();
        assert_eq!(cycle.target, depleted);
        assert_eq!(listed["from"], cycle.source.to_string());
        assert_eq!(listed["amount_msat"], cycle.amount_msat);
        assert_eq!(listed["cost_msat"], cycle.cost_msat.unwrap());

        guest.stop().await;
        founder.stop().await;
    });
}
