//! Audits an lnd network: all funds must be accounted for, and the nodes' records must agree.
//!
//! lnd reports a channel's balances in sat, and only a node's total in msat. So the two ends of a
//! channel are compared in sat, and each node's total is compared with its payment history in msat.
//! The opener of a channel pays the commitment fee, which is part of neither balance.

use crate::lnd::rest::{list, number, text};
use crate::lnd::{LndNetwork, Result};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time between two audits while the network settles.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// The weight of an anchor commitment transaction without HTLCs (BOLT 3).
const COMMIT_WEIGHT: u64 = 1_124;
/// The weight that each HTLC above the dust limit adds.
const HTLC_WEIGHT: u64 = 172;
/// The value of both anchor outputs.
const ANCHORS_SAT: u64 = 660;
/// The page size for payments and invoices, which is more than any run has.
const MAX_RECORDS: u32 = 1_000_000;

/// The result of an audit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LndAudit {
    /// The funded capacity less all balances and commitment fees, or 0 while HTLCs are pending. It
    /// is negative if funds have appeared.
    pub lost_msat: i64,
    /// The number of pending HTLCs.
    pub open_htlcs: u64,
    /// The number of checks.
    pub checked: u64,
    /// A description of each check that failed.
    pub violations: Vec<String>,
    /// The routing fees that payers have paid.
    pub fees_msat: u64,
    /// The fees of the nodes' on-chain transactions.
    pub chain_fees_sat: u64,
    /// The force-closed channels, counted at each end that lists them.
    pub forced: u64,
}

/// One node's own records.
struct Account {
    channels: Vec<Value>,
    owned_msat: u64,
    paid_msat: u64,
    received_msat: u64,
    fees_paid_msat: u64,
    fees_earned_msat: u64,
}

impl Account {
    /// The commitment fees and anchors of the channels that the node has opened.
    fn commitments_msat(&self) -> i128 {
        self.channels.iter().map(|channel| i128::from(commitment_msat(channel))).sum()
    }
}

impl LndAudit {
    /// Whether no funds are lost, no HTLC is pending and no check has failed.
    pub const fn is_clean(&self) -> bool {
        self.lost_msat == 0 && self.open_htlcs == 0 && self.violations.is_empty()
    }

    fn check(&mut self, holds: bool, describe: impl FnOnce() -> String) {
        self.checked = self.checked.saturating_add(1);
        if !holds {
            self.violations.push(describe());
        }
    }
}

impl LndNetwork {
    /// Repeats the audit until it is clean or `limit` has passed, and returns the last one.
    pub async fn settle(&self, limit: Duration) -> Result<LndAudit> {
        let deadline = Instant::now() + limit;
        loop {
            let audit = self.audit().await?;
            if audit.is_clean() || Instant::now() > deadline {
                return Ok(audit);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Audits the network once. While payments run, the ends of a channel may differ briefly.
    pub async fn audit(&self) -> Result<LndAudit> {
        let mut audit = LndAudit::default();
        let mut accounts = Vec::with_capacity(self.members.len());
        for number in 0..self.members.len() {
            accounts.push(self.account(number, &mut audit).await?);
        }
        self.check_channels(&mut audit, &accounts);
        self.check_accounts(&mut audit, &accounts);
        Ok(audit)
    }

    /// Reads a node's records, and adds its on-chain fees and force closes to `audit`.
    async fn account(&self, node: usize, audit: &mut LndAudit) -> Result<Account> {
        let Some(member) = self.members.get(node) else {
            return Err(crate::lnd::Failed(format!("there is no node {node}")));
        };
        let rest = &member.rest;
        let channels = rest.get("/v1/channels").await?;
        let balance = rest.get("/v1/balance/channels").await?;
        let payments = rest.get(&format!("/v1/payments?max_payments={MAX_RECORDS}")).await?;
        let invoices = rest.get(&format!("/v1/invoices?num_max_invoices={MAX_RECORDS}")).await?;
        let request = json!({ "start_time": "0", "num_max_events": 50_000 });
        let forwards = rest.post("/v1/switch", &request).await?;
        let transactions = rest.get("/v1/transactions").await?;
        let closed = rest.get("/v1/channels/closed").await?;

        let add = |sum: u64, next: u64| sum.saturating_add(next);
        let total = |response: &Value, name: &str, field: &str| {
            list(response, name).map(|entry| number(entry, field)).fold(0, add)
        };

        let settled = list(&invoices, "invoices").filter(|entry| text(entry, "state") == "SETTLED");
        let fees_paid_msat = total(&payments, "payments", "fee_msat");
        let fees_sat = total(&transactions, "transactions", "total_fees");
        audit.chain_fees_sat = audit.chain_fees_sat.saturating_add(fees_sat);

        let is_forced = |entry: &&Value| text(entry, "close_type").contains("FORCE");
        let forced = list(&closed, "channels").filter(is_forced).count();
        audit.forced = audit.forced.saturating_add(u64::try_from(forced).unwrap_or(u64::MAX));

        Ok(Account {
            channels: list(&channels, "channels").cloned().collect(),
            owned_msat: balance.get("local_balance").map_or(0, |own| number(own, "msat")),
            paid_msat: total(&payments, "payments", "value_msat").saturating_add(fees_paid_msat),
            received_msat: settled.map(|entry| number(entry, "amt_paid_msat")).fold(0, add),
            fees_paid_msat,
            fees_earned_msat: total(&forwards, "forwarding_events", "fee_msat"),
        })
    }

    /// Checks that both ends of each channel agree, and that its funding output is unspent. Also
    /// computes the lost amount.
    fn check_channels(&self, audit: &mut LndAudit, accounts: &[Account]) {
        let by_outpoint: Vec<BTreeMap<&str, &Value>> = accounts
            .iter()
            .map(|entry| {
                entry
                    .channels
                    .iter()
                    .map(|channel| (text(channel, "channel_point"), channel))
                    .collect()
            })
            .collect();

        let mut lost = 0_i128;
        for opened in &self.opened {
            let end = |node: usize| by_outpoint.get(node)?.get(opened.point.as_str()).copied();
            let [Some(first), Some(second)] = opened.new.ends.map(end) else {
                audit.check(false, || format!("channel {} is closed", opened.id));
                continue;
            };
            lost += i128::from(opened.new.capacity_sat) * 1_000;

            let local = number(first, "local_balance");
            let remote = number(first, "remote_balance");
            let other_local = number(second, "local_balance");
            let other_remote = number(second, "remote_balance");
            let ends_agree = (local, remote) == (other_remote, other_local);

            let count_htlcs = |end: &Value| list(end, "pending_htlcs").count();
            let open_htlcs = count_htlcs(first).max(count_htlcs(second));
            let open_htlcs = u64::try_from(open_htlcs).unwrap_or(u64::MAX);
            audit.check(open_htlcs > 0 || ends_agree, || {
                format!(
                    "channel {}: its ends report {local} and {remote}, {other_local} and \
                     {other_remote} sat",
                    opened.id
                )
            });
            audit.open_htlcs = audit.open_htlcs.saturating_add(open_htlcs);

            let (txid, output) = opened.point.split_once(':').unwrap_or_default();
            let coin = self.ground(|ground| ground.chain(&["gettxout", txid, output]));
            let coin = coin.ok().and_then(|text| serde_json::from_str::<Value>(&text).ok());
            let btc = coin.as_ref().and_then(|coin| coin.get("value")?.as_f64());
            let sat = btc.map(|btc| (btc * 1e8).round() as u64);
            audit.check(sat == Some(opened.new.capacity_sat), || {
                let capacity = opened.new.capacity_sat;
                format!("channel {}: funded with {capacity} sat, on-chain {sat:?}", opened.id)
            });
        }

        for account in accounts {
            lost -= i128::from(account.owned_msat);
            lost -= account.commitments_msat();
        }
        // A pending HTLC is part of neither balance, and would count as lost.
        if audit.open_htlcs == 0 {
            audit.lost_msat =
                i64::try_from(lost).unwrap_or(if lost > 0 { i64::MAX } else { i64::MIN });
        }
    }

    /// Checks that each node's balance follows from its initial balance and its payments, and that
    /// the fees paid equal the fees earned.
    fn check_accounts(&self, audit: &mut LndAudit, accounts: &[Account]) {
        let mut earned = 0_u64;
        for (node, account) in accounts.iter().enumerate() {
            audit.fees_msat = audit.fees_msat.saturating_add(account.fees_paid_msat);
            earned = earned.saturating_add(account.fees_earned_msat);

            let ends = self
                .opened
                .iter()
                .flat_map(|opened| opened.new.ends.into_iter().zip(opened.new.owned_sat()));
            let own_ends = ends.filter(|(end, _)| *end == node);
            let initial_msat: i128 = own_ends.map(|(_, sat)| i128::from(sat) * 1_000).sum();
            let expected = initial_msat - account.commitments_msat()
                + i128::from(account.received_msat)
                + i128::from(account.fees_earned_msat)
                - i128::from(account.paid_msat);

            let actual = i128::from(account.owned_msat);
            audit.check(actual == expected || audit.open_htlcs > 0, || {
                format!("node {node} owns {actual} msat, but its own records add up to {expected}")
            });
        }

        let paid = audit.fees_msat;
        audit.check(paid == earned || audit.open_htlcs > 0, || {
            format!("{paid} msat of fees paid, {earned} earned")
        });
    }
}

/// The commitment fee and the anchors, if this end has opened the channel, and otherwise 0.
pub fn commitment_msat(channel: &Value) -> u64 {
    if channel.get("initiator") != Some(&Value::Bool(true)) {
        return 0;
    }
    let weight = COMMIT_WEIGHT + HTLC_WEIGHT * list(channel, "pending_htlcs").count() as u64;
    let fee_sat = number(channel, "fee_per_kw").saturating_mul(weight) / 1_000;
    fee_sat.saturating_add(ANCHORS_SAT).saturating_mul(1_000)
}
