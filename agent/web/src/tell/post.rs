//! Messages by HTTP: Telegram, ntfy, webhooks.
//!
//! One request, one answer. Addresses can hold secrets, so no error repeats one.

use super::way::connect;
use super::{Fault, Message, Ntfy, Rejection, Telegram, Webhook, fields, format, now_s, retry};
use crate::secret::Secret;
use crate::words::Weight;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::{Request, Uri, header};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

/// Longest answer read.
const ANSWER_MAX_BYTES: usize = 16 * 1024;
/// What of an answer is shown.
const SHOWN_MAX: usize = 200;
/// Discord's message flag that keeps links from being previewed.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

/// Where a proxy listens, if there is one.
pub type Proxy<'a> = Option<&'a str>;

/// Writes to a Telegram chat.
pub async fn telegram(to: &Telegram, message: &Message, proxy: Proxy<'_>) -> Result<(), Fault> {
    let text = format::telegram(message);
    let api = to.api.trim_end_matches('/');
    let url = Secret::new(format!("{api}/bot{}/sendMessage", to.token.reveal()));
    // Without a parse mode, markup in a node's name stays text.
    let body = json!({
        "chat_id": to.chat, "text": text, "link_preview_options": { "is_disabled": true },
    });
    post(&url, None, &body, proxy).await
}

/// Publishes to a topic of ntfy.
pub async fn ntfy(to: &Ntfy, message: &Message, proxy: Proxy<'_>) -> Result<(), Fault> {
    // ntfy also takes a login as `?auth=`.
    let url = to.url.reveal();
    let (url, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    let (server, topic) = url.trim_end_matches('/').rsplit_once('/').unwrap_or_default();
    if topic.is_empty() || server.ends_with('/') {
        return Err(Fault::new("tell.ntfy.url needs a topic: https://ntfy.sh/TOPIC"));
    }
    let priority = match message.weight {
        Weight::Info => 2,
        Weight::Notice => 3,
        Weight::Warning => 4,
        Weight::Alarm => 5,
    };
    let body = json!({
        "topic": topic, "title": message.title, "message": format::ntfy(message),
        "priority": priority,
    });
    post(&Secret::new(format!("{server}/{query}")), to.token.as_ref(), &body, proxy).await
}

/// Posts to any service that takes JSON.
pub async fn webhook(
    to: &Webhook,
    message: &Message,
    data: super::Data,
    proxy: Proxy<'_>,
) -> Result<(), Fault> {
    let mut body = fields(message);
    for (name, value) in data {
        body[name] = value;
    }
    // Slack and Mattermost read `text`, Discord reads `content`.
    body["text"] = json!(format::slack(message));
    (body["mrkdwn"], body["unfurl_links"]) = (json!(false), json!(false));
    body["content"] = json!(format::discord(message));
    (body["allowed_mentions"], body["flags"]) = (json!({ "parse": [] }), json!(SUPPRESS_EMBEDS));
    post(&to.url, to.token.as_ref(), &body, proxy).await
}

async fn post(
    url: &Secret,
    token: Option<&Secret>,
    body: &Value,
    proxy: Proxy<'_>,
) -> Result<(), Fault> {
    let uri: Uri = url.reveal().parse().map_err(|_| Fault::new("the address is not a URL"))?;
    let host = uri.host().ok_or_else(|| Fault::new("the URL has no host"))?.to_owned();
    let https = match uri.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        _ => return Err(Fault::new("the URL must begin with https:// or http://")),
    };
    let port = uri.port_u16().unwrap_or(if https { 443 } else { 80 });
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let (login, server) = authority.rsplit_once('@').unzip();
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let mut request = Request::post(path)
        .header(header::HOST, server.unwrap_or(authority))
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::USER_AGENT, "debal");
    let bearer = token.map(|token| format!("Bearer {}", token.reveal()));
    if let Some(authorization) = bearer.or(login.map(basic)) {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    let request = request.body(Full::new(Bytes::from(body.to_string())));
    let request = request.map_err(|_| Fault::new("the URL or the token has invalid characters"))?;
    let stream = connect(proxy, &host, port).await?;
    if https {
        exchange(encrypt(&host, stream).await?, request).await
    } else {
        exchange(stream, request).await
    }
}

/// The `Authorization` for the percent-encoded `user:password` of a URL.
fn basic(login: &str) -> String {
    let mut bytes: Vec<u8> = percent_encoding::percent_decode_str(login).collect();
    bytes.extend((!login.contains(':')).then_some(b':'));
    format!("Basic {}", STANDARD.encode(bytes))
}

/// Encrypts a connection; the certificate must be one that this machine trusts.
pub(crate) async fn encrypt(host: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>, Fault> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(Fault::new("no root certificates were found: install ca-certificates"));
    }
    #[allow(deprecated, reason = "ring stays; see decision 015")]
    let provider = Arc::new(crypto::ring::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|error| Fault::new(error.to_string()))?;
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let bare = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let name =
        ServerName::try_from(bare).map_err(|_| Fault::new("the host name is not valid for TLS"))?;
    let refused = |error| Fault::new(format!("{host}: TLS handshake failed: {error}"));
    TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(refused)
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> Result<(), Fault> {
    // Hyper's own errors can quote what was sent.
    let lost = |_| Fault::new("the connection was closed without a response");
    let connection = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = connection.map_err(lost)?;
    let driven = tokio::spawn(connection);
    let answer = sender.send_request(request).await;
    let result = match answer {
        Err(error) => Err(lost(error)),
        Ok(answer) if answer.status().is_success() => Ok(()),
        Ok(answer) => {
            let status = answer.status();
            let wait = answer.headers().get(header::RETRY_AFTER).cloned();
            let body = Limited::new(answer.into_body(), ANSWER_MAX_BYTES).collect().await;
            let bytes = body.map(|body| body.to_bytes()).unwrap_or_default();
            let text = crate::words::line(&String::from_utf8_lossy(&bytes));
            let text: String = text.chars().take(SHOWN_MAX).collect();
            let wait = wait.as_ref().and_then(|value| value.to_str().ok());
            let retry_after = retry::requested(wait, &bytes, now_s());
            let fields: Value = serde_json::from_slice(&bytes).unwrap_or_default();
            let new_chat = fields["parameters"]["migrate_to_chat_id"].as_i64();
            let rejection = Some(Rejection { http_status: status.as_u16(), new_chat });
            let text = format!("refused with {status}: {text}");
            Err(Fault { text, retry_after, rejection })
        }
    };
    driven.abort();
    result
}
