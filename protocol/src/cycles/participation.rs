//! The optional message in which a lender lists its open requests for local balance, and says
//! whether it forwards cycles (L7, L8).

use crate::cycles::extension::{Capability, Extension};
use crate::cycles::limits::SUMMARY_CHANNELS;
use debal_types::{Bounded, ChannelId};
use serde::{Deserialize, Serialize};

/// A member's request for local balance with one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenRequest {
    /// The first of the peer's channels in the summary.
    pub channel: ChannelId,
    /// Whether the request has waited without progress, so that its bid may pay other members.
    pub is_overdue: bool,
    /// The local balance to restore, if the operator has set one.
    pub target_sat: Option<u64>,
}

/// The terms on which a lender takes part in the cycles of one epoch. It publishes them before its
/// loans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participation {
    epoch: u64,
    opens_only: bool,
    requests: Bounded<OpenRequest, SUMMARY_CHANNELS>,
}

impl Participation {
    /// A lender's terms; `None` if it forwards and has no request, so that there is nothing to
    /// publish. Requests beyond `SUMMARY_CHANNELS` are dropped.
    pub fn new(
        epoch: u64,
        opens_only: bool,
        requests: impl IntoIterator<Item = OpenRequest>,
    ) -> Option<Self> {
        let requests = Bounded::first_of(requests);
        (opens_only || !requests.is_empty()).then_some(Self { epoch, opens_only, requests })
    }

    /// The epoch that the terms are for.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Whether the member forwards no cycle.
    pub const fn opens_only(&self) -> bool {
        self.opens_only
    }

    /// The member's open requests for local balance.
    pub fn requests(&self) -> &[OpenRequest] {
        &self.requests
    }
}

impl Extension for Participation {
    const CAPABILITY: Capability = Capability::Participation;
}
