//! The faults that a test can inject. Each fault affects exactly one call.

use std::time::Duration;

/// The state of the node's socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketState {
    /// The socket accepts connections.
    Open,
    /// The socket file does not exist.
    Absent,
    /// The socket file exists, but nothing listens on it.
    Stale,
}

/// A fault to inject into one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection closes before the call takes effect.
    CutBefore,
    /// The connection closes after the call has taken effect.
    CutAfter,
    /// The connection closes in the middle of the response.
    CutWithin,
    /// The response is delayed by this time.
    Slow(Duration),
    /// The call waits at the node's gate. Once released, it goes on even if its client has left.
    Held,
    /// The call has no effect and gets no response.
    Hang,
    /// The call takes effect, but gets no response.
    HangAfter,
    /// The call takes effect, but its response cannot be parsed.
    Garbage,
    /// The call takes effect, but its response never ends.
    Endless,
    /// The call takes effect, but its response has the id of another request.
    WrongId,
    /// The call has no effect, and returns this error code and message.
    Refuse(i64, &'static str),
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
        for (index, (name, left, _)) in self.0.iter_mut().enumerate() {
            if name.is_empty() || *name == method {
                *left = left.saturating_sub(1);
                if *left == 0 && due.is_none() {
                    due = Some(index);
                }
            }
        }
        due.map(|index| self.0.remove(index).2)
    }
}
