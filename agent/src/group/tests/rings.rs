//! Sessions of several groups on one node, and the check of a new roster.

use super::*;
use crate::group::list_link::member_list;

fn wires(connected: &[[u8; 2]]) -> Arc<Mutex<Wires>> {
    let connected = connected.iter().copied().collect();
    Arc::new(Mutex::new(Wires { connected, ..Wires::default() }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_share_nine_groups_over_one_subscription_while_one_group_floods() {
    let wires = wires(&[[0, 1]]);
    let hosts = [0, 1].map(|number| Host::new(number, Some(&wires)));
    let mut members = Vec::new();
    for number in 0..9 {
        for (host, group) in hosts.iter().zip(founders(&format!("ring-{number}"), &[0, 1])) {
            members.push(host.start(group, None, RosterCheck::Passed).await);
        }
    }
    for member in &members {
        member.sees_online(2).await;
    }

    // Nobody reads this group's messages, and they exceed every limit.
    let flooder = members[0].link.clone();
    let flood = || (0..1_500).for_each(|_| flooder.send(node(1), vec![0; 100]));
    for (number, pair) in (0..).zip(members.chunks_mut(2)).skip(1) {
        let sender = pair[0].link.clone();
        flood();
        sender.send(node(1), vec![number]);
        let received = timeout(LIMIT, pair[1].inbound.recv()).await.unwrap();
        assert_eq!(received, Some(Inbound { from: node(0), payload: vec![number] }));
    }
    assert_eq!(wires.lock().unwrap().subscriptions, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_its_list_has_led_among_strangers_stores_and_announces_nothing() {
    let wires = wires(&[[0, 1], [1, 2]]);
    let members = Member::founders(2, 600_000, &wires).await;
    let inviter = &members[1];
    inviter.sees_online(2).await;
    let invitation = inviter.session.call(|session| {
        session.group.invite_listed(node(2), [1; 16], &[], session.clock.now()).unwrap()
    });
    let invitation = invitation.await.unwrap();

    let (crypto, profile) = candidate(2, &invitation.charter);
    let group = Group::join(crypto, &invitation, profile).unwrap();
    let check = RosterCheck::against(member_list(&listed(&[1, 2, 3])));
    let newcomer = Host::new(2, Some(&wires)).start(group, Some(invitation), check).await;
    wait_for_async("the verdict", LIMIT, async || {
        assert!(newcomer.link.view().borrow().is_none());
        let has_failed =
            |session: &mut Session| matches!(session.roster_check, RosterCheck::Failed);
        newcomer.session.call(has_failed).await.unwrap()
    })
    .await;

    assert!(!DataDir::new(newcomer.directory.path()).has_group());
    let roster = inviter.session.call(|session| session.group.members()).await.unwrap();
    assert!(!roster[2].has_contact);
}
