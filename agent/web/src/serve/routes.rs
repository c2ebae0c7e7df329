//! What the server answers: the page's files to anybody, everything else to whoever has the cookie.
//!
//! Names of files and of `api/...` are looked for at the end of the path, so the page works under
//! any path that a proxy shows it at.

use super::auth::LoginError;
use super::content::Content;
use super::files;
use super::{AppState, live, now_s};
use crate::access::Access;
use crate::admin::{AdminAction, AdminRequest, NEEDS_PASSWORD};
use crate::cache::CachedSource;
use crate::secret::Secret;
use crate::source::Refusal;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::watch;

/// Largest request.
const REQUEST_MAX_BYTES: usize = 16 * 1024;
/// Questions in one request.
const QUESTIONS_MAX: usize = 64;
/// Largest answer: the status of some ten thousand channels.
const ANSWER_MAX_BYTES: usize = 16 << 20;

/// Nothing comes from elsewhere, nothing is sent elsewhere, and no other page may hold this one.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

const SENT_WITH_ALL: [(HeaderName, &str); 7] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

type Reply = Response<Content>;

/// What somebody at the door has.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Key {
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

/// The body of `api/fault`, which only the page of a whole network has.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultBody {
    name: String,
}

/// One question or several.
#[derive(Deserialize)]
#[serde(untagged)]
enum Asked {
    Many(Vec<Value>),
    One(Value),
}

impl AppState {
    /// Answers a request; `trusted` is called once somebody has shown a cookie.
    pub async fn answer(self: Arc<Self>, request: Request<Incoming>, trusted: impl Fn()) -> Reply {
        let mut reply = self.route(request, trusted).await;
        let headers = reply.headers_mut();
        for (name, value) in SENT_WITH_ALL {
            headers.entry(name).or_insert(HeaderValue::from_static(value));
        }
        reply
    }

    async fn route(self: Arc<Self>, request: Request<Incoming>, trusted: impl Fn()) -> Reply {
        let headers = request.headers();
        let path = request.uri().path().to_owned();
        let (folders, name) = path.rsplit_once('/').unwrap_or(("", ""));
        // Supervisors use any host name, and the response is the same in every state of the node.
        if name == "health" && matches!(*request.method(), Method::GET | Method::HEAD) {
            if self.is_unhealthy.load(std::sync::atomic::Ordering::Relaxed) {
                return plain(StatusCode::SERVICE_UNAVAILABLE, "unhealthy; see `debal status`\n");
            }
            return plain(StatusCode::OK, "ok\n");
        }
        if !self.auth.is_known_host(headers) {
            let text = "unknown host name; if it is yours, add it to \
                        `web.hosts` in the agent's configuration\n";
            return plain(StatusCode::MISDIRECTED_REQUEST, text);
        }
        if !folders.ends_with("/api") {
            return match *request.method() {
                Method::GET | Method::HEAD => page(name, headers),
                _ => plain(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n"),
            };
        }
        if self.auth.is_cross_site(headers) {
            return refuse(StatusCode::FORBIDDEN, "foreign", "cross-site requests are not allowed");
        }
        // Before the check, so that no logout falls between the two.
        let logout = self.auth.logins.subscribe();
        let known = self.auth.is_logged_in(headers, now_s());
        if known {
            trusted();
        }
        match (request.method(), name, known) {
            (&Method::POST, "enter", _) => self.enter(request).await,
            // Whether this window is open, and whether a password would open it.
            (&Method::GET, "door", open) => {
                let mut door = json!({ "open": open, "password": self.auth.has_password() });
                if open && self.admin {
                    door["admin"] = json!(true);
                }
                json_reply(StatusCode::OK, &json!({ "ok": door }))
            }
            (_, _, false) => {
                let text = "not logged in; `debal web-link` prints a login link";
                refuse(StatusCode::UNAUTHORIZED, "locked", text)
            }
            (&Method::GET, "live", true) => self.live(&request, logout),
            (&Method::POST, "ask", true) => self.ask(request).await,
            (&Method::POST, "admin", true) => self.administer(request).await,
            (&Method::POST, "fault", true) if !self.members.is_empty() => self.fault(request).await,
            (&Method::POST, "leave", true) => {
                if !self.auth.is_same_origin(request.headers()) {
                    return not_from_us();
                }
                if let Err(error) = self.auth.logins.end_all() {
                    let text = format!("logged out only until the agent restarts: {error}");
                    tracing::warn!("{text}");
                    return refuse(StatusCode::INTERNAL_SERVER_ERROR, "failed", &text);
                }
                json_reply(StatusCode::OK, &json!({ "ok": {} }))
            }
            _ => refuse(StatusCode::NOT_FOUND, "not_found", "not found"),
        }
    }

    async fn enter(&self, request: Request<Incoming>) -> Reply {
        if !self.auth.is_same_origin(request.headers()) {
            return not_from_us();
        }
        let https = request.headers().get("x-forwarded-proto").is_some_and(|by| by == "https");
        let key: Key = match body(request).await {
            Ok(key) => key,
            Err(reply) => return reply,
        };
        let now_s = now_s();
        let tried = match &key {
            Key::Link(token) => self.auth.redeem_token(token, now_s),
            Key::Password(password) => self.auth.check_password(password, now_s),
        };
        let status = StatusCode::FORBIDDEN;
        match tried {
            Ok(()) => {}
            Err(LoginError::InvalidLink) => {
                let text =
                    "this link was already used or has expired; `debal web-link` prints a new one";
                return refuse(status, "link", text);
            }
            Err(LoginError::WrongPassword) => return refuse(status, "password", "wrong password"),
            Err(LoginError::TooManyAttempts) => {
                let text = "too many wrong passwords; wait a minute, or use `debal web-link`";
                return refuse(StatusCode::TOO_MANY_REQUESTS, "wait", text);
            }
        }
        let cookie = self.auth.cookie(now_s, https).ok();
        let Some(cookie) = cookie.and_then(|cookie| HeaderValue::from_str(&cookie).ok()) else {
            let text = "the random number generator failed; try again";
            return refuse(StatusCode::INTERNAL_SERVER_ERROR, "failed", text);
        };
        let mut reply = json_reply(StatusCode::OK, &json!({ "ok": {} }));
        reply.headers_mut().insert(header::SET_COOKIE, cookie);
        reply
    }

    /// Whom a request is about: the source itself, unless it names one of its members.
    fn source_for(&self, request: &Request<Incoming>) -> Arc<CachedSource> {
        let number = |query: &str| query.strip_prefix("node=")?.parse::<usize>().ok();
        let member = request.uri().query().and_then(number).and_then(|at| self.members.get(at));
        Arc::clone(member.unwrap_or(&self.source))
    }

    fn live(&self, request: &Request<Incoming>, logout: watch::Receiver<blake3::Hash>) -> Reply {
        let mut reply =
            Response::new(Content::Live(live::follow(self.source_for(request), logout)));
        let headers = reply.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        // nginx collects answers otherwise, and news would come in heaps.
        headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
        reply
    }

    async fn ask(self: Arc<Self>, request: Request<Incoming>) -> Reply {
        if !self.auth.is_same_origin(request.headers()) {
            return not_from_us();
        }
        let source = self.source_for(&request);
        match body(request).await {
            Err(reply) => reply,
            Ok(Asked::One(question)) => json_reply(
                StatusCode::OK,
                &Self::one(Arc::clone(&source), question, self.admin).await,
            ),
            Ok(Asked::Many(questions)) if questions.len() > QUESTIONS_MAX => {
                let text = format!("at most {QUESTIONS_MAX} requests at once");
                refuse(StatusCode::PAYLOAD_TOO_LARGE, "too_long", &text)
            }
            Ok(Asked::Many(questions)) => {
                let each = questions.into_iter().map(|question| {
                    tokio::spawn(Self::one(Arc::clone(&source), question, self.admin))
                });
                let mut answers = Vec::new();
                for answer in each.collect::<Vec<_>>() {
                    let lost = |_| json!({ "error": Refusal::new("failed", "no response") });
                    answers.push(answer.await.unwrap_or_else(lost));
                }
                json_reply(StatusCode::OK, &json!(answers))
            }
        }
    }

    async fn administer(&self, request: Request<Incoming>) -> Reply {
        if !self.auth.is_same_origin(request.headers()) {
            return not_from_us();
        }
        if !self.admin {
            let text = "this needs `web.admin = true` in the agent's configuration";
            return refuse(StatusCode::FORBIDDEN, "not_admin", text);
        }
        let AdminBody { action, password } = match body(request).await {
            Ok(body) => body,
            Err(reply) => return reply,
        };
        let checked = password.map(|password| self.auth.check_password(password.reveal(), now_s()));
        let answer = match checked {
            Some(Err(LoginError::TooManyAttempts)) => {
                let text = "too many wrong passwords; wait a minute";
                return refuse(StatusCode::TOO_MANY_REQUESTS, "wait", text);
            }
            Some(Err(_)) => {
                tracing::warn!("dashboard action refused: wrong password");
                return refuse(StatusCode::FORBIDDEN, "password", "wrong password");
            }
            _ => self.source.administer(AdminRequest { action, has_password: checked.is_some() }),
        };
        let answer = match answer.await {
            Ok(ok) => json!({ "ok": ok }),
            Err(refusal) => json!({ "error": refusal }),
        };
        json_reply(StatusCode::OK, &answer)
    }

    async fn fault(&self, request: Request<Incoming>) -> Reply {
        if !self.auth.is_same_origin(request.headers()) {
            return not_from_us();
        }
        let FaultBody { name } = match body(request).await {
            Ok(body) => body,
            Err(reply) => return reply,
        };
        let answer = match self.source.inject_fault(&name).await {
            Ok(ok) => json!({ "ok": ok }),
            Err(refusal) => json!({ "error": refusal }),
        };
        json_reply(StatusCode::OK, &answer)
    }

    async fn one(source: Arc<CachedSource>, question: Value, is_admin: bool) -> Value {
        let answer = match crate::Request::deserialize(&question) {
            Err(error) => Err(Refusal::new("invalid", error.to_string())),
            Ok(ask) if is_admin && Access::of(&ask) != Access::Session => {
                match AdminAction::deserialize(json!(ask)) {
                    Ok(action) => {
                        source.administer(AdminRequest { action, has_password: false }).await
                    }
                    Err(_) => Err(Refusal::new(NEEDS_PASSWORD, "this request needs the password")),
                }
            }
            Ok(ask) if ask.is_order() => {
                tracing::info!(?ask, "dashboard action");
                source.send(ask).await
            }
            Ok(ask) => source.read(ask).await.map(|answer| Value::clone(&answer)),
        };
        match answer {
            Ok(ok) => json!({ "ok": ok }),
            // One name for it, so that the page can leave it out.
            Err(refusal) if refusal.is_absent() => json!({ "error": Refusal::absent() }),
            Err(refusal) => json!({ "error": refusal }),
        }
    }
}

/// Reads a bounded body of JSON.
async fn body<T: for<'a> Deserialize<'a>>(request: Request<Incoming>) -> Result<T, Reply> {
    let bytes = Limited::new(request.into_body(), REQUEST_MAX_BYTES).collect().await;
    let text = format!("a request may have at most {REQUEST_MAX_BYTES} bytes");
    let too_long = |_| refuse(StatusCode::PAYLOAD_TOO_LARGE, "too_long", &text);
    let bytes = bytes.map_err(too_long)?.to_bytes();
    // What was sent may be a password: the error names the place, never the text.
    serde_json::from_slice(&bytes).map_err(|error| {
        let text = format!("invalid request, column {}", error.column());
        refuse(StatusCode::BAD_REQUEST, "invalid", &text)
    })
}

fn page(name: &str, headers: &HeaderMap) -> Reply {
    let Some(file) = files::file(name) else {
        return plain(StatusCode::NOT_FOUND, "not found\n");
    };
    let digest = blake3::hash(file.text.as_bytes()).to_hex();
    let tag = format!("\"{}\"", digest.get(..16).unwrap_or_default());
    let kept = headers.get(header::IF_NONE_MATCH).is_some_and(|known| known == tag.as_str());
    let mut reply = Response::new(Content::of(if kept { "" } else { file.text }));
    if kept {
        *reply.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(file.kind));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        headers.insert(header::ETAG, tag);
    }
    reply
}

fn plain(status: StatusCode, text: &'static str) -> Reply {
    let mut reply = Response::new(Content::of(text));
    *reply.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    reply.headers_mut().insert(header::CONTENT_TYPE, kind);
    reply
}

fn json_reply(status: StatusCode, value: &Value) -> Reply {
    let text = value.to_string();
    if text.len() > ANSWER_MAX_BYTES {
        return refuse(StatusCode::INTERNAL_SERVER_ERROR, "too_long", "the response is too large");
    }
    let mut reply = Response::new(Content::of(text));
    *reply.status_mut() = status;
    let kind = HeaderValue::from_static("application/json");
    reply.headers_mut().insert(header::CONTENT_TYPE, kind);
    reply
}

fn refuse(status: StatusCode, kind: &str, message: &str) -> Reply {
    json_reply(status, &json!({ "error": Refusal::new(kind, message) }))
}

fn not_from_us() -> Reply {
    let text = "the request is not from the dashboard; behind a proxy, add its name to `web.hosts`";
    refuse(StatusCode::FORBIDDEN, "foreign", text)
}
