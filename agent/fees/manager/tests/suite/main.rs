//! Tests of the fee manager against fake nodes. Most supply their own clock.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod announced;
mod cln;
mod failures;
mod history;
mod learned;
mod lnd;
mod report;
mod switch;
mod upsets;

use debal_fees::{Options, Rules};
use debal_fees_manager::{Applied, LndNode, Outcome};
use debal_lightning::lnd::{Certificate, Config, Lnd, Macaroon, Prefer};
use debal_tests::lnd_fake::Fake;

async fn connected(fake: &Fake) -> LndNode {
    let certificate = Certificate::from_pem(fake.certificate_pem().as_bytes()).unwrap();
    let macaroon = Macaroon::from_bytes(fake.least_privilege_macaroon()).unwrap();
    let config = Config::new(certificate, macaroon, Prefer::Grpc);
    let config = Config { grpc: Some(fake.grpc().parse().unwrap()), ..config };
    LndNode::connect(Lnd::new(config).unwrap(), false).await.unwrap()
}

fn compiled(text: &str) -> Rules {
    let mut no_files = |name: &str| Err(format!("no file {name}"));
    Rules::compile(text, "rules", &mut no_files, Options::default()).unwrap()
}

fn outcomes(applied: &Applied) -> Vec<Outcome> {
    applied.channels.iter().map(|channel| channel.outcome.clone()).collect()
}
