//! Where the money of a network is, to the msat, and whether all who should know agree.
//!
//! Nothing is believed that only one says: both ends of a channel are compared with each other,
//! with the coin that funds it, and each node's balance with its own account of payments.

use crate::ldk::network::{LdkNetwork, NetworkError};
use crate::ldk::wire::{ChannelFields, LedgerFields};
use std::time::{Duration, Instant};

/// Pause between two audits of a network that has not come to rest.
const PAUSE: Duration = Duration::from_millis(100);

/// What an audit found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkAudit {
    /// Funded capacity less all balances and open HTLCs; negative if money appeared.
    pub lost_msat: i64,
    /// HTLCs still open, each counted once.
    pub open_htlcs: u64,
    /// Comparisons made.
    pub checked: u64,
    /// Those that failed, in words.
    pub violations: Vec<String>,
    /// Fees that payers paid to the nodes between.
    pub fees_msat: u64,
    /// Fees that transactions paid to the miner.
    pub chain_fees_sat: u64,
    /// Channels closed by force.
    pub forced: u64,
    /// Channels that one end or both have no more.
    pub closed: u64,
    /// What nodes own beyond or below their own accounts, all differences added.
    pub unexplained_msat: u64,
    /// What each node owns in its channels.
    pub owned_msat: Vec<u64>,
}

impl NetworkAudit {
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

impl LdkNetwork {
    /// Audits until the network is clean or the time is over, and returns the last audit.
    ///
    /// # Errors
    /// [`NetworkError`] if a process does not answer.
    pub async fn settle(&self, limit: Duration) -> Result<NetworkAudit, NetworkError> {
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
    /// [`NetworkError`] if a process does not answer.
    pub async fn audit(&self) -> Result<NetworkAudit, NetworkError> {
        let (mut lists, mut ledgers) = (Vec::new(), Vec::new());
        for (number, member) in self.members.iter().enumerate() {
            let wrong = |error| NetworkError::Node(number, error);
            lists.push(member.node.list().await.map_err(wrong)?);
            ledgers.push(member.node.ledger().await.map_err(wrong)?);
        }
        let mut found = NetworkAudit::default();
        let outputs = self.opened.iter().map(|(_, funding, _)| funding.clone()).collect();
        let funded = self.chain.unspent(outputs).await?;
        let mut lost = 0_i128;
        for ((id, _, new), coin) in self.opened.iter().zip(funded) {
            let end = |end: usize| lists.get(end)?.iter().find(|known| known.channel == *id);
            let [first, second] = new.ends.map(end);
            let (Some(first), Some(second)) = (first, second) else {
                found.closed = found.closed.saturating_add(1);
                found.check(false, || format!("channel {id} is closed"));
                continue;
            };
            found.check(coin == Some(new.capacity_sat), || {
                format!(
                    "channel {id}: funded with {} sat, but the on-chain output is {coin:?}",
                    new.capacity_sat
                )
            });
            let sum = i128::from(first.local_msat.0) + i128::from(second.local_msat.0);
            if first.open_htlcs == 0 && second.open_htlcs == 0 {
                ends_agree(&mut found, first, second);
                lost += i128::from(new.capacity_sat) * 1_000 - sum;
            }
            found.open_htlcs =
                found.open_htlcs.saturating_add(u64::from(first.open_htlcs.max(second.open_htlcs)));
        }
        found.lost_msat = i64::try_from(lost).unwrap_or(if lost > 0 { i64::MAX } else { i64::MIN });
        found.owned_msat = lists.iter().map(|list| owned(list)).collect();
        self.accounts_match(&mut found, &ledgers);
        let chain = self.chain.audit().await?;
        found.chain_fees_sat = chain.fees_sat;
        found.check(chain.minted_sat == chain.unspent_sat, || {
            format!("{} sat were mined, but {} are unspent", chain.minted_sat, chain.unspent_sat)
        });
        Ok(found)
    }

    /// What a node owns is what it started with and what its payments made of that.
    fn accounts_match(&self, found: &mut NetworkAudit, ledgers: &[LedgerFields]) {
        let (mut paid, mut earned) = (0_u64, 0_u64);
        let fees = self.opened.iter().flat_map(|(_, _, new)| new.fees);
        let free = fees.into_iter().all(|fee| (fee.base_msat, fee.ppm) == (0, 0));
        for (number, (member, ledger)) in self.members.iter().zip(ledgers).enumerate() {
            paid = paid.saturating_add(ledger.fees_paid_msat);
            earned = earned.saturating_add(ledger.fees_earned_msat);
            let forced = ledger.closed.iter().filter(|closed| closed.by_force).count();
            found.forced = found.forced.saturating_add(u64::try_from(forced).unwrap_or(u64::MAX));
            // An HTLC in flight has left a balance, and is in no record yet.
            if (member.restarted && !free) || found.open_htlcs > 0 {
                continue;
            }
            let of = |(_, _, new): &(_, _, crate::ldk::NewChannel)| {
                let ends = new.ends.into_iter().zip(new.owned_msat());
                ends.filter(|(end, _)| *end == number)
                    .map(|(_, msat)| i128::from(msat))
                    .sum::<i128>()
            };
            let began: i128 = self.opened.iter().map(of).sum();
            let came = i128::from(ledger.received_msat) + i128::from(ledger.fees_earned_msat);
            let should = began + came - i128::from(ledger.paid_msat);
            let owns = found.owned_msat.get(number).copied().map_or(0, i128::from);
            let differs = u64::try_from((owns - should).unsigned_abs()).unwrap_or(u64::MAX);
            found.unexplained_msat = found.unexplained_msat.saturating_add(differs);
            found.check(owns == should, || {
                format!("node {number} owns {owns} msat, but its own records add up to {should}")
            });
        }
        found.fees_msat = paid;
        if found.open_htlcs == 0 && (free || self.members.iter().all(|member| !member.restarted)) {
            found.check(paid == earned, || format!("{paid} msat of fees paid, {earned} earned"));
        }
    }
}

fn ends_agree(found: &mut NetworkAudit, first: &ChannelFields, second: &ChannelFields) {
    let agree = (first.local_msat, first.remote_msat) == (second.remote_msat, second.local_msat);
    found.check(agree, || {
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

fn owned(list: &[ChannelFields]) -> u64 {
    list.iter().map(|channel| channel.local_msat.0).fold(0, u64::saturating_add)
}
