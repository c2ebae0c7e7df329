//! The ring's route: the channels between its members, the payment's direction, and the amount that
//! brings our two channels to a 50 % local balance.
//!
//! Only our own balances are known, so that of the ring's smallest channel is estimated. The amount
//! takes neither that channel nor ours past 50 %, however often the command is repeated.

use super::file::RingFile;
use crate::engine::node::LocalChannel;
use crate::engine::pay::FINAL_CLTV_DELTA;
use crate::search::graph::{Arc, Hop};
use crate::search::names::{Miss, Named};
use crate::search::targets::IndexedSnapshot;
use debal_text::Failure;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The length of a node key in hex.
const KEY_DIGITS: usize = 66;

/// One channel of the ring, in the payment's direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The sending node.
    pub from: NodeKey,
    /// The receiving node.
    pub to: NodeKey,
    /// The index of the channel direction in the graph; `None` if the nodes share no channel.
    pub arc: Option<u32>,
}

/// The members in the order in which a payment passes them, our own node first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Circle {
    /// The hops, from our node through every member and back.
    pub links: Vec<Link>,
    /// The amount that brings our two channels as close to 50 % as one payment can.
    pub middle_sat: u64,
    /// Whether the ring's smallest channel limits the amount to move.
    pub limited: bool,
    /// Whether our node was missing from the list, and was added to close the ring.
    pub added: bool,
}

/// Resolves the members' node keys, ours first. Also returns whether ours was missing from `ring`.
fn keys(snapshot: &IndexedSnapshot, ring: &RingFile) -> Result<(Vec<NodeKey>, bool), Failure> {
    let nodes: BTreeSet<NodeKey> = snapshot
        .graph
        .arcs()
        .iter()
        .map(|arc| snapshot.graph.key(arc.from))
        .chain([snapshot.info.key])
        .collect();
    let mut keys = Vec::new();
    for member in &ring.members {
        let word = debal_text::visible(&member.word);
        let key = match snapshot.names.resolve(&member.word, &nodes, &[]) {
            Ok(Named::Node(key)) => key,
            Err(unresolved) if unresolved.miss == Miss::Ambiguous => {
                return Err(Failure::invalid(format!(
                    "line {}: {}",
                    member.line, unresolved.message
                )));
            }
            _ => {
                let text = match member.word.len() {
                    KEY_DIGITS => "no node with a public channel has this key".to_owned(),
                    _ => format!("no node with a public channel is named {word}; use its key"),
                };
                return Err(Failure::invalid(format!("line {}: {text}", member.line)));
            }
        };
        if keys.contains(&key) {
            let name = snapshot.names.of(&key);
            return Err(Failure::invalid(format!(
                "line {}: {name} is in the ring twice",
                member.line
            )));
        }
        keys.push(key);
    }

    let own = keys.iter().position(|key| *key == snapshot.info.key);
    match own {
        Some(position) => keys.rotate_left(position),
        None => keys.insert(0, snapshot.info.key),
    }
    if keys.len() < 3 {
        return Err(Failure::invalid("a ring needs at least 3 members, including your own node"));
    }
    Ok((keys, own.is_none()))
}

/// Picks among parallel channels: enabled ones first, then the largest, then the newest.
fn best_parallel_arc(snapshot: &IndexedSnapshot, arcs: &[u32]) -> Option<u32> {
    let rank = |arc: &Arc| (!arc.policy.disabled, arc.capacity_sat, arc.id);
    arcs.iter().copied().max_by_key(|arc| snapshot.graph.arc(*arc).map(rank))
}

/// The link from each member to the next. `channel` is preferred to its parallel channels.
fn links(snapshot: &IndexedSnapshot, keys: &[NodeKey], channel: Option<u64>) -> Vec<Link> {
    let mut between: BTreeMap<(NodeKey, NodeKey), Vec<u32>> = BTreeMap::new();
    for (index, arc) in (0u32..).zip(snapshot.graph.arcs()) {
        let ends = (snapshot.graph.key(arc.from), snapshot.graph.key(arc.to));
        // The graph keeps a channel of ours while it closes, and for a while after a splice.
        let is_own = [ends.0, ends.1].contains(&snapshot.info.key);
        let is_gone = || is_own && snapshot.channels.iter().all(|channel| channel.id != arc.id);
        if keys.contains(&ends.0) && keys.contains(&ends.1) && !is_gone() {
            between.entry(ends).or_default().push(index);
        }
    }

    let next = keys.iter().cycle().skip(1);
    keys.iter()
        .zip(next)
        .map(|(from, to)| {
            let arcs = between.get(&(*from, *to)).map_or(&[][..], Vec::as_slice);
            let is_named = |arc: &&u32| snapshot.graph.arc(**arc).map(|arc| arc.id) == channel;
            let named = arcs.iter().find(is_named).copied();
            Link { from: *from, to: *to, arc: named.or_else(|| best_parallel_arc(snapshot, arcs)) }
        })
        .collect()
}

/// Reverses the order and the direction of the links. The graph's indices of a channel's two
/// directions differ only in the lowest bit.
fn reverse_links(links: &[Link]) -> Vec<Link> {
    let reverse =
        |link: &Link| Link { from: link.to, to: link.from, arc: link.arc.map(|arc| arc ^ 1) };
    links.iter().rev().map(reverse).collect()
}

impl Circle {
    /// Finds the route through the members. With `fixed`, the payment follows the listed order even
    /// if the reverse would balance our channels.
    ///
    /// # Errors
    /// A member is unknown, ambiguous or listed twice, there are fewer than three, or the outgoing
    /// channel does not lead to the first member.
    pub fn new(snapshot: &IndexedSnapshot, ring: &RingFile, fixed: bool) -> Result<Self, Failure> {
        let (keys, added) = keys(snapshot, ring)?;
        // The ring file may give a zero-conf channel's alias, as lnd lists it; use the graph's id.
        let channel = ring.channel.map(|id| {
            let own = snapshot.names.channels(&id.to_string(), &snapshot.channels);
            own.ok().and_then(|ids| ids.first().copied()).unwrap_or(id)
        });
        let links = links(snapshot, &keys, channel);
        let mut circle = Self { links, middle_sat: 0, limited: false, added };

        let first = circle.links.first();
        let first_id = first.and_then(|link| snapshot.graph.arc(link.arc?)).map(|arc| arc.id);
        if let (Some(id), Some(link)) = (channel.filter(|id| Some(*id) != first_id), first) {
            let text = format!(
                "OUTGOING_CHAN_ID: {} is not a channel with the first member, {}; correct or \
                 remove the line",
                ChannelId(id),
                Self::name(snapshot, &link.to)
            );
            return Err(Failure::invalid(text));
        }

        let Some((outgoing, incoming)) = circle.ends(snapshot) else { return Ok(circle) };
        let surplus_sat =
            |channel: &LocalChannel| channel.local_sat.saturating_sub(channel.capacity_sat / 2);
        let expected_sat = |channel: &LocalChannel| channel.local_sat + channel.splice_in_sat();
        let deficit_sat = |channel: &LocalChannel| {
            (channel.capacity_sat / 2).saturating_sub(expected_sat(channel))
        };

        // Pay the other way round if that moves both of our channels towards 50 %.
        let reverses = !fixed && surplus_sat(incoming).min(deficit_sat(outgoing)) > 0;
        let (outgoing, incoming) =
            if reverses { (incoming, outgoing) } else { (outgoing, incoming) };
        if reverses {
            circle.links = reverse_links(&circle.links);
        }

        // Estimate the amount already moved around the ring from our own two channels, assuming
        // that each channel began with all its balance on one side.
        let moved_sat =
            outgoing.capacity_sat.saturating_sub(expected_sat(outgoing)).min(incoming.local_sat);
        let arcs = circle.links.iter().filter_map(|link| snapshot.graph.arc(link.arc?));
        let max_sat =
            arcs.map(|arc| arc.capacity_sat / 2).min().unwrap_or(0).saturating_sub(moved_sat);

        // The ring's smallest channel is the limit if one of our channels needs more than `max_sat`
        // to reach 50 %, and at least one of our channels is larger than that smallest channel.
        circle.limited = !fixed
            && max_sat < surplus_sat(outgoing).max(deficit_sat(incoming))
            && max_sat + moved_sat < outgoing.capacity_sat.max(incoming.capacity_sat) / 2;
        circle.middle_sat = surplus_sat(outgoing).min(deficit_sat(incoming)).min(max_sat);
        Ok(circle)
    }

    /// Returns the ring in the opposite direction.
    pub(super) fn reversed(&self) -> Self {
        Self { links: reverse_links(&self.links), ..self.clone() }
    }

    /// Returns our outgoing and our incoming channel.
    pub fn ends<'a>(
        &self,
        snapshot: &'a IndexedSnapshot,
    ) -> Option<(&'a LocalChannel, &'a LocalChannel)> {
        let own = |link: Option<&Link>| {
            let id = snapshot.graph.arc(link?.arc?)?.id;
            snapshot.channels.iter().find(|channel| channel.id == id)
        };
        Some((own(self.links.first())?, own(self.links.last())?))
    }

    /// Returns each hop's channel direction, as an index into the graph; `None` if two adjacent
    /// members share no channel.
    pub fn arcs(&self) -> Option<Vec<u32>> {
        self.links.iter().map(|link| link.arc).collect()
    }

    /// Returns the hops and the fee in msat for sending `sat`, or `None` if a channel is missing or
    /// its HTLC limits exclude the amount.
    pub fn price(&self, snapshot: &IndexedSnapshot, sat: u64) -> Option<(Vec<Hop>, u64)> {
        let arcs = self.arcs()?;
        let msat = sat.checked_mul(1_000)?;
        // Allow for the fees of parallel channels, as a member may forward over a costlier one.
        let covers_parallel = true;
        let hops = snapshot.graph.price(&arcs, msat, FINAL_CLTV_DELTA, covers_parallel)?;
        let fee = hops.first()?.amount_msat.checked_sub(msat)?;
        Some((hops, fee))
    }

    /// A member's alias for display; "you" for our own node.
    pub fn name(snapshot: &IndexedSnapshot, key: &NodeKey) -> String {
        if *key == snapshot.info.key {
            return "you".to_owned();
        }
        debal_text::visible(&snapshot.names.of(key)).trim().to_owned()
    }

    /// The short channel id of one hop of the ring; `None` if its two nodes share no channel.
    pub fn id(snapshot: &IndexedSnapshot, link: &Link) -> Option<ChannelId> {
        snapshot.graph.arc(link.arc?).map(|arc| ChannelId(arc.id))
    }
}
