//! The items of the to-do list that the operator has dismissed.

use super::DataDir;
use crate::sync::lock;
use debal_liquidity::status::todo::DISMISSED_DAYS;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Mutex;

const DISMISSED_S: u64 = DISMISSED_DAYS * 86_400;

/// Two dismissals at once must not overwrite each other.
static WRITING: Mutex<()> = Mutex::new(());

impl DataDir {
    fn dismissed_file(&self) -> PathBuf {
        self.0.join("dismissed.json")
    }

    /// The hidden items' ids, with the times of their dismissal. A damaged file hides nothing.
    pub(crate) fn dismissed(&self, now_s: u64) -> BTreeMap<String, u64> {
        let bytes = std::fs::read(self.dismissed_file()).unwrap_or_default();
        let mut items: BTreeMap<String, u64> = serde_json::from_slice(&bytes).unwrap_or_default();
        items.retain(|_, at_s| at_s.abs_diff(now_s) < DISMISSED_S);
        items
    }

    pub(crate) fn dismiss(&self, id: &str, now_s: u64) -> io::Result<()> {
        let _writing = lock(&WRITING);
        let mut items = self.dismissed(now_s);
        items.insert(id.to_owned(), now_s);
        debal_text::replace(&self.dismissed_file(), &serde_json::to_vec(&items)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dismissal_lasts_thirty_days() {
        let path = tempfile::tempdir().unwrap();
        let directory = DataDir::new(path.path());
        directory.dismiss("first", 0).unwrap();
        directory.dismiss("second", 86_400).unwrap();
        assert_eq!([29, 30, 31].map(|day| directory.dismissed(day * 86_400).len()), [2, 1, 0]);
    }
}
