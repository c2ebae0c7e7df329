//! Task spawning for this crate.
//!
//! Tokio compiles its task machinery again for every type that it is given, which made up a fifth
//! of this crate's functions. Boxing leaves one copy per result type, for one allocation per task.

use futures::FutureExt as _;
use tokio::task::JoinHandle;

/// [`tokio::spawn`] with a boxed future.
pub(crate) fn spawn<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(future.boxed())
}

/// [`tokio::task::spawn_blocking`] with a boxed closure.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    tokio::task::spawn_blocking::<Box<dyn FnOnce() -> T + Send>, T>(Box::new(work))
}

/// Runs `work` on a thread with a runtime of its own, for futures that block or are not `Send`.
pub(crate) fn spawn_thread(
    name: &str,
    work: impl AsyncFnOnce() + Send + 'static,
) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || runtime.block_on(work())).map(drop)
}
