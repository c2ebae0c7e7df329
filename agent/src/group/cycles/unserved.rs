//! Returns the needs that the plans have left unserved to the liquidity manager.

use super::group_service::GroupService;
use super::status::bid_results::BidResult;
use debal_cycles::{NodeKey, PlanRequest};
use debal_types::ChannelId;

impl GroupService<'_> {
    /// Leaves the needs that the plans have not served to the node's own payments (F8, L6).
    pub(super) fn end_turn(&mut self) {
        let handle = self.handle;
        let id = self.id();
        let epoch = self.state.lock().published.as_ref().map_or(0, |summary| summary.epoch);

        let corrections = self.with_member(|member| member.corrections());
        let mut unserved = std::mem::take(&mut self.bidding);
        let mut bids = Vec::new();
        if let Some(pass) = &self.offered {
            let assignment = handle.assignment();
            let mut offers = pass.offers.peers.clone();
            offers.retain(|peer, _| assignment.home(*peer) == Some(self.group.link.slot()));

            bids = BidResult::all(id, epoch, &offers, &handle.state().member);
            // A surplus of another ring's channel waits for that ring's loans.
            unserved = &unserved - &pass.offers.awaiting_cycles(&handle.corrections());
        }
        for channel in bids.iter().filter(|bid| bid.is_served()).flat_map(|bid| &bid.channels) {
            unserved.remove(&channel.0);
        }
        handle.state().planned.extend(unserved);

        let foreign = self.foreign_nodes();
        let synced = self.planner.sync(foreign);
        let leader = self.leader_of(epoch).unwrap_or(self.group.view.me);
        let is_open = !corrections.is_empty() || !bids.iter().all(BidResult::is_served);
        let needed = is_open.then(|| self.planner.needed_bids(self.known_request(epoch), leader));
        let state = self.state.clone();
        self.spawn(async move {
            handle.state().calibration = synced.await.ok();
            // Only now do the node's own payments know what this epoch's cycles have shown.
            handle.approvals.wake();

            if let Some(needed) = needed {
                let Ok(needed_ppm) = needed.await else { return };
                let needed_ppm = handle.state().member.in_group(id, |member| {
                    member.note_needed_prices(&needed_ppm);
                    let by_own_id =
                        |(id, ppm): (ChannelId, u32)| Some((member.offers().own_id(id)?, ppm));
                    needed_ppm.into_iter().filter_map(by_own_id).collect()
                });
                bids.iter_mut().for_each(|bid| bid.set_needed(&needed_ppm));
            }
            state.lock().bids = bids;
        });
    }

    pub(super) fn leader_of(&self, epoch: u64) -> Option<NodeKey> {
        self.state.lock().participant.leader_of(epoch)
    }

    pub(super) fn known_request(&self, epoch: u64) -> PlanRequest {
        self.state.lock().participant.known_request(epoch)
    }
}
