//! Sets a channel's largest HTLC, and nothing else of its policy.

use crate::cln::client::Cln;
use crate::cln::error::Result;
use crate::cln::method::SET_CHANNEL;
use crate::cln::number::format_channel_id;
use serde::de::IgnoredAny;
use serde_json::json;

impl Cln {
    /// Sets a channel's largest HTLC. The node clamps it to what the channel can carry, and accepts
    /// the previous limit for another ten minutes.
    ///
    /// # Errors
    /// The errors of [`Cln::set_channel`].
    pub async fn set_max_htlc(&self, channel_id: u64, msat: u64) -> Result<()> {
        let params = json!({ "id": format_channel_id(channel_id), "htlcmax": msat });
        self.call::<IgnoredAny>(SET_CHANNEL, params).await.map(drop)
    }
}
