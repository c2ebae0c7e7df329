//! `debal rebates`, and the group's part of `debal privacy`.

use super::args::Target;
use super::show::{list, number, right, table, text, thousands};
use super::{CommandOutput, Failure, client};
use comfy_table::Cell;
use debal_web::ControlRequest;
use debal_web::words;
use serde_json::Value;

#[derive(Debug, clap::Args)]
pub struct RebatesArgs {
    /// Invoice and pay all outstanding rebates now, before they are due.
    #[arg(long)]
    settle: bool,
    /// Write off this member's disputed and overdue rebates, which frees its credit.
    #[arg(long, value_name = "ALIAS_OR_KEY")]
    clear: Option<String>,
    #[command(flatten)]
    target: Target,
}

fn sat(msat: u64) -> Cell {
    right(if msat == 0 { "-".to_owned() } else { thousands(msat / 1_000) })
}

fn alias(value: &Value) -> Cell {
    Cell::new(words::plain(text(value, "alias")).chars().take(14).collect::<String>())
}

pub(super) fn rebates(
    RebatesArgs { settle, clear, target }: RebatesArgs,
) -> Result<CommandOutput, Failure> {
    let answer = client::ask(&target, &ControlRequest::Rebates { settle, clear })?;
    let mut accounts_table =
        table(&["member", "owes you", "you owe", "disputed", "credit used", "state"]);
    for account in list(&answer, "accounts") {
        let net = account["net_msat"].as_i64().unwrap_or(0);
        let state = [("overdue", "overdue"), ("settling", "billed")];
        let state = state.into_iter().find(|(field, _)| account[field] == true);
        accounts_table.add_row([
            alias(account),
            sat(net.max(0).unsigned_abs()),
            sat(net.min(0).unsigned_abs()),
            sat(number(account, "disputed_msat")),
            sat(number(account, "credit_used_msat")),
            Cell::new(state.map_or("open", |(_, word)| word)),
        ]);
    }

    let [member, total] = ["credit_member_msat", "credit_total_msat"]
        .map(|field| thousands(number(&answer, field) / 1_000));
    let accounts = match list(&answer, "accounts") {
        [] => "No rebates are outstanding.\n".to_owned(),
        _ => format!("{accounts_table}\nAmounts are in sat. "),
    };
    let mut text =
        format!("{accounts}Credit limits: {member} sat per member, {total} sat in total.\n");

    let mut code = 0;
    for account in list(&answer, "accounts") {
        let Some(reason) = account["unsettled"]["text"].as_str() else { continue };
        let member = words::plain(account["alias"].as_str().unwrap_or_default());
        text += &debal_text::wrapped(&format!("Not settled with {member}: {reason}"), 2);
        // A pending payment goes on in the background, so only other reasons fail the command.
        code |= u8::from(account["unsettled"]["reason"] != "pending");
    }
    Ok(CommandOutput { json: answer, text, code })
}

fn tiers(tiers: &[Value]) -> Cell {
    let format = |tier| {
        format!("{} at {}", thousands(number(tier, "amount_sat")), number(tier, "price_ppm"))
    };
    right(tiers.iter().map(format).collect::<Vec<_>>().join("\n"))
}

pub(super) fn privacy(privacy: &Value) -> String {
    let mut shared = table(&["channel", "peer", "local", "bid: sat at ppm", "ask: sat at ppm"]);
    for channel in list(privacy, "shared") {
        let percent = &channel["local_percent"];
        shared.add_row([
            Cell::new(text(channel, "channel")),
            alias(channel),
            right(format!("{}-{} %", percent[0], percent[1])),
            tiers(list(channel, "receive")),
            tiers(list(channel, "send")),
        ]);
    }

    let label = privacy["label"].as_str().or(privacy["ring"].as_str());
    let group = words::plain(label.unwrap_or(text(privacy, "group")));
    let epoch = number(privacy, "epoch");
    let mut out = format!("Published to the members of {group} in epoch {epoch}:\n{shared}\n");
    out += "Each further line of a bid or ask is an additional amount at its own price.\n";
    out += "Liquidity that your own payments need is withheld in tenths of a channel, so\n\
            members can roughly infer their direction and volume.\n";
    if let Some(loans) = privacy["loans"].as_array() {
        out += "For the goal balance: whom you trust, whether you forward, the channels that have\n\
                a request with its wait and your target, and these loans:\n";
        out += &format!("{}\n", loan_table(loans));
    }

    out += &format!("Fee budget left: {} sat\n", thousands(number(privacy, "budget_sat")));
    let urgent: Vec<&str> = list(privacy, "urgent").iter().filter_map(Value::as_str).collect();
    if !urgent.is_empty() {
        let text = format!("Urgent, as nearly empty or soon depleted: {}", urgent.join(", "));
        out += &debal_text::wrapped(&text, 2);
    }
    if let Some(tag) = privacy["tag"].as_str() {
        out += &format!("Last digits of the amounts that you forward in cycles: {tag} msat\n");
    }

    let credit = &privacy["credit"];
    if credit.is_object() {
        let [member, total] =
            ["per_member_sat", "total_sat"].map(|field| thousands(number(credit, field)));
        out += &format!("Credit left: {member} sat per member, {total} sat in total\n");
        for member in list(credit, "reduced") {
            let name = words::plain(text(member, "alias"));
            let left = thousands(number(member, "sat"));
            out += &format!("  for {name}: {left} sat\n");
        }
    }

    let observations = list(privacy, "observations");
    out += &format!("Observations from your rebalancing HTLCs: {}\n", observations.len());
    for observation in observations {
        let [min, max] = ["min_sat", "max_sat"].map(|field| thousands(number(observation, field)));
        out += &format!("  {}: {min} to {max} sat on one side\n", text(observation, "channel"));
    }

    out += "Members also see every planned cycle, its outcome and the reason for a refusal,\n\
            and may see your rebate statements. No payment's amount is ever published,\n\
            but a refusal can confirm a leader's guess at that of a pending one.\n";
    out += &debal_text::wrapped(
        "Bids and asks reveal what liquidity is worth to you, and so your fee rates and roughly \
         your demand. A bid can also reveal the price of your best circular payment. That price \
         and your routes depend on what your node's other payments found (lnd's mission control, \
         or Core Lightning's askrene layers), which is read where permitted but never published.",
        0,
    );
    out + &forward_counts(privacy) + &channel_disclosure(privacy)
}

fn forward_counts(privacy: &Value) -> String {
    let counts = list(privacy, "forward_counts");
    let mut out = String::new();
    if !counts.is_empty() {
        out += "\nForwards to members, rounded down to a power of two (group.share_demand):\n";
        out += "A count that changes shows that a payment came in that epoch.\n";
    }
    for count in counts {
        out += &format!("  {}: {}\n", text(count, "channel"), thousands(number(count, "payments")));
    }

    let by_peers = "Peers with group.share_demand count the payments towards you. On a private \
                    channel they need your group.share_demand too.";
    format!("{out}\n{}", debal_text::wrapped(by_peers, 0))
}

/// The private channels that the group knows, and the channels that this node keeps to itself.
fn channel_disclosure(privacy: &Value) -> String {
    let mut out = String::new();
    let described = list(privacy, "private_channels");
    if !described.is_empty() {
        out += "\nPrivate channels whose ends, capacity, policy and forwarding id are published:\n";
    }
    for channel in described {
        let peer = words::plain(text(channel, "alias"));
        let author = if channel["by"] == "you" { "you" } else { "that peer" };
        out += &format!("  {} with {peer}, by {author}\n", text(channel, "channel"));
    }

    let kept = list(privacy, "not_shared");
    out += &format!(
        "\nNot published by you (private, share = false, or parallel to one): {}\n",
        kept.len()
    );
    for channel in kept {
        out +=
            &format!("  {} {}\n", text(channel, "channel"), words::plain(text(channel, "alias")));
    }
    if privacy["partial_loans"] == true {
        out += "This includes the channels of your other groups. Members are notified that you\n\
                have some, so that their own rebalances can pass them at your fees.\n";
    }
    out
}

/// The part of `debal privacy` that holds with and without a group.
pub(super) fn learned_rates() -> String {
    let text = "If you use learned fees, each rate follows its channel's balance and recent sales. \
                Anyone who watches your channel updates can tell roughly when a channel drains or \
                fills. Failed forwards and other members' data never enter a rate.";
    format!("\n{}", debal_text::wrapped(text, 0))
}

fn loan_table(loans: &[Value]) -> String {
    let mut rows = table(&["channel", "local sat", "would send", "would receive"]);
    for loan in loans {
        let amounts = ["local_sat", "send_sat", "receive_sat"]
            .map(|field| right(thousands(number(loan, field))));
        rows.add_row([Cell::new(text(loan, "channel"))].into_iter().chain(amounts));
    }
    rows.trim_fmt()
}
