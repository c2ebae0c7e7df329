//! Tests that a network of real lnd nodes opens the requested channels.

use debal_nodes::lnd::{LndNetwork, NewChannel, programs};
use debal_test_support::needs;
use std::time::Duration;

#[needs(lnd)]
#[tokio::test]
async fn a_node_opens_a_large_channel_after_small_ones() {
    let programs = programs().unwrap();
    let place = tempfile::tempdir().unwrap();
    let mut network = LndNetwork::start(&programs, place.path(), 2).await.unwrap();
    let channels = [500_000, 500_000, 500_000, 500_000, 3_000_000].map(|sat| NewChannel {
        ends: [1, 0],
        capacity_sat: sat,
        first_sat: sat,
        policies: Default::default(),
    });
    assert_eq!(network.open(&channels).await.unwrap().len(), channels.len());

    let payee = &network.members[0].rest;
    let payer = &network.members[1].rest;
    let invoice = payee.invoice(10_000_000).await.unwrap();
    payee.withdraw(&invoice).await.unwrap();
    let paid = payer.pay(&invoice.request, Duration::from_secs(20), 0).await.unwrap();
    assert!(!paid.succeeded, "a withdrawn invoice is not paid");
}
