//! Tests the network between nodes in one process, over loopback sockets. Some of the peers
//! misbehave.
//!
//! The tests wait for events, and assert no durations.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod cluster;
mod exchange;
mod hostile;
mod latency;
mod membership;
mod node;
mod reach;
mod refusals;
mod rogue;

/// Each of these waits for 12 to 20 seconds.
#[test]
fn a_connection_that_stalls_ends_at_its_deadline() {
    debal_test_support::run_concurrently(&[
        hostile::sockets_that_never_finish_their_handshake_give_their_slots_back,
        hostile::a_stream_that_is_too_slow_is_closed,
        hostile::a_peer_that_never_identifies_itself_is_disconnected,
        reach::an_agent_that_returns_before_its_old_connection_has_ended_can_publish,
    ]);
}
