//! Failed forwards, from the node's event stream into the history and the rules.

use crate::{compiled, connected};
use debal_fees::learn::span::Span;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{Cycles, FailureEvent, FeeManager, Listener, Outcome, Pace, listen};
use debal_tests::lnd_fake::proto::routerrpc::{
    FailureDetail, HtlcEvent, HtlcInfo, LinkFailEvent, htlc_event,
};
use debal_tests::lnd_fake::{Fake, Fault, Sample, chan_id, sample};
use std::time::Duration;
use tokio::sync::mpsc;

const SUBSCRIBE: &str = "/routerrpc.Router/SubscribeHtlcEvents";
const NOW_S: i64 = 1_720_000_000;
const RETRY_DELAY: Duration = Duration::from_millis(5);

fn failure(htlc_in: u64, kind: htlc_event::EventType) -> HtlcEvent {
    let info = HtlcInfo {
        incoming_timelock: 850_120,
        outgoing_timelock: 850_040,
        incoming_amt_msat: 9_030_000,
        outgoing_amt_msat: 9_000_000,
    };
    let failed = LinkFailEvent {
        info: Some(info),
        wire_failure: 15,
        failure_detail: FailureDetail::InsufficientBalance.into(),
        failure_string: "no".into(),
    };
    HtlcEvent {
        incoming_channel_id: chan_id(0),
        outgoing_channel_id: chan_id(1),
        incoming_htlc_id: htlc_in,
        timestamp_ns: NOW_S.unsigned_abs() * 1_000_000_000 - htlc_in,
        event_type: kind.into(),
        event: Some(htlc_event::Event::LinkFailEvent(failed)),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_failure_reported_on_two_streams_counts_once_and_reaches_the_rules() {
    let fake = Fake::start(sample(&Sample::default())).await;
    fake.with(|node| {
        node.htlc_events =
            (1..=6).map(|index| failure(index, htlc_event::EventType::Forward)).collect();
        // Our own payment is not a forward.
        node.htlc_events.push(failure(99, htlc_event::EventType::Send));
    });
    fake.fail(SUBSCRIBE, 1, Fault::CutStream(4));

    let node = connected(&fake).await;
    let directory = tempfile::tempdir().unwrap();
    let history = FeeHistory::open(&directory.path().join("fees.db")).unwrap();
    let mut manager = FeeManager::new(&node, history, Pace::MANUAL, Cycles::NONE);

    let (sender, mut heard) = mpsc::channel(100);
    let (relay_sender, queue) = mpsc::channel(100);
    let mut listener = Listener::new(queue);

    // The first stream has its opening and three events before it is cut, the second all six.
    let relay = async {
        let mut count = 0;
        while let Some(event) = heard.recv().await {
            count += 1;
            relay_sender.send(event).await.unwrap();
            if count == 12 {
                return;
            }
        }
    };
    let cycles = Cycles::NONE;
    tokio::select! {
        () = listen(&node, &cycles, sender, RETRY_DELAY) => panic!("it listens for ever"),
        () = relay => {}
    }

    let log = listener.take(&mut manager, NOW_S, false).unwrap();
    assert!(log[0].contains("earlier ones"), "{log:?}");
    assert!(log[1].contains("retrying in 0 s"), "{log:?}");
    assert!(log[2].contains("nothing was missed"), "{log:?}");
    assert_eq!((log.len(), listener.taken(), listener.is_open()), (3, 6, true));
    let kept = manager.history().failed_since(0).unwrap();
    assert_eq!((kept.len(), kept[0].channel_out), (6, chan_id(1)));
    assert_eq!((kept[0].amount_msat, kept[0].offered_msat), (9_000_000, 30_000));
    assert_eq!(kept[0].reason, "INSUFFICIENT_BALANCE");

    let rules = "[lost]\nfailed.1d.min = 6\nmissed.1d.min = 54k sat\nstrategy = static\n\
                 fee_ppm = 900\n[default]\nstrategy = ignore\n";
    let rules = compiled(rules);
    let applied = manager.apply(&rules, "digest", true, NOW_S + 1).await.unwrap();
    let outcomes: Vec<&Outcome> = applied.channels.iter().map(|channel| &channel.outcome).collect();
    assert_eq!(outcomes, [&Outcome::Unchanged, &Outcome::WouldChange, &Outcome::Unchanged]);
}

#[tokio::test]
async fn the_gap_is_reported_when_the_stream_is_reopened() {
    let fake = Fake::start(sample(&Sample::default())).await;
    let node = connected(&fake).await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("fees.db");
    let mut manager =
        FeeManager::new(&node, FeeHistory::open(&path).unwrap(), Pace::MANUAL, Cycles::NONE);
    let (sender, queue) = mpsc::channel(100);
    let mut listener = Listener::new(queue);
    sender.send(FailureEvent::Open).await.unwrap();
    listener.take(&mut manager, NOW_S, true).unwrap();
    listener.take(&mut manager, NOW_S + 600, true).unwrap();
    drop((manager, listener));

    // The process is killed, and restarts two hours later.
    let mut manager =
        FeeManager::new(&node, FeeHistory::open(&path).unwrap(), Pace::MANUAL, Cycles::NONE);
    let (sender, queue) = mpsc::channel(100);
    let mut listener = Listener::new(queue);
    sender.send(FailureEvent::Open).await.unwrap();
    let log = listener.take(&mut manager, NOW_S + 600 + 7_230, true).unwrap();
    assert!(log[0].contains("the gap of 120 min 30 s are lost"), "{log:?}");

    let lost = FailureEvent::Lost { why: "it has none".to_owned(), again: None };
    sender.send(lost).await.unwrap();
    let log = listener.take(&mut manager, NOW_S + 9_000, true).unwrap();
    assert!(log[0].contains("the recorded ones") && !listener.is_open(), "{log:?}");

    let heard = manager.history().watched_since(0).unwrap();
    let span = |from_s, to_s| Span { from_s, to_s };
    assert_eq!(heard, [span(NOW_S, NOW_S + 600), span(NOW_S + 7_830, NOW_S + 9_000)]);
}
