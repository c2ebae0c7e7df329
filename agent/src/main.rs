//! The `debal` program.
//!
//! All logic is in the library, because the cluster launcher calls the same function.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    debal::cli::run(std::env::args_os())
}
