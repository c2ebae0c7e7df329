//! Commands beside an agent, in the situations that the soak test cannot draw.

use super::scripted::{ScriptedLnd, write_credentials};
use super::wait_for_polls;
use crate::common::{Agent, now_s, one_line};
use debal_lightning::node::permission::Task;
use debal_test_support::wait_for;
use debal_tests::cln_fake;
use debal_tests::lnd_fake::proto::lnrpc;
use debal_tests::lnd_fake::{Fault, chan_id, lopsided};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::process::Stdio;

const UPDATE: &str = "/lnrpc.Lightning/UpdateChannelPolicy";
const SETTINGS: &str = "[caps]\nfee_max_ppm = 5000\n[rebalancing]\ninterval_s = 1\n";
/// "DEBAL rebates", as the description of an invoice.
const REBATE_INVOICE: &str = "lnbcrt30u1pqqqqqqdq4g3z5ys2vypex2cnpw3jhxqqqq";

fn write_rules(agent: &Agent, name: &str, fee_ppm: u32) {
    agent.write(name, &format!("[default]\nstrategy = static\nfee_ppm = {fee_ppm}\n"));
}

fn started(lnd: &ScriptedLnd, settings: &str) -> Agent {
    let mut agent = lnd.configure_agent(&format!("{SETTINGS}{settings}"));
    write_rules(&agent, "agent.conf", 900);
    write_rules(&agent, "job.conf", 111);
    agent.start();
    wait_for_polls(&agent, 1);
    agent
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_observer_uses_the_commands_macaroon_for_one_request() {
    let lnd = ScriptedLnd::start_with(lopsided(now_s()), &[Task::Observe]).await;
    let agent = started(&lnd, "");
    let own = tempfile::tempdir().unwrap();
    write_credentials(&lnd, own.path(), &Task::ALL);
    let options = format!("--grpc {} --lnddir {}", lnd.grpc(), own.path().display());

    agent.text(&format!("charge-lnd -c job.conf {options}"));
    assert_eq!(lnd.fee_ppm(0), 111);
    assert!(!agent.path("debal-fees.db").exists(), "the agent has recorded the change");
    agent.text(&format!("rebalance --to alias-peer2 --amount 100k {options}"));
    assert_eq!(lnd.payments(), 1);

    agent.refusal("fees apply -c agent.conf");
    assert_eq!(lnd.fee_ppm(0), 111, "the agent has kept no permission");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctrl_c_stops_the_agents_payment_and_no_later_one() {
    let lnd = ScriptedLnd::start().await;
    let agent = started(&lnd, "");
    lnd.fail("/routerrpc.Router/SendToRouteV2", 1, Fault::Hang);
    let before_sat = lnd.local_sat(2);

    let mut command = agent.command();
    command.args(["rebalance", "--to", "alias-peer2", "--amount", "100k"]);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_for("the payment", agent.limit, || lnd.payments() > 0);
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    assert!(String::from_utf8(output.stdout).unwrap().contains("moved 0 of 100,000 sat"));
    assert_eq!(lnd.local_sat(2), before_sat);

    agent.text("rebalance --to alias-peer2 --amount 100k");
    assert_eq!(lnd.local_sat(2), before_sat + 100_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_operator_can_halt_a_run_of_fee_changes_that_has_begun() {
    let of_agent = "set fees.rules agent.conf";
    for (begin, halt) in [
        ("fees apply -c job.conf", "pause"),
        (of_agent, "pause"),
        (of_agent, "set mode observe"),
        (of_agent, "set --unset fees.rules"),
    ] {
        let lnd = ScriptedLnd::start().await;
        let agent = started(&lnd, "mode = 'act'\nbudget_day_sat = 0");
        lnd.fail(UPDATE, 1, Fault::Held);
        let mut child =
            agent.command().args(begin.split(' ')).stdout(Stdio::null()).spawn().unwrap();
        wait_for("the first update", agent.limit, || lnd.gate().held_method());

        agent.text(halt);
        if halt != "pause" {
            agent.until("events --kind settings_reloaded", |rows| !rows[1].is_null());
        }
        lnd.gate().release(None);
        child.wait().unwrap();
        wait_for_polls(&agent, 2);
        assert_eq!(lnd.count(UPDATE), 1, "{begin}, and then {halt}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fee_daemon_works_again_once_the_agent_has_no_rules() {
    let lnd = ScriptedLnd::start().await;
    let agent = started(&lnd, "mode = 'suggest'\n[fees]\nrules = 'agent.conf'");
    let mut command = agent.command();
    command.args("fees daemon --watch -c job.conf --history own.db".split(' '));
    command.args(["--grpc", &lnd.grpc(), "--lnddir"]).arg(lnd.directory.path());
    let mut daemon = Agent::new();
    daemon.spawn(command);

    let hand_over = format!("debal set fees.rules {}", agent.path("job.conf").display());
    wait_for("the refusal", agent.limit, || daemon.log().contains(&hand_over));
    assert_eq!(lnd.count(UPDATE), 0);

    agent.text("set --unset fees.rules");
    daemon.signal(Signal::HUP);
    wait_for("the job's rate", agent.limit, || lnd.fee_ppm(0) == 111);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_agent_warns_of_a_program_that_keeps_changing_its_fees() {
    let lnd = ScriptedLnd::start().await;
    let agent = started(&lnd, "mode = 'act'\nbudget_day_sat = 0\n[fees]\nrules = 'agent.conf'");
    wait_for("the agent's rate", agent.limit, || lnd.fee_ppm(0) == 900);
    let is_warned = || agent.status()["warnings"].to_string().contains("keep being changed");

    for fee_ppm in [1, 2, 3] {
        assert!(!is_warned());
        lnd.with(|node| node.policy(chan_id(0)).fee_rate_milli_msat = fee_ppm);
        wait_for_polls(&agent, 3);
    }
    assert!(is_warned());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_paid_beside_an_agent_that_knows_no_jobs() {
    let lnd = ScriptedLnd::start().await;
    let agent = lnd.configure_agent(SETTINGS);
    let socket = UnixListener::bind(agent.path("control.sock")).unwrap();
    std::thread::spawn(move || {
        let refusal = json!({ "id": 1, "error": { "kind": "bad_request", "message": "unknown" } });
        for mut stream in socket.incoming().flatten() {
            let _ = BufReader::new(&stream).read_line(&mut String::new());
            let _ = writeln!(stream, "{refusal}");
        }
    });

    assert!(one_line(&agent.refusal("rebalance --to-half")).contains("restart it"));
    assert_eq!(lnd.payments(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn profit_without_the_agent_refuses_for_a_member_of_any_age() {
    let lnd = ScriptedLnd::start().await;
    lnd.lists(|lists| {
        for number in 0..=250 {
            let hops = vec![lnrpc::Hop { chan_id: chan_id(0), ..Default::default() }];
            let route = lnrpc::Route { hops, ..Default::default() };
            lists.add_payment([number; 32], now_s().cast_signed() - 9_000, route);
        }
        REBATE_INVOICE.clone_into(&mut lists.payments[0].payment_request);
    });

    // The rebate is on the second page.
    let cln = cln_fake::Fake::start(cln_fake::sample());
    cln.intercept(|method, params| {
        let start = params["start"].as_u64().filter(|_| method == "listsendpays")?;
        let invoice = if start == 1 { "lnbcrt1" } else { REBATE_INVOICE };
        Some(json!({ "payments": [{ "created_index": start, "bolt11": invoice }] }))
    });

    let of_lnd = format!("--grpc {} --lnddir {}", lnd.grpc(), lnd.directory.path().display());
    for options in [of_lnd, format!("--cln-rpc {}", cln.socket().display())] {
        let shell = Agent::new();
        for _ in 0..2 {
            let refusal = one_line(&shell.refusal(&format!("profit {options}")));
            assert!(refusal.contains("has been in a group"), "{refusal}");
        }
    }
}
