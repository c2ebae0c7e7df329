//! Limits the inbound connections from each IP prefix, so that one network cannot occupy all
//! handshake slots or eclipse the node.

use std::{
    collections::HashMap,
    convert::Infallible,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    task::{Context, Poll},
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    multiaddr::Protocol,
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
        THandlerOutEvent, ToSwarm, dummy,
    },
};
use thiserror::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("address prefix {prefix} already has {limit} inbound connections")]
pub(crate) struct PrefixFull {
    prefix: IpAddr,
    limit: u32,
}

/// A libp2p behaviour that only admits or denies connections.
pub(crate) struct PrefixLimiter {
    limit: u32,
    /// The prefix under which each inbound connection is counted, pending or established.
    counted: HashMap<ConnectionId, IpAddr>,
    per_prefix: HashMap<IpAddr, u32>,
}

impl PrefixLimiter {
    pub(crate) fn new(limit: u32) -> Self {
        Self { limit, counted: HashMap::new(), per_prefix: HashMap::new() }
    }

    fn admit(&mut self, id: ConnectionId, remote: &Multiaddr) -> Result<(), PrefixFull> {
        let Some(address) = ip_of(remote) else { return Ok(()) };
        if is_this_machine(address) {
            return Ok(());
        }

        let prefix = prefix_of(address);
        let count = self.per_prefix.entry(prefix).or_insert(0);
        if *count >= self.limit {
            return Err(PrefixFull { prefix, limit: self.limit });
        }
        *count += 1;
        self.counted.insert(id, prefix);
        Ok(())
    }

    fn release(&mut self, id: ConnectionId) {
        let Some(prefix) = self.counted.remove(&id) else { return };
        if let Some(count) = self.per_prefix.get_mut(&prefix) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.per_prefix.remove(&prefix);
            }
        }
    }
}

/// All peers of a local cluster, and all that connect through a Tor service, have this address. The
/// rest of 127.0.0.0/8 is not exempt, so that tests can simulate remote peers.
fn is_this_machine(address: IpAddr) -> bool {
    address == IpAddr::V4(Ipv4Addr::LOCALHOST) || address == IpAddr::V6(Ipv6Addr::LOCALHOST)
}

pub(crate) fn ip_of(address: &Multiaddr) -> Option<IpAddr> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(IpAddr::V4(ip)),
        Protocol::Ip6(ip) => Some(IpAddr::V6(ip)),
        _ => None,
    }
}

/// The IPv4 /24 or IPv6 /48 an address lies in.
fn prefix_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(ip) => {
            let [a, b, c, _] = ip.octets();
            IpAddr::V4(Ipv4Addr::new(a, b, c, 0))
        }
        IpAddr::V6(ip) => {
            let [a, b, c, ..] = ip.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, 0, 0, 0, 0, 0))
        }
    }
}

impl NetworkBehaviour for PrefixLimiter {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        id: ConnectionId,
        _: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.admit(id, remote).map_err(ConnectionDenied::new)
    }

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionClosed(closed) => self.release(closed.connection_id),
            FromSwarm::ListenFailure(failed) => self.release(failed.connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(
        &mut self,
        _: PeerId,
        _: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn address(ip: &str) -> Multiaddr {
        format!("/ip4/{ip}/tcp/1").parse().unwrap()
    }

    #[test]
    fn a_prefix_is_admitted_up_to_its_limit() {
        let mut limiter = PrefixLimiter::new(2);
        let id = ConnectionId::new_unchecked;
        assert!(limiter.admit(id(1), &address("10.0.0.1")).is_ok());
        assert!(limiter.admit(id(2), &address("10.0.0.2")).is_ok());
        assert!(limiter.admit(id(3), &address("10.0.0.3")).is_err());
        assert!(limiter.admit(id(4), &address("10.0.1.1")).is_ok(), "another prefix is unaffected");
        limiter.release(id(3));
        assert!(limiter.admit(id(5), &address("10.0.0.3")).is_err(), "a refused one frees nothing");
        limiter.release(id(1));
        assert!(limiter.admit(id(6), &address("10.0.0.3")).is_ok());
    }

    #[test]
    fn only_this_machines_own_address_is_exempt() {
        let id = ConnectionId::new_unchecked;
        let mut local = PrefixLimiter::new(1);
        assert!((0..9).all(|n| local.admit(id(n), &address("127.0.0.1")).is_ok()));
        assert!(local.admit(id(10), &address("127.0.1.1")).is_ok());
        assert!(local.admit(id(11), &address("127.0.1.2")).is_err());
    }

    #[test]
    fn released_connections_leave_nothing_behind() {
        let mut limiter = PrefixLimiter::new(3);
        for round in 0..1000 {
            let id = ConnectionId::new_unchecked(round);
            let octet = round % 250;
            assert!(limiter.admit(id, &address(&format!("10.0.{octet}.1"))).is_ok());
            limiter.release(id);
        }
        assert!(limiter.counted.is_empty() && limiter.per_prefix.is_empty());
    }
}
