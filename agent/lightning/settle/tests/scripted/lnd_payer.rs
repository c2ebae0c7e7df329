//! A dishonest payer's attacks on an lnd invoice cost the payee nothing.

use super::lnd::{Scripted, config, node};
use debal_htlc::{Error, HashOwner, Hold, HtlcNode, Incoming, Occupied, Outgoing, PayPeer};
use debal_lnd::payments::{HoldInvoice, InvoiceState, PaymentHash, Payments};
use debal_lnd_fake::proto::lnrpc::{InvoiceHtlcRecord, InvoiceRecord, invoice};
use debal_lnd_fake::{Wire, chan_id};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, Digest, LockHash, Msat, Secret, TransferId};
use debal_settle::permission::Task;

const CANCEL: &str = "/invoicesrpc.Invoices/CancelInvoice";

impl Scripted {
    fn edit(&self, node: usize, hash: LockHash, edit: impl FnOnce(&mut InvoiceRecord)) {
        let key = self.fakes[node].with(|node| node.key.clone());
        self.network.edit_invoice(&key, hash.0, |mut invoice| {
            edit(&mut invoice);
            Some(invoice)
        });
    }

    fn calls(&self, node: usize) -> Payments {
        Payments::new(config(&self.fakes[node], Wire::Grpc, Task::Settle)).unwrap()
    }

    async fn held_leg(&self) -> (Secret, PayPeer) {
        let (secret, pay) = self.leg().await;
        self.nodes[0].pay_peer(pay.clone()).await.unwrap();
        (secret, pay)
    }

    async fn assert_claimable(&self, secret: Secret) {
        let hash = secret.lock_hash();
        assert_eq!(self.fakes[1].count(CANCEL), 0, "a read cancelled the invoice");
        self.nodes[1].claim(&secret).await.unwrap();
        assert_eq!(self.nodes[1].incoming(hash).await, Ok(Incoming::Claimed));
        assert_eq!(self.nodes[0].outgoing(hash).await, Ok(Outgoing::Paid { secret }));
    }
}

fn bloat(invoice: &mut InvoiceRecord) {
    invoice.r_hash = vec![0; 1 << 21];
}

#[tokio::test]
async fn a_second_htlc_neither_cancels_a_held_leg_nor_blocks_its_claim() {
    let lab = Scripted::start(Wire::Grpc).await;
    let (secret, pay) = lab.held_leg().await;
    lab.edit(1, pay.hash, |invoice| {
        invoice.htlcs.push(InvoiceHtlcRecord { chan_id: chan_id(1), ..invoice.htlcs[0] });
    });
    assert_eq!(lab.nodes[1].state(pay.hash).await.unwrap().incoming, Incoming::Waiting);
    assert_eq!(lab.nodes[1].open_legs().await.unwrap().len(), 1);
    lab.assert_claimable(secret).await;
}

#[tokio::test]
async fn a_leg_paid_as_keysend_is_not_reported_as_held() {
    for wire in [Wire::Grpc, Wire::Rest] {
        let lab = Scripted::start(wire).await;
        let (_, pay) = lab.held_leg().await;
        assert!(matches!(lab.nodes[1].incoming(pay.hash).await, Ok(Incoming::Held { .. })));
        lab.edit(1, pay.hash, |invoice| invoice.htlcs[0].mpp_total_amt_msat = 0);
        assert_eq!(lab.nodes[1].incoming(pay.hash).await, Ok(Incoming::Waiting));
    }
}

#[tokio::test]
async fn a_leg_stays_held_when_its_zero_conf_channel_closes() {
    let lab = Scripted::start(Wire::Grpc).await;
    let channel = ChannelId(chan_id(7));
    for fake in &lab.fakes {
        fake.with(|node| node.channel(chan_id(0)).channel.zero_conf_confirmed_scid = channel.0);
    }
    let secret = Secret::new([4; 32]);
    let (hash, amount_msat, expiry) = (secret.lock_hash(), Msat(5_000_000), Height(850_080));
    let hold = Hold { hash, channel, amount_msat, expiry };
    let payment_secret = lab.nodes[1].hold(hold).await.unwrap();
    let peer = lab.nodes[1].info().await.unwrap().key;
    let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
    lab.nodes[0].pay_peer(pay).await.unwrap();
    let open = lab.fakes[1].with(|node| std::mem::take(&mut node.channels));
    let restarted = node(&lab.fakes[1], Wire::Grpc);
    assert_eq!(restarted.incoming(hash).await, Ok(Incoming::Held { channel, amount_msat, expiry }));
    // The scripted node has no chain to resolve the HTLC on.
    lab.fakes[1].with(|node| node.channels = open);
    lab.assert_claimable(secret).await;
}

#[tokio::test]
async fn an_oversized_invoice_blocks_neither_its_claim_nor_the_payment_under_its_hash() {
    let lab = Scripted::start(Wire::Grpc).await;
    let (secret, pay) = lab.held_leg().await;
    let PayPeer { hash, channel, amount_msat, expiry, .. } = pay;
    lab.nodes[0].hold(Hold { hash, channel, amount_msat, expiry }).await.unwrap();
    (0..2).for_each(|node| lab.edit(node, hash, bloat));
    assert!(lab.nodes[0].incoming(hash).await.is_err());
    assert_eq!(lab.nodes[0].outgoing(hash).await, Ok(Outgoing::InFlight));
    assert_eq!(lab.nodes[1].open_legs().await, Ok(Vec::new()));
    lab.assert_claimable(secret).await;
}

#[tokio::test]
async fn an_invoice_of_the_operator_is_never_used_or_cancelled() {
    let lab = Scripted::start(Wire::Grpc).await;
    let (hash, memo) = (LockHash([8; 32]), "escrow".to_owned());
    let theirs = HoldInvoice {
        hash: PaymentHash(hash.0),
        value_msat: 5_000_000,
        cltv_expiry: 40,
        expiry_s: 600,
        memo,
    };
    lab.calls(1).add_hold_invoice(&theirs).await.unwrap();
    let (channel, expiry) = (ChannelId(chan_id(0)), Height(850_080));
    let hold = Hold { hash, channel, amount_msat: Msat(5_000_000), expiry };
    assert_eq!(lab.nodes[1].hold(hold).await, Err(Error::HashUsed(hash)));
    assert_eq!(lab.nodes[1].owner(hash).await, Ok(HashOwner::Foreign));
    lab.nodes[1].give_back(hash).await.unwrap();
    let invoice = lab.calls(1).lookup_invoice(theirs.hash).await.unwrap().unwrap();
    assert_eq!(invoice.state, InvoiceState::Open);
}

#[tokio::test]
async fn a_hash_belongs_to_the_first_cycle_even_if_a_second_has_the_same_terms() {
    let lab = Scripted::start(Wire::Grpc).await;
    let [first, second] = [1, 2].map(|byte| TransferId(Digest([byte; 32])));
    let (hash, channel) = (LockHash([8; 32]), ChannelId(chan_id(0)));
    let hold = Hold { hash, channel, amount_msat: Msat(5_000_000), expiry: Height(850_080) };
    assert_eq!(lab.nodes[1].owner(hash).await, Ok(HashOwner::Nobody));
    lab.nodes[1].hold_for(first, hold).await.unwrap();
    assert_eq!(lab.nodes[1].hold_for(second, hold).await, Err(Error::HashUsed(hash)));
    assert_eq!(lab.nodes[1].owner(hash).await, Ok(HashOwner::Leg(first)));
}

/// The first mark's hash; an earlier release used it as the preimage.
async fn mark_seed(lab: &Scripted) -> [u8; 32] {
    let key = lab.nodes[0].info().await.unwrap().key.0;
    let mut seed = *b"one DEBAL agent beside each lnd:";
    seed.iter_mut().zip(&key[1..]).for_each(|(byte, key)| *byte ^= key);
    seed
}

#[tokio::test]
async fn the_agents_mark_has_no_known_preimage_and_is_cancelled_if_paid() {
    let lab = Scripted::start(Wire::Grpc).await;
    let Ok(Occupied::Ours(stands)) = lab.nodes[0].occupy("first").await else { panic!() };
    let stands = tokio::spawn(stands);
    let (seed, calls) = (mark_seed(&lab).await, lab.calls(0));
    let payable = PaymentHash(Secret::new(seed).lock_hash().0);
    assert_eq!(calls.lookup_invoice(payable).await.unwrap(), None);
    lab.edit(0, LockHash(seed), |mark| mark.set_state(invoice::InvoiceState::Accepted));
    let state = async || calls.lookup_invoice(PaymentHash(seed)).await.unwrap().unwrap().state;
    let is_cancelled = async || state().await == InvoiceState::Cancelled;
    debal_test_support::wait_for_async(
        "the cancellation",
        std::time::Duration::from_secs(60),
        is_cancelled,
    )
    .await;
    stands.abort();
}

#[tokio::test]
async fn the_mark_of_an_earlier_release_is_cancelled_at_the_start() {
    let lab = Scripted::start(Wire::Grpc).await;
    let hash = PaymentHash(Secret::new(mark_seed(&lab).await).lock_hash().0);
    let memo = "DEBAL agent old holds legs here; cancel this if it is gone for good".to_owned();
    let mark = HoldInvoice { hash, value_msat: 1_000, cltv_expiry: 24, expiry_s: 600, memo };
    lab.calls(0).add_hold_invoice(&mark).await.unwrap();
    assert!(matches!(lab.nodes[0].occupy("new").await, Ok(Occupied::Ours(_))));
    let invoice = lab.calls(0).lookup_invoice(hash).await.unwrap().unwrap();
    assert_eq!(invoice.state, InvoiceState::Cancelled);
}

/// Adds an open mark, as another agent would.
async fn add_mark(lab: &Scripted, number: u8, agent: &str) -> PaymentHash {
    let mut hash = PaymentHash(mark_seed(lab).await);
    hash.0[3] ^= number;
    let memo = format!("DEBAL agent {agent} holds legs here; cancel this if it is gone for good");
    let mark = HoldInvoice { hash, value_msat: 1_000, cltv_expiry: 24, expiry_s: 600, memo };
    lab.calls(0).add_hold_invoice(&mark).await.unwrap();
    hash
}

fn delete_invoice(lab: &Scripted, hash: PaymentHash) {
    let key = lab.fakes[0].with(|node| node.key.clone());
    lab.network.edit_invoice(&key, hash.0, |_| None);
}

#[tokio::test]
async fn a_mark_behind_deleted_ones_is_found() {
    let lab = Scripted::start(Wire::Grpc).await;
    let hash = add_mark(&lab, 2, "crashed").await;
    assert!(matches!(lab.nodes[0].occupy("new").await, Ok(Occupied::Ours(_))));
    let invoice = lab.calls(0).lookup_invoice(hash).await.unwrap().unwrap();
    assert_eq!(invoice.state, InvoiceState::Cancelled);
}

#[tokio::test]
async fn an_agent_moves_its_mark_into_a_gap_or_yields_to_the_agent_that_is_there() {
    let limit = std::time::Duration::from_secs(60);
    for has_rival in [false, true] {
        let lab = Scripted::start(Wire::Grpc).await;
        let lowest = add_mark(&lab, 0, "earlier").await;
        lab.calls(0).cancel_invoice(lowest).await.unwrap();
        let Ok(Occupied::Ours(stands)) = lab.nodes[0].occupy("first").await else { panic!() };
        delete_invoice(&lab, lowest);
        if has_rival {
            add_mark(&lab, 0, "second").await;
            assert_eq!(tokio::time::timeout(limit, stands).await.unwrap(), "second");
            continue;
        }
        let stands = tokio::spawn(stands);
        let moved = async || lab.calls(0).lookup_invoice(lowest).await.unwrap();
        let mark = debal_test_support::wait_for_async("the mark", limit, moved).await;
        assert!(mark.state == InvoiceState::Open && mark.memo.contains("first"), "{mark:?}");
        stands.abort();
    }
}

#[tokio::test]
async fn an_agent_yields_to_one_that_has_reused_the_number_of_its_deleted_mark() {
    let lab = Scripted::start(Wire::Grpc).await;
    let Ok(Occupied::Ours(stands)) = lab.nodes[0].occupy("first").await else { panic!() };
    delete_invoice(&lab, PaymentHash(mark_seed(&lab).await));
    add_mark(&lab, 0, "second").await;
    let successor = tokio::time::timeout(std::time::Duration::from_secs(60), stands);
    assert_eq!(successor.await.unwrap(), "second");
}

#[tokio::test]
async fn a_forward_under_the_hash_of_a_cancelled_leg_is_no_open_leg() {
    let lab = Scripted::start(Wire::Grpc).await;
    let (_, pay) = lab.held_leg().await;
    // The HTLC stays in the channel, as one that is only being forwarded would.
    lab.edit(1, pay.hash, |invoice| invoice.set_state(invoice::InvoiceState::Canceled));
    assert_eq!(lab.nodes[1].open_legs().await, Ok(Vec::new()));
}
