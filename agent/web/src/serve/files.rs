//! The page's files, as they are in the folder `page`. Nothing else can be asked for.

/// A file.
#[derive(Debug)]
pub struct File {
    /// Its media type.
    pub kind: &'static str,
    /// What is in it.
    pub text: &'static str,
}

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const PICTURE: &str = "image/svg+xml";

/// The file of that name; the page itself has none.
pub fn file(name: &str) -> Option<File> {
    let (kind, text) = match name {
        "" | "index.html" => (HTML, include_str!("../../page/index.html")),
        "style.css" => (STYLE, include_str!("../../page/style.css")),
        "icon.svg" => (PICTURE, include_str!("../../page/icon.svg")),
        "app.js" => (SCRIPT, include_str!("../../page/app.js")),
        "agent.js" => (SCRIPT, include_str!("../../page/agent.js")),
        "words.js" => (SCRIPT, include_str!("../../page/words.js")),
        "channels.js" => (SCRIPT, include_str!("../../page/channels.js")),
        "activity.js" => (SCRIPT, include_str!("../../page/activity.js")),
        "earnings.js" => (SCRIPT, include_str!("../../page/earnings.js")),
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
        "rejoin.js" => (SCRIPT, include_str!("../../page/rejoin.js")),
        "listed.js" => (SCRIPT, include_str!("../../page/listed.js")),
        "panels.js" => (SCRIPT, include_str!("../../page/panels.js")),
        _ => return None,
    };
    Some(File { kind, text })
}
