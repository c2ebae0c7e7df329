//! Permissions and the marker against a second agent, on scripted and real lnd nodes.

mod marker;
mod real;
#[path = "../../../../../tests/src/lnd_lab/rights.rs"]
mod rights;

use debal_lightning::lnd::{Certificate, Config, Macaroon, Prefer};
use debal_lightning::node::permission::Task;
use debal_lightning::node::{LndNode, MemberNode};
use debal_tests::lnd_fake::{Fake, Interface, Sample, sample};

/// A client's settings, with a macaroon that grants exactly this task's methods.
fn config(fake: &Fake, wire: Interface, task: Task) -> Config {
    let grants = rights::grants(task);
    let uris: Vec<(&str, &str)> =
        grants.iter().map(|grant| grant.split_once(':').unwrap()).collect();
    let macaroon = Macaroon::from_bytes(fake.bake(&uris)).unwrap();
    let certificate = Certificate::from_pem(fake.certificate_pem().as_bytes()).unwrap();

    let config = Config::new(certificate, macaroon, Prefer::Grpc);
    match wire {
        Interface::Grpc => Config { grpc: Some(fake.grpc().parse().unwrap()), ..config },
        Interface::Rest => Config { rest: Some(fake.rest().parse().unwrap()), ..config },
    }
}

#[tokio::test]
async fn each_task_has_its_rights_over_both_transports() {
    for wire in [Interface::Grpc, Interface::Rest] {
        let fake = Fake::start(sample(&Sample::default())).await;
        rights::check_permissions_of_each_task(|task| config(&fake, wire, task)).await;
    }
}

#[tokio::test]
async fn a_macaroon_that_cannot_sign_is_explained() {
    let fake = Fake::start(sample(&Sample::default())).await;
    let node = LndNode::new(config(&fake, Interface::Grpc, Task::Fees)).unwrap();

    let denied = node.sign("debal").await.unwrap_err();
    assert!(denied.to_string().contains("debal permissions join"), "{denied}");
}
