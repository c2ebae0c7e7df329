//! Totals and warnings of small nodes.

mod openings;
mod properties;
mod questions;
mod remedies;

use super::*;
use debal_types::NodeKey;

const BUSY: Usage =
    Usage { volume_sat: 2_000_000, sat_per_day: 500_000, payment_sat: 50_000, payments: 40 };
const IDLE: Usage = Usage { volume_sat: 0, sat_per_day: 0, payment_sat: 0, payments: 0 };
const SHOP: ByDirection<Usage> = ByDirection { send: IDLE, receive: BUSY };

/// A channel of 10,000,000 sat with a well-connected peer.
fn access(id: u8, local_sat: u64) -> Access {
    sized(id, 10_000_000, local_sat)
}

fn sized(id: u8, capacity_sat: u64, local_sat: u64) -> Access {
    Access {
        channel: ChannelState::new(id.into(), NodeKey([id; 33]), capacity_sat, local_sat),
        pending_sat: ByDirection::default(),
        is_long_offline: false,
        listed_id: id.into(),
        is_private: false,
        peer_terms: Some(ByDirection::default()),
        max_htlc_sat: ByDirection::default(),
        onward_sat: 1_000_000_000,
        is_used: ByDirection::default(),
    }
}

fn with_terms(id: u8, receive: PeerTerms) -> Access {
    Access {
        peer_terms: Some(ByDirection { send: PeerTerms::default(), receive }),
        ..access(id, 1_000_000)
    }
}

/// Adds a pending HTLC.
fn hold(access: &mut Access, direction: Direction, sat: u64) {
    access.channel.pending_sat = sat;
    access.pending_sat = ByDirection::from_fn(|side| if side == direction { sat } else { 0 });
    access.channel.can_send_sat -= access.pending_sat.send;
    access.channel.can_receive_sat -= access.pending_sat.receive;
}

fn totals(channels: &[Access]) -> NodeCapacity {
    NodeCapacity::new(&Reading { channels: channels.to_vec(), usage: SHOP, ..Reading::default() })
}

#[derive(Clone, Debug, Default)]
struct Node {
    watch: CapacityWatch,
    reading: Reading,
}

impl Node {
    fn new(usage: ByDirection<Usage>) -> Self {
        Self { reading: Reading { usage, ..Reading::default() }, ..Self::default() }
    }

    /// A pass after a restart.
    fn pass(&mut self) -> Option<CapacityWarning> {
        self.reading.now_s += 600;
        self.watch = serde_json::from_str(&serde_json::to_string(&self.watch).unwrap()).unwrap();
        self.watch.update(&self.reading);
        self.watch.warnings().next().cloned()
    }

    /// Records a failed swap for the open warning, or a customer's withdrawal that looks like one.
    fn fail_swap(&mut self) {
        let swap = self.ended_swap();
        self.reading.transfers.failed.push(swap);
    }

    fn ended_swap(&self) -> EndedSwap {
        let direction = self.watch.warnings().next().unwrap().direction.opposite();
        EndedSwap { direction, at_s: self.reading.now_s + 1 }
    }

    fn id(&self) -> Option<String> {
        self.watch.warnings().next().map(|warning| warning.id.clone())
    }

    fn read(&mut self, channel: Access) -> Option<CapacityWarning> {
        self.reading.channels = vec![channel];
        self.pass()
    }

    fn at(&mut self, local_sat: u64) -> Option<CapacityWarning> {
        self.read(access(1, local_sat))
    }
}

#[test]
fn capacity_behind_a_high_rate_a_small_htlc_or_a_dead_end_is_named_and_left_out() {
    let mut offline = access(5, 5_000_000);
    offline.channel.online = false;
    let channels = [
        access(1, 1_000_000),
        with_terms(2, PeerTerms { fee_ppm: 4_000, ..PeerTerms::default() }),
        with_terms(3, PeerTerms { max_htlc_sat: Some(20_000), ..PeerTerms::default() }),
        Access { onward_sat: 4_000_000, ..access(4, 1_000_000) },
        offline,
    ];
    let capacity = totals(&channels);
    assert_eq!([capacity.can_send_sat, capacity.can_receive_sat], [4_000_000, 11_000_000]);
    let causes: Vec<UnusableCause> = capacity.unusable.iter().map(|part| part.cause).collect();
    let expected = [
        UnusableCause::FeeRate { fee_ppm: 4_000 },
        UnusableCause::MaxHtlc { max_htlc_sat: 20_000 },
        UnusableCause::DeadEnd { onward_sat: 4_000_000 },
        UnusableCause::Offline,
        UnusableCause::Offline,
    ];
    assert_eq!(causes, expected);
}

#[test]
fn a_provider_outside_the_graph_is_usable_if_it_is_the_only_one_or_payments_use_it() {
    let mut provider = Access { onward_sat: 0, ..access(2, 0) };
    let can_receive_sat = |channels: &[Access]| totals(channels).can_receive_sat;
    assert_eq!(can_receive_sat(&[provider.clone()]), 10_000_000);
    assert_eq!(can_receive_sat(&[access(1, 0), provider.clone()]), 10_000_000);
    provider.is_used.receive = true;
    assert_eq!(can_receive_sat(&[access(1, 0), provider]), 20_000_000);
}

#[test]
fn a_shop_is_warned_at_half_its_target_and_keeps_the_id_until_the_all_clear() {
    let mut shop = Node::new(SHOP);
    assert_eq!(shop.at(5_750_000), None);
    let first = shop.at(5_800_000).unwrap();
    assert_eq!(first.to_string(), "The node can receive only 4,200,000 sat");
    assert_eq!(first.remedy(), "Swap out 4,300,000 sat, or get an inbound channel");
    assert_eq!(first.channels, [1]);
    assert_eq!(shop.at(5_700_000).unwrap().id, first.id);
    let full = shop.at(9_960_000).unwrap();
    assert!(full.is_exhausted && full.id == first.id);
    assert_eq!(shop.at(0), None, "a shop is not warned that it cannot send");
    assert_ne!(shop.at(6_000_000).unwrap().id, first.id);
}

#[test]
fn a_router_gets_no_warning_for_dust_or_for_a_few_small_purchases() {
    let dust = Usage { volume_sat: 50_000, sat_per_day: 5_000, payment_sat: 10, payments: 5_000 };
    for receive in [IDLE, dust] {
        assert_eq!(Node::new(ByDirection { send: IDLE, receive }).at(10_000_000), None);
    }
    let coffee = Usage { volume_sat: 50_000, sat_per_day: 5_000, payment_sat: 5_000, payments: 10 };
    let mut router = Node::new(ByDirection { send: coffee, receive: IDLE });
    assert_eq!(router.at(1_000_000), None);
    assert_eq!(router.at(100_000).unwrap().direction, Direction::Send);
}

#[test]
fn an_answer_is_recognised_and_triggers_no_opposite_warning_even_if_it_is_too_large() {
    let mut wallet = Node::new(ByDirection { send: BUSY, receive: BUSY });
    let warning = wallet.at(8_000_000).unwrap();
    assert_eq!(warning.amount_sat, 3_000_000);
    assert_eq!([2_000_000, 1_500_000].map(|sat| wallet.at(sat)), [None, None]);
    assert_eq!(wallet.at(900_000).unwrap().direction, Direction::Send);

    let answer = wallet.watch.answers().get(&warning.id).unwrap();
    assert!(answer.fits(Direction::Send, 700, 1_000_000));
    assert!(!answer.fits(Direction::Send, 700, 50_000));
    assert!(!answer.fits(Direction::Send, 500, 3_000_000));
    assert!(!answer.fits(Direction::Receive, 700, 3_000_000));
    assert_eq!([2_000_000, 3_000_000].map(|sat| answer.is_complete(sat)), [false, true]);
}

#[test]
fn a_least_amount_replaces_the_threshold_and_zero_disables_it() {
    let mut node = Node::new(SHOP);
    node.reading.least_sat = ByDirection { send: Some(1_000_000), receive: Some(0) };
    assert_eq!([10_000_000, 1_000_000].map(|sat| node.at(sat)), [None, None]);
    assert_eq!(node.at(900_000).unwrap().amount_sat, 1_100_000);
    node.reading.least_sat.send = Some(20_000_000);
    assert_eq!(node.at(0).unwrap().remedy(), "Open a channel of 40,000,000 sat");
}

#[test]
fn a_held_htlc_or_a_short_outage_neither_raises_nor_ends_a_warning() {
    let mut shop = Node::new(SHOP);
    let mut jammed = access(1, 1_000_000);
    jammed.pending_sat.receive = std::mem::take(&mut jammed.channel.can_receive_sat);
    jammed.channel.pending_sat = jammed.pending_sat.receive;
    assert_eq!(shop.read(jammed), None);

    let mut offline = access(1, 1_000_000);
    offline.channel.online = false;
    assert_eq!(shop.read(offline.clone()), None);
    let lost = Access { is_long_offline: true, ..offline.clone() };
    assert_eq!(shop.read(lost.clone()), None, "without any connection, it is an outage");

    shop.reading.channels = vec![lost, access(2, 10_000_000)];
    let warning = shop.pass().unwrap();
    assert!(warning.is_exhausted && warning.channels == [2]);
    assert!(warning.to_string().contains("channels with 9,000,000 sat are offline"));
    shop.reading.channels = vec![offline, access(2, 10_000_000)];
    assert_eq!(shop.pass(), Some(warning));
}

#[test]
fn every_part_of_the_peers_policy_must_let_a_usual_payment_through() {
    let open = PeerTerms::default();
    let cause = |terms| totals(&[with_terms(1, terms)]).unusable.first().map(|part| part.cause);
    for (terms, expected) in [
        (PeerTerms { is_disabled: true, ..open }, UnusableCause::Disabled),
        (PeerTerms { base_fee_msat: 200_000, ..open }, UnusableCause::FeeRate { fee_ppm: 4_000 }),
        (
            PeerTerms { min_htlc_sat: 50_001, ..open },
            UnusableCause::MinHtlc { min_htlc_sat: 50_001 },
        ),
        (PeerTerms { cltv_delta: 2_000, ..open }, UnusableCause::CltvDelta { blocks: 2_000 }),
    ] {
        assert_eq!(cause(terms), Some(expected));
    }
    assert_eq!(cause(PeerTerms { min_htlc_sat: 50_000, max_htlc_sat: Some(50_000), ..open }), None);
}

#[test]
fn a_role_warns_without_records_and_a_router_only_of_its_least_amount() {
    let mut node = Node::default();
    node.reading.role = Some(Role::Receiver);
    assert_eq!([0, 9_000_000].map(|sat| node.at(sat)), [None, None]);
    let warning = node.at(9_950_000).unwrap();

    node.reading.usage = SHOP;
    node.reading.role = Some(Role::Router);
    assert_eq!(node.pass(), None);
    assert!(node.watch.withdrawn().eq([&warning.id]));
    node.reading.least_sat.receive = Some(60_000);
    assert!(node.pass().is_some());
}

#[test]
fn exhaustion_is_the_present_state() {
    let mut shop = Node::new(SHOP);
    assert_eq!(
        [10_000_000, 7_000_000].map(|sat| shop.at(sat).unwrap().is_exhausted),
        [true, false]
    );
}

#[test]
fn a_migrated_warning_keeps_its_id_until_its_remedy() {
    // The episode is the one that the book's migration adds to this warning.
    let stored = r#"{"warnings": {"receive": {"id": "7-receive", "direction": "receive",
        "available_sat": 4000000, "amount_sat": 4500000, "channels": [1], "is_exhausted": false}},
        "episodes": {"receive": {"levels": {"exhausted_sat": 85000, "threshold_sat": 4250000,
        "all_clear_sat": 5100000, "target_sat": 8500000}, "in_flight_sat": 0, "phase": "reported",
        "lowest_sat": 18446744073709551615, "reported_s": 7, "was_whole": true,
        "has_swap_failed": false, "failures": 0, "failed_s": 7}}}"#;
    let mut shop = Node { watch: serde_json::from_str(stored).unwrap(), ..Node::default() };
    let warning = shop.at(6_000_000).unwrap();
    assert_eq!((warning.id.as_str(), warning.amount_sat), ("7-receive", 4_500_000));
    assert_eq!(shop.at(1_500_000), None);
}

#[test]
fn a_warning_that_loans_could_end_waits_for_them_once() {
    let member = |id, local_sat| Access { onward_sat: 10_000_000, ..access(id, local_sat) };
    let passes_without_warning = |local_sat: [u64; 2], lent: &[u64]| {
        let mut shop = Node::new(SHOP);
        shop.reading.least_sat.receive = Some(7_000_000);
        shop.reading.channels = vec![member(1, local_sat[0]), member(2, local_sat[1])];
        shop.reading.lent = lent.iter().copied().collect();
        shop.reading.loan_wait_s = 1_800;
        (0..10).take_while(|_| shop.pass().is_none()).count()
    };

    assert_eq!(passes_without_warning([9_000_000, 1_000_000], &[1, 2]), 3);
    assert_eq!(passes_without_warning([9_000_000, 1_000_000], &[1]), 0);
    assert_eq!(passes_without_warning([9_000_000, 9_000_000], &[1, 2]), 0);
}

#[test]
fn a_ring_that_forms_after_a_warning_holds_back_its_advice_for_three_epochs() {
    let member = |id, local_sat| Access { onward_sat: 10_000_000, ..access(id, local_sat) };
    let mut shop = Node::new(SHOP);
    shop.reading.least_sat.receive = Some(7_000_000);
    shop.reading.channels = vec![member(1, 9_000_000), member(2, 1_000_000)];
    shop.pass().unwrap();
    assert!(!shop.watch.is_held_back(Direction::Receive));

    shop.reading.lent = [1, 2].into();
    shop.reading.loan_wait_s = 1_800;
    let held_back = [(); 5].map(|()| {
        shop.pass();
        shop.watch.is_held_back(Direction::Receive)
    });
    assert_eq!(held_back, [true, true, true, false, false]);
}
