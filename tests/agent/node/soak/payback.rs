//! The accounts of the payback limit, from the node's flows.

use super::world::{DAY_S, Kind, World};
use std::collections::{BTreeMap, BTreeSet};

pub const PAYBACK_PERIOD_S: u64 = 45 * DAY_S;

/// The purchases from one peer. Bought balance leaves first, and only its fees recover its cost.
#[derive(Default)]
pub struct Account {
    stock_msat: u64,
    pub cost_msat: u64,
    pub unrecovered_msat: u64,
    pub profit_msat: u64,
    ends_s: u64,
}

/// The accounts by peer, without the flows at the indices in `unknown`.
pub fn open_accounts(world: &World, unknown: &BTreeSet<usize>) -> BTreeMap<u64, Account> {
    let known = world.flows.iter().enumerate().filter(|(index, _)| !unknown.contains(index));
    let mut accounts = BTreeMap::<u64, Account>::new();
    for (_, flow) in known {
        if let Some(index) = flow.outgoing {
            let account = accounts.entry(world.channels[index].peer).or_default();
            let taken_msat = account.stock_msat.min(flow.debit_msat());
            account.stock_msat -= taken_msat;
            if flow.kind == Kind::Forward {
                let fee_msat = flow.fee_msat * taken_msat / flow.amount_msat;
                account.profit_msat += fee_msat.saturating_sub(account.unrecovered_msat);
                account.unrecovered_msat = account.unrecovered_msat.saturating_sub(fee_msat);
            }
        }
        if flow.kind == Kind::AgentRebalance {
            let account = accounts.entry(world.peer_of(flow.incoming)).or_default();
            if account.ends_s <= flow.at_s {
                *account = Account::default();
            }
            account.stock_msat += flow.amount_msat;
            account.unrecovered_msat += flow.fee_msat;
            account.cost_msat += flow.fee_msat;
            account.ends_s = flow.at_s + PAYBACK_PERIOD_S;
        }
    }
    accounts.retain(|_, account| account.ends_s > world.now_s);
    accounts
}
