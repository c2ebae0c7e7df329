//! Stores the generation of the dashboard's logins, which is a random value. The signature of every
//! cookie covers the generation, so changing it ends all sessions.
//!
//! The generation changes on a logout, with a new password, and if its file is missing or damaged.

use std::io;
use std::path::PathBuf;
use tokio::sync::watch;

pub(super) struct Logins {
    /// Without a file, a logout lasts only as long as the process.
    file: Option<PathBuf>,
    /// A keyed hash of the password.
    password: blake3::Hash,
    generation: watch::Sender<blake3::Hash>,
}

impl Logins {
    pub(super) fn open(file: Option<PathBuf>, password: blake3::Hash) -> Self {
        let logins = Self { file, password, generation: watch::Sender::new(password) };
        if logins.file.is_none() {
            return logins;
        }
        match logins.stored() {
            Some(generation) => _ = logins.generation.send_replace(generation),
            None => {
                if let Err(error) = logins.end_all() {
                    tracing::warn!(%error, "cannot store the state of the dashboard's logins");
                }
            }
        }
        logins
    }

    /// The generation in the file; `None` if that is unreadable or was written for another
    /// password.
    fn stored(&self) -> Option<blake3::Hash> {
        let text = std::fs::read_to_string(self.file.as_ref()?).ok()?;
        let (generation, password) = text.trim().split_once(' ')?;
        let is_current = blake3::Hash::from_hex(password).ok()? == self.password;
        blake3::Hash::from_hex(generation).ok().filter(|_| is_current)
    }

    pub(super) fn generation(&self) -> blake3::Hash {
        *self.generation.borrow()
    }

    /// A receiver that is notified when the current logins end.
    pub(super) fn subscribe(&self) -> watch::Receiver<blake3::Hash> {
        self.generation.subscribe()
    }

    /// Starts a new generation. After an error, the old logins could be valid again after a
    /// restart.
    pub(super) fn end_all(&self) -> io::Result<()> {
        let mut outcome = Ok(());
        // The lock keeps two logouts from writing at once.
        self.generation.send_modify(|generation| {
            // Starting from a hash of the old value changes the generation even if the random
            // number generator fails.
            let mut bytes = *blake3::hash(generation.as_bytes()).as_bytes();
            let randomised = getrandom::fill(&mut bytes).map_err(io::Error::from);
            *generation = blake3::Hash::from_bytes(bytes);
            outcome = self.store(*generation).and(randomised);
        });
        outcome
    }

    fn store(&self, generation: blake3::Hash) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let text = format!("{generation} {}\n", self.password);
        // If the disk is full, removing the file ends the logins too.
        debal_text::replace(file, text.as_bytes()).or_else(|_| std::fs::remove_file(file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_file_keeps_its_generation_until_the_password_changes() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("dashboard.logins");
        std::fs::write(&file, format!("{} {}\n", "01".repeat(32), "02".repeat(32)))?;

        let generation = |password| Logins::open(Some(file.clone()), password).generation();
        assert_eq!(generation([2; 32].into()), [1; 32]);
        assert_ne!(generation([3; 32].into()), [1; 32]);
        Ok(())
    }
}
