//! The API token of a control server, stored in a file that only its owner can read.

use crate::ldk::cluster::TOKEN_NAME;
use debal_crypto::Secret;
use debal_crypto::bytes::encode_hex;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Tokens are compared by their hashes, so that response times reveal nothing about them.
#[derive(Debug)]
pub(crate) struct Token(Secret);

impl Token {
    pub(crate) fn load_or_create(directory: &Path) -> io::Result<Self> {
        let path = directory.join(TOKEN_NAME);
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let text = encode_hex(&random()?);
                let temporary = directory.join("token.new");
                let mut options = OpenOptions::new();
                let mut file = options.write(true).create(true).mode(0o600).open(&temporary)?;
                file.write_all(text.as_bytes())?;
                // The rename is atomic, so a client that waits for the file never reads a partial
                // token.
                std::fs::rename(&temporary, &path)?;
                text
            }
            Err(error) => return Err(error),
        };
        Self::parse(&text).ok_or_else(|| io::Error::other(format!("{}: no token", path.display())))
    }

    fn parse(text: &str) -> Option<Self> {
        debal_crypto::bytes::decode_hex(text.trim()).ok().map(Secret::new).map(Self)
    }

    pub(crate) fn matches(&self, candidate: &str) -> bool {
        Self::parse(candidate)
            .is_some_and(|Self(candidate)| self.0.lock_hash().opens_with(&candidate))
    }
}

/// Returns 32 random bytes from the operating system.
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
        let first = Token::load_or_create(directory.path()).unwrap();
        let path = directory.path().join(TOKEN_NAME);
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(
            first.matches(&text) && Token::load_or_create(directory.path()).unwrap().matches(&text)
        );
        assert!(!first.matches("") && !first.matches(&"0".repeat(64)));
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
