//! Runs short-lived tasks. Long-lived ones belong to the supervisor.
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

/// Runs a future to its end, on a new runtime in the current thread.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> std::io::Result<T> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future))
}

/// Runs work whose future is not `Send` on a thread of its own. It runs to its end, even if the
/// caller goes away.
pub(crate) async fn on_thread<T: Send + 'static>(
    work: impl AsyncFnOnce() -> T + Send + 'static,
) -> std::io::Result<T> {
    spawn_blocking(move || block_on(work())).await?
}
