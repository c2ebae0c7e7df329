//! `debal-ldk chain` and `debal-ldk node`: one process each, until somebody ends it.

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

/// Exit code after a panic, as Rust's own programs have it.
const PANICKED: i32 = 101;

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
    #[arg(long, value_name = "ADDRESS", value_parser = own_address)]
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
    #[arg(long, value_name = "ADDRESS", value_parser = own_address)]
    listen: SocketAddr,
    /// Address of the chain's control API
    #[arg(long, value_name = "ADDRESS", value_parser = own_address)]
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
#[must_use]
pub fn main() -> ExitCode {
    run(std::env::args_os())
}

/// Runs a command line, the program's name first: for another program that contains this one.
#[must_use]
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments = match Arguments::try_parse_from(words) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Help and version are no errors; clap prints both kinds where they belong.
            drop(error.print());
            return ExitCode::from(u8::from(error.use_stderr()) * 2);
        }
    };
    // LDK panics rather than go on from what is not written. Nothing may go on around it.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(PANICKED);
    }));
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let done = runtime.map_err(Into::into).and_then(|runtime| {
        let done = runtime.block_on(async {
            match arguments.command {
                Command::Chain(common) => chain(&common).await,
                Command::Node(arguments) => node(arguments).await,
            }
        });
        // Nothing that still runs has anything left to write.
        runtime.shutdown_background();
        done
    });
    match done {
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
    let serving = listen(common, Arc::clone(&service));
    tokio::select! {
        ended = serving => ended,
        () = service.stopped() => Ok(()),
        () = parent_gone(common.with_parent) => Ok(()),
    }
}

async fn node(arguments: NodeArguments) -> Result<(), Box<dyn Error>> {
    let NodeArguments { common, alias, listen: peers_at, chain, chain_token, .. } = arguments;
    let flush = !arguments.no_flush;
    let store = Store::open(&common.directory, flush)?;
    let chain = debal_lightning::ldk::Chain::new(chain, &chain_token)?;
    let options = Options { alias, listen: peers_at, flush };
    let node = Node::start(store, chain, options).await?;
    node.set_clock_scale(arguments.clock_scale);
    let serving = listen(&common, Arc::new(NodeService(Arc::clone(&node))));
    tokio::select! {
        ended = serving => ended,
        ended = node.ended() => ended.map_or(Ok(()), |why| Err(why.into())),
        () = parent_gone(common.with_parent) => Ok(()),
    }
}

async fn listen(common: &Common, service: Arc<impl Service>) -> Result<(), Box<dyn Error>> {
    let token = Token::of(&common.directory)?;
    let listener = TcpListener::bind(common.control).await?;
    serve(listener, token, service).await;
    Ok(())
}

/// Returns once standard input ends, if that matters.
async fn parent_gone(matters: bool) {
    if !matters {
        return std::future::pending().await;
    }
    let (tell, gone) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        // An input that cannot be read has ended too.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        let _ = tell.send(());
    });
    let _ = gone.await;
}

fn own_address(text: &str) -> Result<SocketAddr, String> {
    let address: SocketAddr =
        text.parse().map_err(|_| format!("{text:?} is not an address such as 127.0.0.1:30100"))?;
    if address.ip().is_loopback() {
        Ok(address)
    } else {
        Err(format!("{address} is not a loopback address; use 127.0.0.1"))
    }
}
