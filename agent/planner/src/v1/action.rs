//! What a channel end asks for or lends, as every policy answers it, and the same as the protocol's
//! figures.
//!
//! The one place where a bid becomes steps of urgency, beside [`super::values`], where they become
//! value again. It must never decide anything: policies do.

use crate::v1::values::URGENCY_PPM;
use debal_protocol::steer::ChannelTarget;

/// What an end asks for or lends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Action {
    /// Local balance it wants, ppm of the capacity.
    pub target_ppm: u32,
    /// What it bids for getting there, ppm of the amount moved; 0 is no request.
    pub weight_ppm: u32,
    /// How far from the target it lets others move it for their own needs, ppm of the capacity.
    pub lend_ppm: u32,
}

impl Action {
    /// No request, nothing lent.
    pub const NONE: Self = Self { target_ppm: 500_000, weight_ppm: 0, lend_ppm: 0 };

    /// The same for the core. An end that asks lends nothing and is content with nothing but its
    /// target; one that does not ask wants nothing as far as it lends. Lending costs others
    /// `price_ppm`, and what is asked for may cost the bid, up to `fee_max_ppm`.
    #[must_use]
    pub fn steer(self, price_ppm: u32, fee_max_ppm: u32) -> ChannelTarget {
        let asks = self.weight_ppm > 0;
        let band_ppm = if asks { 0 } else { self.lend_ppm };
        let steps = (i64::from(self.weight_ppm) / URGENCY_PPM).max(1);
        ChannelTarget {
            target_ppm: self.target_ppm,
            lend_band_ppm: band_ppm,
            dead_band_ppm: band_ppm,
            price_ppm,
            fee_max_ppm: if asks { self.weight_ppm.min(fee_max_ppm) } else { fee_max_ppm },
            urgency: asks.then(|| u8::try_from(steps).unwrap_or(u8::MAX)),
            forecast: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_that_asks_lends_nothing_and_bids_in_steps_of_urgency() {
        let asks = Action { target_ppm: 460_000, weight_ppm: 500, lend_ppm: 9 }.steer(7, 300);
        assert_eq!((asks.target_ppm, asks.lend_band_ppm, asks.dead_band_ppm), (460_000, 0, 0));
        assert_eq!((asks.urgency, asks.fee_max_ppm, asks.price_ppm), (Some(125), 300, 7));
        let of = |weight_ppm| Action { weight_ppm, ..Action::NONE }.steer(0, 300);
        assert_eq!((of(1).urgency, of(1).fee_max_ppm), (Some(1), 1), "the smallest bid is a bid");
        assert_eq!(of(10_000).urgency, Some(u8::MAX));
    }

    #[test]
    fn an_end_that_does_not_ask_wants_nothing_as_far_as_it_lends() {
        let lends = Action { lend_ppm: 200_000, ..Action::NONE }.steer(7, 300);
        assert_eq!((lends.lend_band_ppm, lends.dead_band_ppm), (200_000, 200_000));
        assert_eq!((lends.urgency, lends.fee_max_ppm), (None, 300));
    }
}
