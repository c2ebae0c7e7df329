//! A least-privilege client of Core Lightning, over the node's Unix socket (`lightning-rpc`).
//!
//! Start with [`Cln`], which reads channels, policies and forwards, and sets fees. It cannot pay.
//! [`payments`], [`peers`] and [`records`] have clients of their own, each with its own allow-list
//! of methods. Versions before 24.02 are refused, because they do not report both policies of a
//! channel.
//!
//! # Guarantees
//!
//! * A method that is not on the client's allow-list ([`allow_list`]) is never sent. The socket
//!   itself allows every method, including payments.
//! * `setchannel` is called only with a short channel id, because `all` or a peer's key would
//!   change other channels too.
//! * A write is never repeated. If its response is lost, the error is [`Error::Ambiguous`], and the
//!   channel's policy shows whether it took effect.
//! * Responses, histories and texts from the node are limited in size, and control characters are
//!   removed from texts.
//!
//! # Errors
//!
//! Any call can fail because the node is unreachable, because it refuses the call, or because its
//! response is invalid. A method's documentation lists only its other errors.
//!
//! # Example
//!
//! ```no_run
//! use debal_lightning::cln::{Cln, Timeouts};
//!
//! # async fn example() -> Result<(), debal_lightning::cln::Error> {
//! let cln = Cln::new("lightning-dir/bitcoin/lightning-rpc".into(), Timeouts::default());
//! let identity = cln.get_info().await?;
//! println!("{} runs core lightning {}", identity.node, identity.version);
//! # Ok(())
//! # }
//! ```

mod channel;
mod client;
mod error;
mod forward;
mod graph;
mod info;
mod method;
mod number;
pub mod payments;
pub mod peers;
pub mod records;
mod version;

pub use channel::{Applied, Channel, ListedChannels, PendingHtlc, Policy, PolicyUpdate};
pub use client::{Cln, Timeouts};
pub use error::{Error, Result};
pub use forward::{Forward, ForwardStatus, Resolved};
pub use graph::{GraphNode, HalfChannel};
pub use info::{Identity, Opening};
pub use method::{allow_list, create_rune};
pub use version::Version;
