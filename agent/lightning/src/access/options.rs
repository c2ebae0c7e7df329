//! Tells apart the connection settings that come from the command line, from `LND_*` environment
//! variables and from defaults. clap merges all three.
//!
//! In the results, an empty network is one that was not given.

use crate::access::{Access, definition};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};

/// The connection options on a command line, without variables and defaults.
#[derive(Clone, Debug)]
pub struct Options(pub Access);

/// Whether the command has this argument, and its command line sets it.
pub fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.try_contains_id(id).is_ok()
        && matches.value_source(id) == Some(ValueSource::CommandLine)
}

/// The options of a parsed command or of its subcommand, which need not have any.
pub fn given(matches: &ArgMatches) -> Access {
    let matches = matches.subcommand().map_or(matches, |(_, subcommand)| subcommand);
    if !matches.try_contains_id("network").unwrap_or(false) {
        return Access::default();
    }

    let mut access = Access::from_arg_matches(matches).unwrap_or_default();
    access.drop_variables(|field| is_given(matches, field));
    if !is_given(matches, "network") {
        access.network.clear();
    }
    access
}

/// Parses the connection options that a running agent reports. Its network counts as given, even if
/// it is the default, mainnet.
pub fn of_agent(words: &[String]) -> Option<Access> {
    let command = definition().no_binary_name(true).mut_args(|arg| arg.env(None));
    Access::from_arg_matches(&command.try_get_matches_from(words).ok()?).ok()
}

impl Access {
    /// The settings from the `LND_*` environment variables.
    #[must_use]
    pub(crate) fn from_variables() -> Self {
        // The command's own parser reports an invalid variable.
        let matches = definition().try_get_matches_from(["access"]);
        let access = matches.and_then(|matches| Self::from_arg_matches(&matches));
        Self { network: String::new(), ..access.unwrap_or_default() }
    }

    /// Whether anything but the network is set.
    pub(crate) fn has_values(&self) -> bool {
        *self != Self { network: self.network.clone(), ..Self::default() }
    }

    /// Clears the fields that can come from an environment variable, unless `is_option` says that
    /// the command line has set them.
    pub(crate) fn drop_variables(&mut self, is_option: impl Fn(&str) -> bool) {
        self.lnddir.take_if(|_| !is_option("lnddir"));
        self.grpc.take_if(|_| !is_option("grpc"));
        self.rest.take_if(|_| !is_option("rest"));
        self.cert_path.take_if(|_| !is_option("cert_path"));
        self.macaroon_path.take_if(|_| !is_option("macaroon_path"));
    }
}

impl FromArgMatches for Options {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        Ok(Self(given(matches)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.0 = given(matches);
        Ok(())
    }
}

impl Args for Options {
    fn augment_args(command: Command) -> Command {
        Access::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Access::augment_args_for_update(command)
    }
}
