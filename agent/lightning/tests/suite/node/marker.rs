//! The marker invoice, which keeps a second agent away from one lnd.

use crate::node::config;
use debal_crypto::Secret;
use debal_lightning::lnd::payments::{HoldInvoice, InvoiceState, PaymentHash, Payments};
use debal_lightning::node::permission::Task;
use debal_lightning::node::{LndNode, MemberNode, Occupied};
use debal_test_support::wait_for_async;
use debal_tests::lnd_fake::proto::lnrpc::{InvoiceRecord, invoice};
use debal_tests::lnd_fake::{Fake, Interface, Network, Sample, sample};
use std::time::Duration;

struct Scripted {
    network: Network,
    fake: Fake,
    node: LndNode,
}

impl Scripted {
    async fn start() -> Self {
        let network = Network::default();
        let fake = Fake::start_in(&network, sample(&Sample::default())).await;
        let node = client(&fake);
        Self { network, fake, node }
    }

    fn calls(&self) -> Payments {
        Payments::new(config(&self.fake, Interface::Grpc, Task::Settle)).unwrap()
    }

    fn edit(&self, hash: [u8; 32], edit: impl FnOnce(&mut InvoiceRecord)) {
        let key = self.fake.with(|node| node.key.clone());
        self.network.edit_invoice(&key, hash, |mut invoice| {
            edit(&mut invoice);
            Some(invoice)
        });
    }
}

fn client(fake: &Fake) -> LndNode {
    LndNode::new(config(fake, Interface::Grpc, Task::Settle)).unwrap()
}

/// Three agents in turn, each with its own client of one node.
pub async fn a_node_takes_one_agent([first, second, third]: [&dyn MemberNode; 3]) {
    let Occupied::Ours(stands) = first.occupy("first").await.unwrap() else {
        panic!("nobody else")
    };
    let stands = tokio::spawn(stands);
    for _ in 0..2 {
        match second.occupy("second").await.unwrap() {
            Occupied::Taken(other) => assert_eq!(other, "first"),
            Occupied::Ours(_) => panic!("the first one lives"),
        }
    }
    // It crashes: its mark stands, and nobody renews it.
    stands.abort();
    let Occupied::Ours(stands) = second.occupy("second").await.unwrap() else {
        panic!("it is gone")
    };
    let stands = tokio::spawn(stands);
    // It leaves in order. If its mark remained, it would renew it and refuse the third.
    second.vacate().await;
    let Occupied::Ours(_) = third.occupy("third").await.unwrap() else { panic!("it has left") };
    assert!(!stands.is_finished(), "who left is replaced by nobody");
    stands.abort();
}

#[tokio::test]
async fn a_second_agent_is_noticed_and_a_crashed_one_forgotten() {
    let lab = Scripted::start().await;
    a_node_takes_one_agent([&lab.node, &client(&lab.fake), &client(&lab.fake)]).await;
}

/// The first mark's hash.
async fn mark_seed(lab: &Scripted) -> [u8; 32] {
    let key = lab.node.info().await.unwrap().key.0;
    let mut seed = *b"one DEBAL agent beside each lnd:";
    seed.iter_mut().zip(&key[1..]).for_each(|(byte, key)| *byte ^= key);
    seed
}

#[tokio::test]
async fn the_agents_mark_has_no_known_preimage_and_is_cancelled_if_paid() {
    let lab = Scripted::start().await;
    let Ok(Occupied::Ours(stands)) = lab.node.occupy("first").await else { panic!() };
    let stands = tokio::spawn(stands);
    let seed = mark_seed(&lab).await;
    let calls = lab.calls();
    let payable = PaymentHash(Secret::new(seed).lock_hash().0);
    assert_eq!(calls.lookup_invoice(payable).await.unwrap(), None);
    lab.edit(seed, |mark| mark.set_state(invoice::InvoiceState::Accepted));
    let state = async || calls.lookup_invoice(PaymentHash(seed)).await.unwrap().unwrap().state;
    let is_cancelled = async || state().await == InvoiceState::Cancelled;
    wait_for_async("the cancellation", Duration::from_secs(60), is_cancelled).await;
    stands.abort();
}

/// Adds an open mark, as another agent would.
async fn add_mark(lab: &Scripted, number: u8, agent: &str) -> PaymentHash {
    let mut hash = PaymentHash(mark_seed(lab).await);
    hash.0[3] ^= number;
    let memo = format!("DEBAL agent {agent} holds legs here; cancel this if it is gone for good");
    let mark = HoldInvoice { hash, value_msat: 1_000, cltv_expiry: 24, expiry_s: 600, memo };
    lab.calls().add_hold_invoice(&mark).await.unwrap();
    hash
}

fn delete_invoice(lab: &Scripted, hash: PaymentHash) {
    let key = lab.fake.with(|node| node.key.clone());
    lab.network.edit_invoice(&key, hash.0, |_| None);
}

#[tokio::test]
async fn a_mark_behind_deleted_ones_is_found() {
    let lab = Scripted::start().await;
    let hash = add_mark(&lab, 2, "crashed").await;
    assert!(matches!(lab.node.occupy("new").await, Ok(Occupied::Ours(_))));
    let invoice = lab.calls().lookup_invoice(hash).await.unwrap().unwrap();
    assert_eq!(invoice.state, InvoiceState::Cancelled);
}

#[tokio::test]
async fn an_agent_moves_its_mark_into_a_gap_or_yields_to_the_agent_that_is_there() {
    let limit = Duration::from_secs(60);
    for has_rival in [false, true] {
        let lab = Scripted::start().await;
        let lowest = add_mark(&lab, 0, "earlier").await;
        lab.calls().cancel_invoice(lowest).await.unwrap();
        let Ok(Occupied::Ours(stands)) = lab.node.occupy("first").await else { panic!() };
        delete_invoice(&lab, lowest);
        if has_rival {
            add_mark(&lab, 0, "second").await;
            assert_eq!(tokio::time::timeout(limit, stands).await.unwrap(), "second");
            continue;
        }
        let stands = tokio::spawn(stands);
        let moved = async || lab.calls().lookup_invoice(lowest).await.unwrap();
        let mark = wait_for_async("the mark", limit, moved).await;
        assert!(mark.state == InvoiceState::Open && mark.memo.contains("first"), "{mark:?}");
        stands.abort();
    }
}

#[tokio::test]
async fn an_agent_yields_to_one_that_has_reused_the_number_of_its_deleted_mark() {
    let lab = Scripted::start().await;
    let Ok(Occupied::Ours(stands)) = lab.node.occupy("first").await else { panic!() };
    delete_invoice(&lab, PaymentHash(mark_seed(&lab).await));
    add_mark(&lab, 0, "second").await;
    let successor = tokio::time::timeout(Duration::from_secs(60), stands);
    assert_eq!(successor.await.unwrap(), "second");
}
