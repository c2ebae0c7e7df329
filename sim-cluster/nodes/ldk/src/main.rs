//! See [`debal_ldk::cli`].

fn main() -> std::process::ExitCode {
    debal_ldk::cli::main()
}
