//! Creates a new agent's data directory, identity and configuration file.
//!
//! Existing files are never overwritten.

use crate::store::DataDir;
use debal_crypto::{Identity, SeedFile, SeedFileError};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub use crate::store::CONFIG_NAME;

/// The configuration that a new agent starts with: the keys that most operators set.
pub const STARTER_CONFIG: &str = include_str!("config/starter.toml");

/// The rule file that [`STARTER_CONFIG`] names.
pub(crate) const LEARNED_FEES_NAME: &str = "learned-fees.conf";

/// The configuration that `debal init` writes: the starter file, or with `full` the example of
/// every key. Neither sets a key, so all defaults apply.
pub(crate) fn new_config(full: bool) -> String {
    if full { crate::config::table::example_file() } else { STARTER_CONFIG.to_owned() }
}

/// An error from creating a data directory.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The seed file exists or cannot be written.
    #[error(transparent)]
    Seed(#[from] SeedFileError),
    /// A file or directory cannot be created.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
}

/// Creates an identity, from `seed` if there is one. `text` becomes the configuration file unless
/// that exists.
///
/// # Errors
/// An identity exists already, or a file cannot be written.
pub fn create(
    directory: &Path,
    seed: Option<&[u8; 32]>,
    text: &str,
) -> Result<Identity, InitError> {
    let io_error = |path: &Path| {
        let path = path.to_owned();
        move |source| InitError::Io { path, source }
    };
    let mut builder = std::fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(directory).map_err(io_error(directory))?;

    let file = SeedFile::in_directory(directory);
    let identity = match seed {
        Some(seed) => file.create_from(seed)?,
        None => file.create()?,
    };

    write_if_missing(&directory.join(CONFIG_NAME), text)?;
    Ok(identity)
}

/// Creates the files that a first start needs. A directory in which an agent has run is left alone,
/// so that the loss of a file is noticed.
pub(crate) fn create_if_new(directory: &Path, config: &Path) -> Result<(), InitError> {
    let data = DataDir::new(directory);
    if data.history().exists() {
        return Ok(());
    }

    let text = new_config(false).replace("[lightning]\n", "[lightning]\nbake = true\n");
    if !data.has_identity() {
        create(directory, None, &text)?;
    }
    write_if_missing(config, &text)?;
    write_learned_fees(&config.with_file_name("."))
}

/// Puts the rules for learned fees beside the configuration, so that one setting enables them.
pub(crate) fn write_learned_fees(directory: &Path) -> Result<(), InitError> {
    write_if_missing(&directory.join(LEARNED_FEES_NAME), debal_fees::learned::RULE_FILE)
}

fn write_if_missing(path: &Path, text: &str) -> Result<(), InitError> {
    if path.exists() {
        return Ok(());
    }
    let opened = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = opened.and_then(|mut file| std::io::Write::write_all(&mut file, text.as_bytes()));
    written.map_err(|source| InitError::Io { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::raw::from_text;
    use crate::config::{AgentConfig, LiquidityConfig, Sources};
    use debal_liquidity::{GoalScope, Policy, payback::Scope};
    use debal_rebalance::manager::{GroupTerms, Mode, Terms};

    #[test]
    fn the_starter_file_fits_one_screen_and_names_only_real_keys() {
        let text = STARTER_CONFIG;
        let path = Path::new("debal.toml");
        assert!(text.lines().count() <= 24 && text.lines().all(|line| line.len() <= 80));
        assert!(from_text(path, text).unwrap().is_empty());
        let keys = text.find('[').unwrap();
        assert_eq!(from_text(path, &text[keys..].replace("\n# ", "\n")).unwrap().len(), 10);
    }

    #[test]
    fn the_starter_file_names_the_learned_fees_and_edits_to_them_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(LEARNED_FEES_NAME);
        assert!(STARTER_CONFIG.contains(&format!("# rules = \"{LEARNED_FEES_NAME}\"")));
        write_learned_fees(directory.path()).unwrap();
        assert!(std::fs::read_to_string(&path).unwrap().contains("learning_enabled = true"));
        std::fs::write(&path, "edited").unwrap();
        write_learned_fees(directory.path()).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "edited");
    }

    #[test]
    fn a_first_start_observes_in_a_group_too() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(CONFIG_NAME);
        create_if_new(directory.path(), &path).unwrap();

        let sources = Sources { file: Some(path), ..Sources::default() };
        let config = AgentConfig::load(sources.clone()).unwrap();
        let group = LiquidityConfig::load(&sources).unwrap().group(&config);
        assert_eq!((group.mode, group.cycle_mode()), (None, Mode::Observe));
    }

    #[test]
    fn simulations_use_the_defaults_of_a_new_configuration() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(CONFIG_NAME);
        let text = new_config(false).replace("# lnddir", "lnddir");
        std::fs::write(&path, text.replace("# mode = \"suggest\"", "mode = \"act\"")).unwrap();
        let sources = Sources { file: Some(path), ..Sources::default() };
        let liquidity = LiquidityConfig::load(&sources).unwrap();
        let config = AgentConfig::load(sources).unwrap();
        let keeping = config.keeping.unwrap();
        assert_eq!(keeping.terms, Terms::DEFAULT);
        // A simulated lone agent has no members, so its goal covers all channels.
        let policy = Policy { goal_scope: GoalScope::All, ..liquidity.policy(&keeping) };
        assert_eq!(policy, Terms::default_policy());
        let group = liquidity.group(&config);
        let simulated = GroupTerms::with_default_limits();
        assert_eq!(group.lend_band_ppm, simulated.lend_band_ppm);
        assert_eq!(group.price_ppm, simulated.price_ppm);
        assert_eq!(group.exposure_sat, simulated.exposure_sat);
    }

    #[test]
    fn a_new_configuration_sets_nothing_and_the_defaults_are_safe() {
        for full in [false, true] {
            assert!(from_text(Path::new("debal.toml"), &new_config(full)).unwrap().is_empty());
        }

        for flags in [vec![], vec!["rebalancing.payback=demand".to_owned()]] {
            let sources = Sources { flags, ..Sources::default() };
            let liquidity = LiquidityConfig::load(&sources).unwrap();
            let policy = liquidity.policy(&liquidity.keeping(&AgentConfig::load(sources).unwrap()));
            assert_eq!((policy.payback.scope, policy.goal_scope), (Scope::All, GoalScope::Members));
            assert!(liquidity.learned && liquidity.fee_options.auto_rollback);
        }
    }
}
