//! *Held* channels are those whose fees the operator has set by hand.
//!
//! The rules leave a held channel's policy unchanged. That also applies when the valuation
//! evaluates the rules at other balances, so it sees the rate that the channel really charges.

use crate::decision::{Decision, Safety, Target};
use crate::rules::Rules;
use crate::state::Channel;
use std::collections::BTreeSet;

impl Rules {
    /// Keeps the policies of these channels as they are. The rules may still disable them.
    pub fn hold(&mut self, channels: BTreeSet<u64>) {
        self.held = channels;
    }

    /// The channels that were last passed to [`Self::hold`].
    pub const fn held(&self) -> &BTreeSet<u64> {
        &self.held
    }

    /// Removes the policy update from a decision if its channel is held.
    pub(crate) fn unless_held(&self, channel: &Channel, mut decision: Decision) -> Decision {
        if self.held.contains(&channel.switches.confirmed_id.unwrap_or(channel.chan_id))
            || self.splices().had_any(channel, &self.held)
        {
            decision.update = None;
            decision.target = Some(Target::default());
            decision.learned = false;
            decision.safety = Safety::default();
            decision.notes = vec!["the fee is set by hand".to_owned()];
        }
        decision
    }
}

#[cfg(test)]
mod tests {
    use crate::worth::Valuation;
    use crate::{NodeState, Options, Rules, evaluate};

    #[test]
    fn a_held_channel_keeps_its_rate_in_the_pass_and_in_the_valuation() {
        let text = "[default]\nstrategy = static\nfee_ppm = 900\n";
        let mut no_files = |name: &str| Err(format!("no file {name}"));
        let mut rules = Rules::compile(text, "rules", &mut no_files, Options::default()).unwrap();
        let limits = serde_json::json!({ "chan_reserve_sat": 0, "min_htlc_msat": 1,
            "max_pending_amt_msat": 1_000_000_000 });
        let channel = |id: u64| {
            serde_json::json!({ "chan_id": id.to_string(), "active": true, "channel_point": "aa:0", "remote_pubkey": "02bb",
                "capacity": 1_000_000, "local_balance": 500_000, "remote_balance": 500_000,
                "local_constraints": limits, "remote_constraints": limits,
                "local_policy": { "base_fee_msat": 0, "fee_ppm": 10, "time_lock_delta": 80,
                    "min_htlc_msat": 1, "max_htlc_msat": 1_000_000 } })
        };
        let state = serde_json::json!({ "channels": [channel(1), channel(2)], "node": {
            "pubkey": "02aa", "version": "0.18.5", "block_height": 850_000, "now": 1_720_000_000 } });
        let state = NodeState::from_json(&state.to_string()).unwrap();
        rules.hold([1].into());
        let decisions = evaluate(&rules, &state).decisions;
        assert!(!decisions[0].is_change() && decisions[1].is_change());
        let valuation = Valuation::new(&rules, &state);
        assert_eq!([1, 2].map(|id| valuation.fee_ppm_at(id, 100_000).unwrap()), [10, 900]);
    }
}
