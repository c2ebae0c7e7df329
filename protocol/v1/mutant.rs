//! Planted bugs of the core, for the simulator to find.
//!
//! Compiled in only with the feature `mutants`, which no binary an operator runs may enable:
//! without it [`active`] is a constant `false` and every decision point below it is what it reads
//! as.

/// Whether planted bugs are compiled in. The daemon's tests assert that they are not.
pub const COMPILED: bool = cfg!(feature = "mutants");

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutant {
    /// T1: the outgoing lock is asked for before the incoming one is complete.
    OutBeforeIn,
    /// T2: neighbouring deadlines are equal.
    GapZero,
    /// T2: deadlines rise along the path.
    LadderReversed,
    /// T4: every payer ends its lock by its clock, not only the last.
    ReleaseInTheMiddle,
    /// T4: past the deadline of an open outgoing lock the incoming one is given back.
    CancelBeforeOutEnded,
    /// T3: the opener reveals as soon as it has the Go.
    RevealEarly,
    /// T5: whoever has revealed gives up once its incoming lock's deadline is past.
    AbortAfterReveal,
    /// T13: a repeated claim is committed again.
    CommitTwice,
    /// E5: a member votes again in a round it has voted in.
    DoubleEndorse,
    /// I8: a summary with an old sequence number replaces a newer one.
    StaleSummary,
    /// C5: locks that ended may come back.
    NoDedupe,
    /// Payments are forwarded for any fee.
    FeeForgotten,
    /// T8: the recipient gives its secret for any amount.
    AnyAmount,
    /// C4: a settled lock pays its payer.
    SettlePaysBack,
    /// I3: the payer's reserve may be locked.
    ReserveIgnored,
    /// P8: what is promised to one cycle is offered to the next.
    ReservationsIgnored,
    /// P8: the exposure cap is not looked at.
    ExposureIgnored,
    /// T3: the secret is shown to the payee instead of the payer.
    SecretToPayee,
    /// T6: claims do not wait for the disk.
    ClaimBeforeFlush,
    /// T6: proposals are left out at replay.
    ForgetProposals,
    /// L2: a leg is held whatever channel it came by.
    AnyChannel,
    /// L3: a leg is handed over to be paid again while it is not known to have ended.
    PayAgain,
    /// T4 over Lightning: a payment that the node twice does not list is taken for a failed one.
    UnlistedIsFailed,
}

/// A planted bug that [`Mutant`], being exhaustive and released, has no room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Flaw {
    /// L7: a second cycle may use the payment hash of an open one.
    SharedHash,
}

#[cfg(feature = "mutants")]
mod switch {
    use super::{Flaw, Mutant};
    use std::cell::Cell;

    thread_local! {
        static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
        static FLAW: Cell<Option<Flaw>> = const { Cell::new(None) };
    }

    /// Plants a flaw in this thread's nodes, or none.
    pub fn plant_flaw(flaw: Option<Flaw>) {
        FLAW.set(flaw);
    }

    pub(crate) fn planted(flaw: Flaw) -> bool {
        FLAW.get() == Some(flaw)
    }

    /// Plants a bug in this thread's nodes, or none.
    pub fn plant(mutant: Option<Mutant>) {
        ACTIVE.set(mutant);
    }

    /// Whether this bug is planted in this thread.
    #[must_use]
    pub fn active(mutant: Mutant) -> bool {
        ACTIVE.get() == Some(mutant)
    }
}

#[cfg(feature = "mutants")]
pub(crate) use switch::planted;
#[cfg(feature = "mutants")]
pub use switch::{active, plant, plant_flaw};

#[cfg(not(feature = "mutants"))]
pub(crate) const fn planted(_: Flaw) -> bool {
    false
}

/// Whether this bug is planted: never, in this build.
#[cfg(not(feature = "mutants"))]
#[must_use]
#[inline(always)]
pub const fn active(_: Mutant) -> bool {
    false
}
