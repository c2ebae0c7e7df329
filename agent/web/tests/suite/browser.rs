//! Tests the page in a real browser: Debian's chromium, headless.
//!
//! `DEBAL_SHOTS=DIRECTORY` saves screenshots.

use crate::chrome::{Browser, Page};
use crate::fake::{Fake, HOSTILE};
use debal_test_support::needs;
use debal_web::{Answer, ControlRequest, LoginLinks, Refusal, Setup, Source, Web};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

pub const WIDE: u32 = 1_280;
pub const PHONE: u32 = 360;
const READY: &str = "document.querySelector('#verdict').textContent";

/// A script that sends cross-origin requests, with and without a CORS preflight, and returns the
/// responses that it could read.
const CROSS_ORIGIN_REQUESTS: &str = r#"(async () => {
  const url = "http://HOST/api/ask", method = "POST", credentials = "include";
  const headers = { "content-type": "application/json" };
  const told = [];
  for (const more of [
    { mode: "no-cors", body: '{"op":"approve","id":"r-17"}' },
    { headers, body: '{"op":"approve","id":"r-17"}' },
    { headers, body: '{"op":"status"}' },
  ]) {
    await fetch(url, { method, credentials, ...more })
      .then(reply => reply.text())
      .then(text => told.push(text), () => {});
  }
  return told.join("");
})()"#;

pub fn serve(runtime: &Runtime, fake: &Arc<impl Source>) -> LoginLinks {
    let setup = Setup { listen: "127.0.0.1:0".parse().unwrap(), ..Setup::default() };
    let web = runtime.block_on(Web::open(setup, Arc::clone(fake) as Arc<_>)).unwrap();
    let links = web.login_links();
    runtime.spawn(web.run());
    links
}

/// Opens the page with a login link, and waits until it shows the node.
pub fn log_in(browser: &mut Browser, links: &LoginLinks, width: u32, dark: bool) -> Page {
    let page = browser.open(&links.link(None).unwrap(), width, dark);
    browser.wait_until(&page, READY);
    assert_eq!(browser.eval(&page, "location.hash"), "", "the key leaves the address");
    page
}

/// Asserts that the page has logged no error, and has sent no request to another origin.
pub fn assert_clean(browser: &mut Browser, page: &Page, links: &LoginLinks) {
    assert_eq!(browser.console_errors(page), Vec::<String>::new());
    let own = format!("http://{}/", links.address());
    let urls = browser.requested_urls(page);
    assert!(urls.len() > 5, "{urls:?}");
    let elsewhere = urls.iter().filter(|url| !url.starts_with(&own) && !url.starts_with("blob:"));
    assert_eq!(elsewhere.collect::<Vec<_>>(), Vec::<&String>::new());
}

/// Runs checks in a browser that they share.
pub fn in_browser(checks: &[fn(&mut Browser, &Runtime)]) {
    let mut browser = Browser::start().expect("Chromium starts");
    let runtime = Runtime::new().unwrap();
    for check in checks {
        check(&mut browser, &runtime);
    }
}

#[needs(chromium)]
#[test]
fn a_member_uses_every_view() {
    in_browser(&[member, daily_routine]);
}

#[needs(chromium)]
#[test]
fn an_operator_observes_and_decides() {
    in_browser(&[observing, deciding, paused]);
}

#[needs(chromium)]
#[test]
fn the_page_fits_a_phone() {
    in_browser(&[phone, shop]);
}

#[needs(chromium)]
#[test]
fn the_page_shows_a_node_or_network_of_any_size() {
    in_browser(&[first_start, bare, whole_network, many_channels]);
}

#[needs(chromium)]
#[test]
fn strangers_and_other_sites_learn_nothing() {
    in_browser(&[locked, other_origin]);
}

fn locked(browser: &mut Browser, runtime: &Runtime) {
    let links = serve(runtime, &Arc::new(Fake::with_channels(12)));
    let page = browser.open(&format!("http://{}/", links.address()), WIDE, false);
    browser.wait_until(&page, "!document.querySelector('#door').hidden");
    let text = browser.eval(&page, "document.body.textContent").to_string();
    assert!(text.contains("debal web-link") && !text.contains("ACINQ"), "{text}");
    assert!(!text.contains("Corner Shop"), "{text}");
    browser.screenshot(&page, "locked");
    assert_clean(browser, &page, &links);
}

fn first_start(browser: &mut Browser, runtime: &Runtime) {
    let links = serve(runtime, &Arc::new(Fake::first_start()));
    let page = log_in(browser, &links, WIDE, false);
    browser.shows(&page, "#verdict", "No channels yet");
    let shown = browser.eval(&page, "document.body.innerText").to_string();
    assert_no_missing_features(&shown);
    browser.screenshot(&page, "first-start");
    assert_clean(browser, &page, &links);
}

/// Asserts that the page hides the features that the agent lacks, and shows no missing value.
fn assert_no_missing_features(shown: &str) {
    for absent in [
        "approval",
        "Fee changes",
        "arned",
        "Rebalance…",
        "Settings…",
        "Forwards",
        "undefined",
        "NaN",
        "null",
    ] {
        assert!(!shown.contains(absent), "{absent}: {shown}");
    }
}

fn bare(browser: &mut Browser, runtime: &Runtime) {
    let links = serve(runtime, &Arc::new(Fake::bare(4)));
    let page = log_in(browser, &links, WIDE, false);
    for view in ["", "group", "history", "channels"] {
        browser.visit(&page, view);
        assert_no_missing_features(&browser.eval(&page, "document.body.innerText").to_string());
    }
    browser.shows(&page, "#totals", "1 channel depleted or full within 6 h");
    browser.click(&page, ".name");
    browser.shows(&page, "#channel", "Blocked by");
    assert_no_missing_features(&browser.eval(&page, "document.body.innerText").to_string());
    browser.screenshot(&page, "bare");
    assert_clean(browser, &page, &links);
}

fn paused(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::with_channels(3));
    fake.set("mode", json!("act"));
    fake.set("rebalancing", json!(false));
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, PHONE, false);
    let mut text = |id| browser.eval(&page, &format!("document.getElementById('{id}').innerText"));
    assert_eq!(text("mode"), "Act mode, paused");
    assert!(text("verdict").as_str().unwrap().starts_with("Rebalancing is paused. "));
    assert!(text("todo").as_str().unwrap().contains("also holds the fee rules"));
    browser.screenshot(&page, "paused");
    browser.click(&page, "#todo [aria-label^=Resume]");
    browser.wait_until(&page, "document.getElementById('mode').innerText === 'Act mode'");
}

fn observing(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::with_channels(12));
    fake.set("mode", json!("observe"));
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, WIDE, true);
    let shown = browser.eval(&page, "document.querySelector('header').innerText").to_string();
    assert!(shown.contains("Observe mode") && !shown.contains("Pause"), "{shown}");
    // Observe mode shows the proposals, without buttons to approve them.
    browser.wait_until(&page, "!document.querySelector('#would').hidden");
    let would = browser.eval(&page, "document.querySelector('#would').innerText").to_string();
    assert!(would.contains("Move 400,000 sat") && would.contains("130 ppm"), "{would}");
    assert_eq!(browser.eval(&page, "document.querySelectorAll('#would button').length"), 0);
    // Markup in an alias is shown as text.
    let names = "[...document.querySelectorAll('.name b')].map(name => name.textContent)";
    let names = browser.eval(&page, names);
    assert!(names.as_array().unwrap().iter().any(|name| name == HOSTILE), "{names}");
    assert_eq!(browser.eval(&page, "document.querySelectorAll('img[src=x], b b').length"), 0);
    assert_ne!(browser.eval(&page, "document.title"), "hit");
    // A channel opens by the keyboard alone.
    browser.visit(&page, "channels");
    browser.wait_until(&page, "document.querySelector('.plan').textContent");
    browser.eval(&page, "document.querySelector('.name').focus()");
    browser.key(&page, "Enter");
    browser.shows(&page, "#channel", "Demand per day");
    assert_eq!(browser.eval(&page, "document.activeElement.matches('#channel h1')"), true);

    browser.screenshot(&page, "observe-dark");
    assert_clean(browser, &page, &links);
}

fn deciding(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::with_channels(12));
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, WIDE, false);
    browser.shows(&page, "#todo", "earns up to 410 sat within 90 days");
    browser.screenshot(&page, "suggest");
    assert_eq!(browser.unlabelled_controls(&page), Vec::<String>::new());
    browser.click(&page, "#todo .main");
    browser.wait_until(&page, "!document.querySelector('#todo li')");
    assert_eq!(fake.write_requests(), [ControlRequest::Approve { id: "r-17".to_owned() }]);

    browser.visit(&page, "fees");
    browser.click(&page, "#fees button");
    browser.wait_until(&page, "document.querySelector('#sure').open");
    browser.screenshot(&page, "rollback");
    assert_eq!(fake.write_requests().len(), 1, "nothing is set back before it is confirmed");
    browser.eval(&page, "document.querySelector('#sure [value=yes]').click()");
    browser
        .wait_until(&page, "document.querySelector('#fees').innerText.includes('620 → 500 ppm')");
    assert_eq!(fake.write_requests().last(), Some(&ControlRequest::RollBackFee { id: 3 }));

    assert_clean(browser, &page, &links);
}

fn member(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::member());
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, WIDE, false);
    browser.visit(&page, "channels");
    browser.click(&page, "#requests summary");
    let record = "result 66 %, the rule that the dearer side is empty 61 %, and a fixed prior 55 %";
    for (view, place, text) in [
        ("channels", "#requests", "The channel with alice is nearly empty"),
        ("channels", "#rows .rates", "\npeer "),
        ("group", "#group", "3 of 4 members online. Leader of epoch 1207: dave."),
        ("group", "#group", "frank (offline)"),
        ("group", "#group", "alice owes you 12 sat\n2 sat disputed"),
        ("group", "#plan", "250,000 up to 300 ppm"),
        ("group", "#plan", record),
        ("group", "#last-cycle", "120,000 sat"),
        ("group", "#statement", "Bought\t1,200,000\t70\t-84"),
        ("group", "#statement", "Without the group: quote 259 ppm, last paid 410 ppm on Jan 1"),
        ("group", "#statement", HOSTILE),
        ("group", "#election", "Next election in 2 h"),
        ("group", "#election", "dave won with 3 of 3 votes"),
        ("group", "#election", "Certificate verified"),
        ("", "#now", "Moved by the group\n1,980,000 sat\n22 cycles cost 61 sat"),
        ("", "#now", "Payback\n75 %"),
        ("", "#now", "The books do not match the node: 12,000 sat are missing"),
        ("", "#funds", "Unexplained: 12,000 sat left 800000x10x0"),
        ("", "#funds", "-55,000"),
        ("", "#todo li:nth-child(2)", "Costs about 14 sat (90 ppm), at most 55 sat"),
    ] {
        browser.visit(&page, view);
        browser.shows(&page, place, text);
    }
    let labels =
        "[...document.querySelectorAll('.days text')].map(text => text.textContent).join()";
    let labels = browser.eval(&page, labels).to_string();
    assert!(labels.contains(",0,200,400,600,") && labels.matches(' ').count() == 5, "{labels}");
    lists(browser, &page);
    fake.set("mode", json!("suggest"));

    browser.visit(&page, "");
    browser.click(&page, "#approve-all");
    browser.shows(&page, "#sure", "Approve 2 rebalances for at most 151 sat, and 1 fee change?");
    assert_eq!(fake.write_requests(), []);
    browser.click(&page, "#sure [value=yes]");
    browser.wait_until(&page, "!document.querySelector('#todo li')");
    assert_eq!(
        fake.write_requests(),
        ["r1", "r2", "f1"].map(|id| ControlRequest::Approve { id: id.to_owned() })
    );

    browser.visit(&page, "channels");
    browser.click(&page, "[data-channel='800000x10x0'] .name");
    manual_rebalance(browser, &page, &fake);
    channel_settings(browser, &page, &fake);
    let members = json!([{ "alias": "bob", "role": "voter", "online": false }]);
    fake.set(
        "group",
        json!({ "state": "member", "no_leader": "Too few voters", "members": members }),
    );
    browser.shows(&page, "#alerts", "Too few voters");
    browser.click(&page, "#channel .buttons button:nth-child(4)");
    browser.shows(&page, "#activity", "Only the channel with alice.");
    assert_clean(browser, &page, &links);
}

fn daily_routine(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::member());
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, WIDE, false);
    browser.visit(&page, "channels");
    browser.shows(&page, "#totals", "%), inbound ");
    browser.shows(&page, "#rows", "[depleted]");
    browser.visit(&page, "history");
    browser.shows(&page, "#htlcs", "21,000 sat to alice");
    browser.shows(&page, "#activity", "Show older");
    browser.click(&page, "[value=failed_forwards]");
    browser.shows(&page, "#activity", "insufficient local balance");
    browser.visit(&page, "group");
    browser.shows(&page, "#statement", "22 settled cycles");
    browser.screenshot(&page, "member-group");
    browser.fill(&page, "#statement .period", "90");
    browser.eval(
        &page,
        "document.querySelector('#statement .period').dispatchEvent(new Event('change'))",
    );
    browser.shows(&page, "#statement", "82 settled cycles");
    let remove = browser.eval(&page, "document.querySelector('[aria-label^=Remove]') !== null");
    assert_eq!(remove, false, "it needs web.admin");
    for (button, question, place, answer) in [
        ("#group [aria-label^=Promote]", "a voter?", "#said", "Voted: 1 of the 2 votes needed."),
        (
            "#settle",
            "open rebates now?",
            "#said",
            "Not settled with alice: its agent does not respond.",
        ),
        ("#invite", "Create an invitation?", "#invitation", "It expires in 24 h"),
    ] {
        let earlier = fake.write_requests().len();
        browser.click(&page, button);
        browser.shows(&page, "#sure", question);
        assert_eq!(fake.write_requests().len(), earlier);
        browser.click(&page, "#sure [value=yes]");
        browser.shows(&page, place, answer);
    }
    let invitation = browser.eval(&page, "document.querySelector('#invitation textarea').value");
    assert_eq!(invitation, "debal1example");
    assert_eq!(
        fake.write_requests()[1..],
        [
            ControlRequest::SettleRebates {},
            ControlRequest::GroupInvite { group: None, expires_in_s: None, addresses: Vec::new() }
        ]
    );
    browser.screenshot(&page, "invitation");
    assert_clean(browser, &page, &links);
}

fn lists(browser: &mut Browser, page: &Page) {
    let rows =
        |count| format!("document.querySelectorAll('#activity tbody tr').length === {count}");
    browser.visit(page, "history");
    browser.wait_until(page, &rows(10));
    browser.click(page, "#activity .older");
    browser.wait_until(page, &rows(30));

    browser.click(page, "[value=cycles]");
    browser.shows(page, "#activity", "example → alice → grace → erin → dave → example");
    browser.shows(page, "#activity", "Settled · probability 83 % · 27 sat below own quote");
    browser.shows(page, "#activity", "Failed: insufficient liquidity from grace to erin");
    browser.screenshot(page, "member");
    cycle_picture(browser, page, "cycle");
}

fn cycle_picture(browser: &mut Browser, page: &Page, shot: &str) {
    browser.click(page, "#activity tbody button");
    browser.shows(page, "#cycle", "Settled. Its probability was 83 %, by the leader's GNN.");
    browser.shows(page, "#cycle", "grace\nfee 6 sat (50 ppm) · probability 85 %");
    browser.shows(page, "#cycle", "opener · price 1.2 sat, share 5.2 sat");
    assert_eq!(browser.eval(page, "document.querySelectorAll('#cycle circle').length"), 5);
    browser.screenshot(page, shot);
    browser.click(page, "#cycle button");
}

fn manual_rebalance(browser: &mut Browser, page: &Page, fake: &Fake) {
    browser.click(page, "#channel .buttons button:nth-child(1)");
    browser.fill(page, "dialog[open] [name=amount]", "200000");
    browser.fill(page, "dialog[open] [name=ppm]", "300");
    browser.shows(page, "#rebalance [value=pay]", "Rebalance for at most 60 sat");
    // Enter in a field must never pay.
    browser.eval(page, "document.querySelector('[name=ppm]').focus()");
    browser.key(page, "Enter");
    browser.shows(page, "#rebalance .result", "Nothing was sent.");
    assert_eq!(browser.unlabelled_controls(page), Vec::<String>::new());
    browser.screenshot(page, "rebalance");
    browser.click(page, "#rebalance [value=pay]");
    browser.shows(page, "#rebalance .result", "Moved 200,000 of 200,000 sat for 20 sat");
    let order = |dry_run| {
        let to = "800000x10x0".to_owned();
        ControlRequest::RunRebalance { from: None, to, amount_sat: 200_000, max_ppm: 300, dry_run }
    };
    assert!(fake.write_requests().ends_with(&[true, false].map(order)));
    browser.click(page, "#rebalance [value=close]");
}

fn channel_settings(browser: &mut Browser, page: &Page, fake: &Fake) {
    browser.click(page, "#channel .buttons button:nth-child(3)");
    browser.shows(page, "#settings", "kept in debal.toml");
    browser.fill(page, "dialog[open] [name=floor]", "10");
    browser.click(page, "#settings [value=save]");
    browser.shows(page, "#settings .result", "Not done: floor is set by a --set flag");
    browser.screenshot(page, "settings");
    for (name, text) in [("floor", ""), ("target", "57"), ("never_source", "true")] {
        browser.fill(page, &format!("#settings [name={name}]"), text);
    }
    browser.click(page, "#settings [value=save]");
    browser.wait_until(page, "!document.querySelector('#settings').open");
    let changes = json!({ "never_source": "true", "target": "0.57", "target_sat": null });
    assert_eq!(json!(fake.write_requests().last())["changes"], changes);
}

fn phone(browser: &mut Browser, runtime: &Runtime) {
    let links = serve(runtime, &Arc::new(Fake::with_channels(12)));
    let page = log_in(browser, &links, PHONE, false);
    browser.shows(&page, "#now", "Yield");
    browser.shows(&page, "#todo", "Approve");
    let bottom = "document.querySelector('#todo li').getBoundingClientRect().bottom";
    assert!(browser.eval(&page, bottom).as_f64() < Some(640.0), "it needs no scrolling");
    for view in ["", "fees", "group", "history", "settings", "channels"] {
        browser.visit(&page, view);
        assert_fits_phone(browser, &page, &format!("phone-{view}"));
        assert_eq!(browser.unlabelled_controls(&page), Vec::<String>::new());
    }
    browser.click(&page, ".name");
    browser.shows(&page, "#channel .charts", "Forwarded out, sat per day");
    assert_fits_phone(browser, &page, "phone-channel");
    assert_clean(browser, &page, &links);

    let links = serve(runtime, &Arc::new(Fake::member()));
    let page = log_in(browser, &links, PHONE, false);
    browser.visit(&page, "history");
    browser.shows(&page, "#activity", "Show older");
    browser.click(&page, "[value=cycles]");
    browser.shows(&page, "#activity", "Settled");
    assert_fits_phone(browser, &page, "phone-member");
    cycle_picture(browser, &page, "phone-cycle");
    browser.visit(&page, "group");
    browser.shows(&page, "#statement", "Bought");
    assert_fits_phone(browser, &page, "phone-member-group");
    browser.visit(&page, "channels");
    browser.click(&page, "#rebalance-open");
    assert_fits_phone(browser, &page, "phone-rebalance");
    assert_clean(browser, &page, &links);
}

fn shop(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::with_channels(3));
    let shortage = json!({ "id": "w", "direction": "receive", "available_sat": 9_000,
        "amount_sat": 7, "channels": [], "exhausted": false, "state": "Low", "remedy": "Swap out" });
    let unusable = json!({ "channel": "1x2x3", "direction": "send", "amount_msat": 1,
        "cause": { "kind": "offline" }, "text": HOSTILE });
    fake.set("can_receive_msat", json!(9_000_000));
    fake.set("can_send_msat", json!(2_000_000_000));
    fake.set("capacity_warnings", json!([shortage]));
    fake.set("unusable", json!([unusable]));
    for (index, msat) in [(0, 80_000_000), (1, 990_000_000)] {
        let limit = json!({ "max_htlc_msat": msat, "ceiling_msat": 990_000_000, "reason": "" });
        fake.set_in_channel(index, "limit", limit);
    }
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, PHONE, false);
    browser.shows(&page, "#capacity", "Can receive\n9,000 sat");
    browser.shows(&page, "#todo li", "Swap out");
    browser.click(&page, "#capacity summary");
    browser.shows(&page, "#capacity", HOSTILE);
    browser.shows(&page, "#capacity", "Lowered max_htlc on 1 channel");
    browser.click(&page, "#capacity .lowered summary");
    browser.shows(&page, "#capacity .lowered li", "80,000 sat");
    assert_fits_phone(browser, &page, "phone-shop");
    browser.visit(&page, "channels");
    browser.click(&page, ".name");
    browser.shows(&page, "#channel .charts", "Own payments received");
    assert_clean(browser, &page, &links);
}

/// Asserts that nothing is wider than a phone's screen.
pub fn assert_fits_phone(browser: &mut Browser, page: &Page, name: &str) {
    let wide = "[...document.querySelectorAll('body *')].filter(one => \
        one.getBoundingClientRect().right > innerWidth + 1 && !one.closest('svg')).map(one => \
        one.id + one.className)";
    browser.screenshot(page, name);
    assert_eq!(browser.eval(page, wide), json!([]));
    assert_eq!(browser.eval(page, "document.documentElement.scrollWidth"), PHONE);
}

/// Two nodes in the middle of a run.
struct Cluster;

#[async_trait::async_trait]
impl Source for Cluster {
    async fn ask(&self, ask: ControlRequest) -> Answer {
        let arm = json!({ "name": "on", "elapsed_ms": 1, "total_ms": 2, "payments": 8,
            "succeeded": 7, "succeeded_at_once": 6,
            "imbalance_over_time": [{ "at_ms": 0, "msat": 25, "irreducible_msat": 0, "max_msat": 100 }],
            "drained": 1, "cycles": 1, "moved_msat": 5_000 });
        let cluster = json!({
            "stage": "payments run", "side": 560, "leader": 0, "epoch": 3, "arms": [arm],
            "nodes": [{ "alias": "ada", "at": [70, 70] }, { "alias": HOSTILE, "at": [400, 400] }],
            "channels": [{ "ends": [0, 1], "offset": 0, "capacity_msat": 100, "first_msat": 5 }],
            "cycles": [{ "id": "c", "path": [0, 1], "amount_msat": 5_000 }],
        });
        let status = json!({ "channels": [], "read_only": true, "cluster": cluster });
        if ask == ControlRequest::Status { Ok(status) } else { Err(Refusal::absent()) }
    }

    fn members(&self) -> Vec<Arc<dyn Source>> {
        vec![Arc::new(Fake::bare(2)), Arc::new(Fake::bare(4))]
    }
}

fn whole_network(browser: &mut Browser, runtime: &Runtime) {
    let links = serve(runtime, &Arc::new(Cluster));
    let page = browser.open(&links.link(None).unwrap(), PHONE, false);
    browser.wait_until(&page, "document.querySelector('#cluster g.drained')");
    let shown = browser.eval(&page, "document.body.innerText").to_string();
    for words in ["87.5\u{a0}%", "ada leads epoch 3", "5 % outbound · 1 of 1 drained", HOSTILE] {
        assert!(shown.contains(words), "{words}: {shown}");
    }
    assert_no_missing_features(&shown);
    assert_eq!(browser.eval(&page, "document.documentElement.scrollWidth"), PHONE);
    assert_clean(browser, &page, &links);
    let second = browser.eval(&page, "document.querySelector('.nodes li + li a').href");
    browser.navigate(&page, second.as_str().unwrap());
    browser.wait_until(&page, "document.querySelectorAll('.row').length === 4");
}

/// The browser shares cookies between ports, but a page on another port must not be able to use
/// them.
fn other_origin(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::with_channels(12));
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, WIDE, false);
    let other = runtime.block_on(start_other_site());
    for from in [format!("http://{other}/"), "data:text/html,<p>elsewhere</p>".to_owned()] {
        browser.navigate(&page, &from);
        browser.wait_until(&page, "document.body?.textContent === 'elsewhere'");
        let script = CROSS_ORIGIN_REQUESTS.replace("HOST", &links.address().to_string());
        assert_eq!(browser.eval(&page, &script), "", "{from}");
    }
    assert_eq!(fake.write_requests(), []);
}

/// Starts a web server whose page has no content security policy.
async fn start_other_site() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 4_096];
            let page = "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close\r\n\r\n\
                <p>elsewhere</p>";
            if stream.read(&mut request).await.is_ok() {
                let _ = stream.write_all(page.as_bytes()).await;
            }
        }
    });
    address
}

/// Every channel gets a row. Prints the time from data to screen.
fn many_channels(browser: &mut Browser, runtime: &Runtime) {
    for channels in [100, 2_000] {
        let links = serve(runtime, &Arc::new(Fake::with_channels(channels)));
        let page = log_in(browser, &links, WIDE, false);
        browser.navigate(&page, &format!("http://{}/index.html#/channels", links.address()));
        browser.shows(&page, "#totals", "Outbound");
        let measured = "performance.getEntriesByName('channels shown')[0].duration";
        let shown_ms = browser.eval(&page, measured).as_f64().unwrap();
        assert_eq!(browser.eval(&page, "document.querySelectorAll('.row').length"), channels);
        browser.screenshot(&page, &format!("channels-{channels}"));
        browser.close(page);
        println!("{channels} channels shown in {shown_ms:.0} ms");
    }
}
