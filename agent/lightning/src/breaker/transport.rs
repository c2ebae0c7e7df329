//! Plain-text gRPC to the circuit breaker. Each call opens its own connection, and is not retried.

use crate::grpc::{self, Error};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Enough for a list with the limits of every peer.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends one encoded message to `/circuitbreaker.Service/METHOD`, and returns the response.
pub(crate) async fn call(address: &str, method: &str, message: &[u8]) -> Result<Vec<u8>, Error> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address))
        .await
        .map_err(|_| Error::NotSent("connection timed out".to_owned()))?
        .map_err(|error| Error::NotSent(error.to_string()))?;

    timeout(RESPONSE_TIMEOUT, exchange(stream, address, method, message))
        .await
        .map_err(|_| Error::Lost(format!("no response within {} s", RESPONSE_TIMEOUT.as_secs())))?
}

async fn exchange(
    stream: TcpStream,
    address: &str,
    method: &str,
    message: &[u8],
) -> Result<Vec<u8>, Error> {
    let (mut sender, driver) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
            .await
            .map_err(|error| Error::NotSent(format!("HTTP/2 handshake failed: {error}")))?;
    // The driver ends with the connection, and the pending request receives its error.
    tokio::spawn(driver);

    let uri = format!("http://{address}/circuitbreaker.Service/{method}");
    let response = sender.try_send_request(grpc::request(&uri, message)?).await?;
    if response.status() != 200 {
        return Err(Error::Malformed("no gRPC service at this address"));
    }
    grpc::read_unary(response, MAX_RESPONSE_BYTES).await
}
