//! Tests of how each tool's settings are imported.

use crate::import::{commands, config, imported};
use serde_json::{Value, json};

fn only(text: &str) -> String {
    let result = imported(&[text]);
    let [command] = commands(&result)[..] else { panic!("{result}") };
    command.trim_start_matches("debal rebalance ").replace(" --lnddir ~/.lnd", "")
}

#[test]
fn regolancer_stops_where_it_stopped_and_the_agent_knows_its_exclusions() {
    assert_eq!(
        only("regolancer --to 800001x1x0 --pfrom 40 --pto 40 --amount 300000 -F 300"),
        "--amount 300000 --max-ppm 300 --floor 0.60 --ceiling 0.40 --to 800001x1x0"
    );
    let line = "0 * * * * regolancer -c node.invalid:10009 --exclude-from 800003x1x0 -a 9 -F 300";
    let config = config(&imported(&[line]));
    assert_eq!(config["channels"]["800003x1x0"]["never_source"].as_bool(), Some(true));
    assert_eq!(config["rebalancing"]["mode"].as_str(), Some("suggest"));
}

#[test]
fn a_channel_that_is_computed_at_run_time_never_becomes_all_channels() {
    let script = "for sink in $(cat sinks.txt); do regolancer --to \"$sink\" -a 9 -F 1500; done";
    assert!(only(script).ends_with("--to CHANNEL REVIEW_FIRST"), "{}", only(script));
    for text in ["regolancer -f nowhere.toml -F 9", "[ -f go ] && regolancer -a 9 -F 9"] {
        assert!(only(text).ends_with("REVIEW_FIRST"), "{text}");
    }
}

#[test]
fn each_command_keeps_its_own_node_and_network() {
    let testnet = imported(&["network = \"testnet\"\namount = 100000\nfee_limit_ppm = 100\n"]);
    assert!(commands(&testnet)[0].contains("--network testnet"), "{testnet}");
    assert_eq!(config(&testnet)["lightning"]["network"].as_str(), Some("testnet"));
    let two =
        imported(&["regolancer -c a.invalid:1 -a 9 -F 9\nregolancer -c b.invalid:1 -a 9 -F 9"]);
    assert!(commands(&two)[1].ends_with("--grpc b.invalid:1"), "{two}");
}

#[test]
fn rebalance_lnd_keeps_its_profit_rule_and_its_balances() {
    assert_eq!(
        only("rebalance.py -t 800002x1x0 -a 200000 --fee-ppm-limit 900"),
        "--amount 200000 --max-ppm 900 --fee-ratio 1 --floor 1000000 --lost-profit --to 800002x1x0"
    );
    assert!(only("rebalance.py -t 800002x1x0 --min-local 500000").contains("--ceiling 500000"));
}

#[test]
fn a_call_through_eval_keeps_its_fee_limit() {
    let call = "rebalance.py -t 800002x1x0 -a 200000 --fee-ppm-limit";
    assert_eq!(only(&format!("P=300; A='{call} $P'; eval $A")), only(&format!("{call} 300")));
}

#[test]
fn every_call_of_nested_loops_becomes_a_command() {
    let ids = |block: u32| (1..=24).map(|at| format!("{block}x{at}x0 ")).collect::<String>();
    let from = ids(800_000);
    let to = ids(810_000);
    let call = "rebalance.py -f $a -t $b -a 70000 --fee-ppm-limit 90 --reckless";
    let script = format!("for a in {from}; do for b in {to}; do {call}; done; done");
    assert_eq!(commands(&imported(&[&script])).len(), 576);
}

#[test]
fn sling_options_and_exceptions_apply_to_the_jobs_of_other_files() {
    let job = "lightning-cli sling-job -k scid=800001x1x0 direction=pull maxppm=50 outppm=0";
    let result = imported(&[job, "sling-depleteuptopercent=0.7\nsling-maxhops=4\n"]);
    assert!(commands(&result)[0].contains("--floor 0.70 --max-hops 5 --max-source-rate 0"));
    let open = imported(&[job, "cln sling-except-peer add $PEER"]);
    assert!(commands(&open)[0].contains("REVIEW_FIRST"), "{open}");
}

fn lndg_channel(index: u64, auto_rebalance: bool, out_target: u64) -> Value {
    json!({
        "chan_id": ((800_000 + index) << 40 | 1 << 16).to_string(), "is_open": true,
        "auto_rebalance": auto_rebalance, "ar_in_target": 60, "ar_out_target": out_target,
        "ar_max_cost": 50, "local_fee_rate": 900,
    })
}

#[test]
fn lndg_files_are_read_together_and_protected_channels_never_pay() {
    let channels =
        [lndg_channel(1, true, 75), lndg_channel(2, false, 100), lndg_channel(3, false, 75)];
    let channels = json!({"results": channels}).to_string();
    let settings = json!({"results": [{"key": "AR-MaxFeeRate", "value": "150"}]}).to_string();
    let avoid = json!([{"model": "gui.avoidnodes", "pk": "02".repeat(33), "fields": {}}]);
    let result = imported(&[&settings, &channels, &avoid.to_string()]);
    assert_eq!(
        commands(&result),
        ["debal rebalance --until 0.40 --max-ppm 150 --fee-ratio 0.5 --floor 0.75 --ceiling 0.40 \
         --from 800003x1x0 --not-from 800002x1x0 --to 800001x1x0 --lnddir ~/.lnd"]
    );
    let config = config(&result);
    assert_eq!(config["caps"]["fee_max_ppm"].as_integer(), Some(150));
    assert_eq!(config["channels"]["800002x1x0"]["never_source"].as_bool(), Some(true));
}

#[test]
fn a_container_or_volume_that_is_named_after_the_tool_is_not_its_call() {
    for (tool, options) in [("regolancer", "-F 200"), ("rebalance-lnd", "--fee-ppm-limit 200")] {
        let docker = format!("docker run --rm --name {tool} -v ./{tool}:/data");
        let result = imported(&[&format!("{docker} {tool} --to 800002x1x0 -a 100000 {options}")]);
        assert!(commands(&result)[0].contains("--to 800002x1x0"), "{result}");
    }
}
