//! The released functions that inspect a command line before it is parsed.

use crate::{Access, definition};

/// The fields that a command line sets, in any spelling.
fn given<'a>(words: impl Iterator<Item = &'a str>) -> Vec<String> {
    let flags = words.filter_map(|word| word.split('=').next()?.strip_prefix("--"));
    let flags: Vec<&str> = flags.collect();
    let definition = definition();

    let is_given = |arg: &&clap::Arg| {
        let mut names = arg.get_all_aliases().into_iter().flatten().chain(arg.get_long());
        names.any(|name| flags.contains(&name))
    };
    definition.get_arguments().filter(is_given).map(|arg| arg.get_id().to_string()).collect()
}

/// Whether a command line names a node. `--network` alone does not.
pub fn names_node<'a>(words: impl Iterator<Item = &'a str>) -> bool {
    given(words).iter().any(|field| field != "network")
}

impl Access {
    /// Drops the values of `LND_*` variables if the command line `words` names a node.
    ///
    /// A variable may be set for another node, or name a macaroon that cannot pay.
    pub fn ignore_environment_if_named(&mut self, words: &[String]) {
        if names_node(words.iter().map(String::as_str)) {
            let given = given(words.iter().map(String::as_str));
            self.drop_variables(|field| given.iter().any(|name| name == field));
        }
    }
}
