//! Announced limits in the running agent: following, restoring, and the failures that it counts.

use super::{ScriptedLnd, real};
use crate::common::{Agent, one_line, unix_time};
use debal_lightning::node::permission::Task;
use debal_test_support::{needs, wait_for};
use debal_tests::lnd_fake::proto::routerrpc::{
    FailureDetail, HtlcEvent, HtlcInfo, LinkFailEvent, htlc_event,
};
use debal_tests::lnd_fake::{Fault, chan_id};
use serde_json::Value;

const CEILING_SAT: u64 = 4_950_000;
/// The step below the 50,000 sat that channel 2 can spend.
const STEP_SAT: u64 = 40_000;

fn configured(lightning: &str) -> Agent {
    let mut agent = Agent::new();
    let text = format!(
        "[policy]\nannounce_limits = true\nrole = \"router\"\n[rebalancing]\nmode = \"suggest\"\ninterval_s = 1\n\
         [lightning]\n{lightning}\n"
    );
    agent.write("debal.toml", &text);
    agent.environment = vec![("DEBAL_STATE_DIR", agent.path("state").display().to_string())];
    agent
}

fn todo<'a>(status: &'a Value, id: &str) -> Option<&'a Value> {
    status["todo"].as_array()?.iter().find(|item| item["id"] == id)
}

struct Operator {
    lnd: ScriptedLnd,
    agent: Agent,
}

impl Operator {
    async fn new() -> Self {
        let lnd = ScriptedLnd::start().await;
        Self { agent: configured(&lnd.table), lnd }
    }

    fn limit_sat(&self) -> u64 {
        (self.lnd.with(|node| node.policy(chan_id(2)).max_htlc_msat) + 500) / 1_000
    }

    fn wait_for_limit(&self, sat: u64) {
        wait_for(&format!("a limit of {sat} sat"), self.agent.limit, || self.limit_sat() == sat);
    }

    fn set_balance(&self, sat: i64) {
        self.lnd.with(|node| {
            let channel = &mut node.channel(chan_id(2)).channel;
            channel.remote_balance -= sat - channel.local_balance;
            channel.local_balance = sat;
        });
    }

    fn refuse_above_limit(&self, htlc_id: u64, sat: u64) {
        let msat = sat * 1_000;
        let failure = LinkFailEvent {
            info: Some(HtlcInfo {
                incoming_amt_msat: msat,
                outgoing_amt_msat: msat,
                ..Default::default()
            }),
            failure_detail: FailureDetail::HtlcExceedsMax.into(),
            ..Default::default()
        };
        self.lnd.emit(HtlcEvent {
            incoming_channel_id: chan_id(0),
            outgoing_channel_id: chan_id(2),
            incoming_htlc_id: htlc_id,
            timestamp_ns: unix_time().as_nanos().try_into().unwrap(),
            event_type: htlc_event::EventType::Forward.into(),
            event: Some(htlc_event::Event::LinkFailEvent(failure)),
            ..Default::default()
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_follows_the_balance_and_its_refusals_count_as_failures() {
    let mut operator = Operator::new().await;
    operator.agent.start();
    operator.agent.text("pause");
    operator.wait_for_limit(STEP_SAT);
    operator.set_balance(600_000);
    operator.wait_for_limit(448_000);

    let agent = &operator.agent;
    agent.until("status", |status| status["failed_forwards"]["week"] == 0);
    // The balance could carry this forward, so it does not count as a lack of balance.
    operator.refuse_above_limit(11, 450_000);
    operator.refuse_above_limit(12, 700_000);
    agent.until("status", |status| status["failed_forwards"]["week"] == 1);

    operator.set_balance(56_000);
    operator.refuse_above_limit(0, CEILING_SAT + 1);
    (1..=9).for_each(|htlc_id| operator.refuse_above_limit(htlc_id, 700_000));
    operator.wait_for_limit(5_000);

    let status = agent.until("status", |status| status["failed_forwards"]["week"] == 10);
    assert!(todo(&status, "announce-limits").is_none());
    assert!(agent.text("status").contains("(alias-peer2): 10\n"));
    let why = format!("why {}", chan_id(2));
    agent.until(&why, |why| why["channel"]["limit"]["max_htlc_msat"] == 5_000_003);
    let why = one_line(&agent.text(&why));
    assert!(why.contains("5,000 sat, lowered from your 4,950,000 sat"), "{why}");
    assert!(why.contains("It rounds down"), "{why}");

    agent.text("set policy.announce_limits false");
    operator.wait_for_limit(CEILING_SAT);
    agent.until("status", |status| todo(status, "announce-limits").is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_the_command_and_an_observers_start_each_restore_the_limit() {
    let stop = |agent: &mut Agent| agent.stop();
    let command = |agent: &mut Agent| {
        assert!(agent.refusal("limits --restore").contains("the agent is running"));
        agent.kill();
        agent.text("limits --restore");
    };
    let observe = |agent: &mut Agent| {
        agent.kill();
        agent.start_with(&["rebalancing.mode=observe"]);
    };

    for restore in [stop, command, observe] {
        let mut operator = Operator::new().await;
        // The agent never learns that its update has taken effect.
        operator.lnd.fail("/lnrpc.Lightning/UpdateChannelPolicy", 1, Fault::CutAfter);
        operator.agent.start();
        operator.wait_for_limit(STEP_SAT);

        restore(&mut operator.agent);
        operator.wait_for_limit(CEILING_SAT);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_retries_a_restore_and_names_the_command_if_it_keeps_failing() {
    let stop = async |refusals: u32| {
        let mut operator = Operator::new().await;
        operator.agent.start();
        operator.wait_for_limit(STEP_SAT);

        for nth in 1..=refusals {
            operator.lnd.fail("/lnrpc.Lightning/UpdateChannelPolicy", nth, Fault::Refuse("no"));
        }
        let names_command = operator.agent.text("stop").contains("`debal limits --restore`");
        (names_command, operator.limit_sat())
    };
    assert_eq!(stop(2).await, (false, CEILING_SAT));
    assert_eq!(stop(100).await, (true, STEP_SAT));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payer_rounds_up_and_a_single_sale_keeps_its_channel_open_to_attempts() {
    let mut operator = Operator::new().await;
    let forwards = operator.lnd.with(|node| node.forwards.split_off(1));
    operator.agent.start_with(&["policy.role=payer"]);

    let why = format!("why {}", chan_id(2));
    operator.agent.until(&why, |why| {
        let reason = why["channel"]["limit"]["reason"].as_str().unwrap_or_default();
        reason.contains("the demand for a rebalance") && reason.contains("policy.role")
    });
    assert_eq!(operator.limit_sat(), CEILING_SAT);

    operator.lnd.with(|node| node.forwards.extend(forwards));
    operator.wait_for_limit(80_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tiny_sales_lower_no_limit_and_a_lowered_one_bounds_the_amount_to_send() {
    let mut operator = Operator::new().await;
    operator.lnd.with(|node| {
        node.forwards.truncate(2);
        for sale in &mut node.forwards {
            (sale.amt_in_msat, sale.amt_out_msat) = (1_002_000, 1_000_000);
        }
    });
    operator.agent.start();
    operator.agent.until(&format!("why {}", chan_id(2)), |why| {
        why["channel"]["limit"]["reason"].to_string().contains("the demand for a rebalance")
    });
    assert_eq!(operator.limit_sat(), CEILING_SAT);
    let can_send_msat = operator.agent.json("status")["can_send_msat"].as_u64().unwrap();

    // The same balances, after a week of large sales.
    let mut operator = Operator::new().await;
    operator.agent.start();
    operator.agent.until(&format!("why {}", chan_id(2)), |why| {
        why["channel"]["limit"]["max_htlc_msat"] == 40_000_003
    });
    let status = operator.agent.until("status", |status| status["can_send_msat"] != can_send_msat);
    assert!(status["can_send_msat"].as_u64().unwrap() < can_send_msat);
    assert!(
        status["unusable"].to_string().contains("your announced limit is 40,000 sat"),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_own_limit_that_keeps_refusing_affordable_forwards_is_an_item_that_can_be_declined() {
    let mut operator = Operator::new().await;
    operator.lnd.with(|node| node.policy(chan_id(2)).max_htlc_msat = 80_000_000);
    operator.set_balance(2_000_000);
    operator.agent.start();

    let agent = &operator.agent;
    let id = format!("own-limit-{}", debal_types::ChannelId(chan_id(2)));
    let has_command =
        |status: &Value| todo(status, &id).is_some_and(|item| item["command"].is_string());
    let htlc_ids = std::cell::Cell::new(0);
    let status = agent.until("status", |status| {
        operator.refuse_above_limit(htlc_ids.replace(htlc_ids.get() + 1), 500_000);
        has_command(status)
    });

    let item = todo(&status, &id).unwrap();
    assert_eq!(item["title"], "Your max_htlc of 80,000 sat refuses forwards");
    assert!(item["command"].as_str().unwrap().contains("--max_htlc_msat 4950000000"));
    assert!(todo(&status, "unrecorded-limits").is_none());
    assert_eq!(status["failed_forwards"]["week"], 0);

    agent.text(&format!("decline {id}"));
    agent.until("status", |status| todo(status, &id).is_none());
    assert_eq!(operator.limit_sat(), 80_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_lost_data_directory_a_to_do_item_offers_the_command() {
    let mut operator = Operator::new().await;
    operator.lnd.with(|node| node.policy(chan_id(2)).max_htlc_msat = STEP_SAT * 1_000 + 3);
    operator.lnd.with(|node| node.policy(chan_id(0)).max_htlc_msat = 10_000_000);
    operator.set_balance(2_000_000);
    operator.agent.start_with(&["policy.announce_limits=false"]);

    let status =
        operator.agent.until("status", |status| todo(status, "unrecorded-limits").is_some());
    let item = todo(&status, "unrecorded-limits").unwrap();
    assert_eq!(item["priority"], "normal");
    assert!(operator.agent.text("limits").contains("An agent has lowered"));

    let command = item["command"].as_str().unwrap();
    operator.agent.text(command.strip_prefix("debal ").unwrap());
    assert_eq!(operator.limit_sat(), CEILING_SAT);
    let own_limit_msat = operator.lnd.with(|node| node.policy(chan_id(0)).max_htlc_msat);
    assert_eq!(own_limit_msat, 10_000_000);
    operator.agent.until("status", |status| todo(status, "unrecorded-limits").is_none());
}

#[needs(lnd)]
#[test]
fn on_a_real_node_only_the_limit_changes() {
    let lab = real::ring();
    let policy = "updatechanpolicy --base_fee_msat=7 --fee_rate_ppm=2001 --time_lock_delta=41 \
                  --inbound_base_fee_msat=-3 --inbound_fee_rate_ppm=-70 --max_htlc_msat=777000000";
    lab.try_cli(0, &policy.split_whitespace().collect::<Vec<_>>()).unwrap();
    let key = lab.try_cli(0, &["getinfo"]).unwrap()["identity_pubkey"].clone();
    let policies = || -> Vec<Value> {
        let node = ["getnodeinfo", "--include_channels", key.as_str().unwrap()];
        let own = |edge: &Value| {
            let side = if edge["node1_pub"] == key { "node1_policy" } else { "node2_policy" };
            let mut policy = edge[side].clone();
            policy["last_update"].take();
            policy
        };
        lab.try_cli(0, &node).unwrap()["channels"].as_array().unwrap().iter().map(own).collect()
    };
    let before = policies();

    let lnd_dir = tempfile::tempdir().unwrap();
    let mut agent =
        configured(&real::restricted_table(&lab, lnd_dir.path(), &[Task::Observe, Task::Fees]));
    // Without sales, only a channel that is rebalanced anyway has its limit lowered.
    agent.start_with(&["rebalancing.policy=thresholds"]);
    agent.until("limits", |limits| !limits["lowered"][0].is_null());
    let mut lowered = policies();
    assert_ne!(lowered, before);
    lowered.iter_mut().for_each(|policy| policy["max_htlc_msat"] = "777000000".into());
    assert_eq!(lowered, before);

    agent.stop();
    assert_eq!(policies(), before);
}
