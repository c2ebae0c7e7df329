//! Finds a node's agents by its public key, and has one of them, the *master*, run a command's
//! payments and fee changes, so that they obey its settings.
//!
//! A [`Card`] is what an agent publishes about itself to the other users of this machine.
//! `docs/spec/precedence.md` has the rules.

use super::agent_node::{FoundAgent, print_progress};
use super::selected::Selected;
use super::{Failure, locate};
use crate::liquidity::jobs::Job;
use crate::node::{Card, NodeClient};
use crate::store::DataDir;
use debal_fees_manager::cli::{Job as FeeJob, Safeguards as FeeSafeguards, Submitted};
use debal_lightning::access::selection::Selection;
use debal_lightning::lnd::Prefer;
use debal_rebalance::engine::Payer;
use debal_rebalance::{Safeguards, Stop};
use debal_text::Output;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

const OVERRIDE: &str = "--ignore-unreachable-agent";

/// The option that overrides a refusal which is due to an agent that cannot be asked.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(super) struct Override {
    /// Go on without the budget, exclusions and fee rules of an agent that cannot be reached or
    /// identified.
    #[arg(long, global = true)]
    pub(super) ignore_unreachable_agent: bool,
}

impl Override {
    /// Refuses because of an agent that cannot be asked, unless the operator has overridden that.
    pub(super) fn refuse(self, cause: impl Display, next_step: &str) -> Result<(), Failure> {
        if self.ignore_unreachable_agent {
            return Ok(());
        }
        let text = format!("nothing was changed, because {cause}. {next_step}, or add {OVERRIDE}");
        Err(Failure::failed(text).with_kind("unreachable_agent"))
    }
}

/// The agents of one node.
#[derive(Default)]
struct Agents {
    /// The agent that runs the command's job.
    master: Option<FoundAgent>,
    /// The cards of the node's other agents.
    others: Vec<Card>,
}

/// Finds the master of the selected node, for a command that pays or changes fees.
pub(super) struct Master {
    pub(super) selected: Selected,
    pub(super) overriding: Override,
}

impl Master {
    /// The agents in all directories that the command knows of, the selected one first.
    fn candidates(&self, cards: &[Card]) -> Vec<FoundAgent> {
        // A forged card could otherwise lead the command to another user's socket.
        let own_directories = cards.iter().map(|card| card.directory.clone());
        let own_directories =
            own_directories.filter(|path| path.exists() && DataDir::new(path).is_owned_by_us());
        let others =
            locate::all_data_dirs().chain(own_directories).map(|path| FoundAgent::at(path, None));

        let mut seen = BTreeSet::new();
        let all = self.selected.agent.clone().into_iter().chain(others);
        all.filter(|agent| seen.insert(agent.directory.resolved())).collect()
    }

    /// Finds the agents of the node with this public key. With `needs_history`, an agent is ignored
    /// if it is not running and has no fee history.
    async fn agents_of(&self, key: &str, needs_history: bool) -> Result<Agents, Failure> {
        let mut others = Card::find(key).or_else(|error| {
            let cause = format!("an agent of this node does not respond ({error})");
            self.overriding.refuse(cause, "Restart that agent").map(|()| Vec::new())
        })?;
        let selecting = self.selected.selecting_agent().map(|agent| agent.directory.resolved());

        let mut found = Vec::new();
        for agent in self.candidates(&others) {
            let directory = agent.directory.resolved();
            if needs_history && !agent.directory.fee_history().exists() && !agent.is_running() {
                continue;
            }
            if selecting.as_ref() == Some(&directory) {
                found.push(agent);
                continue;
            }

            match key_of(&agent).await {
                Ok(agent_key) if agent_key.as_deref() == Some(key) => found.push(agent),
                Ok(_) => {}
                Err(failure) => {
                    let cause = format!(
                        "the agent in {} may manage this node, and its key cannot be read ({})",
                        directory.display(),
                        failure.message
                    );
                    self.overriding.refuse(cause, "Start that agent's node")?;
                }
            }
        }

        // A running agent becomes the master, and otherwise the first one.
        let running = found.iter().position(FoundAgent::is_running);
        let master = found.into_iter().nth(running.unwrap_or(0));
        let master_directory = master.as_ref().map(|agent| agent.directory.resolved());
        others.retain(|card| Some(&card.directory) != master_directory.as_ref());
        Ok(Agents { master, others })
    }

    /// The node's agent, for a command that only reads. It is also `None` if the search fails.
    pub(super) async fn agent_for_reading(&self, key: &str) -> Option<FoundAgent> {
        let needs_history = true;
        self.agents_of(key, needs_history).await.ok()?.master
    }

    /// Whether the command can have the agent run a job, or can take its place.
    fn can_use(&self, agent: &FoundAgent) -> bool {
        let is_selecting = self.selected.selecting_agent().is_some();
        is_selecting || agent.is_running() || agent.directory.is_owned_by_us()
    }

    /// Refuses because the agent in `directory` has `role`, and the command cannot reach it.
    fn refuse_unreachable(&self, directory: &std::path::Path, role: &str) -> Result<(), Failure> {
        let directory = debal_text::visible(&directory.to_string_lossy()).into_owned();
        let cause = format!("the agent in {directory} {role}, and this command cannot reach it");
        let next_step = "Run the command as that agent's user, such as with `sudo -u debal`";
        self.overriding.refuse(cause, next_step)
    }

    /// Has the node's agent run a payment. On a node without one, the command pays by itself, with
    /// `standalone_safeguards`.
    pub(super) async fn pay(
        &self,
        job: Job,
        client: &NodeClient,
        payer: &dyn Payer,
        standalone_safeguards: impl FnOnce() -> Result<Safeguards, Failure>,
    ) -> Result<Output, Failure> {
        let Agents { mut master, others } = match payer.info().await {
            Ok(info) => {
                let needs_history = false;
                self.agents_of(&info.key.to_string(), needs_history).await?
            }
            Err(error)
                if self.candidates(&[]).is_empty() || self.overriding.ignore_unreachable_agent =>
            {
                return Err(Failure::failed(error).with_kind("node"));
            }
            Err(error) => {
                let text =
                    format!("{error}. Nothing was paid, because the node's agent is unknown");
                return Err(Failure::failed(text).with_kind("node"));
            }
        };

        // A payment must not bypass an agent's budget. So it is refused if the master is unusable,
        // or if there are other agents and no master is running.
        let lacks_settings = |agent: &FoundAgent| {
            !agent.is_running()
                && agent.config_file().is_none()
                && !locate::variables_describe_agent()
        };
        let unusable = master.take_if(|agent| !self.can_use(agent) || lacks_settings(agent));
        let has_running_master = master.as_ref().is_some_and(FoundAgent::is_running);
        let unreachable =
            others.into_iter().filter(|_| !has_running_master).map(|card| card.directory);
        let mut unreachable = unreachable.chain(unusable.map(|agent| agent.directory.resolved()));
        if let Some(directory) = unreachable.next().filter(|_| !job.is_dry_run()) {
            self.refuse_unreachable(&directory, "has this node's budget and exclusions")?;
        }

        if let Some(agent) = master {
            return agent.run(job, client).await;
        }

        let mut safeguards = standalone_safeguards()?;
        if !job.is_dry_run() {
            safeguards.stop = Stop::on_signals().map_err(Failure::failed)?;
        }
        match job {
            Job::Rebalance(line) => line.run(payer, &safeguards, &print_progress).await,
            Job::BalanceRing(order) => order.run(payer, &safeguards).await,
            Job::Fees(_) | Job::RestoreLimits { .. } => Err(Failure::failed("that is no payment")),
        }
    }

    /// Has the node's agent run a fee job, or returns what the command must obey without one.
    pub(super) async fn change_fees(
        &self,
        job: &FeeJob,
        client: &NodeClient,
        key: &str,
    ) -> Result<Submitted, Failure> {
        let needs_history = true;
        let Agents { mut master, mut others } = self.agents_of(key, needs_history).await?;

        // If the command cannot use the master, it treats it like the other agents: it makes a card
        // for it, and obeys that card's restrictions.
        if let Some(agent) = master.take_if(|agent| !self.can_use(agent)) {
            let only_reads = true;
            others.push(agent.executor(client.clone(), only_reads)?.card(key.to_owned())?);
        }

        let overrides = self.overriding.ignore_unreachable_agent;
        for card in others.iter().filter(|_| !overrides) {
            card.admit(job).map_err(|failure| Failure {
                message: format!(
                    "{}. Run that as the agent's user, or add {OVERRIDE}",
                    failure.message
                ),
                ..failure
            })?;
        }
        if let Some(agent) = master {
            return agent.run(Job::Fees(Box::new(job.clone())), client).await.map(Submitted::Done);
        }

        // Fee rules that learn from forwards would mistake a group's cycles for demand. Only the
        // member's agent knows which forwards were cycles.
        if let Some(member) = others.iter().find(|card| card.is_member)
            && job.applies_rules()
            && job.learns()
        {
            self.refuse_unreachable(&member.directory, "knows which forwards were cycles")?;
        }

        let held = others.iter().flat_map(|card| card.held.iter().copied()).collect();
        let mut safeguards = FeeSafeguards { held, ..FeeSafeguards::default() };
        if job.applies_rules() && !others.is_empty() && !overrides {
            let key = key.to_owned();
            safeguards.stop = Some(Arc::new(move || {
                // The rules stop while an agent is paused, or does not respond.
                !Card::find(&key).is_ok_and(|cards| cards.iter().all(|card| !card.is_paused))
            }));
        }
        Ok(Submitted::NoAgent(safeguards))
    }
}

/// The public key of an agent's node; `None` if it has no node.
async fn key_of(agent: &FoundAgent) -> Result<Option<String>, Failure> {
    if let Some(key) = agent.directory.fee_history_owner() {
        return Ok(Some(key));
    }
    let Some(access) = agent.node() else { return Ok(None) };

    let selected = Selected { selection: Selection::of(&access), agent: None };
    let records = selected.connect(Prefer::Grpc).await?.client.records();
    let identity = records.map_err(Failure::failed)?.identity().await;
    Ok(Some(identity.map_err(Failure::failed)?.key))
}
