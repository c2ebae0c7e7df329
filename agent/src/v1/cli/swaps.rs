//! `debal swaps`.

use crate::api::Op;
use crate::cli::args::Target;
use crate::cli::show::{each, number, peer_name, right, table, text, thousands};
use crate::cli::{DATA_DIR, Failure, Shown, client};
use crate::config::{AgentConfig, Sources};
use crate::error::StartError;
use crate::init::CONFIG_NAME;
use crate::v1::swaps::recover::{Recovery, Report};
use comfy_table::Cell;
use debal_protocol::Secret;
use debal_swap::Row;
use debal_text::wrapped;
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

/// Rows of the table; CSV and JSON have all.
const NEWEST: usize = 30;
/// The columns of `--csv`.
const FIELDS: [&str; 8] =
    ["since", "hash", "channel", "peer", "role", "amount_sat", "fee_sat", "stage"];

/// The subcommands of `debal swaps`.
#[derive(Debug, clap::Subcommand)]
pub enum Action {
    /// Sweep or refund open swaps after the swaps directory is lost. Stop the agent first.
    Recover {
        /// The preimage of a sale whose payment was deleted from the node.
        #[arg(long, value_name = "HEX")]
        preimage: Option<String>,
        /// The agent's data directory.
        #[arg(long, value_name = "DIR", env = "DEBAL_DATA_DIR")]
        data_dir: Option<PathBuf>,
        /// The agent's configuration file.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
}

pub(super) fn run(action: Option<Action>, target: &Target, csv: bool) -> Result<Shown, Failure> {
    let Some(Action::Recover { preimage, data_dir, config }) = action else {
        return list(target, csv);
    };
    let preimage = preimage.map(|hex| debal_crypto::bytes::decode_hex(&hex.trim().to_lowercase()));
    let preimage =
        preimage.transpose().map_err(|e| Failure::invalid(format!("--preimage: {e}")))?;
    let usual = ["", DATA_DIR].map(|directory| Path::new(directory).join(CONFIG_NAME));
    let file = config.or_else(|| data_dir.map(|directory| directory.join(CONFIG_NAME)));
    let file = file.or_else(|| usual.into_iter().find(|path| path.exists()));
    let sources = Sources { file, environment: std::env::vars().collect(), flags: Vec::new() };
    let config = AgentConfig::load(sources).map_err(|error| Failure::invalid(error.to_string()))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime
        .map_err(|error| Failure::failed(format!("cannot start the async runtime: {error}")))?;
    runtime.block_on(recover(&config, preimage.map(Secret::new)))
}

async fn recover(config: &AgentConfig, preimage: Option<Secret>) -> Result<Shown, Failure> {
    let recovery = Recovery::open(config).await.map_err(|error| match error {
        StartError::Lock(debal_store::LockError::Held { .. }) => {
            Failure::failed("the agent is running; run `debal stop` first")
        }
        error if error.is_input() => Failure::invalid(error.to_string()),
        error => Failure::failed(error.to_string()),
    })?;
    let show = |line: &str| {
        if std::io::stderr().is_terminal() {
            eprint!("\r{line:<40}\r");
        }
    };
    let report = recovery.run(preimage, |left| show(&format!("{left} blocks left to scan"))).await;
    show("");
    let Report { recovered, rows, error } = report.map_err(|e| Failure::failed(e.to_string()))?;
    let error = error.map(|error| error.to_string());
    let json = json!({ "recovered": recovered, "swaps": rows, "error": error });
    let mut out = format!("Swaps missing from the journal: {recovered}\n");
    if rows.is_empty() {
        out += "No swap is open.\n";
    } else {
        out += &newest(each(&json["swaps"]), &[]);
    }
    out.extend(rows.iter().filter_map(next_step).map(|step| wrapped(&step, 2)));
    if rows.iter().any(|row| row.outcome.is_none()) {
        out += "Start the agent to finish open swaps, or run this command again later.\n";
    }
    out.extend(error.iter().map(|error| wrapped(&format!("A swap is blocked: {error}"), 2)));
    Ok(Shown { code: error.is_some().into(), ..Shown::new(json, out) })
}

fn next_step(row: &Row) -> Option<String> {
    let swap = format!("{} sat on {}", thousands(row.amount_sat), row.channel);
    let sweep = row.back_by.map(|block| format!("{swap}: must be swept by block {block}."));
    let refund = row.refund_at.map(|block| format!("{swap}: refundable from block {block}."));
    row.alert.clone().or(sweep).or(refund)
}

fn list(target: &Target, csv: bool) -> Result<Shown, Failure> {
    let (audit, status) = (client::ask(target, &Op::Audit)?, client::ask(target, &Op::Status)?);
    let (rows, drained) = (each(&audit["swaps"]), each(&status["swaps"]["drained"]));
    let json = json!({ "swaps": rows, "drained": drained });
    if csv {
        // Scripts have come to expect the word null for a missing value.
        let field = |value: &Value| if value.is_null() { json!("null") } else { value.clone() };
        let lines = rows.iter().map(|row| FIELDS.map(|it| field(&row[it])).into());
        return Ok(Shown::new(json, crate::cli::csv::write(&FIELDS, lines)));
    }
    let mut out = match rows {
        [] if status["swaps"].is_null() => "Swaps are disabled (swaps.enabled).\n".to_owned(),
        [] => "No swaps yet.\n".to_owned(),
        _ => newest(rows, each(&status["channels"])),
    };
    out.extend(rows.iter().filter_map(|row| row["alert"].as_str()).map(|it| wrapped(it, 2)));
    for channel in drained {
        let (id, sat) = (text(channel, "channel"), thousands(number(channel, "lacks_sat")));
        out += &wrapped(&format!("{id} needs {sat} sat: {}", text(channel, "why")), 2);
    }
    Ok(Shown::new(json, out))
}

fn newest(rows: &[Value], channels: &[Value]) -> String {
    let peer = |row: &Value| {
        let channel = channels.iter().find(|channel| channel["channel"] == row["channel"]);
        let name = peer_name(channel.filter(|it| it["alias"].is_string()).unwrap_or(row));
        name.chars().take(12).collect::<String>()
    };
    let mut shown = table(&["block", "channel", "peer", "as", "amount sat", "fee sat", "state"]);
    for row in rows.iter().rev().take(NEWEST).rev() {
        shown.add_row([
            right(number(row, "since").to_string()),
            Cell::new(text(row, "channel")),
            Cell::new(peer(row)),
            Cell::new(text(row, "role")),
            right(thousands(number(row, "amount_sat"))),
            right(thousands(number(row, "fee_sat"))),
            Cell::new(text(row, "stage")),
        ]);
    }
    let fees = rows.iter().map(|row| number(row, "fee_sat")).fold(0, u64::saturating_add);
    format!("{shown}\n{} in total, {} sat in on-chain fees\n", rows.len(), thousands(fees))
}
