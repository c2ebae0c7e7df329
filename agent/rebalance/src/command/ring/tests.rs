//! Rings on the simulated network, in virtual time.

use super::cli::{CommandOutput, Ring};
use super::commands::{balance, check, keep_instructions, read_node};
use super::file;
use crate::Safeguards;
use crate::engine::Payer;
use crate::engine::simulated::CustomerPayment;
use crate::engine::simulated::{Network, SimulatedChannel, read};
use clap::Parser;
use debal_text::Failure;
use std::time::Duration;

/// A ring in which each member holds nearly all the balance of its channel to the next, and charges
/// its entry of `fees`, in ppm.
fn ring(fees: [u64; 4]) -> Network {
    Network::new(&lines(fees))
}

fn lines(fees: [u64; 4]) -> Vec<SimulatedChannel> {
    let [me, ada, bob, cyd] = fees;
    let text = format!(
        "network ring\n\
         me ada 2000000 1980000 0 {me} 0 0 0 0\n\
         ada bob 2000000 1980000 0 {ada} 0 0 0 0\n\
         bob cyd 2000000 1980000 0 {bob} 0 0 0 0\n\
         cyd me 2000000 1980000 0 {cyd} 0 0 0 0\n"
    );
    read(&text).swap_remove(0).1
}

fn members(words: &str) -> file::RingFile {
    file::read(&words.replace(' ', "\n")).unwrap()
}

fn options(amount: Option<u64>) -> Ring {
    Ring { file: "ring.txt".into(), amount, ..Ring::default() }
}

async fn checked(
    network: &Network,
    words: &str,
    amount: Option<u64>,
) -> Result<CommandOutput, Failure> {
    let shown = check(network, (&options(amount), &members(words)), false).await;
    if let Ok(shown) = &shown {
        let wide = shown.text.lines().find(|line| line.chars().count() > 80);
        assert_eq!(wide, None, "{}", shown.text);
    }
    shown
}

async fn shares(network: &Network) -> Vec<u64> {
    let channels = network.channels().await.unwrap();
    channels.iter().map(|channel| channel.local_sat * 100 / channel.capacity_sat).collect()
}

#[tokio::test(start_paused = true)]
async fn one_payment_balances_the_whole_ring() {
    let network = ring([500, 0, 0, 0]);
    let all = "ada bob cyd me";
    let ready = checked(&network, all, None).await.unwrap();
    assert!(ready.code == 0 && ready.text.contains("succeeded"), "{}", ready.text);
    let state = tempfile::tempdir().unwrap();
    let paying = || Safeguards { state: state.path().to_owned(), ..Safeguards::default() };
    let done = balance(&network, (&options(None), &members(all)), &paying(), false).await.unwrap();
    assert_eq!(done.code, 0, "{}", done.text);
    tokio::time::sleep(Duration::from_secs(5)).await;
    for share in shares(&network).await {
        assert!((48..=52).contains(&share), "{share} %");
    }
    let again = balance(&network, (&options(None), &members(all)), &paying(), false).await.unwrap();
    assert!(again.code == 0 && again.text.starts_with("Nothing to move"), "{}", again.text);
}

#[tokio::test(start_paused = true)]
async fn the_member_list_may_be_reversed_or_omit_our_node() {
    for words in ["me cyd bob ada", "cyd bob ada", "bob cyd me ada"] {
        let ready = checked(&ring([0; 4]), words, None).await.unwrap();
        assert_eq!(ready.code, 0, "{words}: {}", ready.text);
    }
}

#[tokio::test(start_paused = true)]
async fn the_graph_distinguishes_a_members_alias_from_a_title() {
    let channels = ["me Ring-Node", "Ring-Node bob", "bob cyd", "cyd me", "cyd Our-Ring"];
    let lines = channels.map(|ends| format!("{ends} 2000000 1980000 0 0 0 0 0 0\n"));
    let network = Network::new(&read(&format!("network ring\n{}", lines.concat()))[0].1);
    let snapshot = read_node(&network).await.unwrap();
    let key_of = |name: &str| {
        let mut keys = snapshot.graph.arcs().iter().map(|arc| snapshot.graph.key(arc.from));
        keys.find(|key| snapshot.names.of(key) == name).unwrap().to_string()
    };
    let keys = ["bob", "cyd", "me"].map(key_of).join("\n");

    // A stranger has the title's alias, a title is part of an alias, or repeats a listed node's.
    for head in
        ["Our-Ring\nRing-Node", "Ring\nring-node", &format!("Ring-Node\n{}", key_of("Ring-Node"))]
    {
        let mut document = file::Document::read(&format!("{head}\n{keys}")).unwrap();
        document.list.restore_aliases(&snapshot);
        assert_eq!(Vec::from_iter(document.list.notes()), ["line 1 has no key, and was skipped"]);

        let shown =
            check(&network, (&options(None), &document.ring().unwrap()), true).await.unwrap();
        assert_eq!(shown.code, 0, "{head}: {}", shown.text);
    }
}

#[tokio::test(start_paused = true)]
async fn each_member_gets_its_next_step() {
    let defensive = checked(&ring([0, 0, 1_000_000, 0]), "ada bob cyd me", None).await.unwrap();
    assert_eq!(defensive.code, 4);
    let line = defensive.text.lines().find(|line| line.starts_with("bob")).unwrap();
    assert!(line.contains("1,000,000") && line.contains("set 0 ppm"), "{line}");
    // ada and cyd have no channel.
    let torn = checked(&ring([0; 4]), "ada cyd bob me", None).await.unwrap();
    assert!(torn.text.contains("open a channel to cyd"), "{}", torn.text);
    let nobody = checked(&ring([0; 4]), "ada eve bob me", None).await.unwrap_err();
    assert!(nobody.message.starts_with("line 2: no node"), "{}", nobody.message);
}

#[tokio::test(start_paused = true)]
async fn the_fee_limit_is_enforced_and_the_error_names_the_required_rate() {
    let network = ring([0, 100, 0, 50]);
    let state = tempfile::tempdir().unwrap();
    let paying = Safeguards { state: state.path().to_owned(), ..Safeguards::default() };
    let ring = (&options(None), &members("ada bob cyd me"));
    let refused = balance(&network, ring, &paying, false).await.unwrap_err();
    assert!(refused.message.contains("(151 ppm)"), "{}", refused.message);
    assert!(refused.message.ends_with("--max-ppm 151"), "{}", refused.message);
    assert_eq!((network.attempts(), shares(&network).await), (0, vec![98, 1]));
}

#[tokio::test(start_paused = true)]
async fn probes_find_a_smaller_amount_when_liquidity_is_short() {
    let text = "network ring\nme ada 2000000 1980000 0 0 0 0 0 0\n\
                ada bob 2000000 300000 0 0 0 0 0 0\nbob me 2000000 1980000 0 0 0 0 0 0\n";
    let network = Network::new(&read(text)[0].1);
    let less = checked(&network, "ada bob me", None).await.unwrap();
    assert!(less.text.contains("ada has less than"), "{}", less.text);
    let carries = less.json["carries_sat"].as_u64().unwrap();
    assert!((200_000..=280_000).contains(&carries), "{carries}");
    let state = tempfile::tempdir().unwrap();
    let paying = Safeguards { state: state.path().to_owned(), ..Safeguards::default() };
    let ring = (&options(Some(carries)), &members("ada bob me"));
    assert_eq!(balance(&network, ring, &paying, false).await.unwrap().code, 0);
}

#[tokio::test(start_paused = true)]
async fn the_setup_is_explained() {
    let network = ring([0; 4]);
    let ring = (&options(None), &members("ada bob cyd me"));
    let plan = keep_instructions(&network, ring, None).await.unwrap();
    for words in ["debal group create ring-me\n", "# for cyd\n", "debal ring balance /"] {
        assert!(plan.text.contains(words), "{words}: {}", plan.text);
    }
    assert_eq!(plan.text.matches("debal group invite").count(), 3);
}

fn igniter(settings: &str) -> file::RingFile {
    file::read(&format!("pub_keys=(ada bob cyd me)\n{settings}")).unwrap()
}

/// Runs the last `debal ring balance` command that appears in `text`.
async fn follow(network: &Network, listed: &file::RingFile, text: &str) -> CommandOutput {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        ring: Ring,
    }
    let (_, words) = text.rsplit_once("debal ring balance ").expect(text);
    let line = Line::parse_from(std::iter::once("balance").chain(words.split_whitespace()));
    let state = tempfile::tempdir().unwrap();
    let paying = Safeguards { state: state.path().to_owned(), ..Safeguards::default() };
    let done = balance(network, (&line.ring, listed), &paying, false).await.expect(text);
    tokio::time::sleep(Duration::from_secs(5)).await;
    done
}

fn step_of<'a>(shown: &'a CommandOutput, name: &str) -> &'a str {
    let mut members = shown.json["members"].as_array().unwrap().iter();
    members.find(|member| member["name"] == name).unwrap()["step"]["text"]
        .as_str()
        .unwrap_or("ready")
}

#[tokio::test(start_paused = true)]
async fn a_ring_above_the_fee_limit_is_not_ready_and_the_advice_works() {
    let listed = igniter("AMOUNT=900000\nMAX_FEE=100");
    let expensive =
        check(&ring([0, 100_000, 50, 0]), (&options(None), &listed), false).await.unwrap();
    assert!(expensive.code == 4 && !expensive.text.contains("ring balance"), "{}", expensive.text);
    assert!(expensive.text.contains("costs 90,049 sat"), "{}", expensive.text);
    assert_eq!(
        (step_of(&expensive, "ada"), step_of(&expensive, "bob")),
        ("charge at most 61 ppm", "ready")
    );
    let network = ring([0, 61, 50, 0]);
    let ready = check(&network, (&options(None), &listed), false).await.unwrap();
    assert!(ready.code == 0 && !ready.text.contains("--max-ppm"), "{}", ready.text);
    assert_eq!(follow(&network, &listed, &ready.text).await.json["moved_sat"], 900_000);
    let unlimited = checked(&ring([0, 100_000, 0, 0]), "ada bob cyd me", None).await.unwrap();
    assert!(unlimited.code == 4 && !unlimited.text.contains("--max-ppm"), "{}", unlimited.text);
}

#[tokio::test(start_paused = true)]
async fn max_fee_is_compared_in_sat() {
    // The payment costs 150.003 sat.
    for (max_fee, paid) in [(151, true), (150, false)] {
        let listed = igniter(&format!("AMOUNT=1500000\nMAX_FEE={max_fee}"));
        let alone = Safeguards::default();
        let done = balance(&ring([0, 50, 50, 0]), (&options(None), &listed), &alone, true).await;
        assert_eq!(done.is_ok(), paid, "{done:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_htlc_must_also_cover_the_later_fees() {
    let mut lines = lines([0, 50, 50, 0]);
    lines[1].policies[0].max_msat = 500_000_000;
    let low = checked(&Network::new(&lines), "ada bob cyd me", Some(500_000)).await.unwrap();
    assert_eq!((low.code, step_of(&low, "ada")), (4, "allow HTLCs of 500,025 sat"));
    lines[1].policies[0].max_msat = 500_025_000;
    let raised = checked(&Network::new(&lines), "ada bob cyd me", Some(500_000)).await.unwrap();
    assert_eq!(raised.code, 0, "{}", raised.text);
}

#[tokio::test(start_paused = true)]
async fn a_second_run_takes_no_channel_past_its_middle() {
    for capacities in [[4, 10, 10, 2], [2, 10, 10, 4], [4, 1, 4, 4]] {
        let mut lines = lines([0; 4]);
        for (line, millions) in lines.iter_mut().zip(capacities) {
            line.capacity_sat = millions * 1_000_000;
            line.local_sat = line.capacity_sat - 20_000 - line.capacity_sat / 100;
        }
        let network = Network::new(&lines);
        let listed = igniter("");
        let smallest = capacities.iter().min().unwrap() * 1_000_000;
        let first = follow(&network, &listed, "debal ring balance f").await;
        let moved = first.json["moved_sat"].as_u64().unwrap();
        assert!((smallest * 2 / 5..=smallest / 2).contains(&moved), "{capacities:?}: {moved}");
        let second = follow(&network, &listed, "debal ring balance f").await;
        assert_eq!(second.json["moved_sat"], 0, "{capacities:?}: {}", second.text);
    }
}

#[tokio::test(start_paused = true)]
async fn no_htlc_leaves_above_the_cltv_limit_and_the_member_is_named() {
    let mut lines = lines([0; 4]);
    lines[2].policies[0].delta = 1_850;
    let network = Network::new(&lines);
    let listed = igniter("");
    let long = checked(&network, "ada bob cyd me", None).await.unwrap();
    assert_eq!((long.code, step_of(&long, "bob")), (4, "lower the CLTV delta"));
    assert!(long.text.replace("\n ", "").contains("--max-cltv 1930"), "{}", long.text);
    let refused = follow(&network, &listed, "debal ring balance f --max-ppm 500").await;
    assert_eq!((refused.code, network.attempts()), (4, 0));
    assert_eq!(follow(&network, &listed, "debal ring balance f --max-cltv 1930").await.code, 0);
}

#[tokio::test(start_paused = true)]
async fn every_suggested_command_pays() {
    let mut lines = lines([0, 100, 30, 50]);
    lines[1].policies[0].base_msat = 1_000;
    for settings in ["", "AMOUNT=1500000"] {
        let network = Network::new(&lines);
        let listed = igniter(settings);
        let plan = keep_instructions(&network, (&options(None), &listed), None).await.unwrap();
        let cron = follow(&network, &listed, &plan.text).await;
        assert!((970_000..1_000_000).contains(&cron.json["moved_sat"].as_u64().unwrap()));
        assert_eq!(follow(&network, &listed, &plan.text).await.json["moved_sat"], 0);
    }
    lines[2].local_sat = 300_000;
    let network = Network::new(&lines);
    let listed = igniter("");
    let less = check(&network, (&options(None), &listed), false).await.unwrap();
    let paid = follow(&network, &listed, &less.text).await;
    assert_eq!(paid.json["moved_sat"], less.json["carries_sat"], "{}", less.text);
}

#[tokio::test(start_paused = true)]
async fn an_unordered_list_is_quoted_and_paid_once_within_the_accepted_fee() {
    let network = ring([500, 100, 100, 100]);
    let graph = network.graph().await.unwrap();
    let mut snapshot = super::RingSnapshot {
        info: network.info().await.unwrap(),
        channels: network.channels().await.unwrap(),
        nodes: graph.edges.iter().flat_map(|edge| edge.ends).collect(),
        graph,
    };
    let quote = snapshot.quote(0).unwrap();
    assert_eq!([quote.amount_sat, quote.fee_msat / 1_000], [977_000, 293]);

    let state = tempfile::tempdir().unwrap();
    let alone = Safeguards { state: state.path().to_owned(), ..Safeguards::default() };
    let pay = |max_fee_sat| {
        let accepted = super::AcceptedQuote { max_amount_sat: quote.amount_sat, max_fee_sat };
        quote.pay(&network, accepted, &alone)
    };
    assert!(pay(293).await.is_err());
    assert_eq!(pay(294).await.unwrap().fee_msat, quote.fee_msat);
    assert_eq!(pay(294).await.unwrap().moved_sat, 0);

    snapshot.graph.edges.remove(1);
    assert_eq!(snapshot.quote(0), None);
}

#[tokio::test(start_paused = true)]
async fn a_ring_that_has_drained_further_gets_the_accepted_amount() {
    let network = ring([0, 100, 100, 100]);
    let mut accepted = options(None);
    accepted.limits.max_fee = Some(151);
    accepted.max_amount_sat = Some(500_000);

    let state = tempfile::tempdir().unwrap();
    let paying = Safeguards { state: state.path().to_owned(), ..Safeguards::default() };
    let done =
        balance(&network, (&accepted, &members("ada bob cyd me")), &paying, false).await.unwrap();
    assert_eq!(done.json["moved_sat"], 500_000, "{}", done.text);
}

#[tokio::test(start_paused = true)]
async fn the_payment_is_given_up_if_the_ring_is_corrected_meanwhile() {
    let network = ring([0; 4]);
    let ids: Vec<u64> = network.channels().await.unwrap().iter().map(|own| own.id).collect();
    let correction = CustomerPayment {
        incoming: ids[1],
        outgoing: ids[0],
        sat: 900_000,
        pending_for: Duration::ZERO,
        settles: true,
    };
    let partner = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        network.forward_customer(correction).await;
    };

    let state = tempfile::tempdir().unwrap();
    let paying = Safeguards { state: state.path().to_owned(), ..Safeguards::default() };
    let ring = (&options(None), &members("ada bob cyd me"));
    let (result, ()) = tokio::join!(balance(&network, ring, &paying, false), partner);

    assert_eq!(result.unwrap_err().code, 5);
    assert_eq!(shares(&network).await, [53, 46]);
}
