//! The incidents in a node's life, and the operator's actions.

use super::machine::Implementation;
use super::oracle::Knowledge;
use super::run::Run;
use super::world::{Channel, DAY_S, Direction, Flow, HOUR_S, Kind, World};

/// lnd enables a channel this long after the reconnection.
pub const ENABLED_AFTER_S: u64 = 19 * 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    PeerReconnects,
    PeerOutage,
    PeerDisablesChannel,
    PeerChangesFee,
    HtlcIsHeld,
    NodeRestarts,
    QueryFails,
    WebhookFails,
    OtherToolRebalances,
    SwapOut,
    Open,
    OpenParallel,
    Close,
    Splice,
    DeleteRecords,
    Restart,
    Kill,
    Downtime,
    PowerCut,
    Restore,
    Reinstall,
}

impl Event {
    pub const ALL: [Self; 21] = [
        Self::PeerReconnects,
        Self::PeerOutage,
        Self::PeerDisablesChannel,
        Self::PeerChangesFee,
        Self::HtlcIsHeld,
        Self::NodeRestarts,
        Self::QueryFails,
        Self::WebhookFails,
        Self::OtherToolRebalances,
        Self::SwapOut,
        Self::Open,
        Self::OpenParallel,
        Self::Close,
        Self::Splice,
        Self::DeleteRecords,
        Self::Restart,
        Self::Kill,
        Self::Downtime,
        Self::PowerCut,
        Self::Restore,
        Self::Reinstall,
    ];

    pub fn ends_process(self) -> bool {
        matches!(
            self,
            Self::Restart
                | Self::Kill
                | Self::Downtime
                | Self::PowerCut
                | Self::Restore
                | Self::Reinstall
        )
    }

    pub fn depends_on_implementation(self) -> bool {
        matches!(self, Self::Splice | Self::DeleteRecords)
    }
}

/// Another tool moves balance from the fullest channel to the emptiest.
pub fn other_rebalance(world: &World) -> Flow {
    Flow::new(Kind::OtherRebalance, 400_000_000, 120_000)
        .between(world.widest(Direction::Receive), world.widest(Direction::Send))
}

impl Run {
    pub fn apply(&mut self, event: Event) {
        let world = &self.machine.world;
        let open: Vec<usize> = world.open_channels().map(|(index, _)| index).collect();
        let index = self.random.pick(&open);
        let peer = world.channels[index].peer;
        let until_s = world.now_s + 18 * HOUR_S + self.random.below(2) * DAY_S;
        let routes = world.business.direction().is_none();
        self.note(&format!("{event:?} (drawn: channel {index} with node{peer})"));

        match event {
            Event::PeerReconnects => self.reconnect(|channel| channel.peer == peer),
            Event::PeerOutage => {
                self.change_peer(peer, |channel| channel.offline_until_s = until_s)
            }
            Event::PeerDisablesChannel => {
                self.change_peer(peer, |channel| channel.disabled_until_s = until_s)
            }
            Event::PeerChangesFee => {
                let fee_ppm = self.random.pick(&[0, 100, 500, 2_500]);
                self.change_peer(peer, |channel| channel.peer_ppm = fee_ppm);
            }
            Event::HtlcIsHeld => self.change_peer(peer, |channel| {
                channel.held_msat = channel.room_msat(Direction::Send) / 2_000 * 1_000;
                channel.held_until_s = until_s;
            }),
            Event::NodeRestarts => {
                self.machine.restart_node();
                self.reconnect(|_| true);
            }
            Event::QueryFails => {
                self.machine.node.fail_query(&mut self.random);
                self.run_interval();
            }
            Event::WebhookFails => self.machine.webhook.inbox().is_down = true,
            Event::OtherToolRebalances if routes => {
                let flow = other_rebalance(world);
                self.change(|world| _ = world.settle(flow));
            }
            Event::SwapOut if routes => {
                self.change(|world| world.swap(Direction::Receive, 1_500_000_000))
            }
            Event::Open if open.len() < 8 => self.change(|world| {
                let peer = world.new_peer();
                world.open(peer, 3_000_000, 50);
            }),
            Event::OpenParallel if open.len() < 8 => {
                let peer = world.channels[world.widest(Direction::Receive)].peer;
                self.change(|world| world.open(peer, 3_000_000, 95));
            }
            Event::Close if open.len() > 2 => self.close_most_rebalanced(),
            Event::Splice if self.implementation == Implementation::Cln => {
                self.change(|world| world.splice_in(index, 500_000_000));
            }
            Event::DeleteRecords => self.delete_records(),
            Event::PowerCut => self.cut_power(peer),
            _ if event.ends_process() => self.restart(event),
            _ => self.note("it does not apply to this node"),
        }
    }

    fn delete_records(&mut self) {
        self.machine.node.delete_records();
        if self.implementation == Implementation::Lnd {
            self.oracle.deleted_until_s = self.machine.world.now_s;
        }
    }

    fn change_peer(&mut self, peer: u64, change: impl Fn(&mut Channel)) {
        self.change(|world| {
            world.channels.iter_mut().filter(|channel| channel.peer == peer).for_each(&change);
        });
    }

    /// Disconnects the affected channels briefly, so that one pass sees them offline.
    fn reconnect(&mut self, is_affected: impl Fn(&Channel) -> bool) {
        let world = &mut self.machine.world;
        for channel in world.channels.iter_mut().filter(|channel| is_affected(channel)) {
            channel.offline_until_s =
                channel.offline_until_s.max(world.now_s + Self::INTERVAL_S + 1);
        }
        self.run_interval();
        self.run_interval();
    }

    fn close_most_rebalanced(&mut self) {
        let world = &self.machine.world;
        let cost_msat = |index: &usize| -> u64 {
            let purchases = world.flows_of(Kind::AgentRebalance);
            purchases.filter(|flow| flow.incoming == Some(*index)).map(|flow| flow.fee_msat).sum()
        };
        let index = world.open_channels().map(|(index, _)| index).max_by_key(cost_msat).unwrap();
        self.note(&format!("channel {index} closes"));
        self.change(|world| world.close(index));
        // A close has no dated record, so a running agent must see it before the next customer.
        self.run_interval();
    }

    /// Node and agent are off for two hours. Only one peer enables its side again at once.
    fn cut_power(&mut self, prompt_peer: u64) {
        self.machine.agent.kill();
        self.machine.world.now_s += 2 * HOUR_S;
        let enabled_s = self.machine.world.now_s + ENABLED_AFTER_S;
        self.change(|world| {
            for channel in world.channels.iter_mut().filter(|channel| channel.peer != prompt_peer) {
                channel.disabled_until_s = channel.disabled_until_s.max(enabled_s);
            }
        });
        self.oracle.peers_return_s = enabled_s;

        self.machine.start();
        self.check();
        self.run_interval();
        self.run_interval();
    }

    fn restart(&mut self, event: Event) {
        if event == Event::Kill {
            self.machine.agent.kill();
        } else {
            self.machine.stop();
        }

        match event {
            Event::Restart => {
                self.backup = self.machine.backup();
                self.backed_up = self.oracle.knowledge(&self.machine.world);
            }
            Event::Downtime => self.change(|world| world.trade(24)),
            Event::Restore => {
                self.machine.restore(&self.backup);
                self.oracle.data_was_lost(&self.machine.world, self.backed_up.clone());
            }
            Event::Reinstall => {
                self.machine.install();
                if self.has_role {
                    self.machine.declare_role();
                }
                self.oracle.data_was_lost(&self.machine.world, Knowledge::default());
            }
            _ => {}
        }

        let before = self.machine.world.clone();
        self.machine.start();
        self.check();
        self.oracle.check_rates(&before, &self.machine.world);
        self.oracle.check_books(&self.machine);
    }
}
