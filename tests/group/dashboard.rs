//! A node that is set up and run in a browser alone, with the environment of the Umbrel app.

#[allow(dead_code, reason = "it is shared with the dashboard's own tests")]
#[path = "../../agent/web/tests/suite/chrome/mod.rs"]
mod chrome;

use crate::common::free_address;
use crate::harness::{FREE_CYCLES, Harness};
use crate::proxy::Proxy;
use crate::tutorial::{pay_through_node_0, used_ring};
use chrome::{Browser, Page};
use debal_test_support::needs;
use serde_json::{Value, json};
use std::net::SocketAddr;

const COMPOSE: &str = include_str!("../../packaging/umbrel/docker-compose.yml");
const PASSWORD: &str = "the password of the app";

/// Starts the agent of node 0 as the compose file does, with this machine's paths and addresses.
fn start_app(harness: &mut Harness, listen: SocketAddr) {
    let grpc_port = harness.grpc_port(0);
    let agent = &mut harness.agents[0];
    let replacements = [
        ("/lnd", agent.path("lnd").display().to_string()),
        ("/var/lib/debal", agent.path("data").display().to_string()),
        ("${APP_LIGHTNING_NODE_IP}", "127.0.0.1".to_owned()),
        ("${APP_LIGHTNING_NODE_GRPC_PORT}", grpc_port.to_string()),
        ("${APP_BITCOIN_NETWORK}", "regtest".to_owned()),
        ("${APP_PASSWORD}", PASSWORD.to_owned()),
        ("0.0.0.0:8088", listen.to_string()),
    ];
    let mut command = agent.command();
    for (key, value) in COMPOSE.lines().filter_map(|line| line.trim().split_once(": ")) {
        let value = value.trim_matches('"').to_owned();
        let value = replacements.iter().fold(value, |text, (old, new)| text.replace(old, new));
        if key == "command" {
            command.args(value.split(' '));
        } else if key.starts_with("DEBAL_") {
            command.env(key, value);
        }
    }
    agent.spawn(command);
    harness.until("the dashboard", || std::net::TcpStream::connect(listen).is_ok());
}

struct Operator {
    browser: Browser,
    page: Page,
}

impl Operator {
    fn click(&mut self, selector: &str) {
        self.browser.click(&self.page, selector);
    }

    /// Clicks the button with this label in a channel's view.
    fn press(&mut self, label: &str) {
        let buttons = "[...document.querySelectorAll('#channel .buttons button')]";
        let button = format!("{buttons}.find(button => button.innerText === '{label}')");
        let is_usable = "!button.matches(':disabled, [aria-busy=true] *')";
        let click = format!("(button => {is_usable} && (button.click(), true))({button})");
        self.browser.wait_until(&self.page, &click);
    }

    fn fill(&mut self, selector: &str, text: &str) {
        self.browser.fill(&self.page, selector, text);
    }

    fn sees(&mut self, selector: &str, text: &str) {
        self.browser.shows(&self.page, selector, text);
    }

    fn visit(&mut self, view: &str) {
        self.browser.visit(&self.page, view);
    }

    /// Takes screenshots at phone and desktop size. The phone must need no horizontal scrolling.
    fn screenshot(&mut self, name: &str) {
        for width in [360, 1_280] {
            self.browser.resize(&self.page, width);
            let fits = format!("document.documentElement.scrollWidth <= {width}");
            self.browser.wait_until(&self.page, &fits);
            self.browser.screenshot(&self.page, &format!("{name}-{width}"));
        }
    }

    fn confirm(&mut self, what: &str, password: &str) {
        self.sees("#confirm", what);
        self.fill("#confirm [name=password]", password);
        self.click("#confirm [value=yes]");
    }

    /// Approves a proposal. The click is repeated if a pass has just replaced the proposal.
    fn approve(&mut self, title: &str) {
        let button = format!("document.querySelector('[aria-label^=\"Approve: {title}\"]')");
        let is_approved = "document.querySelector('#said').innerText.startsWith('Approved.')";
        self.browser.wait_until(&self.page, &format!("{is_approved} || {button}.click()"));
    }

    /// Sends an action that the forms may not offer, and returns its error.
    fn error_of(&mut self, action: &Value, password: Option<&str>) -> Value {
        let arguments = format!("{action}, {}", json!(password));
        let script = format!("import('./agent.js').then(agent => agent.postAdmin({arguments}))");
        self.browser.eval(&self.page, &script)["error"].take()
    }
}

/// The fee rate of node 0 towards a peer, as lnd has it.
fn fee_ppm(harness: &Harness, peer: usize) -> Value {
    let point = harness.channel_with(0, peer)["channel_point"].take();
    let fees = harness.list(0, "feereport", "channel_fees");
    fees.iter().find(|fee| fee["channel_point"] == point).unwrap()["fee_per_mil"].clone()
}

fn first_visit(operator: &mut Operator, harness: &Harness) {
    let config = || harness.agents[0].read("data/debal.toml");
    let untouched = config();
    operator.sees("#setup .choice:has(:checked)", "Observe");
    operator.click("#setup [value=suggest]");
    operator.click("#setup [value=router]");
    operator.screenshot("lnd-setup");
    operator.click("#setup [value=next]");
    operator.sees("#setup", "Suggested: ");
    operator.fill("#setup [data-unit]", "1k");
    operator.click("#setup [value=next]");
    operator.click("#setup [value='learned-fees.conf']");
    operator.sees("#setup .preview", "of 2 channels would change now");
    operator.sees("#setup .preview table", "market rates");
    operator.click("#setup [value=next]");
    operator.confirm("Mode: not set → suggest.", "not the password");
    operator.sees("#confirm", "Wrong password.");
    assert_eq!(config(), untouched);
    operator.confirm("Mode: not set → suggest.", PASSWORD);
    operator.sees("#mode", "Suggest mode");
    let saved = config();
    assert!(saved.contains("role = \"router\""), "{saved}");
    assert!(untouched.lines().all(|line| saved.contains(line)), "{saved}");
    assert!(saved.contains("\nbudget_day_sat = 1000\n"), "{saved}");
}

fn only_a_restriction_needs_no_password(operator: &mut Operator) {
    let save = |key: &str, value: &str| json!({ "op": "save_settings", "changes": { key: value } });
    for action in [
        save("rebalancing.budget_day_sat", "1001"),
        save("rebalancing.mode", "act"),
        json!({ "op": "save_settings", "fees": "none" }),
        json!({ "op": "save_notifications", "service": "ntfy", "fields": {} }),
        json!({ "op": "set_fee", "channel": "1x1x1", "fee_ppm": 0, "base_fee_msat": 0 }),
        json!({ "op": "release_fee", "channel": "1x1x1" }),
        json!({ "op": "revert_held_fee", "id": 1 }),
        json!({ "op": "create_group", "name": "mine" }),
        json!({ "op": "join_group", "invitation": "debal1" }),
        json!({ "op": "leave_group" }),
        json!({ "op": "rejoin_group" }),
        json!({ "op": "group_invite" }),
        json!({ "op": "group_promote", "member": "02" }),
        json!({ "op": "group_remove", "member": "02" }),
        json!({ "op": "group_trust", "member": "02", "revoke": false }),
        json!({ "op": "save_settings", "changes": { "goal": "balance" } }),
        json!({ "op": "bound_learned_fees", "min_ppm": 0, "max_ppm": 0 }),
        json!({ "op": "balance_ring", "ring": "default", "amount_sat": 1, "max_fee_sat": 1 }),
        json!({ "op": "run_rebalance", "to": "1x1x1", "amount_sat": 1, "max_ppm": 1, "dry_run": false }),
    ] {
        assert_eq!(operator.error_of(&action, None)["kind"], "needs_password", "{action}");
    }
    for action in [
        save("fees.rules", "other.conf"),
        save("web.admin", "true"),
        save("caps.fee_max_ppm", "1\n[web]"),
        json!({ "op": "save_settings", "fees": "../data/learned-fees.conf" }),
    ] {
        assert_eq!(operator.error_of(&action, Some(PASSWORD))["kind"], "invalid", "{action}");
    }
    let lower = save("rebalancing.budget_day_sat", "900");
    assert_eq!(operator.error_of(&lower, None), Value::Null);
    operator.sees(".budgets", "of 900 sat");
}

fn approve_and_set_a_fee(operator: &mut Operator, harness: &Harness) {
    operator.sees("#todo", "earns up to");
    assert_eq!(harness.lncli(0, &["listpayments"])["payments"], json!([]));
    operator.approve("Move");
    harness.until("the rebalance", || {
        harness.lncli(0, &["listpayments"])["payments"][0]["status"] == "SUCCEEDED"
    });
    operator.sees("#now", "for rebalances");
    // Customers buy the new balance, so the group will have a need to serve.
    pay_through_node_0(harness, 5);
    operator.click("#earners a");
    operator.sees("#channel .charts", "Fee rate, ppm");
    operator.press("Set fee…");
    operator.fill("#fee [name=rate]", "1.200");
    operator.click("#fee .main");
    operator.sees("#fee .result", "it can mean 1200 or 1.2");
    operator.fill("#fee [name=rate]", "1");
    operator.click("#fee .main");
    operator.sees("#confirm", "→ 1 ppm. ⚠ That is a large cut");
    operator.click("#confirm [value=no]");
    operator.browser.wait_until(&operator.page, "!document.querySelector('[aria-busy=true]')");
    operator.fill("#fee [name=rate]", "1.2k");
    operator.click("#fee .main");
    operator.confirm("Charge 1,200 ppm", PASSWORD);
    operator.sees("#channel .buttons", "Release fee");
    assert_eq!(fee_ppm(harness, 1), "1200");
}

fn only_a_stricter_channel_setting_needs_no_password(operator: &mut Operator) {
    for value in ["true", ""] {
        operator.press("Settings…");
        operator.fill("dialog[open] [name=never_source]", value);
        operator.click("#settings [value=save]");
        if value.is_empty() {
            operator.confirm("Never a source: yes → default.", PASSWORD);
        }
        operator.browser.wait_until(&operator.page, "!document.querySelector('#settings').open");
    }
}

fn join_and_see_a_cycle(operator: &mut Operator, harness: &mut Harness) {
    for (node, from, to) in [(1, 0, 2), (2, 1, 0)] {
        let table = |peer, target| format!("[peers.{}]\ntarget = {target}\n", harness.key(peer));
        let settings = format!("{FREE_CYCLES}{}{}", table(from, 0.1), table(to, 0.9));
        harness.start_member(node, &settings);
    }
    harness.form_group(&[1, 2], 6_000);
    operator.visit("group");
    operator.fill("#join textarea", &format!("Welcome! {} See you.", harness.invite(1)));
    operator.click("#join button");
    let alias = harness.lncli(1, &["getinfo"])["alias"].to_string();
    for text in [&alias, harness.key(1), "sat of local balance at ", "At most 900 sat a day"] {
        operator.sees("#sure", text);
    }
    operator.screenshot("lnd-terms");
    operator.click("#sure [value=yes]");
    operator.confirm("Join the group ring.", PASSWORD);
    operator.sees("#group", "3 of 3 members online. Leader of epoch");
    operator.visit("");
    operator.approve("Let group cycles");
    operator.visit("group");
    // The rebalance that was approved before joining filled the same channel.
    operator.sees("#statement .items", "last paid ");
    operator.sees("#election", "Certificate verified");
    operator.sees("#election", "Next election in 0:0");
    operator.sees("#last-cycle", "Settled");
    operator.sees("#plan", "Bids");
    operator.screenshot("lnd-group");
    let data_dir = harness.agents[0].path("data").display().to_string();
    println!("{}", harness.text(0, &["group", "status", "--data-dir", &data_dir]));
}

/// A lower limit would also lower the price that other members pay below a target.
fn a_members_fee_limits_need_the_password(operator: &mut Operator) {
    let channel =
        operator.browser.eval(&operator.page, "document.querySelector('.row').dataset.channel");
    let lower = |key: &str| {
        let changes = json!({ key: "0" });
        json!({ "op": "set_channel_settings", "channel": channel, "changes": changes })
    };
    for action in [
        json!({ "op": "save_settings", "changes": { "caps.fee_max_ppm": "0" } }),
        lower("fee_max_ppm"),
        lower("fee_ratio"),
    ] {
        assert_eq!(operator.error_of(&action, None)["kind"], "needs_password", "{action}");
    }
}

fn rules_skip_the_fee_until_it_is_released(operator: &mut Operator, harness: &Harness) {
    harness.agents[0].write("data/flat.conf", "[default]\nstrategy = static\nfee_ppm = 77\n");
    operator.visit("fees");
    operator.click("#rules [value='flat.conf']");
    operator.sees("#rules .preview", "1 of 2 channels would change now");
    operator.click("#rules .main");
    operator.confirm("flat.conf", PASSWORD);
    operator.visit("settings");
    operator.click("#limits [value=act]");
    operator.click("#limits .main");
    operator.confirm("Mode: suggest → act.", PASSWORD);
    // The operator's pause holds fees too.
    operator.sees("#mode", "Act mode, paused");
    operator.visit("");
    operator.click("#todo [aria-label^=Resume]");
    harness.until("the rule's fee", || fee_ppm(harness, 2) == "77");
    operator.visit("fees");
    operator.sees("#fees", "10 → 77 ppm");
    operator.browser.screenshot(&operator.page, "lnd-fees");
    assert_eq!(fee_ppm(harness, 1), "1200");
    operator.click("#held .items button");
    operator.confirm("again", PASSWORD);
    operator.sees("#held", "None.");
    harness.until("the released fee", || fee_ppm(harness, 1) == "77");
    operator.fill("#bounds [name=max]", "3k");
    operator.click("#bounds .main");
    operator.confirm("5,000 → 3,000 ppm", PASSWORD);
    let rules = || harness.agents[0].read("data/learned-fees.conf");
    harness.until("the limit", || rules().contains("max_fee_ppm = 3000\n"));
    operator.click("#rules [value=market_rates]");
    operator.sees("#rules .preview", "0 of 2 channels would change now, and 2 later");
    assert!(rules().contains("learning_start = my_rates\n"));
    operator.click("#rules .main");
    operator.confirm("from market rates", PASSWORD);
    harness.until("the start", || rules().contains("learning_start = market_rates\n"));
    assert!(rules().contains("max_fee_ppm = 3000\n"));
}

/// Creates a group, and returns an invitation to it.
fn create_a_group_and_invite(operator: &mut Operator) -> String {
    operator.fill("#create [name=group]", "friends");
    operator.click("#create button");
    operator.sees("#sure", "or a force close");
    operator.click("#sure [value=yes]");
    operator.confirm("Create the group friends.", PASSWORD);
    operator.sees("#group", "1 of 1 member online");
    operator.click("#invite");
    operator.sees("#sure", "Create an invitation?");
    operator.click("#sure [value=yes]");
    operator.confirm("Create an invitation.", PASSWORD);
    let field = "document.querySelector('#invitation textarea').value";
    operator.browser.wait_until(&operator.page, &format!("{field}.startsWith('debal1')"));
    let invitation = operator.browser.eval(&operator.page, field);
    operator.click("#invitation button");
    invitation.as_str().unwrap().to_owned()
}

fn two_voters_remove_a_guest(operator: &mut Operator, harness: &Harness, invitation: &str) {
    for member in [2, 1] {
        harness.text(member, "group leave --yes");
    }
    let joined = harness.run(1, &["group", "join", "--yes", invitation]);
    println!("{}", String::from_utf8_lossy(&joined.stderr));
    assert!(joined.status.success());
    harness.text(2, &["group", "join", "--yes", &harness.invite(1)]);
    operator.visit("");
    operator.click("[data-id=third-voter] .main");
    operator.sees("#group .advice", "The group needs a third voter");
    operator.screenshot("lnd-voters");
    assert!(harness.text(1, "group status").contains("needs a third voter"));
    harness.text(1, "decline third-voter");
    assert!(!harness.status(1)["todo"].to_string().contains("third-voter"));

    // The other voter has no button, because one vote could not remove it.
    operator.click("#group [aria-label^=Remove]");
    operator.sees("#sure", harness.key(2));
    operator.click("#sure [value=yes]");
    operator.confirm("Vote to remove", PASSWORD);
    operator.sees("#group .roster", "removal: 1 of 2 votes");
    harness.text(1, &["group", "remove", harness.key(2)]);
    operator.sees("#group", "of 2 members online");
}

fn add_two_rings_and_end_one(operator: &mut Operator, harness: &Harness) {
    let partners = [1, 2].map(debal_test_support::node_key);
    operator.visit("settings");
    for (field, partner) in ["group.members", "new-list"].iter().zip(&partners) {
        let list = format!("{}\n{partner}", harness.key(0));
        operator.fill(&format!("#listed [name='{field}']"), &list);
        operator.click("#limits .buttons .main");
        operator.confirm(partner, PASSWORD);
        operator.sees("#listed", "Ring default");
    }
    operator.sees("#listed", "Ring ring-2");

    operator.visit("group");
    operator.sees("#rings .tiles > :last-child", "ring-2");
    operator.click("#rings .tiles > :last-child");
    operator.sees("#rings [aria-pressed=true]", "ring-2");
    operator.click("#ring-end");
    operator.confirm("End the ring ring-2", PASSWORD);
    operator.sees("#said", "Ended the ring ring-2.");

    let saved = harness.agents[0].read("data/debal.toml");
    assert_eq!(partners.map(|partner| saved.contains(&partner)), [true, false], "{saved}");
}

fn notifications_need_no_restart(operator: &mut Operator) {
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    operator.visit("settings");
    operator
        .fill("#notifications [name=url]", &format!("http://{}/t", receiver.local_addr().unwrap()));
    for (button, what, result) in [("save", "Send", "Sent by ntfy."), ("remove", "Stop", "None")] {
        operator.click(&format!("#notifications [value={button}]"));
        operator.confirm(what, PASSWORD);
        operator.sees("#messages", result);
    }
}

#[needs(lnd, chromium)]
#[test]
fn an_app_store_node_gets_from_an_empty_volume_to_a_group_in_the_browser() {
    let mut harness = used_ring();
    let listen = free_address();
    let proxy = Proxy::to(listen.port());
    std::fs::create_dir(harness.agents[0].path("data")).unwrap();
    harness.stop_node(0);
    start_app(&mut harness, listen);

    let mut browser = Browser::start().expect("Chromium starts");
    let page = browser.open(&format!("http://umbrel.localhost:{}/", proxy.port), 1_280, false);
    let mut operator = Operator { browser, page };
    operator.fill("#word", PASSWORD);
    operator.click("#password button");
    operator.sees("#alerts", "tls.cert");
    operator.browser.screenshot(&operator.page, "lnd-down");
    let lnd = harness.lnd_dir(0);
    std::os::unix::fs::symlink(lnd, harness.agents[0].path("lnd")).unwrap();
    harness.start_node(0);
    operator.browser.wait_until(&operator.page, "document.querySelectorAll('.row').length === 2");

    first_visit(&mut operator, &harness);
    only_a_restriction_needs_no_password(&mut operator);
    approve_and_set_a_fee(&mut operator, &harness);
    only_a_stricter_channel_setting_needs_no_password(&mut operator);
    join_and_see_a_cycle(&mut operator, &mut harness);
    a_members_fee_limits_need_the_password(&mut operator);

    operator.click("#pause");
    operator.sees("#mode", "Suggest mode, paused");
    harness.kill(0);
    operator.sees("#live", "Connection lost");
    start_app(&mut harness, listen);
    operator.sees("#live", "Live");
    operator.sees("#mode", "Suggest mode, paused");
    rules_skip_the_fee_until_it_is_released(&mut operator, &harness);
    notifications_need_no_restart(&mut operator);

    operator.visit("group");
    operator.click("#group-leave");
    operator.confirm("Leave the group ", PASSWORD);
    operator.sees("#alone", "This node is in no group");
    let invitation = create_a_group_and_invite(&mut operator);
    two_voters_remove_a_guest(&mut operator, &harness, &invitation);
    add_two_rings_and_end_one(&mut operator, &harness);
    let macaroon = harness.agents[0].path("data/debal.macaroon").display().to_string();
    let baked = harness.lncli(0, &["printmacaroon", "--macaroon_file", &macaroon]).to_string();
    assert!(baked.contains("SendToRouteV2") && !baked.contains("onchain"), "{baked}");
    let log = harness.log(0);
    assert!(log.contains("rebalancing.mode was set to act") && !log.contains(PASSWORD));
    assert!(log.contains("never_source of channel") && log.contains("an invitation was issued"));
}
