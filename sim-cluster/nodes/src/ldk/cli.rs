//! The commands `debal-ldk chain` and `debal-ldk node`. Each runs until it is stopped.

use crate::ldk::chain::ChainService;
use crate::ldk::node::{Node, NodeService, Options, Store};
use crate::ldk::serve::{Service, serve};
use crate::ldk::token::Token;
use clap::{Args, Parser, Subcommand, ValueEnum};
use std::error::Error;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Rust's usual exit code after a panic.
const PANIC_EXIT_CODE: i32 = 101;
const USAGE_EXIT_CODE: u8 = 2;

/// LDK nodes on a private regtest chain, for tests and clusters.
#[derive(Debug, Parser)]
#[command(name = "debal-ldk", version, about, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a regtest chain; its state is kept in memory only
    Chain(Common),
    /// Run a node; its state is stored in its directory
    Node(NodeArguments),
}

#[derive(Debug, Args)]
struct Common {
    /// Data directory, with the API token and a node's files
    #[arg(long, value_name = "DIR")]
    directory: PathBuf,
    /// Loopback address of the control API
    #[arg(long, value_name = "ADDRESS", value_parser = loopback_address)]
    control: SocketAddr,
    /// Exit when standard input is closed
    #[arg(long)]
    with_parent: bool,
}

#[derive(Debug, Args)]
struct NodeArguments {
    #[command(flatten)]
    common: Common,
    /// The node's alias
    #[arg(long, value_name = "NAME", default_value = "debal-ldk")]
    alias: String,
    /// Loopback address for peer connections
    #[arg(long, value_name = "ADDRESS", value_parser = loopback_address)]
    listen: SocketAddr,
    /// Address of the chain's control API
    #[arg(long, value_name = "ADDRESS", value_parser = loopback_address)]
    chain: SocketAddr,
    /// File with the chain's API token
    #[arg(long, value_name = "FILE")]
    chain_token: PathBuf,
    /// The bitcoin network; this test node supports only regtest
    #[arg(long, value_enum, default_value_t = Network::Regtest)]
    network: Network,
    /// Do not fsync files: safe if the process is killed, but not on power loss
    #[arg(long)]
    no_flush: bool,
    /// Forget what payments have shown about liquidity this many times as fast
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clock_scale: u32,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Network {
    Regtest,
}

/// Runs the command line.
pub fn main() -> ExitCode {
    run(std::env::args_os())
}

/// Runs a command line whose first word is the program's name. `sim-cluster ldk` calls this.
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments = match Arguments::try_parse_from(words) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Help and the version arrive as errors too; clap prints each to the right stream.
            drop(error.print());
            return ExitCode::from(if error.use_stderr() { USAGE_EXIT_CODE } else { 0 });
        }
    };

    // LDK panics if it cannot persist its state. The other threads must not continue then.
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        default_hook(panic);
        std::process::exit(PANIC_EXIT_CODE);
    }));

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let result = runtime.map_err(Into::into).and_then(|runtime| {
        let result = runtime.block_on(async {
            match arguments.command {
                Command::Chain(common) => chain(&common).await,
                Command::Node(arguments) => node(arguments).await,
            }
        });
        // The remaining tasks have nothing left to write.
        runtime.shutdown_background();
        result
    });

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn chain(common: &Common) -> Result<(), Box<dyn Error>> {
    std::fs::create_dir_all(&common.directory)?;
    let service = Arc::new(ChainService::new());
    let serving = listen(common, service);
    tokio::select! {
        ended = serving => ended,
        () = stdin_closed(common.with_parent) => Ok(()),
    }
}

async fn node(arguments: NodeArguments) -> Result<(), Box<dyn Error>> {
    let NodeArguments { common, alias, listen: peer_address, chain, chain_token, .. } = arguments;
    let flush = !arguments.no_flush;
    let store = Store::open(&common.directory, flush)?;
    let chain = crate::ldk::cluster::Chain::new(chain, &chain_token)?;
    let options = Options { alias, listen: peer_address, flush };
    let node = Node::start(store, chain, options).await?;
    node.set_clock_scale(arguments.clock_scale);

    let serving = listen(&common, Arc::new(NodeService(Arc::clone(&node))));
    tokio::select! {
        ended = serving => ended,
        ended = node.ended() => ended.map_or(Ok(()), |reason| Err(reason.into())),
        () = stdin_closed(common.with_parent) => Ok(()),
    }
}

async fn listen(common: &Common, service: Arc<impl Service>) -> Result<(), Box<dyn Error>> {
    let token = Token::load_or_create(&common.directory)?;
    let listener = TcpListener::bind(common.control).await?;
    serve(listener, token, service).await;
    Ok(())
}

/// Returns once standard input is closed, or never unless `is_enabled`.
async fn stdin_closed(is_enabled: bool) {
    if !is_enabled {
        return std::future::pending().await;
    }
    let (sender, closed) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        // A read error counts as closed.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        let _ = sender.send(());
    });
    let _ = closed.await;
}

fn loopback_address(text: &str) -> Result<SocketAddr, String> {
    let address: SocketAddr =
        text.parse().map_err(|_| format!("{text:?} is not an address such as 127.0.0.1:30100"))?;
    if address.ip().is_loopback() {
        Ok(address)
    } else {
        Err(format!("{address} is not a loopback address; use 127.0.0.1"))
    }
}
