//! Channels close, reopen and go offline between two passes, and every view follows the node.

use super::ScriptedLnd;
use crate::common::{Agent, now_s};
use crate::node::todo::chrome::Browser;
use debal::daemon::ChannelId;
use debal_test_support::{needs, seed};
use debal_tests::lnd_fake::{Fake, OpenChannel, chan_id};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

const STEPS: u64 = 10;

/// An agent that polls at the default interval, and proposes to refill the second channel.
async fn start() -> (ScriptedLnd, Agent) {
    let lnd = ScriptedLnd::start().await;
    let settings = "[fees]\nmargin = 0.1\n[caps]\nfee_max_ppm = 5000\n[web]\n\
                    listen = '127.0.0.1:0'\n[rebalancing]\nmode = 'suggest'\n";
    let mut agent = lnd.configure_agent(settings);
    agent.start();
    agent.until("approvals", |list| list["approvals"][0].is_object());
    (lnd, agent)
}

/// Each channel's id, state and balances, as the node lists them.
fn listed(lnd: &Fake) -> Value {
    let row = |OpenChannel { channel, .. }: &OpenChannel| {
        let id = ChannelId(channel.chan_id).to_string();
        json!([id, channel.active, channel.local_balance * 1_000, channel.remote_balance * 1_000])
    };
    lnd.with(|node| node.channels.iter().map(row).collect())
}

fn shown(status: &Value) -> Value {
    let row = |channel: &Value| {
        json!([
            channel["channel"],
            channel["peer_up"],
            channel["local_msat"],
            channel["remote_msat"]
        ])
    };
    status["channels"].as_array().unwrap().iter().map(row).collect()
}

/// Closes, reopens or toggles one peer's channel. `closed` holds the channels that are not open.
fn change(lnd: &Fake, closed: &mut Vec<OpenChannel>, step: u64, rng: &mut SmallRng) {
    lnd.with(|node| {
        let index = rng.random_range(0..node.channels.len() + closed.len());
        if index >= node.channels.len() {
            let mut reopened = closed.remove(index - node.channels.len());
            reopened.channel.chan_id = chan_id(10 + step);
            reopened.channel.channel_point = format!("{:064x}:0", 1_000 + step);
            reopened.channel.active = true;
            node.channels.push(reopened);
        } else if rng.random() {
            closed.push(node.channels.remove(index));
        } else {
            node.channels[index].channel.active ^= true;
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_view_follows_closes_reopenings_and_outages_between_passes() {
    let (lnd, agent) = start().await;
    let mut rng = SmallRng::seed_from_u64(seed());
    let mut closed = Vec::new();

    for step in 0..STEPS {
        change(&lnd, &mut closed, step, &mut rng);
        let channels = listed(&lnd);
        let status = agent.until("status", |status| shown(status) == channels);
        let channels = channels.as_array().unwrap();
        let online: Vec<&Value> = channels.iter().filter(|row| row[1] == true).collect();

        let online_msat: u64 = online.iter().map(|row| row[2].as_u64().unwrap()).sum();
        assert!(status["can_send_msat"].as_u64().unwrap() <= online_msat, "{status}");
        for request in status["requests"].as_array().unwrap() {
            let is_open = channels.iter().any(|row| row[0] == request["channel"]);
            assert!(is_open || request["channel"].is_null(), "{request}");
        }
        for proposal in agent.json("approvals")["approvals"].as_array().unwrap() {
            let is_online = |end: &str| online.iter().any(|row| row[0] == proposal[end]);
            assert!(is_online("from") && is_online("to"), "{proposal}");
        }
        for offline in channels.iter().filter(|row| row[1] == false) {
            assert_eq!(agent.json(&["why", offline[0].as_str().unwrap()])["send_msat"], 0);
        }
    }
}

#[needs(chromium)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_page_shows_a_fee_an_outage_and_a_close() {
    let (lnd, agent) = start().await;
    let proposal = agent.json("approvals")["approvals"][0]["id"].take();
    let mut browser = Browser::start().expect("Chromium starts");
    let page = browser.open(agent.text("web-link").trim(), 1_280, false);
    browser.shows(&page, "#now", "4,200 sat");

    lnd.with(|node| {
        let mut sale = node.forwards[0];
        (sale.timestamp, sale.timestamp_ns) = (now_s(), now_s() * 1_000_000_000);
        node.forwards.push(sale);
        node.channels[0].channel.local_balance += 1;
    });
    browser.shows(&page, "#now", "4,800 sat");

    browser.visit(&page, "channels");
    lnd.with(|node| node.channels[0].channel.active = false);
    browser.shows(&page, "#totals", "1 channel offline");

    browser.click(&page, &format!("[data-channel='{}'] .name", ChannelId(chan_id(2))));
    lnd.with(|node| node.channels.pop());
    browser.shows(&page, "#channel h1", "closed");
    browser.shows(&page, "#channel h1", "alias-peer2");
    agent.until("events", |rows| rows.to_string().contains("with alias-peer2 has closed"));
    assert!(agent.refusal(&["approve", proposal.as_str().unwrap()]).contains("not awaiting"));
}
