//! `debal init`: a new data directory, and with `--lnddir` the connection to that lnd.

use super::{CommandOutput, Failure};
use crate::init;
use crate::store::DEFAULT_DIRECTORY;
use debal_lightning::access::lnd_conf::{self, LndConf};
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The new data directory.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DIRECTORY, env = "DEBAL_DATA_DIR")]
    #[arg(value_parser = super::args::home_path())]
    data_dir: PathBuf,
    /// Write all keys to the configuration file, not only the common ones.
    #[arg(long)]
    full: bool,
    /// Configure the lnd of this directory: its network, address and certificate.
    #[arg(long, value_name = "DIR")]
    lnddir: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<CommandOutput, Failure> {
    let config = args.data_dir.join(init::CONFIG_NAME);
    let mut text = init::new_config(args.full);
    if let Some(directory) = &args.lnddir {
        if config.exists() {
            let file = config.display();
            return Err(Failure::failed(format!("{file} exists; set lightning.lnddir in it")));
        }
        text = with_node(&text, &lnd_settings(directory)?);
    }

    let identity = init::create(&args.data_dir, None, &text).map_err(Failure::failed)?;
    init::write_learned_fees(&args.data_dir).map_err(Failure::failed)?;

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
         Does the node make or receive payments of its own? Answer with\n\
         `debal set role router`, `receiver`, `payer` or `both`.\n\n\
         To rebalance together with other nodes, see `debal ring --help`.\n",
        config.display(),
    );
    Ok(CommandOutput::new(json, text))
}

/// A key of the configuration's `[lightning]` table, with its value.
struct Setting {
    key: &'static str,
    value: String,
}

/// The settings with which to connect to the lnd whose data directory is `directory`.
fn lnd_settings(directory: &Path) -> Result<Vec<Setting>, Failure> {
    let invalid = |reason: &dyn std::fmt::Display| {
        Failure::invalid(format!("--lnddir {}: {reason}", directory.display()))
    };
    let directory = std::path::absolute(debal_lightning::access::expand_home(directory));
    let directory = directory.map_err(|error| invalid(&error))?;
    std::fs::read_dir(&directory).map_err(|error| match error.kind() {
        std::io::ErrorKind::PermissionDenied => invalid(&format!(
            "{error}; give this user read access, or name a directory with copies of tls.cert, \
             admin.macaroon and lnd.conf"
        )),
        _ => invalid(&error),
    })?;

    let conf_file = lnd_conf::file_in(&directory);
    let conf_name = conf_file.file_name().unwrap_or_default().display();
    let in_conf = |error| invalid(&format!("{conf_name}: {error}"));
    let conf = LndConf::in_directory(&directory).map_err(in_conf)?;

    let cert = conf.moved_certificate(&directory);
    if cert.is_none() && !may_exist(&directory.join("tls.cert")) {
        return Err(invalid(&"it has no tls.cert; is it lnd's directory, and has lnd run?"));
    }

    let network = conf.network(&directory).map_err(in_conf)?;
    let macaroon = conf.moved_admin_macaroon(&directory, network.unwrap_or("mainnet"));
    let has_default_layout = directory.join("data/chain/bitcoin").exists();
    // A path from lnd.conf that does not exist here is ignored if the directory has lnd's default
    // layout.
    let macaroon = macaroon.filter(|path| may_exist(path) || !has_default_layout);

    let grpc = conf.grpc_address();
    if grpc.is_none() && conf.text("rpclisten").is_some() {
        return Err(invalid(
            &"lnd listens only on a Unix socket; add rpclisten=localhost:10009 to lnd.conf",
        ));
    }

    let text = |path: &Path| path.display().to_string();
    let values = [
        ("lnddir", Some(text(&directory))),
        ("network", network.map(str::to_owned)),
        ("grpc", grpc),
        ("cert_path", cert.as_deref().map(text)),
        ("macaroon_path", macaroon.as_deref().map(text)),
    ];
    let setting = |(key, value): (_, Option<_>)| Some(Setting { key, value: value? });
    Ok(values.into_iter().filter_map(setting).collect())
}

/// Whether a path exists, or the user has no permission to find out.
fn may_exist(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}

/// Adds `settings` to the `[lightning]` table of a configuration's text, and removes the
/// commented-out examples of those keys.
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
    use std::collections::BTreeMap;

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
            let NodeAccess::Lnd(node) = config.node.unwrap() else { panic!() };
            assert_eq!(node.directory, Some(lnd));
            assert_eq!((&*node.network, node.grpc.as_deref()), ("signet", Some("localhost:7")));
        }
    }

    fn settings_of(directory: &Path, conf: &str) -> Option<BTreeMap<&'static str, String>> {
        std::fs::write(directory.join("tls.cert"), "").unwrap();
        std::fs::write(directory.join("lnd.conf"), conf).unwrap();
        let settings = lnd_settings(directory).ok()?;
        Some(settings.into_iter().map(|setting| (setting.key, setting.value)).collect())
    }

    #[test]
    fn the_macaroon_and_the_network_are_found_in_another_data_directory() {
        let lnd = tempfile::tempdir().unwrap();
        let macaroon = lnd.path().join("chain/bitcoin/regtest/admin.macaroon");
        std::fs::create_dir_all(macaroon.parent().unwrap()).unwrap();
        let conf = format!("datadir={}\nbitcoin.mainnet=FALSE", lnd.path().display());
        let settings = settings_of(lnd.path(), &conf).unwrap();
        assert_eq!(settings["network"], "regtest");
        assert_eq!(Path::new(&settings["macaroon_path"]), macaroon);
    }

    #[test]
    fn paths_inside_a_container_give_way_to_the_files_that_exist() {
        let lnd = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(lnd.path().join("data/chain/bitcoin/mainnet")).unwrap();
        let conf = "tlscertpath=/container/tls.cert\ndatadir=/container/data\nbitcoin.mainnet=1";
        let settings = settings_of(lnd.path(), conf).unwrap();
        assert_eq!(settings.into_keys().collect::<Vec<_>>(), ["lnddir", "network"]);
    }

    #[test]
    fn the_loopback_listener_is_preferred_and_a_file_that_cannot_be_used_is_refused() {
        let lnd = tempfile::tempdir().unwrap();
        let conf = "rpclisten=10.1.1.1:5\nrpclisten=tcp://127.0.0.1:6\nrpclisten=unix:///run/lnd";
        assert_eq!(settings_of(lnd.path(), conf).unwrap()["grpc"], "127.0.0.1:6");
        for conf in ["rpclisten=unix:///run/lnd", "bitcoin.mainnet=no", "bitcoin.regtest"] {
            assert_eq!(settings_of(lnd.path(), conf), None, "{conf}");
        }
    }
}
