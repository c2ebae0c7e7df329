//! Recognizes the forwards that were part of a cycle, so that they do not count as customer demand
//! or income.

use super::CyclePolicy;
use debal_fees_manager::CycleRecords;
use debal_fees_manager::history::ForwardRow;
use debal_protocol::cycles::{Effect, Event, Forward, Member};
use debal_types::ChannelId;
use std::collections::VecDeque;

/// The maximum number of failed cycles that are remembered. It exceeds the number that a member
/// consents to between two passes of the fee rules.
const FAILED_CYCLES_KEPT: usize = 4_096;

/// The outgoing amounts of cycles that we were to forward and that rolled back. One that failed on
/// our own channel would otherwise count as a customer's missed payment.
#[derive(Default)]
pub(super) struct FailedCycles(VecDeque<u64>);

impl FailedCycles {
    pub(super) fn remember(&mut self, effects: &[Effect]) {
        for effect in effects {
            if let Effect::Event(Event::Released(attempt)) = effect
                && !attempt.is_opener()
            {
                self.0.truncate(FAILED_CYCLES_KEPT - 1);
                // `amounts_msat` holds the incoming and then the outgoing amount.
                self.0.push_front(attempt.amounts_msat[1]);
            }
        }
    }
}

pub(crate) fn remove_cycles(member: &Member, forwards: &mut Vec<ForwardRow>) {
    let read = |row: &ForwardRow| {
        let channels = [row.channel_in, row.channel_out].map(ChannelId);
        let amounts_msat = [row.in_msat, row.out_msat].map(i64::unsigned_abs);
        Forward::new(channels, amounts_msat, row.timestamp_ns.unsigned_abs() / 1_000_000)
    };
    member.retain_customer_forwards(forwards, read);
}

/// Whether the member is to forward a cycle with this outgoing amount. A cycle's amount ends in a
/// tag of random digits, so a customer's payment rarely matches it.
pub(crate) fn is_forwarding(member: &Member, amount_msat: u64) -> bool {
    let mut forwarded = member.in_flight().filter(|attempt| !attempt.is_opener());
    forwarded.any(|attempt| attempt.amounts_msat[1] == amount_msat)
}

impl CycleRecords for CyclePolicy {
    fn remove_settled(&self, forwards: &mut Vec<ForwardRow>) {
        remove_cycles(&self.state().member, forwards);
    }

    fn has_failed(&self, amount_msat: u64) -> bool {
        let state = self.state();
        state.failed.0.contains(&amount_msat) || is_forwarding(&state.member, amount_msat)
    }
}
