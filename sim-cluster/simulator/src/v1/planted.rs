//! What a planted bug is, and how one run switches it on. Their list and the hunt are in `mutants`.

use debal_protocol::mutant::{Flaw, Mutant as Core};

/// A mistake an agent's driver, disk or operator could make.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Driver {
    /// Effects leave before the records they wait for are flushed.
    SendBeforeFlush,
    /// A failed flush is taken for a good one.
    IgnoreFlushError,
    /// The newest record of the journal is left out at a restart.
    ForgetRecord,
    /// The newest record of the journal is applied twice at a restart.
    FoldTwice,
    /// Two records change places on the disk.
    ReorderRecords,
    /// Timers of transfers are forgotten.
    LoseTimers,
    /// Nobody tells the core that a peer is back.
    LosePeerUp,
    /// Signatures are not checked.
    VerifyNothing,
    /// Gossip leaves in the order of a hash map.
    MapIteration,
}

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutant {
    /// Of the driver.
    Driver(Driver),
    /// Of the core.
    Core(Core),
}

impl Mutant {
    /// Whether this build can plant it.
    #[must_use]
    pub const fn available(self) -> bool {
        matches!(self, Self::Driver(_)) || debal_protocol::mutant::COMPILED
    }
}

/// A planted bug that lets a dishonest member take a leg.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LegFlaw {
    /// Two cycles may share a payment hash, and a leg is cancelled by its hash. Needs the feature
    /// `mutants`.
    SharedHash,
    /// A keysend counts as a leg, and a read cancels the invoice once it has a second HTLC.
    ExtraHtlcCancels,
    /// A zero-conf alias is looked up among open channels at each read, and a miss cancels.
    AliasResolvedLate,
}

/// Plants the core's part of a bug in this thread until dropped; gives back the driver's part.
pub(crate) struct Planted(pub Option<Driver>);

impl Planted {
    pub(crate) fn plant(mutant: Option<Mutant>) -> Self {
        match mutant {
            Some(Mutant::Driver(driver)) => Self(Some(driver)),
            Some(Mutant::Core(core)) => {
                switch(Some(core));
                Self(None)
            }
            None => Self(None),
        }
    }

    pub(crate) fn with_flaw(self, flaw: Option<LegFlaw>) -> Self {
        switch_flaw((flaw == Some(LegFlaw::SharedHash)).then_some(Flaw::SharedHash));
        self
    }
}

impl Drop for Planted {
    fn drop(&mut self) {
        switch(None);
        switch_flaw(None);
    }
}

#[cfg(feature = "mutants")]
fn switch(core: Option<Core>) {
    debal_protocol::mutant::plant(core);
}

#[cfg(not(feature = "mutants"))]
const fn switch(_: Option<Core>) {}

#[cfg(feature = "mutants")]
fn switch_flaw(flaw: Option<Flaw>) {
    debal_protocol::mutant::plant_flaw(flaw);
}

#[cfg(not(feature = "mutants"))]
const fn switch_flaw(_: Option<Flaw>) {}
