//! Decides which of a member's addresses the Lightning node may dial.
//!
//! A member chooses its addresses. Core Lightning blocks while it resolves a host name, and any
//! address could point into this machine's own network. So the agent resolves names itself, and
//! gives the node only public IP addresses and onion services.

use debal_protocol::group::limits::ADDRESSES;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why an address is not dialled.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SkippedAddress {
    #[error("it is in a local range; set `loopback = true` if the group is on a local network")]
    Local,
    #[error("host names are not resolved for a node that announces no IP address")]
    HostName,
    #[error("this node announces only onion addresses, and dialling would reveal its IP address")]
    NotOnion,
    #[error("the host name does not resolve")]
    Unresolved,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct AddressPolicy {
    allows_local: bool,
    /// Whether the agent may resolve names. Its DNS query would show a member where a node behind
    /// Tor is.
    resolves_names: bool,
    /// Whether the node announces only onion addresses. It might still dial an IP address directly,
    /// which would reveal its own, so it is given no member's IP address.
    is_hidden: bool,
    is_from_operator: bool,
}

impl AddressPolicy {
    /// The policy for other members' addresses. `own` has this member's own addresses. If one of
    /// them is local, the group is taken to be on a local network, and local addresses are allowed.
    pub(super) fn new(is_local_group: bool, own: &[String]) -> Self {
        let mut hosts = own.iter().filter(|address| !address.starts_with('/'));
        let is_local_host =
            |address: &String| address.parse().is_ok_and(|own: SocketAddr| is_local(own.ip()));
        let has_open_address = is_local_group || hosts.clone().any(|address| !is_onion(address));
        Self {
            allows_local: is_local_group || hosts.clone().any(is_local_host),
            resolves_names: has_open_address,
            is_hidden: !has_open_address && hosts.next().is_some(),
            is_from_operator: false,
        }
    }

    /// The policy for the addresses in an invitation, which the operator has asked this node to
    /// dial.
    pub(super) const fn for_invitation(self) -> Self {
        Self { allows_local: true, is_from_operator: true, ..self }
    }

    /// The `host:port` texts to give to the node for `address`.
    pub(super) async fn targets(self, address: &str) -> Result<Vec<String>, SkippedAddress> {
        match address.parse::<SocketAddr>() {
            Ok(_) if self.is_hidden && !self.is_from_operator => Err(SkippedAddress::NotOnion),
            Ok(literal) => self.permitted([literal]),
            Err(_) if is_onion(address) => Ok(vec![address.to_owned()]),
            Err(_) if self.resolves_names => {
                match tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(address)).await
                {
                    Ok(Ok(resolved)) => self.permitted(resolved),
                    _ => Err(SkippedAddress::Unresolved),
                }
            }
            Err(_) if self.is_from_operator => Ok(vec![address.to_owned()]),
            Err(_) => Err(SkippedAddress::HostName),
        }
    }

    fn permitted(
        self,
        addresses: impl IntoIterator<Item = SocketAddr>,
    ) -> Result<Vec<String>, SkippedAddress> {
        let permitted =
            addresses.into_iter().filter(|address| self.allows_local || !is_local(address.ip()));
        let targets: Vec<_> = permitted.take(ADDRESSES).map(|target| target.to_string()).collect();
        if targets.is_empty() { Err(SkippedAddress::Local) } else { Ok(targets) }
    }
}

/// Whether `address` has the exact form of a version 3 onion service. A node might resolve anything
/// else as a name.
fn is_onion(address: &str) -> bool {
    address.split_once(".onion:").is_some_and(|(service, port)| {
        service.len() == 56
            && service.bytes().all(|letter| matches!(letter, b'a'..=b'z' | b'2'..=b'7'))
            && port.parse::<u16>().is_ok()
    })
}

fn is_local(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            // "This network", the shared range of carrier NAT and overlay networks, and multicast
            // with the reserved range above it.
            let is_special = matches!(ip.octets(), [0, ..] | [100, 64..=127, ..] | [224..=255, ..]);
            is_special || ip.is_loopback() || ip.is_private() || ip.is_link_local()
        }
        // Only 2000::/3 is assigned for global unicast.
        IpAddr::V6(ip) => ip.segments()[0] & 0xe000 != 0x2000,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUBLIC: &str = "203.0.113.5:9735";

    fn onion() -> String {
        format!("{}.onion:9735", "a".repeat(56))
    }

    fn announcing(own: &str) -> AddressPolicy {
        AddressPolicy::new(false, &[own.to_owned()])
    }

    #[tokio::test]
    async fn local_ranges_are_dialled_only_in_a_local_group_or_for_an_invitation() {
        let public = announcing(PUBLIC);
        let local =
            [announcing("10.0.0.2:9735"), AddressPolicy::new(true, &[]), public.for_invitation()];
        let ipv4 = ["127.0.0.1", "0.0.0.0", "10.1.2.3", "192.168.1.1", "169.254.1.1", "100.64.0.1"];
        for host in ipv4.into_iter().chain(["[::1]", "[fd00::1]", "[::ffff:10.0.0.1]"]) {
            let address = format!("{host}:9735");
            assert_eq!(public.targets(&address).await, Err(SkippedAddress::Local), "{host}");
            for policy in local {
                assert_eq!(policy.targets(&address).await, Ok(vec![address.clone()]));
            }
        }
        for address in [PUBLIC.to_owned(), "[2001:db8::1]:9735".to_owned(), onion()] {
            assert_eq!(public.targets(&address).await, Ok(vec![address]));
        }
    }

    #[tokio::test]
    async fn a_node_behind_tor_dials_an_ip_address_only_for_its_operator() {
        let hidden = announcing(&onion());
        assert_eq!(hidden.targets(PUBLIC).await, Err(SkippedAddress::NotOnion));
        assert_eq!(hidden.targets(&onion()).await, Ok(vec![onion()]));
        assert_eq!(hidden.for_invitation().targets(PUBLIC).await, Ok(vec![PUBLIC.to_owned()]));
    }

    /// `127.1` is no IP address to Rust, and resolves without a name server.
    #[tokio::test]
    async fn the_node_never_gets_a_host_name_from_a_member() {
        let name = "127.1:9735";
        assert_eq!(announcing(PUBLIC).targets(name).await, Err(SkippedAddress::Local));
        let local = AddressPolicy::new(true, &[]);
        assert_eq!(local.targets(name).await, Ok(vec!["127.0.0.1:9735".to_owned()]));
        for hidden in [announcing(&onion()), AddressPolicy::new(false, &[])] {
            assert_eq!(hidden.targets(name).await, Err(SkippedAddress::HostName));
            assert_eq!(hidden.for_invitation().targets(name).await, Ok(vec![name.to_owned()]));
        }
        assert!(!is_onion("a.onion:9735") && !is_onion(&format!("{}x", onion())));
    }
}
