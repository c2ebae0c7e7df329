//! HTTP helpers for both transports: the macaroon header, size-limited bodies, and streams whose
//! headers arrive late.

use crate::lnd::failure::Failure;
use crate::lnd::macaroon::Macaroon;
use http_body_util::BodyExt as _;
use hyper::Response;
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use std::pin::Pin;

/// The size above which `collect` reserves room for the largest allowed body at once. Only the
/// graph and pages of history are larger.
const LARGE_BODY_BYTES: usize = 4 << 20;

/// The macaroon as a header value. It is marked as sensitive, which keeps it out of logs and out of
/// HTTP/2's compression table.
pub(crate) fn macaroon_header(macaroon: &Macaroon) -> Result<HeaderValue, Failure> {
    let value = HeaderValue::from_str(macaroon.hex());
    let mut value =
        value.map_err(|_| Failure::NotSent("the macaroon is not a valid header value".into()))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Reads a whole body, up to a size limit.
pub(crate) async fn collect(mut body: Incoming, limit_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut buffer = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| Failure::Lost(error.to_string()))?;
        let Ok(data) = frame.into_data() else { continue };
        if buffer.len() + data.len() > limit_bytes {
            return Err(Failure::TooLarge);
        }

        if buffer.len() > LARGE_BODY_BYTES {
            // Reserve up to the limit at once. Untouched memory pages cost nothing, whereas each
            // doubling of the buffer would leave a copy of the body with the allocator. If the
            // system refuses the reservation, the buffer grows as usual.
            let _ = buffer.try_reserve_exact(limit_bytes - buffer.len());
        }
        buffer.extend_from_slice(&data);
    }
    Ok(buffer)
}

/// A sent request whose response headers have not arrived.
type Opening = Pin<Box<dyn Future<Output = Result<Response<Incoming>, Failure>> + Send>>;

/// The body of a stream. lnd may send the headers only with the first event, hours later, so a
/// stream counts as open before they arrive.
pub(crate) enum StreamBody {
    /// Waiting for the headers.
    Opening(Opening),
    /// The headers have reported no error.
    Open(Incoming),
    /// The stream has ended or failed.
    Ended,
}

impl StreamBody {
    /// Waits for the headers and returns the body; `None` if the stream has ended.
    pub(crate) async fn body(&mut self) -> Result<Option<&mut Incoming>, Failure> {
        if let Self::Opening(opening) = self {
            let opened = opening.await;
            // If opening has failed, the completed future must not be polled again.
            *self = Self::Ended;
            *self = Self::Open(opened?.into_body());
        }
        Ok(match self {
            Self::Open(body) => Some(body),
            Self::Opening(_) | Self::Ended => None,
        })
    }
}
