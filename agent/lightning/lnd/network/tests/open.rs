//! Networks of real nodes open as they are asked for. Without `tests/lnd/build.sh` it is skipped.

#![allow(clippy::unwrap_used)]

use debal_lnd_network::{LndNetwork, NewChannel, programs};

#[tokio::test]
async fn a_node_opens_a_large_channel_after_small_ones() {
    let Ok(programs) = programs() else {
        println!("skipped: no lnd here; tests/lnd/build.sh makes one, if there is Go");
        return;
    };
    let place = tempfile::tempdir().unwrap();
    let mut network = LndNetwork::start(&programs, place.path(), 2).await.unwrap();
    let channels = [500_000, 500_000, 500_000, 500_000, 3_000_000].map(|sat| NewChannel {
        ends: [1, 0],
        capacity_sat: sat,
        first_sat: sat,
        policies: Default::default(),
    });
    assert_eq!(network.open(&channels).await.unwrap().len(), channels.len());
}
