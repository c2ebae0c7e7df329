//! Produces the messages of streaming calls: HTLC events, and the updates of an invoice or payment.

use crate::lnd_fake::answer::Refusal;
use crate::lnd_fake::proto::routerrpc::{HtlcEvent, SubscribedEvent, htlc_event};
use crate::lnd_fake::{Inner, pay};
use futures::stream::{self, BoxStream, StreamExt as _};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const SUBSCRIBE_HTLC_EVENTS: &str = "/routerrpc.Router/SubscribeHtlcEvents";
/// The time for sent messages to reach the client, because closing the connection drops the rest.
const FLUSH_TIME: Duration = Duration::from_millis(20);

/// A stream of protobuf messages.
pub(crate) type Messages = BoxStream<'static, Vec<u8>>;

pub(crate) fn is_streaming(method: &str) -> bool {
    [SUBSCRIBE_HTLC_EVENTS, pay::SUBSCRIBE_INVOICE, pay::TRACK_PAYMENT].contains(&method)
}

/// Opens the response stream of a streaming method.
pub(crate) fn open(inner: &Inner, method: &str, request: &[u8]) -> Result<Messages, Refusal> {
    match method {
        SUBSCRIBE_HTLC_EVENTS => Ok(htlc_events(inner)),
        _ => pay::updates(inner, method, request),
    }
}

/// Sends the confirmation of the subscription, the node's scripted events, and then each event that
/// the test emits. The stream ends only with its connection.
fn htlc_events(inner: &Inner) -> Messages {
    // Subscribe before reading the scripted events, so that no event is missed.
    let receiver = inner.emitted_events.subscribe();
    let emitted = stream::unfold(receiver, |mut receiver| async move {
        Some((receiver.recv().await.ok()?, receiver))
    });

    let node = inner.node.lock().unwrap();
    let mut scripted = node.htlc_events.clone();
    // Older versions do not confirm the subscription.
    if node.version() >= (0, 15) {
        let event = Some(htlc_event::Event::SubscribedEvent(SubscribedEvent {}));
        scripted.insert(0, HtlcEvent { event, ..HtlcEvent::default() });
    }

    stream::iter(scripted).chain(emitted).map(|event| event.encode_to_vec()).boxed()
}

/// Passes on the first `count` messages, and then closes the connection by notifying `close`.
pub(crate) fn close_after(messages: Messages, count: usize, close: Arc<Notify>) -> Messages {
    let closing = async move {
        tokio::time::sleep(FLUSH_TIME).await;
        close.notify_one();
        std::future::pending().await
    };
    messages.take(count).chain(stream::once(closing)).boxed()
}
