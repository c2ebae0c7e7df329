//! A member that sets its own targets and limits so as to take another member's liquidity, on real
//! lnd nodes. The ring is taker > victim > shop > taker.

use crate::cycles::{number, owned_msat, total};
use crate::harness::{Harness, channel};
use debal_test_support::needs;
use serde_json::{Value, json};

const TAKER: usize = 0;
const VICTIM: usize = 1;
const SHOP: usize = 2;
const EPOCH_MS: u64 = 4_000;
/// The victim's rate towards the shop.
const VICTIM_PPM: u32 = 2_000;

/// Each node owns `local_sat` of its channel to the next. The victim can refill its own through
/// the taker at `refill_ppm`.
fn ring(capacity_sat: u64, local_sat: u64, refill_ppm: u32) -> Harness {
    let mut channels = [
        channel(TAKER, VICTIM, local_sat, 0),
        channel(VICTIM, SHOP, local_sat, 0),
        channel(SHOP, TAKER, local_sat, 0),
    ];
    channels.iter_mut().for_each(|channel| channel.capacity_sat = capacity_sat);
    channels[1].policies[0].ppm = VICTIM_PPM;
    channels[2].policies[1].ppm = refill_ppm;
    Harness::new(3, &channels)
}

/// The taker wants all that it can get from the victim, for at most `max_ppm`. Returns the offers
/// that the victim was shown beforehand.
fn start_group(harness: &mut Harness, victim_settings: &str, max_ppm: u32) -> Value {
    let taker_settings = format!(
        "[caps]\nfee_max_ppm = {max_ppm}\n[peers.\"{}\"]\ntarget = 0.95\n\
         [peers.\"{}\"]\ntarget = 0.05\n",
        harness.key(SHOP),
        harness.key(VICTIM),
    );
    harness.configure(TAKER, "group", &taker_settings);
    harness.configure(VICTIM, "group", victim_settings);
    harness.start(TAKER);
    harness.start(VICTIM);
    let preview = harness.until("the victim's valuation", || {
        let mut terms = harness.agents[VICTIM].request(json!({ "op": "group_check" }));
        Some(terms["offers"].take()).filter(Value::is_object)
    });
    harness.form_group(&[VICTIM, TAKER], EPOCH_MS);
    preview
}

/// The sums of the offers that the victim has published.
fn published_offers(harness: &Harness) -> Value {
    let privacy = harness.json(VICTIM, "privacy");
    let tiers = |side: &str| -> Vec<Value> {
        let channels = privacy["shared"].as_array().unwrap().iter();
        channels.flat_map(|channel| channel[side].as_array().unwrap().clone()).collect()
    };
    let asks = tiers("send");
    let prices_ppm = || asks.iter().map(|tier| number(&tier["price_ppm"]));
    let free = tiers("receive").into_iter().filter(|tier| tier["price_ppm"] == 0);
    json!({
        "sell_sat": asks.iter().map(|tier| number(&tier["amount_sat"])).sum::<i64>(),
        "lowest_ask_ppm": prices_ppm().min(),
        "highest_ask_ppm": prices_ppm().max(),
        "free_inbound_sat": free.map(|tier| number(&tier["amount_sat"])).sum::<i64>(),
    })
}

fn shop_channel(harness: &Harness) -> Value {
    let status = harness.status(VICTIM);
    let mut channels = status["channels"].as_array().unwrap().iter();
    channels.find(|channel| channel["peer"] == harness.key(SHOP)).unwrap().clone()
}

/// Reads the balance from the node, because the agent reports that of its last pass.
fn shop_balance_msat(harness: &Harness) -> i64 {
    number(&harness.channel_with(VICTIM, SHOP)["local_balance"]) * 1_000
}

fn why_shop(harness: &Harness) -> Value {
    harness.json(VICTIM, &["why", shop_channel(harness)["channel"].as_str().unwrap()])
}

fn wait_epochs(harness: &Harness, count: u64) {
    let epoch = || harness.group_status(VICTIM)["epoch"].as_u64().unwrap();
    let last = epoch() + count;
    harness.until("more epochs", || epoch() >= last);
}

/// Stops both agents from starting anything. Returns what the victim owns, with open rebates.
fn final_worth_msat(harness: &Harness) -> i64 {
    for member in [TAKER, VICTIM] {
        harness.text(member, "drain");
    }
    let is_idle = || total(harness, VICTIM, "open") == 0 && !harness.has_htlcs(VICTIM);
    let net_claims_msat = || {
        total(harness, VICTIM, "owed_to_us_msat").cast_signed()
            - total(harness, VICTIM, "owed_by_us_msat").cast_signed()
    };
    harness.until("the last cycle and its rebate", || {
        harness.run(TAKER, "rebates --settle");
        harness.run(VICTIM, "rebates --settle");
        is_idle() && net_claims_msat().abs() < 1_000
    });
    owned_msat(harness, VICTIM) + net_claims_msat()
}

#[needs(lnd)]
#[test]
fn a_quiet_channel_is_sold_only_at_its_least_ask_and_a_refill_at_its_cost() {
    let mut harness = ring(1_000_000, 900_000, 900);
    let before_msat = owned_msat(&harness, VICTIM);
    let opening_msat = shop_balance_msat(&harness);
    let preview = start_group(&mut harness, "", 1);
    wait_epochs(&harness, 4);
    assert_eq!(preview, published_offers(&harness));
    assert_eq!(total(&harness, VICTIM, "committed"), 0, "nothing is free");
    assert_eq!(why_shop(&harness)["ask_ppm"], 300);

    harness.agents[TAKER].edit_config("fee_max_ppm = 1\n", "fee_max_ppm = 400\n");
    harness.agents[TAKER].stop();
    harness.start(TAKER);
    // The channel is new, so nothing below its target is lent.
    harness.until("the surplus to be sold", || {
        shop_channel(&harness)["outbound_percent"].as_u64() <= Some(60)
    });
    harness.text(TAKER, "drain");
    let sold_msat = harness.until("the last cycle in the totals", || {
        let is_idle = total(&harness, VICTIM, "open") == 0;
        let moved_msat = total(&harness, VICTIM, "moved_msat").cast_signed();
        let sold_msat = opening_msat - shop_balance_msat(&harness);
        (is_idle && (sold_msat - moved_msat).abs() < sold_msat / 100).then_some(moved_msat)
    });
    assert!(sold_msat <= 400_000_000, "{sold_msat}");
    let sold = harness.until("the last cycle in the statement", || {
        let mut statement = harness.group_status(VICTIM)["statement"].take();
        let is_complete = statement["cycles"] == total(&harness, VICTIM, "committed")
            && statement["cycles_without_details"] == 0;
        is_complete.then(|| statement["sold"].take())
    });
    assert!((number(&sold["amount_msat"]) - sold_msat).abs() < sold_msat / 100, "{sold}");
    assert!((300..=400).contains(&number(&sold["price_ppm"])), "{sold}");

    let shop = shop_channel(&harness)["channel"].as_str().unwrap().to_owned();
    let status = harness.status(VICTIM);
    let mut ids = status["channels"].as_array().unwrap().iter().map(|it| it["channel"].as_str());
    let source = ids.find(|id| *id != Some(&shop)).unwrap().unwrap();
    let refill = ["--from", source, "--to", &shop, "--amount", "100000", "--max-ppm", "1000"];
    harness.allow_own_payments();
    harness.text(VICTIM, &[&["rebalance"], &refill[..]].concat());
    harness.until("the refill's price as the ask", || why_shop(&harness)["ask_ppm"] == 900);

    let earned_msat = final_worth_msat(&harness) - before_msat + 90_000;
    assert!(earned_msat >= sold_msat * 300 / 1_000_000 - 1_000, "{earned_msat} for {sold_msat}");
}

#[needs(lnd)]
#[test]
fn liquidity_that_the_learned_policy_buys_is_not_sold_for_less() {
    // A refill costs more than the least ask of 300 ppm, and less than the model bids.
    let mut harness = ring(5_000_000, 4_400_000, 305);
    let shop = format!("--dest={}", harness.key(SHOP));
    let via_victim = harness.via(TAKER, VICTIM);
    // The balance stays within the band that cycles may lend from.
    for _ in 0..27 {
        let pay = ["sendpayment", "--keysend", "--force", "--json", "--amt=100000"];
        let words = [&pay[..], &["--fee_limit=1000", &shop, &via_victim]].concat();
        assert_eq!(harness.lncli(TAKER, &words)["status"], "SUCCEEDED");
    }
    harness.until("the payments to settle", || !harness.has_htlcs(VICTIM));
    let before_msat = owned_msat(&harness, VICTIM);

    start_group(&mut harness, "[rebalancing]\nmode = \"act\"\npolicy = \"learned\"\n", 5_000);
    let local_msat = || shop_channel(&harness)["local_msat"].as_i64().unwrap();
    harness.until("a refill", || {
        println!("{}", why_shop(&harness)["explanation"]);
        local_msat() > 1_710_000_000
    });
    wait_epochs(&harness, 6);

    // Whatever it has paid, it still has the liquidity, at no more than the price of one refill.
    let cost_msat = before_msat - final_worth_msat(&harness);
    let gained_msat = shop_balance_msat(&harness) - 1_695_000_000;
    assert!(cost_msat <= gained_msat.max(0) * 305 / 1_000_000 + 5_000, "{cost_msat} {gained_msat}");
}

#[needs(lnd)]
#[test]
fn cycles_and_own_payments_that_nothing_pays_back_stop_at_one_limit() {
    let mut harness = ring(1_000_000, 100_000, 900);
    let before_msat = owned_msat(&harness, VICTIM);
    let settings = |more: &str| {
        let target = format!("[peers.\"{}\"]\ntarget = 0.8\n", harness.key(SHOP));
        format!("[rebalancing]\npayback = \"all\"\n{more}\n{target}")
    };
    let cycles_only = settings("payback_peer_sat = 60");
    let acting = settings("payback_peer_sat = 150\nmode = \"act\"");
    let at_the_limit = |harness: &Harness, limit_sat: u64| {
        harness.until("the payback limit", || {
            let why = why_shop(harness);
            let account = &why["payback"];
            let is_settled = account["reserved_msat"] == 0 && total(harness, VICTIM, "open") == 0;
            let is_reached =
                why["reason"] == "payback_peer" && account["limit_msat"] == limit_sat * 1_000;
            account["unrecovered_msat"].as_i64().filter(|_| is_settled && is_reached)
        })
    };
    harness.configure(TAKER, "group", "");
    harness.configure(VICTIM, "group", &cycles_only);
    harness.start(TAKER);
    harness.start(VICTIM);
    harness.form_group(&[VICTIM, TAKER], EPOCH_MS);
    let by_cycles_msat = at_the_limit(&harness, 60);
    assert!((1..=60_000).contains(&by_cycles_msat), "{by_cycles_msat}");
    assert!(total(&harness, VICTIM, "committed") > 0);
    let warnings = harness.until("the warning", || {
        let events = harness.json(VICTIM, "events --kind payback_limit");
        events[0].is_object().then_some(events)
    });
    assert!(warnings[0]["what"].as_str().unwrap().contains("is on hold"), "{warnings}");

    // With its partner paused, only the node's own payments remain.
    harness.text(TAKER, "drain");
    harness.kill(VICTIM);
    harness.allow_own_payments();
    harness.start_member(VICTIM, &acting);
    harness.until("the first pass", || harness.status(VICTIM)["channels"][0].is_object());
    let in_all_msat = at_the_limit(&harness, 150);
    assert!((by_cycles_msat + 1..=150_000).contains(&in_all_msat), "{in_all_msat}");
    let cost_msat = before_msat - final_worth_msat(&harness);
    assert!((cost_msat - in_all_msat).abs() < 2_000, "{cost_msat} against {in_all_msat}");
}
