//! Checks that a test network has neither lost nor created a single msat.
//!
//! Every figure is compared with an independent one: the two ends of a channel with each other and
//! with the funding output, and each node's balance with its own ledger of payments.

use super::network::{LdkNetwork, NetworkError, OpenedChannel};
use debal_lightning::ldk::wire::{ChannelFields, LedgerFields};
use std::time::{Duration, Instant};

/// The interval between audits while the network is not yet clean.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of an audit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkAudit {
    /// Funded capacity less all balances and open HTLCs; negative if money appeared.
    pub lost_msat: i64,
    /// HTLCs still open, each counted once.
    pub open_htlcs: u64,
    /// The number of checks made.
    pub checked: u64,
    /// A message for each failed check.
    pub violations: Vec<String>,
    /// The routing fees that payers have paid.
    pub fees_msat: u64,
    /// Fees that transactions paid to the miner.
    pub chain_fees_sat: u64,
    /// The number of force closes, counted at each end that reports one.
    pub forced: u64,
    /// The number of channels that at least one end no longer lists.
    pub closed: u64,
    /// The sum of the absolute differences between each node's balance and its ledger.
    pub unexplained_msat: u64,
    /// Each node's total balance in its channels.
    pub owned_msat: Vec<u64>,
}

impl NetworkAudit {
    /// Whether nothing is lost, no HTLC is pending, and every check has passed.
    pub const fn is_clean(&self) -> bool {
        self.lost_msat == 0 && self.open_htlcs == 0 && self.violations.is_empty()
    }

    /// Counts a check, and records a violation if it does not hold.
    fn check(&mut self, holds: bool, describe: impl FnOnce() -> String) {
        self.checked = self.checked.saturating_add(1);
        if !holds {
            self.violations.push(describe());
        }
    }
}

impl LdkNetwork {
    /// Repeats the audit until it is clean or `limit` has passed, and returns the last one.
    pub async fn settle(&self, limit: Duration) -> Result<NetworkAudit, NetworkError> {
        let deadline = Instant::now() + limit;
        loop {
            let audit = self.audit().await?;
            if audit.is_clean() || Instant::now() > deadline {
                return Ok(audit);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Audits the network once. While payments are in flight, the ends may briefly differ.
    pub async fn audit(&self) -> Result<NetworkAudit, NetworkError> {
        let mut channel_lists = Vec::new();
        let mut ledgers = Vec::new();
        for (number, member) in self.members.iter().enumerate() {
            let node_error = |error| NetworkError::Node(number, error);
            channel_lists.push(member.node.list().await.map_err(node_error)?);
            ledgers.push(member.node.ledger().await.map_err(node_error)?);
        }
        let outputs = self.opened.iter().map(|opened| opened.funding.clone()).collect();
        let funding_sat = self.chain.unspent(outputs).await?;

        let mut audit = NetworkAudit::default();
        self.check_channels(&mut audit, &channel_lists, funding_sat);
        audit.owned_msat = channel_lists.iter().map(|list| total_local_msat(list)).collect();
        self.check_ledgers(&mut audit, &ledgers);

        let chain = self.chain.audit().await?;
        audit.chain_fees_sat = chain.fees_sat;
        audit.check(chain.minted_sat == chain.unspent_sat, || {
            format!("{} sat were mined, but {} are unspent", chain.minted_sat, chain.unspent_sat)
        });
        Ok(audit)
    }

    /// Compares both ends of each channel with each other, and with the funding output's value.
    fn check_channels(
        &self,
        audit: &mut NetworkAudit,
        channel_lists: &[Vec<ChannelFields>],
        funding_sat: Vec<Option<u64>>,
    ) {
        let mut lost = 0_i128;
        for (OpenedChannel { id, request, .. }, coin) in self.opened.iter().zip(funding_sat) {
            let channel_at =
                |node: usize| channel_lists.get(node)?.iter().find(|known| known.channel == *id);
            let [first, second] = request.ends.map(channel_at);
            let (Some(first), Some(second)) = (first, second) else {
                audit.closed = audit.closed.saturating_add(1);
                audit.check(false, || format!("channel {id} is closed"));
                continue;
            };

            audit.check(coin == Some(request.capacity_sat), || {
                format!(
                    "channel {id}: funded with {} sat, but the on-chain output is {coin:?}",
                    request.capacity_sat
                )
            });

            let balances_msat = i128::from(first.local_msat.0) + i128::from(second.local_msat.0);
            if first.open_htlcs == 0 && second.open_htlcs == 0 {
                check_ends_agree(audit, first, second);
                lost += i128::from(request.capacity_sat) * 1_000 - balances_msat;
            }
            audit.open_htlcs =
                audit.open_htlcs.saturating_add(u64::from(first.open_htlcs.max(second.open_htlcs)));
        }
        audit.lost_msat = i64::try_from(lost).unwrap_or(if lost > 0 { i64::MAX } else { i64::MIN });
    }

    /// Compares each node's balance with its initial balance and its ledger.
    fn check_ledgers(&self, audit: &mut NetworkAudit, ledgers: &[LedgerFields]) {
        let mut fees = self.opened.iter().flat_map(|opened| opened.request.fees);
        let has_no_fees = fees.all(|fee| fee.base_msat == 0 && fee.ppm == 0);

        let mut paid = 0_u64;
        let mut earned = 0_u64;
        for (number, (member, ledger)) in self.members.iter().zip(ledgers).enumerate() {
            paid = paid.saturating_add(ledger.fees_paid_msat);
            earned = earned.saturating_add(ledger.fees_earned_msat);
            let forced = ledger.closed.iter().filter(|closed| closed.by_force).count();
            audit.forced = audit.forced.saturating_add(u64::try_from(forced).unwrap_or(u64::MAX));

            // A restarted node may count an earned fee twice. An HTLC in flight has left a balance,
            // but is in no ledger yet.
            if (member.restarted && !has_no_fees) || audit.open_htlcs > 0 {
                continue;
            }

            let income = i128::from(ledger.received_msat) + i128::from(ledger.fees_earned_msat);
            let expected = self.initial_msat(number) + income - i128::from(ledger.paid_msat);
            let owns = audit.owned_msat.get(number).copied().map_or(0, i128::from);
            let difference = u64::try_from((owns - expected).unsigned_abs()).unwrap_or(u64::MAX);
            audit.unexplained_msat = audit.unexplained_msat.saturating_add(difference);
            audit.check(owns == expected, || {
                format!("node {number} owns {owns} msat, but its own records add up to {expected}")
            });
        }

        audit.fees_msat = paid;
        if audit.open_htlcs == 0
            && (has_no_fees || self.members.iter().all(|member| !member.restarted))
        {
            audit.check(paid == earned, || format!("{paid} msat of fees paid, {earned} earned"));
        }
    }

    /// A node's total balance when its channels were opened.
    fn initial_msat(&self, number: usize) -> i128 {
        let requests = self.opened.iter().map(|opened| opened.request);
        let ends = requests.flat_map(|request| request.ends.into_iter().zip(request.owned_msat()));
        ends.filter(|(end, _)| *end == number).map(|(_, msat)| i128::from(msat)).sum()
    }
}

fn check_ends_agree(audit: &mut NetworkAudit, first: &ChannelFields, second: &ChannelFields) {
    let agree = (first.local_msat, first.remote_msat) == (second.remote_msat, second.local_msat);
    audit.check(agree, || {
        format!(
            "channel {}: its ends report {} and {}, {} and {}",
            first.channel,
            first.local_msat,
            first.remote_msat,
            second.remote_msat,
            second.local_msat
        )
    });
}

fn total_local_msat(list: &[ChannelFields]) -> u64 {
    list.iter().map(|channel| channel.local_msat.0).fold(0, u64::saturating_add)
}
