//! Builds the group terms of a pass, and previews the offers of a node that is not yet a member.

use super::LiquidityService;
use crate::config::GroupConfig;
use debal_fees::NodeState;
use debal_liquidity::Mode;
use debal_rebalance::manager::GroupTerms;
use debal_rebalance::manager::preview::{OfferPreview, ProspectiveGroup};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest wait for the first pass after a start, or after leaving a group.
const FIRST_PASS_DEADLINE: Duration = Duration::from_secs(10);
const FIRST_PASS_POLL: Duration = Duration::from_millis(100);

/// Terms with the operator's limits, and without any channel.
pub(crate) fn group_terms(config: &GroupConfig) -> GroupTerms {
    GroupTerms {
        lend_band_ppm: config.lend_band_ppm,
        trusted_band_ppm: config.trusted_band_ppm,
        price_ppm: config.price_ppm,
        exposure_sat: config.exposure_sat,
        ..GroupTerms::default()
    }
}

/// The hypothetical group for which the preview computes offers: all public channels take part. In
/// `observe` mode a node offers nothing, so the preview then assumes `suggest` mode.
pub(super) fn prospective_group(config: &GroupConfig, state: &NodeState) -> ProspectiveGroup {
    let mut terms = group_terms(config);
    let public = state.channels.iter().filter(|channel| !channel.private);
    terms.public =
        public.map(|channel| channel.switches.confirmed_id.unwrap_or(channel.chan_id)).collect();
    let mode = match config.cycle_mode() {
        Mode::Observe => Mode::Suggest,
        mode => mode,
    };
    ProspectiveGroup { terms, mode }
}

impl LiquidityService {
    /// The limits that apply, or would apply, in a group.
    pub(crate) fn group_config(&self) -> GroupConfig {
        self.shared.cycles.group_config()
    }

    /// The offers that the last pass would have made to a group; `None` if no pass has ended yet.
    pub(crate) async fn offer_preview(&self) -> Option<OfferPreview> {
        let deadline = Instant::now() + FIRST_PASS_DEADLINE;
        loop {
            let preview = self.approvals().offer_preview();
            if preview.is_some() || Instant::now() >= deadline {
                return preview;
            }
            sleep(FIRST_PASS_POLL).await;
        }
    }
}
