//! One end-to-end test for each claim that DEBAL makes.
//!
//! Every agent and every Lightning node (LDK, on regtest) is a process of its own. The tests wait
//! for events, and take balances and payments from the nodes, never from the agents.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

#[allow(dead_code, reason = "it is shared with the tests of the command line")]
#[path = "../../sim-cluster/tests/cluster/mod.rs"]
mod cluster;
mod group;
mod member;
mod request;

use debal_protocol::cycles::Scorer;
use debal_protocol::cycles::demand::Forecaster;
use group::{Group, verify_offline};
use member::Member;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Three parts that no cycle connects, so that the tests do not disturb each other.
///
/// ```text
///                  bob       dave ---- relay1      The relays run no agent, so no
///                 /   \     /            |         member knows the balance of the
///   erin ---- alice -- carol --------- relay2      channel between them.
/// ```
const NETWORK: &str = "\
node1,  node2,  capacity_sat, balance1_sat, fee_ppm, member1, member2
erin,   alice,  4000000,      2000000,      100,     yes,     yes
alice,  bob,    4000000,      3600000,      100,     yes,     yes
bob,    carol,  4000000,      3600000,      100,     yes,     yes
carol,  alice,  4000000,      3600000,      100,     yes,     yes
carol,  dave,   4000000,      3600000,      100,     yes,     yes
dave,   relay1, 4000000,      3600000,      10,      yes,     no
relay1, relay2, 16000000,     8000000,      10,      no,      no
relay2, carol,  4000000,      3600000,      10,      no,      yes
";

/// The group on [`NETWORK`]. Tests that run at the same time share it, and the last one stops it.
fn shared_group() -> Arc<Group> {
    static RUNNING: Mutex<Weak<Group>> = Mutex::new(Weak::new());

    let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    let group = running.upgrade().unwrap_or_else(|| Arc::new(Group::start(NETWORK)));
    *running = Arc::downgrade(&group);
    group
}

#[test]
fn summaries_reach_every_member() {
    let group = shared_group();

    for member in &group.members {
        group.wait_for(&format!("{} to hold all summaries of an epoch", member.alias), || {
            let summaries = member.plan().members;
            let received = summaries.iter().filter(|summary| summary.offers.is_some());
            received.count() == group.members.len()
        });
    }
}

#[test]
fn the_leader_rotates_and_its_certificate_verifies_offline() {
    let group = shared_group();
    let alice = group.member("alice");

    let mut certificates = BTreeMap::new();
    group.wait_for("three different leaders", || {
        let status = alice.group_status();
        if let Some(leader) = status.leader {
            certificates.insert(leader, alice.certificate(status.epoch));
        }
        certificates.len() >= 3
    });

    for (leader, certificate) in certificates {
        let verified = verify_offline(&certificate).expect("the certificate is valid");
        assert_eq!(verified.group, alice.group_status().id);
        assert_eq!(verified.leader, leader);
        assert!(2 * verified.voted.len() > verified.counted.len(), "{verified:?}");

        assert!(verify_offline(&group::with_one_character_changed(&certificate)).is_none());
    }
}

#[test]
fn a_threshold_raises_a_request() {
    let group = shared_group();
    let erin = group.member("erin");
    let alice = group.member("alice");
    let channel = erin.channel_with(alice).channel;

    // Erin's side falls to 25 %, which is still above the default theta of 20 %.
    group::pay(&[erin, alice], 1_000_000);
    group.wait_for("erin's agent to see that", || {
        erin.known_balance_msat(channel).is_some_and(|msat| msat <= 1_000_000_000)
    });
    assert!(!erin.has_request(channel, "outbound"));

    // At 15 %, she lacks outbound liquidity, and alice inbound.
    group::pay(&[erin, alice], 400_000);
    group.wait_for("erin's request", || erin.has_request(channel, "outbound"));
    group.wait_for("alice's request", || alice.has_request(channel, "inbound"));
}

#[test]
fn a_gnn_scored_cycle_commits() {
    let group = shared_group();
    let dave = group.member("dave");
    let carol = group.member("carol");
    let channel = dave.channel_with(carol).channel;

    // Dave has 10 % of this channel, and can gain more only through both relays.
    let cycle = group.wait_for("a cycle through the relays", || {
        group::settled_cycles([dave, carol]).into_iter().find(|cycle| cycle.passes(channel))
    });

    assert_eq!(cycle.scorer, Scorer::Model);
    assert!(
        [dave, carol].into_iter().flat_map(Member::cycles).any(|cycle| cycle.has_gnn_estimate())
    );
    group.wait_for("dave's node to have more than 20 %", || {
        dave.channel_with(carol).local_msat.0 > 800_000_000
    });
}

/// Two live runs differ anyway, so this gives the leader's planner one fixed request.
#[test]
fn the_gnn_changes_a_plan_among_members() {
    let by_default = request::planned_routes(None);
    assert!(!by_default.is_empty());

    assert_eq!(by_default, request::planned_routes(Some(Forecaster::Gnn)));
    assert_ne!(by_default, request::planned_routes(Some(Forecaster::Counts)));
    assert_ne!(by_default, request::planned_routes(Some(Forecaster::Uniform)));
}

#[test]
fn the_imbalance_falls() {
    let group = shared_group();
    let triangle @ [alice, bob, _] = ["alice", "bob", "carol"].map(|alias| group.member(alias));

    // Its channels start at 90/10, an imbalance of 80 %, and no customer uses them.
    group.wait_for("an imbalance below 20 %", || match group::imbalance_percent(&triangle) {
        ..20 => Ok(()),
        percent => Err(format!("it is {percent} %")),
    });

    group.wait_for("the cycle that did it", || {
        let channel = alice.channel_with(bob).channel;
        group::settled_cycles(triangle).iter().any(|cycle| cycle.passes(channel))
    });
}

/// This test has its own group, because holding the cycles back would disturb the other tests.
#[test]
fn a_depleted_channel_announces_a_limit_until_a_cycle_refills_it() {
    let group = Group::fully_connected(&["alice", "bob", "carol"]);
    let [alice, bob, carol] = ["alice", "bob", "carol"].map(|alias| group.member(alias));
    let own_limit_msat = carol.known_limit_msat(alice, bob);

    // Alice keeps about 400,000 sat, less her reserve. The step below is 320,000, plus a mark.
    group.hold_cycles(true);
    group::pay(&[alice, bob, carol, alice], 1_600_000);
    group.wait_for("the limit", || carol.known_limit_msat(alice, bob) / 1_000 == 320_000);

    group.hold_cycles(false);
    group.wait_for("her own limit", || carol.known_limit_msat(alice, bob) == own_limit_msat);
    assert!(alice.channel_with(bob).local_msat.0 > 800_000_000);
}

/// A fault would disturb the other tests, so each of these has a group of its own.
mod under_faults {
    use crate::group::{self, Group};
    use crate::member::{Member, Outcome};

    #[test]
    fn a_failed_hop_changes_no_balance() {
        let group = Group::fully_connected(&["alice", "bob", "carol"]);
        let [alice, bob, carol] = ["alice", "bob", "carol"].map(|alias| group.member(alias));

        // The nodes hold back every cycle, so nothing else moves between the two readings.
        group.hold_cycles(true);
        group::pay(&[alice, bob, carol, alice], 1_600_000);
        let (opener, first_htlc) = group.wait_for("a cycle", || {
            group.members.iter().find_map(|member| Some((member, member.held_htlc()?)))
        });
        let before = group.balances();

        // The first hop succeeds. The second fails, because its receiver is offline.
        let forwarder = group.members.iter().find(|member| member.key == first_htlc.to).unwrap();
        let is_last = |member: &&Member| ![opener.key, forwarder.key].contains(&member.key);
        let last = group.members.iter().find(is_last).unwrap();
        last.set_offline(true);
        group.wait_for("the second hop to break", || !forwarder.channel_with(last).usable);
        opener.release(first_htlc);
        group.wait_for("the payment to fail", || opener.payments().failed > 0);
        last.set_offline(false);

        assert_eq!(group.balances(), before);

        group.hold_cycles(false);
        group.wait_for("the opener to report the failed hop", || {
            let mut cycles = opener.cycles().into_iter();
            cycles.any(|cycle| cycle.outcome == Outcome::RolledBack && cycle.failed_hop == Some(1))
        });
        group.wait_for("a later cycle", || group::settled_cycles(&group.members).pop());
        assert_ne!(group.balances(), before);
    }

    #[test]
    fn a_killed_leader_is_replaced() {
        let group = Group::fully_connected(&["alice", "bob", "carol", "dave"]);

        group.inject("kill-leader");
        let survivors: Vec<_> = group.members.iter().filter(|member| member.is_running()).collect();
        let [first, second, third] = survivors[..] else { panic!("one agent must be dead") };

        group.wait_for("the survivors to elect one of themselves", || {
            let election = group::agreed_election([first, second, third])?;
            survivors.iter().find(|member| member.key.to_string() == election.leader)
        });

        // Leaders rotate anyway, so check that the group still does its work.
        group::pay(&[first, second, third, first], 1_600_000);
        group.wait_for("a cycle", || group::settled_cycles([first, second, third]).pop());
    }
}
