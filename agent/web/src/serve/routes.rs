//! The dashboard's routes, and the middleware that guards them.
//!
//! The page's files, the login and the health check are public. Every other route needs a session.

use super::api::{self, HttpError};
use super::{AppState, Authenticated, files, now_s};
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state, map_request, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Extension, Router};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The page loads nothing from other hosts, sends nothing to them, and cannot be framed.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; \
    frame-ancestors 'none'";

/// Each response gets those of these headers that its handler has not set.
const DEFAULT_HEADERS: [(HeaderName, &str); 7] = [
    (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// Builds all routes. A layer guards the routes that were added before it, and a later layer runs
/// first.
pub(super) fn router(state: &Arc<AppState>) -> Router {
    let same_origin = from_fn_with_state(Arc::clone(state), require_same_origin);
    let api = Router::new()
        .route("/api/ask", post(api::ask))
        .route("/api/admin", post(api::administer))
        .route("/api/fault", post(api::inject_fault))
        .route("/api/leave", post(api::log_out))
        .route_layer(same_origin.clone())
        .route("/api/live", get(api::live))
        .route("/api/{unknown}", any(async || HttpError::not_found()))
        .route_layer(from_fn_with_state(Arc::clone(state), require_session))
        .route("/api/enter", post(api::log_in).route_layer(same_origin))
        .route("/api/door", get(api::login_state))
        .route_layer(from_fn_with_state(Arc::clone(state), refuse_cross_site));

    let routes = api
        .fallback(get(files::serve))
        .layer(from_fn_with_state(Arc::clone(state), require_known_host))
        // `/health` skips the host check: process supervisors may use any host name, and the
        // response reveals nothing about the node.
        .route("/health", get(health))
        .with_state(Arc::clone(state));

    // A router's layers run after it has matched the path, so rewriting it takes an outer router.
    Router::new()
        .fallback_service(routes)
        .layer(map_request(strip_proxy_prefix))
        .layer(map_response(add_default_headers))
}

/// Reduces the path to `/NAME` or `/api/NAME`, so that a proxy can serve the page under any prefix.
async fn strip_proxy_prefix(mut request: Request) -> Result<Request, StatusCode> {
    let uri = request.uri();
    let (directory, name) = uri.path().rsplit_once('/').unwrap_or_default();
    let directory = if directory.ends_with("/api") { "/api" } else { "" };
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();

    let stripped = format!("{directory}/{name}{query}").parse();
    *request.uri_mut() = stripped.map_err(|_| StatusCode::BAD_REQUEST)?;
    Ok(request)
}

async fn add_default_headers(mut response: Response) -> Response {
    for (name, value) in DEFAULT_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

async fn health(State(state): State<Arc<AppState>>) -> (StatusCode, &'static str) {
    if state.is_unhealthy.load(Ordering::Relaxed) {
        (StatusCode::SERVICE_UNAVAILABLE, "unhealthy; see `debal status`\n")
    } else {
        (StatusCode::OK, "ok\n")
    }
}

async fn require_known_host(
    State(state): State<Arc<AppState>>,
    request: Request,
    next: Next,
) -> Response {
    if !state.auth.is_known_host(request.headers()) {
        let text = "unknown host name; if it is yours, add it to \
                    `web.hosts` in the agent's configuration\n";
        return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
    }
    next.run(request).await
}

async fn refuse_cross_site(
    State(state): State<Arc<AppState>>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    if state.auth.is_cross_site(request.headers()) {
        return Err(HttpError::forbidden("foreign", "cross-site requests are not allowed"));
    }
    Ok(next.run(request).await)
}

async fn require_same_origin(
    State(state): State<Arc<AppState>>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    if !state.auth.is_same_origin(request.headers()) {
        let text =
            "the request is not from the dashboard; behind a proxy, add its name to `web.hosts`";
        return Err(HttpError::forbidden("foreign", text));
    }
    Ok(next.run(request).await)
}

/// Checks the cookie, and gives the handler a receiver that signals the next logout.
async fn require_session(
    State(state): State<Arc<AppState>>,
    Extension(authenticated): Extension<Authenticated>,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    // The subscription precedes the check, so that a logout between the two is not missed.
    let logout = state.auth.logins.subscribe();
    if !state.auth.is_logged_in(request.headers(), now_s()) {
        let text = "not logged in; `debal web-link` prints a login link";
        return Err(HttpError::new(StatusCode::UNAUTHORIZED, "locked", text));
    }

    authenticated.set();
    request.extensions_mut().insert(logout);
    Ok(next.run(request).await)
}
