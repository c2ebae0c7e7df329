//! Groups keep their released output, and run with agents of the last release.

use crate::common::released::snapshot::Snapshot;
use crate::common::{Agent, CURRENT_PROGRAM, old_program};
use crate::cycles::{cycles, owned_msat, total};
use crate::harness::{FREE_CYCLES, Harness, ring};
use debal_test_support::needs;
use serde_json::{Value, json};

const EPOCH_MS: u64 = 4_000;
/// The first two are the voters. The third stays a guest, so it never leads.
const MEMBERS: [usize; 3] = [0, 1, 2];
const GUEST: usize = 2;

/// A ring whose cycles have rebates of about 200 sat, too little to be due at once.
fn unbalanced_ring() -> Harness {
    Harness::new(MEMBERS.len(), &ring(MEMBERS.len(), 500))
}

/// Only `opener` extends credit, so no other member can open a cycle.
fn configure_with_opener(harness: &Harness, member: usize, opener: usize) {
    let credit = if member == opener { "" } else { "[group]\ncredit_member_sat = 0\n" };
    harness.configure(member, "group", &format!("{FREE_CYCLES}{credit}"));
}

fn start_with_opener(harness: &mut Harness, opener: usize) {
    for member in MEMBERS {
        configure_with_opener(harness, member, opener);
        harness.start(member);
    }
}

/// Waits until every member has booked more than `before` cycles, and returns the opener's last.
fn wait_for_cycle(harness: &Harness, opener: usize, before: u64) -> Value {
    harness.until("every member to book a cycle", || {
        MEMBERS.into_iter().all(|member| {
            total(harness, member, "committed") > before && total(harness, member, "open") == 0
        })
    });
    let is_committed = |cycle: &Value| cycle["outcome"] == "committed";
    let cycle = cycles(harness, opener).into_iter().rfind(is_committed).unwrap();
    assert_eq!(cycle["role"], "opener", "{cycle}");
    for member in MEMBERS {
        let open_accounts = if member == opener { 2 } else { 1 };
        harness.until("open rebates", || accounts(&harness.agents[member]).len() == open_accounts);
    }
    cycle
}

/// Unbalances the ring again while the agents are stopped, and runs a cycle that `opener` sends.
fn next_cycle(harness: &mut Harness, opener: usize) {
    let before = total(harness, opener, "committed");
    for agent in &mut harness.agents {
        agent.stop();
    }
    for member in MEMBERS {
        let previous = (member + MEMBERS.len() - 1) % MEMBERS.len();
        let destination = format!("--dest={}", harness.key(previous));
        let pay = ["sendpayment", "--keysend", "--force", "--json", "--amt=350000", &destination];
        assert_eq!(harness.lncli(member, &pay)["status"], "SUCCEEDED");
    }
    wait_for_htlcs(harness);
    start_with_opener(harness, opener);
    wait_for_cycle(harness, opener, before);
}

fn wait_for_htlcs(harness: &Harness) {
    harness.until("HTLCs to resolve", || MEMBERS.iter().all(|member| !harness.has_htlcs(*member)));
}

fn accounts(agent: &Agent) -> Vec<Value> {
    agent.json("rebates")["accounts"].as_array().unwrap().clone()
}

/// Pays all rebates, after which a cycle among members has cost nobody anything.
fn settle(harness: &Harness, owned_before_msat: [i64; 3]) {
    harness.until("empty accounts", || {
        for agent in &harness.agents {
            agent.run("rebates --settle");
        }
        harness.agents.iter().all(|agent| accounts(agent).is_empty())
    });
    wait_for_htlcs(harness);
    assert_eq!(MEMBERS.map(|member| owned_msat(harness, member)), owned_before_msat);
}

/// The state that an upgrade must preserve.
fn stored_state(agent: &Agent) -> Value {
    let group = agent.until("group status", |group| group["state"] == "member");
    let amounts = |account: &Value| json!([account["member"], account["net_msat"]]);
    json!({
        "group": [group["id"], group["name"], group["me"], group["roster"]],
        "accounts": accounts(agent).iter().map(amounts).collect::<Vec<_>>(),
        "committed": agent.json("status")["cycles"]["committed"],
    })
}

/// The agents at `old` run the last release. The first of them is upgraded with an open rebate.
fn run_mixed_group(old: &[usize]) {
    let mut harness = unbalanced_ring();
    let owned_before_msat = MEMBERS.map(|member| owned_msat(&harness, member));
    for member in old {
        harness.agents[*member].program = old_program();
    }
    start_with_opener(&mut harness, GUEST);
    harness.form_group(&MEMBERS, EPOCH_MS);
    wait_for_cycle(&harness, GUEST, 0);
    // A new agent forwards cycles only under a new leader.
    if !old.contains(&0) {
        settle(&harness, owned_before_msat);
        next_cycle(&mut harness, 0);
    }

    let upgraded = &mut harness.agents[old[0]];
    let before = stored_state(upgraded);
    upgraded.stop();
    upgraded.program = CURRENT_PROGRAM.into();
    upgraded.start();
    assert_eq!(stored_state(upgraded), before);
    settle(&harness, owned_before_msat);

    next_cycle(&mut harness, 1);
    settle(&harness, owned_before_msat);
}

/// The upgraded member is a debtor. Afterwards an old and a new voter elect the leader.
#[needs(lnd, DEBAL_OLD_BIN)]
#[test]
fn a_mixed_group_with_an_old_leader_pays_rebates_and_upgrades() {
    run_mixed_group(&[0, 1]);
}

/// The old member first opens a cycle, and then forwards one.
#[needs(lnd, DEBAL_OLD_BIN)]
#[test]
fn a_mixed_group_with_a_new_leader_pays_rebates_and_upgrades() {
    run_mixed_group(&[GUEST]);
}

fn check_joining(harness: &Harness, snapshot: &mut Snapshot) {
    let founder = &harness.agents[0];
    founder.check_as(snapshot, "group invite (no group)", "group invite");
    founder.check_as(snapshot, "group create", &format!("group create ring --epoch-ms {EPOCH_MS}"));
    founder.check(snapshot, "group create second");
    for member in &harness.agents[1..] {
        // The ring makes all nodes peers, so the invitation needs no address.
        let invited = founder.check(snapshot, "group invite");
        let join = format!("group join --yes {}", invited["invitation"].as_str().unwrap());
        member.check_as(snapshot, "group join", &join);
    }
}

fn check_reports(opener: &Agent, snapshot: &mut Snapshot) {
    opener.poll(snapshot, &["status", "group status", "privacy", "rebates", "cycles", "profit"]);
    let channel = opener.json("status")["channels"][0]["channel"].clone();
    opener.check_as(snapshot, "why CHANNEL", &format!("why {}", channel.as_str().unwrap()));
    opener.poll(snapshot, &["doctor --config debal.toml", "events --kind epoch_certified"]);
    opener.check_columns(snapshot, &["cycles", "profit"]);
    opener.poll_metrics(snapshot);
    opener.poll_socket(snapshot, json!({ "op": "group_cycles" }));
    opener.poll_socket(snapshot, json!({ "op": "money", "days": 7 }));
    let certificate = opener.check(snapshot, "certificate");
    opener.write("leader.cert", certificate["file"].as_str().unwrap());
    opener.check(snapshot, "verify leader.cert");
}

#[needs(lnd)]
#[test]
fn members_of_a_group_keep_their_output() {
    let mut released = Snapshot::open("output-group");
    let snapshot = &mut released;
    let mut harness = unbalanced_ring();
    let owned_before_msat = MEMBERS.map(|member| owned_msat(&harness, member));
    for member in MEMBERS {
        configure_with_opener(&harness, member, 0);
        // The snapshot names costs that are not counted, which needs a macaroon without these.
        harness.bake(member, "group", &["/ListPayments", "/ListInvoices"]);
        harness.start(member);
    }
    check_joining(&harness, snapshot);
    wait_for_cycle(&harness, 0, 0);
    let [founder, voter, guest] = MEMBERS.map(|member| &harness.agents[member]);
    check_reports(founder, snapshot);

    settle(&harness, owned_before_msat);
    voter.poll(snapshot, &["events --kind rebate_paid"]);
    founder.check(snapshot, "rebates --settle");
    founder.check(snapshot, "rebates --clear nobody");
    founder.check(snapshot, "group promote nobody");
    guest.check_as(snapshot, "group promote --all (guest)", "group promote --all");
    let guest_key = harness.key(GUEST);
    founder.check_as(snapshot, "group promote MEMBER", &format!("group promote {guest_key}"));
    voter.check(snapshot, "group promote --all");
    founder.check_as(snapshot, "group remove MEMBER", &format!("group remove {guest_key}"));
    for line in ["drain", "drain --off", "group leave", "stop"] {
        voter.check(snapshot, line);
    }
    released.finish();
}
