//! See [`debal_nodes::ldk::cli`].

fn main() -> std::process::ExitCode {
    debal_nodes::ldk::cli::main()
}
