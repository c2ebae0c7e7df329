//! Goes through every action of the dashboard in a browser.
//!
//! Each action gets a wrong value in every field. It is then double-clicked twice: first its
//! request fails, and then its answer is lost. The agent polls at its default interval, so no pass
//! that is merely due can bring a view up to date.

mod cases;
mod findings;
mod group;
mod operator;

use super::{ScriptedLnd, cln_table};
use crate::common::Agent;
use debal::daemon::ChannelId;
use debal_test_support::{needs, wait_for};
use debal_tests::cln_fake;
use debal_tests::lnd_fake::OpenChannel;
use operator::{Case, Operator, PASSWORD};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

/// A channel as the node has it.
struct Row {
    id: String,
    local_sat: u64,
    fee_ppm: i64,
}

fn rows_of_lnd(lnd: &ScriptedLnd) -> Vec<Row> {
    let row = |OpenChannel { channel, ours, .. }: &OpenChannel| Row {
        id: ChannelId(channel.chan_id).to_string(),
        local_sat: channel.local_balance.unsigned_abs(),
        fee_ppm: ours.unwrap().fee_rate_milli_msat,
    };
    lnd.with(|node| node.channels.iter().map(row).collect())
}

fn rows_of_cln(cln: &cln_fake::Fake) -> Vec<Row> {
    let row = |channel: &cln_fake::OpenChannel| Row {
        id: channel.scid.clone(),
        local_sat: channel.to_us_msat / 1_000,
        fee_ppm: channel.ppm.try_into().unwrap(),
    };
    cln.with(|node| node.channels.iter().map(row).collect())
}

/// Starts an agent with `web.admin`. `rules.conf` beside it sets every channel to 2,345 ppm.
fn start_agent(lightning: &str, rebalancing: &str) -> Agent {
    let mut agent = Agent::new();
    let config = format!(
        "[fees]\nmargin = 0.1\n[caps]\nfee_max_ppm = 5000\n[rebalancing]\n{rebalancing}\n\
         [web]\nlisten = '127.0.0.1:0'\nadmin = true\npassword = '{PASSWORD}'\n\
         [lightning]\n{lightning}\n"
    );
    agent.write("debal.toml", &config);
    agent.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 2345\n");
    agent.start();
    agent.until("status", |status| status["channels"][0]["fee_ppm"].is_i64());
    agent
}

/// Waits until the page, the status and the metrics have the node's balances and fees.
fn assert_views_equal(operator: &mut Operator, agent: &Agent, node: &dyn Fn() -> Vec<Row>) {
    let mut has_row = |row: &Row, status: &Value| {
        let Row { id, local_sat, fee_ppm } = row;
        let in_page = operator.eval(&format!(
            "[...document.querySelectorAll('[data-channel=\"{id}\"] :is(.line, .rates) > :first-child')]\
             .map(cell => parseInt(cell.textContent.replaceAll(',', '')))"
        ));
        let channels = status["channels"].as_array().unwrap();
        let in_status = channels.iter().find(|channel| channel["channel"] == *id).unwrap();
        let in_metrics = agent.metric(&format!("debal_channel_local_msat{{scid=\"{id}\"}}"));

        in_page == json!([local_sat, fee_ppm])
            && in_status["fee_ppm"] == *fee_ppm
            && in_status["local_msat"] == local_sat * 1_000
            && in_metrics == Some(local_sat * 1_000)
    };
    wait_for("the views to equal the node", agent.limit, || {
        let status = agent.status();
        node().iter().all(|row| has_row(row, &status))
    });
}

/// Starts a server that accepts every notification, and returns its address.
fn start_webhook() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut request = BufReader::new(&stream);
            let head = (&mut request).lines().map_while(Result::ok);
            let _ = head.take_while(|line| !line.is_empty()).count();
            let _ = (&stream).write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
            let _ = request.read_to_end(&mut Vec::new());
        }
    });
    url
}

fn go_through(cases: &[Case], agent: &Agent, node: &dyn Fn() -> Vec<Row>) {
    let mut operator = Operator::open(agent.text("web-link").trim());
    for case in cases {
        operator.reach(case);
        operator.try_wrong_values(case);
        operator.fail_request(case);
        assert_views_equal(&mut operator, agent, node);
        operator.lose_answer(case);
        assert_views_equal(&mut operator, agent, node);
    }
    operator.assert_no_exception();
}

#[needs(chromium)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_action_on_lnd_runs_once_and_leaves_true_views() {
    let lnd = ScriptedLnd::start().await;
    let agent = start_agent(&lnd.table, "");

    go_through(&cases::of_a_node(&start_webhook()), &agent, &|| rows_of_lnd(&lnd));
    assert_eq!(lnd.payments(), 1);
}

#[needs(chromium)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fee_actions_on_core_lightning_run_once_and_leave_true_views() {
    let mut node = cln_fake::sample();
    node.channels.iter_mut().for_each(|channel| channel.htlcs.clear());
    let cln = cln_fake::Fake::start(node);
    let agent = start_agent(&cln_table(&cln), "");

    go_through(&cases::of_fees(), &agent, &|| rows_of_cln(&cln));
}

#[needs(chromium)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_action_of_the_page_has_a_case() {
    let mut operator = group::go_through().await;

    let cases = cases::of_a_node("").into_iter().chain(group::cases());
    let tested: BTreeSet<&str> = cases.map(|case| case.action).collect();
    let defined = operator.eval("import('./actions.js').then(page => [...page.NAMES].sort())");
    assert_eq!(defined, json!(tested));
}
