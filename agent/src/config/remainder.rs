//! The settings that still let the agent spend or share after its last ring has ended.

use super::{AgentConfig, BUDGET, EditError, GOAL, LiquidityConfig, RingName, SettingsFile};
use debal_liquidity::{Goal, GoalScope, Mode};

/// A description of what the settings still allow, and the command that undoes it.
#[derive(serde::Serialize)]
pub(crate) struct Remainder {
    pub(crate) text: String,
    pub(crate) command: String,
}

impl SettingsFile {
    /// Describes the settings that remain after the ring `ended`; `None` if there are none, or if
    /// the node has another ring.
    pub(crate) fn remainder_after(&self, ended: &RingName) -> Result<Option<Remainder>, EditError> {
        if self.rings()?.iter().any(|ring| ring.name != *ended) {
            return Ok(None);
        }

        let liquidity = LiquidityConfig::load(self.sources())?;
        let group = liquidity.group(&AgentConfig::load(self.sources().clone())?);
        let mut effects = Vec::new();
        let mut command = "debal set".to_owned();

        if liquidity.mode() == Some(Mode::Act) {
            let budget = self.shown(BUDGET).unwrap_or_default();
            effects.push(format!("change fees and spend {budget} sat a day without approval"));
            command += " mode observe";
        }

        let mut unset = Vec::new();
        if liquidity.goal == Goal::Balance {
            effects.push("lend to the trusted members of any group".to_owned());
            unset.extend([GOAL, GoalScope::KEY, "group.trusted_band"]);
        }
        if group.shares_private_channels {
            effects.push("share private channels with a group".to_owned());
            unset.push("group.private_channels");
        }
        if group.shares_demand {
            effects.push("share counts of forwards with a group".to_owned());
            unset.push("group.share_demand");
        }

        let written = self.written_keys()?;
        unset.retain(|key| written.iter().any(|known| known == key));
        command.extend(unset.iter().map(|key| format!(" --unset {key}")));
        let text = format!("The agent may still {}. To undo that, run", effects.join("; "));
        Ok((!effects.is_empty()).then_some(Remainder { text, command }))
    }
}
