//! What was agreed about an incoming leg, as the note that the node keeps with it.
//!
//! The note outlives the agent, so that a leg is judged the same way after a restart. An operator
//! sees it beside the invoice; it must hold no secret.

use debal_htlc::Hold;
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, Digest, TransferId};
use std::fmt;
use std::str::FromStr;

const HEAD: &str = "DEBAL leg by channel ";
const UNTIL: &str = ", not to expire before block ";
const CYCLE: &str = ", cycle ";
const ALIAS: &str = ", alias ";

/// By which channel a leg must come, and how long it must last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) channel: ChannelId,
    pub(crate) expiry: Height,
    /// For the books, and for an agent that lost its journal. Earlier releases wrote none.
    pub(crate) cycle: Option<TransferId>,
    /// The id under which lnd records the HTLCs of a zero-conf channel.
    pub(crate) alias: Option<ChannelId>,
}

impl Terms {
    pub(crate) const fn new(hold: &Hold, cycle: Option<TransferId>) -> Self {
        Self { channel: hold.channel, expiry: hold.expiry, cycle, alias: None }
    }

    /// Whether both describe the same leg of the same cycle.
    pub(crate) fn same_leg(&self, other: &Self) -> bool {
        (self.channel, self.expiry, self.cycle) == (other.channel, other.expiry, other.cycle)
    }
}

impl fmt::Display for Terms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{HEAD}{}{UNTIL}{}", self.channel, self.expiry)?;
        self.cycle.map_or(Ok(()), |cycle| write!(f, "{CYCLE}{cycle}"))?;
        self.alias.map_or(Ok(()), |alias| write!(f, "{ALIAS}{alias}"))
    }
}

/// Splits an optional last field off a note.
fn split_last<'a, T: FromStr>(note: &'a str, label: &str) -> Result<(&'a str, Option<T>), ()> {
    match note.split_once(label) {
        Some((rest, value)) => Ok((rest, Some(value.parse().map_err(|_| ())?))),
        None => Ok((note, None)),
    }
}

impl FromStr for Terms {
    type Err = ();

    fn from_str(note: &str) -> Result<Self, ()> {
        let (channel, rest) =
            note.strip_prefix(HEAD).and_then(|rest| rest.split_once(UNTIL)).ok_or(())?;
        let (rest, alias) = split_last(rest, ALIAS)?;
        let (expiry, cycle) = split_last::<Digest>(rest, CYCLE)?;
        Ok(Self {
            channel: channel.parse().map_err(|_| ())?,
            expiry: Height(expiry.parse().map_err(|_| ())?),
            cycle: cycle.map(TransferId),
            alias,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_reads_back_and_a_strangers_does_not() {
        let channel = ChannelId::from_parts(800_000, 4, 1).unwrap();
        let terms = Terms { channel, expiry: Height(850_080), cycle: None, alias: None };
        let note = terms.to_string();
        assert_eq!(note, "DEBAL leg by channel 800000x4x1, not to expire before block 850080");
        assert_eq!(note.parse(), Ok(terms));
        let cycle = TransferId(debal_protocol::Digest([0xab; 32]));
        let labelled = Terms { cycle: Some(cycle), ..terms };
        assert_eq!(labelled.to_string(), format!("{note}, cycle {}", "ab".repeat(32)));
        assert_eq!(labelled.to_string().parse(), Ok(labelled));
        assert!(!labelled.same_leg(&terms), "another cycle under the same hash is another leg");
        assert!(format!("{note}, cycle ab").parse::<Terms>().is_err());
        let zero_conf = Terms { alias: ChannelId::from_parts(16_000_000, 0, 1), ..labelled };
        assert_eq!(zero_conf.to_string(), format!("{labelled}, alias 16000000x0x1"));
        assert_eq!(zero_conf.to_string().parse(), Ok(zero_conf));
        for other in ["", "coffee", "DEBAL leg by channel x, not to expire before block 1"] {
            assert_eq!(other.parse::<Terms>(), Err(()), "{other}");
        }
    }
}
