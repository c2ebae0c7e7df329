//! Serves REST like LND's gateway, with errors as HTTP statuses and streams as JSON lines.
//!
//! The routes are listed here again, so that they are independent of any client's.

use crate::lnd_fake::Inner;
use crate::lnd_fake::answer::{self, Outcome, Refusal};
use crate::lnd_fake::fault::{Interface, RecordedCall};
use crate::lnd_fake::{json, pay, stream};
use futures::StreamExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::service::Service;
use hyper::{Request, Response};
use serde_json::{Map, Value};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::Notify;

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// The HTTP verb, REST path and gRPC method of each call. A last segment in braces is a parameter.
const ROUTES: [(&str, &str, &str); 16] = [
    ("GET", "/v1/state", "/lnrpc.State/GetState"),
    ("GET", "/v1/getinfo", "/lnrpc.Lightning/GetInfo"),
    ("GET", "/v1/channels", "/lnrpc.Lightning/ListChannels"),
    ("GET", "/v1/fees", "/lnrpc.Lightning/FeeReport"),
    ("GET", "/v1/graph/edge/{chan_id}", "/lnrpc.Lightning/GetChanInfo"),
    ("GET", "/v1/graph/node/{pub_key}", "/lnrpc.Lightning/GetNodeInfo"),
    ("GET", "/v1/graph/info", "/lnrpc.Lightning/GetNetworkInfo"),
    ("GET", "/v1/graph", "/lnrpc.Lightning/DescribeGraph"),
    ("POST", "/v1/switch", "/lnrpc.Lightning/ForwardingHistory"),
    ("GET", "/v1/transactions", "/lnrpc.Lightning/GetTransactions"),
    ("GET", "/v1/channels/closed", "/lnrpc.Lightning/ClosedChannels"),
    ("POST", "/v1/chanpolicy", "/lnrpc.Lightning/UpdateChannelPolicy"),
    ("POST", "/v1/macaroon/checkpermissions", "/lnrpc.Lightning/CheckMacaroonPermissions"),
    ("POST", "/v2/router/updatechanstatus", "/routerrpc.Router/UpdateChanStatus"),
    ("GET", "/v2/router/htlcevents", "/routerrpc.Router/SubscribeHtlcEvents"),
    ("GET", "/v2/wallet/estimatefee/{conf_target}", "/walletrpc.WalletKit/EstimateFee"),
];

/// Returns a request's gRPC method, and the parameters in its path.
fn route(verb: &str, path: &str) -> Option<(&'static str, Vec<(&'static str, String)>)> {
    for (route_verb, template, method) in ROUTES.iter().chain(&pay::ROUTES) {
        if *route_verb != verb {
            continue;
        }
        match template.split_once('{') {
            None if *template == path => return Some((method, Vec::new())),
            Some((prefix, name)) => {
                let value = path.strip_prefix(prefix).unwrap_or_default();
                if !value.is_empty() && !value.contains('/') {
                    return Some((method, vec![(name.trim_end_matches('}'), value.to_owned())]));
                }
            }
            None => {}
        }
    }
    None
}

fn json_response(status: u16, body: Vec<u8>) -> Response<Body> {
    let mut response = Response::new(Full::new(Bytes::from(body)).boxed_unsync());
    *response.status_mut() = hyper::StatusCode::from_u16(status).unwrap();
    response.headers_mut().insert("content-type", "application/json".parse().unwrap());
    response
}

fn error_response(refusal: &Refusal) -> Response<Body> {
    let status = match refusal.code {
        3 => 400,
        5 => 404,
        12 => 501,
        14 => 503,
        _ => 500,
    };
    let body = serde_json::json!({
        "code": refusal.code, "message": refusal.message, "details": []
    });
    json_response(status, body.to_string().into_bytes())
}

/// The request's parameters or body as an encoded message.
fn encode_request(
    method: &'static str,
    parameters: Vec<(&str, String)>,
    query: &str,
    body: &[u8],
) -> Result<Vec<u8>, Refusal> {
    let descriptor = json::descriptor(method);
    let invalid_request = |message: String| answer::invalid(&message);
    if !body.is_empty() {
        let value =
            serde_json::from_slice(body).map_err(|error| invalid_request(error.to_string()))?;
        return json::request(&descriptor, value).map_err(invalid_request);
    }

    let mut object = Map::new();
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let parameters = parameters.iter().map(|(name, value)| (*name, value.as_str()));
    for (name, value) in parameters.chain(pairs) {
        let value = json::parameter(&descriptor, name, value).map_err(invalid_request)?;
        object.insert(name.to_owned(), value);
    }
    json::request(&descriptor, Value::Object(object)).map_err(invalid_request)
}

async fn respond(method: &str, outcome: Outcome, close: &Notify) -> Response<Body> {
    match outcome {
        Outcome::Answer(Ok(bytes)) => {
            let body = json::response(&json::descriptor(method), &bytes);
            json_response(200, body.to_string().into_bytes())
        }
        Outcome::Answer(Err(refusal)) => error_response(&refusal),
        Outcome::Cut => {
            close.notify_one();
            std::future::pending().await
        }
        Outcome::Hang => std::future::pending().await,
        Outcome::Bare500 => json_response(500, b"<html>oops</html>".to_vec()),
        Outcome::Garbage => json_response(200, b"{\"channels\": [".to_vec()),
    }
}

async fn handle(
    inner: Arc<Inner>,
    close: Arc<Notify>,
    request: Request<Incoming>,
) -> Response<Body> {
    let (head, body) = request.into_parts();
    let Some((method, parameters)) = route(head.method.as_str(), head.uri.path()) else {
        let method = head.uri.path().to_owned();
        inner.calls.lock().unwrap().push(RecordedCall { method, wire: Interface::Rest });
        return error_response(&Refusal { code: 5, message: "Not Found".into() });
    };

    let Ok(body) = body.collect().await else {
        return error_response(&answer::invalid("body cut off"));
    };
    let macaroons = head.headers.get_all("grpc-metadata-macaroon");
    let macaroons: Vec<&[u8]> = macaroons.iter().map(|value| value.as_bytes()).collect();
    let query = head.uri.query().unwrap_or_default();
    let message = match encode_request(method, parameters, query, &body.to_bytes()) {
        Ok(message) => message,
        Err(refusal) => return error_response(&refusal),
    };

    if !stream::is_streaming(method) {
        let outcome = answer::unary(&inner, Interface::Rest, method, &macaroons, &message).await;
        return respond(method, outcome, &close).await;
    }
    match answer::streaming(&inner, Interface::Rest, method, &macaroons, &message, &close).await {
        Err(outcome) => respond(method, outcome, &close).await,
        Ok(messages) => {
            let descriptor = json::descriptor(method);
            let lines = messages.map(move |bytes| {
                let line = serde_json::json!({"result": json::response(&descriptor, &bytes)});
                Ok(Frame::data(Bytes::from(format!("{line}\n"))))
            });
            Response::new(StreamBody::new(lines).boxed_unsync())
        }
    }
}

/// Serves one connection.
pub(crate) fn service(
    inner: Arc<Inner>,
    close: Arc<Notify>,
) -> impl Service<
    Request<Incoming>,
    Response = Response<Body>,
    Error = Infallible,
    Future = impl Future<Output = Result<Response<Body>, Infallible>> + Send,
> {
    hyper::service::service_fn(move |request| {
        let inner = Arc::clone(&inner);
        let close = Arc::clone(&close);
        async move { Ok(handle(inner, close, request).await) }
    })
}
