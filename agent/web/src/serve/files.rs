//! Serves the files of the directory `page`, which are compiled into the program.

use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

struct File {
    content_type: &'static str,
    text: &'static str,
}

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// Responds with a file, or with the status 304 if the browser has cached its current version.
pub(super) async fn serve(uri: Uri, headers: HeaderMap) -> Response {
    let Some(file) = find(uri.path().trim_start_matches('/')) else {
        return (StatusCode::NOT_FOUND, "not found\n").into_response();
    };

    let digest = blake3::hash(file.text.as_bytes()).to_hex();
    let etag = format!("\"{}\"", digest.get(..16).unwrap_or_default());
    let response_headers = [
        (header::CONTENT_TYPE, file.content_type),
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, &etag),
    ];

    if headers.get(header::IF_NONE_MATCH).is_some_and(|cached| *cached == etag) {
        (StatusCode::NOT_MODIFIED, response_headers).into_response()
    } else {
        (response_headers, file.text).into_response()
    }
}

fn find(name: &str) -> Option<File> {
    let (content_type, text) = match name {
        "" | "index.html" => (HTML, include_str!("../../page/index.html")),
        "style.css" => (STYLE, include_str!("../../page/style.css")),
        "icon.svg" => (SVG, include_str!("../../page/icon.svg")),
        "app.js" => (SCRIPT, include_str!("../../page/app.js")),
        "actions.js" => (SCRIPT, include_str!("../../page/actions.js")),
        "agent.js" => (SCRIPT, include_str!("../../page/agent.js")),
        "words.js" => (SCRIPT, include_str!("../../page/words.js")),
        "channels.js" => (SCRIPT, include_str!("../../page/channels.js")),
        "activity.js" => (SCRIPT, include_str!("../../page/activity.js")),
        "earnings.js" => (SCRIPT, include_str!("../../page/earnings.js")),
        "funds.js" => (SCRIPT, include_str!("../../page/funds.js")),
        "forms.js" => (SCRIPT, include_str!("../../page/forms.js")),
        "group.js" => (SCRIPT, include_str!("../../page/group.js")),
        "members.js" => (SCRIPT, include_str!("../../page/members.js")),
        "statement.js" => (SCRIPT, include_str!("../../page/statement.js")),
        "cycle.js" => (SCRIPT, include_str!("../../page/cycle.js")),
        "imbalance.js" => (SCRIPT, include_str!("../../page/imbalance.js")),
        "election.js" => (SCRIPT, include_str!("../../page/election.js")),
        "faults.js" => (SCRIPT, include_str!("../../page/faults.js")),
        "estimates.js" => (SCRIPT, include_str!("../../page/estimates.js")),
        "timeline.js" => (SCRIPT, include_str!("../../page/timeline.js")),
        "cluster.css" => (STYLE, include_str!("../../page/cluster.css")),
        "cluster.js" => (SCRIPT, include_str!("../../page/cluster.js")),
        "admin.js" => (SCRIPT, include_str!("../../page/admin.js")),
        "failures.js" => (SCRIPT, include_str!("../../page/failures.js")),
        "capacity.js" => (SCRIPT, include_str!("../../page/capacity.js")),
        "channel.js" => (SCRIPT, include_str!("../../page/channel.js")),
        "chart.js" => (SCRIPT, include_str!("../../page/chart.js")),
        "fees.js" => (SCRIPT, include_str!("../../page/fees.js")),
        "settings.js" => (SCRIPT, include_str!("../../page/settings.js")),
        "tasks.js" => (SCRIPT, include_str!("../../page/tasks.js")),
        "typed.js" => (SCRIPT, include_str!("../../page/typed.js")),
        "verdict.js" => (SCRIPT, include_str!("../../page/verdict.js")),
        "views.js" => (SCRIPT, include_str!("../../page/views.js")),
        "map.js" => (SCRIPT, include_str!("../../page/map.js")),
        "balances.js" => (SCRIPT, include_str!("../../page/balances.js")),
        "network.js" => (SCRIPT, include_str!("../../page/network.js")),
        "rings.js" => (SCRIPT, include_str!("../../page/rings.js")),
        "proposals.js" => (SCRIPT, include_str!("../../page/proposals.js")),
        "rejoin.js" => (SCRIPT, include_str!("../../page/rejoin.js")),
        "listed.js" => (SCRIPT, include_str!("../../page/listed.js")),
        "panels.js" => (SCRIPT, include_str!("../../page/panels.js")),
        _ => return None,
    };
    Some(File { content_type, text })
}
