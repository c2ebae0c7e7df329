//! The REST transport to lnd, which sends the gRPC messages as JSON over HTTP/1.1.
//!
//! A method must be on the allow-list. A request is sent again only if hyper has returned it
//! unsent.

use crate::lnd::body::{self, StreamBody};
use crate::lnd::failure::{Failure, code};
use crate::lnd::json::{Reply, Schema};
use crate::lnd::macaroon::Macaroon;
use crate::lnd::permission::{self, AllowList, Method};
use crate::lnd::tls::Dialer;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::sync::Mutex;

/// The size limit of a JSON response is this many times that of the protobuf response.
const JSON_FACTOR: usize = 4;
/// The size limit of an error response.
const MAX_ERROR_BYTES: usize = 64 << 10;

/// The REST transport. One connection is kept for the next call; a call that finds it in use
/// opens its own.
pub(crate) struct Rest {
    dialer: Dialer,
    timeout: Duration,
    idle: Mutex<Option<SendRequest<Full<Bytes>>>>,
    list: AllowList,
}

impl Rest {
    pub(crate) fn new(dialer: Dialer, timeout: Duration) -> Self {
        Self { dialer, timeout, idle: Mutex::new(None), list: permission::FEES }
    }

    pub(crate) fn with_allow_list(self, list: AllowList) -> Self {
        Self { list, ..self }
    }

    /// Makes a unary call.
    pub(crate) async fn unary(
        &self,
        name: &str,
        macaroon: &Macaroon,
        request: &[u8],
    ) -> Result<Reply, Failure> {
        let method = self.list.find(name)?;
        let schema = Schema::of_method(method)?;
        let timeout = self.timeout * method.timeout_factor;

        let exchange = async {
            let request = self.request(&schema, method, macaroon, request)?;
            let (response, connection) = self.send(request).await?;

            let status = response.status().as_u16();
            let is_ok = status == 200;
            let limit = if is_ok {
                method.limit_bytes.saturating_mul(JSON_FACTOR)
            } else {
                MAX_ERROR_BYTES
            };
            let json = body::collect(response.into_body(), limit).await?;

            *self.idle.lock().await = Some(connection);
            if is_ok { Ok(json) } else { Err(parse_error(status, &json)) }
        };

        let json = match tokio::time::timeout(timeout, exchange).await {
            Ok(json) => json?,
            Err(_) => {
                let waited = timeout.as_millis();
                return Err(Failure::Lost(format!("no response within {waited} ms")));
            }
        };
        schema.reply(&json).map_err(Failure::Malformed)
    }

    /// Opens a server stream on a connection of its own. If no headers arrive within the timeout,
    /// the stream is returned anyway; see [`StreamBody`].
    pub(crate) async fn stream(
        &self,
        name: &str,
        macaroon: &Macaroon,
        request: &[u8],
    ) -> Result<RestStream, Failure> {
        let method = self.list.find(name)?;
        let schema = Schema::of(name)?;
        let request = self.request(&schema, method, macaroon, request)?;
        let mut connection = self.connect().await?;

        let sending = connection.try_send_request(request);
        let opening = async move {
            let response =
                sending.await.map_err(|failed| Failure::Lost(failed.into_error().to_string()))?;
            match response.status().as_u16() {
                200 => Ok(response),
                status => {
                    let json = body::collect(response.into_body(), MAX_ERROR_BYTES).await?;
                    Err(parse_error(status, &json))
                }
            }
        };

        let mut stream = RestStream {
            source: StreamBody::Opening(Box::pin(opening)),
            _connection: connection,
            buffer: Vec::new(),
            schema,
            limit_bytes: method.limit_bytes,
        };

        match tokio::time::timeout(self.timeout, stream.source.body()).await {
            Ok(Err(failure)) => Err(failure),
            Ok(Ok(_)) | Err(_) => Ok(stream),
        }
    }

    fn request(
        &self,
        schema: &Schema,
        method: &'static Method,
        macaroon: &Macaroon,
        message: &[u8],
    ) -> Result<Request<Full<Bytes>>, Failure> {
        let call = schema.http(method.route, message)?;
        let verb = match method.route {
            permission::Route::Get(_) => "GET",
            permission::Route::Post(_) => "POST",
            permission::Route::Delete(_) => "DELETE",
        };

        let content = call.body.unwrap_or_default();
        let mut request = Request::builder().method(verb).uri(call.target);
        request = request.header("host", self.dialer.authority());
        if verb == "POST" {
            request = request.header("content-type", "application/json");
        }
        if method.permission != permission::Permission::None {
            request = request.header("grpc-metadata-macaroon", body::macaroon_header(macaroon)?);
        }
        let request = request.body(Full::new(Bytes::from(content)));
        request.map_err(|error| Failure::NotSent(error.to_string()))
    }

    /// Sends a request on the idle connection, or on a new one if that has closed.
    async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<OpenResponse, Failure> {
        let idle = self.idle.lock().await.take();
        if let Some(mut connection) = idle
            && connection.ready().await.is_ok()
        {
            match connection.try_send_request(request).await {
                Ok(response) => return Ok((response, connection)),
                Err(mut failed) => match failed.take_message() {
                    Some(unsent) => request = unsent,
                    None => return Err(Failure::Lost(failed.error().to_string())),
                },
            }
        }

        let mut connection = self.connect().await?;
        let response =
            connection.try_send_request(request).await.map_err(crate::grpc::Error::from)?;
        Ok((response, connection))
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let stream = self.dialer.open().await?;
        let handshake = http1::handshake(TokioIo::new(stream)).await;
        let (connection, driver) =
            handshake.map_err(|error| Failure::NotSent(error.to_string()))?;
        // The driver ends with the connection, and the pending request receives its error.
        tokio::spawn(driver);
        Ok(connection)
    }
}

/// A response with an unread body, and the connection that must be kept until the body is read.
type OpenResponse = (Response<Incoming>, SendRequest<Full<Bytes>>);

/// Parses lnd's error response, in which the error may be at the top level or under `error`.
fn parse_error(status: u16, json: &[u8]) -> Failure {
    let value: Option<serde_json::Value> = serde_json::from_slice(json).ok();
    // lnd 0.13 has a text in "error" and the code beside it.
    let error = value
        .as_ref()
        .map(|value| value.get("error").filter(|nested| nested.is_object()).unwrap_or(value));
    let number = error.and_then(|error| error.get("code")).and_then(serde_json::Value::as_u64);
    let message = error.and_then(|error| error.get("message")).and_then(serde_json::Value::as_str);

    match (number.and_then(|number| u32::try_from(number).ok()), message) {
        // The REST gateway's response to an unknown path.
        (Some(code::NOT_FOUND), Some("Not Found")) => {
            Failure::status(code::UNIMPLEMENTED, "no such path")
        }
        (Some(number), Some(message)) => Failure::status(number, message),
        _ if status == 404 => Failure::status(code::UNIMPLEMENTED, "no such path"),
        // A proxy has responded, so it is unknown what the node did.
        _ => Failure::Lost(format!("HTTP status {status} without an lnd error message")),
    }
}

/// A stream of JSON lines.
pub(crate) struct RestStream {
    source: StreamBody,
    /// Dropping this would close the connection.
    _connection: SendRequest<Full<Bytes>>,
    buffer: Vec<u8>,
    schema: Schema,
    limit_bytes: usize,
}

impl RestStream {
    /// The next message; `None` once the node has ended the stream normally.
    pub(crate) async fn next(&mut self) -> Option<Result<Vec<u8>, Failure>> {
        let result = self.advance().await.transpose()?;
        if result.is_err() {
            self.source = StreamBody::Ended;
            self.buffer.clear();
        }
        Some(result)
    }

    async fn advance(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let rest = self.buffer.split_off(end + 1);
                let line = std::mem::replace(&mut self.buffer, rest);
                if line.iter().all(u8::is_ascii_whitespace) {
                    continue;
                }
                return self.parse_line(&line).map(Some);
            }

            if self.buffer.len() > self.limit_bytes {
                return Err(Failure::TooLarge);
            }

            let Some(body) = self.source.body().await? else { return Ok(None) };
            match body.frame().await {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
                Some(Err(error)) => return Err(Failure::Lost(error.to_string())),
                None if self.buffer.is_empty() => {
                    self.source = StreamBody::Ended;
                    return Ok(None);
                }
                None => return Err(Failure::Lost("the stream was interrupted".into())),
            }
        }
    }

    /// Parses one line of the stream, which is `{"result": ...}` or `{"error": ...}`.
    fn parse_line(&self, line: &[u8]) -> Result<Vec<u8>, Failure> {
        let value: serde_json::Value =
            serde_json::from_slice(line).map_err(|error| Failure::Malformed(error.to_string()))?;
        if value.get("error").is_some() {
            // A line has no HTTP status of its own, so pass that of a general server error.
            return Err(parse_error(500, line));
        }
        let result = value.get("result").unwrap_or(&value);
        let json =
            serde_json::to_vec(result).map_err(|error| Failure::Malformed(error.to_string()))?;
        self.schema.to_protobuf(&json).map_err(Failure::Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_read_where_lnd_puts_them() {
        let code_of = |status, json: &str| match parse_error(status, json.as_bytes()) {
            Failure::Status { code, .. } => Some(code),
            _ => None,
        };
        assert_eq!(code_of(404, r#"{"code":5,"message":"edge not found","details":[]}"#), Some(5));
        assert_eq!(code_of(404, r#"{"code":5,"message":"Not Found","details":[]}"#), Some(12));
        assert_eq!(code_of(500, r#"{"error":{"code":2,"message":"locked"}}"#), Some(2));
        let old = r#"{"error":"edge not found","code":2,"message":"edge not found"}"#;
        assert_eq!(code_of(500, old), Some(2));
        assert_eq!(code_of(404, "<html>"), Some(12));
        assert_eq!(code_of(502, "<html>"), None);
        assert_eq!(code_of(500, "[[["), None);
    }
}
