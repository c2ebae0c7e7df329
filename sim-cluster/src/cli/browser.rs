//! Serves a run's live page on the loopback interface, and opens it in the user's browser.

use super::options::RunOptions;
use crate::run::Page;
use debal_web::{LoginLinks, Setup, Web};
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::Arc;

/// Serves until the runtime ends. If that fails, it warns and returns `None`, and the run goes on.
pub(crate) async fn serve(page: &Page) -> Option<LoginLinks> {
    let setup = Setup { listen: SocketAddr::from(([127, 0, 0, 1], 0)), ..Setup::default() };
    let web = Web::open(setup, Arc::new(page.clone())).await.map_err(warn).ok()?;
    let login_links = web.login_links();
    tokio::spawn(web.run());
    Some(login_links)
}

fn warn(error: impl std::fmt::Display) {
    eprintln!("warning: the dashboard is not available: {error}");
}

/// Prints a single-use login link. If there is a desktop and the run is not part of a series, it
/// also opens the page in the browser, with a second link.
///
/// Unlike an agent's link, this one may appear in a log, because it leads only to test nodes.
pub(super) fn open(login_links: &LoginLinks, run: &RunOptions) {
    match login_links.link(None) {
        Ok(link) => eprintln!("watch it live: {link}"),
        Err(error) => warn(error),
    }
    let browser = browser().filter(|_| !run.is_part_of_series);
    if let Some((browser, link)) = browser.zip(login_links.link(None).ok()) {
        let mut open = tokio::process::Command::new(browser);
        open.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // In its own process group, the browser survives a Ctrl-C. A failure to start it is
        // ignored, because the user has the printed link.
        let _ = open.process_group(0).spawn();
    }
}

/// The program that opens a link, or `None` without a terminal or a desktop.
fn browser() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    if !std::io::stderr().is_terminal() {
        return None;
    }
    match variable("BROWSER") {
        Some(named) => (named != "none").then_some(named),
        None if cfg!(target_os = "macos") => Some("open".to_owned()),
        None => variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).map(|_| "xdg-open".to_owned()),
    }
}
