//! Reserves local TCP ports for the processes of tests and test networks.
//!
//! A port from `bind(0)` can go to any other socket before its process has started, or while that
//! process is restarted. These ports are below the range that the system assigns by itself, and no
//! two calls on one machine return the same port while the first caller's process runs.

use std::io::{Error, ErrorKind};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// The start of our range, which is above lnd's default ports and below every system's ephemeral
/// ports. The range is divided into blocks, each of which one process can lock for itself.
const FIRST_PORT: u16 = 11_008;
const BLOCKS: u16 = 148;
const BLOCK_PORTS: u16 = 64;

static RESERVED: Mutex<Reservations> = Mutex::new(Reservations::new());

struct Reservations {
    /// A UDP socket on the first port of a block locks that block, until the process ends.
    locks: Vec<UdpSocket>,
    unused: Range<u16>,
}

impl Reservations {
    const fn new() -> Self {
        Self { locks: Vec::new(), unused: 0..0 }
    }

    fn next_port(&mut self) -> Result<u16, Error> {
        loop {
            let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
            if let Some(port) = self.unused.find(is_free) {
                return Ok(port);
            }
            self.lock_block()?;
        }
    }

    fn lock_block(&mut self) -> Result<(), Error> {
        // Derive the first block from the process id, so that it usually differs from that of the
        // previous process, whose children may still be exiting.
        let start = u16::try_from(std::process::id() % u32::from(BLOCKS)).unwrap_or(0);
        for block in (start..BLOCKS).chain(0..start) {
            let first = FIRST_PORT + block * BLOCK_PORTS;
            if let Ok(lock) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
                self.locks.push(lock);
                self.unused = first + 1..first + BLOCK_PORTS;
                return Ok(());
            }
        }
        let last = FIRST_PORT + BLOCKS * BLOCK_PORTS - 1;
        let text = format!("no free port on 127.0.0.1 between {FIRST_PORT} and {last}");
        Err(Error::new(ErrorKind::AddrInUse, text))
    }
}

/// Reserves one port on 127.0.0.1 for as long as this process runs.
///
/// # Errors
/// All ports of the range are reserved or in use.
pub fn reserve() -> Result<u16, Error> {
    RESERVED.lock().unwrap_or_else(PoisonError::into_inner).next_port()
}

/// Reserves `count` ports.
///
/// # Errors
/// As [`reserve`].
pub fn reserve_many(count: usize) -> Result<Vec<u16>, Error> {
    (0..count).map(|_| reserve()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn two_processes_never_get_the_same_port() {
        let mut processes = [Reservations::new(), Reservations::new()];
        let ports: BTreeSet<u16> =
            (0..300).map(|turn| processes[turn % 2].next_port().unwrap()).collect();
        assert_eq!(ports.len(), 300);
        assert!(ports.iter().all(|port| *port < 32_768));
    }

    #[test]
    fn a_port_in_use_is_skipped() {
        let mut reservations = Reservations::new();
        let busy = reservations.next_port().unwrap();
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, busy)).unwrap();
        reservations.unused.start = busy;
        assert_ne!(reservations.next_port().unwrap(), busy);
    }
}
