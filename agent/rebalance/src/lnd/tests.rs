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
