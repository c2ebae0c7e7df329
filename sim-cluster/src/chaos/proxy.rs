//! TCP proxies between the members, with which a run partitions the network.
//!
//! A proxy forwards bytes without reading them. Members know only each other's proxy addresses, so
//! cutting a link blocks all their traffic. A proxy between two particular nodes gives each node
//! its own loopback address, because agents limit and score peers by address.
//!
//! A member of a group announces one address to all others. It therefore has one shared proxy,
//! which admits or refuses a connection by the process that has made it.

use super::owner;
use crate::error::ClusterError;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

const BUFFER_BYTES: usize = 16 << 10;
/// Keeps the loop from spinning when `accept` fails, as it does without free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// All traffic passes.
    Up,
    /// Existing connections are closed, and so is every new one.
    Cut,
    /// Connections stay open, but data is held back until the link is up again.
    Stalled,
}

/// Decides which connections a proxy lets through.
#[derive(Clone)]
struct Gate {
    link: Link,
    /// The only processes whose connections pass; `None` for any.
    admitted: Option<Vec<u32>>,
}

impl Gate {
    const OPEN: Self = Self { link: Link::Up, admitted: None };

    /// Whether the connection between these ports must be closed.
    fn closes(&self, client_port: u16, proxy_port: u16) -> bool {
        let excludes = |admitted: &[u32]| !owner::is_among(admitted, client_port, proxy_port);
        self.link == Link::Cut || self.admitted.as_deref().is_some_and(excludes)
    }
}

/// All proxied links of a cluster. Dropping it closes every port.
pub(crate) struct Proxies {
    /// Keyed by source and destination node, each proxy's address and its gate.
    links: BTreeMap<(usize, usize), (SocketAddrV4, watch::Sender<Gate>)>,
    _acceptors: JoinSet<()>,
}

impl Proxies {
    /// Takes the place of the source node's number for a shared proxy, which any node may use.
    pub(crate) const ANYONE: usize = usize::MAX;

    /// Opens a shared proxy in front of each port.
    pub(crate) async fn shared(ports: &[u16]) -> Result<Self, ClusterError> {
        Self::open((0..ports.len()).map(|to| (Self::ANYONE, to)), ports).await
    }

    /// Closes the connections of all other processes to a shared proxy, until [`Self::heal`].
    pub(crate) fn admit_only(&self, to: usize, processes: &[u32]) {
        if let Some((_, gate)) = self.links.get(&(Self::ANYONE, to)) {
            gate.send_modify(|gate| gate.admitted = Some(processes.to_vec()));
        }
    }

    /// Opens a proxy for each pair `(from, to)`, which forwards to the port of `to` in `ports`.
    ///
    /// # Errors
    /// No port is free, or a pair names a node without a port.
    pub async fn open(
        pairs: impl IntoIterator<Item = (usize, usize)>,
        ports: &[u16],
    ) -> Result<Self, ClusterError> {
        let failed = |e: io::Error| ClusterError::Failed(format!("proxy port: {e}"));
        let mut links = BTreeMap::new();
        let mut acceptors = JoinSet::new();
        for (from, to) in pairs {
            let missing = || ClusterError::Failed(format!("proxy: node {to} has no port"));
            let target = ports.get(to).copied().ok_or_else(missing)?;
            // A shared proxy stays on 127.0.0.1, because not every system has other loopback
            // addresses.
            let [source, host] = if from == Self::ANYONE {
                [Ipv4Addr::LOCALHOST; 2]
            } else {
                [from, to].map(address_of)
            };

            let listener = TcpListener::bind((host, 0)).await.map_err(failed)?;
            let port = listener.local_addr().map_err(failed)?.port();
            let (state, watched) = watch::channel(Gate::OPEN);
            acceptors.spawn(accept(listener, Upstream { source, port: target }, watched));
            links.insert((from, to), (SocketAddrV4::new(host, port), state));
        }
        Ok(Self { links, _acceptors: acceptors })
    }

    /// The address by which `from` reaches `to`.
    pub(crate) fn address(&self, from: usize, to: usize) -> Option<SocketAddrV4> {
        self.links.get(&(from, to)).map(|(address, _)| *address)
    }

    /// Sets the state of every link between `group` and the other nodes, in both directions.
    pub fn split(&self, group: &[usize], state: Link) {
        for ((from, to), (_, link)) in &self.links {
            if group.contains(from) != group.contains(to) {
                link.send_modify(|gate| gate.link = state);
            }
        }
    }

    /// Restores every link.
    pub fn heal(&self) {
        for (_, link) in self.links.values() {
            link.send_replace(Gate::OPEN);
        }
    }
}

/// The loopback address that stands for a node, 127.0.1.1 and up.
fn address_of(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, u8::try_from(node).unwrap_or(u8::MAX).saturating_add(1))
}

/// The proxy's own connection to the member behind it.
#[derive(Clone, Copy)]
struct Upstream {
    /// The local address, which the member sees as its peer's.
    source: Ipv4Addr,
    port: u16,
}

async fn connect(Upstream { source, port }: Upstream) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddrV4::new(source, 0).into())?;
    socket.connect(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port).into()).await
}

async fn accept(listener: TcpListener, upstream: Upstream, state: watch::Receiver<Gate>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok((client_stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        connections.spawn(forward(client_stream, upstream, state.clone()));
    }
}

/// Forwards one connection until either side closes it, or the link is cut.
async fn forward(client_stream: TcpStream, upstream: Upstream, mut state: watch::Receiver<Gate>) {
    let (Ok(client), Ok(proxy)) = (client_stream.peer_addr(), client_stream.local_addr()) else {
        return;
    };
    let is_closed = |gate: &Gate| gate.closes(client.port(), proxy.port());
    // A new connection over a stalled link waits until the link is up.
    if !wait_until_unstalled(&mut state).await || is_closed(&state.borrow()) {
        return;
    }

    let Ok(server) = connect(upstream).await else { return };
    // Agents exchange small messages, which Nagle's algorithm would delay.
    if client_stream.set_nodelay(true).is_err() || server.set_nodelay(true).is_err() {
        return;
    }

    let (client_read, client_write) = client_stream.into_split();
    let (server_read, server_write) = server.into_split();
    tokio::select! {
        () = copy(client_read, server_write, state.clone()) => {}
        () = copy(server_read, client_write, state.clone()) => {}
        () = wait_until_closed(state, is_closed) => {}
    }
}

async fn copy(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut state: watch::Receiver<Gate>) {
    let mut chunk = vec![0; BUFFER_BYTES];
    loop {
        let Ok(count @ 1..) = from.read(&mut chunk).await else { return };
        if !wait_until_unstalled(&mut state).await {
            return;
        }
        let Some(bytes) = chunk.get(..count) else { return };
        if to.write_all(bytes).await.is_err() {
            return;
        }
    }
}

/// Waits while the link is stalled, and returns whether it is up afterwards.
async fn wait_until_unstalled(state: &mut watch::Receiver<Gate>) -> bool {
    match state.wait_for(|gate| gate.link != Link::Stalled).await {
        Ok(gate) => gate.link == Link::Up,
        Err(_) => false,
    }
}

async fn wait_until_closed(mut state: watch::Receiver<Gate>, is_closed: impl Fn(&Gate) -> bool) {
    // An error means that the proxies were dropped, which also ends the connection.
    drop(state.wait_for(is_closed).await);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An echo server behind a proxy from node 0 to node 1.
    async fn echoing() -> (Proxies, SocketAddrV4) {
        echoing_from(0).await
    }

    async fn echoing_from(from: usize) -> (Proxies, SocketAddrV4) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut read, mut write) = stream.split();
                    drop(tokio::io::copy(&mut read, &mut write).await);
                });
            }
        });
        let proxies = Proxies::open([(from, 1)], &[0, port]).await.unwrap();
        let near = proxies.address(from, 1).unwrap();
        (proxies, near)
    }

    async fn echoed(stream: &mut TcpStream) -> io::Result<[u8; 1]> {
        stream.write_all(b"x").await?;
        let mut byte = [0];
        stream.read_exact(&mut byte).await?;
        Ok(byte)
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_shared_proxy_carries_only_the_admitted_processes() {
        let (proxies, near) = echoing_from(Proxies::ANYONE).await;
        proxies.admit_only(1, &[std::process::id()]);
        let mut stream = TcpStream::connect(near).await.unwrap();
        assert_eq!(echoed(&mut stream).await.unwrap(), *b"x");
        proxies.admit_only(1, &[]);
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        assert!(echoed(&mut TcpStream::connect(near).await.unwrap()).await.is_err());
        proxies.heal();
        assert!(echoed(&mut TcpStream::connect(near).await.unwrap()).await.is_ok());
    }

    #[tokio::test]
    async fn a_cut_link_closes_connections_and_heals() {
        let (proxies, near) = echoing().await;
        let mut stream = TcpStream::connect(near).await.unwrap();
        assert_eq!(echoed(&mut stream).await.unwrap(), *b"x");
        proxies.split(&[0], Link::Cut);
        assert!(echoed(&mut stream).await.is_err());
        let mut refused = TcpStream::connect(near).await.unwrap();
        assert!(echoed(&mut refused).await.is_err());
        proxies.heal();
        let mut again = TcpStream::connect(near).await.unwrap();
        assert_eq!(echoed(&mut again).await.unwrap(), *b"x");
    }

    #[tokio::test]
    async fn a_stalled_link_delivers_its_data_after_healing() {
        let (proxies, near) = echoing().await;
        let mut stream = TcpStream::connect(near).await.unwrap();
        assert_eq!(echoed(&mut stream).await.unwrap(), *b"x");
        proxies.split(&[1], Link::Stalled);
        let waiting = tokio::time::timeout(Duration::from_millis(50), echoed(&mut stream)).await;
        assert!(waiting.is_err());
        proxies.heal();
        let mut byte = [0];
        stream.read_exact(&mut byte).await.unwrap();
        assert_eq!(byte, *b"x");
    }

    #[tokio::test]
    async fn a_split_leaves_links_inside_a_group_alone() {
        let (proxies, near) = echoing().await;
        proxies.split(&[0, 1], Link::Cut);
        let mut stream = TcpStream::connect(near).await.unwrap();
        assert_eq!(echoed(&mut stream).await.unwrap(), *b"x");
        assert!(Proxies::open([(0, 9)], &[1]).await.is_err());
    }
}
