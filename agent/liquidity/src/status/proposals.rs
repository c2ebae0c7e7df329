//! The rebalances and fee changes that the agent proposes.

use crate::{Method, Mode, Proposal, TargetSetting};
use debal_types::ChannelId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The answer of `debal approvals`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Proposals {
    /// The mode of circular payments and fee changes.
    pub mode: Mode,
    /// The proposals that await approval.
    pub approvals: Vec<Proposed>,
    /// The proposals that are approved, and have not begun.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub approved: Vec<Proposed>,
    /// The proposals that are only shown, because the mode does not allow them.
    pub would: Vec<Proposed>,
}

/// One proposal.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Proposed {
    /// The proposal's id in the approval queue.
    #[serde(default)]
    pub id: String,
    /// A human-readable description.
    pub what: String,
    /// The human-readable justification.
    #[serde(default)]
    pub why: String,
    /// When it is withdrawn.
    #[serde(default)]
    pub expires_unix_ms: u64,
    /// The figures of the rebalance or fee change.
    #[serde(flatten)]
    pub change: Change,
}

/// The subject of a proposal.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Change {
    /// A new fee policy.
    Fee(FeeProposal),
    /// A rebalance.
    #[serde(untagged)]
    Rebalance(RebalanceProposal),
}

/// A proposed rebalance.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RebalanceProposal {
    /// The method.
    pub method: Method,
    /// The source channel, if this node picks it.
    #[serde(default, with = "debal_types::channel_text")]
    pub from: Option<ChannelId>,
    /// The target channel.
    #[serde(with = "debal_types::channel_text")]
    pub to: ChannelId,
    /// The amount.
    pub amount_msat: u64,
    /// The price in words.
    pub price: Option<String>,
    /// The maximum price.
    pub cost_msat: u64,
    /// The maximum price as a rate.
    pub max_ppm: u64,
    /// The quoted price.
    pub about_ppm: u64,
    /// The additional fee income if forwards use all of the amount.
    pub gain_msat: u64,
    /// The amount by which the quoted price exceeds `gain_msat`.
    pub loss_msat: u64,
    /// The setting that causes the loss.
    pub loss_setting: Option<TargetSetting>,
}

/// A proposed fee change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FeeProposal {
    /// The channel.
    #[serde(with = "debal_types::channel_text")]
    pub channel: ChannelId,
    /// The policy in force; `None` if the node's graph does not have the channel.
    pub old: Option<FeePolicy>,
    /// The proposed policy.
    pub new: FeePolicy,
    /// The difference that the new rate makes to the fee income of [`super::todo::STAKE_DAYS`]. It
    /// is used only for the to-do list and is not serialised, because the estimate changes over
    /// time while the proposal stays the same.
    #[serde(skip_serializing)]
    pub stake_msat: u64,
}

/// A channel's forwarding policy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FeePolicy {
    /// The fee rate.
    pub fee_ppm: i64,
    /// The other values, under their names in a rule file.
    #[serde(flatten)]
    pub others: Map<String, Value>,
}

impl From<&Proposal> for Proposed {
    fn from(proposal: &Proposal) -> Self {
        let quote = &proposal.quote;
        Self {
            id: proposal.id.clone(),
            what: proposal.what(),
            why: proposal.why.clone(),
            expires_unix_ms: proposal.expires_s().saturating_mul(1_000),
            change: Change::Rebalance(RebalanceProposal {
                method: quote.method,
                from: quote.source.as_ref().map(|source| ChannelId(source.channel)),
                to: ChannelId(proposal.need.channel),
                amount_msat: quote.amount_sat.saturating_mul(1_000),
                price: Some(proposal.price_with_loss()),
                cost_msat: quote.max_cost_msat,
                max_ppm: quote.max_ppm(),
                about_ppm: quote.cost_ppm(),
                gain_msat: proposal.gain_msat,
                loss_msat: proposal.loss_msat(),
                loss_setting: proposal.need.setting.filter(|_| proposal.loss_msat() > 0),
            }),
        }
    }
}
