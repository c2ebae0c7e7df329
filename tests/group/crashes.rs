//! All agents are killed at a named call of a cycle, which then settles on every hop or on none.

use crate::breakpoints::{Breakpoint, HOLD, Moment, Proxy, SEND, SETTLE};
use crate::cycles::{number, owned_msat, total};
use crate::harness::{CAPACITY_SAT, FREE_CYCLES, Harness, ring};
use debal_test_support::{needs, seed};

const EPOCH_MS: u64 = 4_000;
const MEMBERS: [usize; 3] = [0, 1, 2];

/// The moments before and after each call with which the opener changes its node.
fn kill_points() -> Vec<Breakpoint> {
    let sides =
        |method| [Moment::Before, Moment::After].map(|moment| Breakpoint { moment, method });
    [HOLD, SEND, SETTLE].into_iter().flat_map(sides).collect()
}

fn configure_behind(harness: &Harness, proxy: &Proxy, member: usize) {
    harness.configure(member, "group", FREE_CYCLES);
    let directory = harness.lnd_dir(member);
    let port = harness.grpc_port(member);

    let agent = &harness.agents[member];
    let proxied = format!(":{}\"", proxy.listen(member, &directory, port));
    agent.write("debal.toml", &agent.read("debal.toml").replace(&format!(":{port}\""), &proxied));
}

fn is_balanced(harness: &Harness, member: usize) -> bool {
    harness.channels(member).iter().all(|channel| {
        number(&channel["local_balance"]).abs_diff(CAPACITY_SAT.cast_signed() / 2)
            < CAPACITY_SAT / 5
    })
}

#[needs(lnd)]
#[test]
fn a_ring_loses_nothing_when_its_agents_are_killed_at_a_call_to_lnd() {
    let points = kill_points();
    let point = points[usize::try_from(seed()).unwrap() % points.len()];
    println!("the agents are killed at {point:?}");

    let mut harness = Harness::new(MEMBERS.len(), &ring(MEMBERS.len(), 0));
    let before_msat = MEMBERS.map(|member| owned_msat(&harness, member));
    let proxy = Proxy::new();
    for member in MEMBERS {
        configure_behind(&harness, &proxy, member);
        harness.start(member);
        harness.text(member, "pause");
    }
    harness.form_group(&MEMBERS, EPOCH_MS);

    proxy.run_to(point, || {
        for member in MEMBERS {
            harness.text(member, "pause --off");
        }
    });
    MEMBERS.into_iter().for_each(|member| harness.kill(member));
    proxy.resume(&MEMBERS);
    MEMBERS.into_iter().for_each(|member| harness.start(member));

    harness.until("a balanced ring without open cycles", || {
        MEMBERS.into_iter().all(|member| {
            is_balanced(&harness, member)
                && !harness.has_htlcs(member)
                && total(&harness, member, "open") == 0
        })
    });

    // Only the few msat by which a cycle is recognised can have changed hands.
    let changes_msat = MEMBERS.map(|member| owned_msat(&harness, member) - before_msat[member]);
    assert_eq!(changes_msat.iter().sum::<i64>(), 0);
    assert!(changes_msat.iter().all(|change| change.abs() < 10_000), "{changes_msat:?}");
}
