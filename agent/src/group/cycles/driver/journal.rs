//! The journal of consents, payments and rebates. It outlives membership of any one group.

use crate::disk::RealDisk;
use crate::journal::{AppendLog, JournalError, OpenOptions, read_records};
use debal_protocol::cycles::{CreditLimits, Member, Record};
use debal_types::{NodeKey, Reject};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The salt of the checksums. It is a constant, because the agent need not have an identity.
const ID: [u8; 16] = *b"debal cycles  v1";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("the journal contains a record from a newer version: {0}")]
    Record(#[from] Reject),
}

/// The journal on disk. Its first record creates it, so that an agent which never joins a group has
/// none.
pub(crate) struct CycleJournal {
    path: PathBuf,
    open: Option<AppendLog>,
}

impl CycleJournal {
    /// The journal and the member that it describes. The member learns its own key on joining.
    pub(crate) fn open(path: PathBuf, credit: CreditLimits) -> Result<(Self, Member), Error> {
        let mut journal = Self { path, open: None };
        let records = if journal.path.exists() { journal.create_or_read()? } else { Vec::new() };
        Ok((journal, Member::new(NodeKey([0; 33]), credit, records)))
    }

    /// The member that the journal at `path` describes. No file is changed.
    pub(crate) fn replay(path: &Path, credit: CreditLimits) -> Result<Member, Error> {
        let records = match path.exists().then(|| read_records(path)) {
            None | Some(Err(JournalError::Missing)) => Vec::new(),
            Some(records) => records?,
        };
        let records = records.iter().map(|bytes| Record::decode(bytes));
        Ok(Member::new(NodeKey([0; 33]), credit, records.collect::<Result<Vec<_>, _>>()?))
    }

    fn create_or_read(&mut self) -> Result<Vec<Record>, Error> {
        let io = |source| Error::Io { path: self.path.clone(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(&self.path).map_err(io)?;
        let disk = RealDisk::new(&self.path).map_err(io)?;
        let (journal, recovered) = AppendLog::open(disk, OpenOptions::new(ID))?;
        self.open = Some(journal);
        Ok(recovered.records.iter().map(|bytes| Record::decode(bytes)).collect::<Result<_, _>>()?)
    }

    /// Appends the records, and returns when they are on disk. `snapshot` gives the state after
    /// them.
    pub(super) fn write(
        &mut self,
        records: &[Record],
        snapshot: impl FnOnce() -> Record,
    ) -> Result<(), Error> {
        if self.open.is_none() && !records.is_empty() {
            self.create_or_read()?;
        }
        // Without records there is nothing to flush.
        let Some(journal) = self.open.as_mut().filter(|_| !records.is_empty()) else {
            return Ok(());
        };
        for record in records {
            journal.append(&record.encode()?)?;
        }
        journal.flush()?;
        if journal.wants_rotation()
            && let Err(error) = journal.rotate(&snapshot().encode()?)
        {
            // If this error has stopped the journal, the next write reports it.
            tracing::warn!(%error, "failed to compact the cycle journal");
        }
        Ok(())
    }
}
