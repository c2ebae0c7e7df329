//! The client that may pay, against two scripted nodes with two channels between them.

use crate::lnd_node::{BOTH, LIMIT, config, other, wire};
use debal_lightning::lnd::payments::{
    HeldHtlc, HoldInvoice, Hop, InvoiceState, Outcome, PaymentHash, PaymentState, Payments,
    Preimage, Route, allow_list,
};
use debal_lightning::lnd::{Config, Error, Prefer, Transport};
use debal_test_support::wait_for_async;
use debal_tests::lnd_fake::proto::lnrpc::{ChannelUpdate, Failure, FailureCode};
use debal_tests::lnd_fake::{
    Fake, Fault, ListenerState, Network, OWN_KEY, PEERS, Sample, chan_id, pair,
};
use futures::StreamExt as _;

const SEND: &str = "/routerrpc.Router/SendToRouteV2";
/// The preimage of 32 sevens and its hash.
const PREIMAGE: Preimage = Preimage::new([7; 32]);
const HASH: &str = "4bb06f8e4e3a7715d201d573d0aa423762e55dabd61a2c02278fa56cc6d294e0";
const AMOUNT: u64 = 20_000_001;

struct Pair {
    payer: Payments,
    payee: Payments,
    fakes: [Fake; 2],
    hash: PaymentHash,
}

/// A client with exactly the rights of the allow-list.
fn client(fake: &Fake, preferred: Transport, fallback: bool) -> Payments {
    let uris: Vec<(&str, &str)> = allow_list().map(|(name, _)| ("uri", name)).collect();
    let config = config(fake, fake.bake(&uris));
    let of = |transport, address: String| {
        (transport == preferred || fallback).then(|| address.parse().unwrap())
    };
    let prefer = if preferred == Transport::Grpc { Prefer::Grpc } else { Prefer::Rest };
    let grpc = of(Transport::Grpc, fake.grpc());
    let rest = of(Transport::Rest, fake.rest());
    Payments::new(Config { grpc, rest, prefer, ..config }).unwrap()
}

async fn start(transport: Transport, fallback: bool) -> Pair {
    let network = Network::default();
    let [one, two] = pair(&Sample::default());
    let fakes = [Fake::start_in(&network, one).await, Fake::start_in(&network, two).await];
    let [payer, payee] = [0, 1].map(|at: usize| client(&fakes[at], transport, fallback));
    Pair { payer, payee, fakes, hash: HASH.parse().unwrap() }
}

impl Pair {
    async fn route(&self, channel: u64, amount_msat: u64) -> Route {
        let invoice = HoldInvoice {
            hash: self.hash,
            value_msat: AMOUNT,
            cltv_expiry: 18,
            expiry_s: 3_600,
            memo: "a test".into(),
        };
        let address = match self.payee.add_hold_invoice(&invoice).await {
            Ok(address) => address,
            Err(_) => self.payee.lookup_invoice(self.hash).await.unwrap().unwrap().payment_address,
        };
        let hop = Hop { channel, to: PEERS[0].parse().unwrap(), amount_msat, expiry: 850_080 };
        Route::new(vec![hop], address).unwrap()
    }

    async fn until(&self, state: InvoiceState) {
        let mut updates = self.payee.subscribe_invoice(self.hash).await.unwrap();
        while updates.next().await.unwrap().unwrap().state != state {}
    }
}

#[tokio::test]
async fn a_payment_is_held_over_exactly_its_channel_and_paid_when_it_is_claimed() {
    for transport in BOTH {
        let pair = start(transport, false).await;
        assert_eq!(pair.payer.payment(pair.hash).await, Ok(None));
        assert_eq!(pair.payee.lookup_invoice(pair.hash).await, Ok(None));
        let before = pair.payer.list_channels().await.unwrap();
        let route = pair.route(chan_id(1), AMOUNT).await;
        let claim = async {
            pair.until(InvoiceState::Accepted).await;
            let invoice = pair.payee.lookup_invoice(pair.hash).await.unwrap().unwrap();
            let held = HeldHtlc { channel: chan_id(1), amount_msat: AMOUNT, expiry: 850_080 };
            assert_eq!((invoice.htlcs, invoice.memo.as_str()), (vec![held], "a test"));
            let payment = pair.payer.payment(pair.hash).await.unwrap().unwrap();
            assert_eq!(payment.state, PaymentState::InFlight);
            pair.payee.settle_invoice(&PREIMAGE).await.unwrap();
            pair.payee.settle_invoice(&PREIMAGE).await.unwrap();
        };
        let (outcome, ()) = tokio::join!(pair.payer.send_to_route(pair.hash, &route), claim);
        assert_eq!(outcome, Ok(Outcome::Paid { preimage: PREIMAGE }), "{transport}");
        let after = pair.payer.list_channels().await.unwrap();
        let lost =
            |at: usize| before[at].channel.balance.local_sat - after[at].channel.balance.local_sat;
        assert_eq!((lost(0), lost(1)), (0, 20_001), "satoshis are rounded down");
        let paid = pair.payer.payment(pair.hash).await.unwrap().unwrap();
        assert_eq!(paid.state, PaymentState::Paid { preimage: PREIMAGE });
        assert_eq!(pair.payer.send_to_route(pair.hash, &route).await, Ok(Outcome::Known));
        let late = pair.payee.cancel_invoice(pair.hash).await;
        assert!(matches!(late, Err(Error::Refused { .. })), "{late:?}");
    }
}

#[tokio::test]
async fn a_payment_given_back_names_who_refused_it() {
    for transport in BOTH {
        let pair = start(transport, false).await;
        let route = pair.route(chan_id(0), AMOUNT).await;
        let back = async {
            pair.until(InvoiceState::Accepted).await;
            pair.payee.cancel_invoice(pair.hash).await.unwrap();
            pair.payee.cancel_invoice(pair.hash).await.unwrap();
        };
        let (outcome, ()) = tokio::join!(pair.payer.send_to_route(pair.hash, &route), back);
        let Ok(Outcome::Failed(failure)) = outcome else { panic!("{transport}: {outcome:?}") };
        let code = "INCORRECT_OR_UNKNOWN_PAYMENT_DETAILS";
        assert_eq!((failure.code.as_str(), failure.at), (code, 1));
        let state = pair.payer.payment(pair.hash).await.unwrap().unwrap().state;
        assert_eq!(state, PaymentState::Failed(failure));
        let late = pair.payee.settle_invoice(&PREIMAGE).await;
        assert!(matches!(late, Err(Error::Refused { .. })), "{late:?}");
    }
}

#[tokio::test]
async fn a_refusal_on_the_way_brings_the_channels_policy() {
    let pair = start(Transport::Grpc, false).await;
    let told = ChannelUpdate {
        chan_id: chan_id(0),
        channel_flags: 3,
        base_fee: 1_000,
        fee_rate: 70,
        ..Default::default()
    };
    let code = FailureCode::FeeInsufficient.into();
    let refusal = Failure { code, channel_update: Some(told), failure_source_index: 0 };
    pair.fakes[0].network().refuse(chan_id(0), refusal);
    let route = pair.route(chan_id(0), AMOUNT).await;
    let outcome = pair.payer.send_to_route(pair.hash, &route).await;
    let Ok(Outcome::Failed(failure)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(failure.to_string(), "FEE_INSUFFICIENT at our own node");
    let policy = failure.policy.unwrap();
    assert_eq!((policy.fee_rate_ppm, policy.disabled), (70, true));
}

#[tokio::test]
async fn a_lost_payment_is_ambiguous_and_sent_once_whatever_transport_is_left() {
    for transport in BOTH {
        for fault in [Fault::CutAfter, Fault::CutBefore, Fault::Internal] {
            let pair = start(transport, true).await;
            let route = pair.route(chan_id(0), AMOUNT).await;
            pair.payer.get_info().await.unwrap();
            pair.fakes[0].fail(SEND, 1, fault);
            let lost = pair.payer.send_to_route(pair.hash, &route).await;
            assert!(matches!(lost, Err(Error::Ambiguous { .. })), "{transport} {fault:?} {lost:?}");
            assert_eq!(pair.fakes[0].count(SEND), 1);
            let known = pair.payer.payment(pair.hash).await.unwrap();
            assert_eq!(known.is_some(), fault == Fault::CutAfter, "{transport} {fault:?}");
        }
    }
}

#[tokio::test]
async fn a_claim_whose_transport_fails_goes_by_the_other() {
    for transport in BOTH {
        let pair = start(transport, true).await;
        let route = pair.route(chan_id(0), AMOUNT).await;
        let claim = async {
            pair.until(InvoiceState::Accepted).await;
            pair.fakes[1].set_listener(wire(transport), ListenerState::Refuse);
            // A connection may break under the request: it is asked again.
            let settle = async || pair.payee.settle_invoice(&PREIMAGE).await;
            wait_for_async("the settlement", LIMIT, settle).await;
        };
        let (outcome, ()) = tokio::join!(pair.payer.send_to_route(pair.hash, &route), claim);
        assert!(matches!(outcome, Ok(Outcome::Paid { .. })), "{transport}: {outcome:?}");
        assert_eq!(pair.payee.take_switches()[0].to, other(transport));
    }
}

#[tokio::test]
async fn the_node_signs_and_says_who_it_is() {
    for transport in BOTH {
        let pair = start(transport, false).await;
        let info = pair.payer.get_info().await.unwrap();
        assert_eq!(info.node.to_string(), OWN_KEY);
        assert!(pair.payer.sign_message(b"debal").await.unwrap().starts_with(&OWN_KEY[..16]));
        assert!(matches!(pair.payer.sign_message(b"").await, Err(Error::Invalid(_))));
        assert_eq!(pair.payer.describe_graph().await.unwrap().edges.len(), 2);
    }
}
