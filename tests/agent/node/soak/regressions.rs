//! The shrunk steps of faults that seeds have found, and that need the soak's clock.

use super::machine::Implementation;
use super::operator::Operator;
use super::package::Account;
use super::steps::{Action, AgentState, Incident, Mishap, Naming, Prelude, Rules, Step};
use super::world::Call;
use debal_test_support::needs;

/// An action beside a running agent, without a fault.
const fn plain_step(action: Action) -> Step {
    Step {
        number: 0,
        action,
        state: AgentState::Running,
        mode: "observe",
        rules: Rules::None,
        prelude: Prelude::Nothing,
        naming: Naming::DataDirOption,
        account: Account::Agent,
        incident: None,
        is_killed: false,
    }
}

/// Runs one action of a running agent, with a mishap at its first call of a kind.
fn assert_copes(node: Implementation, action: Action, mishap: Mishap, call: Call) {
    let mut operator = Operator::new(node, 0);
    let incident = Some(Incident { mishap, call, nth: 1 });
    operator.take(Step { incident, ..plain_step(action) });

    let transcript = operator.oracle.transcript.join("\n");
    let has_struck = transcript.contains(&format!("{mishap:?} at "));
    assert!(has_struck && operator.oracle.violations.is_empty(), "{transcript}");
}

#[needs(faketime)]
#[test]
fn a_node_that_keeps_refusing_payments_is_reported_with_its_error() {
    assert_copes(Implementation::Cln, Action::AgentPays, Mishap::NodeKeepsRefusing, Call::Send);
}

#[needs(faketime)]
#[test]
fn a_kill_before_the_holders_claim_leaves_no_htlc_held_and_no_fee_booked() {
    assert_copes(Implementation::Cln, Action::AgentPays, Mishap::AgentIsKilledBefore, Call::Settle);
}

#[needs(faketime)]
#[test]
fn a_close_that_lnd_has_yet_to_report_starts_no_series_of_passes() {
    let mut operator = Operator::new(Implementation::Lnd, 0);
    operator.take(Step { prelude: Prelude::PeerClosesByForce, ..plain_step(Action::AgentPays) });

    assert!(operator.oracle.violations.is_empty(), "{}", operator.oracle.transcript.join("\n"));
}
