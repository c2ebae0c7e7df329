//! Opens the connections to the services: directly, or through a SOCKS5 proxy such as Tor's.
//!
//! The proxy also resolves host names, so this machine makes no DNS query for a service.

use super::SendError;
use reqwest::{Client, Proxy, Url, redirect};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};
use tokio_socks::tcp::Socks5Stream;

/// An HTTP client for requests to `url`. It follows no redirects and ignores the environment's
/// proxy variables, because either could send a token to another server.
pub(super) fn http_client(url: &Url, proxy: Option<&str>) -> Result<Client, SendError> {
    let roots = if url.scheme() == "https" { system_roots()? } else { RootCertStore::empty() };
    let mut builder = Client::builder()
        .tls_backend_preconfigured(tls_config(roots)?)
        .user_agent("debal")
        .redirect(redirect::Policy::none())
        .no_proxy();

    if let Some(address) = proxy {
        let invalid = || SendError::new("tell.proxy must be HOST:PORT");
        builder = builder.proxy(socks_proxy(address).ok_or_else(invalid)?);
    }
    builder.build().map_err(|error| SendError::new(error.without_url().to_string()))
}

/// Returns `None` unless the address is `HOST:PORT`. reqwest accepts some other addresses, and then
/// connects without a proxy.
fn socks_proxy(address: &str) -> Option<Proxy> {
    let authority: axum::http::uri::Authority = address.parse().ok()?;
    let port = authority.port_u16()?;
    let host = Some(authority.host()).filter(|host| !host.is_empty())?;
    Proxy::all(format!("socks5h://{host}:{port}")).ok()
}

/// Opens a TCP connection, through the proxy if there is one.
pub(super) async fn tcp(
    proxy: Option<&str>,
    host: &str,
    port: u16,
) -> Result<TcpStream, SendError> {
    let target = (without_brackets(host), port);
    let Some(proxy) = proxy else {
        let failed = |error| SendError::new(format!("cannot connect to {host}:{port}: {error}"));
        return TcpStream::connect(target).await.map_err(failed);
    };

    let proxy_down =
        |error| SendError::new(format!("cannot connect to tell.proxy {proxy}: {error}"));
    let stream = TcpStream::connect(proxy).await.map_err(proxy_down)?;

    let refused = |error| SendError::new(format!("tell.proxy cannot reach {host}:{port}: {error}"));
    let tunnel = Socks5Stream::connect_with_socket(stream, target).await;
    tunnel.map(Socks5Stream::into_inner).map_err(refused)
}

/// Starts TLS on a connection, and verifies the server with the system's root certificates.
pub(super) async fn tls(host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>, SendError> {
    let connector = TlsConnector::from(Arc::new(tls_config(system_roots()?)?));
    let name = ServerName::try_from(without_brackets(host).to_owned())
        .map_err(|_| SendError::new("the host name is not valid for TLS"))?;

    let failed = |error| SendError::new(format!("{host}: TLS handshake failed: {error}"));
    connector.connect(name, stream).await.map_err(failed)
}

/// Removes the brackets around an IPv6 address.
pub(super) fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

fn system_roots() -> Result<RootCertStore, SendError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(SendError::new("no root certificates were found: install ca-certificates"));
    }
    Ok(roots)
}

fn tls_config(roots: RootCertStore) -> Result<ClientConfig, SendError> {
    #[allow(deprecated, reason = "ring stays; see decision 015")]
    let provider = Arc::new(crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| SendError::new(error.to_string()))?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}
