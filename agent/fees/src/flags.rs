//! Parses charge-lnd's command-line flags, as they appear in a test vector or a crontab line.

/// The parsed flags. Their `Debug` form leaves out the two that can contain a macaroon.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Flags {
    /// `--dry-run`: nothing is sent.
    pub dry_run: bool,
    /// `--check`: the rule file is read and nothing else happens.
    pub check: bool,
    /// `-v`, `--verbose`: every channel that a section applies to is reported.
    pub verbose: bool,
    /// `-vv`, `--very-verbose`: every section that matched is reported.
    pub very_verbose: bool,
    /// `--circuitbreaker HOST:PORT`.
    pub circuitbreaker: Option<String>,
    /// `-c`, `--config`.
    pub config: Option<String>,
    /// `--lnddir`.
    pub lnddir: Option<String>,
    /// `--tlscert`.
    pub tlscert: Option<String>,
    /// `--macaroon`.
    pub macaroon: Option<String>,
    /// `--grpc HOST:PORT`.
    pub grpc: Option<String>,
}

impl std::fmt::Debug for Flags {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Flags")
            .field("dry_run", &self.dry_run)
            .field("check", &self.check)
            .field("verbose", &self.verbose)
            .field("very_verbose", &self.very_verbose)
            .field("circuitbreaker", &self.circuitbreaker)
            .field("config", &self.config)
            .field("lnddir", &self.lnddir)
            .field("tlscert", &self.tlscert)
            .finish_non_exhaustive()
    }
}

/// An error in the command line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// There is no such flag.
    #[error("unknown charge-lnd flag {0}")]
    Unknown(String),
    /// The last argument is a flag that needs a value.
    #[error("{0} needs a value")]
    NoValue(String),
}

impl Flags {
    /// Parses a command line's arguments, without the program's name.
    ///
    /// # Errors
    ///
    /// An unknown flag, or a flag without its value.
    pub fn parse<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Flags, FlagError> {
        let mut flags = Flags::default();
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            let (name, given) = match word.split_once('=') {
                Some((name, value)) if name.starts_with("--") => (name, Some(value)),
                _ => (word, None),
            };

            let switch = match name {
                "--dry-run" => Some(&mut flags.dry_run),
                "--check" => Some(&mut flags.check),
                "-v" | "--verbose" => Some(&mut flags.verbose),
                "-vv" | "--very-verbose" => Some(&mut flags.very_verbose),
                _ => None,
            };
            if let Some(switch) = switch {
                *switch = true;
                continue;
            }

            let slot = match name {
                "--circuitbreaker" => &mut flags.circuitbreaker,
                "-c" | "--config" => &mut flags.config,
                "--lnddir" => &mut flags.lnddir,
                "--tlscert" => &mut flags.tlscert,
                "--macaroon" => &mut flags.macaroon,
                "--grpc" => &mut flags.grpc,
                _ => return Err(FlagError::Unknown(word.to_owned())),
            };
            let value = given.or_else(|| words.next());
            *slot = Some(value.ok_or_else(|| FlagError::NoValue(word.to_owned()))?.to_owned());
        }

        flags.verbose |= flags.very_verbose;
        Ok(flags)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crontab_line_is_read() {
        let flags = Flags::parse(["--grpc=host:1", "-c", "rules", "-vv", "--dry-run"]);
        let wanted = Flags {
            grpc: Some("host:1".to_owned()),
            config: Some("rules".to_owned()),
            verbose: true,
            very_verbose: true,
            dry_run: true,
            ..Flags::default()
        };
        assert_eq!(flags, Ok(wanted));
        assert_eq!(Flags::parse(["--macaroon"]), Err(FlagError::NoValue("--macaroon".to_owned())));
        assert_eq!(Flags::parse(["--fast"]), Err(FlagError::Unknown("--fast".to_owned())));
    }
}
