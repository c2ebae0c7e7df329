//! `lightning.bake`: the macaroon that the agent bakes for itself, and the one that it bakes from.

use super::reader::Reader;
use debal_lightning::access::lnd_conf::find_macaroon;
use debal_lightning::lnd::{LndConfig, Prefer};
use std::path::PathBuf;

/// The name of a baked macaroon's file.
pub(crate) const BAKED_NAME: &str = "debal.macaroon";

/// The source and the destination of a baked macaroon.
#[derive(Clone, Debug)]
pub(crate) struct Baking {
    /// The node, with the macaroon that the operator has named, if any.
    pub(crate) place: LndConfig,
    pub(crate) file: PathBuf,
}

impl Baking {
    /// Returns `None` if baking is off, or if the operator's macaroon is restricted and so is used
    /// as it is.
    pub(super) fn read(read: &Reader, place: &LndConfig) -> Option<Self> {
        let file = super::volume::data_dir_in(read.path("data_dir")).join(BAKED_NAME);
        let baking = read.switch("lightning.bake").then(|| Self { place: place.clone(), file })?;
        (!baking.is_restricted()).then_some(baking)
    }

    /// Whether no macaroon has been baked yet.
    pub(crate) fn is_pending(&self) -> bool {
        matches!(self.file.try_exists(), Ok(false))
    }

    /// Whether the macaroon to bake from can be read, but lacks the permissions for baking.
    pub(crate) fn is_restricted(&self) -> bool {
        let config = self.admin_place().config(Prefer::Grpc).ok();
        let grants = config.and_then(|config| config.macaroon.grants().ok());
        grants.is_some_and(|grants| !debal_lightning::lnd::bakery::can_bake(&grants))
    }

    /// The connection settings with the macaroon to bake from: the operator's, or else lnd's admin
    /// macaroon. That is named explicitly, because the usual search in lnd's directory would find
    /// an earlier baked macaroon first.
    pub(crate) fn admin_place(&self) -> LndConfig {
        let macaroon = self.place.macaroon.clone().or_else(|| find_macaroon(&self.place, "admin"));
        LndConfig { macaroon, ..self.place.clone() }
    }
}
