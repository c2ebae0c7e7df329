//! The token that whoever asks a process has to show: a file only its owner can read.

use debal_crypto::Secret;
use debal_crypto::bytes::encode_hex;
use debal_lightning::ldk::TOKEN_NAME;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// A token; it is compared by its hash, so that the time of an answer tells nothing of it.
#[derive(Debug)]
pub(crate) struct Token(Secret);

impl Token {
    /// Reads the token of a directory, or makes one.
    pub(crate) fn of(directory: &Path) -> io::Result<Self> {
        let path = directory.join(TOKEN_NAME);
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let (text, draft) = (encode_hex(&random()?), directory.join("token.new"));
                let mut options = OpenOptions::new();
                let mut file = options.write(true).create(true).mode(0o600).open(&draft)?;
                file.write_all(text.as_bytes())?;
                // Whoever waits for the file finds it whole.
                std::fs::rename(&draft, &path)?;
                text
            }
            Err(error) => return Err(error),
        };
        Self::parse(&text).ok_or_else(|| io::Error::other(format!("{}: no token", path.display())))
    }

    fn parse(text: &str) -> Option<Self> {
        debal_crypto::bytes::decode_hex(text.trim()).ok().map(Secret::new).map(Self)
    }

    /// Whether this is the token.
    pub(crate) fn is(&self, shown: &str) -> bool {
        Self::parse(shown).is_some_and(|Self(shown)| self.0.lock_hash().opens_with(&shown))
    }
}

/// Thirty-two bytes of the system's randomness.
pub(crate) fn random() -> io::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_token_is_made_once_and_only_its_owner_reads_it() {
        let directory = tempfile::tempdir().unwrap();
        let first = Token::of(directory.path()).unwrap();
        let path = directory.path().join(TOKEN_NAME);
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(first.is(&text) && Token::of(directory.path()).unwrap().is(&text));
        assert!(!first.is("") && !first.is(&"0".repeat(64)));
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
