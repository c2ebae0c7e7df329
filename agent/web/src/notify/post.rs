//! Sends notifications over HTTP: to Telegram, ntfy and webhooks.
//!
//! A URL can contain a secret, so errors name at most its host and port.

use super::{
    Message, Ntfy, Rejection, SendError, Telegram, Webhook, connect, fields, format, now_s, retry,
};
use crate::secret::Secret;
use crate::words::{self, Weight};
use reqwest::{Response, Url, header};
use serde_json::{Value, json};
use std::error::Error;

/// A longer body of an error response is ignored.
const MAX_ERROR_BODY_BYTES: usize = 16 * 1024;
/// The length of the quotation from that body in an error message.
const MAX_QUOTED_CHARS: usize = 200;
/// Discord's message flag that keeps links from being previewed.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

/// Writes to a Telegram chat.
pub async fn telegram(
    to: &Telegram,
    message: &Message,
    proxy: Option<&str>,
) -> Result<(), SendError> {
    let text = format::telegram(message);
    let api = to.api.trim_end_matches('/');
    let url = Secret::new(format!("{api}/bot{}/sendMessage", to.token.reveal()));
    // Without a parse mode, markup in a node's name stays text.
    let body = json!({
        "chat_id": to.chat, "text": text, "link_preview_options": { "is_disabled": true },
    });
    post(&url, None, &body, proxy).await
}

/// Publishes to an ntfy topic.
pub async fn ntfy(to: &Ntfy, message: &Message, proxy: Option<&str>) -> Result<(), SendError> {
    // ntfy also takes a login as `?auth=`.
    let url = to.url.reveal();
    let (url, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    let (server, topic) = url.trim_end_matches('/').rsplit_once('/').unwrap_or_default();
    if topic.is_empty() || server.ends_with('/') {
        return Err(SendError::new("tell.ntfy.url needs a topic: https://ntfy.sh/TOPIC"));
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
    data: super::WebhookFields,
    proxy: Option<&str>,
) -> Result<(), SendError> {
    let mut body = fields(message);
    for (name, value) in data {
        body[name] = value;
    }
    // Slack and Mattermost read `text`, Discord reads `content`.
    body["text"] = json!(format::slack(message));
    body["mrkdwn"] = json!(false);
    body["unfurl_links"] = json!(false);
    body["content"] = json!(format::discord(message));
    body["allowed_mentions"] = json!({ "parse": [] });
    body["flags"] = json!(SUPPRESS_EMBEDS);
    post(&to.url, to.token.as_ref(), &body, proxy).await
}

async fn post(
    url: &Secret,
    token: Option<&Secret>,
    body: &Value,
    proxy: Option<&str>,
) -> Result<(), SendError> {
    let mut url = parse_url(url)?;
    if token.is_some() {
        // reqwest would send the URL's login in a second `Authorization` header.
        let _ = url.set_username("");
        let _ = url.set_password(None);
    }

    let mut request = connect::http_client(&url, proxy)?
        .post(url.clone())
        .header(header::CONTENT_TYPE, "application/json")
        .body(body.to_string());
    if let Some(token) = token {
        request = request.bearer_auth(token.reveal());
    }

    let response = request.send().await.map_err(|error| transport_error(error, &url, proxy))?;
    if response.status().is_success() { Ok(()) } else { Err(rejection(response).await) }
}

fn parse_url(url: &Secret) -> Result<Url, SendError> {
    let url = Url::parse(url.reveal()).ok().filter(|url| matches!(url.scheme(), "https" | "http"));
    url.ok_or_else(|| {
        SendError::new("the address must be a URL that begins with https:// or http://")
    })
}

/// Describes a request that got no response.
fn transport_error(error: reqwest::Error, url: &Url, proxy: Option<&str>) -> SendError {
    if error.is_builder() {
        return SendError::new("the URL or the token has invalid characters");
    }
    if !error.is_connect() {
        // hyper's errors can quote the request.
        return SendError::new("the connection was closed without a response");
    }

    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
    let root_cause = causes.last().map(ToString::to_string).unwrap_or_default();

    let host = url.host_str().unwrap_or_default();
    let port = url.port_or_known_default().unwrap_or_default();
    let route = proxy.map(|proxy| format!(" through tell.proxy {proxy}")).unwrap_or_default();
    SendError::new(format!("cannot connect to {host}:{port}{route}: {root_cause}"))
}

/// Describes an error response, with the delay that it requests.
async fn rejection(response: Response) -> SendError {
    let status = response.status();
    let retry_header = response.headers().get(header::RETRY_AFTER).cloned();
    let retry_header = retry_header.as_ref().and_then(|value| value.to_str().ok());
    let body = read_error_body(response).await.unwrap_or_default();

    let quotation = words::line(&String::from_utf8_lossy(&body));
    let quotation: String = quotation.chars().take(MAX_QUOTED_CHARS).collect();
    let fields: Value = serde_json::from_slice(&body).unwrap_or_default();
    let new_chat = fields["parameters"]["migrate_to_chat_id"].as_i64();

    SendError {
        text: format!("refused with {status}: {quotation}"),
        retry_after: retry::requested_delay(retry_header, &body, now_s()),
        rejection: Some(Rejection { http_status: status.as_u16(), new_chat }),
    }
}

/// Returns `None` if the body is too long or incomplete.
async fn read_error_body(mut response: Response) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.ok()? {
        if body.len() + chunk.len() > MAX_ERROR_BODY_BYTES {
            return None;
        }
        body.extend_from_slice(&chunk);
    }
    Some(body)
}
