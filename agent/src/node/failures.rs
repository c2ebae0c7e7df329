//! Polls Core Lightning for the forwards that failed for lack of local balance. lnd streams them.

use super::NodeClient;
use crate::config::NodeAccess;
use debal_lightning::cln::{Cln, Timeouts};
use debal_types::ChannelId;

/// BOLT 4's `temporary_channel_failure`.
const NO_BALANCE: u32 = 0x1007;
/// The most pages that one poll reads, because anyone can cause failures at no cost. The next poll
/// reads the rest.
const PAGES_PER_POLL: usize = 10;

/// A forward that our node has failed on its outgoing channel.
pub(crate) struct RefusedForward {
    pub(crate) channel: ChannelId,
    pub(crate) amount_msat: u64,
}

pub(crate) struct FailedForwards {
    cln: Cln,
    since_s: u64,
    /// The node's index of the last failure that was read.
    last: Option<u64>,
}

impl NodeClient {
    /// Starts to poll for the failures since `since_s`; `None` for a node that cannot list them.
    pub(crate) fn failed_forwards(&self, since_s: u64) -> Option<FailedForwards> {
        let NodeAccess::Cln { socket } = &self.access else { return None };
        let cln = Cln::new(socket.clone(), Timeouts::default());
        Some(FailedForwards { cln, since_s, last: None })
    }
}

impl FailedForwards {
    /// The failures since the last call.
    pub(crate) async fn poll(&mut self) -> debal_lightning::cln::Result<Vec<RefusedForward>> {
        let mut last = match self.last {
            Some(last) => last,
            None => self.cln.refused_before(self.since_s).await?,
        };
        let mut refused = Vec::new();
        for _ in 0..PAGES_PER_POLL {
            let page = self.cln.refused_after(last).await?;
            let missed =
                page.forwards.iter().filter(|forward| forward.fail_code == Some(NO_BALANCE));
            refused.extend(missed.map(|forward| RefusedForward {
                channel: ChannelId(forward.channel_out),
                amount_msat: forward.amount_out_msat,
            }));
            last = page.last;
            if !page.more {
                break;
            }
        }
        self.last = Some(last);
        Ok(refused)
    }
}
