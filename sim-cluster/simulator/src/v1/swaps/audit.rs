//! Judges a run by the chain, the channels and the messages, not by the agents' own books.

use super::chain::{CALM_RATE, Chain, wallet_script};
use super::member::Member;
use super::{KEYS, Outcome, Violation};
use debal_htlc::Outgoing;
use debal_htlc::model::Lightning;
use debal_protocol::{LockHash, Secret};
use debal_swap::{AlertCause, Message, Swapper, Terms};
use std::collections::{BTreeMap, BTreeSet};

/// A sweep or refund may pay this many times the highest fee rate of the run.
const FEE_FACTOR: u64 = 3;

pub(super) struct Audit {
    start: u32,
    began_with_sat: [u64; 2],
    pub(super) peak_rate: u64,
    /// Requests by buyer and hash, and those that were agreed to or funded.
    requests: BTreeMap<(usize, LockHash), Terms>,
    sales: BTreeMap<(usize, LockHash), Terms>,
    funded: BTreeSet<(usize, LockHash)>,
    /// Successful payments that were deleted, by seller.
    deleted: BTreeMap<(usize, LockHash), Secret>,
    /// Those among them whose preimage the agent did not have then.
    unseen: BTreeSet<(usize, LockHash)>,
    outcome: Outcome,
}

fn funds_sat(member: usize, chain: &Chain, lightning: &Lightning) -> u64 {
    let coins = chain.coins(&wallet_script(member));
    let coins_sat: u64 = coins.iter().map(|(_, value)| value.to_sat()).sum();
    coins_sat + lightning.owned_msat(KEYS[member]).0 / 1_000
}

impl Audit {
    pub(super) fn new(chain: &Chain, lightning: &Lightning) -> Self {
        let began_with_sat = [0, 1].map(|member| funds_sat(member, chain, lightning));
        let (requests, sales, funded, deleted, unseen, outcome) = Default::default();
        let (start, peak_rate) = (chain.height(), CALM_RATE);
        Self { start, began_with_sat, peak_rate, requests, sales, funded, deleted, unseen, outcome }
    }

    pub(super) const fn blocks_run(&self, height: u32) -> u32 {
        height - self.start
    }

    fn count(&mut self, what: &str) {
        *self.outcome.counts.entry(what.to_owned()).or_default() += 1;
    }

    fn violate(&mut self, rule: &'static str, detail: String) {
        self.outcome.violations.push(Violation { rule, detail });
    }

    pub(super) fn fault(&mut self, height: u32, member: usize, fault: &str) {
        self.count(&format!("fault: {fault}"));
        self.outcome.story.push(format!("block {height}, member {member}: {fault}"));
    }

    /// The preimage of a deleted payment, as a backup of the node has it.
    pub(super) fn backup(&self, hash: LockHash) -> Option<Secret> {
        (0..2).find_map(|member| self.deleted.get(&(member, hash))).cloned()
    }

    pub(super) fn before_deletion(&mut self, index: usize, member: &Member, lightning: &Lightning) {
        for (_, hash) in self.sales.keys().filter(|(seller, _)| *seller == index) {
            if let Outgoing::Paid { secret } = lightning.state(KEYS[index], *hash).outgoing {
                self.deleted.insert((index, *hash), secret);
                let rows = member.agent.as_ref().map(Swapper::rows).unwrap_or_default();
                let done = Some(debal_swap::Outcome::Done);
                if !rows.iter().any(|row| row.hash == hash.to_string() && row.outcome == done) {
                    self.unseen.insert((index, *hash));
                }
            }
        }
    }

    pub(super) fn sent(&mut self, height: u32, from: usize, sent: &Message) {
        let (name, hash) = match *sent {
            Message::Ask(terms) => {
                self.requests.insert((from, terms.hash), terms);
                (format!("request {} sat on {}", terms.amount_sat, terms.channel), terms.hash)
            }
            Message::Agree(hash, _) => {
                let terms = self.requests.get(&(1 - from, hash));
                self.sales.extend(terms.map(|terms| ((from, hash), *terms)));
                ("agree".to_owned(), hash)
            }
            Message::Refuse(hash, why) => (format!("refuse: {why}"), hash),
            Message::Funded(hash, _) if self.funded.insert((from, hash)) => ("funded".into(), hash),
            Message::Release(hash, _) => ("release".to_owned(), hash),
            _ => return,
        };
        let line = format!("member {from}: {name} ({:.8})", hash.to_string());
        if !self.outcome.story.iter().any(|known| known.ends_with(&line)) {
            self.outcome.story.push(format!("block {height}, {line}"));
        }
    }

    pub(super) fn finish(
        &mut self,
        members: &[Member],
        chain: &Chain,
        lightning: &Lightning,
        cheated: bool,
    ) -> Outcome {
        self.count(if cheated { "peer: dishonest" } else { "peer: honest" });
        for (index, member) in members.iter().enumerate() {
            for defect in &member.defects {
                self.violate("defect", format!("member {index}: {defect}"));
            }
            for row in member.agent.as_ref().map(Swapper::rows).unwrap_or_default() {
                self.count(&format!("{:?}: {}", row.role, row.stage).to_lowercase());
                let line =
                    format!("member {index}: {:?} {} ({:.8})", row.role, row.stage, row.hash);
                self.outcome.story.push(format!("at the end, {line}"));
            }
            if !member.is_settled() {
                self.violate("stuck", format!("member {index} has a swap that never completes"));
            }
            self.check_funds(index, member, chain, lightning);
        }
        std::mem::take(&mut self.outcome)
    }

    fn check_funds(&mut self, index: usize, member: &Member, chain: &Chain, lightning: &Lightning) {
        let own = wallet_script(index);
        let mut costs_sat = 0;
        for transaction in chain.confirmed() {
            let from_wallet = chain.spent_by(transaction).is_some_and(|it| it.script_pubkey == own);
            let to_wallet = transaction.output.iter().all(|output| output.script_pubkey == own);
            let fee_sat = chain.fee_sat(transaction);
            if from_wallet || to_wallet {
                costs_sat += fee_sat;
            }
            if to_wallet && fee_sat > FEE_FACTOR * self.peak_rate {
                self.violate("fee", format!("member {index} paid {fee_sat} sat for one spend"));
            }
        }
        // A buyer has agreed to pay for the seller's sweep.
        let bought = self.funded.iter().filter(|(buyer, _)| *buyer == index);
        costs_sat +=
            bought.filter_map(|it| self.requests.get(it)).map(|it| it.sweep_sat).sum::<u64>();

        // No agent can sweep once the only copy of the preimage is deleted. It must raise an alert.
        let reported = |key: &&(usize, LockHash)| {
            use AlertCause::{PaymentUnverified, PreimageLost};
            let alert = member.alerts.get(&key.1);
            key.0 == index && matches!(alert, Some(PreimageLost | PaymentUnverified))
        };
        let excused = self.unseen.iter().filter(reported).filter_map(|key| self.sales.get(key));
        let excused: Vec<u64> = excused.map(|terms| terms.amount_sat).collect();
        excused.iter().for_each(|_| self.count(super::PREIMAGE_DELETED));

        let has_sat = funds_sat(index, chain, lightning) + costs_sat + excused.iter().sum::<u64>();
        if let Some(lost_sat @ 1..) = self.began_with_sat[index].checked_sub(has_sat) {
            self.violate("funds", format!("member {index} lost {lost_sat} sat"));
        }
    }
}
