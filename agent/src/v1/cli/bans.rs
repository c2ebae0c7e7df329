//! `debal bans`: peers that are excluded from cycles and swaps after a loss.

use crate::api::Extension;
use crate::cli::args::Target;
use crate::cli::{Failure, Shown, client};
use serde_json::Value;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Lift the ban of this peer: its member id or node key, or the first 8 characters.
    #[arg(long, value_name = "PEER")]
    lift: Option<String>,
    #[command(flatten)]
    target: Target,
}

pub(super) fn run(args: Args) -> Result<Shown, Failure> {
    let answer = client::ask(&args.target, &Extension::Bans { lift: args.lift })?;
    let mut text = String::new();
    if answer["lifted"].is_object() {
        text += &format!("Lifted the ban of {}.\n", short(&answer["lifted"]));
    }
    match answer["bans"].as_array().filter(|bans| !bans.is_empty()) {
        None => text += "No peer is banned.\n",
        Some(bans) => {
            text += "member    Lightning node\n";
            for ban in bans {
                text += &format!("{}  {}\n", short(ban), ban["node"].as_str().unwrap_or("unknown"));
            }
            text += "\nFunds were lost to these peers; `debal events` and `debal swaps` show how.\n\
                     `debal bans --lift MEMBER` allows cycles and swaps with one again.\n";
        }
    }
    Ok(Shown::new(answer, text))
}

fn short(ban: &Value) -> &str {
    ban["member"].as_str().and_then(|member| member.get(..8)).unwrap_or_default()
}
