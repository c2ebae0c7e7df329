//! A disk in memory that simulates power failures, deterministically from a seed.
//!
//! Each file has two images: what a reader sees now, and what is certain to survive a crash. A
//! crash decides for each sector that was written in between whether it is kept, lost or garbled.
//! Durable bytes change only through [`SimDisk::flip_bit`].

use super::{ReadStorage, Storage, check_name};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A sector is written whole or not at all.
const SECTOR_BYTES: usize = 512;

/// The probabilities with which a crash damages unflushed data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimFaults {
    /// Chance that a crash damages the unflushed bytes of a file at all; otherwise they all
    /// survive.
    pub damage_percent: u8,
    /// Chance that a sector lost in a damaging crash holds noise instead of its old bytes.
    pub noise_percent: u8,
}

impl Default for SimFaults {
    fn default() -> Self {
        Self { damage_percent: 90, noise_percent: 20 }
    }
}

#[derive(Debug, Clone, Default)]
struct SimFile {
    durable: Vec<u8>,
    current: Vec<u8>,
    /// Ranges written since the last flush; only these can be damaged.
    pending: Vec<Range<usize>>,
}

#[derive(Debug, Clone)]
struct DiskState {
    files: BTreeMap<String, SimFile>,
    random: u64,
    faults: SimFaults,
    capacity: u64,
    calls: u64,
    crash_at: Option<u64>,
    fail_next_sync: bool,
    powered: bool,
}

/// A simulated disk. Clones are handles to the same disk; [`SimDisk::snapshot`] makes an
/// independent copy.
#[derive(Debug, Clone)]
pub(crate) struct SimDisk {
    state: Arc<Mutex<DiskState>>,
}

impl SimDisk {
    /// An empty disk with unlimited space and the default faults.
    pub(crate) fn new(seed: u64) -> Self {
        Self::with_faults(seed, SimFaults::default())
    }

    /// An empty disk with unlimited space and chosen faults.
    pub(crate) fn with_faults(seed: u64, faults: SimFaults) -> Self {
        let state = DiskState {
            files: BTreeMap::new(),
            random: seed,
            faults,
            capacity: u64::MAX,
            calls: 0,
            crash_at: None,
            fail_next_sync: false,
            powered: true,
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Simulates a power failure and a restart. Unflushed bytes may survive, be lost or be garbled.
    /// Any scripted crash or failure is cancelled.
    pub(crate) fn crash(&self) {
        let state = &mut *self.state();
        for file in state.files.values_mut() {
            file.crash(&mut state.random, state.faults);
        }
        state.powered = true;
        state.crash_at = None;
        state.fail_next_sync = false;
    }

    /// Cuts the power during the `call`-th modifying call from now, where 1 is the next. That call
    /// may or may not take effect. It and all later ones fail, until [`SimDisk::crash`] restarts
    /// the disk.
    pub(crate) fn crash_at(&self, call: u64) {
        let mut state = self.state();
        state.crash_at = Some(state.calls + call);
    }

    /// The number of modifying calls so far.
    pub(crate) fn calls(&self) -> u64 {
        self.state().calls
    }

    /// The next `sync` reports an error; what it should have flushed stays unflushed.
    pub(crate) fn fail_next_sync(&self) {
        self.state().fail_next_sync = true;
    }

    /// Limits the sum of all file lengths.
    pub(crate) fn set_capacity(&self, bytes: u64) {
        self.state().capacity = bytes;
    }

    /// Flips one bit on the medium, as bit rot would. False when the file has no such byte.
    pub(crate) fn flip_bit(&self, name: &str, offset: usize, bit: u8) -> bool {
        let mut state = self.state();
        let Some(file) = state.files.get_mut(name) else { return false };
        let mask = 1 << (bit % 8);
        if let Some(byte) = file.durable.get_mut(offset) {
            *byte ^= mask;
        }
        file.current.get_mut(offset).map(|byte| *byte ^= mask).is_some()
    }

    /// An independent copy of the disk as it is now: a backup, or a cloned host.
    pub(crate) fn snapshot(&self) -> Self {
        Self { state: Arc::new(Mutex::new(self.state().clone())) }
    }

    /// Puts the files of an earlier [`SimDisk::snapshot`] back in place of the present ones.
    pub(crate) fn restore(&self, backup: &Self) {
        let files = backup.state().files.clone();
        self.state().files = files;
    }

    /// Copies the files of another disk, to start from a prepared state with different faults.
    #[must_use]
    pub(crate) fn with_files_of(self, other: &Self) -> Self {
        self.restore(other);
        self
    }

    /// Bytes of a file as a reader sees them now.
    pub(crate) fn contents(&self, name: &str) -> Option<Vec<u8>> {
        self.state().files.get(name).map(|file| file.current.clone())
    }
}

impl SimFile {
    fn sync(&mut self) {
        self.durable.clone_from(&self.current);
        self.pending.clear();
    }

    fn crash(&mut self, random: &mut u64, faults: SimFaults) {
        if chance(random, faults.damage_percent) {
            let written = std::mem::replace(&mut self.current, self.durable.clone());
            // Growth of the file is metadata: it survives or not, as a whole.
            if chance(random, 50) {
                self.current.resize(written.len().max(self.durable.len()), 0);
            }

            let keep_percent = (next_random(random) % 101) as u8;
            for range in std::mem::take(&mut self.pending) {
                for sector in sectors(range.start, range.end.min(written.len())) {
                    let kept = chance(random, keep_percent);
                    let noise = !kept && chance(random, faults.noise_percent);
                    let end = sector.end.min(self.current.len());
                    let Some(bytes) = self.current.get_mut(sector.start..end) else { continue };
                    if kept {
                        bytes.copy_from_slice(&written[sector.start..end]);
                    } else if noise {
                        bytes.fill_with(|| next_random(random) as u8);
                    }
                }
            }
        }
        self.sync();
    }
}

/// Splits `start..end` at sector boundaries.
fn sectors(start: usize, end: usize) -> impl Iterator<Item = Range<usize>> {
    let mut at = start;
    std::iter::from_fn(move || {
        let from = at;
        at = end.min((at / SECTOR_BYTES + 1) * SECTOR_BYTES);
        (from < end).then_some(from..at)
    })
}

impl DiskState {
    /// Counts a modifying call, and cuts the power if that is scripted for it. Returns whether the
    /// call takes effect.
    fn begin_call(&mut self) -> io::Result<bool> {
        if !self.powered {
            return Err(io::Error::other("simulated disk has no power"));
        }
        self.calls += 1;
        if self.crash_at == Some(self.calls) {
            self.powered = false;
            return Ok(chance(&mut self.random, 50));
        }
        Ok(true)
    }

    fn end_call(&self) -> io::Result<()> {
        if self.powered { Ok(()) } else { Err(io::Error::other("simulated power loss")) }
    }

    fn file(&mut self, name: &str) -> io::Result<&mut SimFile> {
        self.files.get_mut(name).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn check_capacity(&mut self, name: &str, bytes: u64) -> io::Result<()> {
        let own = self.file(name)?.current.len() as u64;
        let used: u64 = self.files.values().map(|file| file.current.len() as u64).sum();
        if used - own + own.max(bytes) > self.capacity {
            return Err(ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl ReadStorage for SimDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.state().files.keys().cloned().collect())
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        Ok(self.state().file(name)?.current.len() as u64)
    }

    fn read(&self, name: &str, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.state();
        let bytes = &state.file(name)?.current;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let count = buffer.len().min(bytes.len() - start);
        buffer[..count].copy_from_slice(&bytes[start..start + count]);
        Ok(count)
    }
}

impl Storage for SimDisk {
    fn create(&mut self, name: &str) -> io::Result<()> {
        check_name(name)?;
        let mut state = self.state();
        if state.begin_call()? {
            if state.files.contains_key(name) {
                return Err(ErrorKind::AlreadyExists.into());
            }
            state.files.insert(name.to_owned(), SimFile::default());
        }
        state.end_call()
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.state();
        if state.begin_call()? {
            let start = usize::try_from(offset).map_err(|_| ErrorKind::FileTooLarge)?;
            let end = start + bytes.len();
            state.check_capacity(name, end as u64)?;
            let file = state.file(name)?;
            if file.current.len() < end {
                file.current.resize(end, 0);
            }
            file.current[start..end].copy_from_slice(bytes);
            file.pending.push(start..end);
        }
        state.end_call()
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        if state.begin_call()? {
            if std::mem::take(&mut state.fail_next_sync) {
                return Err(io::Error::other("simulated flush error"));
            }
            state.file(name)?.sync();
        }
        state.end_call()
    }

    fn truncate(&mut self, name: &str, bytes: u64) -> io::Result<()> {
        let mut state = self.state();
        if state.begin_call()? {
            let keep = usize::try_from(bytes).map_err(|_| ErrorKind::FileTooLarge)?;
            let file = state.file(name)?;
            file.current.truncate(keep);
            file.sync();
        }
        state.end_call()
    }

    fn allocate(&mut self, name: &str, bytes: u64) -> io::Result<()> {
        let mut state = self.state();
        if state.begin_call()? {
            state.check_capacity(name, bytes)?;
            let end = usize::try_from(bytes).map_err(|_| ErrorKind::FileTooLarge)?;
            let file = state.file(name)?;
            file.current.resize(end.max(file.current.len()), 0);
        }
        state.end_call()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        check_name(to)?;
        let mut state = self.state();
        if state.begin_call()? {
            let file = state.files.remove(from).ok_or(ErrorKind::NotFound)?;
            state.files.insert(to.to_owned(), file);
        }
        state.end_call()
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        if state.begin_call()? {
            state.files.remove(name).ok_or(ErrorKind::NotFound)?;
        }
        state.end_call()
    }
}

/// SplitMix64, whose output is the same on every machine and in every release.
fn next_random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let mut mixed = *state;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

fn chance(state: &mut u64, percent: u8) -> bool {
    next_random(state) % 100 < u64::from(percent)
}
