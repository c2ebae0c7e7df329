//! Planted bugs for the simulator to find.
//!
//! They exist only with the feature `mutants`, which no binary for operators may enable.

/// Whether planted bugs are compiled in.
pub const COMPILED: bool = cfg!(feature = "mutants");

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mutant {
    /// A sale may use the hash of our own request, and a record may replace another swap.
    SharedHash,
    /// A payment that the node does not list after its expiry counts as failed.
    MissingIsFailed,
    /// A seller reads its payment together with the invoice under the same hash.
    ReadsInvoice,
    /// A buyer claims whatever is held.
    ClaimsAnyAmount,
}

#[cfg(feature = "mutants")]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in this thread's swappers, or none. Does nothing unless [`COMPILED`].
pub fn plant(mutant: Option<Mutant>) {
    #[cfg(feature = "mutants")]
    ACTIVE.set(mutant);
    let _ = mutant;
}

#[cfg(feature = "mutants")]
pub(crate) fn active(mutant: Mutant) -> bool {
    ACTIVE.get() == Some(mutant)
}

#[cfg(not(feature = "mutants"))]
pub(crate) const fn active(_: Mutant) -> bool {
    false
}
