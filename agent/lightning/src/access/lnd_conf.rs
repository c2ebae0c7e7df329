//! Reads lnd's configuration file by the rules of its parser, go-flags, and finds the node's
//! network, gRPC address, certificate and macaroons from it.
//!
//! litd's `lit.conf` has the same options, with the prefix `lnd.`.

use crate::lnd::LndConfig;
use crate::lnd::files::is_forbidden;
use debal_text::TextError;
use std::path::{Path, PathBuf};

const MAX_BYTES: u64 = 1 << 20;
const NETWORKS: [&str; 6] = ["mainnet", "testnet", "testnet4", "signet", "regtest", "simnet"];
/// go-flags also accepts the name of an option's Go field. These are the fields whose names differ
/// from their options' in more than case.
const FIELD_NAMES: [(&str, &str); 5] = [
    ("HoldExpiryDelta", "invoices.holdexpirydelta"),
    ("NoMacaroons", "no-macaroons"),
    ("AdminMacPath", "adminmacaroonpath"),
    ("ReadMacPath", "readonlymacaroonpath"),
    ("RawRPCListeners", "rpclisten"),
];

#[derive(Debug)]
struct Entry {
    line: usize,
    /// In lower case. Names are unique across sections.
    name: String,
    value: String,
}

impl Entry {
    fn invalid(&self, expected: &str) -> TextError {
        let problem = format!("{} is not {expected}", self.name);
        TextError::at(self.line, problem, "lnd allows no comment after a value")
    }
}

/// The options of one file. Values never appear in errors, because some are passwords.
#[derive(Debug, Default)]
pub struct LndConf {
    entries: Vec<Entry>,
}

impl LndConf {
    /// Reads the file at `path`.
    pub fn read(path: &Path) -> Result<Self, TextError> {
        Self::parse(&debal_text::read(path, MAX_BYTES)?)
    }

    /// The file in lnd's directory. lnd runs without one, so a missing file is an empty one.
    pub fn in_directory(directory: &Path) -> Result<Self, TextError> {
        let path = file_in(directory);
        if matches!(path.try_exists(), Ok(false)) { Ok(Self::default()) } else { Self::read(&path) }
    }

    /// Parses the file's text.
    pub fn parse(text: &str) -> Result<Self, TextError> {
        let mut entries = Vec::new();
        for (line, content) in (1..).zip(text.lines().map(str::trim)) {
            if content.is_empty() || content.starts_with([';', '#', '[']) {
                continue;
            }

            let is_name = |name: &str| {
                name.starts_with(char::is_alphabetic) && !name.trim().contains(char::is_whitespace)
            };
            let Some((name, value)) = content.split_once('=').filter(|(name, _)| is_name(name))
            else {
                return Err(TextError::at(line, "expected name=value", "is this lnd.conf?"));
            };

            let name = name.trim();
            let field = FIELD_NAMES.iter().find(|(field, _)| *field == name);
            let name = field.map_or(name, |(_, option)| option).to_ascii_lowercase();
            entries.push(Entry { line, name, value: value.trim().trim_matches('"').to_owned() });
        }
        Self { entries }.without_litd_options()
    }

    /// Reduces a `lit.conf` to the options of its integrated lnd. An `lnd.conf` stays unchanged.
    fn without_litd_options(mut self) -> Result<Self, TextError> {
        let has_prefix = |prefix| self.entries.iter().any(|entry| entry.name.starts_with(prefix));
        let mode = self.last("lnd-mode").map(|entry| entry.value.as_str());
        let is_remote = match mode {
            Some(mode) => mode != "integrated",
            None => has_prefix("remote.lnd.") || has_prefix("uipassword") && !has_prefix("lnd."),
        };
        if is_remote {
            let problem = "this litd connects to a separate lnd, whose options are not in the file";
            return Err(TextError::whole(problem, "use that lnd's lnd.conf"));
        }
        if mode.is_some() || has_prefix("lnd.") {
            self.entries.retain(|entry| entry.name.starts_with("lnd."));
            for entry in &mut self.entries {
                entry.name.drain(.."lnd.".len());
            }
        }
        Ok(self)
    }

    fn last(&self, name: &str) -> Option<&Entry> {
        self.entries.iter().rfind(|entry| entry.name == name)
    }

    /// The value in force. An empty one stands for the default.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.last(name).map(|entry| entry.value.as_str()).filter(|value| !value.is_empty())
    }

    /// All values of an option that can be repeated.
    pub fn list<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let entries = self.entries.iter().filter(move |entry| entry.name == name);
        entries.map(|entry| entry.value.as_str())
    }

    /// The value of a boolean option; false if it is absent.
    pub fn switch(&self, name: &str) -> Result<bool, TextError> {
        let Some(entry) = self.last(name) else { return Ok(false) };
        match entry.value.to_ascii_lowercase().as_str() {
            "" | "1" | "t" | "true" => Ok(true),
            "0" | "f" | "false" => Ok(false),
            _ => Err(entry.invalid("true or false")),
        }
    }

    /// The value of a numeric option, if the file has it.
    pub fn number(&self, name: &str) -> Result<Option<u32>, TextError> {
        let parse = |entry: &Entry| entry.value.parse().map_err(|_| entry.invalid("a number"));
        self.last(name).map(parse).transpose()
    }

    /// A path, with `~` and `$HOME` expanded. lnd resolves a relative one from its working
    /// directory, which is unknown here; `base` stands for it.
    pub fn path(&self, name: &str, base: &Path) -> Option<PathBuf> {
        let text = self.text(name)?;
        let in_home = ["$HOME/", "${HOME}/"].iter().find_map(|home| text.strip_prefix(home));
        let path = in_home.map_or(PathBuf::from(text), |rest| Path::new("~").join(rest));
        Some(base.join(crate::access::expand_home(&path)))
    }

    /// The address of lnd's best TCP listener for gRPC, if the file has one.
    pub fn grpc_address(&self) -> Option<String> {
        // Prefer a loopback address, because lnd's certificate is always valid for those.
        let is_loopback = |address: &String| {
            ["localhost", "127.0.0.1", "[::1]"].iter().any(|host| address.starts_with(host))
        };
        self.list("rpclisten").filter_map(dial_address).min_by_key(|address| !is_loopback(address))
    }

    pub(crate) fn selected_network(&self) -> Result<Option<&'static str>, TextError> {
        for network in NETWORKS {
            if self.switch(&format!("bitcoin.{network}"))? {
                return Ok(Some(network));
            }
        }
        Ok(None)
    }

    /// The networks whose own folder has a macaroon. A folder that we cannot read counts as having
    /// one, unless the file selects another network.
    pub(crate) fn networks_with_macaroon(&self, directory: &Path) -> Vec<&'static str> {
        let selected = self.selected_network().ok().flatten();
        let has_macaroon = |chain: PathBuf, network: &str| {
            let folder = chain.join(network);
            let is_possible = selected.is_none_or(|selected| selected == network);
            let names = ["admin", "readonly", "debal", "charge-lnd"];
            let mut files = names.iter().map(|name| folder.join(format!("{name}.macaroon")));
            folder.is_dir() && files.any(|file| file.try_exists().unwrap_or(is_possible))
        };
        let is_used = |network: &&str| {
            self.chain_directories(directory).any(|chain| has_macaroon(chain, network))
        };
        NETWORKS.into_iter().filter(is_used).collect()
    }

    /// The network that the file selects. If it selects none, lnd may have been given one as a
    /// flag, so this is the first network that has a data folder.
    pub fn network(&self, directory: &Path) -> Result<Option<&'static str>, TextError> {
        if let Some(network) = self.selected_network()? {
            return Ok(Some(network));
        }

        let chain = first_existing(self.chain_directories(directory));
        let is_possible = |network: &&str| self.last(&format!("bitcoin.{network}")).is_none();
        Ok(NETWORKS.into_iter().filter(is_possible).find(|network| chain.join(network).exists()))
    }

    /// The certificate's file, if the options move it out of its default place.
    pub fn moved_certificate(&self, directory: &Path) -> Option<PathBuf> {
        let path = first_existing(self.places("tlscertpath", "tls.cert", directory));
        (path != directory.join("tls.cert")).then_some(path)
    }

    /// The file of the `admin` or `readonly` macaroon. It need not exist.
    pub fn macaroon(&self, name: &str, directory: &Path, network: &str) -> PathBuf {
        let data =
            first_existing(self.chain_directories(directory).map(|chain| chain.join(network)));
        let option = format!("{name}macaroonpath");
        let file = format!("{name}.macaroon");

        let places = self.path(&option, directory).into_iter().chain([data.join(&file)]);
        first_existing(places.chain(self.mounted(&option, directory)).chain([directory.join(file)]))
    }

    /// The admin macaroon's file, if the options move it out of its default place.
    pub fn moved_admin_macaroon(&self, directory: &Path, network: &str) -> Option<PathBuf> {
        let path = self.macaroon("admin", directory, network);
        (path != Self::default().macaroon("admin", directory, network)).then_some(path)
    }

    fn chain_directories(&self, directory: &Path) -> impl Iterator<Item = PathBuf> {
        // A container's volume may be the data directory itself.
        let volume = self.text("datadir").map(|_| directory.to_owned());
        let places = self.places("datadir", "data", directory).chain(volume);
        places.map(|data| data.join("chain/bitcoin"))
    }

    /// The possible locations of a file or folder that is called `name` by default, and that
    /// `option` can move. The likeliest comes first: lnd ignores `option` unless it runs in its
    /// default directory, and in a container it sees other paths than we do.
    fn places(&self, option: &str, name: &str, directory: &Path) -> impl Iterator<Item = PathBuf> {
        let lnd_directory = self.path("lnddir", directory).unwrap_or_else(|| directory.to_owned());
        let mut places = [Some(lnd_directory.join(name)), self.path(option, directory)];
        if lnd_directory.ends_with(".lnd") || lnd_directory.ends_with("Application Support/Lnd") {
            places.reverse();
        }
        places
            .into_iter()
            .flatten()
            .chain([directory.join(name)])
            .chain(self.mounted(option, directory))
    }

    /// The path in `option` may be one inside a container. Returns where it would be on this
    /// machine, for each of its ancestors that could be mounted at `directory`.
    fn mounted(&self, option: &str, directory: &Path) -> Vec<PathBuf> {
        let Some(path) = self.text(option).map(Path::new) else { return Vec::new() };
        let tails = path.ancestors().skip(1).filter_map(|volume| path.strip_prefix(volume).ok());

        let mut places: Vec<PathBuf> = tails.map(|tail| directory.join(tail)).collect();
        // The longest match is the most specific.
        places.reverse();
        places
    }
}

/// The address at which a client reaches a TCP listener of lnd on this machine.
fn dial_address(listen: &str) -> Option<String> {
    let without_scheme = |scheme| listen.strip_prefix(scheme);
    let listen =
        ["tcp://", "tcp4://", "tcp6://"].into_iter().find_map(without_scheme).unwrap_or(listen);
    if listen.parse::<u16>().is_ok() {
        return Some(format!("localhost:{listen}"));
    }

    let any_host = ["0.0.0.0", "[::]"].iter().find_map(|host| listen.strip_prefix(host));
    let is_port_only = listen.strip_prefix(':').is_some_and(|port| !port.contains(':'));
    match any_host.or(is_port_only.then_some(listen)) {
        Some(port) => Some(format!("localhost{port}")),
        None => (!listen.is_empty() && !listen.contains('/')).then(|| listen.to_owned()),
    }
}

/// The configuration file in lnd's directory, which need not exist. Umbrel starts lnd with a file
/// that it generates from its own settings and `lnd.conf`.
pub fn file_in(directory: &Path) -> PathBuf {
    let umbrel = directory.join("umbrel-lnd.conf");
    if umbrel.exists() { umbrel } else { directory.join("lnd.conf") }
}

/// The first path that exists, or else one that we may not look at, or else the first.
fn first_existing(paths: impl Iterator<Item = PathBuf>) -> PathBuf {
    let rank = |path: &PathBuf| match path.try_exists() {
        Ok(true) => 0,
        Err(_) => 1,
        Ok(false) => 2,
    };
    paths.min_by_key(rank).unwrap_or_default()
}

/// The directory with a node's files; `None` for an lndconnect URI, which has its own credentials
/// and may name another node.
pub fn directory_of(lnd: &LndConfig) -> Option<PathBuf> {
    let has_uri = lnd.grpc.iter().chain(&lnd.rest).any(|address| address.contains('?'));
    (!has_uri).then(|| {
        lnd.directory.clone().unwrap_or_else(|| crate::access::expand_home("~/.lnd".as_ref()))
    })
}

/// The file of lnd's `admin` or `readonly` macaroon, if it exists.
pub fn find_macaroon(lnd: &LndConfig, name: &str) -> Option<PathBuf> {
    let directory = directory_of(lnd)?;
    let conf = LndConf::in_directory(&directory).unwrap_or_default();
    Some(conf.macaroon(name, &directory, &lnd.network)).filter(|file| file.is_file())
}

/// Adds the certificate and the macaroon, if `lnd.conf` has moved them from their default places.
/// An `lnd.conf` that cannot be read is ignored here, and `debal doctor` reports it.
pub(crate) fn with_moved_files(mut lnd: LndConfig) -> LndConfig {
    let Some(directory) = directory_of(&lnd) else { return lnd };
    let Ok(conf) = LndConf::in_directory(&directory) else { return lnd };

    // A path that we may not read is kept, so that the error names it. The exception is a path in
    // another `.lnd` folder. That is probably `directory` as a container sees it, so the file may
    // still appear in `directory`.
    let may_exist = |file: &PathBuf| {
        let is_in_container =
            !file.starts_with(&directory) && file.iter().any(|part| part == ".lnd");
        file.is_file() || (is_forbidden(file) && !is_in_container)
    };
    if lnd.certificate.is_none() && !lnd.public_certificate {
        lnd.certificate = conf.moved_certificate(&directory).filter(may_exist);
    }

    // A macaroon in one of the usual places takes precedence, unless it is a copy in lnd's
    // directory itself.
    let is_copy =
        |file: PathBuf| file.parent() == Some(&directory) && !file.ends_with("debal.macaroon");
    if lnd.macaroon.is_none() && lnd.macaroon_file().is_none_or(is_copy) {
        lnd.macaroon = conf.moved_admin_macaroon(&directory, &lnd.network).filter(may_exist);
    }
    lnd
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delta(text: &str) -> Result<Option<u32>, TextError> {
        LndConf::parse(text)?.number("invoices.holdexpirydelta")
    }

    #[test]
    fn an_option_is_found_in_every_spelling_that_lnd_accepts() {
        for text in [
            "[invoices]\r\n invoices.holdexpirydelta = \"72\"\r\n",
            "[invoices]\nHoldExpiryDelta=72",
            "invoices.holdexpirydelta=1\ninvoices.holdexpirydelta=72",
            "lnd-mode=integrated\n\nlnd.alias=me\nlnd.invoices.holdexpirydelta=72",
            "uipassword=secret\nlnd.invoices.holdexpirydelta=72",
        ] {
            assert_eq!(delta(text).unwrap(), Some(72), "{text}");
        }
    }

    #[test]
    fn a_file_that_does_not_hold_the_options_is_refused() {
        for text in [
            "lnd-mode=remote\nlnd.alias=me",
            "uipassword=secret",
            "remote.lnd.rpcserver=localhost:1",
            "--invoices.holdexpirydelta=72",
            "services:\n  lnd:",
            "invoices.holdexpirydelta=72 ; blocks",
        ] {
            assert!(!delta(text).unwrap_err().to_string().contains("secret"), "{text}");
        }
    }

    #[test]
    fn umbrels_generated_file_comes_before_lnd_conf() {
        let directory = tempfile::tempdir().unwrap();
        for (name, rejects) in [("lnd.conf", false), ("umbrel-lnd.conf", true)] {
            std::fs::write(directory.path().join(name), format!("rejecthtlc={rejects}")).unwrap();
            let conf = LndConf::in_directory(directory.path()).unwrap();
            assert_eq!(conf.switch("rejecthtlc").unwrap(), rejects);
        }
    }

    #[test]
    fn a_network_that_is_set_to_false_is_not_selected() {
        for no in ["FALSE", "False", "false", "F", "f", "0"] {
            let conf = LndConf::parse(&format!("bitcoin.mainnet={no}\nbitcoin.signet=T")).unwrap();
            assert_eq!(conf.network(Path::new("")).unwrap(), Some("signet"));
        }
    }

    #[test]
    fn a_named_certificate_comes_first_only_in_lnds_default_directory() {
        let root = tempfile::tempdir().unwrap();
        let conf = LndConf::parse("tlscertpath=other.cert").unwrap();
        for (name, is_default) in [(".lnd", true), ("node", false)] {
            let directory = root.path().join(name);
            std::fs::create_dir(&directory).unwrap();
            std::fs::write(directory.join("other.cert"), "").unwrap();
            assert_eq!(conf.moved_certificate(&directory), Some(directory.join("other.cert")));
            std::fs::write(directory.join("tls.cert"), "").unwrap();
            assert_eq!(conf.moved_certificate(&directory).is_some(), is_default);
        }
    }

    #[test]
    fn the_admin_macaroon_follows_the_options_that_move_it() {
        let moved =
            |text| LndConf::parse(text).unwrap().moved_admin_macaroon(Path::new("/.lnd"), "signet");
        assert_eq!(moved("datadir=/.lnd/data"), None);
        assert_eq!(moved("datadir=/d"), Some("/d/chain/bitcoin/signet/admin.macaroon".into()));
        assert_eq!(moved("lnddir=/d"), Some("/d/data/chain/bitcoin/signet/admin.macaroon".into()));
        assert_eq!(moved("datadir=/d\nadminmacaroonpath=/keys/a"), Some("/keys/a".into()));
    }
}
