//! The `sim-cluster` program. Called as `sim-cluster debal ...` it is the agent, and as
//! `sim-cluster ldk ...` it is a Lightning node or its chain.

use std::ffi::OsString;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let first = arguments.nth(1);
    if first.as_ref().is_some_and(|first| first == "debal") {
        return sim_cluster::passthrough::run(arguments);
    }
    if first.as_ref().is_some_and(|first| first == sim_cluster::passthrough::DISHONEST) {
        return sim_cluster::passthrough::run_dishonest(arguments);
    }
    if first.is_some_and(|first| first == sim_cluster::passthrough::LDK) {
        return debal_nodes::ldk::cli::run(
            std::iter::once(OsString::from("debal-ldk")).chain(arguments),
        );
    }

    sim_cluster::cli::main()
}
