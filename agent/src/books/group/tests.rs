//! Statements of small stored histories.

use super::*;
use crate::books::DAY_MS;
use crate::store::DataDir;
use crate::store::history::ChannelPeerRow;
use crate::store::history::History;
use crate::store::reader::HistoryReader;
use debal_types::NodeKey;
use serde_json::json;

const AMOUNT_MSAT: u64 = 100_000_000;
const ALWAYS: Range<u64> = 0..u64::MAX;
const TARGET: &str = "2x0x0";

struct Node {
    directory: tempfile::TempDir,
    history: History,
}

impl Node {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let history = History::open(&DataDir::new(directory.path()).history()).unwrap();
        Self { directory, history }
    }

    fn moved(&self, kind: MoveKind, day: u64, channel_in: &str, cost_msat: i64) {
        let in_msat = if channel_in == REBATES { 0 } else { AMOUNT_MSAT };
        let row = MoveRow {
            transfer_id: day.to_string(),
            kind,
            channel_in: channel_in.to_owned(),
            in_msat,
            channel_out: "1x0x0".to_owned(),
            out_msat: in_msat.saturating_add_signed(cost_msat),
            done_ms: day * DAY_MS,
        };
        self.history.insert(&row).unwrap();
    }

    /// A cycle that is stored a day after it began.
    fn cycle(&self, day: u64, terms: &Terms, lone_cost_msat: Option<u64>) {
        self.moved(MoveKind::Cycle, day, TARGET, -terms.net_msat());
        let other =
            json!({ "channel": TARGET, "amount_msat": 1, "price_msat": 1, "share_msat": 1 });
        let own = json!({ "channel": "1x0x0", "amount_msat": terms.sent_msat,
            "price_msat": terms.charged_msat, "share_msat": terms.paid_msat });
        let detail = json!({ "id": day.to_string(), "from": "1x0x0", "route": [other, own],
            "lone_cost_msat": lone_cost_msat });
        let event = EventRow { at_ms: (day + 1) * DAY_MS, kind: CYCLE_EVENT.to_owned(), detail };
        self.history.insert(&event).unwrap();
    }

    fn books(&self) -> Books {
        Books::new(HistoryReader::open(self.directory.path()).unwrap()).unwrap()
    }
}

/// The opener pays 50 sat of routing fees, of which 20 sat are its own share.
const OPENED: Terms = Terms { sent_msat: AMOUNT_MSAT + 50_000, paid_msat: 20_000, charged_msat: 0 };
/// The forwarder earns a routing fee of 17 sat, and keeps 3 sat.
const FORWARDED: Terms =
    Terms { sent_msat: AMOUNT_MSAT - 17_000, paid_msat: 0, charged_msat: 3_000 };

#[test]
fn prices_and_also_fees_with_rebates_add_up_to_the_net_of_the_books() {
    let node = Node::new();
    node.cycle(1, &OPENED, None);
    node.cycle(2, &FORWARDED, None);
    node.moved(MoveKind::Cycle, 3, REBATES, 1_000);
    let statement = node.books().group_statement(&ALWAYS).unwrap();

    let bought = Trade { amount_msat: AMOUNT_MSAT, price_msat: 20_000, price_ppm: 200 };
    let sold = Trade { amount_msat: FORWARDED.sent_msat, price_msat: 3_000, price_ppm: 30 };
    assert_eq!([statement.bought, statement.sold], [bought, sold]);
    assert_eq!(statement.received_free_msat, AMOUNT_MSAT);
    assert_eq!(statement.given_free_msat, OPENED.sent_msat);
    assert_eq!([statement.routing_fees_paid_msat, statement.rebates_to_us_msat], [50_000, 30_000]);
    assert_eq!(
        [statement.routing_fees_earned_msat, statement.rebates_by_us_msat],
        [17_000, 14_000]
    );
    assert_eq!([statement.cycles, statement.rebate_costs_msat], [2, 1_000]);
    assert_eq!(statement.net_msat, -18_000);
    assert_eq!(node.books().statement(&ALWAYS).unwrap().node.net(), -18_000);
}

#[test]
fn a_cycle_belongs_to_the_period_in_which_it_began() {
    let node = Node::new();
    node.cycle(1, &OPENED, None);
    node.cycle(2, &FORWARDED, None);
    let first = node.books().group_statement(&(DAY_MS..2 * DAY_MS)).unwrap();
    assert_eq!([first.cycles, first.cycles_without_details], [1, 0]);
    assert_eq!(first.net_msat, -20_000);
    assert!(node.books().group_statement(&(3 * DAY_MS..u64::MAX)).unwrap().is_empty());
}

#[test]
fn a_cycle_without_its_event_counts_at_its_net_cost() {
    let node = Node::new();
    node.moved(MoveKind::Cycle, 1, TARGET, 7_000);
    node.moved(MoveKind::Cycle, 2, TARGET, -2_000);
    let statement = node.books().group_statement(&ALWAYS).unwrap();
    assert_eq!([statement.bought.price_msat, statement.sold.price_msat], [7_000, 2_000]);
    assert_eq!([statement.rebates_to_us_msat, statement.rebates_by_us_msat], [0, 0]);
    assert_eq!(statement.cycles_without_details, 2);
    assert_eq!(statement.net_msat, -5_000);
}

#[test]
fn a_purchase_stands_beside_the_last_recent_price_for_its_peer() {
    let node = Node::new();
    for channel in [TARGET, "3x0x0"] {
        let row = ChannelPeerRow::new(channel.to_owned(), "02".to_owned(), "ada".to_owned(), 0);
        node.history.insert(&row).unwrap();
    }
    node.cycle(1, &OPENED, Some(31_000));
    node.moved(MoveKind::Rebalance, 2, TARGET, 90_000);
    node.moved(MoveKind::Rebalance, 3, "3x0x0", 40_000);
    node.moved(MoveKind::Rebalance, 4, "4x0x0", 70_000);
    node.cycle(50, &FORWARDED, None);
    node.cycle(100, &OPENED, None);

    let purchases = node.books().group_statement(&ALWAYS).unwrap().purchases;
    let parallel = Some(OwnPrice { at_unix_ms: 3 * DAY_MS, price_ppm: 400 });
    let last: Vec<_> = purchases.iter().map(|purchase| purchase.own_last_price).collect();
    assert_eq!(last, [None, parallel, None]);
    assert_eq!(purchases[2].own_quote_ppm, Some(310));
    assert_eq!(purchases[2].alias.as_deref(), Some("ada"));
    let later = node.books().group_statement(&(40 * DAY_MS..60 * DAY_MS)).unwrap();
    assert_eq!(later.purchases[0].own_last_price, parallel);
}

#[test]
fn a_rings_week_has_only_its_own_channels_and_rebates() {
    let node = Node::new();
    let partner = NodeKey([2; 33]);
    let stranger = NodeKey([3; 33]);
    let peer = ChannelPeerRow::new(TARGET.to_owned(), partner.to_string(), "ada".to_owned(), 0);
    node.history.insert(&peer).unwrap();
    node.moved(MoveKind::Cycle, 3, TARGET, 70_000);
    node.moved(MoveKind::Cycle, 4, TARGET, 0);
    node.moved(MoveKind::Rebalance, 5, TARGET, 9_000);
    node.moved(MoveKind::Rebalance, 6, "9x0x0", 50_000);
    for member in [partner, stranger] {
        let rebate = MoveRow {
            transfer_id: crate::books::ring::rebate_id(7 * DAY_MS, member),
            kind: MoveKind::Cycle,
            channel_in: REBATES.to_owned(),
            in_msat: 0,
            channel_out: REBATES.to_owned(),
            out_msat: 1_000,
            done_ms: 7 * DAY_MS,
        };
        node.history.insert(&rebate).unwrap();
    }

    let week = node.books().ring_week(&[partner].into(), 10 * DAY_MS).unwrap();
    assert_eq!((week.moved_msat, week.cost_msat), (2 * AMOUNT_MSAT, 10_000));
    assert_eq!(week.last_correction.unwrap().unix_ms, 5 * DAY_MS);
}
