//! Sets a channel's largest HTLC, and nothing else of its policy.

use crate::cln::client::Cln;
use crate::cln::error::Result;
use crate::cln::method::SET_CHANNEL;
use crate::cln::number::channel_text;
use serde::de::IgnoredAny;
use serde_json::json;

impl Cln {
    /// The node applies at most what the channel can carry. It accepts the previous limit for
    /// another ten minutes.
    ///
    /// # Errors
    /// Those of [`Cln::set_channel`].
    pub async fn set_max_htlc(&self, channel_id: u64, msat: u64) -> Result<()> {
        let params = json!({ "id": channel_text(channel_id), "htlcmax": msat });
        self.call::<IgnoredAny>(SET_CHANNEL, params).await.map(drop)
    }
}
