//! Warns of the keys in the fee rules that have no effect in this agent.

use crate::config::{FeeOptions, NodeAccess};
use debal_fees::{Property, Rules};
use debal_rebalance::manager::Mode;

const ROLLBACK: &[Property] = &[Property::EnableAutoRollback, Property::RollbackThreshold];
const BREAKER: &[Property] = &[
    Property::BreakerHourlyRate,
    Property::BreakerPending,
    Property::BreakerMode,
    Property::BreakerClear,
];
const INBOUND_FEES: &[Property] = &[
    Property::InboundBaseFee,
    Property::InboundFee,
    Property::InboundLevel,
    Property::InboundMode,
    Property::MinInboundFee,
    Property::MaxInboundFee,
    Property::MinInboundFeeDelta,
];

/// Returns one warning for each reason why keys have no effect. A warning names those keys, and the
/// position of the first one in the rule file.
pub(crate) fn keys_not_in_force(
    rules: &Rules,
    options: &FeeOptions,
    mode: Mode,
    node: &NodeAccess,
) -> Vec<String> {
    let mut warnings: Vec<String> = rules.ignored_keys().iter().map(ToString::to_string).collect();
    let is_cln = matches!(node, NodeAccess::Cln { .. });
    if !is_cln {
        warnings.extend(rules.impossible_discounts().iter().map(ToString::to_string));
    }
    let mut warn = |properties, cause| warnings.extend(warning(rules, properties, cause));
    if rules.place_of(Property::EnableAutoRollback).is_none() {
        warn(ROLLBACK, "no section sets enable_auto_rollback");
    } else if !options.auto_rollback {
        warn(ROLLBACK, "unset fees.auto_rollback in the agent's configuration");
    }
    if options.breaker.is_none() {
        warn(BREAKER, "set fees.circuitbreaker in the agent's configuration");
    } else if mode != Mode::Act {
        warn(BREAKER, "peer limits are changed only in act mode");
    }
    if is_cln {
        warn(INBOUND_FEES, "Core Lightning has no inbound fees, so delete such lines");
        warn(&[Property::TimeLockDelta], "Core Lightning has one delta for all channels");
    }
    warnings.into_iter().map(|warning| format!("Fee rules: {warning}")).collect()
}

/// The warning for those of `properties` that the rules set; `None` if they set none.
fn warning(rules: &Rules, properties: &[Property], cause: &str) -> Option<String> {
    let place = properties.iter().filter_map(|property| rules.place_of(*property)).min()?;
    let used = properties.iter().filter(|property| rules.place_of(**property).is_some());
    let keys: Vec<&str> = used.map(|property| property.name()).collect();
    Some(format!("{place}: not in force: {}; {cause}", keys.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_lightning::breaker::Breaker;

    fn warnings(text: &str, options: &FeeOptions, mode: Mode) -> Vec<String> {
        let mut read = |_: &str| Ok("[inner]\nstrategy = ignore_fees\ncb_mode = 1\n".to_owned());
        let rules = Rules::compile(text, "r", &mut read, debal_fees::Options::default()).unwrap();
        keys_not_in_force(&rules, options, mode, &NodeAccess::Cln { socket: "rpc".into() })
    }

    #[test]
    fn each_key_is_named_with_its_cause_until_it_is_in_force() {
        let text = "[a]\nstrategy = static\nfee_ppm = 1\nenable_auto_rollback = true\n\
                    rollback_threshold = 0.2\ncb_max_pending = 4\ninbound_fee_ppm = -1\n";
        let mut options = FeeOptions { auto_rollback: false, breaker: None, window_days: 90 };
        let inbound = "Fee rules: r:7:19: not in force: inbound_fee_ppm; Core Lightning has no \
                       inbound fees, so delete such lines";
        let all = warnings(text, &options, Mode::Act);
        assert!(
            all[0].contains("enable_auto_rollback, rollback_threshold; unset fees.auto"),
            "{all:?}"
        );
        assert!(all[1].contains("cb_max_pending; set fees.circuitbreaker"), "{all:?}");
        assert_eq!(all[2..], [inbound]);
        options.auto_rollback = true;
        options.breaker = Breaker::new("127.0.0.1:1").ok();
        assert!(warnings(text, &options, Mode::Suggest)[0].ends_with("only in act mode"));
        assert_eq!(warnings(text, &options, Mode::Act), [inbound]);
    }

    #[test]
    fn an_included_file_counts_and_a_flag_that_is_false_does_not() {
        let text = "[a]\nstrategy = use_config\nconfig_file = inner\nenable_auto_rollback = no\n";
        let all = warnings(
            text,
            &FeeOptions { auto_rollback: false, breaker: None, window_days: 90 },
            Mode::Act,
        );
        assert!(all.len() == 1 && all[0].contains("inner:3:11: not in force: cb_mode;"), "{all:?}");
    }
}
