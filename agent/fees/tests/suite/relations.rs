//! Property tests of the evaluation, on random rules and nodes. A failure prints its seed.

use crate::decide;
use crate::states::{HEIGHT, drawn};
use debal_fees::state::{Channel, NodeState};
use debal_fees::{Decision, Flags, Options, PolicyUpdate, Target, answer};
use proptest::prelude::*;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// A random criterion, of a kind that the reference evaluator supports.
#[derive(Debug, Clone)]
enum Criterion {
    MinCapacity(i64),
    MaxRatio(f64),
    MinRatio(f64),
    Private(bool),
    MinAge(i64),
    MaxPeerFee(i64),
    NodeMinChannels(i64),
    MinPending(usize),
}

impl Criterion {
    fn draw(random: &mut ChaCha8Rng) -> Criterion {
        match random.random_range(0..8) {
            0 => Criterion::MinCapacity(
                [0, 500_000, 1_000_001, 5_000_000][random.random_range(0..4)],
            ),
            1 => Criterion::MaxRatio([0.0, 0.25, 0.5, 0.9][random.random_range(0..4)]),
            2 => Criterion::MinRatio([0.1, 0.5, 0.75, 1.0][random.random_range(0..4)]),
            3 => Criterion::Private(random.random_bool(0.5)),
            4 => Criterion::MinAge(random.random_range(0..150_000)),
            5 => Criterion::MaxPeerFee(random.random_range(0..2500)),
            6 => Criterion::NodeMinChannels(random.random_range(4..13)),
            _ => Criterion::MinPending(random.random_range(0..2)),
        }
    }

    fn text(&self) -> String {
        match self {
            Criterion::MinCapacity(min) => format!("chan.min_capacity = {min}"),
            Criterion::MaxRatio(max) => format!("chan.max_ratio = {max}"),
            Criterion::MinRatio(min) => format!("chan.min_ratio = {min}"),
            Criterion::Private(private) => format!("chan.private = {private}"),
            Criterion::MinAge(min) => format!("chan.min_age = {min}"),
            Criterion::MaxPeerFee(max) => format!("chan.max_fee_ppm = {max}"),
            Criterion::NodeMinChannels(min) => format!("node.min_channels = {min}"),
            Criterion::MinPending(min) => format!("chan.min_count_pending_htlcs = {min}"),
        }
    }

    /// Evaluates the criterion directly from its definition.
    fn holds(&self, channel: &Channel, state: &NodeState) -> bool {
        let ratio = naive_ratio(channel);
        match self {
            Criterion::MinCapacity(min) => *min <= channel.funds.capacity,
            Criterion::MaxRatio(max) => *max >= ratio,
            Criterion::MinRatio(min) => *min <= ratio,
            Criterion::Private(private) => *private == channel.private,
            Criterion::MinAge(min) => {
                *min <= HEIGHT - i64::try_from(channel.chan_id >> 40).unwrap()
            }
            Criterion::MaxPeerFee(max) => {
                *max >= channel.remote_policy.as_ref().map_or(0, |policy| policy.fee_ppm)
            }
            Criterion::NodeMinChannels(min) => {
                *min <= state.node.peers[&channel.remote_pubkey].num_channels
            }
            Criterion::MinPending(min) => *min <= channel.funds.pending_htlcs.len(),
        }
    }
}

fn naive_ratio(channel: &Channel) -> f64 {
    let pending = |incoming: bool| -> i64 {
        let htlcs = channel.funds.pending_htlcs.iter().filter(|htlc| htlc.incoming == incoming);
        htlcs.map(|htlc| htlc.amount_sat).sum()
    };
    let fee = channel.funds.commit_fee;
    let (ours, theirs) = if channel.initiator { (fee, 0) } else { (0, fee) };
    let local = channel.funds.local_balance + pending(false) + ours;
    let remote = channel.funds.remote_balance + pending(true) + theirs;
    local as f64 / (local + remote) as f64
}

/// A random section.
#[derive(Debug, Clone)]
struct Section {
    criteria: Vec<Criterion>,
    fee: Option<i64>,
    base: Option<i64>,
    delta: Option<i64>,
    proportional: Option<(i64, i64)>,
    is_final: bool,
}

impl Section {
    fn draw(random: &mut ChaCha8Rng) -> Section {
        let is_final = random.random_bool(0.7);
        Section {
            criteria: (0..random.random_range(0..4)).map(|_| Criterion::draw(random)).collect(),
            fee: random.random_bool(0.7).then(|| random.random_range(0..2000)),
            base: random.random_bool(0.4).then(|| random.random_range(0..2000)),
            delta: random.random_bool(0.3).then(|| random.random_range(0..300)),
            proportional: (is_final && random.random_bool(0.4))
                .then(|| (random.random_range(-100..500), random.random_range(0..3000))),
            is_final,
        }
    }

    fn text(&self, name: usize) -> String {
        let mut lines = vec![format!("[s{name}]")];
        let mut keys = std::collections::BTreeSet::new();
        for criterion in &self.criteria {
            let text = criterion.text();
            if keys.insert(text.split(' ').next().unwrap().to_owned()) {
                lines.push(text);
            }
        }
        let mut set = |name: &str, value: Option<i64>| {
            lines.extend(value.map(|value| format!("{name} = {value}")));
        };
        set("fee_ppm", self.fee);
        set("base_fee_msat", self.base);
        set("min_fee_ppm_delta", self.delta);
        set("min_fee_ppm", self.proportional.map(|bounds| bounds.0));
        set("max_fee_ppm", self.proportional.map(|bounds| bounds.1));
        if self.is_final {
            let proportional = self.proportional.is_some();
            lines.push(format!(
                "strategy = {}",
                if proportional { "proportional" } else { "static" }
            ));
        }
        lines.join("\n") + "\n"
    }

    fn criteria(&self) -> Vec<&Criterion> {
        // As in the text, only the first of two equal keys counts.
        let mut keys = std::collections::BTreeSet::new();
        let fresh = self.criteria.iter().filter(|criterion| {
            keys.insert(criterion.text().split(' ').next().unwrap().to_owned())
        });
        fresh.collect()
    }
}

/// The reference evaluator. Returns the section, the target, and whether an update is sent.
fn naive(
    sections: &[Section],
    channel: &Channel,
    state: &NodeState,
) -> (Option<usize>, Target, bool) {
    let mut fee = None;
    let mut base = None;
    let mut delta = None;
    for (index, section) in sections.iter().enumerate() {
        if !section.criteria().iter().all(|criterion| criterion.holds(channel, state)) {
            continue;
        }
        fee = section.fee.or(fee);
        base = section.base.or(base);
        delta = section.delta.or(delta);
        if !section.is_final {
            continue;
        }
        let (rate, delta) = match section.proportional {
            Some((min, max)) => {
                let rate = min as f64 + (1.0 - naive_ratio(channel)) * (max - min) as f64;
                (Some((rate as i64).max(0)), delta.unwrap_or(10))
            }
            None => (fee, delta.unwrap_or(0)),
        };
        let current = &channel.local_policy;
        let moved = rate
            .is_some_and(|rate| rate != current.fee_ppm && (rate - current.fee_ppm).abs() >= delta);
        let sent = moved || base.is_some_and(|base| base != current.base_fee_msat);
        let target = Target {
            fee_ppm: rate.map(i128::from),
            base_fee_msat: base.map(i128::from),
            disabled: Some(false),
            ..Target::default()
        };
        return (Some(index), target, sent);
    }
    (None, Target::default(), false)
}

fn draw(seed: u64) -> (Vec<Section>, String, NodeState) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let state = drawn(&mut random, 12);
    let sections: Vec<Section> =
        (0..random.random_range(1..8)).map(|_| Section::draw(&mut random)).collect();
    let text = sections.iter().enumerate().map(|(name, section)| section.text(name)).collect();
    (sections, text, state)
}

/// A decision's result, without its trace.
fn outcome(decision: &Decision) -> (Option<String>, Option<Target>, Option<PolicyUpdate>, String) {
    let section = decision.section.as_ref().map(|section| section.to_string());
    let rest = format!("{:?} {:?} {:?}", decision.error, decision.status, decision.warnings);
    (section, decision.target.clone(), decision.update.clone(), rest)
}

/// Failures are not persisted; their seed is printed instead.
fn config() -> ProptestConfig {
    ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn a_naive_evaluator_agrees(seed: u64) {
        let (sections, text, state) = draw(seed);
        for (decision, channel) in decide(&text, &state).iter().zip(&state.channels) {
            let (section, target, sent) = naive(&sections, channel, &state);
            let named = section.map(|index| format!("s{index}"));
            prop_assert_eq!(decision.section.as_deref(), named.as_deref(), "{}", &text);
            prop_assert_eq!(decision.update.is_some(), sent, "{}", &text);
            if section.is_some() {
                prop_assert_eq!(decision.target.as_ref(), Some(&target), "{}", &text);
            }
        }
    }

    #[test]
    fn the_same_input_gives_the_same_decisions(seed: u64) {
        let (_, text, state) = draw(seed);
        let once = format!("{:?}", decide(&text, &state));
        prop_assert_eq!(once, format!("{:?}", decide(&text, &state)));
    }

    #[test]
    fn the_order_of_keys_does_not_matter(seed: u64) {
        let (sections, text, state) = draw(seed);
        let reversed: String = text.split_inclusive('\n').collect::<Vec<_>>()
            .chunk_by(|_, next| !next.starts_with('['))
            .flat_map(|section| {
                let (head, keys) = section.split_first().unwrap();
                std::iter::once(*head).chain(keys.iter().rev().copied())
            })
            .collect();
        prop_assume!(!sections.is_empty());
        let one = decide(&text, &state);
        let other = decide(&reversed, &state);
        for (one, other) in one.iter().zip(&other) {
            prop_assert_eq!(outcome(one), outcome(other), "{}\n{}", &text, &reversed);
        }
    }

    #[test]
    fn case_spacing_and_comments_do_not_matter(seed: u64) {
        let (_, text, state) = draw(seed);
        let other = text.replace(" = ", " :\t").replace('\n', "\r\n# comment\r\n\r\n");
        let other = other.replace("chan.", "CHAN.").replace("fee_ppm", "Fee_PPM");
        for (one, other) in decide(&text, &state).iter().zip(&decide(&other, &state)) {
            prop_assert_eq!(outcome(one), outcome(other));
        }
    }

    #[test]
    fn a_section_that_no_channel_matches_changes_nothing(seed: u64) {
        let (_, text, state) = draw(seed);
        let more = format!("[never]\nchan.min_capacity = 99999999999999999999\nstrategy = disable\n{text}");
        for (one, other) in decide(&text, &state).iter().zip(&decide(&more, &state)) {
            prop_assert_eq!(outcome(one), outcome(other));
        }
    }

    #[test]
    fn channels_of_different_peers_do_not_influence_each_other(seed: u64) {
        let (_, text, mut state) = draw(seed);
        let all = decide(&text, &state);
        let first = state.channels[0].remote_pubkey.clone();
        state.channels.retain(|channel| channel.remote_pubkey == first);
        let alone = decide(&text, &state);
        let is_kept = |id| state.channels.iter().any(|channel| channel.chan_id == id);
        let shared = all.iter().filter(|decision| is_kept(decision.chan_id));
        for (one, other) in shared.zip(&alone) {
            prop_assert_eq!(outcome(one), outcome(other));
        }
    }

    #[test]
    fn a_second_run_has_nothing_to_do(seed: u64) {
        let (_, text, mut state) = draw(seed);
        let mut none = |_: &str| Err("no file".to_owned());
        let flags = Flags::default();
        let run = answer(Some(&text), "rules", &mut none, &state, &flags, Options::default());
        for (channel, answer) in state.channels.iter_mut().zip(&run.answer.channels) {
            channel.local_policy = answer.policy;
        }
        let again = answer(Some(&text), "rules", &mut none, &state, &flags, Options::default());
        for (answer, before) in again.answer.channels.iter().zip(&run.answer.channels) {
            prop_assert!(!answer.changed || before.rejected.is_some(), "{}: {:?}", &text, answer);
        }
    }

    #[test]
    fn a_channel_without_a_valid_section_is_unchanged(seed: u64) {
        let (_, text, state) = draw(seed);
        for decision in decide(&text, &state) {
            let decided = decision.section.is_some() && decision.error.is_none();
            prop_assert!(decided || !decision.is_change());
        }
    }
}
