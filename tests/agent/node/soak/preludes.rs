//! The events between the operator's actions: on chain, by other tools, and outages.

use super::events::other_rebalance;
use super::incidents::DISK_WORDS;
use super::machine::{Disk, Implementation};
use super::operator::Operator;
use super::oracle::Violation;
use super::run::Run;
use super::steps::{Prelude, Step};
use super::world::{Backend as _, Channel, Direction, HOUR_S};

impl Operator {
    /// Lets the step's prelude happen, and the agent see it.
    pub fn precede(&mut self, step: &Step) {
        let has_chain_changed = self.advance_chain();
        if step.prelude == Prelude::OtherToolSetsFee {
            self.set_fee_with_other_tool(step);
        }

        let before = self.machine.world.clone();
        match step.prelude {
            Prelude::Nothing | Prelude::OtherToolSetsFee => {}
            Prelude::Customers => {
                self.machine.world.trade(8);
                self.second_world.trade(8);
            }
            Prelude::ChannelReopens => self.reopen_channel(),
            Prelude::PeerClosesByForce => {
                // The fullest channel takes much of the node's balance with it.
                let is_full = step.number.is_multiple_of(2);
                let direction = if is_full { Direction::Send } else { Direction::Receive };
                let index = self.machine.world.widest(direction);
                self.machine.world.channels[index].is_closing = true;
                self.hand_fees.remove(&index);
                self.note(&format!("the peer closes channel {index} by force"));
            }
            Prelude::FeesAreReleased => {
                let indices = std::mem::take(&mut self.hand_fees).into_keys();
                indices.for_each(|index| self.release_fee(index));
                self.finish_interval();
            }
            Prelude::OtherToolPays => {
                let flow = other_rebalance(&self.machine.world);
                self.machine.world.settle(flow);
            }
            Prelude::OtherToolDeletesRecords => self.machine.node.delete_records(),
            Prelude::WebhookFails => self.fail_webhook(),
            Prelude::AgentStartsOnFullDisk => self.start_on_full_disk(),
        }

        if has_chain_changed || step.prelude != Prelude::Nothing {
            self.machine.world.now_s += Run::INTERVAL_S;
            self.machine.run_round();
        }
        self.second_world.now_s = self.machine.world.now_s;
        self.second.set_time(self.second_world.now_s);
        self.second.publish(&self.second_world);
        if self.is_paused {
            self.oracle.check_pause(&before, &self.machine.world);
        }
    }

    /// Confirms the channel that was opening, and replaces the one that was closing. Returns
    /// whether there was either.
    fn advance_chain(&mut self) -> bool {
        let world = &mut self.machine.world;
        let was_opening = !world.opening.is_empty();
        if let Some(channel) = world.opening.pop() {
            world.channels.push(Channel { opened_s: world.now_s, ..channel });
            self.note("the new channel has confirmed");
        }

        let world = &mut self.machine.world;
        let closing = world.open_channels().find(|(_, it)| it.is_closing).map(|(index, _)| index);
        if let Some(index) = closing {
            world.now_s += HOUR_S;
            world.close(index);
            self.open_successor(index);
            let world = &mut self.machine.world;
            world.opening.extend(world.channels.pop());
            self.note(&format!("channel {index} has closed, and its successor is unconfirmed"));
        }
        was_opening || closing.is_some()
    }

    /// Closes the emptiest channel, and opens another with its peer.
    fn reopen_channel(&mut self) {
        // The successor of a force close must keep its place among the channels.
        self.advance_chain();
        let world = &mut self.machine.world;
        let index = world.widest(Direction::Receive);
        world.close(index);
        self.hand_fees.remove(&index);
        world.now_s += HOUR_S;
        self.machine.run_round();

        self.machine.world.now_s += HOUR_S;
        self.open_successor(index);
        self.note(&format!("channel {index} has closed, and its peer has opened another"));
    }

    /// The new channel has the node's default rate.
    fn open_successor(&mut self, index: usize) {
        let is_lnd = self.machine.implementation == Implementation::Lnd;
        let world = &mut self.machine.world;
        world.open(world.channels[index].peer, 5_000_000, 20);
        world.channels.last_mut().unwrap().fee_ppm = if is_lnd { 1 } else { 10 };
    }

    fn set_fee_with_other_tool(&mut self, step: &Step) {
        let world = &mut self.machine.world;
        let free =
            world.working_channels().filter(|(index, _)| !self.hand_fees.contains_key(index));
        let free: Vec<usize> = free.map(|(index, _)| index).collect();
        let index = free[step.number as usize % free.len()];

        let fee_ppm = step.fee_ppm() - 400;
        world.channels[index].fee_ppm = fee_ppm;
        self.note(&format!("another tool sets channel {index} to {fee_ppm} ppm"));
    }

    /// The webhook is down for hours, and misses the news that the node was down for a minute.
    fn fail_webhook(&mut self) {
        self.machine.webhook.inbox().is_down = true;
        self.note("the webhook fails, and the node restarts");
        self.machine.restart_node();

        let notified = self.machine.webhook.inbox().ordinary.len();
        self.endure(&["webhook"], notified, |this| {
            this.machine.world.now_s += 3 * HOUR_S;
            this.machine.finish_round();
            this.machine.webhook.inbox().is_down = false;
        });
        let received = self.machine.webhook.inbox().ordinary[notified..].to_vec();
        if !received.iter().any(|text| text.contains("cannot be managed")) {
            self.oracle.report(Violation::LostNotification, &format!("only {received:?} came"));
        }
    }

    fn start_on_full_disk(&mut self) {
        self.note("the agent restarts on a full disk");
        self.machine.stop();
        let notified = self.machine.webhook.inbox().ordinary.len();
        self.machine.launch(Disk::AlmostFull);

        // An agent that refuses to start has told its service manager.
        if let Some(exit) = self.machine.agent.take_exit() {
            self.note(&format!("it ends with {exit}, and starts once there is space"));
            assert!(exit.code().is_some_and(|code| code != 0), "the agent has ended with {exit}");
            return self.machine.resume();
        }
        self.endure(&DISK_WORDS, notified, |this| this.machine.set_disk(Disk::Free));
    }
}
