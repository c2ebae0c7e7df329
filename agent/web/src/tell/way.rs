//! Connections to services: straight, or through a SOCKS5 proxy such as Tor's.
//!
//! With a proxy, names are looked up by the proxy: this machine asks nobody.

use super::Fault;
use tokio::net::TcpStream;
use tokio_socks::tcp::Socks5Stream;

/// Connects to a server.
pub async fn connect(proxy: Option<&str>, host: &str, port: u16) -> Result<TcpStream, Fault> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let lost = |error| Fault::new(format!("cannot connect to {host}:{port}: {error}"));
    let Some(proxy) = proxy else {
        return TcpStream::connect((bare, port)).await.map_err(lost);
    };
    let down = |error| Fault::new(format!("cannot connect to tell.proxy {proxy}: {error}"));
    let stream = TcpStream::connect(proxy).await.map_err(down)?;
    let refused = |error| Fault::new(format!("tell.proxy cannot reach {host}:{port}: {error}"));
    let tunnel = Socks5Stream::connect_with_socket(stream, (bare, port)).await;
    tunnel.map(Socks5Stream::into_inner).map_err(refused)
}
