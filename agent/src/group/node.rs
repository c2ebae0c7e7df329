//! The Lightning node's key, signature and connections, as a group needs them.

use super::settings::Settings;
use crate::clock;
use crate::node::{Marker, MarkerError, NodeClient};
use crate::store::DataDir;
use debal_crypto::{Digest, Identity, NodeId, RealSuite, SeedFile, Suite};
use debal_lightning::node::KeyBinding;
use debal_lightning::node::peers::PeerLink;
use debal_lightning::node::{LightningNode, MemberNode};
use debal_protocol::group::certificate::{self, CertificateError, VerifiedCertificate};
use debal_protocol::group::{Crypto, Profile};
use std::path::Path;
use std::sync::Arc;

/// An error that prevents this node from participating in a group.
#[derive(Debug, thiserror::Error)]
pub(super) enum NodeError {
    #[error(transparent)]
    Node(#[from] debal_lightning::node::Error),
    #[error(transparent)]
    Identity(#[from] debal_crypto::SeedFileError),
    #[error("the macaroon does not allow {missing}. {advice}")]
    Permissions { missing: String, advice: String },
    #[error(
        "another DEBAL agent ({0}) already uses this Lightning node. Only one is allowed, so stop \
         that agent first"
    )]
    Taken(String),
}

#[derive(Clone)]
pub(super) struct Node {
    pub(super) client: Arc<dyn MemberNode>,
    pub(super) info: LightningNode,
    /// The node's custom messages, if it has them.
    pub(super) peers: Option<Arc<dyn PeerLink>>,
}

impl Node {
    pub(super) async fn connect(node: &NodeClient) -> Result<Self, NodeError> {
        let client = node.signer()?;
        Ok(Self { info: client.info().await?, client, peers: node.peers().ok() })
    }

    /// Builds our profile, in which the node and the agent's identity sign each other.
    pub(super) async fn profile(&self, keys: &Keys, group: &Digest) -> Result<Profile, NodeError> {
        let identity = keys.suite.identity();
        let signed = self.client.sign(&KeyBinding::text(&identity.node(), group)).await?;
        let binding = KeyBinding::new(identity, group, self.info.key, signed.trim().to_owned());
        let own = binding
            .signature
            .parse()
            .map_err(|error| debal_lightning::node::Error::Refused(format!("{error}")))?;
        let node = self.info.key;
        let signatures = (binding.node_signature, own);
        Ok(Profile::new(&keys.crypto(), group, node, signatures, clock::unix_ms()))
    }
}

/// Marks the node as used by this agent. Two agents would answer each other's messages, and offer
/// the same liquidity twice.
pub(super) async fn mark(settings: &Settings) -> Result<Option<Marker>, NodeError> {
    match settings.node.mark(&settings.directory, &settings.supervisor).await {
        Ok(marker) => Ok(Some(marker)),
        Err(MarkerError::Taken(other)) => Err(NodeError::Taken(other)),
        // An observer's macaroon cannot set the marker, and an observer offers nothing.
        Err(MarkerError::Node(debal_lightning::node::Error::Forbidden { .. })) => Ok(None),
        Err(MarkerError::Node(error)) => Err(error.into()),
    }
}

/// Refuses a macaroon that lacks a permission which a member in this mode needs.
pub(super) fn check_permissions(settings: &Settings) -> Result<(), NodeError> {
    settings
        .node
        .check_files()
        .map_err(|error| debal_lightning::node::Error::Refused(error.to_string()))?;
    // lnd itself validates a macaroon that cannot be read here.
    let Some(grants) = settings.node.grants() else { return Ok(()) };
    let requirements = settings.requirements();
    // The permission to change fees is not required for a member. The advice for a new macaroon
    // still includes it.
    let missing = requirements.without_policies().missing(&grants);
    if missing.is_empty() {
        return Ok(());
    }
    Err(NodeError::Permissions { missing: missing.join(", "), advice: requirements.advice() })
}

#[derive(Clone)]
pub(super) struct Keys {
    pub(super) suite: Arc<RealSuite>,
}

impl Keys {
    pub(super) fn open(directory: &Path) -> Result<Self, NodeError> {
        Ok(Self::of(SeedFile::in_directory(directory).open()?))
    }

    pub(super) fn open_or_create(directory: &Path) -> Result<Self, NodeError> {
        if DataDir::new(directory).has_identity() {
            return Self::open(directory);
        }
        Ok(Self::of(SeedFile::in_directory(directory).create()?))
    }

    pub(super) fn of(identity: Identity) -> Self {
        Self { suite: Arc::new(RealSuite::new(identity)) }
    }

    pub(super) fn identity(&self) -> NodeId {
        self.suite.node()
    }

    pub(super) fn crypto(&self) -> Crypto {
        Crypto::new(Arc::clone(&self.suite) as _, verify_binding)
    }
}

fn verify_binding(group: &Digest, profile: &Profile) -> bool {
    let binding = KeyBinding {
        key: profile.node,
        node_signature: profile.node_signature.clone(),
        signature: profile.binding_signature.to_string(),
    };
    binding.verify(&profile.identity, group).is_ok()
}

pub(crate) fn verify_certificate(file: &[u8]) -> Result<VerifiedCertificate, CertificateError> {
    // Verification uses no key of our own, so a placeholder identity is enough.
    let placeholder = Identity::from_seed(&[0; 32]).ok().map(Keys::of);
    let (keys, text) =
        placeholder.zip(str::from_utf8(file).ok()).ok_or(CertificateError::Format)?;
    certificate::verify(&keys.crypto(), text)
}
