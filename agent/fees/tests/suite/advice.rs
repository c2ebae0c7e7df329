//! `learning_enabled`: when the adviser is asked, and how its rate is limited.

use crate::states::drawn;
use debal_fees::{
    Advice, AdviceRequest, Adviser, NodeState, Options, Rules, evaluate, evaluate_advised,
};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use std::cell::RefCell;

struct FixedAdviser {
    requests: RefCell<Vec<AdviceRequest>>,
    answer: Advice,
}

impl Adviser for FixedAdviser {
    fn advise(&self, request: &AdviceRequest) -> Advice {
        self.requests.borrow_mut().push(*request);
        self.answer.clone()
    }
}

fn fee(fee_ppm: u32) -> FixedAdviser {
    let why = "because".to_owned();
    FixedAdviser { requests: RefCell::default(), answer: Advice::Fee { fee_ppm, why } }
}

fn rules(body: &str) -> Rules {
    let mut no_files = |name: &str| Err(format!("no file {name}"));
    let text = format!("[default]\n{body}\n");
    Rules::compile(&text, "rules", &mut no_files, Options::default()).unwrap()
}

fn state() -> NodeState {
    let mut state = drawn(&mut ChaCha8Rng::seed_from_u64(5), 3);
    for channel in &mut state.channels {
        channel.local_policy.fee_ppm = 400;
        channel.switches = debal_fees::state::Switches::default();
        channel.fee_trials.clear();
    }
    state
}

#[test]
fn any_advised_rate_is_clamped_to_the_sections_limits() {
    let rules = rules(
        "strategy = revenue_max\nfee_ppm = 300\nmin_fee_ppm = 100\nmax_fee_ppm = 900\n\
         learning_enabled = true",
    );
    for (advised, expected) in [(0, 100), (99, 100), (500, 500), (901, 900), (u32::MAX, 900)] {
        let adviser = fee(advised);
        for decision in evaluate_advised(&rules, &state(), Some(&adviser)).decisions {
            assert_eq!(decision.target.unwrap().fee_ppm, Some(expected), "said {advised}");
            assert!(decision.learned && decision.notes.contains(&"because".to_owned()));
        }
        let requests = adviser.requests.borrow();
        assert!(
            requests.iter().all(|request| (request.min_fee_ppm, request.max_fee_ppm) == (100, 900))
        );
        assert!(
            requests.iter().all(|request| (request.present_ppm, request.min_forwards) == (400, 3))
        );
        assert_eq!(requests.len(), 3);
    }
}

#[test]
fn a_fallback_keeps_the_strategys_rate_and_adds_its_note() {
    let rules = rules("strategy = static\nfee_ppm = 250\nlearning_enabled = yes");
    let why = "young".to_owned();
    let adviser = FixedAdviser { requests: RefCell::default(), answer: Advice::Fallback { why } };
    let evaluation = evaluate_advised(&rules, &state(), Some(&adviser));
    for (decision, alone) in evaluation.decisions.iter().zip(evaluate(&rules, &state()).decisions) {
        assert_eq!(decision.update, alone.update);
        assert!(!decision.learned && decision.notes == ["young"] && alone.notes.is_empty());
    }
}

#[test]
fn the_adviser_is_not_asked_unless_the_rules_learn_and_set_fees() {
    for body in [
        "strategy = static\nfee_ppm = 250",
        "strategy = revenue_max\nlearning_enabled = false",
        "strategy = ignore\nlearning_enabled = true",
        "strategy = ignore_fees\nlearning_enabled = true",
        "strategy = disable\nlearning_enabled = true",
        "strategy = nonsense\nlearning_enabled = true",
    ] {
        let adviser = fee(7);
        let decisions = evaluate_advised(&rules(body), &state(), Some(&adviser)).decisions;
        assert!(decisions.iter().all(|decision| !decision.learned), "{body}");
        assert_eq!(adviser.requests.borrow().len(), 0, "{body}");
    }
}

#[test]
fn a_small_learned_step_is_sent_unless_a_threshold_is_set_and_discounts_follow_the_rate() {
    let body = "strategy = revenue_max\nlearning_enabled = true\ninbound_fee_ppm = -500";
    let rates = |advised: u32| {
        let evaluation = evaluate_advised(&rules(body), &state(), Some(&fee(advised)));
        let target = evaluation.decisions[0].target.clone().unwrap();
        (target.fee_ppm, target.inbound_fee_ppm)
    };
    assert_eq!(rates(404), (Some(404), Some(-320)), "four fifths of the rate in force");
    assert_eq!(rates(200), (Some(200), Some(-160)), "four fifths of the rate to come");
    let quiet = "strategy = revenue_max\nlearning_enabled = true\nmin_fee_ppm_delta = 20";
    let evaluation = evaluate_advised(&rules(quiet), &state(), Some(&fee(404)));
    assert!(evaluation.decisions.iter().all(|decision| decision.update.is_none()));
}
