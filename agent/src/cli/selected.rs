//! The node that a command line selects, and the connection to it.
//!
//! A node can be named by several *sources*, such as options, variables or an agent's
//! configuration. `debal_lightning::access::selection` ranks them.

use super::Failure;
use super::agent_node::FoundAgent;
use crate::config::NodeAccess;
use crate::node::NodeClient;
use debal_lightning::access::Access;
use debal_lightning::access::candidate::Candidate;
use debal_lightning::access::selection::{Inputs, Precedence, Selection, Source, select};
use debal_lightning::lnd::Prefer;
use debal_lightning::lnd::choice::choose;
use debal_rebalance::engine::Payer;

/// The selected node, and the agent that was found for this command line. That agent may manage a
/// different node.
pub(super) struct Selected {
    pub(super) selection: Selection,
    pub(super) agent: Option<FoundAgent>,
}

/// The selected node at the address that accepts a connection.
pub(super) struct Connected {
    pub(super) client: NodeClient,
    /// The options by which a suggested command reaches the same node.
    pub(super) access: Access,
    candidate: Option<Candidate>,
}

impl Selected {
    /// Selects the node. The node of `agent` is considered only if `inputs` lists an agent as a
    /// source.
    pub(super) fn new(inputs: &Inputs, agent: Option<FoundAgent>, precedence: Precedence) -> Self {
        Self { selection: select(inputs, precedence, || agent.as_ref()?.node()), agent }
    }

    /// Fails if the agent is the highest-ranking source but has no node, because the next source
    /// may name a node that the operator did not mean. Falling back is allowed if no option has
    /// named the agent. A command that `writes` also requires that no variable has named it, and
    /// that its configuration is valid.
    pub(super) fn check(
        &self,
        inputs: &Inputs,
        precedence: Precedence,
        writes: bool,
    ) -> Result<(), Failure> {
        let was_first = inputs.ranking(precedence).first().is_some_and(|source| source.is_agent());
        let Some(agent) = self.agent.as_ref().filter(|_| was_first) else { return Ok(()) };
        if self.selection.source.is_agent() {
            return Ok(());
        }

        let is_broken = || agent.config_file().is_some() && agent.configuration().is_none();
        if agent.source == Source::NamedAgent || (writes && (agent.is_named || is_broken())) {
            return Err(agent.no_node());
        }
        Ok(())
    }

    /// The agent, if it has selected the node.
    pub(super) fn selecting_agent(&self) -> Option<&FoundAgent> {
        self.agent.as_ref().filter(|_| self.selection.source.is_agent())
    }

    /// Chooses the address, and checks the credentials, without calling the node's API.
    pub(super) async fn connect(&self, prefer: Prefer) -> Result<Connected, Failure> {
        let mut access = self.selection.access.clone();
        if let Some(socket) = access.cln_socket() {
            let client = NodeClient::new(NodeAccess::Cln { socket });
            return Ok(Connected { client, access, candidate: None });
        }

        let candidate = choose(&self.selection.candidates).await;
        let candidate = candidate.map_err(|error| Failure::failed(error).with_kind("node"))?;
        let credentials = candidate.lnd.config(prefer);
        credentials
            .map_err(|error| Failure::invalid(error.see("--cert-path", "--macaroon-path")))?;

        access.network.clone_from(&candidate.lnd.network);
        access.grpc.clone_from(&candidate.lnd.grpc);
        let client = NodeClient::new(NodeAccess::Lnd(candidate.lnd.clone()));
        Ok(Connected { client, access, candidate: Some(candidate.clone()) })
    }

    /// Connects for a payment or a probe. If the operator may have meant another node, it prints
    /// which one is used.
    pub(super) async fn connect_payer(&self) -> Result<(Connected, Box<dyn Payer>), Failure> {
        let access = &self.selection.access;
        if access.cln_socket().is_some() && access.names_lnd() {
            let text =
                "--cln-rpc and --lightning-dir cannot be used with --lnddir, --grpc or --rest";
            return Err(Failure::usage(text));
        }

        let connected = self.connect(Prefer::Grpc).await?;
        let payer = connected.client.payer()?;
        if self.selection.has_alternative() {
            let notice = self.notice(payer.as_ref(), connected.candidate.as_ref()).await;
            super::agent_node::print_progress(&debal_text::wrapped(&notice, 2));
        }
        Ok((connected, payer))
    }

    /// A client that only reads, if the node can be reached.
    pub(super) async fn reader(&self) -> Option<Box<dyn Payer>> {
        self.connect(Prefer::Grpc).await.ok()?.client.payer().ok()
    }

    async fn notice(&self, node: &dyn Payer, candidate: Option<&Candidate>) -> String {
        let Selection { source, passed_over, .. } = &self.selection;
        // The node's name is optional here. If the node is down, the command reports that later.
        let info = node.info().await;
        let name =
            info.map(|info| format!(", {} ({}),", debal_text::visible(&info.name), info.key));
        let address =
            candidate.map_or_else(|| "its socket".to_owned(), |chosen| chosen.describe(*source));

        let mut text =
            format!("Using the node of {source}{} at {address}.", name.unwrap_or_default());
        let others: Vec<String> = passed_over.iter().map(ToString::to_string).collect();
        if !others.is_empty() {
            text += &format!(" Not used: {}.", others.join(", "));
        }
        if let Some(chosen) = candidate.filter(|chosen| !chosen.passed_over_networks().is_empty()) {
            text += &format!(
                " The network is {}; lnd's directory also serves {}, which --network selects.",
                chosen.lnd.network,
                chosen.passed_over_networks().join(" and ")
            );
        }
        text
    }
}
