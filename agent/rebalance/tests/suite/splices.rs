//! Channels that change on a scripted Core Lightning, and a node that restarts in mid-payment.
//!
//! Both channels of its circle have 2,000,000 sat. We hold 1,900,000 of the first, and 100,000 of
//! the second.

use crate::core_lightning::{Lab, pay_around};
use debal_rebalance::engine::Outcome;
use debal_rebalance::engine::node::FailureReason;
use debal_rebalance::rebates::{ClnRebates, PaymentState, RebateNode};
use debal_rebalance::search::run::Terms;
use debal_tests::cln_fake::{BETWEEN, Fault, PEERS, chan_id};
use serde_json::json;

const SOURCE: usize = 0;
const TARGET: usize = 1;

impl Lab {
    /// Runs `debal rebalance` or `debal ring balance`, and returns its output on one line.
    async fn run(&self, is_ring: bool) -> String {
        let state = self.fake.directory().join("state").display().to_string();
        let ring = self.fake.directory().join("ring.txt");
        std::fs::write(&ring, PEERS.join("\n")).unwrap();

        let ring = ring.display().to_string();
        let socket = self.fake.socket().display().to_string();
        let command = if is_ring { vec!["balance", &ring] } else { vec!["--to-half"] };
        let options = ["--max-ppm", "300", "--cln-rpc", &socket, "--state-dir", &state];
        let words: Vec<String> = command.into_iter().chain(options).map(str::to_owned).collect();

        let run = move || crate::run_command(is_ring, &words).1;
        let text = tokio::task::spawn_blocking(run).await.unwrap();
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn received_sat(&self) -> u64 {
        self.balances()[TARGET] - 100_000
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_commands_aim_at_the_balances_that_a_splice_leaves() {
    struct Case {
        channel: usize,
        local_sat: i64,
        remote_sat: i64,
        moved_sat: u64,
    }
    let cases = [
        Case { channel: SOURCE, local_sat: -1_200_000, remote_sat: 0, moved_sat: 300_000 },
        Case { channel: SOURCE, local_sat: 0, remote_sat: 1_000_000, moved_sat: 400_000 },
        Case { channel: TARGET, local_sat: 0, remote_sat: -1_500_000, moved_sat: 150_000 },
        Case { channel: TARGET, local_sat: 1_000_000, remote_sat: 0, moved_sat: 400_000 },
        Case { channel: TARGET, local_sat: 1_800_000, remote_sat: 0, moved_sat: 0 },
    ];

    for Case { channel, local_sat, remote_sat, moved_sat } in cases {
        for is_ring in [false, true] {
            let lab = Lab::start(true);
            lab.fake.begin_splice(channel, local_sat, remote_sat);

            let text = lab.run(is_ring).await;
            assert_eq!(lab.received_sat(), moved_sat, "{text}");
            assert!(text.contains(&format!("The splice of 800000x{}x1", 101 + channel)), "{text}");
        }
    }
}

#[tokio::test]
async fn no_htlc_is_sent_that_a_splice_does_not_cover() {
    for (channel, local_sat, remote_sat, at) in
        [(SOURCE, -1_800_000, 0, 0), (TARGET, 0, -1_800_000, 2)]
    {
        let lab = Lab::start(true);
        lab.fake.begin_splice(channel, local_sat, remote_sat);

        let outcome = pay_around(&lab, &[chan_id(1)], 0).await;
        assert_eq!(outcome, Outcome::Failed { at, why: FailureReason::Balance });
        assert_eq!(lab.fake.count("sendpay"), 0);
    }
}

#[tokio::test]
async fn a_rebate_waits_only_for_a_splice_that_leaves_too_little() {
    for (local_sat, payments) in [(-1_889_500, 0), (-1_800_000, 1)] {
        let lab = Lab::start(true);
        lab.fake.begin_splice(SOURCE, local_sat, 0);
        lab.fake.intercept(|method, _| match method {
            "decode" => Some(json!({
                "type": "bolt11 invoice", "valid": true, "payee": PEERS[0],
                "payment_hash": "11".repeat(32), "amount_msat": 600_000,
            })),
            "listpays" => Some(json!({ "pays": [] })),
            "xpay" => Some(json!({})),
            _ => None,
        });

        let state = ClnRebates::new(lab.fake.socket()).pay_invoice("lnbcrt1x", 0).await.unwrap();
        assert_eq!(lab.fake.count("xpay"), payments, "{state:?}");
        assert_eq!(matches!(state, PaymentState::Failed { .. }), payments == 0);
    }
}

#[tokio::test]
async fn a_large_channel_moves_more_than_its_largest_htlc() {
    let lab = Lab::start(true);
    lab.fake.with(|node| {
        for (channel, to_us_msat) in node.channels.iter_mut().zip([15_000_000_000, 100_000_000]) {
            channel.total_msat = 16_000_000_000;
            channel.to_us_msat = to_us_msat;
        }
        for half in &mut node.halves {
            half["amount_msat"] = 1_000_000_000_000_u64.into();
            half["htlc_maximum_msat"] = 16_000_000_000_u64.into();
        }
    });
    lab.fake.set_channel_fields("800000x101x1", json!({ "spendable_msat": u32::MAX }));
    lab.fake.set_channel_fields("800000x102x1", json!({ "receivable_msat": u32::MAX }));

    let done = lab.half(&Terms::default()).await.unwrap();
    assert_eq!(done.moved_sat, 7_000_000, "{done:?}");
    assert!(done.payments.iter().all(|payment| payment.sat < 4_294_967), "{done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ring_does_not_use_our_spent_channel() {
    let lab = Lab::start(true);
    lab.fake.with(|node| {
        node.splice(SOURCE, "849990x7x0");
        node.channel(SOURCE).total_msat = 1_000_000_000;
        node.channel(SOURCE).to_us_msat = 900_000_000;
    });

    let text = lab.run(true).await;
    assert_eq!(lab.received_sat(), 400_000, "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ring_takes_the_smaller_of_two_channels_while_one_may_have_replaced_the_other() {
    for (newer, moved_sat) in [("849990x7x0", 400_000), ("849000x7x0", 900_000)] {
        let lab = Lab::start(true);
        lab.fake.with(|node| {
            let mut halves = node.halves.clone();
            halves.retain(|half| half["short_channel_id"] == BETWEEN);
            for half in &mut halves {
                half["short_channel_id"] = newer.into();
                half["amount_msat"] = 1_000_000_000.into();
            }
            node.halves.extend(halves);
        });

        let text = lab.run(true).await;
        assert_eq!(lab.received_sat(), moved_sat, "{text}");
    }
}

#[tokio::test]
async fn a_payment_is_cancelled_once_the_node_is_back() {
    let lab = Lab::start(true);
    // The first query checks that the plugins run; the second waits for the HTLC.
    for plugin in ["debal1-leg", "debal2-leg"] {
        lab.fake.fail(plugin, 2, Fault::CutBefore);
    }
    for plugin in ["debal1-giveback", "debal2-giveback"] {
        lab.fake.fail(plugin, 1, Fault::CutBefore);
        lab.fake.fail(plugin, 2, Fault::Refuse(-32_601, "Unknown command"));
    }

    let outcome = pay_around(&lab, &[chan_id(1)], 0).await;
    assert!(matches!(outcome, Outcome::Failed { .. } | Outcome::Stuck), "{outcome:?}");
    assert!(lab.fake.count("debal1-giveback") >= 3);
    assert!(lab.fake.with(|node| node.channels.iter().all(|channel| channel.htlcs.is_empty())));
}
