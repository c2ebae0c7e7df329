//! Where the money of a network is, to the msat, and whether all who should know agree.
//!
//! lnd tells a channel's balances in satoshi and the sum of a node's channels in msat. So the ends
//! of a channel are compared to the satoshi, and each node with its own account of payments to the
//! msat. Whoever opened a channel pays for its commitment: that lies in no balance.

use crate::lnd::rest::{list, number, text};
use crate::lnd::{LndNetwork, Result};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Pause between two audits of a network that has not come to rest.
const PAUSE: Duration = Duration::from_millis(300);
/// Weight of a commitment transaction without HTLCs, with anchors (BOLT 3).
const COMMIT_WEIGHT: u64 = 1_124;
/// Weight of each HTLC above the dust limit.
const HTLC_WEIGHT: u64 = 172;
/// Both anchors.
const ANCHORS_SAT: u64 = 660;
/// More than a run has of anything.
const MANY: u32 = 1_000_000;

/// What an audit found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LndAudit {
    /// Funded capacity less all balances, open HTLCs and commitment fees; negative if money
    /// appeared.
    pub lost_msat: i64,
    /// HTLCs still open, each counted once.
    pub open_htlcs: u64,
    /// Comparisons made.
    pub checked: u64,
    /// Those that failed, in words.
    pub violations: Vec<String>,
    /// Fees that payers paid to the nodes between.
    pub fees_msat: u64,
    /// Fees that the nodes' transactions paid to the miner.
    pub chain_fees_sat: u64,
    /// Channels closed by force.
    pub forced: u64,
}

/// What one node says of itself.
struct Account {
    channels: Vec<Value>,
    owned_msat: u64,
    paid_msat: u64,
    received_msat: u64,
    fees_paid_msat: u64,
    fees_earned_msat: u64,
}

impl LndAudit {
    /// Nothing lost, nothing open, nothing that does not match.
    #[must_use]
    pub const fn is_clean(&self) -> bool {
        self.lost_msat == 0 && self.open_htlcs == 0 && self.violations.is_empty()
    }

    fn check(&mut self, holds: bool, otherwise: impl FnOnce() -> String) {
        self.checked = self.checked.saturating_add(1);
        if !holds {
            self.violations.push(otherwise());
        }
    }
}

impl LndNetwork {
    /// Audits until the network is clean or the time is over, and returns the last audit.
    ///
    /// # Errors
    /// A node that does not answer.
    pub async fn settle(&self, limit: Duration) -> Result<LndAudit> {
        let deadline = Instant::now() + limit;
        loop {
            let found = self.audit().await?;
            if found.is_clean() || Instant::now() > deadline {
                return Ok(found);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// One look at everything. While payments run, ends may differ for a moment.
    ///
    /// # Errors
    /// A node that does not answer.
    pub async fn audit(&self) -> Result<LndAudit> {
        let mut found = LndAudit::default();
        let mut accounts = Vec::with_capacity(self.members.len());
        for number in 0..self.members.len() {
            accounts.push(self.account(number, &mut found).await?);
        }
        self.channels_agree(&mut found, &accounts);
        self.accounts_match(&mut found, &accounts);
        Ok(found)
    }

    async fn account(&self, node: usize, found: &mut LndAudit) -> Result<Account> {
        let Some(member) = self.members.get(node) else {
            return Err(crate::lnd::Failed(format!("there is no node {node}")));
        };
        let rest = &member.rest;
        let channels = rest.get("/v1/channels").await?;
        let balance = rest.get("/v1/balance/channels").await?;
        let payments = rest.get(&format!("/v1/payments?max_payments={MANY}")).await?;
        let invoices = rest.get(&format!("/v1/invoices?num_max_invoices={MANY}")).await?;
        let words = json!({ "start_time": "0", "num_max_events": 50_000 });
        let forwards = rest.post("/v1/switch", &words).await?;
        let coins = rest.get("/v1/transactions").await?;
        let closed = rest.get("/v1/channels/closed").await?;
        let sum = |sum: u64, next: u64| sum.saturating_add(next);
        let all = |answer: &Value, name: &str, what: &str| {
            list(answer, name).map(|one| number(one, what)).fold(0, sum)
        };
        let settled = list(&invoices, "invoices").filter(|one| text(one, "state") == "SETTLED");
        let fees_paid_msat = all(&payments, "payments", "fee_msat");
        let fees_sat = all(&coins, "transactions", "total_fees");
        found.chain_fees_sat = found.chain_fees_sat.saturating_add(fees_sat);
        let forced = |one: &&Value| text(one, "close_type").contains("FORCE");
        let forced = list(&closed, "channels").filter(forced).count();
        found.forced = found.forced.saturating_add(u64::try_from(forced).unwrap_or(u64::MAX));
        Ok(Account {
            channels: list(&channels, "channels").cloned().collect(),
            owned_msat: balance.get("local_balance").map_or(0, |own| number(own, "msat")),
            paid_msat: all(&payments, "payments", "value_msat").saturating_add(fees_paid_msat),
            received_msat: settled.map(|one| number(one, "amt_paid_msat")).fold(0, sum),
            fees_paid_msat,
            fees_earned_msat: all(&forwards, "forwarding_events", "fee_msat"),
        })
    }

    /// Both ends of a channel mirror each other, and its coin lies on the chain.
    fn channels_agree(&self, found: &mut LndAudit, accounts: &[Account]) {
        let known: Vec<BTreeMap<&str, &Value>> = accounts
            .iter()
            .map(|one| one.channels.iter().map(|c| (text(c, "channel_point"), c)).collect())
            .collect();
        let mut lost = 0_i128;
        for opened in &self.opened {
            let end = |node: usize| known.get(node)?.get(opened.point.as_str()).copied();
            let [Some(first), Some(second)] = opened.new.ends.map(end) else {
                found.check(false, || format!("channel {} is closed", opened.id));
                continue;
            };
            lost += i128::from(opened.new.capacity_sat) * 1_000;
            let sides = |end: &Value| (number(end, "local_balance"), number(end, "remote_balance"));
            let ((local, remote), (other_local, other_remote)) = (sides(first), sides(second));
            let open = |end: &Value| list(end, "pending_htlcs").count();
            let open = u64::try_from(open(first).max(open(second))).unwrap_or(u64::MAX);
            found.check(open > 0 || (local, remote) == (other_remote, other_local), || {
                format!(
                    "channel {}: its ends report {local} and {remote}, {other_local} and \
                     {other_remote} sat",
                    opened.id
                )
            });
            found.open_htlcs = found.open_htlcs.saturating_add(open);
            let (txid, output) = opened.point.split_once(':').unwrap_or_default();
            let coin = self.ground(|ground| ground.chain(&["gettxout", txid, output]));
            let coin = coin.ok().and_then(|text| serde_json::from_str::<Value>(&text).ok());
            let btc = coin.as_ref().and_then(|coin| coin.get("value")?.as_f64());
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
            let sat = btc.map(|btc| (btc * 1e8).round() as u64);
            found.check(sat == Some(opened.new.capacity_sat), || {
                let capacity = opened.new.capacity_sat;
                format!("channel {}: funded with {capacity} sat, on-chain {sat:?}", opened.id)
            });
        }
        for account in accounts {
            lost -= i128::from(account.owned_msat);
            lost -=
                account.channels.iter().map(|own| i128::from(commitment_msat(own))).sum::<i128>();
        }
        // What is on its way is in no balance.
        if found.open_htlcs == 0 {
            found.lost_msat =
                i64::try_from(lost).unwrap_or(if lost > 0 { i64::MAX } else { i64::MIN });
        }
    }

    /// What a node owns is what it started with and what its payments made of that.
    fn accounts_match(&self, found: &mut LndAudit, accounts: &[Account]) {
        let mut earned = 0_u64;
        for (node, account) in accounts.iter().enumerate() {
            found.fees_msat = found.fees_msat.saturating_add(account.fees_paid_msat);
            earned = earned.saturating_add(account.fees_earned_msat);
            let ends = self
                .opened
                .iter()
                .flat_map(|opened| opened.new.ends.into_iter().zip(opened.new.owned_sat()));
            let own = ends.filter(|(end, _)| *end == node);
            let began = own.map(|(_, sat)| i128::from(sat) * 1_000);
            let commitments = account.channels.iter().map(|own| i128::from(commitment_msat(own)));
            let should = began.sum::<i128>() - commitments.sum::<i128>()
                + i128::from(account.received_msat)
                + i128::from(account.fees_earned_msat)
                - i128::from(account.paid_msat);
            let owns = i128::from(account.owned_msat);
            found.check(owns == should || found.open_htlcs > 0, || {
                format!("node {node} owns {owns} msat, but its own records add up to {should}")
            });
        }
        let paid = found.fees_msat;
        found.check(paid == earned || found.open_htlcs > 0, || {
            format!("{paid} msat of fees paid, {earned} earned")
        });
    }
}

/// What the opener of a channel has put into its commitment transaction; nothing for the other end.
pub fn commitment_msat(channel: &Value) -> u64 {
    if channel.get("initiator") != Some(&Value::Bool(true)) {
        return 0;
    }
    let weight = COMMIT_WEIGHT + HTLC_WEIGHT * list(channel, "pending_htlcs").count() as u64;
    let fee_sat = number(channel, "fee_per_kw").saturating_mul(weight) / 1_000;
    fee_sat.saturating_add(ANCHORS_SAT).saturating_mul(1_000)
}
