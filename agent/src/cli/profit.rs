//! `debal profit`: each channel's earnings and costs, from the books and from the node.

use super::args::Target;
use super::books::{Aliases, Listed, exact_sat, shown};
use super::filter::Since;
use super::{Failure, Shown, client, paid, show};
use crate::config::{AgentConfig, Sources};
use crate::daemon::configured_node;
use crate::node::{ChannelCost, CostError, NodeClient};
use crate::store::CONFIG_NAME;
use crate::store::reader::{HistoryReader, ON_CHAIN, signed};
use comfy_table::Cell;
use debal_lnd::onchain::{OnchainFees, Purpose};
use debal_store::history::{MoveKind, MoveRow};
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) fn run(since: &Since) -> Result<Shown, Failure> {
    let records = paid::records(since)?;
    let mut accounts = BTreeMap::new();
    records.totals(&since.span(), &mut |row| book(&mut accounts, &row, since.days))?;
    let others = OtherCosts::read(&since.target, since.span().start / 1_000);
    others.add_to(&mut accounts, &records, since.days);
    let accounts: Vec<Account> = accounts.into_values().collect();
    let footer = profit_footer(&accounts, since.days) + &others.footer(&accounts);
    Ok(shown(since, &since.span(), &accounts, &Aliases::of_peers(&records), &footer))
}

/// A sum in whole sat, as `status` and the dashboard show it; with decimals below one sat.
fn whole_sat(msat: i64) -> String {
    match msat.unsigned_abs() {
        1..1_000 => exact_sat(msat),
        whole => format!("{}{}", if msat < 0 { "-" } else { "" }, show::sat(whole)),
    }
}

/// One channel's earnings and costs over a period, in msat.
#[derive(Default)]
struct Account {
    channel: String,
    days: u32,
    /// Fees of the forwards out of it.
    earned: u64,
    /// Fees of the rebalances into it.
    spent: u64,
    forwarded: u64,
    rebalanced: u64,
    /// Fees of other tools' rebalances into it; `None` if they are unknown.
    other_rebalances: Option<u64>,
    /// `None` if the on-chain fees are unknown.
    onchain: Option<NodeCosts>,
}

/// The costs of one row that the node has reported, in msat.
#[derive(Clone, Copy, Default)]
struct NodeCosts {
    rebalances: u64,
    opening: u64,
    closing: u64,
    is_closing_incomplete: bool,
    /// Only the row of the wallet has these.
    wallet: u64,
}

impl Account {
    fn net(&self) -> i64 {
        signed(self.earned).saturating_sub(signed(self.spent))
    }
}

/// A forward earns for its outgoing channel; a rebalance costs its target channel.
fn book(accounts: &mut BTreeMap<String, Account>, row: &MoveRow, days: u32) {
    let forward = row.kind == MoveKind::Forward;
    let channel = if forward { &row.channel_out } else { &row.channel_in };
    let new = || Account { channel: channel.clone(), days, ..Account::default() };
    let account = accounts.entry(channel.clone()).or_insert_with(new);
    if forward {
        account.forwarded = account.forwarded.saturating_add(row.out_msat);
    } else {
        account.rebalanced = account.rebalanced.saturating_add(row.in_msat);
    }
    account.earned = account.earned.saturating_add(row.in_msat.saturating_sub(row.out_msat));
    account.spent = account.spent.saturating_add(row.out_msat.saturating_sub(row.in_msat));
}

fn profit_footer(accounts: &[Account], days: u32) -> String {
    // The net is the difference of the two figures as they are shown.
    let total = |of: fn(&Account) -> u64| {
        let msat = signed(accounts.iter().map(of).fold(0, u64::saturating_add));
        if msat < 1_000 { msat } else { msat - msat % 1_000 }
    };
    let earned = total(|account| account.earned);
    let spent = total(|account| account.spent);
    let [earned, spent, net] = [earned, spent, earned - spent].map(whole_sat);
    format!("In sat, over {days} days: earned {earned}, spent {spent}, net {net}\n")
}

impl Listed for Account {
    const FIELDS: &[&str] = &[
        "channel",
        "sold sat",
        "earned msat",
        "refilled sat",
        "spent msat",
        "net msat",
        "paid back in days",
        "other rebalances msat",
        "opening fee msat",
        "closing fee msat",
        "closing fee incomplete",
        "other onchain fees msat",
    ];
    const COLUMNS: &[&str] =
        &["channel", "peer", "forwarded", "earned", "rebalanced", "spent", "net"];

    fn fields(&self) -> Vec<Value> {
        // Total cost divided by daily earnings.
        let payback = self.spent.saturating_mul(self.days.into()).checked_div(self.earned);
        vec![
            json!(self.channel),
            json!(self.forwarded / 1_000),
            json!(self.earned),
            json!(self.rebalanced / 1_000),
            json!(self.spent),
            json!(self.net()),
            json!(payback.filter(|_| self.spent > 0)),
            json!(self.other_rebalances),
            json!(self.onchain.map(|costs| costs.opening)),
            json!(self.onchain.map(|costs| costs.closing)),
            json!(self.onchain.map(|costs| costs.is_closing_incomplete)),
            json!(self.onchain.map(|costs| costs.wallet)),
        ]
    }

    fn cells(&self, aliases: &Aliases) -> Vec<Cell> {
        let peer = aliases.of(&self.channel).unwrap_or_else(|| "-".to_owned());
        let sums = [self.forwarded, self.earned, self.rebalanced, self.spent].map(signed);
        let sums = sums.into_iter().chain([self.net()]).map(|msat| show::right(whole_sat(msat)));
        [Cell::new(&self.channel), Cell::new(peer)].into_iter().chain(sums).collect()
    }
}

/// The costs that only the node knows.
struct OtherCosts {
    rebalances: Result<Vec<ChannelCost>, CostError>,
    onchain: Result<OnchainFees, CostError>,
}

impl OtherCosts {
    /// The costs since a Unix second.
    fn read(target: &Target, since_s: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok();
        let Some((node, runtime)) = node_of(target).zip(runtime) else {
            return Self {
                rebalances: Err(CostError::Unsupported),
                onchain: Err(CostError::Unsupported),
            };
        };
        let (rebalances, onchain) = runtime.block_on(async {
            tokio::join!(node.other_rebalances(since_s), node.onchain_fees(since_s))
        });
        Self { rebalances, onchain }
    }

    fn add_to(&self, accounts: &mut BTreeMap<String, Account>, records: &HistoryReader, days: u32) {
        let row_of = |channel: u64| records.current_id(ChannelId(channel)).to_string();
        let mut rows = BTreeMap::<String, NodeCosts>::new();
        for cost in self.rebalances.iter().flatten() {
            add(&mut rows.entry(row_of(cost.channel)).or_default().rebalances, cost.msat);
        }
        if let Ok(fees) = &self.onchain {
            for (purpose, msat) in &fees.msat {
                let sum = match *purpose {
                    Purpose::Opening(id) => &mut rows.entry(row_of(id)).or_default().opening,
                    Purpose::Closing(id) => &mut rows.entry(row_of(id)).or_default().closing,
                    _ => &mut rows.entry(ON_CHAIN.to_owned()).or_default().wallet,
                };
                add(sum, *msat);
            }
            for id in &fees.incomplete {
                rows.entry(row_of(*id)).or_default().is_closing_incomplete = true;
            }
        }
        for channel in rows.keys() {
            let new = || Account { channel: channel.clone(), days, ..Account::default() };
            accounts.entry(channel.clone()).or_insert_with(new);
        }
        for (channel, account) in accounts {
            let costs = rows.get(channel).copied().unwrap_or_default();
            account.other_rebalances = self.rebalances.is_ok().then_some(costs.rebalances);
            account.onchain = self.onchain.is_ok().then_some(costs);
        }
    }

    /// The costs outside the table, and those that are not counted.
    fn footer(&self, accounts: &[Account]) -> String {
        let mut known = Vec::new();
        let mut unknown = Vec::new();
        match &self.rebalances {
            Ok(_) => {
                let costs = accounts.iter().filter_map(|account| account.other_rebalances);
                known.push(("rebalances by other tools", costs.fold(0, u64::saturating_add)));
            }
            Err(error) => unknown.push(format!("rebalances by other tools: {error}")),
        }
        match &self.onchain {
            Ok(fees) => {
                let total = |part: fn(NodeCosts) -> u64| {
                    let costs = accounts.iter().filter_map(|account| account.onchain);
                    costs.map(part).fold(0, u64::saturating_add)
                };
                known.push(("channel openings", total(|costs| costs.opening)));
                known.push(("closes and sweeps", total(|costs| costs.closing)));
                known.push(("other on-chain fees", total(|costs| costs.wallet)));
                unknown.extend(fees.incomplete.iter().map(|id| {
                    let id = ChannelId(*id);
                    format!("a fee of closing {id}: lnd's wallet has no full record of it")
                }));
            }
            Err(error) => unknown.push(format!("on-chain fees: {error}")),
        }
        unknown.push("payments to other nodes, anchor outputs, pending transactions".to_owned());
        let mut text = String::new();
        if !known.is_empty() {
            let net = accounts.iter().map(Account::net).fold(0, i64::saturating_add);
            let net = known.iter().fold(net, |net, (_, msat)| net.saturating_sub_unsigned(*msat));
            let cost = |(what, msat): &(&str, u64)| format!("{what} {}", whole_sat(signed(*msat)));
            let costs = known.iter().map(cost).collect::<Vec<_>>().join(", ");
            text = debal_text::wrapped(&format!("Also paid: {costs}; net {}", whole_sat(net)), 2);
        }
        let omitted = |what: &String| debal_text::wrapped(&format!("Not counted: {what}"), 2);
        text.extend(unknown.iter().map(omitted));
        text
    }
}

const fn add(sum: &mut u64, msat: u64) {
    *sum = sum.saturating_add(msat);
}

fn node_of(target: &Target) -> Option<NodeClient> {
    let beside_books = || Some(client::directory_of(target).ok()?.join(CONFIG_NAME));
    let file = target.config.clone().or_else(beside_books);
    let sources = Sources { file, environment: std::env::vars().collect(), flags: Vec::new() };
    let config = AgentConfig::load(sources).ok().filter(|config| !config.is_version_1())?;
    configured_node(&config).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::books::csv;

    fn moved(kind: MoveKind, ways: [&str; 2], [in_msat, out_msat]: [u64; 2]) -> MoveRow {
        let [channel_in, channel_out] = ways.map(str::to_owned);
        let transfer_id = format!("{kind:?}{in_msat}");
        MoveRow { transfer_id, kind, channel_in, in_msat, channel_out, out_msat, done_ms: 0 }
    }

    #[test]
    fn a_refill_costs_where_it_arrives_and_a_forward_earns_where_it_leaves() {
        let mut accounts = BTreeMap::new();
        for row in [
            moved(MoveKind::Forward, ["1x1x1", "2x2x2"], [1_000_300, 1_000_000]),
            moved(MoveKind::Rebalance, ["2x2x2", "1x1x1"], [900_000, 900_060]),
        ] {
            book(&mut accounts, &row, 10);
        }
        let accounts: Vec<Account> = accounts.into_values().collect();
        assert_eq!(
            csv(&accounts).lines().skip(1).collect::<Vec<_>>(),
            ["2x2x2,1000,300,900,60,240,2,,,,,"]
        );
        let footer = "In sat, over 10 days: earned 0.300, spent 0.060, net 0.240\n";
        assert_eq!(profit_footer(&accounts, 10), footer);
        let loss = [Account { earned: 98_900, spent: 599_100, ..Account::default() }];
        assert!(profit_footer(&loss, 1).ends_with("earned 98, spent 599, net -501\n"));
        assert_eq!([-1_298_999, 0].map(whole_sat), ["-1,298", "0"]);
    }
}
