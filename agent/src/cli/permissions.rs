//! `debal permissions`: bakes a macaroon, or prints the command for one or for a rune.

use super::{CommandOutput, Failure, agent};
use crate::config::{AgentConfig, BAKED_NAME, Baking, LiquidityConfig, NodeAccess, SettingsFile};
use crate::node::Requirements;
use crate::node::permission::{
    GROUP_TASKS, Task, UnknownTask, bake_macaroon, create_rune, with_group,
};
use debal_lightning::lnd::bakery::ROOT_KEY_ID;
use debal_lightning::lnd::records::BOOK_METHODS;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Default, clap::Args)]
pub struct Args {
    /// Tasks to allow, combined into one credential: observe, fees, settle or rebalance (moves
    /// funds), group (all that a member needs; can pay invoices), join (membership without
    /// payments) [default: what the configuration needs].
    #[arg(value_name = "TASK", value_parser = parse_task)]
    tasks: Vec<Tasks>,
    /// Also allow what a group's member needs, before creating or joining a group.
    #[arg(long)]
    group: bool,
    /// Also allow `debal profit` and `debal advise` to read the node's payments and invoices.
    #[arg(long)]
    profit: bool,
    /// Bake the configuration's macaroon from lnd's admin macaroon, store it, and use it. It can
    /// read the books, and cannot write on chain.
    #[arg(long, conflicts_with_all = ["tasks"])]
    bake: bool,
    /// The macaroon to bake from [default: admin.macaroon in lnd's directory].
    #[arg(long, value_name = "FILE", requires = "bake", value_parser = super::args::home_path())]
    admin_macaroon: Option<PathBuf>,
    /// The configuration file [default: debal.toml here or in the data directory].
    #[arg(long, value_name = "FILE", conflicts_with = "tasks")]
    #[arg(value_parser = super::args::home_path())]
    config: Option<PathBuf>,
    /// The agent's data directory, which has its configuration file.
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    #[arg(value_parser = super::args::home_path())]
    data_dir: Option<PathBuf>,
}

/// The tasks that one argument stands for.
#[derive(Clone, Debug)]
struct Tasks(Vec<Task>);

fn parse_task(word: &str) -> Result<Tasks, UnknownTask> {
    Ok(Tasks(match word {
        "rebalance" => vec![Task::Observe, Task::Settle],
        "group" => GROUP_TASKS.to_vec(),
        _ => vec![word.parse()?],
    }))
}

pub(super) fn run(mut args: Args) -> Result<CommandOutput, Failure> {
    args.config = args.config.or(args.data_dir.take().map(agent::config_of));
    if args.bake {
        return bake(args);
    }
    if !args.tasks.is_empty() {
        let group = args.group || args.tasks.iter().any(|word| word.0 == GROUP_TASKS);
        let tasks: Vec<Task> = args.tasks.into_iter().flat_map(|word| word.0).collect();
        return Ok(credential_commands(&tasks, group, args.profit));
    }

    let sources = agent::sources(args.config, Vec::new());
    if sources.file.is_none() && args.profit && !args.group {
        return Ok(credential_commands(&[Task::Observe], args.group, args.profit));
    }
    if sources.file.is_none() {
        return Err(Failure::usage(
            "there is no debal.toml here; pass --config FILE, or name the tasks to allow",
        ));
    }

    let config = AgentConfig::load(sources.clone())?;
    let mut needs = Requirements::of(&config, &LiquidityConfig::load(&sources)?);
    needs.in_group |= args.group;
    let mut shown = credential_commands(&needs.tasks(), needs.joins_cycles(), args.profit);
    shown.text.insert_str(0, &format!("The configuration needs: {}\n\n", needs.arguments()));
    Ok(shown)
}

/// Bakes the macaroon that a configuration file needs.
pub(super) fn bake_for(config: &std::path::Path) -> Result<CommandOutput, Failure> {
    bake(Args { config: Some(config.to_owned()), ..Args::default() })
}

fn bake(args: Args) -> Result<CommandOutput, Failure> {
    let path = agent::existing_config(args.config, super::args::data_dir_from_environment())?;
    let sources = agent::sources(Some(path.clone()), Vec::new());
    let config = AgentConfig::load(sources.clone())?;
    crate::store::DataDir::new(&config.data_dir).check_config(&sources)?;
    let liquidity = LiquidityConfig::load(&sources)?;
    let NodeAccess::Lnd(settings) = crate::daemon::configured_node(&config)?.access else {
        return Err(Failure::invalid("only lnd needs a macaroon"));
    };

    let mut needs = Requirements::of(&config, &liquidity);
    needs.in_group |= args.group;
    if liquidity.has_web_admin() {
        needs = needs.with_dashboard();
    }

    // If the agent bakes its own macaroon when it starts, this command writes the same file.
    let automatic = liquidity.baking();
    let default_file = path.with_file_name(BAKED_NAME);
    let file = automatic.as_ref().map_or(default_file, |baking| baking.file.clone());
    let is_in_use = settings.macaroon.as_ref() == Some(&file);
    let mut baking = automatic.unwrap_or(Baking { place: settings, file });
    // Bake from the macaroon that was passed. `None` selects lnd's admin macaroon.
    if args.admin_macaroon.is_some() || baking.is_restricted() {
        baking.place.macaroon = args.admin_macaroon;
    }

    let methods = super::node_books::block_on(async {
        let baked = crate::node::bake(&baking, &needs).await;
        baked.map_err(|error| Failure::failed(format!("cannot bake a macaroon: {error}")))
    })?;

    let mut text = format!("Baked {} for: {}\n", baking.file.display(), needs.arguments());
    text += &format!("`lncli deletemacaroonid {ROOT_KEY_ID}` revokes it.\n");
    if !is_in_use {
        let change = ("lightning.macaroon_path".to_owned(), Some(BAKED_NAME.to_owned()));
        SettingsFile::new(sources).set(&[change].into())?;
        text += "Saved lightning.macaroon_path. If the agent is running, restart it.\n";
    }
    Ok(CommandOutput::new(json!({ "macaroon": baking.file, "methods": methods }), text))
}

/// Formats the commands that create an lnd macaroon and a Core Lightning rune for `tasks`.
fn credential_commands(tasks: &[Task], group: bool, profit: bool) -> CommandOutput {
    let (mut lnd, mut cln) =
        if group { with_group(tasks) } else { (bake_macaroon(tasks), create_rune(tasks)) };

    // An agent also needs to read the node's payments and invoices: to keep the books, and to
    // protect the liquidity that the node's own payments need.
    let reads_books = profit || group || tasks.contains(&Task::Observe);
    let book_methods = debal_lightning::lnd::circular::allow_list().chain(BOOK_METHODS);
    for method in book_methods.filter(|_| reads_books) {
        let grant = format!(" uri:{method}");
        if !lnd.contains(&grant) {
            lnd += &grant;
        }
    }
    for method in debal_lightning::cln::records::allow_list().filter(|_| reads_books) {
        let grant = format!("\"method={method}\"");
        // The rune's first restriction lists the allowed methods.
        if let Some(end) = cln.find(']').filter(|_| !cln.contains(&grant)) {
            cln.insert_str(end, &format!(",{grant}"));
        }
    }

    let text = format!(
        "lnd:\n  {lnd}\n\nCore Lightning (no rune is needed for its RPC socket):\n  {cln}\n"
    );
    CommandOutput::new(json!({ "bake_macaroon": lnd, "create_rune": cln }), text)
}
