//! One leg: its requests in their order, and its state until it has ended.

use super::{AGAIN_AFTER, Carrier, LOOK_EVERY};
use debal_htlc::{Error, Hold, Incoming, Outgoing, PayPeer};
use debal_protocol::LockHash;
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::{HtlcFact, HtlcRequest, LegSide};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};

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
        Self { carrier, key, hash, side, told: None, asked: false, logged: None }
    }

    pub(super) async fn run(
        mut self,
        first: HtlcRequest,
        mut asked: mpsc::UnboundedReceiver<HtlcRequest>,
    ) {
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
        let (key, hash) = (self.key, self.hash);
        if self.belongs_to_swap() {
            return Carried::Fact(HtlcFact::GivenBack { key });
        }
        let outcome = match request.clone() {
            HtlcRequest::Watch { .. } => {
                // The core has forgotten what it was told.
                (self.told, self.asked) = (None, true);
                return Carried::Done;
            }
            HtlcRequest::Hold { channel, hash, amount_msat, expiry, .. } => {
                let hold = Hold { hash, channel, amount_msat, expiry };
                match node.hold_for(key.transfer, hold).await {
                    Ok(payment_secret) => {
                        return Carried::Fact(HtlcFact::Ready { key, payment_secret });
                    }
                    Err(error) => Err((error, Carried::Done)),
                }
            }
            HtlcRequest::Pay {
                channel, peer, hash, amount_msat, expiry, payment_secret, ..
            } => {
                let Some(peer) = self.carrier.members.key(&peer) else {
                    return Carried::Fact(HtlcFact::Returned { key });
                };
                let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
                node.pay_peer_for(key.transfer, pay).await.map_err(|error| {
                    let carried = if certainly_not_sent(&error) {
                        Carried::Fact(HtlcFact::Returned { key })
                    } else {
                        Carried::Done
                    };
                    (error, carried)
                })
            }
            HtlcRequest::Claim { secret, .. } => node.claim(&secret).await.map_err(|error| {
                let gone = matches!(error, Error::GivenBack(_));
                let carried = if gone { Carried::Done } else { Carried::Again };
                (error, carried)
            }),
            HtlcRequest::GiveBack { .. } => match node.give_back(hash).await {
                Ok(()) => return Carried::Fact(HtlcFact::GivenBack { key }),
                Err(Error::Claimed(_)) => return Carried::Fact(HtlcFact::Claimed { key }),
                Err(error) => Err((error, Carried::Again)),
            },
        };
        match outcome {
            Ok(()) => Carried::Done,
            Err((error, carried)) => {
                self.log(&error);
                carried
            }
        }
    }

    /// Tells the core how the leg stands, if that is news; `false` when there is no core any more.
    async fn look(&mut self) -> bool {
        match self.state().await {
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

    async fn tell(&mut self, fact: HtlcFact) -> bool {
        // Readiness is an answer, not a state: it is given as often as it is asked for.
        if !matches!(fact, HtlcFact::Ready { .. }) {
            self.told = Some(fact.clone());
        }
        self.carrier.hand(fact).await
    }

    async fn state(&self) -> debal_htlc::Result<Option<HtlcFact>> {
        let (node, key) = (&self.carrier.node, self.key);
        if self.belongs_to_swap() {
            return Ok(None);
        }
        if self.side == LegSide::Incoming {
            return Ok(match node.state(self.hash).await?.incoming {
                Incoming::Unknown | Incoming::Waiting => None,
                Incoming::Held { channel, amount_msat, expiry } => {
                    Some(HtlcFact::Held { key, channel, amount_msat, expiry })
                }
                Incoming::Claimed => Some(HtlcFact::Claimed { key }),
                Incoming::GivenBack => Some(HtlcFact::GivenBack { key }),
            });
        }
        let mut outgoing = node.state(self.hash).await?.outgoing;
        let mut height = None;
        if outgoing == Outgoing::Unknown {
            // The height counts only if the node was asked for the leg after it.
            height = Some(node.info().await?.height);
            outgoing = node.state(self.hash).await?.outgoing;
        }
        Ok(match outgoing {
            Outgoing::Unknown => height.map(|height| HtlcFact::Unlisted { key, height }),
            Outgoing::InFlight => Some(HtlcFact::InFlight { key }),
            Outgoing::Paid { secret } => Some(HtlcFact::Paid { key, secret }),
            Outgoing::Failed { .. } => Some(HtlcFact::Returned { key }),
        })
    }

    fn belongs_to_swap(&self) -> bool {
        self.side == LegSide::Incoming && self.carrier.swaps.contains(self.hash)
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
