//! The founding file of a network: its name, timetable and first members.
//!
//! No member is believed without its own signature over its VRF key: a wrong founding file would
//! fail every election, so it is refused here, by file and member.

use debal_crypto::{Binding, Domain, Identity, SignatureError, VrfKey};
use debal_htlc::{KeyBinding, LightningKey};
use debal_protocol::htlc::{Settlement, Timelocks};
use debal_protocol::limits::ROSTER_MAX;
use debal_protocol::roster::Member;
use debal_protocol::time::Timetable;
use debal_protocol::{Digest, NodeId, Signature};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// A founding file of 256 members is far below this; a larger one is refused unread.
pub const FILE_MAX_BYTES: u64 = 1024 * 1024;

/// One member as it stands in the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberEntry {
    /// Identity, hex.
    pub node: String,
    /// VRF key, hex.
    pub vrf: String,
    /// The identity's signature over VRF key and network, hex.
    pub signature: String,
    /// Election weight: public capacity in satoshi, at least 1.
    pub weight: u64,
}

/// The file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GenesisFile {
    /// Name of the network.
    pub network: String,
    /// When epoch 0 begins, Unix milliseconds.
    pub genesis_unix_ms: u64,
    /// Length of an epoch, milliseconds.
    pub epoch_ms: u64,
    /// First members.
    pub members: Vec<MemberEntry>,
}

/// The file as it is read: with what a network over Lightning has more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundingFile {
    /// Name of the network.
    pub network: String,
    /// When epoch 0 begins, Unix milliseconds.
    pub genesis_unix_ms: u64,
    /// Length of an epoch, milliseconds.
    pub epoch_ms: u64,
    /// How cycles move money; left out where they do it on the embedded ledger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settlement: Option<SettlementEntry>,
    /// First members.
    pub members: Vec<FounderEntry>,
}

/// Settlement over Lightning as it stands in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum SettlementEntry {
    /// By HTLCs between the members' Lightning nodes.
    Htlc {
        /// Blocks until the last leg of a cycle expires.
        last_blocks: u32,
        /// Blocks more for each leg before it: the time a member may be away.
        gap_blocks: u32,
    },
}

/// A first member, with its Lightning node if it has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FounderEntry {
    /// Identity, hex.
    pub node: String,
    /// VRF key, hex.
    pub vrf: String,
    /// The identity's signature over VRF key and network, hex.
    pub signature: String,
    /// Election weight: public capacity in satoshi, at least 1.
    pub weight: u64,
    /// Its Lightning node: both keys have signed each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lightning: Option<KeyBinding>,
}

impl From<MemberEntry> for FounderEntry {
    fn from(entry: MemberEntry) -> Self {
        let MemberEntry { node, vrf, signature, weight } = entry;
        Self { node, vrf, signature, weight, lightning: None }
    }
}

impl FounderEntry {
    /// The entry without the Lightning node.
    #[must_use]
    pub fn entry(&self) -> MemberEntry {
        let Self { node, vrf, signature, weight, .. } = self.clone();
        MemberEntry { node, vrf, signature, weight }
    }
}

impl From<GenesisFile> for FoundingFile {
    fn from(file: GenesisFile) -> Self {
        let GenesisFile { network, genesis_unix_ms, epoch_ms, members } = file;
        let members = members.into_iter().map(FounderEntry::from).collect();
        Self { network, genesis_unix_ms, epoch_ms, settlement: None, members }
    }
}

impl SettlementEntry {
    /// Settlement over Lightning with the usual timelocks.
    #[must_use]
    pub fn usual() -> Self {
        let Timelocks { last_blocks, gap_blocks } = Timelocks::default();
        Self::Htlc { last_blocks, gap_blocks }
    }

    /// The timelocks, if they leave time to come back.
    #[must_use]
    pub fn timelocks(self) -> Option<Timelocks> {
        let Self::Htlc { last_blocks, gap_blocks } = self;
        Timelocks::new(last_blocks, gap_blocks)
    }
}

/// A verified founding file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founding {
    /// Name of the network.
    pub name: String,
    /// Its id.
    pub network: Digest,
    /// Its timetable.
    pub timetable: Timetable,
    /// First members, ascending by identity.
    pub members: Vec<Member>,
    /// When legs expire, if cycles settle over Lightning.
    pub timelocks: Option<Timelocks>,
    /// The members' Lightning nodes.
    pub lightning: Vec<(NodeId, LightningKey)>,
}

/// Why a founding file is refused.
#[derive(Debug, thiserror::Error)]
pub enum GenesisError {
    /// The file cannot be read.
    #[error(
        "{path}: {source}; every member needs the same genesis file, get it from the network's \
         founder"
    )]
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's answer.
        source: std::io::Error,
    },
    /// The content is no founding file.
    #[error("{path}: {message}")]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong, with line and column where known.
        message: String,
    },
    /// One member is wrong.
    #[error("{path}: member {index} (counted from 0): {message}")]
    Member {
        /// The file.
        path: PathBuf,
        /// Which member.
        index: usize,
        /// What is wrong.
        message: String,
    },
}

/// The id of a network: nobody can join two networks by one signature.
#[must_use]
pub fn network_id(name: &str, timetable: &Timetable) -> Digest {
    let genesis = timetable.genesis_ms.to_be_bytes();
    let epoch = timetable.epoch_ms.to_be_bytes();
    Digest::of(Domain::NetworkId, &[name.as_bytes(), &genesis, &epoch])
}

/// The id of a network that settles so; members sign it.
#[must_use]
pub fn settled_id(name: &str, timetable: &Timetable, timelocks: Option<Timelocks>) -> Digest {
    let founding = network_id(name, timetable);
    let settlement = timelocks.map_or(Settlement::Ledger, |timelocks| Settlement::Htlc {
        timelocks,
        caps: debal_protocol::htlc::HtlcCaps::default(),
    });
    settlement.network_id(founding)
}

/// The line of the founding file that makes `identity` a member.
#[must_use]
pub fn member_entry(identity: &Identity, network: &Digest, weight: u64) -> MemberEntry {
    let Binding { node, vrf, signature } = identity.binding(network);
    MemberEntry {
        node: node.to_string(),
        vrf: vrf.to_string(),
        signature: signature.to_string(),
        weight,
    }
}

impl Founding {
    /// Reads and verifies a founding file.
    ///
    /// # Errors
    /// [`GenesisError`] names file and member.
    pub fn load(path: &Path) -> Result<Self, GenesisError> {
        let io = |source| GenesisError::Io { path: path.to_owned(), source };
        let content = |message| GenesisError::Content { path: path.to_owned(), message };
        std::fs::metadata(path).map_err(io)?;
        let text = debal_text::read(path, FILE_MAX_BYTES);
        let text = text.map_err(|error| content(error.to_string()))?;
        let strict = |text: &str| {
            let mut reader = serde_json::Deserializer::from_str(text);
            serde_path_to_error::deserialize::<_, FoundingFile>(&mut reader)
        };
        let file = debal_text::json(&text, strict).map_err(|refused| {
            content(match refused.cause(refused.error.inner().line()) {
                Some((line, cause)) => format!("line {line}: {cause}"),
                None => format!("{}: {}", refused.error.path(), refused.error.inner()),
            })
        })?;
        Self::check(path, &file)
    }

    /// Verifies the content of a file; `path` is for messages.
    ///
    /// # Errors
    /// As [`Founding::load`].
    pub fn verify(path: &Path, file: &GenesisFile) -> Result<Self, GenesisError> {
        Self::check(path, &file.clone().into())
    }

    /// Verifies the content of a file that may settle over Lightning.
    ///
    /// # Errors
    /// As [`Founding::load`].
    pub fn check(path: &Path, file: &FoundingFile) -> Result<Self, GenesisError> {
        let content = |message: &str| GenesisError::Content {
            path: path.to_owned(),
            message: message.to_owned(),
        };
        if !(Timetable::MIN_EPOCH_MS..=Timetable::MAX_EPOCH_MS).contains(&file.epoch_ms) {
            return Err(content("epoch_ms must be 1000 to 86400000"));
        }
        if file.members.is_empty() || file.members.len() > ROSTER_MAX {
            return Err(content("a network must have 1 to 256 founding members"));
        }
        let timetable = Timetable { genesis_ms: file.genesis_unix_ms, epoch_ms: file.epoch_ms };
        let timelocks = match file.settlement.map(SettlementEntry::timelocks) {
            None => None,
            Some(Some(timelocks)) => Some(timelocks),
            Some(None) => {
                let (least, most) = (Timelocks::MIN_BLOCKS, Timelocks::MAX_BLOCKS);
                return Err(content(&format!(
                    "settlement: last_blocks and gap_blocks must be {least} to {most}, so that an \
                     offline agent has time to claim its HTLCs"
                )));
            }
        };
        let network = settled_id(&file.network, &timetable, timelocks);
        let (mut members, mut lightning): (Vec<Member>, Vec<(NodeId, LightningKey)>) =
            (Vec::new(), Vec::new());
        for (index, entry) in file.members.iter().enumerate() {
            let wrong = |message| GenesisError::Member { path: path.to_owned(), index, message };
            let member = verified(&entry.entry(), &network).map_err(wrong)?;
            if members.iter().any(|other| other.node == member.node) {
                return Err(wrong("the same node is listed twice".to_owned()));
            }
            if let Some(bound) = &entry.lightning {
                bound.verify(&member.node, &network).map_err(|error| wrong(error.to_string()))?;
                if lightning.iter().any(|(_, key)| *key == bound.key) {
                    return Err(wrong("another member has the same Lightning node".to_owned()));
                }
                lightning.push((member.node, bound.key));
            }
            members.push(member);
        }
        members.sort_by_key(|member| member.node);
        let name = file.network.clone();
        Ok(Self { name, network, timetable, members, timelocks, lightning })
    }

    /// Whether `node` is a founding member.
    #[must_use]
    pub fn has(&self, node: &NodeId) -> bool {
        self.members.iter().any(|member| member.node == *node)
    }
}

/// Name of the file that keeps the binding of a member's Lightning node beside its identity: a
/// member that joins later has to show it.
const BINDING_FILE: &str = "lightning.json";
/// A binding has some 400 bytes.
const BINDING_MAX_BYTES: u64 = 4_096;

/// Keeps the binding of a member's Lightning node in its data directory.
///
/// # Errors
/// The file cannot be written.
pub fn keep_binding(directory: &Path, binding: &KeyBinding) -> std::io::Result<()> {
    let text = serde_json::to_string_pretty(binding).map_err(std::io::Error::other)?;
    std::fs::write(directory.join(BINDING_FILE), format!("{text}\n"))
}

/// The binding that a data directory keeps, if it has one.
///
/// # Errors
/// What is wrong with the file, for people.
pub fn kept_binding(directory: &Path) -> Result<Option<KeyBinding>, String> {
    let path = directory.join(BINDING_FILE);
    if !path.exists() {
        return Ok(None);
    }
    let text = debal_text::read(&path, BINDING_MAX_BYTES).map_err(|error| error.to_string());
    let read = text.and_then(|text| serde_json::from_str(&text).map_err(|e| e.to_string()));
    read.map(Some).map_err(|error| format!("{}: {error}", path.display()))
}

fn verified(entry: &MemberEntry, network: &Digest) -> Result<Member, String> {
    let Binding { node, vrf, .. } = binding(entry, network)?;
    Ok(Member { node, vrf, weight: entry.weight })
}

/// The key binding of an entry, verified for `network`.
///
/// # Errors
/// What is wrong with the entry, for people.
pub fn binding(entry: &MemberEntry, network: &Digest) -> Result<Binding, String> {
    let node: NodeId = entry.node.parse().map_err(|error| format!("node: {error}"))?;
    let vrf: VrfKey = entry.vrf.parse().map_err(|error| format!("vrf: {error}"))?;
    let signature: Signature =
        entry.signature.parse().map_err(|error| format!("signature: {error}"))?;
    if entry.weight == 0 {
        return Err("weight must be at least 1".to_owned());
    }
    let binding = Binding { node, vrf, signature };
    binding.verify(network).map_err(|error: SignatureError| {
        format!("{error}: the VRF key was signed for another network, name or epoch schedule")
    })?;
    Ok(binding)
}
