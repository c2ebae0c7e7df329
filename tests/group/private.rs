//! Private channels between members, on real lnd nodes.

use crate::cycles::{number, total};
use crate::harness::{Harness, channel, ring};
use crate::listed::{percents, ring_file, wait_for_balance};
use debal_protocol::cycles::private::private_name;
use debal_test_support::needs;
use debal_types::ChannelId;

const MEMBERS: [usize; 4] = [0, 1, 2, 3];
/// A node that has a private channel with member 0, as a customer would.
const GUEST: usize = 4;

/// Every id and name of a node's channels, in the hex of their encoding.
pub fn ids_in_hex(harness: &Harness, node: usize) -> Vec<String> {
    let ids = |channel: &serde_json::Value| {
        let name = private_name(channel["channel_point"].as_str().unwrap());
        [ChannelId(number(&channel["chan_id"]).cast_unsigned()), name]
    };
    let hex = |id: ChannelId| id.0.to_le_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    harness.channels(node).iter().flat_map(ids).map(hex).collect()
}

/// The payloads that a node's agent has received, in hex.
pub fn received(harness: &Harness, node: usize) -> Vec<String> {
    let log = harness.log(node);
    log.lines().filter(|line| line.contains("received a payload")).map(str::to_owned).collect()
}

pub fn owned_sat(harness: &Harness, node: usize) -> i64 {
    harness.channels(node).iter().map(|own| number(&own["local_balance"])).sum()
}

/// Succeeds once each node owns what it did before, apart from rounding.
pub fn check_repaid(harness: &Harness, before_sat: &[i64]) -> Result<(), String> {
    let lost = |(node, sat): (usize, &i64)| sat - owned_sat(harness, node);
    let lost_sat: Vec<i64> = before_sat.iter().enumerate().map(lost).collect();
    if lost_sat.iter().all(|sat| sat.abs() <= 10) { Ok(()) } else { Err(format!("{lost_sat:?}")) }
}

#[needs(lnd)]
#[test]
fn a_ring_without_a_public_channel_is_balanced_and_settled_and_a_guest_learns_none_of_it() {
    let mut channels = ring(MEMBERS.len(), 300);
    channels.push(channel(0, GUEST, 900_000, 300));
    let mut harness = Harness::with_private_channels(5, &channels);
    let before_sat = MEMBERS.map(|node| owned_sat(&harness, node));
    let file = ring_file(&harness, &MEMBERS);
    for node in 0..=GUEST {
        harness.configure(node, "group", "");
        harness.agents[node].start_with(&["log=info,group_payloads=trace"]);
    }

    harness.text(0, "group create company --epoch-ms 15000");
    let invitation = harness.invite(0);
    for node in MEMBERS {
        harness.text(node, &["ring", "keep", &file, "--write", "--yes"]);
    }
    wait_for_balance(&harness, MEMBERS.len());
    let [customers_id, customers_name] = &ids_in_hex(&harness, GUEST)[..] else { panic!() };
    let heard = MEMBERS.map(|node| received(&harness, node).concat()).concat();
    assert!(!heard.contains(customers_id) && !heard.contains(customers_name));
    let [_, name, ..] = &ids_in_hex(&harness, 2)[..] else { panic!() };
    assert!(heard.contains(name));

    assert!(harness.agents[0].refusal("group invite").contains("private channels"));
    harness.text(GUEST, &["group", "join", "--yes", &invitation]);
    for node in MEMBERS {
        let notice = "Private channels are not shared while you do not trust";
        harness.wait_for_group_text(node, "/cycles/lines", notice);
    }
    let known = received(&harness, GUEST).len();
    let epoch = number(&harness.group_status(GUEST)["epoch"]);
    let balanced = percents(&harness, MEMBERS.len());
    harness
        .until("two further epochs", || number(&harness.group_status(GUEST)["epoch"]) > epoch + 1);
    let later = received(&harness, GUEST).split_off(known).concat();
    assert!(!later.is_empty());
    for id in MEMBERS.into_iter().flat_map(|node| ids_in_hex(&harness, node)) {
        assert!(!later.contains(&id), "{id}");
    }
    assert_eq!(percents(&harness, MEMBERS.len()), balanced);

    // The member opposite the opener has routes only over channels that are no longer shared.
    let opener = MEMBERS.into_iter().find(|node| total(&harness, *node, "owed_to_us_msat") > 0);
    let opposite = (opener.unwrap() + 2) % MEMBERS.len();
    let owed_msat = total(&harness, opposite, "owed_by_us_msat");
    assert!(owed_msat > 100_000, "{owed_msat}");
    harness.text(opposite, "group leave --yes");
    harness.until("all rebates", || {
        harness.run(opener.unwrap(), &["rebates", "--settle"]);
        check_repaid(&harness, &before_sat)
    });
}
