//! The options that name a Lightning node.
//!
//! `debal fees`, `charge-lnd`, `rebalance` and `ring` parse them from the command line, and the
//! agent reads them from its `[lightning]` table. If several sources name a node,
//! `selection::select` decides which is used. Nothing here connects to a node.

pub mod candidate;
pub mod lnd_conf;
pub mod options;
pub mod selection;

use crate::lnd::{Certificate, LndConfig, Macaroon, redacted};
use clap::{Args, Command};
use std::path::{Path, PathBuf};

const DEFAULT_NETWORK: &str = "mainnet";

/// The node's address and credentials. Its `Debug` form shows no macaroon.
#[derive(Clone, Default, PartialEq, Eq, Args)]
#[group(id = "connection")]
pub struct Access {
    /// lnd's directory, with its certificate and macaroon.
    #[arg(long, alias = "lnd-dir", value_name = "DIR")]
    #[arg(env = unless_empty("LND_DIR"))]
    pub lnddir: Option<PathBuf>,
    /// The bitcoin network, which selects the default macaroon or socket; lnd.conf may select
    /// another default.
    #[arg(long, default_value = DEFAULT_NETWORK)]
    pub network: String,
    /// lnd's gRPC address, or an lndconnect URI.
    #[arg(long, alias = "lnd-grpc-host", value_name = "HOST:PORT")]
    #[arg(env = unless_empty("LND_GRPC_HOST"), hide_env_values = true)]
    pub grpc: Option<String>,
    /// lnd's REST address; a fallback if --grpc is given too.
    #[arg(long, alias = "lnd-rest-url", value_name = "HOST:PORT")]
    #[arg(env = unless_empty("LND_REST_URL"), hide_env_values = true)]
    pub rest: Option<String>,
    /// lnd's TLS certificate, or that of the CA which signed it.
    #[arg(long, visible_alias = "tlscert", value_name = "FILE")]
    #[arg(env = unless_empty("LND_CERT_PATH"), hide_env_values = true)]
    pub cert_path: Option<PathBuf>,
    /// Verify lnd's certificate with the system's CAs, as for `letsencryptdomain` or a proxy.
    #[arg(long)]
    pub public_certificate: bool,
    /// The macaroon; `debal permissions` prints how to bake a minimal one.
    #[arg(long, visible_alias = "macaroon", value_name = "FILE")]
    #[arg(env = unless_empty("LND_MACAROON_PATH"), hide_env_values = true)]
    pub macaroon_path: Option<PathBuf>,
    /// Path to Core Lightning's RPC socket (lightning-rpc), to use it instead of lnd.
    #[arg(long, value_name = "SOCKET")]
    pub cln_rpc: Option<PathBuf>,
    /// Core Lightning's directory, with or without the network's subdirectory.
    #[arg(long, value_name = "DIR", conflicts_with = "cln_rpc")]
    pub lightning_dir: Option<PathBuf>,
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Access({})", self.words().trim_start())
    }
}

/// A path with a leading `~` replaced by the home directory, as in `lnd.conf`.
pub fn expand_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::var_os("HOME")) {
        (Ok(rest), Some(home)) => Path::new(&home).join(rest),
        _ => path.to_owned(),
    }
}

fn definition() -> Command {
    Access::augment_args(Command::new("access"))
}

/// Returns the name of an environment variable for clap to read, or `None` if its value is empty,
/// so that an empty variable counts as unset.
fn unless_empty(variable: &'static str) -> Option<&'static str> {
    std::env::var_os(variable).is_none_or(|value| !value.is_empty()).then_some(variable)
}

impl Access {
    /// Whether lnd's directory or an address is set.
    pub const fn names_lnd(&self) -> bool {
        self.lnddir.is_some() || self.grpc.is_some() || self.rest.is_some()
    }

    /// The connection settings for lnd, with the files that its `lnd.conf` has moved.
    pub fn lnd(&self) -> LndConfig {
        lnd_conf::with_moved_files(LndConfig {
            directory: self.lnddir.as_deref().map(expand_home),
            network: self.network.clone(),
            grpc: self.grpc.clone(),
            rest: self.rest.clone(),
            certificate: self.cert_path.as_deref().map(expand_home),
            public_certificate: self.public_certificate,
            macaroon: self.macaroon_path.as_deref().map(expand_home),
        })
    }

    /// Core Lightning's socket, if that node is named.
    pub fn cln_socket(&self) -> Option<PathBuf> {
        let network = match self.network.as_str() {
            "" | DEFAULT_NETWORK => "bitcoin",
            other => other,
        };
        let in_directory = |directory: PathBuf| {
            // The operator may have copied the directory from `getinfo`, which already includes the
            // network's subdirectory.
            let own = directory.join("lightning-rpc");
            if own.exists() { own } else { directory.join(network).join("lightning-rpc") }
        };
        let directory = self.lightning_dir.as_deref().map(expand_home);
        self.cln_rpc.as_deref().map(expand_home).or_else(|| directory.map(in_directory))
    }

    /// Whether a command could use another network without `--network`.
    fn needs_network_option(&self) -> bool {
        if self.network != DEFAULT_NETWORK {
            return !self.network.is_empty();
        }

        let Some(directory) = self.lnddir.as_deref().map(expand_home) else { return false };
        let conf = lnd_conf::LndConf::in_directory(&directory).unwrap_or_default();
        candidate::test_network(&conf, &directory).is_some()
            && conf.networks_with_macaroon(&directory).contains(&DEFAULT_NETWORK)
    }

    /// The options that are set, with each path changed by `locate`. A switch has no value.
    pub fn flags(&self, locate: &dyn Fn(&Path) -> PathBuf) -> Vec<(&'static str, Option<String>)> {
        let path = |path: &Option<PathBuf>| {
            let path = path.as_ref()?;
            let is_inline = Macaroon::is_inline(path) || Certificate::is_inline(path);
            let located = if is_inline { path.clone() } else { locate(path) };
            Some(located.display().to_string())
        };
        let network = self.needs_network_option().then(|| self.network.clone());
        let values = [
            ("--lnddir", path(&self.lnddir)),
            ("--network", network),
            ("--grpc", self.grpc.clone()),
            ("--rest", self.rest.clone()),
            ("--cert-path", path(&self.cert_path)),
            ("--macaroon-path", path(&self.macaroon_path)),
            ("--cln-rpc", path(&self.cln_rpc)),
            ("--lightning-dir", path(&self.lightning_dir)),
        ];
        let switch = self.public_certificate.then_some(("--public-certificate", None));
        values.into_iter().filter(|(_, value)| value.is_some()).chain(switch).collect()
    }

    /// The set options, quoted for a command that is to be pasted into a shell. Secrets are left
    /// out.
    pub fn quoted(&self, locate: &dyn Fn(&Path) -> PathBuf) -> String {
        let word = |(flag, value): (&str, Option<String>)| match value {
            Some(value) => format!(" {flag} {}", debal_text::shell_word(&redacted(&value))),
            None => format!(" {flag}"),
        };
        self.flags(locate).into_iter().map(word).collect()
    }

    /// [`Self::quoted`], with paths as they were given.
    pub fn words(&self) -> String {
        self.quoted(&Path::to_owned)
    }
}

impl From<&LndConfig> for Access {
    fn from(config: &LndConfig) -> Self {
        let LndConfig {
            directory,
            network,
            grpc,
            rest,
            certificate: cert_path,
            public_certificate,
            macaroon: macaroon_path,
        } = config.clone();
        Self {
            lnddir: directory,
            network,
            grpc,
            rest,
            cert_path,
            public_certificate,
            macaroon_path,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn parse(line: &str) -> Access {
        let definition = definition().no_binary_name(true).mut_args(|arg| arg.env(None));
        let matches = definition.try_get_matches_from(line.split_whitespace()).unwrap();
        Access::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn printed_options_name_the_same_node() {
        let lnd = parse(
            "--lnd-dir d --network regtest --lnd-grpc-host g:1 --lnd-rest-url r:2 --tlscert c \
             --macaroon m --public-certificate",
        );
        assert_eq!(Access::from(&lnd.lnd()), lnd);
        for access in [lnd, parse("--cln-rpc s"), parse("--lightning-dir d")] {
            assert_eq!(parse(&access.words()), access);
        }
    }

    #[test]
    fn printed_options_name_mainnet_if_lnd_conf_selects_another_network() {
        let directory = tempfile::tempdir().unwrap();
        let mainnet = directory.path().join("data/chain/bitcoin/mainnet");
        std::fs::create_dir_all(&mainnet).unwrap();
        std::fs::write(mainnet.join("admin.macaroon"), "").unwrap();
        let access = Access { lnddir: Some(directory.path().into()), ..parse("") };
        assert!(!access.words().contains("--network"));

        std::fs::write(directory.path().join("lnd.conf"), "bitcoin.signet=1").unwrap();
        assert!(access.words().ends_with("--network mainnet"));

        // Even root cannot follow this link, as if the folder were unreadable.
        std::fs::remove_file(mainnet.join("admin.macaroon")).unwrap();
        std::os::unix::fs::symlink("admin.macaroon", mainnet.join("admin.macaroon")).unwrap();
        assert!(!access.words().contains("--network"));
    }

    #[test]
    fn the_socket_is_in_the_networks_directory() {
        let socket = |line| parse(line).cln_socket().unwrap();
        assert_eq!(socket("--lightning-dir d"), Path::new("d/bitcoin/lightning-rpc"));
        assert_eq!(
            socket("--lightning-dir d --network signet"),
            Path::new("d/signet/lightning-rpc")
        );
        assert_eq!(parse("--lnddir d").cln_socket(), None);
    }

    #[test]
    fn a_leading_tilde_is_the_home_directory() {
        let home = PathBuf::from(std::env::var_os("HOME").unwrap());
        assert_eq!(parse("--lnddir=~/.lnd").lnd().directory, Some(home.join(".lnd")));
        assert_eq!(parse("--cln-rpc=~/rpc").cln_socket(), Some(home.join("rpc")));
        assert_eq!(parse("--lnddir=~lnd").lnd().directory, Some("~lnd".into()));
    }

    #[test]
    fn printed_options_have_no_macaroon() {
        let access = parse("--grpc lndconnect://a:1?macaroon=secret --macaroon AgEDbG5ksecret");
        assert!(!format!("{access:?}{}", access.words()).contains("secret"));
        let located = access.flags(&|path| Path::new("/data").join(path));
        assert_eq!(located[1], ("--macaroon-path", Some("AgEDbG5ksecret".to_owned())));
    }
}
