//! A leg between two nodes of the model, as their cores would ask for it.

use super::faulty_node::FaultyNode;
use super::*;
use crate::v1::driver::Request;
use crate::v1::driver::feed::{FUNDS_AT_RISK, Feed, FeedEvent};
use debal_htlc::model::{Lightning, ModelNode};
use debal_htlc::{Incoming, LightningKey};
use debal_protocol::htlc::{Height, LegSide, PaymentSecret};
use debal_protocol::{ChannelId, Digest, Msat, NodeId, Secret, TransferId};

const CHANNEL: ChannelId = ChannelId(7);
const AMOUNT: Msat = Msat(1_000_000);
const EXPIRY: Height = Height(160);
const KEY: LockKey = LockKey { transfer: TransferId(Digest([3; 32])), hop: 0 };

/// An agent's carrier, with the core played by the test.
struct Core {
    asks: mpsc::UnboundedSender<HtlcRequest>,
    told: mpsc::Receiver<Request>,
    channels: Option<(Height, Vec<ChannelEnd>)>,
    feed: Feed,
}

impl Core {
    fn beside(node: ModelNode, members: &Members) -> Self {
        Self::swapping(node, members, Hashes::default())
    }

    fn swapping(node: impl HtlcNode + 'static, members: &Members, swaps: Hashes) -> Self {
        let (requests, told) = mpsc::channel(64);
        let driver = DriverHandle::new(requests, Feed::new(8));
        let (feed, (asks, asked)) = (driver.feed().clone(), mpsc::unbounded_channel());
        tokio::spawn(
            Carrier::beside_swaps(Arc::new(node), members.clone(), driver, swaps).run(asked),
        );
        Self { asks, told, channels: None, feed }
    }

    async fn next_alert(&mut self) -> String {
        let drain = async { while self.told.recv().await.is_some() {} };
        let mut page = tokio::select! {
            page = self.feed.follow(0, 1) => page,
            () = drain => panic!("the carrier has ended"),
        };
        match page.entries.remove(0).1.what {
            FeedEvent::Agent { kind: FUNDS_AT_RISK, text } => text,
            other => panic!("{other:?}"),
        }
    }

    fn ask(&self, request: HtlcRequest) {
        self.asks.send(request).unwrap();
    }

    /// The next fact; channels on the way are kept.
    async fn fact(&mut self) -> HtlcFact {
        loop {
            match self.told.recv().await {
                Some(Request::Input(Input::Htlc(fact))) => return fact,
                Some(Request::Input(Input::Channels { height, ends })) => {
                    self.channels = Some((height, ends));
                }
                _ => panic!("the carrier only hands over facts"),
            }
        }
    }

    async fn channels(&mut self) -> (Height, Vec<ChannelEnd>) {
        match self.told.recv().await {
            Some(Request::Input(Input::Channels { height, ends })) => (height, ends),
            _ => panic!("channels come first"),
        }
    }
}

struct Pair {
    nodes: Vec<ModelNode>,
    members: Members,
    payer: Core,
    payee: Core,
}

const PAYER: NodeId = NodeId([1; 32]);
const PAYEE: NodeId = NodeId([2; 32]);

fn pair() -> Pair {
    let (a, b) = (LightningKey([2; 33]), LightningKey([3; 33]));
    let mut model = Lightning::new(Height(100));
    let half = Msat(50_000_000);
    model.open(CHANNEL, [(a, half), (b, half)], Msat(1_000));
    let nodes = ModelNode::all(model);
    let members = Members::from_iter([(PAYER, a), (PAYEE, b)]);
    let payer = Core::beside(nodes[0].clone(), &members);
    let payee = Core::beside(nodes[1].clone(), &members);
    Pair { nodes, members, payer, payee }
}

fn secret() -> Secret {
    Secret::new([9; 32])
}

fn hold() -> HtlcRequest {
    let hash = secret().lock_hash();
    HtlcRequest::Hold { key: KEY, channel: CHANNEL, hash, amount_msat: AMOUNT, expiry: EXPIRY }
}

fn pay(payment_secret: PaymentSecret) -> HtlcRequest {
    HtlcRequest::Pay {
        key: KEY,
        channel: CHANNEL,
        peer: PAYEE,
        hash: secret().lock_hash(),
        amount_msat: AMOUNT,
        expiry: EXPIRY,
        payment_secret,
    }
}

async fn ready(payee: &mut Core) -> PaymentSecret {
    payee.ask(hold());
    match payee.fact().await {
        HtlcFact::Ready { payment_secret, .. } => payment_secret,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_leg_is_held_claimed_and_seen_in_both_balances() {
    let Pair { mut payer, mut payee, .. } = pair();
    let (height, ends) = payer.channels().await;
    assert_eq!((height, ends[0].peer, ends[0].local_msat), (Height(100), PAYEE, Msat(50_000_000)));
    let payment_secret = ready(&mut payee).await;
    payer.ask(pay(payment_secret));
    let held = HtlcFact::Held { key: KEY, channel: CHANNEL, amount_msat: AMOUNT, expiry: EXPIRY };
    assert_eq!(payee.fact().await, held);
    payee.ask(HtlcRequest::Claim { key: KEY, secret: secret() });
    assert_eq!(payee.fact().await, HtlcFact::Claimed { key: KEY });
    assert_eq!(payer.fact().await, HtlcFact::Paid { key: KEY, secret: secret() });
    // Read after the fact, so the core never sees the amount both paid and still there.
    let (_, ends) = payer.channels().await;
    assert_eq!(ends[0].local_msat, Msat(49_000_000));
}

#[tokio::test(start_paused = true)]
async fn what_is_given_back_returns_to_its_payer() {
    let Pair { mut payer, mut payee, .. } = pair();
    let payment_secret = ready(&mut payee).await;
    payer.ask(pay(payment_secret));
    assert!(matches!(payee.fact().await, HtlcFact::Held { .. }));
    payee.ask(HtlcRequest::GiveBack { key: KEY, hash: secret().lock_hash() });
    assert_eq!(payee.fact().await, HtlcFact::GivenBack { key: KEY });
    assert_eq!(payer.fact().await, HtlcFact::Returned { key: KEY });
}

#[tokio::test(start_paused = true)]
async fn a_leg_that_no_node_lists_is_told_with_the_height_and_never_as_returned() {
    let Pair { nodes, mut payer, .. } = pair();
    let hash = secret().lock_hash();
    payer.ask(HtlcRequest::Watch { key: KEY, hash, side: LegSide::Outgoing });
    assert_eq!(payer.fact().await, HtlcFact::Unlisted { key: KEY, height: Height(100) });
    nodes[0].with(|model| (0..3).for_each(|_| model.mine()));
    assert_eq!(payer.fact().await, HtlcFact::Unlisted { key: KEY, height: Height(103) });
}

#[tokio::test(start_paused = true)]
async fn a_claim_waits_for_a_node_that_is_down() {
    let Pair { nodes, payer, mut payee, .. } = pair();
    let payment_secret = ready(&mut payee).await;
    payer.ask(pay(payment_secret));
    assert!(matches!(payee.fact().await, HtlcFact::Held { .. }));
    let key = LightningKey([3; 33]);
    nodes[1].with(|model| model.set_down(key, true));
    payee.ask(HtlcRequest::Claim { key: KEY, secret: secret() });
    tokio::time::sleep(Duration::from_secs(30)).await;
    let state = nodes[1].with(|model| model.state(key, secret().lock_hash()));
    assert!(matches!(state.incoming, Incoming::Held { .. }), "{state:?}");
    nodes[1].with(|model| model.set_down(key, false));
    assert_eq!(payee.fact().await, HtlcFact::Claimed { key: KEY });
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_lightning_key_is_paid_nothing() {
    let Pair { nodes, members, mut payee, .. } = pair();
    let payment_secret = ready(&mut payee).await;
    let stranger = Members::from_iter([(PAYER, members.key(&PAYER).unwrap())]);
    let mut payer = Core::beside(nodes[0].clone(), &stranger);
    payer.ask(pay(payment_secret));
    assert_eq!(payer.fact().await, HtlcFact::Returned { key: KEY });
}

#[tokio::test(start_paused = true)]
async fn legs_that_the_node_has_open_are_told_before_its_channels() {
    let Pair { nodes, members, payer, mut payee } = pair();
    let payment_secret = ready(&mut payee).await;
    payer.ask(pay(payment_secret));
    assert!(matches!(payee.fact().await, HtlcFact::Held { .. }));
    // An agent with an empty directory.
    let mut anew = Core::beside(nodes[1].clone(), &members);
    let Some(Request::Input(Input::Legs { height, found })) = anew.told.recv().await else {
        panic!("legs come first");
    };
    assert_eq!((height, found.len()), (Height(100), 1));
    assert_eq!((found[0].cycle, found[0].held), (Some(KEY.transfer), true));
    let (height, _) = anew.channels().await;
    assert_eq!(height, Height(100));
}

#[tokio::test(start_paused = true)]
async fn balances_wait_for_an_open_htlc_but_not_for_ever() {
    let Pair { payer, mut payee, .. } = pair();
    payee.channels().await;
    payer.ask(pay(ready(&mut payee).await));
    assert!(matches!(payee.fact().await, HtlcFact::Held { .. }));
    let held = Instant::now();
    payee.channels().await;
    assert!((SETTLED_MAX..CHANNELS_EVERY).contains(&held.elapsed()), "{:?}", held.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_payment_of_a_swap_is_neither_counted_nor_given_back_for_a_cycle() {
    let Pair { nodes, members, .. } = pair();
    let (hash, channel, amount_msat, expiry) = (secret().lock_hash(), CHANNEL, AMOUNT, EXPIRY);
    let swap = debal_htlc::Hold { hash, channel, amount_msat, expiry };
    let payment_secret = nodes[1].hold(swap).await.unwrap();
    let peer = members.key(&PAYEE).unwrap();
    let paid = debal_htlc::PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
    nodes[0].pay_peer_for(debal_swap::LABEL, paid).await.unwrap();
    let mut buyer = Core::swapping(nodes[1].clone(), &members, Hashes::from_iter([hash]));
    let watch = HtlcRequest::Watch { key: KEY, hash, side: LegSide::Incoming };
    buyer.ask(watch);
    for request in [hold(), HtlcRequest::GiveBack { key: KEY, hash }] {
        buyer.ask(request);
        assert_eq!(buyer.fact().await, HtlcFact::GivenBack { key: KEY });
    }
    assert!(matches!(nodes[1].state(hash).await.unwrap().incoming, Incoming::Held { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_second_cycle_under_a_held_hash_neither_reads_nor_cancels_the_first() {
    let Pair { nodes, payer, mut payee, .. } = pair();
    payer.ask(pay(ready(&mut payee).await));
    assert!(matches!(payee.fact().await, HtlcFact::Held { .. }));
    let (key, hash) =
        (LockKey { transfer: TransferId(Digest([4; 32])), hop: 0 }, secret().lock_hash());
    let small =
        HtlcRequest::Hold { key, channel: CHANNEL, hash, amount_msat: Msat(1), expiry: EXPIRY };
    payee.ask(small);
    payee.ask(HtlcRequest::GiveBack { key, hash });
    assert_eq!(payee.fact().await, HtlcFact::GivenBack { key });
    tokio::time::sleep(LOOK_EVERY * 2).await;
    assert!(matches!(nodes[1].incoming(hash).await, Ok(Incoming::Held { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_claim_of_an_invoice_that_the_node_has_deleted_reports_the_loss() {
    let Pair { mut payee, .. } = pair();
    payee.ask(HtlcRequest::Claim { key: KEY, secret: secret() });
    assert_eq!(payee.fact().await, HtlcFact::GivenBack { key: KEY });
}

#[tokio::test(start_paused = true)]
async fn channels_are_unusable_while_the_node_is_behind_the_chain() {
    let Pair { nodes, members, .. } = pair();
    let node = FaultyNode::new(&nodes[0]);
    node.set(|faults| faults.behind = true);
    let mut core = Core::swapping(node.clone(), &members, Hashes::default());
    let told = tokio::time::timeout(Duration::from_secs(60), core.channels()).await;
    assert!(told.is_err(), "a stale height was reported");
    for behind in [false, true, false] {
        node.set(|faults| faults.behind = behind);
        assert_eq!(core.channels().await.1[0].usable, !behind);
    }
}

#[tokio::test(start_paused = true)]
async fn the_operator_is_alerted_to_a_closing_channel_and_to_a_deleted_payment() {
    let Pair { nodes, members, .. } = pair();
    let faulty = [0, 1].map(|node| FaultyNode::new(&nodes[node]));
    let [mut payer, mut payee] =
        faulty.clone().map(|node| Core::swapping(node, &members, Hashes::default()));
    payer.ask(pay(ready(&mut payee).await));
    assert!(matches!(payee.fact().await, HtlcFact::Held { .. }));
    faulty[1].set(|faults| faults.closing = true);
    assert!(payee.next_alert().await.contains("Do not restart the node"));
    faulty[0].set(|faults| faults.payments_deleted = true);
    assert!(payer.next_alert().await.contains("was deleted from the node"));
}
