//! The checks, one function a rule.
//!
//! Each uses hashes of its own and leaves no leg open, so that they can run in any order.

use super::{Lab, key, shared};
use crate::{Error, Hold, HtlcNode, Incoming, LegState, Outgoing, PayPeer};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, LockHash, Msat, Secret};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// What each check moves: below the smallest channel, and not a whole satoshi.
const AMOUNT: Msat = Msat(20_000_001);
/// Blocks a leg may be held.
const BLOCKS: u32 = 80;
/// Longest wait for a node to do its part.
const LIMIT: Duration = Duration::from_secs(60);
/// Pause between two questions.
const PAUSE: Duration = Duration::from_millis(50);

/// `Ok(false)`: the lab cannot do what the check needs.
type Outcome = Result<bool, String>;

/// One rule.
pub(super) struct Check {
    pub(super) name: &'static str,
    pub(super) run: for<'a> fn(&'a dyn Lab) -> BoxFuture<'a, Outcome>,
}

macro_rules! checks {
    ($($name:literal: $run:ident,)*) => {
        pub(super) const ALL: &[Check] =
            &[$(Check { name: $name, run: |lab| $run(lab).boxed() },)*];
    };
}

checks! {
    "a claimed leg moves exactly its amount, for no fee": claimed,
    "a leg given back leaves every balance as it was": given_back,
    "only the right channel, amount and expiry are held": unfitting,
    "nothing is paid twice under one hash": twice,
    "claim and give back can be repeated, and never undo each other": repeated,
    "a leg refused in advance is not held": refused,
    "a ring of two pays and is paid under one hash": ring,
    "a held leg outlives its payee's restart": payee_restarts,
    "a payer finds its leg after a restart": payer_restarts,
    "changes are told": changes,
    "a leg that nobody claims comes back before it expires": forgotten,
}

/// A leg from node 0 to node 1, or the other way.
struct Leg {
    payer: Arc<dyn HtlcNode>,
    payee: Arc<dyn HtlcNode>,
    secret: Secret,
    hold: Hold,
}

/// A secret that no earlier run against the same nodes has used.
fn fresh() -> Secret {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let nanos = now.map_or(0, |since| since.as_nanos());
    let mut bytes = [0; 32];
    let parts =
        nanos.to_be_bytes().into_iter().chain(COUNT.fetch_add(1, Ordering::Relaxed).to_be_bytes());
    bytes.iter_mut().zip(parts).for_each(|(byte, part)| *byte = part);
    Secret::new(bytes)
}

impl Leg {
    /// Prepared by the payee, not paid.
    async fn new(
        lab: &dyn Lab,
        payer: usize,
        channel: usize,
        secret: Secret,
    ) -> Result<Self, String> {
        let pairs = shared(lab).await?;
        let channel = pairs.get(channel).map(|[end, _]| end.channel).ok_or("no such channel")?;
        let [first, second] = lab.nodes();
        let (payer, payee) = if payer == 0 { (first, second) } else { (second, first) };
        let height = payee.info().await.map_err(text)?.height;
        let (hash, expiry) = (secret.lock_hash(), height.plus(BLOCKS));
        let hold = Hold { hash, channel, amount_msat: AMOUNT, expiry };
        Ok(Self { payer, payee, secret, hold })
    }

    async fn pay(&self) -> Result<(), String> {
        self.pay_as(self.hold).await?.map_err(text)
    }

    /// Pays what `hold` says, with the payment secret of the true leg.
    async fn pay_as(&self, hold: Hold) -> Result<crate::Result<()>, String> {
        let payment_secret = self.payee.hold(self.hold).await.map_err(text)?;
        let Hold { hash, channel, amount_msat, expiry } = hold;
        let peer = key(&self.payee).await?;
        let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
        Ok(self.payer.pay_peer(pay).await)
    }

    async fn held(&self) -> Result<(), String> {
        self.until("held", |payee, _| matches!(payee.incoming, Incoming::Held { .. })).await?;
        let state = self.payee.state(self.hold.hash).await.map_err(text)?.incoming;
        let Incoming::Held { channel, amount_msat, expiry } = state else {
            return Err(format!("held, then {state:?}"));
        };
        let right = (channel, amount_msat) == (self.hold.channel, self.hold.amount_msat)
            && expiry >= self.hold.expiry;
        right.then_some(()).ok_or_else(|| format!("held {state:?} for {:?}", self.hold))
    }

    async fn paid(&self) -> Result<(), String> {
        let secret = self.secret.clone();
        let paid = Outgoing::Paid { secret };
        self.until("paid", move |payee, payer| {
            payee.incoming == Incoming::Claimed && payer.outgoing == paid
        })
        .await
    }

    async fn failed(&self) -> Result<(), String> {
        self.until("back", |_, payer| matches!(payer.outgoing, Outgoing::Failed { .. })).await
    }

    async fn until(
        &self,
        what: &str,
        reached: impl Fn(&LegState, &LegState) -> bool,
    ) -> Result<(), String> {
        let started = std::time::Instant::now();
        loop {
            let payee = self.payee.state(self.hold.hash).await.map_err(text)?;
            let payer = self.payer.state(self.hold.hash).await.map_err(text)?;
            if reached(&payee, &payer) {
                return Ok(());
            }
            if started.elapsed() > LIMIT {
                return Err(format!("never {what}: payee {payee:?}, payer {payer:?}"));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn text(error: Error) -> String {
    error.to_string()
}

/// What node 0 owns in each common channel, once no HTLC is open in any.
async fn balances(lab: &dyn Lab) -> Result<Vec<(ChannelId, Msat)>, String> {
    let started = std::time::Instant::now();
    loop {
        let pairs = shared(lab).await?;
        if pairs.iter().flatten().all(|end| end.open_htlcs == 0 && end.usable) {
            return Ok(pairs.iter().map(|[end, _]| (end.channel, end.local_msat)).collect());
        }
        if started.elapsed() > LIMIT {
            return Err("HTLCs stay open".to_owned());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Node 0's first channel lost `expected` and nothing else changed; a node that tells satoshi is
/// taken at its word to the satoshi.
fn moved(
    before: &[(ChannelId, Msat)],
    after: &[(ChannelId, Msat)],
    expected: Msat,
) -> Result<(), String> {
    let lost =
        before.iter().zip(after).map(|((_, was), (_, is))| i128::from(was.0) - i128::from(is.0));
    let lost: Vec<i128> = lost.collect();
    let wanted = |index: usize| if index == 0 { i128::from(expected.0) } else { 0 };
    let right = lost.iter().enumerate().all(|(index, lost)| (lost - wanted(index)).abs() < 1_000);
    right.then_some(()).ok_or_else(|| format!("node 0 lost {lost:?} msat instead of {expected}"))
}

async fn claimed(lab: &dyn Lab) -> Outcome {
    let before = balances(lab).await?;
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    leg.pay().await?;
    leg.held().await?;
    leg.payee.claim(&leg.secret).await.map_err(text)?;
    leg.paid().await?;
    moved(&before, &balances(lab).await?, AMOUNT)?;
    Ok(true)
}

async fn given_back(lab: &dyn Lab) -> Outcome {
    let before = balances(lab).await?;
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    leg.pay().await?;
    leg.held().await?;
    leg.payee.give_back(leg.hold.hash).await.map_err(text)?;
    leg.failed().await?;
    moved(&before, &balances(lab).await?, Msat::ZERO)?;
    Ok(true)
}

async fn unfitting(lab: &dyn Lab) -> Outcome {
    let before = balances(lab).await?;
    let other = shared(lab).await?.get(1).map(|[end, _]| end.channel).ok_or("one channel")?;
    for wrong in 0..4 {
        let leg = Leg::new(lab, 0, 0, fresh()).await?;
        let hold = match wrong {
            0 => Hold { channel: other, ..leg.hold },
            1 => Hold { amount_msat: Msat(AMOUNT.0 + 1_000_000), ..leg.hold },
            2 => Hold { amount_msat: Msat(AMOUNT.0 - 1_000_000), ..leg.hold },
            _ => Hold { expiry: Height(leg.hold.expiry.0 - 40), ..leg.hold },
        };
        // A payer's node may refuse to send it at all.
        let sent = leg.pay_as(hold).await?.is_ok();
        if sent {
            arrived(&leg).await?;
        }
        let state = leg.payee.incoming(leg.hold.hash).await.map_err(text)?;
        if state != Incoming::Waiting {
            return Err(format!("{state:?} after {hold:?} for {:?}", leg.hold));
        }
        leg.payee.give_back(leg.hold.hash).await.map_err(text)?;
        if sent {
            leg.failed().await.map_err(|error| format!("{hold:?} for {:?}: {error}", leg.hold))?;
        }
    }
    moved(&before, &balances(lab).await?, Msat::ZERO)?;
    Ok(true)
}

/// Waits until the payee's node has rejected the HTLC, or has had time to accept it.
async fn arrived(leg: &Leg) -> Result<(), String> {
    let (started, mut polls_open) = (std::time::Instant::now(), 0);
    while polls_open < 10 {
        let outgoing = leg.payer.outgoing(leg.hold.hash).await.map_err(text)?;
        if matches!(outgoing, Outgoing::Failed { .. }) {
            break;
        }
        let channels = leg.payee.channels().await.map_err(text)?.channels;
        polls_open += u32::from(channels.iter().any(|channel| channel.open_htlcs > 0));
        if started.elapsed() > LIMIT {
            return Err(format!("{:?} neither arrives nor fails", leg.hold));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn twice(lab: &dyn Lab) -> Outcome {
    let before = balances(lab).await?;
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    leg.pay().await?;
    leg.held().await?;
    refused_again(&leg, "while held").await?;
    leg.payee.claim(&leg.secret).await.map_err(text)?;
    leg.paid().await?;
    refused_again(&leg, "once paid").await?;
    let lost = Leg::new(lab, 0, 0, fresh()).await?;
    lost.pay().await?;
    lost.held().await?;
    lost.payee.give_back(lost.hold.hash).await.map_err(text)?;
    lost.failed().await?;
    refused_again(&lost, "once given back").await?;
    moved(&before, &balances(lab).await?, AMOUNT)?;
    Ok(true)
}

async fn refused_again(leg: &Leg, when: &str) -> Result<(), String> {
    let (hash, peer) = (leg.hold.hash, key(&leg.payee).await?);
    let payment_secret = debal_protocol::htlc::PaymentSecret::new([1; 32]);
    let Hold { channel, amount_msat, expiry, .. } = leg.hold;
    let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
    match leg.payer.pay_peer(pay).await {
        Err(Error::HashUsed(_)) => Ok(()),
        other => Err(format!("paid again {when}: {other:?}")),
    }
}

async fn repeated(lab: &dyn Lab) -> Outcome {
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    leg.payee.hold(leg.hold).await.map_err(text)?;
    expect(leg.payee.claim(&leg.secret).await, |e| matches!(e, Error::NotHeld(_)), "claim first")?;
    leg.pay().await?;
    leg.held().await?;
    leg.payee.claim(&leg.secret).await.map_err(text)?;
    leg.payee.claim(&leg.secret).await.map_err(text)?;
    let hash = leg.hold.hash;
    expect(leg.payee.give_back(hash).await, |e| matches!(e, Error::Claimed(_)), "back once ours")?;
    leg.paid().await?;
    let lost = Leg::new(lab, 0, 0, fresh()).await?;
    lost.pay().await?;
    lost.held().await?;
    lost.payee.give_back(lost.hold.hash).await.map_err(text)?;
    lost.payee.give_back(lost.hold.hash).await.map_err(text)?;
    expect(
        lost.payee.claim(&lost.secret).await,
        |e| matches!(e, Error::GivenBack(_)),
        "late claim",
    )?;
    lost.failed().await?;
    Ok(true)
}

fn expect(got: crate::Result<()>, wanted: fn(&Error) -> bool, what: &str) -> Result<(), String> {
    match got {
        Err(error) if wanted(&error) => Ok(()),
        other => Err(format!("{what}: {other:?}")),
    }
}

async fn refused(lab: &dyn Lab) -> Outcome {
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    let payment_secret = leg.payee.hold(leg.hold).await.map_err(text)?;
    leg.payee.give_back(leg.hold.hash).await.map_err(text)?;
    let Hold { hash, channel, amount_msat, expiry } = leg.hold;
    let peer = key(&leg.payee).await?;
    let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
    if leg.payer.pay_peer(pay).await.is_ok() {
        leg.failed().await?;
    }
    let state = leg.payee.state(hash).await.map_err(text)?.incoming;
    (state == Incoming::GivenBack).then_some(true).ok_or_else(|| format!("{state:?}"))
}

async fn ring(lab: &dyn Lab) -> Outcome {
    let before = balances(lab).await?;
    let secret = fresh();
    let out = Leg::new(lab, 0, 0, secret.clone()).await?;
    let home = Leg::new(lab, 1, 1, secret).await?;
    out.pay().await?;
    out.held().await?;
    home.pay().await?;
    home.held().await?;
    home.payee.claim(&home.secret).await.map_err(text)?;
    home.paid().await?;
    out.payee.claim(&out.secret).await.map_err(text)?;
    out.paid().await?;
    let after = balances(lab).await?;
    let total =
        |all: &[(ChannelId, Msat)]| all.iter().map(|(_, own)| i128::from(own.0)).sum::<i128>();
    if (total(&before) - total(&after)).abs() >= 2_000 || before == after {
        return Err(format!("{before:?} became {after:?}"));
    }
    Ok(true)
}

async fn payee_restarts(lab: &dyn Lab) -> Outcome {
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    leg.pay().await?;
    leg.held().await?;
    let restarted = lab.restart(1).await;
    let [_, payee] = lab.nodes();
    let leg = Leg { payee, ..leg };
    leg.held().await?;
    leg.payee.claim(&leg.secret).await.map_err(text)?;
    leg.paid().await?;
    Ok(restarted)
}

async fn payer_restarts(lab: &dyn Lab) -> Outcome {
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    leg.pay().await?;
    leg.held().await?;
    let restarted = lab.restart(0).await;
    let [payer, _] = lab.nodes();
    let leg = Leg { payer, ..leg };
    leg.until("in flight", |_, payer| payer.outgoing == Outgoing::InFlight).await?;
    refused_again(&leg, "after a restart").await?;
    leg.payee.claim(&leg.secret).await.map_err(text)?;
    leg.paid().await?;
    Ok(restarted)
}

async fn changes(lab: &dyn Lab) -> Outcome {
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    let (mut at_payee, mut at_payer) = (leg.payee.changes(), leg.payer.changes());
    leg.pay().await?;
    told(&mut at_payee, leg.hold.hash, "the payee that it is held").await?;
    leg.held().await?;
    leg.payee.claim(&leg.secret).await.map_err(text)?;
    told(&mut at_payer, leg.hold.hash, "the payer that it is paid").await?;
    leg.paid().await?;
    Ok(true)
}

async fn told(
    stream: &mut futures::stream::BoxStream<'static, LockHash>,
    hash: LockHash,
    what: &str,
) -> Result<(), String> {
    let heard = async {
        while let Some(next) = stream.next().await {
            if next == hash {
                return true;
            }
        }
        false
    };
    let heard = tokio::time::timeout(LIMIT, heard).await.unwrap_or(false);
    heard.then_some(()).ok_or_else(|| format!("nobody told {what}"))
}

async fn forgotten(lab: &dyn Lab) -> Outcome {
    let before = balances(lab).await?;
    let leg = Leg::new(lab, 0, 0, fresh()).await?;
    leg.pay().await?;
    leg.held().await?;
    let margin = leg.payee.info().await.map_err(text)?.gives_back_before;
    lab.mine(BLOCKS.saturating_sub(margin)).await;
    leg.failed().await?;
    moved(&before, &balances(lab).await?, Msat::ZERO)?;
    Ok(true)
}
