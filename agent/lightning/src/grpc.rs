//! gRPC message framing and status decoding, for the clients of lnd and of the circuit breaker.
//!
//! tonic's client is not used, because it reports its own errors as statuses. A response that a
//! proxy cuts off becomes `UNKNOWN`, which is also lnd's code for a refusal. A write that may have
//! taken effect would then look like one that has not. [`Error`] keeps those cases apart.

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::TrySendError;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Request, Response};
use percent_encoding::percent_decode;

/// Each message is preceded by a compression flag and four bytes of length.
const PREFIX_BYTES: usize = 5;
const MAX_STATUS_MESSAGE_CHARS: usize = 400;

/// The reason why a call failed.
#[derive(Debug)]
pub(crate) enum Error {
    /// The request did not leave this machine.
    NotSent(String),
    /// The request may have reached the server, but no complete response arrived.
    Lost(String),
    /// The response violates the protocol.
    Malformed(&'static str),
    /// The response exceeds the size limit.
    TooLarge,
    /// The server itself returned an error status.
    Status { code: u32, message: String },
}

impl<T> From<TrySendError<T>> for Error {
    /// hyper hands a request back only if it has written none of it.
    fn from(mut failed: TrySendError<T>) -> Self {
        let reason = failed.error().to_string();
        if failed.take_message().is_some() { Self::NotSent(reason) } else { Self::Lost(reason) }
    }
}

/// Builds a request that carries one encoded message.
pub(crate) fn request(uri: &str, message: &[u8]) -> Result<Request<Full<Bytes>>, Error> {
    let length = u32::try_from(message.len())
        .map_err(|_| Error::NotSent("the request is too large".into()))?;
    let body = [&[0][..], &length.to_be_bytes(), message].concat();

    Request::post(uri)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(Bytes::from(body)))
        .map_err(|error| Error::NotSent(error.to_string()))
}

/// Fails if the headers or trailers have a status other than `OK`. A missing status passes.
pub(crate) fn check_status(headers: &HeaderMap) -> Result<(), Error> {
    let Some(status) = headers.get("grpc-status") else { return Ok(()) };

    match status.to_str().ok().and_then(|text| text.parse().ok()) {
        Some(0) => Ok(()),
        Some(code) => {
            let encoded = headers.get("grpc-message").map_or(&b""[..], HeaderValue::as_bytes);
            let decoded = percent_decode(encoded).decode_utf8_lossy();
            let message = debal_text::printable(&decoded, MAX_STATUS_MESSAGE_CHARS);
            Err(Error::Status { code, message })
        }
        None => Err(Error::Malformed("the gRPC status is not a number")),
    }
}

/// The length of the first message in `buffer`; `None` until its prefix is complete.
fn declared_length(buffer: &[u8], limit_bytes: usize) -> Result<Option<usize>, Error> {
    let Some([flag, length @ ..]) = buffer.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    if *flag != 0 {
        return Err(Error::Malformed("unexpected compressed frame"));
    }

    let length = u32::from_be_bytes(*length) as usize;
    if length > limit_bytes {
        return Err(Error::TooLarge);
    }
    Ok(Some(length))
}

/// Removes the first message from `buffer`; `None` until all of it has arrived.
pub(crate) fn take_message(
    buffer: &mut Vec<u8>,
    limit_bytes: usize,
) -> Result<Option<Vec<u8>>, Error> {
    match declared_length(buffer, limit_bytes)? {
        Some(length) if buffer.len() >= PREFIX_BYTES + length => {
            let rest = buffer.split_off(PREFIX_BYTES + length);
            let mut frame = std::mem::replace(buffer, rest);
            Ok(Some(frame.split_off(PREFIX_BYTES)))
        }
        _ => Ok(None),
    }
}

/// Reads the one message of a unary response. Fails unless the trailers report success.
pub(crate) async fn read_unary(
    response: Response<Incoming>,
    limit_bytes: usize,
) -> Result<Vec<u8>, Error> {
    // An error without a body has its status in the headers.
    check_status(response.headers())?;

    let mut body = response.into_body();
    let mut buffer = Vec::new();
    let mut trailers = None;
    while let Some(frame) = body.frame().await {
        match frame.map_err(|error| Error::Lost(error.to_string()))?.into_data() {
            Ok(data) => {
                buffer.extend_from_slice(&data);
                // Fail early if the prefix announces a message that is too large.
                declared_length(&buffer, limit_bytes)?;
                if buffer.len() > limit_bytes + PREFIX_BYTES {
                    return Err(Error::TooLarge);
                }
            }
            Err(frame) => trailers = frame.into_trailers().ok(),
        }
    }

    let trailers = trailers.ok_or_else(|| Error::Lost("the response was truncated".into()))?;
    check_status(&trailers)?;
    if !trailers.contains_key("grpc-status") {
        return Err(Error::Lost("the response ended without a status".into()));
    }

    match take_message(&mut buffer, limit_bytes)? {
        Some(message) if buffer.is_empty() => Ok(message),
        _ => Err(Error::Malformed("expected exactly one message")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_over_the_limit_is_refused_by_its_prefix_alone() {
        assert!(matches!(declared_length(&[0, 0, 0, 1, 0], 255), Err(Error::TooLarge)));
        assert!(matches!(declared_length(&[1, 0, 0, 0, 1], 255), Err(Error::Malformed(_))));
        assert!(matches!(declared_length(&[0, 0, 0, 0], 255), Ok(None)));
        assert!(matches!(declared_length(&[0, 0, 0, 0, 9], 255), Ok(Some(9))));
    }
}
