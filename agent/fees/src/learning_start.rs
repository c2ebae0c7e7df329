//! The key `learning_start`, which is separate from [`crate::Property`] because its value is an
//! enumeration.

use crate::fault::{Fault, Place};
use serde::Serialize;

/// The rates at which a section's learning begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LearningStart {
    /// Each channel's current rate.
    #[default]
    MyRates,
    /// An estimate from other nodes' rates, on a steeper curve.
    MarketRates,
    /// Each channel's current rate, which an earlier installation has learned.
    LearnedRates,
}

impl LearningStart {
    /// The key in a rule file.
    pub const KEY: &str = "learning_start";
    /// All values, with the default first.
    pub const ALL: [Self; 3] = [Self::MyRates, Self::MarketRates, Self::LearnedRates];

    /// The value in a rule file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::MyRates => "my_rates",
            Self::MarketRates => "market_rates",
            Self::LearnedRates => "learned_rates",
        }
    }

    /// Parses a value. Also accepts the spelling of the dashboard and the manual, such as `"Market
    /// rates"`.
    pub fn named(text: &str) -> Option<Self> {
        let name = text.trim_matches(['"', '\'']).replace([' ', '-'], "_");
        Self::ALL.into_iter().find(|start| start.name().eq_ignore_ascii_case(&name))
    }
}

/// A section's `learning_start`, with its position.
#[derive(Clone, Debug)]
pub(crate) struct StartSetting {
    pub(crate) start: LearningStart,
    pub(crate) place: Place,
}

impl StartSetting {
    pub(crate) fn read(text: &str, place: &Place) -> Result<Self, Fault> {
        let start = LearningStart::named(text).ok_or_else(|| {
            let key = LearningStart::KEY;
            let names = LearningStart::ALL.map(LearningStart::name).join(", ");
            Fault::new(place, format!("'{text}' is not a valid value for {key}: {names}"))
        })?;
        Ok(Self { start, place: place.clone() })
    }
}
