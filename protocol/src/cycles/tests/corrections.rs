//! Member b requests local balance with x. The channel has 2,000,000 sat, so a point is 20,000.

use super::*;
use crate::cycles::lending::{Band, CorrectionState, LendingLimits, RequestTarget};

const EPOCH_MS: u64 = 600_000;
const THETA_SAT: u64 = 400_000;

struct Requester {
    member: Member,
    node: NodeState,
    epoch: u64,
}

impl Requester {
    fn new(local_sat: u64) -> Self {
        let Pair { b: member, node_b: mut node, .. } = Pair::new();
        node.channels[0].local_sat = local_sat;
        Self { member, node, epoch: 0 }
    }

    fn now_ms(&self) -> u64 {
        NOW + self.epoch * EPOCH_MS
    }

    fn local_sat(&mut self) -> &mut u64 {
        &mut self.node.channels[0].local_sat
    }

    /// Begins the next epoch, and returns whether the member has a request in it.
    fn next_epoch(&mut self) -> bool {
        self.epoch += 1;
        let band = Band { floor_sat: 0, ceiling_sat: 2_000_000 };
        let target = RequestTarget { local_sat: 1_000_000, is_operators: false };
        let is_crossed = *self.local_sat() < THETA_SAT;
        let limits = LendingLimits {
            trusted: [key(A)].into(),
            bands: [(key(X), band), (key(Y), band)].into(),
            requests: is_crossed.then_some((key(X), target)).into_iter().collect(),
            ..LendingLimits::default()
        };

        let _ = self.member.handle(Input::Node(self.node.clone()), self.now_ms());
        self.member.set_leader(Some(key(A)));
        self.member.lend(self.epoch, limits, self.now_ms()).has_request()
    }

    /// Forwards a free cycle of about `sat` from x to y.
    fn cycle(&mut self, sat: u64) {
        let msat = sat * 1_000 + self.epoch;
        let hops = (1..=4).map(|id| Hop::new(ChannelId(id), msat, 40)).collect();
        let parties = vec![Party::new(key(A), 0, 0, 0), Party::new(key(B), 2, 0, 0)];
        let cycle = Cycle::new(hops, parties, 0, Scorer::Bounds).unwrap();
        let plan = Plan::new(self.epoch, 0, [cycle]);
        let (id, _) = plan.identified().next().unwrap();

        *self.local_sat() += sat;
        let now_ms = self.now_ms() + 1;
        let mut node = self.node.clone();
        node.forwards.push(Forward::new([ChannelId(2), ChannelId(3)], [msat; 2], now_ms));
        let request = Input::Message(key(A), Message::Request(id));
        for input in [Input::Plan(plan, BTreeMap::new()), request, Input::Node(node)] {
            let _ = self.member.handle(input, now_ms);
        }
        assert_eq!(self.member.committed_since(now_ms).count(), 1);
    }

    fn state(&self) -> CorrectionState {
        self.member.corrections()[&key(X)]
    }

    fn is_overdue(&self) -> bool {
        self.member.participation(self.epoch).unwrap().requests()[0].is_overdue
    }
}

#[test]
fn a_request_stays_open_above_theta_while_cycles_make_progress() {
    let mut requester = Requester::new(390_000);
    for _ in 0..20 {
        assert!(requester.next_epoch());
        requester.cycle(7_000);
        assert!(requester.state().is_progressing && requester.state().awaits_cycles);
        assert!(!requester.is_overdue());
    }

    let open = [(); 3].map(|()| requester.next_epoch());
    assert_eq!(open, [true, false, false]);
}

#[test]
fn less_than_a_point_in_three_epochs_is_no_progress() {
    let mut requester = Requester::new(100_000);
    let waits = [(); 5].map(|()| {
        requester.next_epoch();
        requester.cycle(6_000);
        requester.state().awaits_cycles
    });
    assert_eq!(waits, [true, true, true, false, false]);
}

#[test]
fn cycles_that_a_customer_drains_again_are_no_progress() {
    let mut requester = Requester::new(100_000);
    let waits = [(); 6].map(|()| {
        requester.next_epoch();
        requester.cycle(200_000);
        *requester.local_sat() -= 200_000;
        requester.state().awaits_cycles
    });
    assert_eq!(waits, [true, true, true, true, false, false]);
}

#[test]
fn a_channel_that_recovers_without_cycles_keeps_no_bid_and_closes_its_request() {
    let mut requester = Requester::new(390_000);
    let open = [(); 4].map(|()| {
        let is_open = requester.next_epoch();
        *requester.local_sat() += 100_000;
        assert!(!is_open || !requester.state().is_progressing);
        is_open
    });
    assert_eq!(open, [true, true, true, false]);
}

#[test]
fn a_request_stays_overdue_until_its_threshold_is_crossed_anew() {
    let mut requester = Requester::new(100_000);
    let overdue = [(); 4].map(|()| requester.next_epoch() && requester.is_overdue());
    assert_eq!(overdue, [false, false, false, true]);

    requester.cycle(400_000);
    assert!(requester.state().awaits_cycles && requester.state().is_progressing);
    requester.next_epoch();
    assert!(requester.is_overdue());

    *requester.local_sat() = 100_000;
    requester.next_epoch();
    assert!(!requester.is_overdue() && requester.state().awaits_cycles);
}

#[test]
fn the_wait_begins_when_the_need_is_offered() {
    let mut requester = Requester::new(100_000);
    for _ in 0..4 {
        requester.next_epoch();
    }
    assert!(!requester.state().awaits_cycles);

    requester.member.stop_lending();
    requester.next_epoch();
    assert!(requester.state().awaits_cycles);

    requester.member.set_conditions(Conditions { paused: true, ..Conditions::default() });
    assert!(!requester.next_epoch());
}
