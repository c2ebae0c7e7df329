//! Selects the rule or the learned policy to set a channel's need, and keeps the other's advice.

use crate::survey::Wish;
use debal_learn::needs::NeedModel;
use debal_liquidity::status::{PolicyAdvice, PolicyRequest};

/// The learned policy and its role. The default has none, and the rule decides.
#[derive(Clone, Debug, Default)]
pub struct Advisor {
    model: Option<NeedModel>,
    decides: bool,
}

impl Advisor {
    /// The rule decides, and the model's advice is shown beside it.
    #[must_use]
    pub const fn advising(model: NeedModel) -> Self {
        Self { model: Some(model), decides: false }
    }

    /// The model decides, within the same targets, limits and settings as the rule.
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

/// Each policy's request for a channel below its target.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Advice {
    pub(crate) rule: Option<Wish>,
    pub(crate) learned: Option<Wish>,
}

impl Advice {
    pub(crate) fn report(self, advisor: &Advisor) -> PolicyAdvice {
        let request = |wish: Wish| PolicyRequest {
            amount_msat: wish.sat.saturating_mul(1_000),
            value_ppm: wish.worth_ppm(),
        };
        PolicyAdvice {
            decided_by: if advisor.decides { "learned" } else { "rule" }.to_owned(),
            model: advisor.model().map(|model| model.name().to_owned()),
            rule: self.rule.map(request),
            learned: self.learned.map(request),
        }
    }
}
