//! A byte stream over custom messages: ordering check, flow control and loss detection.
//!
//! Lightning delivers messages in order, but loses them silently when a connection drops. Nothing
//! is retransmitted: a gap or a missing acknowledgement ends the stream, and libp2p redials.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Read as _},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker},
};

use futures::{AsyncRead, AsyncWrite};
use tokio::{
    sync::Notify,
    time::{Instant, timeout, timeout_at},
};

use super::{
    LightningPeer, SendMessage,
    frame::{Frame, Kind},
};
use crate::limits::{
    LIGHTNING_ACK_DELAY, LIGHTNING_FRAME_BYTES, LIGHTNING_LOSS_DEADLINE, LIGHTNING_WINDOW_BYTES,
};

/// Once this many bytes have been consumed, they are acknowledged without delay, so that a bulk
/// sender does not wait.
const ACK_BYTES: usize = LIGHTNING_WINDOW_BYTES / 4;

#[derive(Default)]
struct State {
    inbound: VecDeque<u8>,
    outbound: Vec<u8>,
    /// The number of bytes received. Like the other counts, it wraps around.
    received: u32,
    sent: u32,
    /// The consumed count that we last reported to the peer.
    reported: u32,
    /// The consumed count that the peer last reported.
    acknowledged: u32,
    /// The time at which an acknowledgement is sent even without data.
    ack_at: Option<Instant>,
    /// The time at which the unacknowledged data counts as lost.
    lost_at: Option<Instant>,
    /// Our side is done; buffered data is still sent.
    closing: bool,
    ended: Option<ErrorKind>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// The sending task's next action.
enum Step {
    Send(Vec<u8>),
    Wait(Option<Instant>),
    End { reset: bool },
}

/// The number of bytes between two offsets, which wrap around.
fn distance(from: u32, to: u32) -> usize {
    to.wrapping_sub(from) as usize
}

/// Advances an offset. Lengths here are within the window, so the cast loses nothing.
fn advance(offset: u32, bytes: usize) -> u32 {
    offset.wrapping_add(bytes as u32)
}

impl State {
    /// The number of received bytes that the reader has taken. Only those are acknowledged.
    fn consumed(&self) -> u32 {
        self.received.wrapping_sub(self.inbound.len() as u32)
    }

    fn end(&mut self, reason: ErrorKind) {
        self.ended.get_or_insert(reason);
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

/// State shared by a stream's reader, its sending task and the receiving side.
pub(super) struct Shared {
    pub(super) id: u32,
    dialer: bool,
    state: Mutex<State>,
    changed: Notify,
}

impl Shared {
    pub(super) fn new(id: u32, dialer: bool) -> Arc<Self> {
        Arc::new(Self { id, dialer, state: Mutex::default(), changed: Notify::new() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn end(&self, reason: ErrorKind) {
        self.state().end(reason);
        self.changed.notify_one();
    }

    /// Sends an acknowledgement now; a peer that no longer knows the stream answers with a reset.
    pub(super) fn probe(&self) {
        self.state().ack_at = Some(Instant::now());
        self.changed.notify_one();
    }

    /// Processes a frame from the peer. One that violates the order or the window ends the stream.
    pub(super) fn receive(&self, frame: &Frame<'_>) {
        let mut state = self.state();
        let newly_acknowledged = distance(state.acknowledged, frame.consumed);
        let in_order = frame.offset == state.received;
        let in_window = state.inbound.len() + frame.payload.len() <= LIGHTNING_WINDOW_BYTES;
        let is_ack_valid = newly_acknowledged <= distance(state.acknowledged, state.sent);

        if frame.kind == Kind::Reset {
            state.end(ErrorKind::ConnectionReset);
        } else if !in_order || !in_window || !is_ack_valid {
            state.end(ErrorKind::InvalidData);
        } else if state.ended.is_none() {
            state.inbound.extend(frame.payload);
            state.received = advance(state.received, frame.payload.len());
            state.acknowledged = frame.consumed;
            if newly_acknowledged > 0 {
                let waiting = state.acknowledged != state.sent;
                state.lost_at = waiting.then(|| Instant::now() + LIGHTNING_LOSS_DEADLINE);
            }
            state.reader.take().into_iter().for_each(Waker::wake);
        }
        self.changed.notify_one();
    }

    /// Encodes the next frame, and records that its payload and acknowledgement have been sent.
    fn frame(&self, state: &mut State, kind: Kind, payload: &[u8]) -> Vec<u8> {
        let offset = state.sent;
        let consumed = state.consumed();
        state.sent = advance(offset, payload.len());
        state.reported = consumed;
        state.ack_at = None;

        Frame { kind, from_dialer: self.dialer, stream: self.id, offset, consumed, payload }
            .encode()
    }

    fn next_step(&self, now: Instant) -> Step {
        let mut state = self.state();
        if state.lost_at.is_some_and(|at| at <= now) {
            state.end(ErrorKind::TimedOut);
        }
        if state.closing && state.outbound.is_empty() {
            state.end(ErrorKind::BrokenPipe);
        }
        if let Some(reason) = state.ended {
            return Step::End { reset: reason != ErrorKind::ConnectionReset };
        }

        let room = LIGHTNING_WINDOW_BYTES.saturating_sub(distance(state.acknowledged, state.sent));
        let length = room.min(state.outbound.len());
        let ack_due = state.ack_at.is_some_and(|at| at <= now)
            || distance(state.reported, state.consumed()) >= ACK_BYTES;
        if length == 0 && !ack_due {
            return Step::Wait(state.ack_at.into_iter().chain(state.lost_at).min());
        }

        let payload: Vec<u8> = state.outbound.drain(..length).collect();
        if length > 0 {
            // Start the loss timer, unless it already runs for earlier data.
            state.lost_at.get_or_insert(now + LIGHTNING_LOSS_DEADLINE);
            state.writer.take().into_iter().for_each(Waker::wake);
        }
        Step::Send(self.frame(&mut state, Kind::Data, &payload))
    }

    /// The first frame of a stream that we dial.
    pub(super) fn open_frame(&self) -> Vec<u8> {
        self.frame(&mut self.state(), Kind::Open, &[])
    }

    /// Sends the stream's frames, one at a time and so in order, until it ends.
    pub(super) async fn run(&self, peer: LightningPeer, send: &SendMessage) {
        loop {
            match self.next_step(Instant::now()) {
                Step::Send(frame) => {
                    if !matches!(
                        timeout(LIGHTNING_LOSS_DEADLINE, send(peer, frame)).await,
                        Ok(Ok(()))
                    ) {
                        self.end(ErrorKind::NotConnected);
                    }
                }
                Step::Wait(Some(until)) => drop(timeout_at(until, self.changed.notified()).await),
                Step::Wait(None) => self.changed.notified().await,
                Step::End { reset: false } => return,
                Step::End { reset: true } => {
                    let frame = self.frame(&mut self.state(), Kind::Reset, &[]);
                    // The result is ignored: if this reset is lost, the peer's next frame is
                    // answered with another reset.
                    return drop(timeout(LIGHTNING_LOSS_DEADLINE, send(peer, frame)).await);
                }
            }
        }
    }
}

/// The connection that libp2p reads and writes.
pub(crate) struct Stream(pub(super) Arc<Shared>);

impl Stream {
    fn close(&self) {
        self.0.state().closing = true;
        self.0.changed.notify_one();
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.close();
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.0.state();
        if state.inbound.is_empty() {
            state.reader = Some(cx.waker().clone());
            return state.ended.map_or(Poll::Pending, |reason| Poll::Ready(Err(reason.into())));
        }
        // Schedule an acknowledgement of the bytes that are read now, unless one is scheduled.
        state.ack_at.get_or_insert(Instant::now() + LIGHTNING_ACK_DELAY);
        self.0.changed.notify_one();
        Poll::Ready(state.inbound.read(buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.0.state();
        if let Some(reason) = state.ended {
            return Poll::Ready(Err(reason.into()));
        }

        let room = LIGHTNING_FRAME_BYTES.saturating_sub(state.outbound.len());
        if room == 0 {
            state.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        state.outbound.extend(buffer.iter().take(room));
        self.0.changed.notify_one();
        Poll::Ready(Ok(buffer.len().min(room)))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }
}
