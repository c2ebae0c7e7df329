//! What each operation of the control socket does.
//!
//! Thin: it reads words, asks the driver or the payer, and renders the answer. It must never decide
//! anything about money.

use super::render;
use crate::api::common::{self, Common};
use crate::api::{Answers, ApiError, Op, kept, rss_bytes};
use crate::fees::OwnNode;
use crate::keeping::Keeping;
use crate::liquidity::LiquidityManager;
use crate::metrics::Metrics;
use crate::v1::driver::DriverHandle;
use crate::v1::driver::feed::GossipTrace;
use crate::v1::genesis;
use crate::v1::ledger::api::{Commands, pay_error};
use crate::v1::ledger::payments::Payer;
use crate::v1::legs::Members;
use crate::v1::steering::Board;
use async_trait::async_trait;
use debal_backends::ledger::PortError;
use debal_htlc::KeyBinding;
use debal_net::NetHandle;
use debal_protocol::config::Caps;
use debal_protocol::effect::{Answer, OperatorError};
use debal_protocol::input::Operator;
use debal_protocol::roster::PendingChange;
use debal_protocol::status::Status;
use debal_protocol::{ChannelId, Digest, Epoch, NodeId};
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// How often a newcomer's channel is looked for, and the pause between two looks: the node's
/// channels are read every few seconds.
const BIND_LOOKS: u32 = 60;
const BIND_LOOK_EVERY: Duration = Duration::from_millis(200);

/// Everything an operation can reach.
pub struct Service {
    /// The driver.
    pub driver: DriverHandle,
    /// Pays.
    pub payer: Arc<Payer>,
    /// Counts.
    pub metrics: Arc<Metrics>,
    /// When gossip came and went.
    pub trace: GossipTrace,
    /// The network's own counters, and through them how much gossip cost.
    pub net: NetHandle,
    /// The network's id.
    pub network: Digest,
    /// This node.
    pub node: NodeId,
    /// The data directory.
    pub directory: PathBuf,
    /// What fees may come to.
    pub caps: Caps,
    /// Lets browsers in, if the page is served.
    pub door: OnceLock<Door>,
    /// Sends messages, if any service is configured.
    pub teller: OnceLock<Teller>,
    /// Forecasts, and what liquidity is worth where fee rules are set, by channel.
    pub board: Board,
    /// How the Lightning node's own channels are opened and closed, where cycles move over them.
    pub elsewhere: Option<Commands>,
    /// The members behind the Lightning node's peers, if money moves there.
    pub members: Option<Members>,
    /// Looks after the channels of the Lightning node beside the agent, if anybody does.
    pub keeping: Option<Arc<Keeping>>,
    /// Becomes true when an operator asks to stop.
    pub stop: watch::Sender<bool>,
}

impl Service {
    /// Carries out one operation.
    ///
    /// # Errors
    /// [`ApiError`] with a stable kind.
    pub async fn run(&self, op: Op) -> Result<Value, ApiError> {
        match op {
            Op::Status => self.status().await,
            Op::ExpectChannel(_)
            | Op::OpenChannel(_)
            | Op::Channels
            | Op::CancelChannel { .. }
            | Op::CloseChannel { .. } => self.on_channels(op).await,
            Op::SetPolicy { channel, policy } => self.set_policy(&channel, policy).await,
            Op::SetRebalancing { enabled } => {
                self.pause_keeping(!enabled);
                self.operator(Operator::SetRebalancing(enabled)).await.map(|_| json!({}))
            }
            Op::Why { channel } => {
                self.why(common::channel_named(self.manager(), &channel).await?).await
            }
            Op::Privacy => self.privacy().await,
            Op::Roster => self.roster().await,
            Op::Sponsor { entry } => {
                let binding = genesis::binding(&entry, &self.network).map_err(ApiError::invalid)?;
                let node = binding.node.to_string();
                let request = Operator::Sponsor { binding, weight: entry.weight };
                self.operator(request).await.map(|_| json!({ "node": node }))
            }
            Op::Bind { node, lightning } => self.bind(&node, &lightning).await,
            Op::Leave => self.operator(Operator::Leave).await.map(|_| json!({})),
            Op::Certificate { epoch } => self.certificate(epoch).await,
            Op::Events { after } => Ok(self.events(after).await),
            Op::Counters => Ok(self.counters()),
            Op::GossipTrace => Ok(self.gossip_trace()),
            Op::Audit => {
                let audit = self.look(|node, now| node.audit(now)).await?;
                let mut shown = render::audit(&audit);
                // `debal drain` waits until nothing is open.
                let paying = self
                    .keeping
                    .as_ref()
                    .is_some_and(|keeping| keeping.manager.has_open_payments());
                let open = shown["open_transfers"].as_array_mut().filter(|_| paying);
                open.into_iter().for_each(|open| open.push(json!("refill")));
                Ok(shown)
            }
            Op::Verify { epoch } => self.verify(epoch).await,
            Op::Network => self.network().await,
            Op::Drain { on } => {
                self.pause_keeping(on);
                self.operator(Operator::Drain(on)).await.map(|_| json!({}))
            }
            Op::Stop => {
                self.stop.send_replace(true);
                Ok(json!({}))
            }
            other => self.kept(other).await,
        }
    }

    /// The ledger's own operations, and those that every agent has.
    async fn kept(&self, op: Op) -> Result<Value, ApiError> {
        let Self { directory, keeping, door, teller, .. } = self;
        match &op {
            Op::Invoice { .. } | Op::Pay { .. } => self.pay(op).await,
            Op::Rebalance { .. } if keeping.is_none() => self.pay(op).await,
            Op::RollBackFee { which } if keeping.is_none() => {
                let fees = kept::FeesOf::Ledger(OwnNode::new(self.driver.clone(), self.node));
                kept::roll_back(fees, directory.clone(), *which).await
            }
            _ => {
                let manager = self.manager();
                Common { directory, manager, door: door.get(), teller: teller.get() }
                    .answer(op)
                    .await
            }
        }
    }

    /// A newcomer's channels count only once this node's own list shows them with that key.
    async fn bind(&self, node: &str, lightning: &KeyBinding) -> Result<Value, ApiError> {
        let Some(members) = &self.members else {
            let text = "this agent does not settle cycles over Lightning (lightning.settle)";
            return Err(ApiError::new("unsupported", text));
        };
        let node: NodeId =
            node.parse().map_err(|error| ApiError::invalid(format!("node: {error}")))?;
        let checked = lightning.verify(&node, &self.network);
        checked.map_err(|error| ApiError::invalid(error.to_string()))?;
        members.insert(node, lightning.key);
        for _ in 0..BIND_LOOKS {
            if self.look(move |core, _| core.channels().any(|view| view.peer == node)).await? {
                return Ok(json!({ "node": node.to_string() }));
            }
            tokio::time::sleep(BIND_LOOK_EVERY).await;
        }
        Err(ApiError::new(
            "not_found",
            format!(
                "this node has no open channel with the Lightning node {}: a member can only \
                 sponsor a node it shares a channel with; open one first",
                lightning.key.short()
            ),
        ))
    }

    pub(crate) fn manager(&self) -> Option<&LiquidityManager> {
        self.keeping.as_ref().map(|keeping| &*keeping.manager)
    }

    fn pause_keeping(&self, paused: bool) {
        if let Some(keeping) = &self.keeping {
            keeping.desk.pause(paused);
        }
    }

    pub(crate) async fn look<T: Send + 'static>(
        &self,
        read: impl FnOnce(&debal_protocol::Node, debal_protocol::Now) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.driver.look(read).await.map_err(port_error)
    }

    pub(crate) async fn operator(&self, request: Operator) -> Result<Answer, ApiError> {
        self.driver.operator(request).await.map_err(port_error)
    }

    /// The roster, with the aliases of this node and of the members that it has a channel with.
    async fn roster(&self) -> Result<Value, ApiError> {
        let (epoch, roster) = self.look(|node, now| node.roster(now)).await?;
        let mut shown = render::roster(epoch, &roster);
        shown["network"] = json!(self.network.to_string());
        let alias = |member: &Value| {
            let key = self.members.as_ref()?.key(&member["node"].as_str()?.parse().ok()?)?.0;
            self.keeping.as_ref()?.desk.picture(|picture| {
                let peers = picture.channels.iter().map(|(it, _)| (it.peer, &it.name));
                let mut known = peers.chain([(picture.info.key, &picture.info.name)]);
                known.find(|(of, name)| *of == key && !name.is_empty()).map(|it| it.1.clone())
            })?
        };
        for list in ["members", "waiting"] {
            for member in shown[list].as_array_mut().into_iter().flatten() {
                member["alias"] = json!(alias(member));
            }
        }
        Ok(shown)
    }

    async fn status(&self) -> Result<Value, ApiError> {
        let (status, (epoch, roster)) =
            self.look(|node, now| (node.status(now), node.roster(now))).await?;
        let addresses = self.net.addresses().iter().map(ToString::to_string).collect();
        let by = render::Deciders { ends: self.board.deciders(), arcs: self.payer.scored_by() };
        let mut shown = render::status(&status, addresses, rss_bytes(), &by);
        let mut leaving = roster.pending.iter().filter(|change| change.active_from() > epoch);
        let leaves =
            leaving.find(|it| matches!(it, PendingChange::Leaves(_, node) if *node == self.node));
        shown["leaves_in_epoch"] = json!(leaves.map(|change| change.active_from().0));
        shown["on_roster"] = json!(roster.at(epoch).weight_of(&self.node) > 0);
        shown["budget_hour_msat"] = json!(self.caps.fees_hour_msat.0);
        shown["budget_day_msat"] = json!(self.caps.fees_day_msat.0);
        shown["messages"] = json!(self.teller.get().map(Teller::services).unwrap_or_default());
        for channel in shown["channels"].as_array_mut().into_iter().flatten() {
            let id = channel["channel"].as_str().and_then(|id| id.parse().ok());
            if let Some(forecast) = id.and_then(|id| self.board.of(id)?.forecast) {
                forecast.add_to(channel);
            }
        }
        if let Some(manager) = self.manager() {
            super::status::add_manager(manager, &mut shown);
        }
        Ok(shown)
    }

    async fn why(&self, channel: ChannelId) -> Result<Value, ApiError> {
        let why = self.look(move |node, now| node.why(channel, now)).await?;
        let managed = self.keeping.as_ref().and_then(|keeping| keeping.why(channel));
        let Some(why) = why else {
            return managed.ok_or_else(|| ApiError::unknown_channel(channel));
        };
        // The estimate is that of the ledger's payers, and decides nothing on a Lightning node.
        let carries = match managed {
            Some(_) => None,
            None => self.payer.carries(channel).await.map_err(pay_error)?,
        };
        let known = self.board.of(channel);
        let forecast = known.as_ref().and_then(|known| known.forecast);
        let mut shown = render::why(&why, known, carries);
        forecast.inspect(|forecast| forecast.add_to(&mut shown["channel"]));
        // The core knows only that its offer is empty.
        let keeping = self.keeping.as_ref().filter(|_| why.want != "nothing");
        if let Some((code, text)) = keeping.and_then(|it| {
            crate::v1::cycle_method::restriction(&it.desk, channel, why.want == "send")
        }) {
            (shown["blocked_by"], shown["explanation"]) = (json!(code), json!(text));
        }
        if let Some(managed) = managed {
            shown["channel"]["alias"] = managed["channel"]["alias"].clone();
            // Forwards tell traffic from swaps and rebalances, which the core's balances do not.
            if !managed["forecast"].is_null() {
                shown["forecast"] = managed["forecast"].clone();
                for time in ["depletion_ms", "saturation_ms"] {
                    shown["channel"][time] = managed["channel"][time].clone();
                }
            }
            shown["manager"] = managed;
        }
        Ok(shown)
    }

    async fn privacy(&self) -> Result<Value, ApiError> {
        let own = self.node;
        let (status, summary) = self
            .look(move |node, now| {
                let mut all = node.summaries().into_iter();
                (node.status(now), all.find(|(node, _)| *node == own).map(|(_, summary)| summary))
            })
            .await?;
        let raw = status.channels.iter().map(render::channel).collect::<Vec<_>>();
        Ok(json!({
            "published": summary.as_ref().map(render::summary),
            "private": raw,
            "plan_mode": status.plan_mode,
            "prices": prices_told(&status),
            "payments": [
                "every hop of a payment sees its whole route and amount (ledger backend, no onion)",
                "a channel's two ends know its exact balances",
            ],
        }))
    }

    async fn certificate(&self, epoch: Option<u64>) -> Result<Value, ApiError> {
        let epoch = epoch.map(Epoch);
        let file = self.look(move |node, _| node.certificate_file(epoch)).await?;
        let file = file.ok_or_else(|| {
            ApiError::new(
                "not_found",
                "no certificate is available for that epoch; see `debal status`",
            )
        })?;
        Ok(json!({ "file": file }))
    }

    async fn events(&self, after: u64) -> Value {
        let page = crate::events::poll(self.driver.feed(), after).await;
        let events = page.entries.iter().map(|(seq, entry)| render::entry(*seq, entry));
        let mut events: Vec<Value> = events.collect();
        self.add_paths(&page.entries, &mut events).await;
        json!({ "cursor": page.cursor, "missed": page.missed, "events": events })
    }

    fn counters(&self) -> Value {
        let mut flat = self.metrics.flat();
        let net = self.net.counters();
        let figures = [
            ("bytes_in", net.bytes_in),
            ("bytes_out", net.bytes_out),
            ("gossip_in", net.gossip_in),
            ("gossip_out", net.gossip_out),
            ("gossip_bytes_in", net.gossip_bytes_in),
            ("gossip_bytes_out", net.gossip_bytes_out),
            ("direct_in", net.direct_in),
            ("direct_out", net.direct_out),
            ("net_refused_rate", net.refused_rate),
            ("net_refused_busy", net.refused_busy),
            ("net_send_failures", net.send_failures),
            ("net_publish_failures", net.publish_failures),
            ("net_verdicts_late", net.verdicts_late),
            ("net_rejected", net.rejected),
        ];
        flat.extend(figures.map(|(name, value)| (name.to_owned(), value)));
        for name in ["direct_bytes_in", "direct_bytes_out", "journal_records", "journal_flushes"] {
            flat.entry(name.to_owned()).or_default();
        }
        json!(flat)
    }

    fn gossip_trace(&self) -> Value {
        let list = |ring: &crate::events::Ring<crate::v1::driver::feed::Sighting>| {
            let page = ring.read(0, usize::MAX);
            page.entries.into_iter().map(|(_, sighting)| json!(sighting)).collect::<Vec<_>>()
        };
        json!({
            "published": list(&self.trace.published),
            "received": list(&self.trace.received),
        })
    }
}

pub(crate) fn port_error(error: PortError) -> ApiError {
    match error {
        PortError::Busy => ApiError::new("busy", error.to_string()),
        PortError::Stopped => ApiError::new("stopped", error.to_string()),
        PortError::Lost => ApiError::new("ambiguous", error.to_string()),
        PortError::Refused(OperatorError::NoChannel(channel)) => ApiError::unknown_channel(channel),
        PortError::Refused(OperatorError::Invalid(text)) => ApiError::invalid(text),
        PortError::Refused(refused) => ApiError::new("refused", refused.to_string()),
    }
}

#[async_trait]
impl Answers for Service {
    fn directory(&self) -> Option<&std::path::Path> {
        Some(&self.directory)
    }

    async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        self.run(op).await
    }
}

/// What price rounds tell whom, beside the summary.
fn prices_told(status: &Status) -> Vec<&'static str> {
    if status.prices.is_none() {
        return vec!["no price rounds (plan.mode), so neighbours receive no additional data"];
    }
    vec![
        "in each round, a neighbour receives this node's price and the exact amounts offered on \
         their shared channels, which reveal its target, urgency and price as a source",
        "every member learns the agreed amounts, in 256ths of a capacity, but no balance ratio; an amount that covers a channel's whole need reveals its distance from the target",
        "a channel whose peer sends no quotes is offered in buckets of policy.summary_bits",
    ]
}
