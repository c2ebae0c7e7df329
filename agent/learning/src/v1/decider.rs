//! The choice between the learned node policy and its rule.

use crate::model::{Kind, ModelFile};
use crate::net::Net;
use crate::v1::policy::{ACTION_COUNT, FEATURE_COUNT};

/// Who decides about a channel end.
#[derive(Debug, Clone, PartialEq)]
pub enum Decider {
    /// A trained network.
    Model {
        /// Its name.
        name: String,
        /// Its version.
        version: u32,
        /// The network.
        net: Net,
    },
    /// The margin rule.
    Rule {
        /// Why no model decides.
        why: String,
    },
}

impl Decider {
    /// The policy in these bytes, or the rule and why.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let read = ModelFile::read(bytes).and_then(|file| {
            let net = file.network(Kind::Policy, FEATURE_COUNT, ACTION_COUNT)?;
            Ok((file, net))
        });
        match read {
            Ok((ModelFile { name, version, .. }, net)) => Self::Model { name, version, net },
            Err(refused) => Self::Rule { why: refused.to_string() },
        }
    }

    /// Who decides unless an operator names a model: the rule, for the trained policy has not
    /// beaten it by more than its interval (`debal learn evaluate --what policy`).
    pub fn shipped() -> Self {
        let why = "the trained policy is not significantly better than the rule";
        Self::Rule { why: why.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::tests::file;
    use crate::model::{FORECAST, POLICY};

    #[test]
    fn the_files_in_the_repository_are_whole() {
        assert!(matches!(Decider::from_bytes(POLICY), Decider::Model { version: 1, .. }));
        assert!(crate::v1::forecast::Residual::shipped().is_ok());
        assert!(POLICY.len().max(FORECAST.len()) <= 100 * 1_024);
        assert!(matches!(Decider::shipped(), Decider::Rule { .. }));
    }

    #[test]
    fn a_wrong_model_falls_back_to_the_rule_and_says_why() {
        let Decider::Rule { why } = Decider::from_bytes(&file().write()) else {
            panic!("a network of two inputs is no policy");
        };
        assert_eq!(why, "invalid network shape: it has 2 inputs and 1 outputs");
        let Decider::Rule { why } = Decider::from_bytes(&[]) else { panic!("nothing is no model") };
        assert_eq!(why, "this is not a model file");
    }
}
