//! Checks that the macaroon which is printed for a task allows the calls of that task, and denies
//! the others.
//!
//! The same check runs against the scripted lnd and the real one.

use debal_lightning::lnd::payments::{HoldInvoice, PaymentHash, Payments};
use debal_lightning::lnd::{Config, Error, HistoryQuery, Lnd, PolicyUpdate, StatusAction};
use debal_lightning::node::permission::{Task, bake_macaroon};
use futures::StreamExt as _;
use std::sync::atomic::{AtomicU8, Ordering};

/// The permissions in a task's `lncli bakemacaroon` command.
pub fn grants(task: Task) -> Vec<String> {
    let line = bake_macaroon(&[task]);
    line.split(' ').filter(|word| word.starts_with("uri:")).map(str::to_owned).collect()
}

fn assert_denied<T: std::fmt::Debug>(answer: Result<T, Error>) {
    assert!(matches!(answer, Err(Error::Denied { .. })), "{answer:?}");
}

async fn assert_can_read(lnd: &Lnd) {
    lnd.get_info().await.unwrap();
    lnd.describe_graph().await.unwrap();
    lnd.get_transactions(0, -1).await.unwrap();
    lnd.closed_channels().await.unwrap();
    lnd.estimate_fee(6).await.unwrap();
    lnd.forwarding_history(HistoryQuery::between(0, 2_000_000_000)).collect().await.unwrap();
    drop(lnd.subscribe_htlc_events().await.unwrap());
}

/// Runs the check. `config` returns a client's configuration with exactly a task's permissions.
pub async fn check_permissions_of_each_task(config: impl Fn(Task) -> Config) {
    let fees = Lnd::new(config(Task::Fees)).unwrap();
    assert_can_read(&fees).await;
    let own = fees.get_info().await.unwrap().node;
    let channel = fees.list_channels().await.unwrap().remove(0);
    let edge = fees.get_chan_info(channel.channel_id).await.unwrap();
    let policy = edge.policy_of(&own).unwrap();
    let update = PolicyUpdate {
        point: channel.point,
        base_fee_msat: 7,
        fee_rate_ppm: 70,
        time_lock_delta: policy.time_lock_delta.try_into().unwrap(),
        min_htlc_msat: None,
        max_htlc_msat: None,
        inbound: None,
    };
    fees.update_channel_policy(&update).await.unwrap();
    fees.update_chan_status(&channel.point, StatusAction::Auto).await.unwrap();

    let observe = Lnd::new(config(Task::Observe)).unwrap();
    assert_can_read(&observe).await;
    assert_denied(observe.update_channel_policy(&update).await);
    assert_denied(observe.update_chan_status(&channel.point, StatusAction::Auto).await);

    // A node accepts each payment hash only once.
    static USED: AtomicU8 = AtomicU8::new(1);
    let hash = PaymentHash([USED.fetch_add(1, Ordering::Relaxed); 32]);
    let memo = "a test of rights".to_owned();
    let invoice = HoldInvoice { hash, value_msat: 1_000, cltv_expiry: 24, expiry_s: 3_600, memo };
    let join = Payments::new(config(Task::Join)).unwrap();
    assert!(!join.sign_message(b"debal").await.unwrap().is_empty());
    assert!(!join.list_channels().await.unwrap().is_empty());
    assert_denied(join.payment(hash).await);
    assert_denied(join.add_hold_invoice(&invoice).await);

    let settle = Payments::new(config(Task::Settle)).unwrap();
    settle.get_info().await.unwrap();
    settle.describe_graph().await.unwrap();
    let address = settle.add_hold_invoice(&invoice).await.unwrap();
    let known = settle.lookup_invoice(hash).await.unwrap().unwrap();
    assert_eq!(known.payment_address, address);
    let first = settle.subscribe_invoice(hash).await.unwrap().next().await;
    assert_eq!(first, Some(Ok(known)));
    settle.cancel_invoice(hash).await.unwrap();
    assert_eq!(settle.payment(hash).await, Ok(None));
    assert_denied(settle.sign_message(b"debal").await);
}
