//! The arguments of `debal channel`.

use crate::cli::args::{ParseError, Target, parse_ppm};
use clap::{Args, Subcommand};

fn parse_base_fee(word: &str) -> Result<u32, ParseError> {
    Ok(debal_text::amount::msat(word)?.try_into()?)
}

/// Channels of the embedded ledger. To open one, one side runs `expect`, then the other `open`.
#[derive(Debug, Subcommand)]
pub enum ChannelAction {
    /// Agree in advance to a channel that the peer will open.
    Expect(NewChannel),
    /// Open a channel that the peer expects.
    Open(NewChannel),
    /// List open and pending channels.
    List {
        #[command(flatten)]
        target: Target,
    },
    /// Cancel a channel that has not opened yet.
    Cancel(OneChannel),
    /// Close a channel cooperatively; the final balances are settled outside DEBAL.
    Close(OneChannel),
}

/// An existing channel.
#[derive(Debug, Args)]
pub struct OneChannel {
    /// The channel id: 800000x4x0, 800000:4:0 or lnd's number.
    pub channel: String,
    #[command(flatten)]
    pub target: Target,
}

/// A new channel as this end sees it. Both ends must name the same channel and capacity.
#[derive(Debug, Args)]
pub struct NewChannel {
    /// The channel id: 800000x4x0, 800000:4:0 or lnd's number.
    pub channel: String,
    /// The peer's identity, in hex.
    #[arg(long, value_name = "NODE")]
    pub peer: String,
    /// Capacity.
    #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
    pub capacity: u64,
    /// Initial local balance; the remainder is the peer's.
    #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
    pub local: u64,
    /// Our base fee.
    #[arg(long, value_name = "MSAT", default_value_t = 1_000, value_parser = parse_base_fee)]
    pub base_fee_msat: u32,
    /// Our fee rate.
    #[arg(long, value_name = "PPM", default_value_t = 100, value_parser = parse_ppm)]
    pub fee_ppm: u32,
    #[command(flatten)]
    pub target: Target,
}
