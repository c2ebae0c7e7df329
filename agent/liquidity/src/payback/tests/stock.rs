//! The stock of a node whose balance also moves without forwards, and whose book can be lost.

#![allow(clippy::indexing_slicing)]

use super::*;
use debal_types::NodeKey;

const PEERS: usize = 4;
static KEYS: [NodeKey; PEERS] =
    [NodeKey([0; 33]), NodeKey([1; 33]), NodeKey([2; 33]), NodeKey([3; 33])];

/// The truth about one peer, counted without the ledger.
#[derive(Clone, Copy, Default)]
struct Peer {
    balance_sat: u64,
    bought_sat: u64,
    /// The part of the balance that is in outgoing HTLCs.
    held_sat: u64,
}

struct World {
    node: Node,
    peers: [Peer; PEERS],
    outflows: Vec<Outflow<'static>>,
    marked: Vec<MarkedPayment>,
    spent_msat: u64,
    /// The fees of the bought balance.
    earned_msat: u64,
}

#[derive(Clone, Copy, Debug)]
enum Exit {
    Forward {
        ppm: u64,
    },
    /// An own payment, or another tool's rebalance.
    Payment,
    /// A forwarded cycle, a splice, a close, or a payment that the macaroon cannot list.
    Unrecorded,
}

impl World {
    fn new() -> Self {
        Self {
            node: Node::new(Scope::All),
            peers: [Peer { balance_sat: 300_000, ..Peer::default() }; PEERS],
            outflows: Vec::new(),
            marked: Vec::new(),
            spent_msat: 0,
            earned_msat: 0,
        }
    }

    /// A pass, some minutes after the last event and before the next.
    fn pass(&mut self) {
        self.node.now_s += 300;
        let balance = |peer: Peer| PeerBalance {
            spendable_sat: peer.balance_sat - peer.held_sat,
            pending_sat: peer.held_sat,
            outgoing_sat: peer.held_sat,
        };
        let activity = Activity {
            outflows: self.outflows.clone(),
            marked: &self.marked,
            balances: KEYS.iter().map(|key| key.to_string()).zip(self.peers.map(balance)).collect(),
            // The limit then never grows.
            income_msat: 0,
        };
        self.node.book.reconcile_payback(&activity, self.node.now_s);
        self.node.restart();
        self.node.now_s += 300;
    }

    fn account(&self, peer: usize) -> Account {
        self.node.book.peer_payback(
            &KEYS[peer].to_string(),
            &self.node.policy.payback,
            self.node.now_s,
        )
    }

    /// Buys as much as is allowed, in two payments, and returns the cost.
    fn buy(&mut self, peer: usize, ppm: u64, method: Method) -> u64 {
        self.pass();
        let need = self.node.need(peer as u8, Origin::Target);
        let Node { book, policy, now_s, .. } = &mut self.node;
        let quote = Quote::new(Method::Circular, need.amount_sat, 10_000 * ppm, 10_000 * ppm);
        let Ok(chosen) = choose(&need, vec![quote], policy, book, *now_s) else { return 0 };
        let Quote { amount_sat, cost_msat, .. } = chosen[0].quote;
        let reservation = book.reserve(&chosen[0], policy, *now_s).unwrap();
        let mark = book.mark_purchase(reservation.id).unwrap();
        if method == Method::Cycle {
            book.finish(reservation.id, Outcome::Released, *now_s);
            let bought = Bought::new(amount_sat, cost_msat);
            let mut cycle = CyclePurchase::new(mark.id.clone(), KEYS[peer], need.origin, bought);
            cycle.committed_s = Some(*now_s);
            book.mirror_cycles(vec![cycle], *now_s);
        } else {
            book.finish(reservation.id, Outcome::Moved { cost_msat }, *now_s);
        }
        self.marked.push(MarkedPayment::new(mark.clone(), amount_sat / 2, cost_msat / 2));
        self.marked.push(MarkedPayment::new(mark, amount_sat.div_ceil(2), cost_msat.div_ceil(2)));
        self.peers[peer].balance_sat += amount_sat;
        self.peers[peer].bought_sat += amount_sat;
        self.spent_msat += cost_msat;
        self.pass();
        cost_msat
    }

    fn send(&mut self, peer: usize, amount_sat: u64, exit: Exit) {
        self.node.now_s += 1;
        let truth = &mut self.peers[peer];
        let amount_sat = amount_sat.min(truth.balance_sat);
        let bought_sat = amount_sat.min(truth.bought_sat);
        truth.balance_sat -= amount_sat;
        truth.bought_sat -= bought_sat;
        let fee_msat = match exit {
            Exit::Unrecorded => return,
            Exit::Payment => None,
            Exit::Forward { ppm } => {
                self.earned_msat += (bought_sat * ppm).div_ceil(1_000);
                Some(amount_sat * ppm / 1_000)
            }
        };
        let at_s = self.node.now_s;
        self.outflows.push(Outflow { peer: &KEYS[peer], at_s, amount_sat, fee_msat });
    }
}

#[test]
fn other_income_does_not_recover_what_the_nodes_own_payments_have_taken() {
    for exit in [Exit::Payment, Exit::Unrecorded] {
        let mut world = World::new();
        for _ in 0..30 {
            world.buy(1, 500, Method::Circular);
            world.send(1, world.peers[1].bought_sat, exit);
            if matches!(exit, Exit::Unrecorded) {
                world.pass();
            }
            world.peers[1].balance_sat += 1_000_000;
            world.send(1, 1_000_000, Exit::Forward { ppm: 1_000 });
            world.node.now_s += DAY_S;
        }
        assert_eq!([world.spent_msat, world.account(1).unsold_sat], [500_000, 0], "{exit:?}");
        let remedy = world.account(1).remedy();
        assert!(remedy.starts_with("1,000,000 sat of the bought balance left by"), "{remedy}");
    }
}

#[test]
fn a_held_htlc_neither_hides_a_loss_of_stock_nor_causes_one() {
    for lost_sat in [0, 150_000] {
        let mut world = World::new();
        world.peers[1].held_sat = 200_000;
        world.buy(1, 500, Method::Circular);
        world.send(1, lost_sat, Exit::Unrecorded);
        world.pass();

        world.peers[1].held_sat = 0;
        world.pass();
        assert_eq!(world.account(1).unsold_sat, 1_000_000 - lost_sat);
    }
}

#[test]
fn a_forward_that_is_listed_after_its_balance_has_changed_is_still_a_sale() {
    let mut world = World::new();
    world.buy(1, 500, Method::Circular);
    world.send(1, 400_000, Exit::Forward { ppm: 1_000 });
    let late = std::mem::take(&mut world.outflows);
    world.pass();
    world.outflows = late;
    world.pass();
    let Account { unrecovered_msat, unsold_sat, withdrawn_sat, .. } = world.account(1);
    assert_eq!([unrecovered_msat, unsold_sat, withdrawn_sat], [100_000, 600_000, 0]);
}

#[test]
fn a_restored_or_new_book_rebuilds_costs_and_sales_and_counts_nothing_twice() {
    let mut world = World::new();
    world.buy(1, 500, Method::Circular);
    let backup = world.node.book.clone();
    world.send(1, 200_000, Exit::Forward { ppm: 1_000 });
    world.buy(1, 400, Method::Cycle);
    world.buy(2, 900, Method::Circular);
    world.send(1, 100_000, Exit::Payment);
    world.send(2, 100_000, Exit::Forward { ppm: 1_000 });
    world.pass();
    let now_s = world.node.now_s;
    let accounts = [1, 2].map(|peer| world.account(peer));
    assert_eq!([accounts[0].unrecovered_msat, accounts[0].unsold_sat], [500_000, 1_200_000]);
    for book in [backup, Spending::default()] {
        world.node.book = book;
        world.pass();
        world.pass();
        world.node.now_s = now_s;
        assert_eq!([1, 2].map(|peer| world.account(peer)), accounts);
    }
}

#[test]
fn purchases_whose_ids_are_no_longer_kept_are_not_booked_again() {
    let mut world = World::new();
    for _ in 0..300 {
        assert_eq!(world.buy(1, 500, Method::Circular), 500_000);
        world.send(1, 1_000_000, Exit::Forward { ppm: 500 });
    }
    world.node.book = Spending::default();
    assert_eq!([(); 2].map(|()| world.buy(1, 500, Method::Circular)), [500_000, 0]);
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Buy {
        ppm: u64,
        method: Method,
    },
    Send {
        amount_sat: u64,
        exit: Exit,
    },
    /// A receipt, an incoming forward, another tool's rebalance or a splice.
    Receive {
        amount_sat: u64,
    },
    Pass,
}

fn step() -> impl Strategy<Value = Step> {
    let method = prop_oneof![Just(Method::Circular), Just(Method::Cycle)];
    let forward = (0..1_500_u64).prop_map(|ppm| Exit::Forward { ppm });
    let exit = prop_oneof![2 => forward, 1 => Just(Exit::Payment), 1 => Just(Exit::Unrecorded)];
    let amount = || 0..2_000_000_u64;
    prop_oneof![
        3 => (200..3_000_u64, method).prop_map(|(ppm, method)| Step::Buy { ppm, method }),
        4 => (amount(), exit).prop_map(|(amount_sat, exit)| Step::Send { amount_sat, exit }),
        3 => amount().prop_map(|amount_sat| Step::Receive { amount_sat }),
        1 => Just(Step::Pass),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(28),
        failure_persistence: None,
        ..ProptestConfig::with_cases(64)
    })]

    #[test]
    fn stock_stays_within_the_balance_and_the_true_loss_within_the_limit(
        steps in prop::collection::vec((0..PEERS, step()), 1..200),
    ) {
        let mut world = World::new();
        for (peer, step) in steps {
            match step {
                Step::Buy { ppm, method } => drop(world.buy(peer, ppm, method)),
                // It shows only as the difference of two readings, so other flows of that peer
                // between them could hide it; see `docs/spec/data-loss.md`.
                Step::Send { amount_sat, exit: Exit::Unrecorded } => {
                    world.pass();
                    world.send(peer, amount_sat, Exit::Unrecorded);
                    world.pass();
                }
                Step::Send { amount_sat, exit } => world.send(peer, amount_sat, exit),
                Step::Receive { amount_sat } => world.peers[peer].balance_sat += amount_sat,
                Step::Pass => {
                    world.pass();
                    for (peer, truth) in world.peers.iter().enumerate() {
                        let unsold_sat = world.account(peer).unsold_sat;
                        prop_assert!(unsold_sat <= truth.bought_sat.min(truth.balance_sat));
                    }
                }
            }
            prop_assert!(world.spent_msat <= world.earned_msat + 1_500_000);
        }
    }
}
