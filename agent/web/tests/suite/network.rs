//! A group of listed nodes in a real browser: its network, its members, and the list.

use crate::browser::{PHONE, WIDE, assert_clean, assert_fits_phone, in_browser, log_in, serve};
use crate::chrome::{Browser, Page};
use crate::fake::{Fake, HOSTILE, node};
use debal_test_support::needs;
use debal_web::{
    AdminAction, Answer, ControlRequest, LoginLinks, NEEDS_PASSWORD, Refusal, Secret, Setup,
    Source, Web,
};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tokio::runtime::Runtime;

const MEMBERS: &str = "group.members";
const PASSWORD: &str = "correct horse";

/// Whether one part of the network's card covers another.
const PARTS_OVERLAP: &str = "[...document.querySelectorAll('#group-network > :not([hidden])')]
  .map(part => part.getBoundingClientRect())
  .some((a, index, boxes) => boxes.slice(0, index).some(b =>
    a.left < b.right && b.left < a.right && a.top + 1 < b.bottom && b.top + 1 < a.bottom))";

/// The map's names that extend beyond the screen, or beyond a drawing that clips them.
const CUT_OFF_NAMES: &str = "[...document.querySelectorAll('#group-network .map text')]
    .filter(name => {
        const drawing = name.closest('svg');
        const clip = getComputedStyle(drawing).overflow === 'visible' ? document.body : drawing;
        const [inner, outer] = [name, clip].map(element => element.getBoundingClientRect());
        return inner.left < outer.left || inner.right > outer.right;
    }).map(name => name.textContent)";

#[needs(chromium)]
#[test]
fn every_member_sees_the_network() {
    in_browser(&[figures, any_size, lending, several_rings, verdict]);
}

#[needs(chromium)]
#[test]
fn an_operator_edits_the_list_and_waits_for_its_group() {
    in_browser(&[editing, waiting]);
}

#[needs(chromium)]
#[test]
fn an_operator_needs_only_the_browser() {
    in_browser(&[reverting_a_held_fee, rejoining, removed]);
}

fn count(browser: &mut Browser, page: &Page, selector: &str) -> Value {
    let matches = format!("[...document.querySelectorAll({selector:?})]");
    browser.eval(page, &format!("{matches}.filter(element => element.checkVisibility()).length"))
}

fn verdict(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::ring(3));
    let verdict = json!({ "state": "blocked", "title": "Ring north is blocked",
        "reason": "DEBAL does not run at <b>bob</b>", "remedy": "Run", "command": "debal resume",
        "payment": { "amount_sat": 1_250_000, "max_fee_sat": 504 },
        "week": { "forwards": 31, "earned_msat": 9_000, "moved_msat": 0, "cost_msat": 0 } });
    fake.set("group", json!({ "state": "waiting", "ring": "north", "verdict": verdict }));

    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, PHONE, false);
    for text in ["north is blocked", "<b>bob</b>", "debal resume", "504 sat", "forwarded\n31"] {
        browser.shows(&page, "#ring-verdict", text);
    }
    assert_fits_phone(browser, &page, "phone-verdict");
    assert_clean(browser, &page, &links);
}

fn figures(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::ring(3));
    let links = serve(runtime, &fake);
    let page = log_in(browser, &links, WIDE, false);
    for (place, text) in [
        (".figures", "Imbalance\n18\u{a0}%"),
        (".figures", "Next plan\nin 4 min\nor sooner on a request"),
        (".causes", "below 12\u{a0}%, because of the nodes' totals: "),
        (".causes", "ACINQ holds 67\u{a0}%"),
        (".causes", "Boltz holds 33\u{a0}%"),
        (".balances li", "ACINQ\n94\u{a0}%\nBoltz\n6\u{a0}%\n2,000,000 sat · 40 s old · drained"),
        // The other end has published this figure.
        (".balances", &format!("ACINQ\n40\u{a0}%\n{HOSTILE}\n60\u{a0}%")),
        // The first sample is 40 minutes old, and ages while the test runs.
        (".imbalance", " min ago"),
    ] {
        browser.shows(&page, &format!("#group-network {place}"), text);
    }
    assert_eq!(count(browser, &page, "#group-network g.drained"), 1);
    assert_eq!(count(browser, &page, "#group-network circle.cause"), 2);
    assert_eq!(count(browser, &page, "img[src=x], bdi b"), 0);

    // Nothing has been sampled yet, and no total is far from half.
    let member = json!({ "key": node(0), "alias": "ACINQ", "me": true, "online": true });
    let network = json!({ "nodes": [member], "channels": [], "history": [], "imbalance_ppm": 0,
        "irreducible_ppm": 0, "next_plan_s": 5 });
    fake.set("cycles", json!({ "network": network }));
    browser.shows(&page, "#group-network", "No channel between members is known");
    assert_eq!(count(browser, &page, "#group-network :is(.map, .causes span, [points*=NaN])"), 0);

    fake.set("cycles", json!({ "network": null, "summary": "paused; run `debal resume`" }));
    browser.wait_until(&page, "document.querySelector('#group-network').hidden");
    browser.visit(&page, "group");
    browser.shows(&page, "#group .state code", "debal resume");
    assert_clean(browser, &page, &links);
}

fn any_size(browser: &mut Browser, runtime: &Runtime) {
    for (size, circles, rows) in [(3, 3, 3), (12, 12, 4), (50, 0, 8)] {
        let links = serve(runtime, &Arc::new(Fake::ring(size)));
        for width in [WIDE, PHONE] {
            let page = log_in(browser, &links, width, size == 12);
            browser.shows(&page, "#group-network", &format!("Network of {size} members"));
            assert_eq!(count(browser, &page, "#group-network circle"), circles);
            assert_eq!(count(browser, &page, ".balances li"), rows);
            assert_eq!(browser.unlabelled_controls(&page), Vec::<String>::new());

            let top = |id| format!("document.getElementById('{id}').getBoundingClientRect().top");
            browser.wait_until(&page, &format!("{} < {}", top("group-network"), top("tasks")));
            assert_eq!(browser.eval(&page, PARTS_OVERLAP), false);
            if width == PHONE {
                assert_fits_phone(browser, &page, &format!("phone-network-{size}"));
                assert_eq!(browser.eval(&page, CUT_OFF_NAMES), json!([]));
            } else {
                browser.screenshot(&page, &format!("network-{size}"));
            }

            if size > rows {
                browser.click(&page, "#group-network button");
                assert_eq!(count(browser, &page, ".balances li"), size);
            }
            assert_clean(browser, &page, &links);
            browser.close(page);
        }
    }
}

fn several_rings(browser: &mut Browser, runtime: &Runtime) {
    for (rings, width) in [(1, WIDE), (3, WIDE), (3, PHONE), (8, WIDE), (8, PHONE)] {
        let fake = Arc::new(Fake::rings(rings));
        let links = serve(runtime, &fake);
        let page = log_in(browser, &links, width, false);
        browser.shows(&page, "#group-network", "of 3 members");
        assert_eq!(count(browser, &page, "#rings button"), if rings == 1 { 0 } else { rings });
        assert_eq!(browser.unlabelled_controls(&page), Vec::<String>::new());
        if width == PHONE {
            assert_fits_phone(browser, &page, &format!("phone-rings-{rings}"));
        } else {
            browser.screenshot(&page, &format!("rings-{rings}"));
        }

        if rings == 3 {
            browser.shows(&page, "#rings", "ring-3\nwaiting\nneeds attention");
            browser.click(&page, "#rings button:nth-child(2)");
            browser.shows(&page, "#group-network", "ring-2: network of 4 members");

            browser.visit(&page, "group");
            browser.click(&page, "#invite");
            browser.click(&page, "#sure [value=yes]");
            browser.shows(&page, "#invitation", "Send this privately");
            let group = Some("ring-2".to_owned());
            let invite =
                ControlRequest::GroupInvite { group, expires_in_s: None, addresses: Vec::new() };
            assert_eq!(fake.write_requests(), [invite]);
        }
        assert_clean(browser, &page, &links);
        browser.close(page);
    }
}

fn lending(browser: &mut Browser, runtime: &Runtime) {
    let links = serve(runtime, &Arc::new(Fake::ring(5)));
    let page = log_in(browser, &links, PHONE, false);
    browser.visit(&page, "group");
    for (place, text) in [
        (".roster", "Boltz\nvoter · listed · trusted · has the goal balance · trusts you"),
        (".roster", "voter · not trusted · lacks the goal balance"),
        (".roster", "has the goal balance · does not trust you"),
        (".roster", "(offline)\nvoter · listed · trusted · lends nothing so far"),
        ("#plan .loans", "alice\t800000x10x0\t120,000"),
    ] {
        browser.shows(&page, place, text);
    }
    assert_fits_phone(browser, &page, "phone-lending");
    assert_clean(browser, &page, &links);
}

/// An agent whose list can be saved, with the password.
struct Listed {
    fake: Fake,
    /// The entries, separated by commas.
    list: Mutex<Option<String>>,
    held_fees: Mutex<Vec<Value>>,
    /// The other actions that have arrived with the password.
    actions: Mutex<Vec<Value>>,
}

impl Listed {
    fn of_two() -> Arc<Self> {
        let list = Some(format!("{},{}@[::1]:9735", node(0), node(1)));
        Arc::new(Self {
            fake: Fake::ring(3),
            list: Mutex::new(list),
            held_fees: Mutex::default(),
            actions: Mutex::default(),
        })
    }

    fn list(&self) -> Option<String> {
        self.list.lock().unwrap().clone()
    }

    fn settings(&self) -> Value {
        let literal =
            self.list().map(|list| json!(list.split(',').collect::<Vec<_>>()).to_string());
        let mut values = json!({ MEMBERS: { "value": literal }, "policy.role": {}, "fees.rules": {},
            "rebalancing.mode": { "value": "act" }, "rebalancing.goal": { "value": "balance" } });
        for key in [
            "rebalancing.budget_day_sat",
            "caps.fees_day_sat",
            "caps.fees_hour_sat",
            "caps.fee_max_ppm",
            "rebalancing.fees_peer_sat",
            "rebalancing.payback_peer_sat",
            "rebalancing.payback_node_sat",
            "policy.lend_band",
            "policy.price_ppm",
        ] {
            values[key] = json!({ "value": "1" });
        }
        json!({ "values": values, "held_fees": *self.held_fees.lock().unwrap(), "has_file": true })
    }
}

#[async_trait::async_trait]
impl Source for Listed {
    async fn ask(&self, request: ControlRequest) -> Answer {
        match request {
            ControlRequest::Settings {} => Ok(self.settings()),
            ControlRequest::Administer { action, has_password } => {
                self.administer(action, has_password)
            }
            other => self.fake.ask(other).await,
        }
    }
}

impl Listed {
    fn administer(&self, action: AdminAction, has_password: bool) -> Answer {
        if let AdminAction::ReadMembers { text } = &action {
            if text.contains("bob") {
                return Err(Refusal::new("invalid", "group.members must list full node keys"));
            }
            let entries =
                text.split([' ', ',', '\n']).filter(|word| word.starts_with(char::is_numeric));
            return Ok(json!({ "entries": Vec::from_iter(entries), "notes": [] }));
        }

        if let AdminAction::PreviewRings { changes } = &action {
            let effect = changes[MEMBERS].as_ref().map(|_| "The ring keeps its group.");
            return Ok(json!({ "effects": Vec::from_iter(effect) }));
        }

        if matches!(action, AdminAction::CheckSettings { .. }) {
            return Ok(json!({}));
        }

        if matches!(action, AdminAction::FeeSources {}) {
            return Ok(json!({ "sources": [] }));
        }

        if !has_password {
            return Err(Refusal::new(NEEDS_PASSWORD, "this needs the password"));
        }
        let AdminAction::SaveSettings { mut changes, .. } = action else {
            self.actions.lock().unwrap().push(json!(action));
            return Ok(json!({}));
        };

        let list = changes.remove(MEMBERS).unwrap();
        *self.list.lock().unwrap() = list;
        Ok(self.settings())
    }
}

fn serve_admin(runtime: &Runtime, agent: &Arc<Listed>) -> LoginLinks {
    let password = Some(Secret::new(PASSWORD.to_owned()));
    let setup =
        Setup { listen: "127.0.0.1:0".parse().unwrap(), password, admin: true, ..Setup::default() };

    let web = runtime.block_on(Web::open(setup, Arc::clone(agent) as Arc<_>)).unwrap();
    let links = web.login_links();
    runtime.spawn(web.run());
    links
}

fn save_list(browser: &mut Browser, page: &Page, text: &str, confirmation: &str) {
    browser.fill(page, "#listed textarea", text);
    browser.click(page, "#limits .main");
    confirm(browser, page, confirmation);
}

fn confirm(browser: &mut Browser, page: &Page, confirmation: &str) {
    browser.shows(page, "#confirm", confirmation);
    browser.fill(page, "#confirm [name=password]", PASSWORD);
    browser.click(page, "#confirm [value=yes]");
}

fn editing(browser: &mut Browser, runtime: &Runtime) {
    let agent = Listed::of_two();
    let links = serve_admin(runtime, &agent);
    let page = log_in(browser, &links, PHONE, false);
    let own = node(0);
    let second = format!("{}@[::1]:9735", node(1));
    let third = node(2);
    let field = "document.querySelector('#listed textarea')";

    browser.visit(&page, "settings");
    browser.shows(&page, "#listed", "Listed nodes are trusted");
    assert_eq!(browser.eval(&page, &format!("{field}.value")), format!("{own}\n{second}"));
    assert_eq!(browser.unlabelled_controls(&page), Vec::<String>::new());
    assert_fits_phone(browser, &page, "phone-list");

    browser.fill(&page, "#listed textarea", &format!(" {own}\n\n{second}\n"));
    browser.click(&page, "#limits .main");
    browser.shows(&page, "#said", "Nothing has changed.");

    browser.fill(&page, "#listed textarea", &format!("{own}\nbob"));
    browser.click(&page, "#limits .main");
    browser.shows(&page, "#listed .list-error", "must list full node keys");

    let added = format!("trusted under the goal Balance:\n{third}\nThe ring keeps its group.");
    save_list(browser, &page, &format!("Our ring\n{own}\n{second}, {third}\n"), &added);
    browser.shows(&page, "#said", "Listed nodes: 2 keys → 3 keys.");
    assert_eq!(agent.list(), Some(format!("{own},{second},{third}")));

    browser.wait_until(&page, &format!("{field}.defaultValue.endsWith({third:?})"));
    save_list(browser, &page, "", &format!("Removed:\n{own}"));
    browser.shows(&page, "#said", "3 keys → none");
    assert_eq!(agent.list(), None);
}

fn waiting(browser: &mut Browser, runtime: &Runtime) {
    let agent = Listed::of_two();
    let problems = ["The group is forming", "No report from bob. Run `debal group create NAME`"];
    agent.fake.set("group", json!({ "state": "waiting", "members": [], "problems": problems }));
    agent.fake.set("cycles", json!({ "network": null }));

    let links = serve_admin(runtime, &agent);
    let page = log_in(browser, &links, PHONE, false);
    browser.shows(&page, "#alerts", "No report from bob");
    assert_eq!(count(browser, &page, "#group-network"), 0);

    browser.visit(&page, "group");
    browser.shows(&page, "#group", "Waiting for the group\n\nThe group is forming.\nNo report");
    browser.shows(&page, "#group code", "debal group create NAME");
    // There is no group to leave yet.
    browser.wait_until(&page, "document.querySelector('#group-leave').hidden");
    assert_eq!(count(browser, &page, "#alone, #plan, #election, #invite"), 0);
    assert_fits_phone(browser, &page, "phone-waiting");
    assert_clean(browser, &page, &links);
}

fn reverting_a_held_fee(browser: &mut Browser, runtime: &Runtime) {
    let agent = Listed::of_two();
    let changes = runtime.block_on(agent.fake.ask(ControlRequest::FeeChanges)).unwrap();
    let change = &changes["changes"][0];
    let id = change["channel"].as_u64().unwrap();
    let channel = format!("{}x{}x{}", id >> 40, id >> 16 & 0xff_ffff, id & 0xffff);
    agent.held_fees.lock().unwrap().push(json!(channel));

    let page = log_in(browser, &serve_admin(runtime, &agent), WIDE, false);
    browser.visit(&page, "fees");
    browser.shows(&page, "#held", "Release");
    browser.click(&page, "#fees button");
    confirm(browser, &page, "stays set by hand until you release it");

    browser.shows(&page, "#said", "was reverted");
    let revert = json!({ "op": "revert_held_fee", "id": change["id"] });
    assert_eq!(*agent.actions.lock().unwrap(), [revert]);
}

fn rejoining(browser: &mut Browser, runtime: &Runtime) {
    let agent = Listed::of_two();
    let verdict = json!({ "state": "blocked", "cause": "membership", "title": "Ring north is blocked",
        "reason": "This node has left, or was removed", "remedy": "To return",
        "command": "debal group rejoin" });
    let group = json!({ "state": "waiting", "ring": "north", "label": "north", "verdict": verdict,
        "problems": ["This node has left ring north. `debal group rejoin` lets the list apply"] });
    agent.fake.set("groups", json!([group]));
    agent.fake.set("group", group);
    agent.fake.set("cycles", json!({ "network": null }));

    let page = log_in(browser, &serve_admin(runtime, &agent), PHONE, false);
    browser.visit(&page, "group");
    browser.shows(&page, "#ring-verdict", "Rejoin");
    browser.shows(&page, "#alerts", "Rejoin");
    assert_eq!(browser.eval(&page, "document.body.innerText.includes('debal group')"), false);
    assert_fits_phone(browser, &page, "phone-rejoin");

    browser.click(&page, "#ring-verdict .remedy button");
    confirm(browser, &page, "Rejoin the ring north");
    browser.shows(&page, "#said", "applies again");
    assert_eq!(*agent.actions.lock().unwrap(), [json!({ "op": "rejoin_group", "group": "north" })]);
}

fn removed(browser: &mut Browser, runtime: &Runtime) {
    let fake = Arc::new(Fake::with_channels(3));
    fake.set("group", Value::Null);
    fake.report("group_problem", "The voters of group friends have removed this node");

    let page = log_in(browser, &serve(runtime, &fake), WIDE, false);
    browser.visit(&page, "group");
    browser.shows(&page, "#alone", "have removed this node");

    // The warning is outdated once the node has been in another group.
    fake.report("group", "Left the group others");
    browser.wait_until(&page, "!document.querySelector('#alone').innerText.includes('removed')");
}
