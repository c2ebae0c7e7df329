//! The stream of HTLC events. It sends the confirmation of the subscription, the node's scripted
//! events, and then those that the test emits. It ends only with its connection.

use crate::lnd_fake::Inner;
use crate::lnd_fake::answer::{Refusal, greeting};
use crate::lnd_fake::proto::routerrpc::HtlcEvent;
use futures::Stream;
use futures::stream::{BoxStream, StreamExt as _};
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{Notify, broadcast};

struct Feed {
    ready: VecDeque<HtlcEvent>,
    live: broadcast::Receiver<HtlcEvent>,
    left: Option<usize>,
    cut: Arc<Notify>,
}

/// The stream that a method answers with.
pub(crate) fn of(
    inner: &Arc<Inner>,
    method: &str,
    request: &[u8],
    cut_after: Option<usize>,
    cut: Arc<Notify>,
) -> Result<BoxStream<'static, Vec<u8>>, Refusal> {
    if crate::lnd_fake::pay::is_stream(method) {
        let watched = crate::lnd_fake::pay::watch(inner, method, request)?;
        return Ok(crate::lnd_fake::pay::updates(inner, watched, cut_after, cut).boxed());
    }
    Ok(events(inner, cut_after, cut).boxed())
}

/// Encoded events. After `cut_after` of them the connection is cut.
pub(crate) fn events(
    inner: &Inner,
    cut_after: Option<usize>,
    cut: Arc<Notify>,
) -> impl Stream<Item = Vec<u8>> + Send + use<> {
    // Old versions do not confirm the subscription.
    let greets = inner.node.lock().unwrap().version() >= (0, 15);
    let mut ready: VecDeque<HtlcEvent> = greets.then(greeting).into_iter().collect();
    // Subscribe before reading the scripted events, so that no event is missed.
    let live = inner.live.subscribe();
    ready.extend(inner.node.lock().unwrap().htlc_events.iter().cloned());
    let feed = Feed { ready, live, left: cut_after, cut };
    futures::stream::unfold(feed, |mut feed| async move {
        if feed.left == Some(0) {
            // Let the sent events leave first, because closing the connection would drop them.
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            feed.cut.notify_one();
            std::future::pending::<()>().await;
        }
        feed.left = feed.left.map(|left| left - 1);
        let event = match feed.ready.pop_front() {
            Some(event) => event,
            None => feed.live.recv().await.ok()?,
        };
        Some((event.encode_to_vec(), feed))
    })
}
