//! Progress of a benchmark.

/// Is told what is being done, by any thread.
pub type Watch<'a> = dyn FnMut(&str) + Send + 'a;
