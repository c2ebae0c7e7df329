//! `debal group status`: the membership, followed by a statement of what the group's cycles have
//! moved and cost in a period.

use super::args::Target;
use super::books::exact_sat;
use super::filter::Days;
use super::group::overview;
use super::group::selection::{Selection, groups_of};
use super::show::{right, sat, table, thousands};
use super::{CommandOutput, Failure, client, group_status};
use crate::books::group::{GroupStatement, Purchase, Trade};
use crate::store::reader::signed;
use crate::{api, clock};
use comfy_table::Cell;
use debal_text::wrapped;
use debal_web::ControlRequest;
use debal_web::words::plain;
use serde_json::json;

/// The number of purchases in the text. JSON has all of them.
const PURCHASES_SHOWN: usize = 10;
/// Longer aliases are cut, to stay within 80 columns.
const ALIAS_CHARS: usize = 16;

#[derive(Debug, clap::Args)]
#[group(id = "group_status")]
pub(super) struct Args {
    /// Number of days in the statement.
    #[arg(long, value_name = "N", default_value_t = 30)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
    #[command(flatten)]
    period: Days,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(args: &Args, group: &Selection) -> Result<CommandOutput, Failure> {
    let period = args.period.span_of(args.days);
    if period.is_empty() || period.start > clock::unix_ms() {
        return Err(Failure::usage("--since is after --until, or in the future"));
    }
    let mut status = group.send(&args.target, &ControlRequest::GroupStatus { group: None })?;
    let groups = groups_of(&status)?;
    let has_several = groups.len() > 1;
    let mut shown = if has_several && !group.is_named() {
        overview::text(&groups)
    } else {
        group_status::text(&status)
    };

    // An agent works without its history, and so must this command.
    match api::group_statement(&client::directory_of(&args.target)?, &period) {
        Ok(statement) => {
            if status["state"] == "member" || !statement.is_empty() {
                shown += &format!("\n{}", text(&statement));
                shown += if has_several { "The statement covers all groups.\n" } else { "" };
            }
            status["statement"] = json!(statement);
        }
        Err(error) => {
            shown += &wrapped(&format!("\nNo statement: {}", error.message), 2);
            status["statement_error"] = json!(error.message);
        }
    }
    Ok(CommandOutput::new(status, shown))
}

fn text(statement: &GroupStatement) -> String {
    let last_ms = statement.until_unix_ms.map_or(u64::MAX, |end_ms| end_ms.saturating_sub(1));
    let head = format!(
        "Statement for {} to {} (UTC): {} settled {}\n",
        clock::date(statement.since_unix_ms),
        clock::date(last_ms.min(clock::unix_ms())),
        thousands(statement.cycles),
        if statement.cycles == 1 { "cycle" } else { "cycles" }
    );
    if statement.is_empty() {
        return head;
    }
    let mut sections = vec![head, totals(statement) + &fees(statement)];
    if !statement.purchases.is_empty() {
        sections.push(purchases(&statement.purchases));
    }
    sections.join("\n")
}

fn totals(statement: &GroupStatement) -> String {
    let has_prices = statement.bought.amount_msat > 0 || statement.sold.amount_msat > 0;
    let mut heads = vec!["liquidity", "amount sat", "ppm", "net sat"];
    heads.retain(|head| has_prices || *head != "ppm");

    let mut rows = table(&heads);
    let mut add = |label: &str, amount: String, ppm: String, net: String| {
        // A kind of trade that has not occurred gets no row.
        if amount != "0" {
            let ppm = has_prices.then(|| right(ppm));
            let cells = [Some(Cell::new(label)), Some(right(amount)), ppm, Some(right(net))];
            rows.add_row(cells.into_iter().flatten());
        }
    };
    let rate = |trade: &Trade| match trade.amount_msat {
        0 => String::new(),
        _ => thousands(trade.price_ppm),
    };
    let GroupStatement { bought, sold, .. } = statement;
    add("bought", sat(bought.amount_msat), rate(bought), exact_sat(-signed(bought.price_msat)));
    add("received free", sat(statement.received_free_msat), String::new(), String::new());
    add("sold", sat(sold.amount_msat), rate(sold), exact_sat(signed(sold.price_msat)));
    add("given free", sat(statement.given_free_msat), String::new(), String::new());
    let rebate_costs = exact_sat(-signed(statement.rebate_costs_msat));
    add("rebate fees and write-offs", String::new(), String::new(), rebate_costs);
    add("net", String::new(), String::new(), exact_sat(statement.net_msat));
    format!("{}\n", rows.trim_fmt())
}

fn fees(statement: &GroupStatement) -> String {
    let amount = |msat: u64| exact_sat(signed(msat));
    let mut text = format!(
        "Routing fees: {} sat paid, {} sat earned\nRebates of them: {} sat to you, {} sat from you",
        amount(statement.routing_fees_paid_msat),
        amount(statement.routing_fees_earned_msat),
        amount(statement.rebates_to_us_msat),
        amount(statement.rebates_by_us_msat),
    );
    if let count @ 1.. = statement.cycles_without_details {
        text += &format!("\nOnly the net cost is on record for {count} of the cycles.");
    }
    wrapped(&text, 2)
}

fn purchases(all: &[Purchase]) -> String {
    let has_comparison = all.iter().take(PURCHASES_SHOWN).any(|purchase| {
        let has_own_price = purchase.own_quote_ppm.is_some() || purchase.own_last_price.is_some();
        purchase.trade.price_msat > 0 && has_own_price
    });
    let mut heads = vec!["day", "into", "amount sat", "ppm"];
    if has_comparison {
        heads.extend(["own quote", "own last price"]);
    }

    let mut rows = table(&heads);
    for purchase in all.iter().take(PURCHASES_SHOWN) {
        let alias = purchase.alias.as_deref().map(plain).filter(|alias| !alias.is_empty());
        let name = alias.map(|alias| alias.chars().take(ALIAS_CHARS).collect());
        let Trade { amount_msat, price_msat, price_ppm } = purchase.trade;
        let last = purchase.own_last_price.map(|last| {
            format!("{} on {}", thousands(last.price_ppm), clock::date(last.at_unix_ms))
        });
        let or_dash = |text: Option<String>| right(text.unwrap_or_else(|| "-".to_owned()));
        let cells = [
            Cell::new(clock::date(purchase.at_unix_ms)),
            Cell::new(name.unwrap_or_else(|| purchase.channel.clone())),
            right(sat(amount_msat)),
            right(if price_msat == 0 { "free".to_owned() } else { thousands(price_ppm) }),
            or_dash(purchase.own_quote_ppm.map(thousands)),
            or_dash(last),
        ];
        rows.add_row(cells.into_iter().take(heads.len()));
    }

    let mut text = format!("{}\n", rows.trim_fmt());
    if has_comparison {
        text += "Own prices are in ppm, for a circular payment without the group.\n";
    }
    if let earlier @ 1.. = all.len().saturating_sub(PURCHASES_SHOWN) {
        text += &format!("--json also lists the {earlier} earlier cycles.\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::books::group::OwnPrice;

    #[test]
    fn a_long_statement_fits_80_columns_and_keeps_an_alias_as_text() {
        let trade = Trade { amount_msat: 16_000_000_000, price_msat: 19_200_000, price_ppm: 1_200 };
        let purchase = |_| Purchase {
            id: String::new(),
            at_unix_ms: 86_400_000,
            channel: "800000x1x0".to_owned(),
            alias: Some(format!("\u{1b}[2J{}", "x".repeat(40))),
            trade,
            own_quote_ppm: None,
            own_last_price: Some(OwnPrice { at_unix_ms: 0, price_ppm: 2_500 }),
        };
        let statement = GroupStatement {
            cycles: 12,
            bought: trade,
            purchases: (0..12).map(purchase).collect(),
            ..GroupStatement::default()
        };
        let text = text(&statement);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(text.matches("2,500 on 1970-01-01\n").count(), PURCHASES_SHOWN, "{text}");
        assert!(text.contains("-19,200.000") && text.contains("the 2 earlier"), "{text}");
        assert!(!text.contains('\u{1b}'));
    }
}
