//! Channels of the ledger: opening, listing, withdrawing, closing.
//!
//! Where cycles move over a Lightning node, its channels are that node's own: then nothing here
//! changes one, and every refusal names the node's command.

use crate::api::{ApiError, Op, OpenFields, PolicyFields, Service, channel_id, render};
use crate::config::{LightningConfig, NodeAccess};
use crate::v1::api::port_error;
use debal_backends::ledger::PortError;
use debal_protocol::channel::{ChannelTerms, Side};
use debal_protocol::durable::Opening;
use debal_protocol::effect::OperatorError;
use debal_protocol::htlc::Settlement;
use debal_protocol::input::{OpenChannel, Operator};
use debal_protocol::message::Refusal;
use debal_protocol::summary::ForwardPolicy;
use debal_protocol::{ChannelId, Msat, NodeId};
use serde_json::{Value, json};
use std::time::Duration;

/// A peer that is connected answers within a second.
const OPEN_MAX: Duration = Duration::from_secs(15);
/// Smallest reserve of a channel, unless a tenth of its capacity is less.
const RESERVE_FLOOR_MSAT: Msat = Msat(1_000_000);

/// What each end of a channel keeps for ever: one percent of the capacity and at least 1,000 sat,
/// but never more than a tenth. A function of the capacity alone, so that both ends compute the
/// same.
#[must_use]
pub fn reserve_msat(capacity: Msat) -> Msat {
    capacity.ppm(10_000).max(RESERVE_FLOOR_MSAT).min(capacity.ppm(100_000))
}

/// The commands of a Lightning node about its own channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commands {
    /// Opens one.
    pub open: &'static str,
    /// Lists them.
    pub list: &'static str,
    /// Closes one.
    pub close: &'static str,
}

impl Commands {
    /// Those of the node beside the agent, where cycles move over its channels.
    #[must_use]
    pub fn beside(lightning: Option<&LightningConfig>, settlement: Settlement) -> Option<Self> {
        let lightning = lightning.filter(|_| settlement != Settlement::Ledger);
        lightning.map(|lightning| Self::of(&lightning.node))
    }

    const fn of(node: &NodeAccess) -> Self {
        match node {
            NodeAccess::Lnd(_) => Self {
                open: "lncli openchannel",
                list: "lncli listchannels",
                close: "lncli closechannel",
            },
            NodeAccess::Cln { .. } => Self {
                open: "lightning-cli fundchannel",
                list: "lightning-cli listpeerchannels",
                close: "lightning-cli close",
            },
            NodeAccess::Ldk { .. } => Self {
                open: "the cluster that started it",
                list: "the cluster that started it",
                close: "the cluster that started it",
            },
        }
    }

    fn refuse(command: &str) -> ApiError {
        let text = format!("these channels belong to the Lightning node; use `{command}`");
        ApiError::new("unsupported", text)
    }
}

impl Service {
    /// Everything that is asked about channels as such.
    pub(crate) async fn on_channels(&self, op: Op) -> Result<Value, ApiError> {
        match (op, self.elsewhere) {
            (Op::Channels, elsewhere) => self.list_channels(elsewhere).await,
            (Op::ExpectChannel(_) | Op::OpenChannel(_), Some(node)) => {
                Err(Commands::refuse(node.open))
            }
            (_, Some(node)) => Err(Commands::refuse(node.close)),
            (Op::ExpectChannel(fields), None) => {
                let open = self.opening(&fields)?;
                self.operator(Operator::ExpectChannel(open)).await.map(|_| json!({}))
            }
            (Op::OpenChannel(fields), None) => self.open_channel(&fields).await,
            (Op::CancelChannel { channel }, None) => {
                let request = Operator::CancelChannel(channel_id(&channel)?);
                self.operator(request).await.map(|_| json!({}))
            }
            (Op::CloseChannel { channel }, None) => self.close_channel(channel_id(&channel)?).await,
            _ => Err(ApiError::new("bad_request", "no such operation")),
        }
    }

    async fn open_channel(&self, fields: &OpenFields) -> Result<Value, ApiError> {
        let open = self.opening(fields)?;
        let opened = self.driver.operator(Operator::OpenChannel(open));
        match tokio::time::timeout(OPEN_MAX, opened).await {
            Ok(Ok(_)) => Ok(json!({ "channel": open.terms.channel.to_string() })),
            Ok(Err(PortError::Refused(OperatorError::Refused(reason)))) => {
                Err(refused(fields, reason))
            }
            Ok(Err(error)) => Err(port_error(error)),
            Err(_) => Err(not_opened(fields)),
        }
    }

    async fn close_channel(&self, channel: ChannelId) -> Result<Value, ApiError> {
        let find = move |node: &debal_protocol::Node, _| node.channel(channel);
        let held = self.look(find).await?;
        match self.driver.operator(Operator::CloseChannel(channel)).await {
            Ok(_) => {
                let [ours, theirs] = held.map_or([0, 0], |it| [it.local_msat.0, it.remote_msat.0]);
                Ok(json!({
                    "channel": channel.to_string(), "local_msat": ours, "remote_msat": theirs,
                }))
            }
            Err(PortError::Refused(OperatorError::Refused(reason))) => {
                let text = match reason {
                    Refusal::Expired => {
                        "the peer is not responding; its agent may be too old to close channels"
                    }
                    _ => "it has payments or cycles in flight; try again when they have resolved",
                };
                Err(ApiError::new("refused", format!("channel {channel} stays open: {text}")))
            }
            Err(error) => Err(port_error(error)),
        }
    }

    async fn list_channels(&self, elsewhere: Option<Commands>) -> Result<Value, ApiError> {
        let own = self.node;
        let read = move |node: &debal_protocol::Node, now| {
            let openings = node.durable().openings.iter();
            let openings = openings.map(|(channel, opening)| on_its_way(*channel, opening, own));
            (node.status(now).channels, openings.collect::<Vec<Value>>())
        };
        let (open, openings) = self.look(read).await?;
        let channels = open.iter().map(render::channel).collect::<Vec<_>>();
        let mut listed = json!({ "channels": channels, "openings": openings });
        if let Some(node) = elsewhere {
            listed["all_channels"] = json!(node.list);
        }
        Ok(listed)
    }

    pub(crate) async fn set_policy(
        &self,
        channel: &str,
        policy: PolicyFields,
    ) -> Result<Value, ApiError> {
        let (channel, policy) = (channel_id(channel)?, forward_policy(policy)?);
        self.operator(Operator::SetPolicy { channel, policy }).await?;
        self.metrics.policy_change("operator");
        Ok(json!({}))
    }

    fn opening(&self, fields: &OpenFields) -> Result<OpenChannel, ApiError> {
        let channel = channel_id(&fields.channel)?;
        let peer: NodeId =
            fields.peer.parse().map_err(|error| ApiError::invalid(format!("peer: {error}")))?;
        if peer == self.node {
            return Err(ApiError::invalid("peer is this node itself"));
        }
        let capacity_msat = Msat(fields.capacity_msat);
        let remote = capacity_msat
            .checked_sub(Msat(fields.local_msat))
            .ok_or_else(|| ApiError::invalid("local_msat is above capacity_msat"))?;
        let we_are_low = self.node < peer;
        let (low, high) = if we_are_low { (self.node, peer) } else { (peer, self.node) };
        let reserve_msat = reserve_msat(capacity_msat);
        let network = self.network;
        let terms = ChannelTerms { network, channel, low, high, capacity_msat, reserve_msat };
        let low_msat = if we_are_low { Msat(fields.local_msat) } else { remote };
        Ok(OpenChannel { terms, low_msat, policy: forward_policy(fields.policy)? })
    }
}

fn forward_policy(fields: PolicyFields) -> Result<ForwardPolicy, ApiError> {
    if fields.min_msat > fields.max_msat {
        return Err(ApiError::invalid("policy: min_msat is above max_msat"));
    }
    Ok(ForwardPolicy {
        base_msat: fields.base_msat,
        ppm: fields.ppm,
        min_msat: Msat(fields.min_msat),
        max_msat: Msat(fields.max_msat).min(Msat::MAX),
        disabled: fields.disabled,
    })
}

fn on_its_way(channel: ChannelId, opening: &Opening, own: NodeId) -> Value {
    let (terms, low) = (opening.open.terms, opening.open.low_msat);
    let high = terms.capacity_msat.minus_or_zero(low);
    let we_are_low = terms.side_of(&own) == Some(Side::Low);
    let (peer, local) = if we_are_low { (terms.high, low) } else { (terms.low, high) };
    json!({
        "channel": channel.to_string(),
        "peer": peer.to_string(),
        "capacity_msat": terms.capacity_msat.0,
        "local_msat": local.0,
        "waits_for": if opening.proposed_by_us { "its answer" } else { "its proposal" },
    })
}

/// What the peer has to type before a channel opens.
fn what_the_peer_types(fields: &OpenFields) -> String {
    let OpenFields { channel, capacity_msat, local_msat, .. } = fields;
    let (capacity, theirs) = (capacity_msat / 1_000, capacity_msat.saturating_sub(*local_msat));
    format!(
        "`debal channel expect {channel} --capacity {capacity} --local {}` with this node as --peer",
        theirs / 1_000
    )
}

/// The peer said no.
fn refused(fields: &OpenFields, reason: Refusal) -> ApiError {
    let (channel, types) = (&fields.channel, what_the_peer_types(fields));
    let text = match reason {
        Refusal::AmountOutOfRange => format!(
            "the peer agreed to {channel} with a different capacity or balance. It must run {types}; then open it again"
        ),
        Refusal::Disabled => format!("the proposal of {channel} was withdrawn"),
        Refusal::UnknownChannel => {
            format!(
                "the peer has not agreed to {channel}. It must first run {types}; then open it again"
            )
        }
        other => format!("refused: {other:?}"),
    };
    ApiError::new("refused", text)
}

/// The peer is offline, or runs an older version, which gives no reason for a refusal.
fn not_opened(fields: &OpenFields) -> ApiError {
    let OpenFields { channel, peer, .. } = fields;
    let text = format!(
        "the peer has not responded to {channel} within {} s. Is it connected (`debal status`), \
         and did it run {}? The proposal stays pending until {} is online; \
         `debal channel cancel {channel}` withdraws it",
        OPEN_MAX.as_secs(),
        what_the_peer_types(fields),
        peer.get(..8).unwrap_or(peer),
    );
    ApiError::new("waiting", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_depends_on_the_capacity_alone() {
        assert_eq!(reserve_msat(Msat(1_000_000_000_000)), Msat(10_000_000_000));
        assert_eq!(reserve_msat(Msat(50_000_000)), Msat(1_000_000));
        assert_eq!(reserve_msat(Msat(5_000_000)), Msat(500_000));
    }

    #[test]
    fn whoever_waits_for_a_channel_learns_what_its_peer_has_to_type() {
        let policy = PolicyFields {
            base_msat: 0,
            ppm: 0,
            min_msat: 1,
            max_msat: 1,
            cltv: 0,
            disabled: false,
        };
        let (channel, peer) = ("1x2x3".to_owned(), "ab".repeat(32));
        let (capacity_msat, local_msat) = (1_000_000_000, 600_000_000);
        let fields = OpenFields { channel, peer, capacity_msat, local_msat, policy };
        let typed = "debal channel expect 1x2x3 --capacity 1000000 --local 400000";
        let silent = not_opened(&fields).message;
        assert!(
            silent.contains(typed) && silent.contains("debal channel cancel 1x2x3"),
            "{silent}"
        );
        let said = refused(&fields, Refusal::UnknownChannel).message;
        assert!(said.contains(typed) && said.contains("has not agreed"), "{said}");
    }
}
