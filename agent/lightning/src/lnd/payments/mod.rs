//! The calls that move money, in a client of their own.
//!
//! [`crate::lnd::Lnd`] cannot pay, whatever its macaroon allows; a [`Payments`] can, and cannot set
//! a fee. What it must never do: let LND choose a route or a first channel, or send a payment
//! twice. [`Payments::send_to_route`] hands one payment over once. If its answer is lost the error
//! is [`Error::Ambiguous`], and [`Payments::payment`] tells the truth, with one trap: a payment
//! that is on its way to the node's disk is unknown there, so "unknown" never means "failed".
//!
//! ```no_run
//! use debal_lightning::lnd::payments::{Hop, Outcome, Payments, Route};
//!
//! # async fn example(config: debal_lightning::lnd::Config, hash:
//! debal_lightning::lnd::payments::PaymentHash,
//! #     address: debal_lightning::lnd::payments::PaymentAddress, peer:
//! NodeKey)
//! #     -> Result<(), Box<dyn std::error::Error>> {
//! let lnd = Payments::new(config)?;
//! let expiry = lnd.get_info().await?.block_height + 80;
//! // One HTLC a hop: over this channel, of this amount, until this height.
//! let hop = Hop { channel: 879_609_302_227_419_137, to: peer, amount_msat: 5_000, expiry };
//! match lnd.send_to_route(hash, &Route::new(vec![hop], address)?).await? {
//!     Outcome::Paid { preimage: _ } => println!("paid"),
//!     Outcome::Failed(failure) => println!("came back: {failure}"),
//!     Outcome::Known => println!("this hash was paid or tried before: nothing was sent"),
//! }
//! # Ok(())
//! # }
//! ```

mod channel;
mod cleanup;
mod id;
mod invoice;
pub(crate) mod method;
mod mission_control;
pub mod rebates;
mod route;
mod track;

pub use channel::{Aliases, ChannelHtlc, OpenChannel};
pub use id::{PaymentAddress, PaymentHash, Preimage};
pub use invoice::{HeldHtlc, HoldInvoice, Invoice, InvoiceState};
pub use method::allow_list;
pub use mission_control::PairResult;
pub use route::{Hop, Outcome, PolicyTold, Route, RouteFailure};
pub use track::{Payment, PaymentState};

use crate::lnd::client::{Lnd, Messages, Switch};
use crate::lnd::config::Config;
use crate::lnd::convert::{Reading, text};
use crate::lnd::error::{Error, Result};
use crate::lnd::graph::{Edge, Graph};
use crate::lnd::permission::LIST_CHANNELS;
use crate::lnd::proto::lnrpc;
use crate::lnd::types::Identity;
use debal_types::NodeKey;
use futures::stream::{BoxStream, StreamExt as _};
use method::{PAYMENTS, SIGN_MESSAGE};

/// Longest message to sign.
const MAX_MESSAGE: usize = 4_096;

/// A client of one node that may pay. Cheap calls may run side by side.
pub struct Payments {
    lnd: Lnd,
}

impl std::fmt::Debug for Payments {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Payments(over {})", self.lnd.transport())
    }
}

impl Payments {
    /// Prepares a client; nothing is dialled yet.
    ///
    /// # Errors
    /// [`Error::Invalid`] without any address, or for a host that is neither a name nor an address.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::calling(config, PAYMENTS).map(|lnd| Self { lnd })
    }

    /// The changes of transport since this was last called, oldest first.
    #[must_use]
    pub fn take_switches(&self) -> Vec<Switch> {
        self.lnd.take_switches()
    }

    /// The node's key, version and height.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn get_info(&self) -> Result<Identity> {
        self.lnd.get_info().await
    }

    /// All open channels, with how much each can carry now.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn list_channels(&self) -> Result<Vec<OpenChannel>> {
        let channels = self.list_channels_with_aliases().await?;
        Ok(channels.into_iter().map(|(channel, _)| channel).collect())
    }

    /// The same, with the alias ids of each channel.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn list_channels_with_aliases(&self) -> Result<Vec<(OpenChannel, Aliases)>> {
        let request = lnrpc::ListChannelsRequest { peer_alias_lookup: true, ..Default::default() };
        let answer: lnrpc::ListChannelsResponse = self.lnd.call(LIST_CHANNELS, &request).await?;
        answer
            .channels
            .iter()
            .map(|raw| Ok((OpenChannel::read(raw)?, Aliases::read(raw))))
            .collect()
    }

    /// The whole graph, our unannounced channels included: tens of megabytes on mainnet.
    ///
    /// # Errors
    /// [`Error::TooLarge`] over 128 MiB (four times that as JSON); those of any read.
    pub async fn describe_graph(&self) -> Result<Graph> {
        self.lnd.describe_graph().await
    }

    /// A channel of the graph; `None` if the graph lacks it.
    pub async fn edge(&self, channel_id: u64) -> Result<Option<Edge>> {
        match self.lnd.get_chan_info(channel_id).await {
            Err(Error::NotFound { .. }) => Ok(None),
            edge => edge.map(Some),
        }
    }

    /// The announced channels of a node.
    pub async fn edges_of(&self, node: &NodeKey) -> Result<Vec<Edge>> {
        match self.lnd.get_node_info(node, true).await {
            Err(Error::NotFound { .. }) => Ok(Vec::new()),
            node => Ok(node?.edges),
        }
    }

    /// What a transaction costs now, to confirm within so many blocks.
    ///
    /// # Errors
    /// Those of [`Lnd::estimate_fee`].
    pub async fn estimate_fee(&self, target_blocks: u32) -> Result<crate::lnd::FeeEstimate> {
        self.lnd.estimate_fee(target_blocks).await
    }

    /// Signs a message with the node's key, as `lncli signmessage` does.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty or very long message; those of any read.
    pub async fn sign_message(&self, message: &[u8]) -> Result<String> {
        if message.is_empty() || message.len() > MAX_MESSAGE {
            return Err(Error::Invalid("a message to sign must have 1 to 4,096 bytes".into()));
        }
        let request = lnrpc::SignMessageRequest { msg: message.to_vec() };
        let answer: lnrpc::SignMessageResponse = self.lnd.call(SIGN_MESSAGE, &request).await?;
        Ok(text(&answer.signature, 200))
    }

    /// A stream of decoded messages; it ends after its first error.
    async fn follow<M, T>(
        &self,
        name: &'static str,
        request: &impl prost::Message,
        read: fn(&M) -> Result<T>,
    ) -> Result<BoxStream<'static, Result<T>>>
    where
        M: prost::Message + Default + 'static,
        T: Send + 'static,
    {
        let method = self.lnd.allow_list().find(name)?;
        let opened = self.lnd.open(name, request).await?;
        let step = move |messages: Option<Messages>| async move {
            let mut messages = messages?;
            let item = match messages.next().await? {
                Ok(bytes) => M::decode(bytes.as_slice())
                    .map_err(|error| Reading(name).wrong(error.to_string()))
                    .and_then(|message| read(&message)),
                Err(failure) => Err(failure.into_error(method)),
            };
            let rest = item.is_ok().then_some(messages);
            Some((item, rest))
        };
        Ok(futures::stream::unfold(Some(opened), step).boxed())
    }
}
