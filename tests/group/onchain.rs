//! The on-chain fees in `debal profit`, beside real closes.

use crate::common::Agent;
use crate::cycles::number;
use crate::harness::{Harness, channel};
use debal_test_support::needs;

/// Node 0 receives the mined coins, so its balance would not stand still.
const OPENER: usize = 1;
const PEER: usize = 0;
/// A force close locks its opener's balance for this long.
const CSV_BLOCKS: u32 = 144;

fn mine(harness: &Harness, blocks: u32) {
    harness.runtime.block_on(harness.network.mine(blocks)).unwrap();
}

#[needs(lnd)]
#[test]
fn profit_has_every_fee_that_the_wallet_paid() {
    const PUSHED_SAT: i64 = 2 * 400_000;
    let mut harness = Harness::new(2, &[channel(OPENER, PEER, 600_000, 100); 2]);
    for node in [OPENER, PEER] {
        harness.configure(node, "observe", "");
        harness.start(node);
    }
    let channels = harness.channels(OPENER);
    for (channel, kind) in channels.iter().zip(["--sat_per_vbyte=3", "--force"]) {
        let point = channel["channel_point"].as_str().unwrap();
        harness.lncli(OPENER, &["closechannel", kind, "--chan_point", point]);
    }
    mine(&harness, CSV_BLOCKS);
    harness.until("the sweep", || {
        mine(&harness, 1);
        harness.list(OPENER, "closedchannels", "channels").len() == 2
    });
    let address = harness.lncli(OPENER, &["newaddress", "p2tr"])["address"].clone();
    let send = ["sendcoins", "--force", "--sat_per_vbyte=5", address.as_str().unwrap(), "50000"];
    harness.lncli(OPENER, &send);
    harness.until("confirmations", || {
        mine(&harness, 1);
        harness.lncli(OPENER, &["walletbalance"])["unconfirmed_balance"] == "0"
    });

    let total_sat = |node: usize, field: &str| -> i64 {
        let profit = harness.json(node, "profit");
        profit.as_array().unwrap().iter().map(|row| number(&row[field])).sum::<i64>() / 1_000
    };
    let fields = ["opening_fee_msat", "closing_fee_msat", "other_onchain_fees_msat"];
    let fees_sat = fields.map(|field| total_sat(OPENER, field));
    let text = harness.text(OPENER, "profit");
    println!("{text}{}", harness.text(PEER, "profit"));
    assert!(fees_sat.iter().all(|sat| *sat > 0) && !text.contains("no full record"), "{text}");
    assert_eq!(total_sat(PEER, "opening_fee_msat"), 0);

    let transactions = harness.list(OPENER, "listchaintxns", "transactions");
    let deposits = transactions.iter().filter(|transaction| transaction["label"] == "");
    let deposited_sat: i64 = deposits.map(|deposit| number(&deposit["amount"])).sum();
    let balance_sat = number(&harness.lncli(OPENER, &["walletbalance"])["total_balance"]);
    let lost_sat = deposited_sat - PUSHED_SAT - balance_sat;
    assert_eq!(lost_sat, fees_sat.iter().sum::<i64>(), "{text}");

    // Without an agent, a configuration or a baked macaroon, the books are the same.
    let lnd_dir = harness.lnd_dir(OPENER);
    let port = harness.grpc_port(OPENER);
    let node = format!("--lnddir {} --network regtest --grpc 127.0.0.1:{port}", lnd_dir.display());
    let alone = Agent::new().json(&format!("profit --by node {node}"));
    assert_eq!(alone[0]["net_after_costs_msat"], -lost_sat * 1_000);
    assert_eq!(alone[0]["missing"], serde_json::json!([]));
    assert!(Agent::new().text(&format!("advise {node}")).starts_with("Close none of 0 channels."));
}
