//! Divides a cycle's cost among its parties, within their bids and asks.

use super::amounts::{Amounts, Forwarder};
use super::{Participant, Route};
use debal_protocol::cycles::limits::HOP_MSAT;
use debal_protocol::cycles::{Hop, Party};
use debal_types::ChannelId;

/// An extra fee changes the amounts, and those change the prices. A route is dropped if they have
/// not converged after this many passes.
const PASSES: usize = 4;

/// A party's offer, applied to the amounts of one cycle.
struct Quote {
    /// The least that the party charges for sending.
    ask_msat: u64,
    /// The most that the party pays for receiving.
    bid_msat: u64,
}

/// A party's side of the agreement.
struct Allocation {
    /// The party's income for sending.
    price_msat: u64,
    /// The party's part of the cycle's cost.
    share_msat: u64,
}

struct Split {
    /// The parties' allocations, in the order of their quotes.
    allocations: Vec<Allocation>,
    surplus_msat: u64,
}

pub(super) struct SharedCosts {
    pub(super) hops: Vec<Hop>,
    pub(super) parties: Vec<Party>,
    /// The amount by which the bids exceed the asks and the non-members' fees.
    pub(super) surplus_msat: u64,
}

fn scaled(msat: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = (u128::from(msat) * u128::from(numerator)).checked_div(denominator.into());
    u64::try_from(scaled.unwrap_or(0)).unwrap_or(u64::MAX)
}

/// Lowers the bids and raises the asks by the same fraction, until the shares equal the cost.
/// `None` if the bids do not cover the asks and the non-members' fees, `external_msat`.
fn split(quotes: &[Quote], external_msat: u64) -> Option<Split> {
    let asks_msat: u64 = quotes.iter().map(|quote| quote.ask_msat).sum();
    let bids_msat: u64 = quotes.iter().map(|quote| quote.bid_msat).sum();
    let surplus_msat = bids_msat.checked_sub(asks_msat + external_msat)?;

    let price_msat = |quote: &Quote| {
        quote.ask_msat + scaled(quote.ask_msat, surplus_msat, asks_msat + bids_msat)
    };
    let cost_msat = external_msat + quotes.iter().map(price_msat).sum::<u64>();
    let allocate = |quote: &Quote| Allocation {
        price_msat: price_msat(quote),
        share_msat: scaled(quote.bid_msat, cost_msat, bids_msat),
    };
    let mut allocations: Vec<Allocation> = quotes.iter().map(allocate).collect();

    // The shares were rounded down. The first parties whose bids have room pay the remainder.
    let shares_msat: u64 = allocations.iter().map(|allocation| allocation.share_msat).sum();
    let mut remainder_msat = cost_msat - shares_msat;
    for (allocation, quote) in allocations.iter_mut().zip(quotes) {
        let added_msat = remainder_msat.min(quote.bid_msat - allocation.share_msat);
        allocation.share_msat += added_msat;
        remainder_msat -= added_msat;
    }
    Some(Split { allocations, surplus_msat })
}

impl Participant<'_> {
    fn received_msat(&self, hops: &[Hop]) -> u64 {
        hops[(self.hop + hops.len() - 1) % hops.len()].amount_msat
    }

    fn fee_msat(&self, hops: &[Hop]) -> u64 {
        self.received_msat(hops).saturating_sub(hops[self.hop].amount_msat)
    }

    /// The party's ask and bid for `hops`; `None` if the amounts exceed its offers.
    fn quote(&self, hops: &[Hop]) -> Option<Quote> {
        let sent_msat = hops[self.hop].amount_msat;
        let ask_msat = self.send.price_msat(sent_msat).filter(|msat| *msat <= HOP_MSAT)?;
        let offered_msat = self.receive.price_msat(self.received_msat(hops))?.min(HOP_MSAT);

        let affordable_msat = ask_msat.saturating_add(self.member.budget_msat);
        let bid_msat = if self.pays { offered_msat.min(affordable_msat) } else { 0 };
        Some(Quote { ask_msat, bid_msat })
    }
}

impl Route<'_> {
    /// The hops and the shares of the cycle on which `msat` arrive, if the bids pay for it.
    ///
    /// A rebate cannot be negative. So a forwarder whose price exceeds its fee and its share gets
    /// the difference as an extra fee.
    pub(super) fn share_costs(&self, msat: u64) -> Option<SharedCosts> {
        let forwarders: Vec<Forwarder> = self.forwarders().collect();
        let mut amounts = Amounts::new(&self.market.network.graph, &self.arcs, msat);

        for _ in 0..PASSES {
            let tagged = amounts.tagged_hops(&forwarders)?.into_iter();
            let hops: Vec<Hop> =
                tagged.map(|hop| Hop::new(ChannelId(hop.id), hop.amount_msat, hop.delta)).collect();
            let quotes: Vec<Quote> =
                self.seats.iter().map(|seat| seat.quote(&hops)).collect::<Option<_>>()?;

            let first = hops.first().filter(|hop| hop.amount_msat <= HOP_MSAT)?;
            let fees_msat = first.amount_msat - hops.last()?.amount_msat;
            let internal_msat: u64 = self.seats[1..].iter().map(|seat| seat.fee_msat(&hops)).sum();
            let Split { allocations, surplus_msat } = split(&quotes, fees_msat - internal_msat)?;

            let mut has_converged = true;
            for (seat, allocation) in self.seats.iter().zip(&allocations).skip(1) {
                let short_msat = (allocation.price_msat + seat.least_rebate_msat)
                    .saturating_sub(seat.fee_msat(&hops) + allocation.share_msat);
                if short_msat > 0 {
                    // Add a small margin, because the extra fee itself raises amounts and prices.
                    amounts.extras_msat[seat.hop] += short_msat + short_msat / 100 + 2;
                    has_converged = false;
                }
            }

            if has_converged {
                let parties = self.seats.iter().zip(allocations).map(|(seat, allocation)| {
                    let Allocation { price_msat, share_msat } = allocation;
                    Party::new(seat.member.key, seat.hop as u8, price_msat, share_msat)
                });
                return Some(SharedCosts { hops, parties: parties.collect(), surplus_msat });
            }
        }
        None
    }
}
