//! Runs `debal ring` on a connected node. A payment is handed back as a [`BalanceOrder`], because
//! the node's agent may have to make it.

use super::cli::{Args, Command, Ring};
use super::commands::{balance, check, keep_instructions, read_node};
use super::file::{Document, RingFile};
use super::listed::{ListedMember, MemberList};
use super::pasted::Form;
use super::quote::RingSnapshot;
use crate::command::Safeguards;
use crate::engine::Payer;
use debal_lightning::access::Access;
use debal_lightning::lnd::Prefer;
use debal_lightning::lnd::services::{Availability, Service, ServiceProbe};
use debal_text::{Failure, Output};
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::Path;

/// The size limit of an input file.
const MAX_BYTES: u64 = 1 << 20;

/// `debal ring balance`, with the members of its file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BalanceOrder {
    ring: Ring,
    listed: RingFile,
    json: bool,
    /// Whether the payment is only planned.
    pub dry_run: bool,
}

impl BalanceOrder {
    /// The directory that `--state-dir` names.
    pub fn state_dir(&self) -> Option<&Path> {
        self.ring.state_dir.as_deref()
    }

    /// Sends the payment around the ring.
    ///
    /// # Errors
    /// The safeguards or the fee limit forbid it, or the node or the journal has failed.
    pub async fn run(&self, node: &dyn Payer, safeguards: &Safeguards) -> Result<Output, Failure> {
        let shown = balance(node, (&self.ring, &self.listed), safeguards, self.dry_run).await?;
        Ok(shown.into_output(self.json))
    }
}

/// The result of [`ReadList::prepare`].
#[derive(Debug)]
pub enum Prepared {
    /// The command pays nothing, and has ended.
    Done(Output),
    /// The command is `balance`.
    Balance(Box<BalanceOrder>),
}

/// A command whose file has been read.
pub struct ReadList {
    args: Args,
    document: Document,
}

impl ReadList {
    /// Reads the command's file.
    ///
    /// # Errors
    /// The file is invalid. That is reported even while the node is down.
    pub fn new(args: Args) -> Result<Self, Failure> {
        let ring = args.ring().ok_or_else(needs_agent)?;
        let document = Document::read(&read_text(&ring.file)?)?;
        // A line that was skipped as a title may prove to be a member's alias once the node's graph
        // is read. In that case the number of members is checked later, in `prepare`.
        if !document.list.may_have_skipped_alias() {
            document.ring()?;
        }
        Ok(Self { args, document })
    }

    /// Runs the command, but returns the payment of `balance` unsent. `access` holds the options
    /// that connect to `node`, which suggested commands repeat. Warnings are written to `err`.
    ///
    /// # Errors
    /// The list is invalid, or the node has failed.
    pub async fn prepare(
        self,
        node: &dyn Payer,
        access: Access,
        err: &mut dyn Write,
    ) -> Result<Prepared, Failure> {
        let Self { args: Args { command, json }, mut document } = self;
        if document.list.may_have_skipped_alias() {
            document.list.restore_aliases(&read_node(node).await?);
        }
        print_notes(document.list.notes(), err);
        let listed = document.ring()?;
        let on_node = |ring| Ring { node_words: access.words(), access: access.clone(), ..ring };

        let shown = match command {
            Command::Check { ring, no_probe } => {
                let shown = check(node, (&on_node(ring), &listed), no_probe).await?;
                if !no_probe && let Some(warning) = hold_invoice_warning(&access).await {
                    let _ = err.write_all(warning.as_bytes());
                }
                shown
            }
            Command::Balance { ring, dry_run, max_amount, state_dir } => {
                let ring = Ring { max_amount_sat: max_amount, state_dir, ..on_node(ring) };
                let order = BalanceOrder { ring, listed, json, dry_run };
                return Ok(Prepared::Balance(Box::new(order)));
            }
            Command::Keep { ring, name, .. } => {
                keep_instructions(node, (&on_node(ring), &listed), name).await?
            }
            _ => return Err(needs_agent()),
        };
        Ok(Prepared::Done(shown.into_output(json)))
    }
}

/// Reads a file, or standard input for `-`.
fn read_text(path: &Path) -> Result<String, Failure> {
    let in_file =
        |error: debal_text::TextError| Failure::invalid(format!("{}: {error}", path.display()));
    if path != Path::new("-") {
        return debal_text::read(path, MAX_BYTES).map_err(in_file);
    }

    let mut bytes = Vec::new();
    let mut input = std::io::stdin().take(MAX_BYTES + 1);
    input.read_to_end(&mut bytes).map_err(|error| Failure::invalid(error.to_string()))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(Failure::invalid("the list on standard input is too large".to_owned()));
    }
    debal_text::decode(&bytes).map_err(in_file)
}

/// The error for a subcommand without a file, such as `join`. The agent's own program runs those.
fn needs_agent() -> Failure {
    Failure::usage("only the program `debal` has this command")
}

fn print_notes(notes: impl IntoIterator<Item = String>, err: &mut dyn Write) {
    for note in notes {
        let _ = writeln!(err, "note: {note}");
    }
}

/// Returns a warning if lnd's hold invoice API is unavailable: probes then work, but payments fail.
async fn hold_invoice_warning(access: &Access) -> Option<String> {
    if access.cln_socket().is_some() {
        return None;
    }

    let probe = ServiceProbe::new(access.lnd().config(Prefer::Grpc).ok()?).ok()?;
    let Availability::Missing(error) = probe.check(Service::HoldInvoices).await else {
        return None;
    };
    let text = format!(
        "warning: no payment will succeed, because hold invoices cannot be reached: {error}. Use \
         lnd's own gRPC port."
    );
    Some(debal_text::wrapped(&text, 2))
}

/// Reads the members from the file given to `debal ring keep --write`. `connect` is called only if
/// a line may be an alias.
///
/// # Errors
/// The options or the list are invalid.
pub async fn listed_members(
    args: &Args,
    connect: impl AsyncFnOnce() -> Option<Box<dyn Payer>>,
    err: &mut dyn Write,
) -> Result<Vec<ListedMember>, Failure> {
    let ring = args.ring().ok_or_else(needs_agent)?;
    if ring.limits.has_fee_limit() {
        return Err(Failure::usage(
            "--write would ignore --max-ppm and --max-fee, so nothing was written. Leave them out, \
             and limit the agent with `debal set caps.fee_max_ppm PPM` and `debal set \
             rebalancing.budget_day_sat SAT`",
        ));
    }
    let mut document = Document::read(&read_text(&ring.file)?)?;
    document.ring()?;

    let has_alias = document.list.entries.iter().any(|entry| entry.form == Form::Alias);
    let mut graph = None;
    if (has_alias || document.list.may_have_skipped_alias())
        && let Some(node) = connect().await
    {
        graph = read_node(node.as_ref()).await.ok();
    }
    if let Some(graph) = &graph {
        document.list.restore_aliases(graph);
    }

    let list = MemberList::of(document.list, graph.as_ref()).map_err(|failure| {
        Failure::invalid(format!("nothing was written.\n{}", failure.message))
    })?;
    print_notes(list.notes, err);
    Ok(list.members)
}

/// Reads a node's view of the listed `nodes`, and sends no probe. `None` if it does not respond.
pub async fn read_ring(node: &dyn Payer, nodes: BTreeSet<NodeKey>) -> Option<RingSnapshot> {
    let (info, mut channels, mut graph) =
        tokio::try_join!(node.info(), node.channels(), node.graph()).ok()?;

    channels.retain(|channel| nodes.contains(&channel.peer));
    graph.edges.retain(|edge| edge.ends.iter().all(|end| nodes.contains(end)));
    graph.names.retain(|(key, _)| nodes.contains(key));
    Some(RingSnapshot { info, channels, graph, nodes })
}
