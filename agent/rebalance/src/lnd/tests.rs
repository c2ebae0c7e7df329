//! Circular payments on the scripted lnd: out by one channel, back by a parallel one.

use super::LndPayer;
use crate::ask::{Aim, Ask};
use crate::report::Report;
use crate::run::{Terms, rebalance};
use debal_lnd::payments::{HoldInvoice, PaymentHash, Payments};
use debal_lnd::{Certificate, Config, Macaroon, Prefer};
use debal_lnd_fake::{Fake, Sample, chan_id, pair};

async fn node(version: &'static str) -> Fake {
    let [ours, _] = pair(&Sample { version, ..Sample::default() });
    Fake::start(ours).await
}

fn client(fake: &Fake) -> Payments {
    let certificate = Certificate::from_pem(fake.certificate_pem().as_bytes()).unwrap();
    let macaroon = Macaroon::from_bytes(fake.admin_macaroon()).unwrap();
    let config = Config::new(certificate, macaroon, Prefer::Grpc);
    Payments::new(Config { grpc: Some(fake.grpc().parse().unwrap()), ..config }).unwrap()
}

fn ask(sat: u64) -> Ask {
    let [from, to] = [0, 1].map(|index| vec![chan_id(index).to_string()]);
    Ask { from, to, avoid: Vec::new(), aim: Aim::Amount(sat), max_ppm: 300 }
}

async fn run(fake: &Fake, ask: &Ask) -> Report {
    let payer = LndPayer::new(client(fake));
    rebalance(&payer, ask, &Terms::default(), &mut |_, _, _| {}).await.unwrap()
}

#[tokio::test]
async fn a_circular_payment_meets_the_minimum_cltv_delta_of_every_version() {
    for (version, least) in [("0.18.5-beta", 18), ("0.20.1-beta", 18), ("0.21.2-beta", 24)] {
        let fake = node(version).await;
        let short = HoldInvoice {
            hash: PaymentHash([1; 32]),
            value_msat: 1_000,
            cltv_expiry: least - 1,
            expiry_s: 60,
            memo: String::new(),
        };
        let refused = client(&fake).add_hold_invoice(&short).await.unwrap_err().to_string();
        assert!(refused.contains(&format!("minimum of {least}")), "{version}: {refused}");
        let done = run(&fake, &ask(100_000)).await;
        assert_eq!(done.moved_sat, 100_000, "{version}: {done:?}");
    }
}

#[tokio::test]
async fn nothing_is_paid_while_the_node_is_behind_the_chain() {
    let fake = node("0.21.2-beta").await;
    fake.with(|node| node.behind_answers = 3);
    assert_eq!(run(&fake, &ask(100_000)).await.moved_sat, 100_000, "a short lag is waited out");
    fake.with(|node| node.behind_answers = u32::MAX);
    fake.forget_calls();
    let payer = LndPayer::new(client(&fake));
    let refused = rebalance(&payer, &ask(100_000), &Terms::default(), &mut |_, _, _| {}).await;
    assert!(refused.unwrap_err().message.contains("not synced"));
    assert_eq!(fake.count("/invoicesrpc.Invoices/AddHoldInvoice"), 0);
}

#[tokio::test]
async fn every_payment_of_a_long_run_counts_from_the_current_block() {
    let fake = node("0.21.2-beta").await;
    fake.with(|node| node.policy(chan_id(0)).max_htlc_msat = 110_000_000);
    let payer = LndPayer::new(client(&fake));
    let (ask, terms) = (ask(300_000), Terms::default());
    let done = rebalance(&payer, &ask, &terms, &mut |_, _, _| fake.network().mine(30)).await;
    let done = done.unwrap();
    assert!(done.moved_sat == 300_000 && done.htlcs == 3, "{done:?}");
}
