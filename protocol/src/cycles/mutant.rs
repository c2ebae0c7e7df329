//! Planted bugs in the rules of rebates and groups, for the simulator to find. They exist only with
//! the feature `mutants`.

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// F4: a member consents to any share.
    AnyShare,
    /// F4: two consents may have the same amount.
    DuplicateAmounts,
    /// D1: the opener's report is enough for a debt.
    TrustReport,
    /// D1: a forward matches by its amounts alone.
    AnyPeers,
    /// D2: cycles in flight use no credit.
    OpenCyclesFree,
    /// D2: disputed claims use no credit.
    DisputesFree,
    /// D4: a debtor pays for items that it does not know.
    PayUnknownItems,
    /// D4: a debtor pays any payee.
    AnyPayee,
    /// D5: a payment also clears the debts of cycles that had not yet committed when its statement
    /// listed them.
    ClearsLaterItems,
    /// D5: a debtor takes a new statement while it pays another.
    PayTwice,
    /// F9: a forwarder consents to an amount that lacks its tag, or that matches a pending HTLC.
    CopiedAmounts,
    /// F11: a member keeps no record of wasted cycles.
    ForgetWaste,
    /// D5: every statement may cost the base fee.
    UnlimitedBaseFees,
    /// G24: a decision that replaces a node's identity also accepts the old identity's approval.
    ReplacedIdentityVotes,
    /// L10: no refresh follows a loan that was withheld for a cycle in flight.
    ForgetWithheldLoans,
    /// U4: an offer is published although its private channel is no longer shared with the group.
    StalePrivateOffers,
    /// M2: the cycles of other groups use up neither a loan nor the exposure.
    ExposurePerGroup,
}

/// Whether planted bugs are compiled in.
pub const COMPILED: bool = cfg!(feature = "mutants");

#[cfg(feature = "mutants")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in this thread's members, or none.
#[cfg(feature = "mutants")]
pub fn plant(mutant: Option<Mutant>) {
    PLANTED.set(mutant);
}

/// Whether this bug is planted on the current thread.
#[cfg(feature = "mutants")]
pub fn planted(mutant: Mutant) -> bool {
    PLANTED.get() == Some(mutant)
}

/// Without the feature `mutants`, no bug is planted.
#[cfg(not(feature = "mutants"))]
pub const fn planted(_: Mutant) -> bool {
    false
}

/// Does nothing in this build.
#[cfg(not(feature = "mutants"))]
pub const fn plant(_: Option<Mutant>) {}
