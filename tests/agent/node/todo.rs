//! The to-do list of a running agent, in the page, the terminal and the library.

#[allow(dead_code, reason = "it is shared with the dashboard's own tests")]
#[path = "../../../agent/web/tests/suite/chrome/mod.rs"]
pub(crate) mod chrome;

use crate::common::{Agent, free_address, now_s};
use crate::node::{ScriptedLnd, cln_table};
use debal::Daemon;
use debal::daemon::{Error, Mode, Remedy, TodoItem, TodoKind};
use debal_lightning::node::permission::Task;
use debal_test_support::{needs, wait_for_async};
use debal_tests::lnd_fake::{chan_id, lopsided};
use serde_json::json;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

/// A daemon in suggest mode that proposes a rebalance, and a new fee for each channel.
async fn start(user: &Agent, lnd: &ScriptedLnd) -> Daemon {
    let lightning = &lnd.table;
    user.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 2345\n");
    let settings = "[fees]\nrules = \"rules.conf\"\nmargin = 0.1\n[caps]\nfee_max_ppm = 5000";
    user.write("debal.toml", &format!("{settings}\n[lightning]\n{lightning}\n"));
    let builder = Daemon::builder().config_file(user.path("debal.toml")).mode(Mode::Suggest);
    let builder = builder.data_dir(user.directory()).set("web.listen", free_address());
    let daemon = builder.start().await.unwrap();
    daemon.request_rebalance().await.unwrap();
    daemon
}

async fn first(daemon: &Daemon, kind: TodoKind) -> Option<TodoItem> {
    daemon.todo().await.into_iter().find(|item| item.kind == kind)
}

#[needs(chromium)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_terminal_and_library_give_the_same_list() {
    let user = Agent::new();
    let lnd = ScriptedLnd::start().await;
    let daemon = start(&user, &lnd).await;
    daemon.pause().unwrap();
    daemon.request_rebalance().await.unwrap();
    let items = daemon.todo().await;
    for kind in [TodoKind::Paused, TodoKind::Rebalance, TodoKind::FeeChange] {
        assert!(items.iter().any(|item| item.kind == kind), "{items:?}");
    }
    let titles: Vec<&str> = items.iter().map(|item| item.title.as_str()).collect();

    let listed: Vec<TodoItem> = serde_json::from_value(user.json("status")["todo"].take()).unwrap();
    let action = |item: &TodoItem| (item.id.clone(), item.peer.clone(), item.remedy.clone());
    assert!(listed.iter().map(action).eq(items.iter().map(action)), "{listed:?}");
    let text = user.text("status -v");
    let lines = text.lines().filter_map(|line| line.strip_prefix("- ").or(line.strip_prefix("! ")));
    assert_eq!(lines.collect::<Vec<_>>(), titles);

    let mut browser = chrome::Browser::start().expect("Chromium starts");
    let page = browser.open(user.text("web-link").trim(), 1_280, false);
    browser.shows(&page, "#todo", "Resume");
    let shown = "[...document.querySelectorAll('#alerts b, #todo b')].map(b => b.textContent)";
    assert_eq!(browser.eval(&page, shown), json!(titles));
    browser.click(&page, "#todo .peer");
    browser.shows(&page, "#peer-todo", titles[1]);
    browser.click(&page, "#peer-todo [aria-label^=Decline]");
    browser.shows(&page, "#said", "Declined.");
    assert!(daemon.todo().await.iter().all(|item| item.id != items[1].id));
    assert_eq!(browser.console_errors(&page), Vec::<String>::new());
    daemon.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_runs_a_node_in_suggest_mode() {
    let user = Agent::new();
    let lnd = ScriptedLnd::start().await;
    let daemon = start(&user, &lnd).await;
    let status = daemon.status();
    assert!((4_000_000..4_800_000).contains(&status.can_send_sat.unwrap()), "{status:?}");
    let change = first(&daemon, TodoKind::FeeChange).await.unwrap();
    assert!(matches!(change.remedy, Remedy::ApproveFee { new_ppm: 2_345, .. }), "{change:?}");
    daemon.decline(&change.id).unwrap();
    assert!(matches!(daemon.approve(&change.id), Err(Error::InvalidInput(_))));

    let rebalance = first(&daemon, TodoKind::Rebalance).await.unwrap();
    let Remedy::ApproveRebalance { max_cost_msat, .. } = rebalance.remedy else { panic!() };
    assert!(rebalance.detail.starts_with("Costs from "), "{rebalance:?}");
    assert_eq!(rebalance.peer.unwrap().channel.0, chan_id(2));
    assert_eq!(daemon.earnings(30).await.unwrap().costs_msat, 0);
    daemon.approve(&rebalance.id).unwrap();
    daemon.request_rebalance().await.unwrap();
    let is_booked = async || daemon.earnings(30).await.unwrap().costs_msat > 0;
    wait_for_async("the rebalance's cost", LIMIT, is_booked).await;
    let earnings = daemon.earnings(30).await.unwrap();
    assert!(earnings.costs_msat.unsigned_abs() <= max_cost_msat);
    assert_eq!(user.json("profit --by node")[0]["net_after_costs_msat"], earnings.net_msat);
    daemon.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_that_holds_a_gain_back_is_listed_with_a_command_that_lifts_it() {
    let lnd = ScriptedLnd::start().await;
    let agent = crate::node::start(&lnd.table, "mode = \"observe\"\nbudget_day_sat = 0");
    let only = |kind: &str| {
        let mut status = agent.until("status", |status| status["todo"][0]["kind"] == kind);
        assert!(status["todo"][1].is_null(), "{status}");
        status["todo"][0].take()
    };
    assert_eq!(only("budget")["remedy"]["key"], "rebalancing.budget_day_sat");
    agent.text("set budget 5k caps.fee_max_ppm 1");
    for kind in ["fee_limit", "mode"] {
        agent.text(only(kind)["command"].as_str().unwrap().trim_start_matches("debal "));
    }
    agent.until("status", |status| status["todo"][0]["kind"] == "rebalance");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_that_sold_only_on_one_day_long_ago_gets_one_small_trial() {
    let mut node = lopsided(now_s());
    for (hour, forward) in (0..).zip(&mut node.forwards) {
        forward.timestamp = now_s() - 88 * 86_400 + hour * 3 * 3_600;
        forward.timestamp_ns = forward.timestamp * 1_000_000_000;
    }
    node.channel(chan_id(2)).channel.local_balance = 55_000;
    let lnd = ScriptedLnd::start_with(node, &Task::ALL).await;
    let agent = crate::node::start(&lnd.table, "mode = \"suggest\"");
    let status = agent.until("status", |status| status["todo"][0]["kind"] == "rebalance");
    let trial = &status["todo"][0];
    assert_eq!(trial["remedy"]["amount_sat"], 100_000);
    assert!(trial["reason"].as_str().unwrap().ends_with("this is a trial"), "{trial}");
    agent.text(&["approve", trial["id"].as_str().unwrap()]);

    // The balance is live, but the reason changes only with the next pass.
    let why = agent.until("why alias-peer2", |why| why["reason"] == "no_demand");
    assert_eq!(why["channel"]["local_msat"], 155_000_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_hold_plugin_is_an_alert_while_the_mode_needs_it() {
    let user = Agent::new();
    let fake = debal_tests::cln_fake::Fake::start(debal_tests::cln_fake::sample());
    let configure = |mode: &str| {
        let node = format!("[lightning]\n{}", cln_table(&fake));
        user.write("debal.toml", &format!("{node}\n[rebalancing]\nmode = \"{mode}\"\n"));
    };
    configure("suggest");
    let daemon = Daemon::builder().config_file(user.path("debal.toml")).start().await.unwrap();
    let alert = async || first(&daemon, TodoKind::NodeSetup).await;
    wait_for_async("the alert", LIMIT, async || alert().await.is_some()).await;
    assert!(alert().await.unwrap().detail.contains("debal-hold-1"));

    configure("observe");
    wait_for_async("its end", LIMIT, async || alert().await.is_none()).await;
    daemon.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_splice_that_leaves_max_htlc_above_the_capacity_is_an_alert_with_its_command() {
    let user = Agent::new();
    let fake = debal_tests::cln_fake::Fake::start(debal_tests::cln_fake::sample());
    user.write("debal.toml", &format!("[lightning]\ncln_rpc = {:?}\n", fake.socket()));
    let daemon = Daemon::builder().config_file(user.path("debal.toml")).start().await.unwrap();
    daemon.request_rebalance().await.unwrap();
    daemon.request_rebalance().await.unwrap();

    fake.with(|node| {
        node.splice(0, "849990x7x0");
        node.channel(0).most_msat = 1_500_000_000;
    });
    let command = "-k setchannel id=849990x7x0 htlcmax=1000000sat`";
    assert!(user.json("doctor").to_string().contains(command));

    daemon.request_rebalance().await.unwrap();
    let alert = async || first(&daemon, TodoKind::NodeSetup).await;
    wait_for_async("the alert", LIMIT, async || alert().await.is_some()).await;
    assert!(alert().await.unwrap().detail.contains(command));
    assert_eq!(fake.count("setchannel"), 0);
    daemon.stop().await;
}
