//! `debal swaps recover`: sweeps and refunds with the identity seed and the node alone.

use super::{DIRECTORY, invalid, wallet};
use crate::config::AgentConfig;
use crate::error::StartError;
use crate::init;
use crate::v1::lightning;
use debal_crypto::{Digest, Domain, Identity, SeedFile};
use debal_htlc::HtlcNode;
use debal_protocol::Secret;
use debal_store::{DirLock, RealDisk};
use debal_swap::{Book, Error, Policy, Row, Seed, Swapper};
use std::sync::Arc;

fn identity(config: &AgentConfig) -> Result<Identity, StartError> {
    let directory = config.data_dir.clone();
    SeedFile::in_directory(&directory)
        .open()
        .map_err(|source| StartError::Seed { directory, source })
}

/// The seed of this member's swap keys.
pub(super) fn seed(config: &AgentConfig) -> Result<Seed, StartError> {
    let label = Digest::of(Domain::DeriveSecret, &[b"swap keys"]);
    Seed::new(identity(config)?.transfer_secret(&label)).map_err(invalid)
}

/// The swaps of an agent that is not running.
pub(crate) struct Recovery {
    swapper: Swapper,
    node: Arc<dyn HtlcNode>,
    _lock: DirLock,
}

/// The result of a recovery.
pub(crate) struct Report {
    /// Swaps that the journal lacked.
    pub(crate) recovered: usize,
    /// All swaps that were open, as they stand now.
    pub(crate) rows: Vec<Row>,
    /// The error that blocked one of them, if any.
    pub(crate) error: Option<Error>,
}

impl Recovery {
    pub(crate) async fn open(config: &AgentConfig) -> Result<Self, StartError> {
        let lightning = config.lightning.as_ref();
        let access = &lightning.ok_or_else(|| invalid("no Lightning node is configured"))?.node;
        let options = init::journal_options(&identity(config)?).create();
        let lock = DirLock::acquire(&config.data_dir)?;
        let directory = config.data_dir.join(DIRECTORY);
        let shown = directory.display();
        let disk = RealDisk::new(&directory).map_err(StartError::io(format!("open {shown}")))?;
        let book = Book::open(disk, options)
            .map_err(|error| invalid(format!("{error}; move {shown} aside and try again")))?;
        let node = lightning::connect(access).await.map_err(invalid)?;
        let swapper = Swapper::new(Arc::clone(&node), wallet(access)?, book, Policy::default());
        Ok(Self { swapper: swapper.with_seed(seed(config)?).without_payments(), node, _lock: lock })
    }

    /// Reads the chain up to its tip and publishes what is due. `progress` gets the blocks left.
    pub(crate) async fn run(
        mut self,
        preimage: Option<Secret>,
        mut progress: impl FnMut(u32),
    ) -> Result<Report, Error> {
        // A preimage helps a swap in the journal even if the notes cannot be listed.
        let (recovered, mut error) = match self.swapper.recover().await {
            Ok(recovered) => (recovered, None),
            Err(error) if preimage.is_some() => (0, Some(error)),
            Err(error) => return Err(error),
        };
        if let Some(preimage) = preimage {
            let hash = preimage.lock_hash();
            if !self.swapper.supply_preimage(preimage).await? {
                return Err(Error::Invalid(format!(
                    "no swap is waiting for the preimage of {hash}"
                )));
            }
        }
        let mut rows = self.swapper.rows();
        rows.retain(|row| row.outcome.is_none());
        let tip = self.node.info().await?.height;
        loop {
            let before = self.swapper.blocks_to_read(tip);
            let turned = self.swapper.turn().await;
            let left = self.swapper.blocks_to_read(tip);
            if left == 0 || (turned.is_err() && left >= before) {
                error = turned.err().or(error);
                break;
            }
            progress(left);
        }
        let all = self.swapper.rows().into_iter();
        let rows = all.filter(|row| rows.iter().any(|open| open.hash == row.hash)).collect();
        Ok(Report { recovered, rows, error })
    }
}
