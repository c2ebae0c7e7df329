//! Waits for the signals and requests that stop an agent.
//!
//! The first signal or request starts a graceful shutdown. A second signal ends the process at
//! once.

use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// The time that open payments get to end during a shutdown. It is longer than a payment usually
/// takes, and shorter than service managers wait before they kill the process.
pub const GRACE_PERIOD: Duration = Duration::from_secs(8);

pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// Installs the handlers for SIGTERM and SIGINT.
    pub fn install() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal, and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

pub async fn requested(mut stop: watch::Receiver<bool>) {
    if stop.wait_for(|stop| *stop).await.is_err() {
        // The sender is gone, so no request can come. A signal or a failure still stops the agent.
        std::future::pending::<()>().await;
    }
}
