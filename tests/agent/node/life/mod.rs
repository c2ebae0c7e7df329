//! A seeded life of a real lnd node, whose books must close. See `docs/dev/testing.md`.

mod triangle;
mod truth;

use super::soak::Random;
use crate::common::{Agent, assert_fits_80_columns};
use debal_nodes::lnd::{list, text};
use debal_test_support::needs;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use triangle::{CAPACITY_SAT, PEERS, Payment, Triangle, US};

/// No close of this test takes more blocks.
const MAX_BLOCKS: u32 = 600;
const DUST_SAT: i64 = 200;

#[derive(Clone, Copy, Debug)]
enum Event {
    Forward,
    Send,
    Receive,
    Rebalance,
    Deposit,
    Withdrawal,
    Restart,
    Close {
        is_ours: bool,
        is_forced: bool,
    },
    BumpedClose,
    RestartedClose,
    /// We take back an expired HTLC of a forward.
    HtlcTimesOut,
    /// The next node claims the HTLC of a forward on chain.
    HtlcClaimedByPeer,
    /// We claim the HTLC of a receipt on chain.
    HtlcClaimedByUs,
    /// We are offline while a forward settles downstream and expires upstream.
    HtlcLost,
    /// A pending payment is too small for an output of our commitment.
    Dust,
}

impl Event {
    const PAYMENTS: [Self; 4] = [Self::Forward, Self::Send, Self::Receive, Self::Rebalance];
    const OTHERS: [Self; 14] = [
        Self::Deposit,
        Self::Withdrawal,
        Self::Restart,
        Self::Close { is_ours: true, is_forced: false },
        Self::Close { is_ours: false, is_forced: false },
        Self::Close { is_ours: true, is_forced: true },
        Self::Close { is_ours: false, is_forced: true },
        Self::BumpedClose,
        Self::RestartedClose,
        Self::HtlcTimesOut,
        Self::HtlcClaimedByPeer,
        Self::HtlcClaimedByUs,
        Self::HtlcLost,
        Self::Dust,
    ];
}

struct Life {
    nodes: Triangle,
    user: Agent,
    random: Random,
    /// The true sum of each kind of the statement, but for the closing fees.
    truth_msat: BTreeMap<&'static str, i64>,
    /// The wallet's transactions that belong to no close.
    transactions: BTreeSet<String>,
    opens: usize,
}

impl Life {
    fn new(seed: u64) -> Self {
        let nodes = Triangle::start();
        Self {
            transactions: nodes.wallet_transactions(),
            nodes,
            user: Agent::new(),
            random: Random::new(seed),
            truth_msat: BTreeMap::new(),
            opens: 0,
        }
    }

    fn line(&self, words: &str) -> String {
        let processes = &self.nodes.processes;
        format!(
            "{words} --network regtest --lnddir {} --grpc 127.0.0.1:{} --state-dir {}",
            processes.node_directory(US).display(),
            processes.node_ports(US)[0],
            self.user.path("state").display()
        )
    }

    fn totals(&self) -> Value {
        self.user.json(&self.line("profit --by node"))[0].take()
    }

    /// Reads the books, which must match the node at any moment.
    #[track_caller]
    fn read(&self) {
        let totals = self.totals();
        assert_eq!(totals["unexplained"], json!([]), "{}", self.user.text(&self.line("statement")));
    }

    #[track_caller]
    fn read_sometimes(&mut self, one_in: u64) {
        if self.random.below(one_in) == 0 && self.nodes.processes.runs(US) {
            self.read();
        }
    }

    fn book(&mut self, kind: &'static str, msat: i64) {
        *self.truth_msat.entry(kind).or_default() += msat;
    }

    fn book_transaction(&mut self, fee_kind: Option<&'static str>, txid: String) {
        if let Some(kind) = fee_kind {
            self.book(kind, -self.nodes.fee_msat(&txid));
        }
        self.transactions.insert(txid);
    }

    fn payment(&mut self, path: &[usize]) -> Payment {
        let msat = 20_000_000 + self.random.below(60_000_000);
        Payment { path: path.to_vec(), msat, fee_msat: 2_000 + self.random.below(9_000) }
    }

    fn book_payment(&mut self, Payment { path, msat, fee_msat }: &Payment) {
        let fees_msat = fee_msat.cast_signed() * (path.len() as i64 - 2);
        match (path[0], path[path.len() - 1]) {
            (US, US) => self.book("rebalance", -fees_msat),
            (US, _) => {
                self.book("payment_sent", -msat.cast_signed());
                self.book("payment_fee", -fees_msat);
            }
            (_, US) => self.book("payment_received", msat.cast_signed()),
            _ => self.book("forward", fees_msat),
        }
    }

    fn pay(&mut self, path: &[usize]) {
        let payment = self.payment(path);
        self.nodes.pay(&payment);
        self.book_payment(&payment);
    }

    /// Opens the missing channels, and gives both sides a balance: by a push or by a payment.
    fn open_channels(&mut self) {
        for peer in PEERS {
            if self.nodes.channel(US, peer).is_some() {
                continue;
            }
            self.opens += 1;
            let [opener, other] = self.random.pick(&[[US, peer], [peer, US]]);
            let sat = CAPACITY_SAT / 3 + self.random.below(500_000);
            let is_pushed = self.opens % 2 == 1;

            let txid = self.nodes.open(opener, other, if is_pushed { sat } else { 0 });
            self.book_transaction((opener == US).then_some("opening_fee"), txid);
            if is_pushed {
                self.book("push", sat.cast_signed() * if opener == US { -1_000 } else { 1_000 });
                // lnd forgets the push when the channel closes.
                self.read();
            } else {
                let payment = Payment { path: vec![opener, other], msat: sat * 1_000, fee_msat: 0 };
                self.nodes.pay(&payment);
                self.book_payment(&payment);
                self.read();
            }
        }
    }

    fn resolve(&mut self) {
        for _ in 0..MAX_BLOCKS / 2 {
            self.nodes.mine(2);
            self.read_sometimes(6);
            if self.nodes.is_settled() {
                return;
            }
        }
        panic!("a close is not resolved: {}", self.nodes.get(US, "/v1/channels/pending"));
    }

    fn restart(&mut self) {
        self.nodes.end(US);
        self.nodes.begin(US);
    }

    fn live(&mut self, event: Event) {
        let [peer, other] = self.random.pick(&[PEERS, [PEERS[1], PEERS[0]]]);
        for peer in PEERS {
            self.nodes.wait_for_channel(US, peer);
        }
        match event {
            Event::Forward => self.pay(&[peer, US, other]),
            Event::Send => self.pay(&[US, peer, other]),
            Event::Receive => self.pay(&[other, peer, US]),
            Event::Rebalance => self.pay(&[US, peer, other, US]),
            Event::Deposit | Event::Withdrawal => self.transfer(matches!(event, Event::Deposit)),
            Event::Restart => self.restart(),
            Event::Close { is_ours, is_forced } => {
                let [closer, other] = if is_ours { [US, peer] } else { [peer, US] };
                self.nodes.close(closer, other, is_forced);
                self.read_sometimes(2);
                self.resolve();
            }
            _ => self.close_badly(event, peer, other),
        }
    }

    fn transfer(&mut self, is_deposit: bool) {
        let sat = 100_000 + self.random.below(900_000);
        let [from, to] = if is_deposit { [PEERS[0], US] } else { [US, PEERS[0]] };
        let txid = self.nodes.send_coins(from, to, sat);
        self.read();
        self.nodes.mine(1);

        let msat = sat.cast_signed() * 1_000;
        if is_deposit {
            self.book("deposit", msat)
        } else {
            self.book("withdrawal", -msat)
        }
        self.book_transaction((!is_deposit).then_some("wallet_fee"), txid);
    }

    fn close_badly(&mut self, event: Event, peer: usize, other: usize) {
        match event {
            Event::BumpedClose => {
                let point = self.nodes.close(US, peer, true);
                let options = "--sat_per_vbyte=60 --immediate --budget=60000";
                self.nodes.cli(US, &format!("wallet bumpforceclosefee {options} {point}"));
                self.nodes.wait_for_mempool(2);
            }
            Event::RestartedClose => {
                self.nodes.close(US, peer, true);
                self.nodes.mine(4);
                self.read_sometimes(2);
                self.restart();
            }
            Event::HtlcTimesOut => {
                let payment = self.payment(&[other, US, peer]);
                self.nodes.hold(&payment);
                self.read_sometimes(2);
                let [closer, other] = self.random.pick(&[[US, peer], [peer, US]]);
                self.nodes.close(closer, other, true);
            }
            Event::HtlcClaimedByPeer | Event::HtlcClaimedByUs => {
                let is_ours = matches!(event, Event::HtlcClaimedByUs);
                let payment =
                    self.payment(&if is_ours { [other, peer, US] } else { [other, US, peer] });
                let held = self.nodes.hold(&payment);
                self.read_sometimes(2);
                let [closer, other] = self.random.pick(&[[US, peer], [peer, US]]);
                self.nodes.close(closer, other, true);
                self.nodes.mine(1);
                self.nodes.settle(&held);
                self.book_payment(&payment);
            }
            Event::HtlcLost => self.lose_htlc(peer, other),
            _ => self.lose_dust(peer),
        }
        self.resolve();
    }

    fn lose_htlc(&mut self, upstream: usize, downstream: usize) {
        let payment = self.payment(&[upstream, US, downstream]);
        let held = self.nodes.hold(&payment);
        self.read_sometimes(2);
        self.nodes.end(US);
        self.nodes.settle(&held);
        self.nodes.close(downstream, US, true);
        self.resolve();
        self.nodes.begin(US);

        // lnd records the forward when it learns the preimage, although it is too late to use it.
        self.book_payment(&payment);
        self.book("htlc_lost", -(payment.msat + payment.fee_msat).cast_signed() / 1_000 * 1_000);
    }

    fn lose_dust(&mut self, peer: usize) {
        let is_opener = self.nodes.channel(US, peer).unwrap()["initiator"] == true;
        self.nodes.hold(&Payment {
            path: vec![US, peer],
            msat: DUST_SAT as u64 * 1_000,
            fee_msat: 0,
        });
        self.read_sometimes(2);
        self.nodes.close(US, peer, true);
        // The dust goes to the miner, so the opener sees it as a part of the closing fee.
        self.book("dust", if is_opener { 0 } else { -DUST_SAT * 1_000 });
    }

    fn statement_msat(&self) -> BTreeMap<String, i64> {
        let mut sums_msat = BTreeMap::<String, i64>::new();
        let rows = self.user.json(&self.line("statement"));
        for row in rows.as_array().unwrap() {
            *sums_msat.entry(text(row, "kind").to_owned()).or_default() +=
                row["amount_msat"].as_i64().unwrap_or_else(|| panic!("unknown: {row}"));
        }
        sums_msat
    }
}

fn live_and_close(seed: u64) {
    let mut life = Life::new(seed);
    let opening_msat = life.nodes.wallet_msat();
    life.book("deposit", opening_msat);
    life.read();

    let mut events = [Event::PAYMENTS.repeat(5), Event::OTHERS.to_vec()].concat();
    let count = events.len();
    while !events.is_empty() {
        life.open_channels();
        let event = events.swap_remove(life.random.below(events.len() as u64) as usize);
        println!("seed {seed}: {event:?}");
        life.live(event);
        life.read_sometimes(2);
    }
    for peer in PEERS {
        if life.nodes.channel(US, peer).is_some() {
            life.nodes.wait_for_channel(US, peer);
            life.nodes.close(US, peer, false);
            life.resolve();
        }
    }
    life.read();

    let totals = life.totals();
    let closing_msat = life.nodes.wallet_msat();
    assert_eq!(totals["opening_funds_msat"], opening_msat, "{totals}");
    assert_eq!(totals["closing_funds_msat"], closing_msat, "{totals}");

    let mut booked_msat = life.statement_msat();
    assert_eq!(booked_msat.values().sum::<i64>(), closing_msat, "{booked_msat:?}");
    let closes = list(&life.nodes.get(US, "/v1/channels/closed"), "channels").count() as i64;
    let rounding_msat = booked_msat.remove("rounding").unwrap_or(0);
    assert!(rounding_msat.abs() < closes * 1_000, "{rounding_msat} msat in {closes} closes");

    // A commitment that the wallet lacks is known to within the fractions of both balances.
    let true_fees_msat = life.nodes.closing_fees_msat(&life.transactions);
    let error_msat = booked_msat.remove("closing_fee").unwrap() + true_fees_msat;
    assert!(error_msat.abs() <= 1_000 * closes / 2, "{error_msat} of {true_fees_msat} msat");
    life.truth_msat.retain(|_, msat| *msat != 0);
    assert_eq!(json!(booked_msat), json!(life.truth_msat));
    println!(
        "seed {seed}: {} events, {closes} closes, rounding {rounding_msat} msat, closing fees off \
         by {error_msat} of {true_fees_msat} msat",
        count + life.opens
    );
}

#[needs(lnd)]
#[test]
fn a_real_nodes_life_leaves_nothing_unexplained() {
    let seeds = std::env::var("DEBAL_LIFE_SEEDS").unwrap_or_else(|_| "1".to_owned());
    seeds.split_whitespace().map(|seed| seed.parse().unwrap()).for_each(live_and_close);
}

#[needs(lnd)]
#[test]
fn a_payment_that_is_deleted_before_it_is_read_is_unexplained_to_the_msat() {
    let mut life = Life::new(2);
    life.open_channels();
    life.pay(&[PEERS[0], US, PEERS[1]]);
    life.read();

    let path = vec![US, PEERS[0], PEERS[1]];
    life.nodes.pay(&Payment { path, msat: 12_345_678, fee_msat: 2_111 });
    life.nodes.cli(US, "deletepayments --all --include_non_failed");
    let totals = life.totals();
    let id = life.nodes.channel(US, PEERS[0]).unwrap()["chan_id"].take();
    let id = debal::daemon::ChannelId(id.as_str().unwrap().parse().unwrap()).to_string();
    assert_eq!(totals["unexplained_msat"], -12_347_789, "{totals}");
    assert_eq!(totals["unexplained"][0]["channel"], id);

    let report = life.user.text(&life.line("profit"));
    assert!(report.contains("do not match the node: 12,347.789 sat are missing"), "{report}");
    assert_fits_80_columns(&report);
}
