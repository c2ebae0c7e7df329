//! Subscribes to lnd's HTLC events, which report forwards and the causes of their failures.
//!
//! The incoming channel and HTLC id identify the events of one forward. An interrupted stream ends
//! with an error, after which the caller subscribes again.

use crate::lnd::client::Lnd;
use crate::lnd::error::Result;
use crate::lnd::permission::SUBSCRIBE_HTLC_EVENTS;
use crate::lnd::proto::routerrpc;
use crate::lnd::proto::routerrpc::htlc_event::{Event, EventType};
use futures::stream::BoxStream;

/// Our node's role in a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HtlcKind {
    /// lnd did not report the role.
    Unknown,
    /// We are the sender.
    Send,
    /// We are the recipient.
    Receive,
    /// We forward the payment.
    Forward,
}

/// A failure on one of our own links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkFailure {
    /// The incoming amount. The offered fee is this minus `amount_out_msat`.
    pub amount_in_msat: u64,
    /// The amount that would have been forwarded.
    pub amount_out_msat: u64,
    /// The failure code that the sender received, such as `TEMPORARY_CHANNEL_FAILURE`.
    pub told: String,
    /// The actual cause, such as `INSUFFICIENT_BALANCE` or `HTLC_EXCEEDS_MAX`.
    pub detail: String,
}

/// The kind of an event, with its details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HtlcEventKind {
    /// The subscription has started.
    Subscribed,
    /// Offered to the next peer.
    Forwarded {
        /// The incoming amount.
        amount_in_msat: u64,
        /// The outgoing amount.
        amount_out_msat: u64,
    },
    /// Failed at a later hop.
    ForwardFailed,
    /// Settled.
    Settled,
    /// Failed on one of our own links.
    LinkFailed(LinkFailure),
    /// Finally resolved, possibly on chain.
    Final {
        /// Whether the HTLC was settled rather than failed.
        settled: bool,
        /// Whether it was resolved off chain.
        offchain: bool,
    },
    /// An event that this version does not know.
    Unknown,
}

/// An event in the life of an HTLC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HtlcEvent {
    /// The incoming channel; 0 if we are the sender.
    pub channel_in: u64,
    /// The outgoing channel; 0 if we are the recipient.
    pub channel_out: u64,
    /// The HTLC's id in the incoming channel.
    pub htlc_in: u64,
    /// Unix nanoseconds.
    pub at_ns: u64,
    /// Our node's role.
    pub kind: HtlcKind,
    /// The event's kind and details.
    pub event: HtlcEventKind,
}

impl HtlcEvent {
    fn read(raw: &routerrpc::HtlcEvent) -> Result<Self> {
        let kind = match raw.event_type() {
            EventType::Unknown => HtlcKind::Unknown,
            EventType::Send => HtlcKind::Send,
            EventType::Receive => HtlcKind::Receive,
            EventType::Forward => HtlcKind::Forward,
        };
        Ok(Self {
            channel_in: raw.incoming_channel_id,
            channel_out: raw.outgoing_channel_id,
            htlc_in: raw.incoming_htlc_id,
            at_ns: raw.timestamp_ns,
            kind,
            event: event_kind(raw.event.clone()),
        })
    }
}

fn event_kind(event: Option<Event>) -> HtlcEventKind {
    match event {
        None => HtlcEventKind::Unknown,
        Some(Event::SubscribedEvent(_)) => HtlcEventKind::Subscribed,
        Some(Event::ForwardEvent(forward)) => {
            let info = forward.info.unwrap_or_default();
            HtlcEventKind::Forwarded {
                amount_in_msat: info.incoming_amt_msat,
                amount_out_msat: info.outgoing_amt_msat,
            }
        }
        Some(Event::ForwardFailEvent(_)) => HtlcEventKind::ForwardFailed,
        Some(Event::SettleEvent(_)) => HtlcEventKind::Settled,
        Some(Event::LinkFailEvent(failed)) => {
            let info = failed.info.unwrap_or_default();
            HtlcEventKind::LinkFailed(LinkFailure {
                amount_in_msat: info.incoming_amt_msat,
                amount_out_msat: info.outgoing_amt_msat,
                told: failed.wire_failure().as_str_name().to_owned(),
                detail: failed.failure_detail().as_str_name().to_owned(),
            })
        }
        Some(Event::FinalHtlcEvent(end)) => {
            HtlcEventKind::Final { settled: end.settled, offchain: end.offchain }
        }
    }
}

impl Lnd {
    /// Opens the stream of HTLC events. It can be idle for hours, and only gRPC's pings detect a
    /// dead connection meanwhile, so prefer gRPC for it.
    pub async fn subscribe_htlc_events(&self) -> Result<BoxStream<'static, Result<HtlcEvent>>> {
        let request = routerrpc::SubscribeHtlcEventsRequest {};
        self.subscribe(SUBSCRIBE_HTLC_EVENTS, &request, HtlcEvent::read).await
    }
}
