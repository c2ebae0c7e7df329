//! Converts between the public [`Node`] trait and the engine's [`Payer`], in both directions.

use super::node::{Due, Node};
use crate::engine::node::{
    Arrival, Channel, ChannelAliases, Error, Graph, HopResult, Info, Payment, PaymentStatus,
    SendResult,
};
use crate::engine::payer::{
    HoldRequest, Payer, PayerError, PaymentHash, PaymentSecret, Preimage, Result,
};
use crate::engine::{ChannelId, NodeKey};
use crate::search::graph::Edge;
use async_trait::async_trait;

/// A reference to a [`Payer`], which can be made from a [`Node`] and used as one.
#[derive(Clone, Copy)]
pub struct PayerRef<'a>(Target<'a>);

#[derive(Clone, Copy)]
enum Target<'a> {
    Direct(&'a dyn Payer),
    Outside(OutsideNode<'a>),
}

impl<'a> PayerRef<'a> {
    /// Wraps a reference to a [`Payer`].
    pub const fn new(payer: &'a dyn Payer) -> Self {
        Self(Target::Direct(payer))
    }

    /// Adapts a [`Node`] to a [`Payer`]. If the node already wraps a payer, that is used directly.
    pub fn from_node(node: &'a dyn Node) -> Self {
        node.as_payer().map_or(Self(Target::Outside(OutsideNode(node))), Self::new)
    }
}

impl<'a> std::ops::Deref for PayerRef<'a> {
    type Target = dyn Payer + 'a;

    fn deref(&self) -> &Self::Target {
        match &self.0 {
            Target::Direct(payer) => *payer,
            Target::Outside(node) => node,
        }
    }
}

impl From<Error> for PayerError {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(_) => Self::rejected(error),
            Error::Lost(_) => Self::no_response(error),
        }
    }
}

impl From<PayerError> for Error {
    fn from(error: PayerError) -> Self {
        let text = error.to_string();
        if error.may_have_changed() { Self::Lost(text) } else { Self::Refused(text) }
    }
}

impl From<debal_lnd::Error> for Error {
    fn from(error: debal_lnd::Error) -> Self {
        PayerError::from(error).into()
    }
}

impl From<debal_cln::Error> for Error {
    fn from(error: debal_cln::Error) -> Self {
        PayerError::from(error).into()
    }
}

#[derive(Clone, Copy)]
struct OutsideNode<'a>(&'a dyn Node);

#[async_trait]
impl Payer for OutsideNode<'_> {
    async fn info(&self) -> Result<Info> {
        Ok(self.0.info().await?)
    }

    async fn channels(&self) -> Result<Vec<Channel>> {
        Ok(self.0.channels().await?)
    }

    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        Ok(self.0.channel_aliases().await?)
    }

    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(self.0.channel_points().await?)
    }

    async fn graph(&self) -> Result<Graph> {
        Ok(self.0.graph().await?)
    }

    async fn edges(&self, _: &[NodeKey], _: &[ChannelId]) -> Result<Option<Vec<Edge>>> {
        Ok(None)
    }

    async fn hop_results(&self) -> Vec<HopResult> {
        self.0.hop_results().await
    }

    fn is_graph_syncing(&self) -> bool {
        false
    }

    fn htlc_commit_fee_sat(&self, _: ChannelId) -> u64 {
        0
    }

    fn sees_inbound_fees(&self) -> bool {
        self.0.sees_inbound_fees()
    }

    async fn ready(&self) -> Result<()> {
        Ok(self.0.ready().await?)
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        let due = Due {
            hash: request.hash.0,
            msat: request.amount_msat,
            channel: request.last_hop.0,
            expiry: request.expiry,
        };
        let channels: Vec<u64> = request.channels.iter().map(|channel| channel.0).collect();

        // Unless overridden, `expect_labelled` and `expect_on_any` fall back to `Node::hold`.
        let secret = match request.label {
            Some(label) => self.0.expect_labelled(&due, &channels, label).await?,
            None => self.0.expect_on_any(&due, &channels).await?,
        };
        Ok(PaymentSecret::new(secret))
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        Ok(self.0.send(payment).await?)
    }

    async fn arrival(&self, hash: PaymentHash) -> Result<Arrival> {
        Ok(self.0.arrival(hash.0).await?)
    }

    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        Ok(self.0.settle(*preimage.expose()).await?)
    }

    async fn cancel(&self, hash: PaymentHash) -> Result<()> {
        Ok(self.0.cancel(hash.0).await?)
    }

    async fn status(&self, hash: PaymentHash) -> Result<PaymentStatus> {
        Ok(self.0.standing(hash.0).await?)
    }

    async fn delete_failed(&self, hash: PaymentHash) -> Result<()> {
        Ok(self.0.delete_failed(hash.0).await?)
    }
}

/// Makes `payer` hold the HTLC that `due` describes, and returns the payment secret.
///
/// # Errors
/// See [`Payer::hold`].
pub async fn hold(
    payer: &dyn Payer,
    due: &Due,
    channels: &[u64],
    label: Option<&str>,
) -> super::node::Result<[u8; 32]> {
    let request = HoldRequest {
        hash: PaymentHash(due.hash),
        amount_msat: due.msat,
        last_hop: ChannelId(due.channel),
        channels: channels.iter().copied().map(ChannelId).collect(),
        expiry: due.expiry,
        label,
    };
    Ok(*payer.hold(&request).await?.expose())
}

/// Implements the public `Node` trait for a type, given an expression that yields its `Payer`.
#[doc(hidden)]
#[macro_export]
macro_rules! impl_released_node {
    ($type:ty) => {
        $crate::impl_released_node!($type, |node| node);
    };
    ($type:ty, |$node:ident| $payer:expr) => {
        const _: () = {
            use $crate::engine::payer::{Payer, PaymentHash, Preimage};
            use $crate::hold;
            use $crate::node::{self, Due, Result};

            #[allow(clippy::needless_lifetimes, reason = "the type may have a lifetime too")]
            fn payer<'a>($node: &'a $type) -> &'a dyn Payer {
                $payer
            }

            #[async_trait::async_trait]
            impl node::Node for $type {
                fn as_payer(&self) -> Option<&dyn Payer> {
                    Some(payer(self))
                }
                async fn info(&self) -> Result<node::Info> {
                    Ok(payer(self).info().await?)
                }
                async fn ready(&self) -> Result<()> {
                    Ok(payer(self).ready().await?)
                }
                async fn channels(&self) -> Result<Vec<node::Channel>> {
                    let channels = payer(self).channels().await?;
                    Ok(channels.into_iter().map(node::Channel::with_htlcs_only).collect())
                }
                async fn channel_aliases(&self) -> Result<Vec<node::ChannelAliases>> {
                    Ok(payer(self).channel_aliases().await?)
                }
                async fn channel_points(&self) -> Result<Option<Vec<node::ChannelAliases>>> {
                    Ok(payer(self).channel_points().await?)
                }
                async fn graph(&self) -> Result<node::Graph> {
                    Ok(payer(self).graph().await?)
                }
                async fn hop_results(&self) -> Vec<node::HopResult> {
                    payer(self).hop_results().await
                }
                fn sees_inbound_fees(&self) -> bool {
                    payer(self).sees_inbound_fees()
                }
                async fn hold(&self, hash: [u8; 32], msat: u64) -> Result<[u8; 32]> {
                    hold(payer(self), &Due { hash, msat, channel: 0, expiry: 0 }, &[], None).await
                }
                async fn expect(&self, due: &Due) -> Result<[u8; 32]> {
                    hold(payer(self), due, &[], None).await
                }
                async fn expect_on_any(&self, due: &Due, channels: &[u64]) -> Result<[u8; 32]> {
                    hold(payer(self), due, channels, None).await
                }
                async fn expect_labelled(
                    &self,
                    due: &Due,
                    channels: &[u64],
                    label: &str,
                ) -> Result<[u8; 32]> {
                    hold(payer(self), due, channels, Some(label)).await
                }
                async fn send(&self, payment: &node::Payment) -> Result<node::End> {
                    Ok(payer(self).send(payment).await?)
                }
                async fn settle(&self, preimage: [u8; 32]) -> Result<()> {
                    Ok(payer(self).settle(&Preimage::new(preimage)).await?)
                }
                async fn arrival(&self, hash: [u8; 32]) -> Result<node::Arrival> {
                    Ok(payer(self).arrival(PaymentHash(hash)).await?)
                }
                async fn cancel(&self, hash: [u8; 32]) -> Result<()> {
                    Ok(payer(self).cancel(PaymentHash(hash)).await?)
                }
                async fn standing(&self, hash: [u8; 32]) -> Result<node::Standing> {
                    Ok(payer(self).status(PaymentHash(hash)).await?)
                }
                async fn delete_failed(&self, hash: [u8; 32]) -> Result<()> {
                    Ok(payer(self).delete_failed(PaymentHash(hash)).await?)
                }
            }
        };
    };
}

impl_released_node!(crate::engine::lnd::LndPayer);
impl_released_node!(crate::engine::cln::ClnPayer);
impl_released_node!(crate::engine::simulated::Network);
impl_released_node!(PayerRef<'_>, |reference| &**reference);
