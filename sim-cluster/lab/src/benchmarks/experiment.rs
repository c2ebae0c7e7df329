//! Progress of a benchmark.

/// A callback for progress messages. Any thread may call it.
pub type Watch<'a> = dyn FnMut(&str) + Send + 'a;
