//! The action that each member must take before the ring can be balanced, as a short instruction.

use super::circle::{Circle, Link};
use super::limits::RingLimits;
use crate::search::graph::{Arc, RoutingGraph};
use crate::search::routes::MAX_DELTA;
use crate::search::targets::IndexedSnapshot;
use debal_liquidity::thousands;
use serde::Serialize;

/// The fee rate with which members deter forwards until their ring is balanced.
pub(crate) const DEFENSIVE_PPM: u64 = 1_000_000;

/// A ring member, with its channel to the next member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Member {
    /// The member's alias.
    pub name: String,
    /// The member's node public key, in hex.
    pub key: String,
    /// The short channel id of the channel to the next member, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// The member's fee rate on the channel, in ppm.
    pub ppm: u64,
    /// The member's base fee on the channel.
    pub base_msat: u64,
    /// The action required of the member; `None` if it is ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<Step>,
}

/// An action that a member must take before the ring can be balanced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// A stable, machine-readable name for the required action.
    pub code: &'static str,
    /// The instruction for the member.
    pub text: String,
}

fn step(code: &'static str, text: impl Into<String>) -> Option<Step> {
    Some(Step { code, text: text.into() })
}

/// Whether the payment leaves or returns through one of our channels.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Outgoing,
    Incoming,
}

/// The action required before one of our channels can send or receive `sat`.
fn own_channel_step(snapshot: &IndexedSnapshot, arc: &Arc, role: Role, sat: u64) -> Option<Step> {
    let channel = snapshot.channels.iter().find(|channel| channel.id == arc.id)?;
    let is_outgoing = role == Role::Outgoing;
    let available_sat = if is_outgoing { channel.can_send_sat } else { channel.can_receive_sat };
    if !channel.usable {
        return step("away", format!("reconnect to {}", Circle::name(snapshot, &channel.peer)));
    }
    if available_sat < sat {
        let verb = if is_outgoing { "send" } else { "receive" };
        return step("balance", format!("can only {verb} {} sat on it", thousands(available_sat)));
    }
    if is_outgoing && arc.policy.max_msat / 1_000 < sat {
        let largest = thousands(arc.policy.max_msat / 1_000);
        return step("largest", format!("can send {largest} sat in one HTLC"));
    }
    None
}

/// The HTLC amount in msat on each channel of the ring: `sat` plus the fees of all later hops.
fn htlc_amounts(snapshot: &IndexedSnapshot, circle: &Circle, sat: u64) -> Vec<u64> {
    let arcs: Vec<_> = circle.links.iter().map(|link| snapshot.graph.arc(link.arc?)).collect();
    let mut msat = sat.saturating_mul(1_000);
    let mut amounts = vec![msat];
    for pair in arcs.windows(2).rev() {
        // Ignore a fee set to deter forwards, as the member will lower it before the payment.
        if let [Some(into), Some(out)] = pair
            && sat > 0
            && out.policy.ppm < DEFENSIVE_PPM
        {
            msat = msat.saturating_add(RoutingGraph::forwarding_fee_msat(
                into.highest_inbound,
                out,
                msat,
            ));
        }
        amounts.push(msat);
    }
    amounts.reverse();
    amounts
}

/// The action required before a member's policy accepts an HTLC of `msat`.
fn policy_step(snapshot: &IndexedSnapshot, link: &Link, arc: &Arc, msat: u64) -> Option<Step> {
    let policy = &arc.policy;
    let next = Circle::name(snapshot, &link.to);
    if policy.disabled {
        // The opposite direction's index differs only in the lowest bit.
        let back = link.arc.and_then(|arc| snapshot.graph.arc(arc ^ 1));
        let are_both_disabled = back.is_some_and(|back| back.policy.disabled);
        let text = if are_both_disabled {
            format!("come online, and {next} too")
        } else {
            format!("enable the channel to {next}")
        };
        return step("off", text);
    }
    if policy.ppm >= DEFENSIVE_PPM {
        return step("defensive", "set 0 ppm during the rebalance");
    }
    if msat == 0 {
        return None;
    }

    let sat = msat.div_ceil(1_000);
    if sat > arc.capacity_sat {
        return step("largest", "channel too small: lower the amount");
    }
    if policy.max_msat < msat {
        return step("largest", format!("allow HTLCs of {} sat", thousands(sat)));
    }
    if policy.min_msat > msat {
        let min_sat = thousands(policy.min_msat.div_ceil(1_000));
        return step("smallest", format!("lower the minimum HTLC ({min_sat} sat)"));
    }
    None
}

/// All members in the order of the payment, each with its next step for moving `sat`.
pub fn members(snapshot: &IndexedSnapshot, circle: &Circle, sat: u64) -> Vec<Member> {
    let last = circle.links.len().saturating_sub(1);
    let member = |(index, (link, msat)): (usize, (&Link, u64))| {
        let arc = link.arc.and_then(|arc| snapshot.graph.arc(arc));
        let next = Circle::name(snapshot, &link.to);
        let step = match arc {
            None => step("channel", format!("open a channel to {next}")),
            Some(arc) if index == 0 => {
                own_channel_step(snapshot, arc, Role::Outgoing, msat.div_ceil(1_000))
            }
            Some(arc) => {
                let own_step = || {
                    if index == last {
                        own_channel_step(snapshot, arc, Role::Incoming, sat)
                    } else {
                        None
                    }
                };
                policy_step(snapshot, link, arc, msat).or_else(own_step)
            }
        };
        let policy = arc.map(|arc| arc.policy).unwrap_or_default();
        Member {
            name: Circle::name(snapshot, &link.from),
            key: link.from.to_string(),
            channel: Circle::id(snapshot, link).map(|id| id.to_string()),
            capacity_sat: arc.map_or(0, |arc| arc.capacity_sat),
            ppm: policy.ppm,
            base_msat: policy.base_msat,
            step,
        }
    };
    circle.links.iter().zip(htlc_amounts(snapshot, circle, sat)).enumerate().map(member).collect()
}

/// A member's fee for one forward. The order of the fields sorts the cheapest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HopFee {
    fee_msat: u64,
    forwarded_msat: u64,
    /// The member's position in the ring.
    index: usize,
}

/// Asks the members with the highest fees to lower them, so that moving `sat` costs at most
/// `limit_msat`.
pub(super) fn lower_fees(
    snapshot: &IndexedSnapshot,
    circle: &Circle,
    members: &mut [Member],
    sat: u64,
    limit_msat: u64,
) {
    let amounts = htlc_amounts(snapshot, circle, sat);
    let fees = (1..).zip(amounts.windows(2)).filter_map(|(index, pair)| match pair {
        &[incoming_msat, forwarded_msat] => {
            let fee_msat = incoming_msat.saturating_sub(forwarded_msat);
            Some(HopFee { fee_msat, forwarded_msat, index })
        }
        _ => None,
    });
    let mut fees: Vec<HopFee> = fees.collect();
    fees.sort_unstable();

    // From the cheapest up, each member may charge an equal share of the remaining fee budget.
    let mut left_msat = limit_msat;
    for (members_left, hop) in (1..=fees.len() as u64).rev().zip(fees) {
        let HopFee { fee_msat, forwarded_msat, index } = hop;
        let share_msat = left_msat / members_left;
        left_msat -= fee_msat.min(share_msat);
        let Some(member) = members.get_mut(index).filter(|_| fee_msat > share_msat) else {
            continue;
        };
        let ppm = u128::from(share_msat) * 1_000_000 / u128::from(forwarded_msat.max(1));
        let base = if member.base_msat > 0 { ", no base fee" } else { "" };
        member.step = step("fee", format!("charge at most {ppm} ppm{base}"));
    }
}

/// If the members' CLTV deltas add up to more than `limit`, returns the ring position of the member
/// with the largest delta, and advice for the operator.
pub(super) fn timelock(
    snapshot: &IndexedSnapshot,
    circle: &Circle,
    limit: u32,
) -> Option<(usize, String)> {
    let deltas = circle.links.iter().enumerate().skip(1);
    let deltas = deltas
        .filter_map(|(index, link)| Some((snapshot.graph.arc(link.arc?)?.policy.delta, index)));
    let blocks = deltas.clone().map(|(delta, _)| delta).fold(0, u32::saturating_add);
    let (delta, index) = deltas.max().filter(|_| blocks > limit)?;

    let name = Circle::name(snapshot, &circle.links.get(index)?.from);
    let accept = RingLimits::cltv_for(blocks)
        .map(|blocks| format!(" To accept it, add --max-cltv {blocks}."));
    let text = format!(
        "The members' CLTV deltas add up to {blocks} blocks, above the limit of {limit}; a stuck \
         payment would be locked that long. {name} requires {delta}; 40 to 144 are usual.{}",
        accept.unwrap_or_default()
    );
    Some((index, text))
}

/// Returns advice for the operator if the ring's CLTV deltas exceed the default limit in total.
pub fn too_long(snapshot: &IndexedSnapshot, circle: &Circle) -> Option<String> {
    timelock(snapshot, circle, MAX_DELTA).map(|(_, text)| text)
}
