//! `debal doctor`: runs the node checks and prints their findings.

use super::{CommandOutput, Failure, agent};
use crate::config::{AgentConfig, LiquidityConfig};
use crate::doctor::{Check, Doctor, Finding, Probes, Severity};
use serde_json::json;
use std::path::PathBuf;

/// Width of the severity column.
const INDENT: usize = 9;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The configuration file [default: debal.toml here or in the data directory].
    #[arg(long, value_name = "FILE")]
    #[arg(value_parser = super::args::home_path())]
    config: Option<PathBuf>,
    /// The agent's data directory, which has its configuration file.
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    #[arg(value_parser = super::args::home_path())]
    data_dir: Option<PathBuf>,
    /// Override one key of the configuration; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// lnd's configuration file [default: lnd.conf in lightning.lnddir].
    #[arg(long, value_name = "FILE")]
    #[arg(value_parser = super::args::home_path())]
    lnd_conf: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<CommandOutput, Failure> {
    let sources = agent::sources(args.config.or(args.data_dir.map(agent::config_of)), args.set);
    let config = AgentConfig::load(sources.clone())?;
    let mut doctor = Doctor::new(&config, &LiquidityConfig::load(&sources)?).ok_or_else(|| {
        Failure::invalid(format!(
            "no Lightning node is configured; pass --config FILE, --set lightning.lnddir=DIR or \
             --set lightning.cln_rpc=SOCKET{}",
            super::locate::forbidden_note().unwrap_or_default()
        ))
    })?;
    doctor.lnd_conf = args.lnd_conf;

    let mut findings = crate::task::block_on(doctor.examine(Probes::All))
        .map_err(|error| Failure::failed(format!("cannot start the async runtime: {error}")))?;
    findings.extend(sources.ignored_settings().iter().map(|variable| Finding {
        check: Check::Settings,
        severity: Severity::Warning,
        text: variable.problem(),
        fix: Some(variable.remedy()),
    }));

    let ok = findings.iter().all(|finding| finding.severity != Severity::Error);
    let text = findings.iter().map(row).collect();
    Ok(CommandOutput { json: json!({ "ok": ok, "findings": findings }), text, code: u8::from(!ok) })
}

fn row(finding: &Finding) -> String {
    let severity = match finding.severity {
        Severity::Ok => "ok",
        Severity::Skipped => "skipped",
        Severity::Warning => "warning",
        Severity::Error => "ERROR",
    };
    let fix = finding.fix.as_ref().map(|fix| format!("\n{:INDENT$}Fix: {fix}", ""));
    let text = format!("{severity:INDENT$}{}{}", finding.text, fix.unwrap_or_default());
    debal_text::wrapped(&text, INDENT)
}
