//! Runs the agent within this executable: `sim-cluster debal ...` is the same as `debal ...`.
//!
//! So a fresh clone needs only one cargo command, and the launcher need not search for `debal`.
//! Each agent still runs in its own process, so that crashes and kills are real.

use std::ffi::OsString;
use std::process::ExitCode;

/// The first argument that makes this executable run as `debal-ldk`.
pub const LDK: &str = "ldk";

/// Runs the agent's command line with the arguments after `debal`.
pub fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    // A killed launcher cannot stop its agents, so the kernel is asked to kill them.
    #[cfg(target_os = "linux")]
    if let Err(error) =
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
    {
        eprintln!("warning: this agent will outlive a killed launcher: {error}");
    }
    debal::cli::run(std::iter::once(OsString::from("debal")).chain(arguments))
}

/// The first argument for [`run_dishonest`].
pub const DISHONEST: &str = "dishonest-debal";

/// As [`run`], for a member that forges messages in `chaos`.
pub fn run_dishonest(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    crate::chaos::dishonest::install();
    run(arguments)
}
