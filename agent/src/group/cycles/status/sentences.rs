//! Formats the names of nodes, and the status's sentences about plans, private channels,
//! suspensions and rebates.

use crate::group::link::GroupView;
use debal_liquidity::thousands;
use debal_protocol::cycles::private::Obstacle;
use debal_protocol::cycles::{Event, PartyRole, Suspension};
use debal_rebalance::group::{EmptyPlan, Limit};
use debal_types::NodeKey;
use debal_web::words;
use std::collections::BTreeSet;

/// A node's alias, made safe to print, or the start of its key if it has none.
pub(super) fn name(alias: &str, key: &str) -> String {
    if alias.trim().is_empty() {
        return key.chars().take(8).collect();
    }

    // Backticks mark the commands that an operator is advised to run, so an alias must have none.
    words::plain(alias).replace('`', "'")
}

/// The name of a node that is not a member. If a member has the same alias, the start of the node's
/// key is added.
pub(super) fn outsider_name<'a>(
    alias: &str,
    key: &str,
    mut member_aliases: impl Iterator<Item = &'a str>,
) -> String {
    let shown = name(alias, key);
    let is_taken = !alias.trim().is_empty() && member_aliases.any(|taken| taken == alias);
    if is_taken { format!("{shown} ({key:.8})") } else { shown }
}

/// A member's alias, or the start of its key.
pub(super) fn member_name(view: Option<&GroupView>, member: NodeKey) -> String {
    let found = view.into_iter().flat_map(|view| &view.members).find(|known| known.key == member);
    name(found.map_or("", |known| &known.alias), &member.to_string())
}

pub(super) fn empty_plan(reason: &EmptyPlan, view: &GroupView) -> String {
    reason.describe(view.me, &|member| member_name(Some(view), member))
}

/// The sentence that says which limits make a rebalance take several epochs; `None` without any.
pub(super) fn slow_correction(limits: &[Limit], view: &GroupView) -> Option<String> {
    let name = |member| member_name(Some(view), member);
    let text = || {
        format!(
            "the correction takes several epochs, as {}",
            Limit::describe(limits, view.me, &name)
        )
    };
    (!limits.is_empty()).then(text)
}

pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

pub(super) fn sat(msat: u64) -> String {
    thousands(msat / 1_000)
}

pub(super) fn suspended(suspension: &Suspension, view: Option<&GroupView>) -> String {
    let name = member_name(view, suspension.member);
    let (role, reason) = match suspension.role {
        PartyRole::Opener => ("an opener", "its cycles held this node's offers and did not arrive"),
        _ => ("a forwarder", "it did not respond, or failed its own hop"),
    };
    format!("{name} is suspended as {role} until epoch {}: {reason}", suspension.until_epoch)
}

/// The status's lines on our private channels with members.
pub(super) fn private_channel_lines(
    shared: usize,
    obstacles: &BTreeSet<Obstacle>,
    delisted: &BTreeSet<NodeKey>,
    view: &GroupView,
) -> impl Iterator<Item = String> {
    let obstacle = move |obstacle: &Obstacle| match *obstacle {
        Obstacle::Untrusted(member) if delisted.contains(&member) => format!(
            "Private channels are not shared until the voters have removed {}, whose key you deleted",
            member_name(Some(view), member)
        ),
        Obstacle::Untrusted(member) => format!(
            "Private channels are not shared while you do not trust {}; see `debal group trust`",
            member_name(Some(view), member)
        ),
        Obstacle::Withheld(peer) => format!(
            "No private channel is shared while share = false covers a private channel with {}, or \
             that peer, because its agent would describe the channel",
            member_name(Some(view), peer)
        ),
        Obstacle::NotAgreed(peer) => format!(
            "A private channel is not shared until {} sets group.private_channels, has the goal \
             balance and trusts every member",
            member_name(Some(view), peer)
        ),
    };
    let shared =
        (shared > 0).then(|| format!("Private channels shared with the members: {shared}"));
    shared.into_iter().chain(obstacles.iter().map(obstacle))
}

fn unverified(creditor: &str, msat: u64) -> String {
    let amount = sat(msat);
    format!("{creditor} bills {amount} sat of rebates from before this node lost its data")
}

/// The kind and the text of the notification for an event about rebates; `None` for other events.
pub(super) fn rebate_news(
    event: &Event,
    name_of: impl Fn(&NodeKey) -> String,
) -> Option<(&'static str, String)> {
    Some(match event {
        Event::RebateReceived(member, msat) => {
            ("rebate_received", format!("{} paid {} sat of rebates", name_of(member), sat(*msat)))
        }
        Event::RebatePaid(member, msat, fee_msat) => {
            let who = name_of(member);
            let amount = sat(*msat);
            let fee = sat(*fee_msat);
            (
                "rebate_paid",
                format!("Paid {amount} sat of rebates to {who}; routing cost {fee} sat"),
            )
        }
        Event::Unroutable(member, msat) => {
            let who = name_of(member);
            let amount = sat(*msat);
            let text = format!(
                "No route within the fee limit and budget for {amount} sat of rebates to \
                 {who}. The payment will be retried"
            );
            ("rebate_unroutable", text)
        }
        Event::Disputed(member, msat) => {
            let who = name_of(member);
            let amount = sat(*msat);
            let text = format!(
                "{who} disputes {amount} sat of rebates. They count against its credit limit \
                 until you clear them; see `debal rebates`"
            );
            ("rebate_disputed", text)
        }
        Event::StatementRejected(member, msat) => {
            let who = name_of(member);
            let amount = sat(*msat);
            let text = format!(
                "{who} billed {amount} sat for forwards that this node has no record of. They \
                 will not be paid"
            );
            ("rebate_disputed", text)
        }
        Event::DebtUnverified(member, msat) => {
            ("rebate_unverified", unverified(&name_of(member), *msat))
        }
        Event::Overdue(member, msat) => {
            let who = name_of(member);
            let amount = sat(*msat);
            let text = format!(
                "{amount} sat of rebates from {who} are overdue and count against its credit \
                 limit; see `debal rebates`"
            );
            ("rebate_overdue", text)
        }
        Event::WrittenOff(member, msat) => (
            "rebate_cleared",
            format!(
                "Wrote off {} sat of rebates from {}",
                sat(msat.unsigned_abs()),
                name_of(member)
            ),
        ),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_node_is_told_from_its_successor() {
        let shown = |alias| outsider_name(alias, "02aabbccddee", ["bob", ""].into_iter());

        assert_eq!(["bob", "cat", ""].map(shown), ["bob (02aabbcc)", "cat", "02aabbcc"]);
    }
}
