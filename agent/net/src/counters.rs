//! The network's counters. Counting takes no lock.

use std::sync::atomic::{AtomicU64, Ordering};

/// Generates the live counters and their snapshot from one list of names and descriptions.
macro_rules! counters {
    ($($field:ident: $help:literal,)*) => {
        /// Live counters, shared between the handle, the transport and the network task.
        #[derive(Debug, Default)]
        pub(crate) struct Counters { $(pub(crate) $field: AtomicU64,)* }

        /// A snapshot of the counters. All except `connected_peers` only increase.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct NetCounters { $(#[doc = $help] pub $field: u64,)* }

        impl Counters {
            /// Reads the counters one after the other, so the snapshot is not atomic.
            pub(crate) fn snapshot(&self) -> NetCounters {
                NetCounters { $($field: self.$field.load(Ordering::Relaxed),)* }
            }
        }
    };
}

counters! {
    bytes_in: "Bytes read from sockets, encryption included",
    bytes_out: "Bytes written to sockets, encryption included",
    gossip_in: "Gossip messages delivered to the agent",
    gossip_out: "Gossip messages published by this node",
    gossip_bytes_in: "Payload bytes of gossip delivered to the agent",
    gossip_bytes_out: "Payload bytes of gossip published by this node",
    direct_in: "Direct messages delivered to the agent",
    direct_out: "Direct messages acknowledged by their receiver",
    connected_peers: "Verified peers connected now",
    refused_rate: "Messages dropped because a peer exceeded a rate limit",
    refused_size: "Messages rejected because they exceeded a size limit",
    refused_busy: "Messages dropped because the agent's receive queue was full",
    refused_slow: "Streams closed after a timeout",
    refused_foreign: "Peers disconnected because they belong to another network",
    refused_silent: "Peers disconnected because they never identified themselves",
    refused_connections: "Connections refused by a limit, a block or a failed handshake",
    rejected: "Gossip messages that failed validation",
    verdicts_late: "Validation results that were late or dropped",
    send_failures: "Direct messages that failed after being queued",
    publish_failures: "Published messages that reached no peer",
    dial_failures: "Dials that failed",
    events_lost: "Control events lost because the agent stopped reading",
}

pub(crate) fn add(counter: &AtomicU64, amount: usize) {
    counter.fetch_add(u64::try_from(amount).unwrap_or(u64::MAX), Ordering::Relaxed);
}

pub(crate) fn increment(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
