//! One swap as the journal keeps it, and as people see it.
//!
//! The order of fields and variants is the journal's format.

use crate::alert::{Alert, AlertCause};
use crate::contract::{Contract, Terms, Unlock};
use crate::keys::Nonce;
use debal_htlc::LightningKey;
use debal_protocol::htlc::{Height, PaymentSecret};
use debal_protocol::{Digest, Secret, TransferId};
use serde::{Deserialize, Serialize};

/// Marks a swap's payment in the node's books, where a leg has the id of its cycle.
pub const LABEL: TransferId = TransferId(Digest(*b"DEBAL swap: balance for coins..."));

/// Time for a sweep to confirm, taken off the time that a seller may be away.
pub(crate) const SWEEP_BLOCKS: u32 = 144;

/// This member's part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Gives coins and gets balance.
    Buyer,
    /// Gives balance and gets coins.
    Seller,
}

/// How a swap ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    /// Balance and coins have changed hands.
    Done,
    /// Nothing was paid; the coins are the buyer's.
    RolledBack,
    /// No coins were ever locked.
    Void,
    /// The peer has both the payment and the coins; the [`AlertCause`] says how.
    Lost,
}

/// Where the locked coins are to go.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Sweep {
    /// The outpoint, as the chain encodes it.
    pub(crate) coin: Vec<u8>,
    /// A script of our wallet.
    pub(crate) to: Vec<u8>,
    /// The block at which the spend became possible.
    pub(crate) since: Height,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// Seller: our key is out.
    Agreed,
    /// Seller: the buyer says that the coins are on their way.
    Confirming(PaymentSecret),
    /// Seller: the payment may have left. It is never handed over again.
    Paying(Sweep),
    /// Buyer: the funding may be published.
    Funded {
        preimage: Secret,
        payment_secret: PaymentSecret,
        released: Option<Secret>,
    },
    /// The coins are ours to take.
    Sweeping(Sweep, Unlock),
    Ended(Outcome, Height),
}

/// The fee of the last published spend, and the block at which it was first offered.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bid {
    pub(crate) fee_sat: u64,
    pub(crate) at: Height,
}

/// The scan result for the blocks before `next`: the output's location, if it has confirmed. It was
/// not spent.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) next: Height,
    pub(crate) coin: Option<(Vec<u8>, Height)>,
}

/// The part of a swap that records of the first format lack.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Set if the keys are derived from the seed.
    pub(crate) nonce: Option<Nonce>,
    /// The outpoint that was paid for, or that a recovery note names.
    pub(crate) coin: Option<Vec<u8>>,
    pub(crate) checkpoint: Option<Checkpoint>,
    /// Seller: the node has had the payment on record.
    pub(crate) listed: bool,
    /// Buyer: the preimage once the payment is claimed, for a seller that has lost it.
    pub(crate) claimed: Option<Secret>,
    pub(crate) bid: Option<Bid>,
    pub(crate) alert: Option<AlertCause>,
    pub(crate) acknowledged: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Swap {
    pub(crate) contract: Contract,
    pub(crate) peer: LightningKey,
    pub(crate) role: Role,
    /// Our private key in the contract.
    pub(crate) key: Secret,
    /// The buyer's own transaction.
    pub(crate) funding: Option<Vec<u8>>,
    /// What miners get at our expense. A buyer's includes the sweep that it pays in advance.
    pub(crate) fee_sat: u64,
    pub(crate) stage: Stage,
    /// The book stores it after the other fields.
    #[serde(skip)]
    pub(crate) progress: Progress,
}

impl Swap {
    pub(crate) const fn terms(&self) -> &Terms {
        &self.contract.terms
    }

    pub(crate) const fn outcome(&self) -> Option<Outcome> {
        match self.stage {
            Stage::Ended(outcome, _) => Some(outcome),
            _ => None,
        }
    }

    /// Whether it may still move the channel's balance.
    pub(crate) const fn holds_channel(&self) -> bool {
        !matches!(self.stage, Stage::Sweeping(..) | Stage::Ended(..))
    }

    /// Whether both are records of one swap.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (self.contract, self.peer, self.role, &self.key)
            == (other.contract, other.peer, other.role, &other.key)
    }

    pub(crate) fn at(&self, stage: Stage) -> Self {
        Self { stage, ..self.clone() }
    }

    pub(crate) fn with(&self, change: impl FnOnce(&mut Progress)) -> Self {
        let mut swap = self.clone();
        change(&mut swap.progress);
        swap
    }

    /// With this alert, which is raised anew unless it is the current one.
    pub(crate) fn alerting(&self, cause: AlertCause) -> Self {
        self.with(|progress| {
            progress.acknowledged &= progress.alert == Some(cause);
            progress.alert = Some(cause);
        })
    }

    pub(crate) fn lost(&self, cause: AlertCause, height: Height) -> Self {
        self.at(Stage::Ended(Outcome::Lost, height)).alerting(cause)
    }

    /// Whether it is a sale in which we have nothing at stake.
    pub(crate) const fn is_unpaid_sale(&self) -> bool {
        use Stage::{Agreed, Confirming, Ended};
        matches!(
            (self.role, &self.stage),
            (Role::Seller, Agreed | Confirming(_) | Ended(Outcome::RolledBack, _))
        )
    }
}

/// A swap without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Row {
    /// Payment hash.
    pub hash: String,
    /// Short channel id.
    pub channel: String,
    /// The other end.
    pub peer: LightningKey,
    /// This member's part.
    pub role: Role,
    /// What changes hands.
    pub amount_sat: u64,
    /// What miners get at this member's expense.
    pub fee_sat: u64,
    /// The block at which it was asked for.
    pub since: Height,
    /// Where it stands, for people.
    pub stage: String,
    /// How it ended, if it has.
    pub outcome: Option<Outcome>,
    /// A seller's agent that is away beyond this block can lose the amount.
    pub back_by: Option<Height>,
    /// From this block a buyer that has not been paid takes its coins back.
    pub refund_at: Option<Height>,
    /// Information or advice for the operator.
    pub alert: Option<String>,
}

impl From<&Swap> for Row {
    fn from(swap: &Swap) -> Self {
        let terms = swap.terms();
        let (stage, at_risk) = match swap.stage {
            Stage::Agreed => ("agreed", false),
            Stage::Confirming(_) | Stage::Funded { .. } => ("confirming", false),
            Stage::Paying(_) => ("paying", true),
            Stage::Sweeping(_, Unlock::Preimage(_)) => ("sweeping", true),
            Stage::Sweeping(..) => ("refunding", false),
            Stage::Ended(Outcome::Done, _) => ("done", false),
            Stage::Ended(Outcome::RolledBack, _) => ("rolled back", false),
            Stage::Ended(Outcome::Void, _) => ("void", false),
            Stage::Ended(Outcome::Lost, _) => ("lost", false),
        };
        Self {
            hash: terms.hash.to_string(),
            channel: terms.channel.to_string(),
            peer: swap.peer,
            role: swap.role,
            amount_sat: terms.amount_sat,
            fee_sat: swap.fee_sat,
            since: terms.since,
            stage: stage.to_owned(),
            outcome: swap.outcome(),
            back_by: at_risk.then(|| terms.timeout().minus(SWEEP_BLOCKS)),
            refund_at: matches!(swap.stage, Stage::Funded { .. }).then(|| terms.timeout()),
            alert: Alert::of(swap).map(|alert| alert.to_string()),
        }
    }
}
