//! Holds one call to a scripted node until the test releases it.

#![allow(clippy::unwrap_used)]

use std::sync::Mutex;
use tokio::sync::oneshot;

struct HeldCall<Fault> {
    method: String,
    release: oneshot::Sender<Option<Fault>>,
}

/// Lets a test act at the instant of a call, and then decide the call's fate.
pub struct Gate<Fault>(Mutex<Option<HeldCall<Fault>>>);

impl<Fault> Default for Gate<Fault> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<Fault> Gate<Fault> {
    /// Waits for the release, and returns the fault with which the call goes on.
    pub(crate) async fn hold(&self, method: &str) -> Option<Fault> {
        let (release, released) = oneshot::channel();
        *self.0.lock().unwrap() = Some(HeldCall { method: method.to_owned(), release });
        released.await.ok().flatten()
    }

    /// The method of the call that waits.
    pub fn held_method(&self) -> Option<String> {
        self.0.lock().unwrap().as_ref().map(|call| call.method.clone())
    }

    /// Lets the call that waits go on, with a fault or without.
    pub fn release(&self, fault: Option<Fault>) {
        if let Some(call) = self.0.lock().unwrap().take() {
            // The node may have closed the connection.
            let _ = call.release.send(fault);
        }
    }
}
