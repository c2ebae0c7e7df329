//! One leg: its requests in their order, and its state until it has ended.

use super::invoice::{HashReservation, OwnInvoice};
use super::lost::is_lost;
use super::{AGAIN_AFTER, Carrier, LOOK_EVERY};
use debal_htlc::{Error, Hold, Incoming, Outgoing, PayPeer};
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::{HtlcFact, HtlcRequest, LegSide};
use debal_protocol::{LockHash, Secret};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};
use tokio::time::Instant;

fn hash_of(request: &HtlcRequest) -> LockHash {
    match request {
        HtlcRequest::Hold { hash, .. }
        | HtlcRequest::Pay { hash, .. }
        | HtlcRequest::GiveBack { hash, .. }
        | HtlcRequest::Watch { hash, .. } => *hash,
        HtlcRequest::Claim { secret, .. } => secret.lock_hash(),
    }
}

const fn side_of(request: &HtlcRequest) -> LegSide {
    match request {
        HtlcRequest::Pay { .. } => LegSide::Outgoing,
        HtlcRequest::Watch { side, .. } => *side,
        _ => LegSide::Incoming,
    }
}

/// What became of a request.
enum Carried {
    /// The node has it; the leg's state tells the rest.
    Done,
    /// The node gave no answer that settles it.
    Again,
    /// It came to this.
    Fact(HtlcFact),
}

pub(super) struct Leg {
    carrier: Arc<Carrier>,
    key: LockKey,
    hash: LockHash,
    side: LegSide,
    /// The incoming leg's invoice, once it is known to be ours.
    invoice: Option<OwnInvoice>,
    /// The node refused to create the invoice because its hash is in use.
    hash_used: bool,
    /// The node has listed the outgoing leg's payment.
    listed: bool,
    /// When to check next whether the node has lost the outgoing leg.
    next_loss_check: Instant,
    /// The operator was alerted about this leg.
    alerted: bool,
    /// What the core was told last, so that it is not told again.
    told: Option<HtlcFact>,
    /// The core wants to know that the leg it pays is on its way, too.
    asked: bool,
    /// The newest refusal that was logged.
    logged: Option<Error>,
}

impl Leg {
    pub(super) fn new(carrier: Arc<Carrier>, first: &HtlcRequest) -> Self {
        let (key, hash, side) = (first.key(), hash_of(first), side_of(first));
        let (invoice, hash_used, listed, alerted, told, asked, logged) = Default::default();
        let next_loss_check = Instant::now() + LOOK_EVERY;
        Self {
            carrier,
            key,
            hash,
            side,
            invoice,
            hash_used,
            listed,
            next_loss_check,
            alerted,
            told,
            asked,
            logged,
        }
    }

    pub(super) async fn run(
        mut self,
        first: HtlcRequest,
        mut asked: mpsc::UnboundedReceiver<HtlcRequest>,
    ) {
        let _reservation = HashReservation::new(&self.carrier.swaps, self.hash);
        let mut changes = self.carrier.changes.subscribe();
        let mut open = VecDeque::from([first]);
        loop {
            while let Some(request) = open.front() {
                match self.carry(request).await {
                    Carried::Again => break,
                    Carried::Done => {}
                    Carried::Fact(fact) => {
                        if !self.tell(fact).await {
                            return;
                        }
                    }
                }
                open.pop_front();
            }
            if !self.look().await {
                return;
            }
            if open.is_empty() && self.told.as_ref().is_some_and(ends) {
                // Whatever was asked before the queue closed is still answered.
                asked.close();
                match asked.recv().await {
                    Some(request) => open.push_back(request),
                    None => return,
                }
                continue;
            }
            let pause = if open.is_empty() { LOOK_EVERY } else { AGAIN_AFTER };
            tokio::select! {
                request = asked.recv(), if !asked.is_closed() => match request {
                    Some(request) if open.contains(&request) => {}
                    Some(request) => open.push_back(request),
                    None => return,
                },
                () = changed(&mut changes, self.hash) => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    async fn carry(&mut self, request: &HtlcRequest) -> Carried {
        let node = Arc::clone(&self.carrier.node);
        let key = self.key;
        let outcome = match request.clone() {
            HtlcRequest::Watch { .. } => {
                // The core has forgotten what it was told.
                (self.told, self.asked) = (None, true);
                return Carried::Done;
            }
            HtlcRequest::Hold { channel, hash, amount_msat, expiry, .. } => {
                let hold = Hold { hash, channel, amount_msat, expiry };
                self.hold(hold).await.map_err(|error| (error, Carried::Done))
            }
            HtlcRequest::Pay {
                channel, peer, hash, amount_msat, expiry, payment_secret, ..
            } => {
                let Some(peer) = self.carrier.members.key(&peer) else {
                    return Carried::Fact(HtlcFact::Returned { key });
                };
                let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
                let sent = node.pay_peer_for(key.transfer, pay).await;
                sent.map(|()| Carried::Done).map_err(|error| {
                    let carried = if certainly_not_sent(&error) {
                        Carried::Fact(HtlcFact::Returned { key })
                    } else {
                        Carried::Done
                    };
                    (error, carried)
                })
            }
            HtlcRequest::Claim { secret, .. } => {
                self.claim(&secret).await.map_err(|error| (error, Carried::Again))
            }
            HtlcRequest::GiveBack { .. } => {
                self.fail_back().await.map_err(|error| (error, Carried::Again))
            }
        };
        outcome.unwrap_or_else(|(error, carried)| {
            self.log(&error);
            carried
        })
    }

    async fn hold(&mut self, hold: Hold) -> debal_htlc::Result<Carried> {
        let key = self.key;
        match OwnInvoice::create(&self.carrier, key.transfer, hold).await {
            Ok((invoice, payment_secret)) => {
                self.invoice = Some(invoice);
                Ok(Carried::Fact(HtlcFact::Ready { key, payment_secret }))
            }
            Err(error @ Error::HashUsed(_)) => {
                self.log(&error);
                self.hash_used = true;
                Ok(match self.invoice().await? {
                    Some(_) => Carried::Done,
                    // No leg will ever be accepted; the other owner's invoice stays untouched.
                    None => Carried::Fact(HtlcFact::GivenBack { key }),
                })
            }
            Err(error) => Err(error),
        }
    }

    /// Settles first and reads only afterwards: the payer can make the invoice unreadable.
    async fn claim(&mut self, secret: &Secret) -> debal_htlc::Result<Carried> {
        let gone = Carried::Fact(HtlcFact::GivenBack { key: self.key });
        match self.carrier.node.claim(secret).await {
            Ok(()) => {
                self.invoice = Some(OwnInvoice::settled(&self.carrier, self.hash));
                Ok(Carried::Done)
            }
            Err(Error::GivenBack(_)) => Ok(gone),
            // The core claims only a leg that had an invoice, and nodes delete only failed ones.
            Err(error @ Error::NotHeld(_)) => match self.carrier.node.incoming(self.hash).await? {
                Incoming::Unknown => Ok(gone),
                _ => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    async fn fail_back(&mut self) -> debal_htlc::Result<Carried> {
        let key = self.key;
        let cancelled = match self.invoice().await? {
            Some(invoice) => invoice.cancel().await,
            None => Ok(()),
        };
        match cancelled {
            Ok(()) => Ok(Carried::Fact(HtlcFact::GivenBack { key })),
            Err(Error::Claimed(_)) => Ok(Carried::Fact(HtlcFact::Claimed { key })),
            Err(error) => Err(error),
        }
    }

    async fn invoice(&mut self) -> debal_htlc::Result<Option<OwnInvoice>> {
        if self.invoice.is_none() {
            self.invoice =
                OwnInvoice::find(&self.carrier, self.key, self.hash, self.hash_used).await?;
        }
        Ok(self.invoice.clone())
    }

    /// Tells the core how the leg stands, if that is news; `false` when there is no core any more.
    async fn look(&mut self) -> bool {
        let state = self.state().await;
        if let Ok(Some(fact)) = &state {
            self.alert_if_at_risk(fact);
        }
        match state {
            // Only an answer: what is on its way has not changed.
            Ok(Some(HtlcFact::InFlight { .. })) if !self.asked => true,
            Ok(fact) => {
                self.asked = false;
                match fact.filter(|fact| self.told.as_ref() != Some(fact)) {
                    Some(fact) => self.tell(fact).await,
                    None => true,
                }
            }
            Err(error) => {
                self.log(&error);
                true
            }
        }
    }

    /// Risks that the agent cannot remove, but the operator can avoid or investigate.
    fn alert_if_at_risk(&mut self, fact: &HtlcFact) {
        let cycle = self.key.transfer.short();
        let text = match fact {
            HtlcFact::InFlight { .. } => return self.listed = true,
            HtlcFact::Unlisted { .. } if self.listed => format!(
                "The payment of open cycle {cycle} was deleted from the node. If it had succeeded, \
                 its amount is lost. Do not delete payments while `debal status` lists open legs"
            ),
            HtlcFact::Held { channel, .. } if self.carrier.is_closed(*channel) => format!(
                "Channel {channel} is closing with an HTLC of cycle {cycle} pending. Do not restart \
                 the node until `debal status` lists no open leg: Core Lightning would fail it back"
            ),
            _ => return,
        };
        if !std::mem::replace(&mut self.alerted, true) {
            self.carrier.driver.alert(text);
        }
    }

    async fn tell(&mut self, fact: HtlcFact) -> bool {
        // Readiness is an answer, not a state: it is given as often as it is asked for.
        if !matches!(fact, HtlcFact::Ready { .. }) {
            self.told = Some(fact.clone());
        }
        self.carrier.hand(fact).await
    }

    async fn state(&mut self) -> debal_htlc::Result<Option<HtlcFact>> {
        let (node, key) = (Arc::clone(&self.carrier.node), self.key);
        if self.side == LegSide::Incoming {
            let Some(invoice) = self.invoice().await? else { return Ok(None) };
            return Ok(match invoice.state().await? {
                Incoming::Unknown | Incoming::Waiting => None,
                Incoming::Held { channel, amount_msat, expiry } => {
                    Some(HtlcFact::Held { key, channel, amount_msat, expiry })
                }
                Incoming::Claimed => Some(HtlcFact::Claimed { key }),
                Incoming::GivenBack => Some(HtlcFact::GivenBack { key }),
            });
        }
        let mut outgoing = node.outgoing(self.hash).await?;
        let mut height = None;
        if outgoing == Outgoing::Unknown {
            // The height counts only if the node was asked for the leg after it.
            height = Some(node.info().await?.height);
            outgoing = node.outgoing(self.hash).await?;
        } else if outgoing == Outgoing::InFlight && self.check_for_loss().await {
            // The HTLC may be missing because it was resolved after the first query.
            outgoing = node.outgoing(self.hash).await?;
            if outgoing == Outgoing::InFlight {
                let cycle = key.transfer;
                tracing::warn!(%cycle, "closing a leg whose expired HTLC the node never sent");
                return Ok(Some(HtlcFact::Returned { key }));
            }
        }
        Ok(match outgoing {
            Outgoing::Unknown => height.map(|height| HtlcFact::Unlisted { key, height }),
            Outgoing::InFlight => Some(HtlcFact::InFlight { key }),
            Outgoing::Paid { secret } => Some(HtlcFact::Paid { key, secret }),
            Outgoing::Failed { .. } => Some(HtlcFact::Returned { key }),
        })
    }

    /// Whether the node has lost the outgoing leg. A failed query is repeated with the next check.
    async fn check_for_loss(&mut self) -> bool {
        if Instant::now() < self.next_loss_check {
            return false;
        }
        self.next_loss_check = Instant::now() + LOOK_EVERY;
        let Ok(legs) = self.carrier.driver.look(|node, now| node.status(now).legs).await else {
            return false;
        };
        let channels = self.carrier.node.channels().await;
        channels.is_ok_and(|channels| is_lost(self.key, &legs, &channels))
    }

    fn log(&mut self, error: &Error) {
        if self.logged.as_ref() != Some(error) {
            let (cycle, hop) = (self.key.transfer, self.key.hop);
            tracing::warn!(%cycle, hop, side = ?self.side, %error, "leg");
            self.logged = Some(error.clone());
        }
    }
}

/// Whether the leg can change no more.
const fn ends(fact: &HtlcFact) -> bool {
    matches!(
        fact,
        HtlcFact::Paid { .. }
            | HtlcFact::Returned { .. }
            | HtlcFact::Claimed { .. }
            | HtlcFact::GivenBack { .. }
    )
}

/// Whether the node has certainly sent nothing, and never will.
const fn certainly_not_sent(error: &Error) -> bool {
    matches!(
        error,
        Error::NotSent(_)
            | Error::Unavailable(_)
            | Error::Forbidden { .. }
            | Error::UnknownChannel(_)
    )
}

/// Returns when something may have changed under `hash`.
async fn changed(changes: &mut broadcast::Receiver<Option<LockHash>>, hash: LockHash) {
    loop {
        match changes.recv().await {
            Ok(Some(other)) if other != hash => {}
            Ok(_) | Err(RecvError::Lagged(_)) => return,
            // The pauses between two looks remain.
            Err(RecvError::Closed) => return std::future::pending().await,
        }
    }
}
