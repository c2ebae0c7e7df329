//! The funding outputs that a Core Lightning node's channels have had.

use debal_fees::ids::{Funding, Fundings};
use debal_lightning::cln::records::{Event, Records, Tag};
use debal_lightning::cln::{Cln, Error, Result};
use std::collections::BTreeMap;

/// Reads the fundings from the on-chain movements. A node without that list is queried for each
/// spliced channel instead.
pub(super) async fn read(cln: &Cln) -> Result<Fundings> {
    let records = Records::beside(cln);
    match records.chain_moves().await {
        Err(Error::Unimplemented { .. }) => {}
        moves => return Ok(fundings_in(&moves?)),
    }

    let mut events = Vec::new();
    for channel in records.channels().await?.iter().filter(|channel| channel.was_spliced) {
        events.extend(records.funding_events(channel).await?);
    }
    Ok(fundings_in(&events))
}

/// Each channel's confirmed fundings, oldest first. A splice is recorded as the close of one
/// funding, and the opening of the next.
pub fn fundings_in(events: &[Event]) -> Fundings {
    let closes = events.iter().filter(|event| event.tag == Tag::ChannelClose);
    let closed_msat: BTreeMap<&String, u64> =
        closes.filter_map(|close| Some((close.outpoint.as_ref()?, close.debit_msat))).collect();

    let mut opens: Vec<&Event> =
        events.iter().filter(|event| event.tag == Tag::ChannelOpen).collect();
    opens.sort_by_key(|open| open.blockheight);

    let mut fundings = Fundings::new();
    for open in opens {
        let Some(point) = open.outpoint.clone().filter(|_| open.blockheight > 0) else { continue };
        let known = fundings.entry(open.account.clone()).or_default();
        if known.iter().any(|funding| funding.point == point) {
            continue;
        }

        // A splice adds the difference between our balances in the new and the previous funding.
        let before_msat = known.last().and_then(|last| closed_msat.get(&last.point));
        let added_msat =
            before_msat.map_or(0, |msat| super::signed(open.credit_msat) - super::signed(*msat));
        known.push(Funding { point, block: open.blockheight, at_s: open.timestamp, added_msat });
    }
    fundings
}
