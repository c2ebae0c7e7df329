//! Passes that requests and failed forwards start between the rounds.

use crate::train::group::history::History;
use crate::train::group::world::{World, channel, key};
use debal_liquidity::{ChannelState, PassTrigger, Request};
use debal_rebalance::keeper::Terms;
use debal_types::ChannelId;

/// One member's watch over its node.
#[derive(Clone, Default)]
pub(super) struct NodeWatch {
    trigger: PassTrigger,
    /// The number of failed forwards that the trigger has been told of.
    known_failures: usize,
}

fn requests(world: &World<'_>, node: usize) -> Vec<Request> {
    let state = |number: &usize| {
        let arc = &world.network.arcs[*number];
        let local_sat = world.local_sat(*number);
        ChannelState::new(channel(*number).0, key(arc.to), arc.capacity_sat, local_sat)
    };
    let channels: Vec<ChannelState> = world.network.leaving[node].iter().map(state).collect();
    // Tau is no longer than one step, so a forecast could start no pass earlier.
    Terms::default_policy().thresholds.requests(&channels, |_| None)
}

impl NodeWatch {
    /// Whether `node` runs a pass now: because it `is_scheduled`, or because its trigger says so.
    pub(super) fn runs_pass(
        &mut self,
        world: &World<'_>,
        node: usize,
        history: &History,
        is_scheduled: bool,
        now_s: u64,
    ) -> bool {
        if let Some(failed) = history.failed[self.known_failures..].last() {
            self.trigger.forward_failed(ChannelId(failed.chan_id_out));
        }
        self.known_failures = history.failed.len();
        let requests = requests(world, node);
        let runs = is_scheduled || self.trigger.poll(&requests, now_s * 1_000).is_some();
        if runs {
            self.trigger.pass_ended(&requests);
        }
        runs
    }
}
