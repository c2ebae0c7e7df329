//! The client that sends payments and holds invoices.
//!
//! [`crate::lnd::Lnd`] cannot pay, whatever its macaroon allows. [`Payments`] can pay, but cannot
//! set a fee. It pays only over routes that the caller gives, and never repeats a payment.
//!
//! If the response to [`Payments::send_to_route`] is lost, the error is [`Error::Ambiguous`], and
//! [`Payments::payment`] returns the payment's state. lnd does not know a payment until it has
//! stored it, so an unknown payment must not be treated as failed.
//!
//! ```no_run
//! use debal_lightning::lnd::payments::{Hop, Outcome, Payments, Route};
//! # use debal_lightning::lnd::Config;
//! # use debal_lightning::lnd::payments::{PaymentAddress, PaymentHash};
//! # use debal_types::NodeKey;
//!
//! # async fn example(config: Config, hash: PaymentHash, address: PaymentAddress, peer: NodeKey)
//! #     -> Result<(), Box<dyn std::error::Error>> {
//! let lnd = Payments::new(config)?;
//! let expiry = lnd.get_info().await?.block_height + 80;
//! // Each hop is one HTLC, with its channel, amount and expiry.
//! let hop = Hop { channel: 879_609_302_227_419_137, to: peer, amount_msat: 5_000, expiry };
//! match lnd.send_to_route(hash, &Route::new(vec![hop], address)?).await? {
//!     Outcome::Paid { preimage: _ } => println!("paid"),
//!     Outcome::Failed(failure) => println!("failed: {failure}"),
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
pub use route::{Hop, Outcome, ReportedPolicy, Route, RouteFailure};
pub use track::{Payment, PaymentState};

use crate::lnd::client::{Lnd, Switch};
use crate::lnd::config::Config;
use crate::lnd::error::{Error, Result};
use crate::lnd::graph::{Edge, Graph};
use crate::lnd::permission::LIST_CHANNELS;
use crate::lnd::proto::lnrpc;
use crate::lnd::types::Identity;
use debal_text::printable;
use debal_types::NodeKey;
use method::{PAYMENTS, SIGN_MESSAGE};

/// The size limit of a message to sign, in bytes.
const MAX_MESSAGE_BYTES: usize = 4_096;

/// A client of one node that can pay. It may be used for concurrent calls.
pub struct Payments {
    lnd: Lnd,
}

impl std::fmt::Debug for Payments {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Payments(over {})", self.lnd.transport())
    }
}

impl Payments {
    /// Creates a client, without connecting.
    ///
    /// # Errors
    /// [`Error::Invalid`] without any address, or for a host that is neither a name nor an address.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::with_allow_list(config, PAYMENTS).map(|lnd| Self { lnd })
    }

    /// The changes of transport since this was last called, oldest first.
    pub fn take_switches(&self) -> Vec<Switch> {
        self.lnd.take_switches()
    }

    /// The node's key, version and height.
    pub async fn get_info(&self) -> Result<Identity> {
        self.lnd.get_info().await
    }

    /// All open channels, with how much each can carry now.
    pub async fn list_channels(&self) -> Result<Vec<OpenChannel>> {
        let channels = self.list_channels_with_aliases().await?;
        Ok(channels.into_iter().map(|(channel, _)| channel).collect())
    }

    /// Lists the open channels with their alias ids.
    pub async fn list_channels_with_aliases(&self) -> Result<Vec<(OpenChannel, Aliases)>> {
        let request = lnrpc::ListChannelsRequest { peer_alias_lookup: true, ..Default::default() };
        let response: lnrpc::ListChannelsResponse = self.lnd.call(LIST_CHANNELS, &request).await?;
        response
            .channels
            .iter()
            .map(|raw| Ok((OpenChannel::read(raw)?, Aliases::read(raw))))
            .collect()
    }

    /// The whole graph, our unannounced channels included: tens of megabytes on mainnet.
    ///
    /// # Errors
    /// [`Error::TooLarge`] over 128 MiB (four times that as JSON).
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

    /// Signs a message with the node's key, as `lncli signmessage` does.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty or very long message.
    pub async fn sign_message(&self, message: &[u8]) -> Result<String> {
        if message.is_empty() || message.len() > MAX_MESSAGE_BYTES {
            return Err(Error::Invalid("a message to sign must have 1 to 4,096 bytes".into()));
        }
        let request = lnrpc::SignMessageRequest { msg: message.to_vec() };
        let response: lnrpc::SignMessageResponse = self.lnd.call(SIGN_MESSAGE, &request).await?;
        Ok(printable(&response.signature, 200))
    }
}
