//! Selects whether the demand rule or the learned policy computes a channel's need. The other's
//! result is kept as advice for the operator.

use crate::manager::survey::WantedRebalance;
use debal_learn::needs::NeedModel;
use debal_liquidity::status::{PolicyAdvice, PolicyRequest};

/// The learned rebalancing policy, and whether it decides or only advises. By default there is
/// none, and needs follow from a fixed rule on demand.
#[derive(Clone, Debug, Default)]
pub struct Advisor {
    model: Option<NeedModel>,
    decides: bool,
}

impl Advisor {
    /// An advisor whose learned model only advises: needs follow from the fixed rule on demand.
    #[must_use]
    pub const fn advising(model: NeedModel) -> Self {
        Self { model: Some(model), decides: false }
    }

    /// An advisor whose learned model computes the needs, within the operator's targets and limits.
    #[must_use]
    pub const fn deciding(model: NeedModel) -> Self {
        Self { model: Some(model), decides: true }
    }

    pub(crate) const fn model(&self) -> Option<&NeedModel> {
        self.model.as_ref()
    }

    pub(crate) const fn decides(&self) -> bool {
        self.decides
    }
}

/// The rebalances that the fixed rule and the learned policy each recommend for a channel.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Advice {
    pub(crate) rule: Option<WantedRebalance>,
    pub(crate) learned: Option<WantedRebalance>,
}

impl Advice {
    pub(crate) fn report(self, advisor: &Advisor) -> PolicyAdvice {
        let request = |wanted: WantedRebalance| PolicyRequest {
            amount_msat: wanted.sat.saturating_mul(1_000),
            value_ppm: wanted.worth_ppm(),
        };
        PolicyAdvice {
            decided_by: if advisor.decides { "learned" } else { "rule" }.to_owned(),
            model: advisor.model().map(|model| model.name().to_owned()),
            rule: self.rule.map(request),
            learned: self.learned.map(request),
        }
    }
}
