//! Formats `debal profit` as text: the net profit with any warnings, then its breakdown by item,
//! the check of the funds, the payback of rebalances, and a table by channel or by month.

use super::{By, ChannelLine, Report};
use crate::books::payback::Payback;
use crate::books::totals::Totals;
use crate::books::{DAY_MS, Part};
use crate::cli::report::{Entry, paragraph, percent, table, whole_sat};
use crate::cli::show::sat;
use crate::clock;
use crate::store::reader::{ON_CHAIN, REBATES};
use debal_web::words::counted;
use std::cmp::Reverse;

fn amount(msat: i64) -> Entry {
    Entry::Number(whole_sat(msat))
}

impl Report {
    pub(super) fn text(&self, by: By) -> String {
        let rows = match by {
            By::Channel => self.channel_table(),
            By::Month => self.month_table(),
            By::Node => String::new(),
        };
        let mut sections = vec![
            self.headline(),
            self.item_table(),
            self.funds_table(),
            self.payback_table(),
            rows,
        ];
        sections.retain(|section| !section.is_empty());
        sections.join("\n")
    }

    fn headline(&self) -> String {
        let node = &self.statement.node;
        let [earned, spent, net] = [node.income(), node.costs(), node.net()].map(whole_sat);
        let days = counted(self.days(), "day");
        let mut text = format!("In sat, over {days}: earned {earned}, spent {spent}, net {net}\n");

        let [first, last] = [self.period.start, self.last_ms()].map(clock::date);
        text += &format!("Period: {first} to {last} (UTC)");
        let first_day = self.books.first_forward_day().ok().flatten();
        if let Some(day) = first_day.filter(|day| day * DAY_MS > self.period.start) {
            text += &format!("; forwards begin on {}", clock::date(day * DAY_MS));
        }
        text += "\n";

        let capital = &self.returns.capital;
        if let Some(mean_msat) = capital.mean_msat() {
            text += &match capital.yield_ppm(self.returns.fees_msat) {
                Some(ppm) => format!(
                    "Yield: {} % a year in fees, {} % net, on {} sat in channels\n",
                    percent(Some(ppm)),
                    percent(self.net_yield_ppm()),
                    sat(mean_msat)
                ),
                None => "Yield: unknown until channels have held a balance for a day\n".to_owned(),
            };
        }
        paragraph(&format!("{text}{}\n{}", self.verdict(), self.gaps().join("\n")))
    }

    fn item_table(&self) -> String {
        let node = &self.statement.node;
        let channels = &self.statement.channels;
        let rebates = channels.get(REBATES).map_or(0, |rebates| rebates.spent);
        let has_payments = self.knows(Part::Payments);
        let has_chain = self.knows(Part::Chain);

        // Each item has a name, an amount in msat, and whether it is shown. Costs are negative.
        // `node.spent` includes the rebates' costs, which are taken out to get a row of their own.
        let items = [
            ("forwarding fees", node.earned, true),
            ("leases sold", node.leases_earned, node.leases_earned != 0),
            ("rebalances by DEBAL", rebates - node.spent, true),
            ("rebate fees and write-offs", -rebates, rebates != 0),
            ("rebalances by other tools", -node.other_rebalances, has_payments),
            ("leases bought", -node.leases_paid, node.leases_paid != 0),
            ("channel openings", -node.opening, has_chain),
            ("closes and sweeps", -node.closing, has_chain),
            ("HTLCs and dust lost on chain", -node.lost, node.lost != 0),
            ("other on-chain fees", node.swap_funding - node.wallet, has_chain),
            ("swaps, with all their fees", -node.swaps, node.swaps != 0),
        ];
        let shown = items.into_iter().filter(|(.., is_shown)| *is_shown);
        let rows: Vec<Vec<Entry>> =
            shown.map(|(name, msat, _)| vec![Entry::Text(name.to_owned()), amount(msat)]).collect();

        let mut text = table(&["item", "sat"], &rows);
        if node.payment_fees > 0 {
            let fees = whole_sat(node.payment_fees);
            text += &format!(
                "Beside the net: {fees} sat in routing fees for payments to other nodes.\n"
            );
        }
        text + "Not in the net: payments to and from other nodes, and pending transactions.\n"
    }

    fn payback_table(&self) -> String {
        let paybacks = &self.returns.paybacks;
        let buyers = [("by DEBAL", paybacks.debal), ("by others", paybacks.other_tools)];
        let row = |(name, payback): &(&str, Payback)| {
            let Payback { bought, cost, sold, sold_for, stock, stock_cost } = *payback;
            let amounts = [bought, cost, sold, sold_for, stock, stock_cost];
            let amounts = amounts.into_iter().map(|msat| Entry::Number(sat(msat)));
            [Entry::Text((*name).to_owned())].into_iter().chain(amounts).collect()
        };
        let rows: Vec<Vec<Entry>> =
            buyers.iter().filter(|(_, payback)| payback.bought > 0).map(row).collect();
        if rows.is_empty() {
            return String::new();
        }

        let headers = ["rebalances", "bought", "cost", "sold", "sold for", "in stock", "its cost"];
        let mut text = table(&headers, &rows);
        let gone_msat = paybacks.debal.gone().saturating_add(paybacks.other_tools.gone());
        if gone_msat >= 1_000 {
            let gone = sat(gone_msat);
            text +=
                &paragraph(&format!("{gone} sat left unsold, by rebalances, payments or closes."));
        }
        text
    }

    fn channel_table(&self) -> String {
        let mut lines = self.channels();
        if lines.is_empty() {
            return String::new();
        }
        lines.sort_by_key(|line| {
            (line.is_closed, Reverse(line.totals.net()), Reverse(line.returns.incoming_fees_msat))
        });
        let row = |line: &ChannelLine| {
            let name = if line.channel == ON_CHAIN { "on-chain" } else { &line.channel };
            vec![
                Entry::Text(format!("{name}{}", if line.is_closed { "*" } else { "" })),
                Entry::Alias(line.alias.clone().unwrap_or_else(|| "-".to_owned())),
                Entry::Number(line.returns.capital.mean_msat().map_or("-".to_owned(), sat)),
                amount(line.totals.income()),
                amount(line.totals.net()),
                amount(line.returns.incoming_fees_msat),
                Entry::Number(percent(line.returns.yield_ppm())),
            ]
        };

        let headers = ["channel", "peer", "capital", "earned", "net", "fees in", "yield"];
        let closed = if lines.iter().any(|line| line.is_closed) { " *: closed." } else { "" };
        table(&headers, &lines.iter().map(row).collect::<Vec<_>>())
            + &debal_text::wrapped(
                &format!(
                    "capital: mean local balance. fees in: of the forwards that came in over it. \
                     yield: the fees of both directions, in % of the capital a year.{closed}"
                ),
                0,
            )
    }

    fn month_table(&self) -> String {
        let row = |(month, totals): (String, Totals)| {
            let leases = totals.leases_earned.saturating_sub(totals.leases_paid);
            let amounts = [
                totals.forwarded,
                totals.earned,
                leases,
                -totals.rebalancing(),
                -totals.onchain(),
                totals.net(),
            ];
            let month = if self.is_month_cut(&month) { month + "*" } else { month };
            [Entry::Text(month)].into_iter().chain(amounts.map(amount)).collect()
        };
        let headers = ["month", "forwarded", "fees", "leases", "rebalancing", "on-chain", "net"];
        let notes = self.cut_months().into_iter().map(|note| paragraph(&format!("*: {note}")));
        table(&headers, &self.months().into_iter().map(row).collect::<Vec<_>>())
            + &notes.collect::<String>()
    }
}
