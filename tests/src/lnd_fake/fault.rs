//! The faults that a test can inject, and the record of calls. Each fault affects exactly one call.

use std::time::Duration;

/// One of the node's interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    /// gRPC.
    Grpc = 0,
    /// REST.
    Rest = 1,
}

/// A call that the node has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedCall {
    /// The method's full name, with the leading slash.
    pub method: String,
    /// The interface that received the call.
    pub wire: Interface,
}

/// The state of an interface's listener, which decides what happens to new connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerState {
    /// Connections are served.
    Open,
    /// Connections are closed at once.
    Refuse,
    /// Connections are accepted, but the TLS handshake never begins.
    Hang,
}

/// A fault to inject into one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection closes before the call takes effect.
    CutBefore,
    /// The connection closes after the call has taken effect.
    CutAfter,
    /// The response is delayed by this time.
    Slow(Duration),
    /// The call waits at the node's gate. Once released, it goes on even if its client has left.
    Held,
    /// The call has no effect and gets no response.
    Hang,
    /// The call has no effect, and returns an internal error (code 13).
    Internal,
    /// The call has no effect, and returns this message with code 2, like most of LND's errors.
    Refuse(&'static str),
    /// The call has no effect, and returns HTTP 500 without LND's JSON or a gRPC message.
    Bare500,
    /// The call takes effect, but its response cannot be decoded.
    Garbage,
    /// The connection of a stream closes after this many messages.
    CutStream(usize),
}

/// The pending faults, each with its method and the number of calls until it is due.
#[derive(Default)]
pub(crate) struct Faults(Vec<(&'static str, u32, Fault)>);

impl Faults {
    pub(crate) fn add(&mut self, method: &'static str, nth: u32, fault: Fault) {
        assert!(nth > 0, "calls are counted from 1");
        self.0.push((method, nth, fault));
    }

    /// Counts a call, and returns the fault that is due for it.
    pub(crate) fn take(&mut self, method: &str) -> Option<Fault> {
        let mut due = None;
        for (index, (name, left, fault)) in self.0.iter_mut().enumerate() {
            if name.is_empty() || *name == method {
                *left -= 1;
                if *left == 0 && due.is_none() {
                    due = Some((index, *fault));
                }
            }
        }
        let (index, fault) = due?;
        self.0.remove(index);
        self.0.retain(|(_, left, _)| *left > 0);
        Some(fault)
    }
}
