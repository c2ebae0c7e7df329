//! The handlers of `api/...`. Each responds with `{"ok":...}` or `{"error":{"kind","message"}}`.
//!
//! The checks of the session and the origin are in `routes`. A refusal by the agent has the HTTP
//! status 200, and only the server's own errors have another.

use super::auth::LoginError;
use super::{AppState, Authenticated, live, now_s};
use crate::ControlRequest;
use crate::access::Permission;
use crate::cache::CachedSource;
use crate::control::AdminAction;
use crate::secret::Secret;
use crate::source::{Answer, Refusal};
use axum::Extension;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response, Sse};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// A stream ends this long after its session has expired, at the latest.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(10);
const MAX_BODY_BYTES: usize = 16 * 1024;
/// The number of requests in one body of `api/ask`.
const MAX_BATCH_SIZE: usize = 64;
/// This is enough for the status of a node with about ten thousand channels.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

type Result<T = Response> = std::result::Result<T, HttpError>;

pub(super) struct HttpError {
    status: StatusCode,
    refusal: Refusal,
}

impl HttpError {
    pub(super) fn new(status: StatusCode, kind: &str, message: impl Into<String>) -> Self {
        Self { status, refusal: Refusal::new(kind, message) }
    }

    pub(super) fn forbidden(kind: &str, message: &str) -> Self {
        Self::new(StatusCode::FORBIDDEN, kind, message)
    }

    pub(super) fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", "not found")
    }

    fn too_large(message: String) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_long", message)
    }

    fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", message)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        (self.status, json_response(&envelope(Err(self.refusal)))).into_response()
    }
}

/// The body of `api/enter`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Credential {
    Link(String),
    Password(String),
}

/// The body of `api/admin`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AdminBody {
    action: AdminAction,
    password: Option<Secret>,
}

/// The body of `api/fault`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultBody {
    name: String,
}

/// Tells the page whether it is logged in, and whether to offer a password field.
pub(super) async fn login_state(
    State(state): State<Arc<AppState>>,
    Extension(authenticated): Extension<Authenticated>,
    headers: HeaderMap,
) -> Result {
    let is_logged_in = state.auth.is_logged_in(&headers, now_s());
    if is_logged_in {
        authenticated.set();
    }

    let mut answer = json!({ "open": is_logged_in, "password": state.auth.has_password() });
    if is_logged_in && state.admin {
        answer["admin"] = json!(true);
    }
    json_response(&envelope(Ok(answer)))
}

/// Exchanges a link's token or the password for a session cookie.
pub(super) async fn log_in(
    State(state): State<Arc<AppState>>,
    headers: HeaderMap,
    body: Body,
) -> Result {
    let checked = match read_json(body).await? {
        Credential::Link(token) => state.auth.redeem_token(&token, now_s()),
        Credential::Password(password) => state.auth.check_password(&password, now_s()),
    };
    checked.map_err(|error| match error {
        LoginError::InvalidLink => HttpError::forbidden(
            "link",
            "this link was already used or has expired; `debal web-link` prints a new one",
        ),
        LoginError::WrongPassword => HttpError::forbidden("password", "wrong password"),
        LoginError::TooManyAttempts => HttpError::new(
            StatusCode::TOO_MANY_REQUESTS,
            "wait",
            "too many wrong passwords; wait a minute, or use `debal web-link`",
        ),
    })?;

    let is_https = headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    let cookie = state.auth.cookie(now_s(), is_https);
    let cookie =
        cookie.map_err(|_| HttpError::internal("the random number generator failed; try again"))?;
    Ok(([(header::SET_COOKIE, cookie)], json_response(&json!({ "ok": {} }))).into_response())
}

/// Ends the sessions of all browsers.
pub(super) async fn log_out(State(state): State<Arc<AppState>>) -> Result {
    if let Err(error) = state.auth.logins.end_all() {
        let text = format!("logged out only until the agent restarts: {error}");
        tracing::warn!("{text}");
        return Err(HttpError::internal(text));
    }
    json_response(&json!({ "ok": {} }))
}

/// Streams the status and the events.
pub(super) async fn live(
    State(state): State<Arc<AppState>>,
    Extension(mut logout): Extension<watch::Receiver<blake3::Hash>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> impl IntoResponse {
    let source = selected_source(&state, query.as_deref());
    let session_ended = async move {
        while timeout(SESSION_CHECK_INTERVAL, logout.changed()).await.is_err()
            && state.auth.is_logged_in(&headers, now_s())
        {}
    };
    let events = live::stream(source, session_ended);
    // nginx would otherwise buffer the events.
    ([("x-accel-buffering", "no"), ("cache-control", "no-store")], Sse::new(events))
}

/// Answers one request, or an array of requests with an array of answers.
pub(super) async fn ask(
    State(state): State<Arc<AppState>>,
    RawQuery(query): RawQuery,
    body: Body,
) -> Result {
    let source = selected_source(&state, query.as_deref());
    let batch = match read_json(body).await? {
        Value::Array(batch) => batch,
        request => return json_response(&answer_one(source, request, state.admin).await),
    };
    if batch.len() > MAX_BATCH_SIZE {
        return Err(HttpError::too_large(format!("at most {MAX_BATCH_SIZE} requests at once")));
    }

    let spawn = |request| tokio::spawn(answer_one(Arc::clone(&source), request, state.admin));
    let tasks: Vec<_> = batch.into_iter().map(spawn).collect();
    let mut answers = Vec::new();
    for task in tasks {
        let panicked = |_| envelope(Err(Refusal::new("failed", "no response")));
        answers.push(task.await.unwrap_or_else(panicked));
    }
    json_response(&Value::Array(answers))
}

async fn answer_one(source: Arc<CachedSource>, request: Value, is_admin: bool) -> Value {
    let answer = match ControlRequest::deserialize(&request) {
        Ok(request) => forward(&source, request, is_admin).await,
        Err(error) => Err(Refusal::new("invalid", error.to_string())),
    };

    // The page hides a feature that is refused as `unsupported`.
    envelope(answer.map_err(|error| if error.is_absent() { Refusal::absent() } else { error }))
}

/// Passes a request on to the agent, if a browser may send it.
async fn forward(source: &CachedSource, request: ControlRequest, is_admin: bool) -> Answer {
    match Permission::of(&request) {
        Permission::Denied => {
            Err(Refusal::new("invalid", "the dashboard cannot send this request"))
        }
        Permission::Read => source.read(request).await.map(Arc::unwrap_or_clone),
        Permission::Admin(action) if is_admin => {
            source.send(ControlRequest::Administer { action, has_password: false }).await
        }
        Permission::Admin(_) | Permission::Write => {
            tracing::info!(ask = ?request, "dashboard action");
            source.send(request).await
        }
    }
}

/// Checks the password, if there is one, and leaves it to the agent whether the action needs it.
pub(super) async fn administer(State(state): State<Arc<AppState>>, body: Body) -> Result {
    if !state.admin {
        let text = "this needs `web.admin = true` in the agent's configuration";
        return Err(HttpError::forbidden("not_admin", text));
    }
    let AdminBody { action, password } = read_json(body).await?;

    let checked = password.map(|password| state.auth.check_password(password.reveal(), now_s()));
    let has_password = match checked {
        None => false,
        Some(Ok(())) => true,
        Some(Err(LoginError::TooManyAttempts)) => {
            let text = "too many wrong passwords; wait a minute";
            return Err(HttpError::new(StatusCode::TOO_MANY_REQUESTS, "wait", text));
        }
        Some(Err(_)) => {
            tracing::warn!("dashboard action refused: wrong password");
            return Err(HttpError::forbidden("password", "wrong password"));
        }
    };
    json_response(&envelope(
        state.source.send(ControlRequest::Administer { action, has_password }).await,
    ))
}

/// Injects a fault into a test network. A single agent's dashboard does not have this route.
pub(super) async fn inject_fault(State(state): State<Arc<AppState>>, body: Body) -> Result {
    if state.members.is_empty() {
        return Err(HttpError::not_found());
    }

    let FaultBody { name } = read_json(body).await?;
    json_response(&envelope(state.source.inject_fault(&name).await))
}

/// The agent of a test network that the query `node=NUMBER` selects, or else the main source.
fn selected_source(state: &AppState, query: Option<&str>) -> Arc<CachedSource> {
    let index = query.and_then(|query| query.strip_prefix("node=")?.parse::<usize>().ok());
    let member = index.and_then(|index| state.members.get(index));
    Arc::clone(member.unwrap_or(&state.source))
}

/// Parses a request's body. Unlike axum's `Json`, it never quotes the body in an error, because
/// the body may contain a password.
async fn read_json<T: DeserializeOwned>(body: Body) -> Result<T> {
    let bytes = axum::body::to_bytes(body, MAX_BODY_BYTES).await.map_err(|_| {
        HttpError::too_large(format!("a request may have at most {MAX_BODY_BYTES} bytes"))
    })?;
    serde_json::from_slice(&bytes).map_err(|error| {
        let text = format!("invalid request, column {}", error.column());
        HttpError::new(StatusCode::BAD_REQUEST, "invalid", text)
    })
}

fn envelope(answer: Answer) -> Value {
    match answer {
        Ok(value) => json!({ "ok": value }),
        Err(refusal) => json!({ "error": refusal }),
    }
}

fn json_response(value: &Value) -> Result {
    let text = value.to_string();
    if text.len() > MAX_RESPONSE_BYTES {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        return Err(HttpError::new(status, "too_long", "the response is too large"));
    }
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}
