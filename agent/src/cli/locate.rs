//! Finds the configuration and the data directory that a command line does not name.
//!
//! The order is the table in `docs/spec/precedence.md`.

use super::args::{Target, data_dir_from_environment};
use crate::config::volume::data_dir_in;
use crate::config::{AgentConfig, NodeAccess, Sources, table};
use crate::store::DEFAULT_DIRECTORY;
use crate::store::{CONFIG_NAME, DataDir, SOCKET_NAME, system_dir};
use std::path::{Path, PathBuf};

/// The data directory that the tutorial tells operators to create.
const HOME_DIR: &str = "~/debal";
/// The keys that name a Lightning node. If a variable sets one of them, `debal agent` needs no
/// configuration file.
const NODE_KEYS: [&str; 6] = [
    "lightning.lnddir",
    "lightning.grpc",
    "lightning.rest",
    "lightning.cln_rpc",
    "lightning.lightning_dir",
    "lightning.ldk",
];

/// The working directory, and the default data directory below it.
fn nearby() -> [PathBuf; 2] {
    ["", DEFAULT_DIRECTORY].map(PathBuf::from)
}

/// A sentence to append to an error that no agent was found. It is `None` unless this user is
/// denied access to the system-wide data directory, which the package installs.
pub(super) fn forbidden_note() -> Option<String> {
    let directory = system_dir();
    debal_lightning::lnd::files::is_forbidden(&directory.join(CONFIG_NAME)).then(|| {
        format!(
            ". Permission denied for {}; to use its agent, run as its user",
            directory.display()
        )
    })
}

/// The data directories of installed agents: the system-wide one, and that of the tutorial.
fn installed() -> [PathBuf; 2] {
    [system_dir(), debal_lightning::access::expand_home(HOME_DIR.as_ref())]
}

fn first_config(directories: [PathBuf; 2]) -> Option<PathBuf> {
    directories.into_iter().map(|directory| directory.join(CONFIG_NAME)).find(|file| file.exists())
}

/// The first of the directories in which an agent has run, and so has left a history.
fn first_used(directories: [PathBuf; 2]) -> Option<PathBuf> {
    directories.into_iter().find(|directory| DataDir::new(directory).history().exists())
}

pub(super) fn config_in(directory: PathBuf) -> Option<PathBuf> {
    first_config([directory.clone(), data_dir_in(directory)])
}

/// The configuration file that `debal agent` uses by default: one near the working directory, or
/// else in `DEBAL_DATA_DIR`. An agent that is installed elsewhere is never started, because it may
/// belong to another user.
pub(super) fn agent_config() -> Option<PathBuf> {
    first_config(nearby()).or_else(|| config_in(data_dir_from_environment()?))
}

/// The file of [`agent_config`], or else that of an installed agent. The latter is ignored if the
/// environment or a nearby data directory indicates another agent or another node.
pub(super) fn config() -> Option<PathBuf> {
    let is_other_meant = data_dir_from_environment().is_some() || first_used(nearby()).is_some();
    agent_config().or_else(|| {
        first_config(installed()).filter(|file| !is_other_meant && !variables_replace_node(file))
    })
}

/// Whether `DEBAL_*` variables name an agent's node.
pub(super) fn variables_describe_agent() -> bool {
    let mut knobs = NODE_KEYS.into_iter().filter_map(table::find);
    knobs.any(|knob| std::env::var_os(knob.variable()).is_some_and(|value| !value.is_empty()))
}

/// Whether `DEBAL_*` variables override the node that the configuration `file` names.
fn variables_replace_node(file: &Path) -> bool {
    variables_describe_agent()
        && node_in(file).is_some_and(|own| node_with(file, std::env::vars().collect()) != Some(own))
}

/// The node that a configuration file names by itself.
pub(super) fn node_in(file: &Path) -> Option<NodeAccess> {
    node_with(file, Vec::new())
}

fn node_with(file: &Path, environment: Vec<(String, String)>) -> Option<NodeAccess> {
    let sources = Sources { file: Some(file.to_owned()), environment, flags: Vec::new() };
    AgentConfig::load(sources).ok()?.node
}

fn first_data_dir(directories: [PathBuf; 2]) -> Option<PathBuf> {
    first_config(directories.clone())
        .map(|file| directory_of(&file))
        .or_else(|| first_used(directories))
}

pub(super) fn data_dir() -> Option<PathBuf> {
    first_data_dir(nearby()).or_else(|| first_data_dir(installed()))
}

/// Every directory in which a command looks for the agent of its node.
pub(super) fn all_data_dirs() -> impl Iterator<Item = PathBuf> {
    let usual = nearby().into_iter().chain(installed());
    let usual = usual.filter_map(|directory| first_data_dir([directory.clone(), directory]));
    data_dir_from_environment().map(data_dir_in).into_iter().chain(usual)
}

/// The directory of an installed agent, if neither `target` nor the working directory selects one.
pub(super) fn installed_data_dir(target: &Target) -> Option<PathBuf> {
    if target.is_named() || first_data_dir(nearby()).is_some() {
        return None;
    }
    first_data_dir(installed())
}

/// The configuration file in a usual place that names `directory` as its data directory.
pub(super) fn config_of(directory: &DataDir) -> Option<PathBuf> {
    let files = nearby().into_iter().chain(installed()).map(|usual| usual.join(CONFIG_NAME));
    files
        .filter(|file| file.exists())
        .find(|file| DataDir::new(directory_of(file)).resolved() == directory.resolved())
}

/// The data directory that a configuration file names, if an agent has run there. Otherwise it is
/// the directory that contains the file.
fn directory_of(file: &Path) -> PathBuf {
    let config = AgentConfig::load(Sources { file: Some(file.to_owned()), ..Sources::default() });
    let named = config.ok().map(|config| config.data_dir);
    named
        .filter(|named| DataDir::new(named).history().exists())
        .unwrap_or_else(|| file.with_file_name(""))
}

pub(super) fn socket() -> Option<PathBuf> {
    let directories = nearby().into_iter().chain(data_dir()).chain([system_dir()]);
    directories.map(|directory| directory.join(SOCKET_NAME)).find(|socket| socket.exists())
}
