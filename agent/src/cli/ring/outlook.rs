//! Previews a ring for `debal ring keep`: its first *correction* (the first rebalance of its
//! channels), and the partners whose agents have not joined yet.

use super::Host;
use crate::cli::agent_node::running_node;
use crate::cli::selected::Selected;
use crate::config::RingName;
use crate::daemon::configured_node;
use debal_lightning::access::selection::{Inputs, Precedence, Source, select};
use debal_liquidity::{Thresholds, thousands};
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::ring::{ListedMember, RingQuote, RingSnapshot, read_ring};
use debal_text::wrapped;
use debal_types::NodeKey;
use debal_web::words::plain;
use serde_json::{Value, json};
use std::time::Duration;

/// If the node takes longer than this to list its graph, the set-up continues without a preview.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Outlook {
    /// The ring as the agent's node sees it; `None` if the node does not respond.
    snapshot: Option<RingSnapshot>,
    /// The circular payment through all listed nodes that would improve the balances today. It is
    /// `None` if no such payment is possible at a usual fee.
    quote: Option<RingQuote>,
}

/// Reads the ring from the agent's own node, and from no other: another node on this machine may be
/// a different member of the ring.
fn read_snapshot(host: &Host, members: &[ListedMember]) -> Option<RingSnapshot> {
    let configured = || {
        debal_lightning::access::options::of_agent(&configured_node(&host.config).ok()?.options()?)
    };
    let access = running_node(&host.target).or_else(configured)?;
    let inputs = Inputs::new(debal_lightning::access::Access::default(), Some(Source::NamedAgent));
    let selection = select(&inputs, Precedence::RING, || Some(access));
    if selection.source != Source::NamedAgent {
        return None;
    }

    let keys = members.iter().filter_map(|member| member.key.parse().ok());
    let read = async {
        let node = Selected { selection, agent: None }.reader().await?;
        read_ring(node.as_ref(), keys.collect()).await
    };
    crate::task::block_on(async { tokio::time::timeout(READ_TIMEOUT, read).await.ok()? }).ok()?
}

impl Outlook {
    pub(super) fn read(host: &Host, members: &[ListedMember]) -> Self {
        let snapshot = read_snapshot(host, members);
        let quote = snapshot.as_ref().and_then(|ring| ring.quote(crate::liquidity::now_s()));
        Self { snapshot, quote }
    }

    /// The node's channels with listed nodes.
    pub(super) fn channels(&self) -> Option<&[LocalChannel]> {
        Some(&self.snapshot.as_ref()?.channels)
    }

    pub(super) fn aliases(&self) -> impl Iterator<Item = (NodeKey, String)> {
        let names = self.snapshot.iter().flat_map(|ring| &ring.graph.names);
        names.map(|(node, alias)| ((*node), alias.clone()))
    }

    fn alias(&self, key: &str) -> String {
        let mut names = self.snapshot.iter().flat_map(|ring| &ring.graph.names);
        let alias = names.find(|(node, _)| node.to_string() == key).map(|(_, alias)| plain(alias));
        alias.filter(|alias| !alias.is_empty()).unwrap_or_else(|| format!("{key:.8}"))
    }

    /// Describes when the ring would first be rebalanced, by how much, and at what cost.
    pub(super) fn first_correction(&self, thresholds: &Thresholds) -> String {
        let Some(channels) = self.channels() else {
            return "The first correction is unknown, as the node does not respond.\n".to_owned();
        };
        let is_due = channels.iter().any(|channel| {
            let remote_sat = channel.capacity_sat.saturating_sub(channel.local_sat);
            channel.local_sat.min(remote_sat) < thresholds.theta_sat(channel.capacity_sat)
        });

        let mut text = if is_due {
            "The first correction is due once the ring has formed.".to_owned()
        } else {
            let percent = thresholds.theta_sat(100);
            format!("The first correction is due when a channel falls below {percent} %.")
        };
        if let Some(RingQuote { route, amount_sat, fee_msat }) = &self.quote
            && let [_, first, .., last] = route.as_slice()
        {
            text += &format!(
                " Today it would move about {} sat from your channel with {} to that with {}. If \
                 all run DEBAL, they refund each other's fees, and it costs a few sat. If only you \
                 do, it costs {} sat.",
                thousands(*amount_sat),
                self.alias(first),
                self.alias(last),
                thousands(fee_msat.div_ceil(1_000))
            );
        } else if is_due {
            text += " No single payment through all listed nodes would help, so its amount depends \
                     on the leader's plan.";
        }
        wrapped(&text, 0)
    }

    pub(super) fn to_json(&self) -> Value {
        json!(self.quote.as_ref().map(|RingQuote { route, amount_sat, fee_msat }| {
            json!({ "route": route, "amount_sat": amount_sat, "fee_msat": fee_msat })
        }))
    }

    /// The partners that have not joined, and where to follow the progress.
    pub(super) fn next_steps(
        &self,
        host: &Host,
        ring: &RingName,
        members: &[ListedMember],
    ) -> String {
        let mut text = String::new();
        let groups = host.status.iter().flat_map(|status| &status.groups);
        let ring_groups = groups.filter(|group| group.ring.as_deref() == Some(ring.as_str()));
        let joined: Vec<&String> =
            ring_groups.flat_map(|group| &group.members).map(|member| &member.key).collect();

        let own_key = self.snapshot.as_ref().map(|ring| ring.info.key.to_string());
        let awaited: Vec<String> = members
            .iter()
            .map(|member| &member.key)
            .filter(|key| own_key.as_ref().is_some_and(|own| own != *key) && !joined.contains(key))
            .map(|key| self.alias(key))
            .collect();

        if !awaited.is_empty() {
            text += &wrapped(
                &format!("Ring {ring} is looking for the agents of {}.", awaited.join(", ")),
                2,
            );
        }

        let payment_hint = self.quote.as_ref().filter(|_| !awaited.is_empty()).map(|quote| {
            format!(
                " If few join, it also has the command that balances the ring with one payment, \
                 today for {} sat.",
                thousands(quote.fee_msat.div_ceil(1_000))
            )
        });
        text + &wrapped(
            &format!("`debal status` shows the progress.{}", payment_hint.unwrap_or_default()),
            0,
        )
    }
}
