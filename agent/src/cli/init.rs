//! `debal init`: a new data directory, and with `--lnddir` the connection to that lnd.

use super::{DATA_DIR, Failure, Shown};
use crate::doctor::lnd_option;
use crate::init;
use serde_json::json;
use std::path::{Path, PathBuf};

const NETWORKS: [&str; 6] = ["mainnet", "testnet", "testnet4", "signet", "regtest", "simnet"];
const CONF_MAX_BYTES: u64 = 1 << 20;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The new data directory.
    #[arg(long, value_name = "DIR", default_value = DATA_DIR, env = "DEBAL_DATA_DIR")]
    #[arg(value_parser = super::args::home_path())]
    data_dir: PathBuf,
    /// Write all keys to the configuration file, not only the common ones.
    #[arg(long)]
    full: bool,
    /// Configure the lnd of this directory: its network, address and certificate.
    #[arg(long, value_name = "DIR")]
    lnddir: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<Shown, Failure> {
    let config = args.data_dir.join(init::CONFIG_NAME);
    let mut text = init::new_config(args.full);
    if let Some(directory) = &args.lnddir {
        if config.exists() {
            let file = config.display();
            return Err(Failure::failed(format!("{file} exists; set lightning.lnddir in it")));
        }
        text = with_node(&text, &lnd_settings(directory)?);
    }
    let identity = init::create_with(&args.data_dir, None, &text);
    let identity = identity.map_err(|error| Failure::failed(error.to_string()))?;
    init::write_learned_fees(&args.data_dir).map_err(|error| Failure::failed(error.to_string()))?;
    let node = identity.node().to_string();
    let json = json!({
        "node": node,
        "vrf": identity.vrf_key().to_string(),
        "data_dir": args.data_dir,
        "config": config,
    });
    let next = match &args.lnddir {
        Some(_) => "Next, run",
        None => "Next, set your node in the configuration (lnddir or cln_rpc), then run",
    };
    let bake =
        args.lnddir.map(|_| format!("debal permissions --bake --config {}\n  ", config.display()));
    let bake = bake.unwrap_or_default();
    let text = format!(
        "identity  {node}\n\
         config    {0}\n\n\
         {next}:\n\n  {bake}debal doctor --config {0}\n  debal agent --web --config {0}\n\n\
         To rebalance together with other nodes, see `debal group --help`.\n",
        config.display(),
    );
    Ok(Shown::new(json, text))
}

/// A key of `[lightning]`.
struct Setting {
    key: &'static str,
    value: String,
}

/// The settings that reach the lnd of a directory.
fn lnd_settings(directory: &Path) -> Result<Vec<Setting>, Failure> {
    let invalid = |reason: &dyn std::fmt::Display| {
        Failure::invalid(format!("--lnddir {}: {reason}", directory.display()))
    };
    let directory = std::path::absolute(debal_access::expand_home(directory));
    let directory = directory.map_err(|error| invalid(&error))?;
    std::fs::read_dir(&directory).map_err(|error| invalid(&error))?;
    let conf = debal_text::read(&directory.join("lnd.conf"), CONF_MAX_BYTES).unwrap_or_default();
    let option = |name: &str| lnd_option(&conf, name);
    if option("tlscertpath").is_none() && !directory.join("tls.cert").exists() {
        return Err(invalid(&"it has no tls.cert; is it lnd's directory, and has lnd run?"));
    }
    let is_configured = |network: &&str| {
        option(&format!("bitcoin.{network}")).is_some_and(|value| !matches!(value, "0" | "false"))
    };
    let has_run = |network: &&str| directory.join("data/chain/bitcoin").join(network).exists();
    let network = NETWORKS.into_iter().find(is_configured).or(NETWORKS.into_iter().find(has_run));
    let values = [
        ("lnddir", Some(directory.display().to_string())),
        ("network", network.map(str::to_owned)),
        ("grpc", option("rpclisten").and_then(dial_address)),
        ("cert_path", option("tlscertpath").map(str::to_owned)),
    ];
    let setting = |(key, value): (_, Option<_>)| Some(Setting { key, value: value? });
    Ok(values.into_iter().filter_map(setting).collect())
}

/// The address at which a client reaches a TCP listener of lnd on this machine.
fn dial_address(listen: &str) -> Option<String> {
    if listen.parse::<u16>().is_ok() {
        return Some(format!("localhost:{listen}"));
    }
    let any_host = ["0.0.0.0", "[::]"].iter().find_map(|host| listen.strip_prefix(host));
    match any_host.or(listen.strip_prefix(':').filter(|port| !port.contains(':')).and(Some(listen)))
    {
        Some(port) => Some(format!("localhost{port}")),
        None => (!listen.contains('/')).then(|| listen.to_owned()),
    }
}

/// Sets keys of `[lightning]`, in place of the comments that show them.
fn with_node(config: &str, settings: &[Setting]) -> String {
    let is_replaced = |line: &str| {
        settings.iter().any(|setting| line.starts_with(&format!("# {} = ", setting.key)))
    };
    let mut text = String::new();
    for line in config.lines().filter(|line| !is_replaced(line)) {
        text += &format!("{line}\n");
        if line == "[lightning]" {
            // A JSON string is a TOML string too.
            text.extend(settings.iter().map(|set| format!("{} = {}\n", set.key, json!(set.value))));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{AgentConfig, NodeAccess, Sources};

    #[test]
    fn the_written_configuration_has_the_network_and_address_of_lnd() {
        for full in [false, true] {
            let place = tempfile::tempdir().unwrap();
            let lnd = place.path().join("l\"nd");
            let data_dir = place.path().join("data");
            let init = || run(Args { data_dir: data_dir.clone(), full, lnddir: Some(lnd.clone()) });
            std::fs::create_dir_all(lnd.join("data/chain/bitcoin/signet")).unwrap();
            assert!(init().is_err() && !data_dir.exists());
            std::fs::write(lnd.join("tls.cert"), "").unwrap();
            std::fs::write(lnd.join("lnd.conf"), "; rpclisten=a:1\nrpclisten=0.0.0.0:7\n").unwrap();
            assert!(init().is_ok());
            let file = Some(data_dir.join(init::CONFIG_NAME));
            let config = AgentConfig::load(Sources { file, ..Sources::default() }).unwrap();
            let NodeAccess::Lnd(node) = config.lightning.unwrap().node else { panic!() };
            assert_eq!(node.directory, Some(lnd));
            assert_eq!((&*node.network, node.grpc.as_deref()), ("signet", Some("localhost:7")));
        }
    }
}
