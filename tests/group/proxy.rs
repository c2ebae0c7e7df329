//! A TCP proxy on 127.0.0.1 that makes a connection between two nodes slow.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// The link's settings, which may change at any time, and its counters.
#[derive(Clone, Copy, Default)]
pub struct Link {
    pub round_trip: Duration,
    /// The bandwidth in each direction. `None` means unlimited.
    pub bytes_per_s: Option<u32>,
    /// The bytes forwarded so far, in both directions together.
    pub bytes: usize,
    pub connections: usize,
}

/// A running proxy, whose threads end with the process.
pub struct Proxy {
    pub port: u16,
    link: Arc<Mutex<Link>>,
}

impl Proxy {
    pub fn to(target_port: u16) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let proxy = Self { port: listener.local_addr().unwrap().port(), link: Arc::default() };
        let link = Arc::clone(&proxy.link);
        spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect((Ipv4Addr::LOCALHOST, target_port)) else {
                    continue;
                };
                link.lock().unwrap().connections += 1;
                forward(near.try_clone().unwrap(), far.try_clone().unwrap(), Arc::clone(&link));
                forward(far, near, Arc::clone(&link));
            }
        });
        proxy
    }

    pub fn slow_down(&self, round_trip: Duration, bytes_per_s: Option<u32>) {
        let mut link = self.link.lock().unwrap();
        (link.round_trip, link.bytes_per_s) = (round_trip, bytes_per_s);
    }

    pub fn link(&self) -> Link {
        *self.link.lock().unwrap()
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, link: Arc<Mutex<Link>>) {
    let (sender, in_flight) = mpsc::sync_channel::<(Instant, Vec<u8>)>(1_024);
    to.set_nodelay(true).unwrap();
    spawn(move || {
        let mut buffer = [0; 4_096];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            link.lock().unwrap().bytes += length;
            let Link { round_trip, bytes_per_s, .. } = *link.lock().unwrap();
            if let Some(rate) = bytes_per_s {
                sleep(Duration::from_secs(length as u64) / rate);
            }
            if sender.send((Instant::now() + round_trip / 2, buffer[..length].to_vec())).is_err() {
                return;
            }
        }
    });
    spawn(move || {
        for (due, bytes) in in_flight {
            sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        // The other end may have closed it already.
        let _ = to.shutdown(Shutdown::Both);
    });
}
