//! Flow networks as an operator defines them: hubs and their leaves, directed links with fees,
//! times and limits, and automatic links between each leaf and its hub.
//!
//! Every omitted field has one documented default, and every error names its field.

mod build;
mod hubs;
mod read;

use std::collections::BTreeMap;

use thiserror::Error;

use crate::solver::exact::Decimal;

pub use read::{amount, read_network};
pub(crate) use read::{known_keys, present};

/// The largest amount that a place may hold, send or take: 2^61. The surpluses of all places
/// may add up to at most 2^62.
pub(crate) const AMOUNT_MAX: u64 = 1 << 61;
/// The most places or links of a network.
pub(crate) const NETWORK_MAX: usize = 4_000_000;

/// A place that holds funds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The place's unique name.
    pub id: String,
    /// The hub to which a leaf belongs. `None` for a hub.
    pub hub: Option<String>,
}

/// A directed link as defined.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Link {
    /// The source place.
    pub src: String,
    /// The destination place.
    pub dest: String,
    /// The fee per unit, in base units.
    pub variable_fee: Decimal,
    /// The fee for using the link at all, in base units.
    pub fixed_fee: Decimal,
    /// The duration of a transfer, in seconds.
    pub time_sec: Decimal,
    /// The maximum flow. `None` is unlimited, and zero closes the link.
    pub capacity: Option<u64>,
    /// The minimum flow, if the link is used.
    pub min_amount: u64,
    /// The largest amount of one transfer, if there is a limit. A plan splits a larger flow into
    /// several transfers, but counts the fixed fee and the time only once. To charge for every
    /// transfer, define parallel links with this limit as their capacity, and with different tags.
    pub transfer_limit: Option<u64>,
    /// Tells parallel links apart.
    pub tags: Vec<String>,
    /// A link that is switched off carries nothing.
    pub off: bool,
}

/// A network as an operator defines it, before it is checked.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkDefinition {
    /// The places, hubs and leaves, in any order.
    pub places: Vec<Place>,
    /// The links.
    pub links: Vec<Link>,
    /// Whether missing links between a leaf and its hub are added.
    pub auto_intra: bool,
}

/// A link with the numbers of its places. Messages call the edges `e0`, `e1` and so on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edge {
    /// The number of the source place.
    pub tail: u32,
    /// The number of the destination place.
    pub head: u32,
    /// Whether it was added automatically.
    pub auto: bool,
    /// The link as defined.
    pub link: Link,
}

/// A checked network: places and edges by number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Network {
    places: Vec<Place>,
    edges: Vec<Edge>,
    index: BTreeMap<String, u32>,
    /// The number of each place's hub. A hub and its leaves are called a *chain*.
    chains: Vec<u32>,
}

impl Network {
    /// The places in the order of the definition.
    pub fn places(&self) -> &[Place] {
        &self.places
    }

    /// The edges: automatic ones first, then the defined ones, each in their order.
    pub fn edges(&self) -> &[Edge] {
        &self.edges
    }

    /// The number of a place.
    pub fn place(&self, id: &str) -> Option<u32> {
        self.index.get(id).copied()
    }

    /// The name of a place.
    pub fn name(&self, place: u32) -> &str {
        &self.places[place as usize].id
    }

    /// The number of the hub of a place; a hub is its own.
    pub fn chain(&self, place: u32) -> u32 {
        self.chains[place as usize]
    }

    /// The hint "; did you mean ...?" for the unknown place name `wrong`. It is empty if no place
    /// has a similar name.
    pub(crate) fn nearest(&self, wrong: &str) -> String {
        build::nearest(wrong, self.index.keys())
    }

    /// Switches an edge off.
    ///
    /// # Errors
    /// [`InputError::Network`] if there is no such edge.
    pub fn switch_off(&mut self, edge: u32) -> Result<(), InputError> {
        let count = self.edges.len();
        let edge = self.edges.get_mut(edge as usize).ok_or_else(|| {
            InputError::network(format!("e{edge}"), format!("there are only {count} edges"))
        })?;
        edge.link.off = true;
        Ok(())
    }
}

/// The reason for which an input is rejected before solving.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InputError {
    /// The text is not valid JSON or TOML.
    #[error("{0}")]
    Syntax(#[from] crate::solver::document::SyntaxError),
    /// The network is wrong.
    #[error("{field}: {reason}")]
    Network {
        /// The path of the field, such as `network.edges[3].capacity`.
        field: String,
        /// A description of the error.
        reason: String,
    },
    /// A balance, target or other amount is wrong.
    #[error("{field}: {reason}")]
    Amount {
        /// The path of the field.
        field: String,
        /// A description of the error.
        reason: String,
    },
    /// A balance or target is given for a place that the network does not have.
    #[error("{field}: the network has no place {place:?}{hint}")]
    UnknownPlace {
        /// The path of the field.
        field: String,
        /// The place.
        place: String,
        /// A suffix for the message that suggests a similar name. It is empty if there is none.
        hint: String,
    },
    /// The mode is none of the known ones.
    #[error("mode: {given}; the modes are {known}")]
    Mode {
        /// The first part of the message, which says that the mode is unknown or missing.
        given: String,
        /// The names of the valid modes, separated by commas.
        known: String,
    },
    /// Surplus and deficit differ.
    #[error(
        "target: the targets add up to {wanted}, but the places with a target hold {held}: {} too \
         {}. A place without a target keeps its balance, so give each source a target, such as 0",
        .wanted.abs_diff(*.held),
        if .wanted > .held { "little" } else { "much" }
    )]
    Unbalanced {
        /// The total balance of the places with a target.
        held: u128,
        /// The sum of their targets.
        wanted: u128,
    },
}

impl InputError {
    /// An error in the network.
    pub fn network(field: impl Into<String>, reason: impl Into<String>) -> InputError {
        InputError::Network { field: field.into(), reason: reason.into() }
    }

    /// An error in an amount.
    pub fn amount(field: impl Into<String>, reason: impl Into<String>) -> InputError {
        InputError::Amount { field: field.into(), reason: reason.into() }
    }

    /// A stable, machine-readable name for this kind of error.
    pub fn kind(&self) -> &'static str {
        match self {
            InputError::Syntax(_) => "invalid_document",
            InputError::Network { .. } => "invalid_network",
            InputError::Amount { .. } => "invalid_amount",
            InputError::UnknownPlace { .. } => "unknown_place",
            InputError::Mode { .. } => "invalid_mode",
            InputError::Unbalanced { .. } => "unbalanced",
        }
    }

    /// The invalid field, if the error concerns one.
    pub fn field(&self) -> Option<&str> {
        match self {
            InputError::Network { field, .. }
            | InputError::Amount { field, .. }
            | InputError::UnknownPlace { field, .. } => Some(field),
            InputError::Mode { .. } => Some("mode"),
            InputError::Unbalanced { .. } => Some("target"),
            InputError::Syntax(_) => None,
        }
    }
}
