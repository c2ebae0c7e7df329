//! Locks the mutexes that the agent's tasks share.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, even if a task has panicked while holding it. The supervisor reports that panic,
/// and the other tasks must still be able to notify the operator and to stop.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
