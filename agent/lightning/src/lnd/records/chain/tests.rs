//! Fees and moves of made-up closes and sweeps.

use super::index::is_replaceable;
use super::*;
use crate::lnd::proto::lnrpc::channel_close_record::Initiator;
use crate::lnd::proto::records::{
    Close, ForceClosedChannel, PendingChannel, Resolution, Transaction,
};

fn transaction(txid: &str, inputs: &[&str], outputs: &[i64], fee_sat: i64) -> Transaction {
    let output =
        |(output_index, amount): (i64, &i64)| lnrpc::OutputDetail { output_index, amount: *amount };
    let input = |outpoint: &&str| lnrpc::PreviousOutPoint {
        outpoint: (*outpoint).to_owned(),
        is_our_output: outpoint.starts_with("coin"),
    };
    Transaction {
        tx_hash: txid.to_owned(),
        num_confirmations: 1,
        block_height: 100,
        time_stamp: 50,
        total_fees: fee_sat,
        output_details: (0..).zip(outputs).map(output).collect(),
        previous_outpoints: inputs.iter().map(input).collect(),
        ..Transaction::default()
    }
}

fn closed(id: u64, opener: Initiator, kind: ClosureType) -> Close {
    let funding = if opener == Initiator::Local { "open" } else { "theirs" };
    Close {
        channel_point: format!("{funding}:{id}"),
        chan_id: id,
        closing_tx_hash: format!("close{id}"),
        capacity: 10_000,
        close_height: 100,
        close_type: kind.into(),
        open_initiator: opener.into(),
        ..Close::default()
    }
}

fn fees(closes: &[Close], wallet: &[Transaction]) -> Vec<(Purpose, Fee)> {
    let fees = Index::new(closes, None, wallet).fees();
    assert!(fees.iter().all(|paid| paid.at_s == 50));
    fees.into_iter().map(|paid| (paid.purpose, paid.fee)).collect()
}

const fn paid(msat: i64) -> Fee {
    Fee::Paid { msat }
}

#[test]
fn a_close_costs_its_opener_and_a_sweep_its_sender() {
    let mut by_peer = closed(3, Initiator::Local, ClosureType::RemoteForceClose);
    let outpoint = lnrpc::OutPoint { txid_str: "close3".to_owned(), ..Default::default() };
    let resolution =
        Resolution { outpoint: Some(outpoint), amount_sat: 900, resolution_type: 4, outcome: 1 };
    by_peer.resolutions.push(resolution);
    let closes = [
        closed(1, Initiator::Local, ClosureType::CooperativeClose),
        closed(2, Initiator::Remote, ClosureType::LocalForceClose),
        by_peer,
    ];
    let wallet = [
        transaction("open", &["coin:0"], &[5, 10_000, 5, 10_000], 301),
        transaction("close1", &["open:1"], &[4_000, 5_800], 0),
        transaction("send", &["close1:0"], &[3_950], 50),
        Transaction {
            num_confirmations: 0,
            ..transaction("close2", &["theirs:2"], &[7_000, 2_000], 0)
        },
        transaction("sweep2", &["close2:0"], &[6_930], 0),
        transaction("sweep3", &["close3:0"], &[820], 0),
    ];
    let expected = [
        (Purpose::Closing(1), paid(200_000)),
        (Purpose::Closing(3), Fee::Commitment),
        (Purpose::Opening(1), paid(150_500)),
        (Purpose::Opening(3), paid(150_500)),
        (Purpose::Wallet, paid(50_000)),
        (Purpose::Closing(2), paid(70_000)),
        (Purpose::Closing(3), paid(80_000)),
    ];
    assert_eq!(fees(&closes, &wallet), expected);
}

#[test]
fn the_opener_pays_both_anchors_and_a_sweep_regains_one() {
    let closes = [closed(1, Initiator::Local, ClosureType::LocalForceClose)];
    let wallet = [
        transaction("close1", &["open:1"], &[330, 330, 9_000], 0),
        transaction("sweep", &["close1:0", "close1:2"], &[9_200], 0),
    ];
    let expected = [paid(1_000_000), paid(-200_000)].map(|fee| (Purpose::Closing(1), fee));
    assert_eq!(fees(&closes, &wallet), expected);
}

#[test]
fn a_replaceable_close_is_not_charged_to_the_opener_unseen() {
    for marker in ["", "0001"] {
        let raw = |sequence: &str| format!("02000000{marker}01{}00{sequence}02", "ab".repeat(36));
        assert!(!is_replaceable(&raw("ffffffff")));
        let closes = [closed(2, Initiator::Remote, ClosureType::CooperativeClose)];
        let close = transaction("close2", &["theirs:2"], &[4_000, 5_800], 0);
        let wallet = [Transaction { raw_tx_hex: raw("fdffffff"), ..close }];
        let expected = [(Purpose::Closing(2), Fee::EitherSide { msat: 200_000 })];
        assert_eq!(fees(&closes, &wallet), expected);
    }
}

#[test]
fn a_pending_close_has_its_confirmed_fees_and_a_bump_is_no_withdrawal() {
    let channel = PendingChannel {
        channel_point: "open:1".to_owned(),
        remote_node_pub: "02".repeat(33),
        capacity: 10_000,
        initiator: Initiator::Local.into(),
        ..PendingChannel::default()
    };
    let forced = ForceClosedChannel {
        channel: Some(channel),
        closing_txid: "close1".to_owned(),
        limbo_balance: 9_000,
    };
    let pending =
        PendingChannels { pending_force_closing_channels: vec![forced], ..Default::default() };
    let transactions = vec![
        Transaction { amount: 5_000, ..transaction("coin", &["other:0"], &[5_000], 0) },
        Transaction {
            num_confirmations: 0,
            ..transaction("close1", &["open:1"], &[330, 330, 9_000], 0)
        },
        Transaction { amount: -2_000, ..transaction("bump", &["close1:0", "coin:0"], &[3_000], 0) },
    ];
    let ids = BTreeMap::from([("open:1".to_owned(), 1)]);
    let known = KnownChannels { open: &[], ids: &ids, may_list_pending: true };
    let wallet = Transactions { transactions };
    let chain = Chain::new(known, Some(&pending), &Closes::default(), &wallet);

    let fees: Vec<_> = chain.fees.iter().map(|paid| (paid.purpose, paid.fee)).collect();
    assert_eq!(fees, [paid(1_000_000), paid(2_000_000)].map(|fee| (Purpose::Closing(1), fee)));
    let moves: Vec<_> = chain.moves.iter().map(|moved| (moved.kind, moved.msat)).collect();
    let expected = [
        (MoveKind::WalletToChannel(1), 2_000_000),
        (MoveKind::OutsideToWallet, 5_000_000),
        (MoveKind::OutsideToChannel(1), 10_000_000),
    ];
    assert_eq!(moves, expected);
    assert_eq!(chain.wallet.balance_sat, 3_000);
}
