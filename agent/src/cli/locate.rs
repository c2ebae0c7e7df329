//! Finds the configuration and the data directory that a command line does not name.

use super::args::data_dir_from_environment;
use super::{DATA_DIR, SYSTEM_DIR};
use crate::config::volume::data_dir_in;
use crate::config::{AgentConfig, Sources};
use crate::store::{CONFIG_NAME, DataDir, SOCKET_NAME};
use std::path::{Path, PathBuf};

/// The directory of the tutorial.
const HOME_DIR: &str = "~/debal";

fn nearby() -> [PathBuf; 2] {
    ["", DATA_DIR].map(PathBuf::from)
}

fn installed() -> [PathBuf; 2] {
    [SYSTEM_DIR.into(), debal_access::expand_home(HOME_DIR.as_ref())]
}

fn first_config(directories: [PathBuf; 2]) -> Option<PathBuf> {
    directories.into_iter().map(|directory| directory.join(CONFIG_NAME)).find(|file| file.exists())
}

fn first_used(directories: [PathBuf; 2]) -> Option<PathBuf> {
    directories.into_iter().find(|directory| DataDir::new(directory).history().exists())
}

pub(super) fn config_in(directory: PathBuf) -> Option<PathBuf> {
    first_config([directory.clone(), data_dir_in(directory)])
}

/// The file with which `debal agent` starts here. It never starts an agent that is installed
/// elsewhere, perhaps for another user.
pub(super) fn agent_config() -> Option<PathBuf> {
    first_config(nearby()).or_else(|| config_in(data_dir_from_environment()?))
}

/// The same, or else that of an installed agent, unless another agent is meant.
pub(super) fn config() -> Option<PathBuf> {
    let is_other_meant = data_dir_from_environment().is_some() || first_used(nearby()).is_some();
    agent_config().or_else(|| first_config(installed()).filter(|_| !is_other_meant))
}

pub(super) fn data_dir() -> Option<PathBuf> {
    [nearby(), installed()].into_iter().find_map(|directories| {
        first_config(directories.clone())
            .map(|file| directory_of(&file))
            .or_else(|| first_used(directories))
    })
}

/// The data directory of a configuration file, which may name another than its own.
fn directory_of(file: &Path) -> PathBuf {
    let config = AgentConfig::load(Sources { file: Some(file.to_owned()), ..Sources::default() });
    let named = config.ok().map(|config| config.data_dir);
    named
        .filter(|named| DataDir::new(named).history().exists())
        .unwrap_or_else(|| file.with_file_name(""))
}

pub(super) fn socket() -> Option<PathBuf> {
    let directories = nearby().into_iter().chain(data_dir()).chain([SYSTEM_DIR.into()]);
    directories.map(|directory| directory.join(SOCKET_NAME)).find(|socket| socket.exists())
}
