//! Which hop of a payment was refused, in the words of whoever refused it.
//!
//! Signed by the refuser, so that a party can only blame itself. It is advice for the sender's next
//! route: no lock, no balance and no decision may ever depend on one.

use crate::ids::TransferId;
use crate::plan::Hop;
use crate::refusal::Refusal;
use crate::reject::Reject;
use crate::wire::codec;
use debal_crypto::{Domain, NodeId, Signature, Suite};
use serde::{Deserialize, Serialize};

/// A refused hop and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The hop that its payer did not lock; the number of hops if the recipient refused.
    pub hop: u8,
    /// Why.
    pub reason: Refusal,
    /// The refuser's signature over the payment, the hop and the reason.
    pub signature: Signature,
}

impl Failure {
    /// What the node of `suite` says of a hop it refused.
    ///
    /// # Errors
    /// [`Reject`] never happens for this type.
    pub fn sign(
        suite: &dyn Suite,
        transfer: TransferId,
        hop: u8,
        reason: Refusal,
    ) -> Result<Self, Reject> {
        let bytes = codec::encode(&(transfer, hop, reason))?;
        Ok(Self { hop, reason, signature: suite.sign(Domain::PaymentFailure, &bytes) })
    }

    /// Checks that who stands at the refused hop of this payment's route said so.
    ///
    /// # Errors
    /// [`Reject`] if the hop is not on the route or the signature fails.
    pub fn verify(
        &self,
        suite: &dyn Suite,
        transfer: TransferId,
        hops: &[Hop],
    ) -> Result<(), Reject> {
        let refuser = refuser(self.hop, hops);
        let refuser = refuser.ok_or(Reject::malformed("failure", "no such hop on the route"))?;
        let bytes = codec::encode(&(transfer, self.hop, self.reason))?;
        suite.verify(&refuser, Domain::PaymentFailure, &bytes, &self.signature)?;
        Ok(())
    }
}

/// Whose refusal ends a payment at `hop`.
fn refuser(hop: u8, hops: &[Hop]) -> Option<NodeId> {
    let hop = usize::from(hop);
    if hop == hops.len() {
        hops.last().map(|last| last.payee)
    } else {
        hops.get(hop).map(|refused| refused.payer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::amount::Msat;
    use crate::ids::ChannelId;
    use debal_crypto::{Digest, Identity, RealSuite};

    #[test]
    fn a_party_can_only_blame_itself() {
        let [sender, forwarder, recipient] =
            [1, 2, 3].map(|seed| RealSuite::new(Identity::from_seed(&[seed; 32]).unwrap()));
        let hop = |payer: &RealSuite, payee: &RealSuite| Hop {
            channel: ChannelId(1),
            payer: payer.node(),
            payee: payee.node(),
            amount_msat: Msat(1),
        };
        let hops = [hop(&sender, &forwarder), hop(&forwarder, &recipient)];
        let id = TransferId(Digest([7; 32]));
        let by = |who: &RealSuite, hop| Failure::sign(who, id, hop, Refusal::Fee).unwrap();
        assert_eq!(by(&forwarder, 1).verify(&sender, id, &hops), Ok(()));
        assert_eq!(by(&recipient, 2).verify(&sender, id, &hops), Ok(()));
        assert!(matches!(by(&forwarder, 2).verify(&sender, id, &hops), Err(Reject::Signature(_))));
        assert!(matches!(
            by(&recipient, 3).verify(&sender, id, &hops),
            Err(Reject::Malformed { .. })
        ));
        let other = Failure { reason: Refusal::Insufficient, ..by(&forwarder, 1) };
        assert!(matches!(other.verify(&sender, id, &hops), Err(Reject::Signature(_))));
    }
}
