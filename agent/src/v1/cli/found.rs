//! Founding a network: each member's signed line, and the file made of them.
//!
//! Every line is checked when it is made and again when the file is: a wrong founding file would
//! only fail later, on every member at once.

use super::{Founder, Network};
use crate::cli::{Failure, Shown, show};
use crate::config::{AgentConfig, Founding, Sources};
use crate::v1::genesis::{
    FounderEntry, FoundingFile, SettlementEntry, keep_binding, member_entry, settled_id,
};
use crate::v1::lightning;
use debal_crypto::{Digest, Identity, SeedFile};
use debal_htlc::KeyBinding;
use debal_protocol::htlc::Timelocks;
use debal_protocol::time::Timetable;
use serde_json::json;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Lines of 256 members are far below this; more is refused.
const LINES_MAX_BYTES: u64 = 1024 * 1024;

impl Network {
    fn timetable(&self) -> Timetable {
        Timetable { genesis_ms: self.genesis_unix_ms, epoch_ms: self.epoch_ms }
    }

    fn timelocks(&self) -> Result<Option<Timelocks>, Failure> {
        if !self.htlc {
            return Ok(None);
        }
        let usual = Timelocks::default();
        let last = self.last_blocks.unwrap_or(usual.last_blocks);
        let gap = self.gap_blocks.unwrap_or(usual.gap_blocks);
        Timelocks::new(last, gap).map(Some).ok_or_else(|| {
            let (least, most) = (Timelocks::MIN_BLOCKS, Timelocks::MAX_BLOCKS);
            Failure::invalid(format!("--last-blocks and --gap-blocks must be {least} to {most}"))
        })
    }
}

/// `debal member`.
pub fn member(directory: &Path, network: &Network, founder: &Founder) -> Result<Shown, Failure> {
    let identity = SeedFile::in_directory(directory)
        .open()
        .map_err(|error| Failure::failed(format!("{error}; `debal init` creates an identity")))?;
    let id = settled_id(&network.network, &network.timetable(), network.timelocks()?);
    let mut entry = FounderEntry::from(member_entry(&identity, &id, network.weight));
    if network.htlc {
        let binding = bound(&identity, &id, founder)?;
        // Who joins later shows it to the members.
        keep_binding(directory, &binding).map_err(|error| {
            Failure::failed(format!(
                "cannot save the node's signature in {}: {error}",
                directory.display()
            ))
        })?;
        entry.lightning = Some(binding);
    }
    let entry = json!(entry);
    let text = format!("{entry}\n");
    Ok(Shown::new(entry, text))
}

/// The identity's Lightning node, both keys having signed: by the node that the configuration
/// names, or by what its owner typed.
fn bound(identity: &Identity, network: &Digest, founder: &Founder) -> Result<KeyBinding, Failure> {
    let node = identity.node();
    let text = KeyBinding::text(&node, network);
    let (key, signature) = match (&founder.lightning_key, &founder.node_signature) {
        (Some(key), Some(signature)) => {
            let key = key.parse().map_err(|error| {
                Failure::invalid(format!(
                    "--lightning-key: {error}; expected the node's public key of 66 hex digits"
                ))
            })?;
            (key, signature.trim().to_owned())
        }
        _ => match &founder.config {
            Some(config) => signed_by_node(config, &text)?,
            None => {
                return Err(Failure::invalid(format!(
                    "a network that settles over Lightning needs the signature of this member's \
                     node. Pass the agent's configuration with --config, or sign this text with \
                     the node:\n  lncli signmessage --msg \"{text}\"\n  lightning-cli signmessage \
                     \"{text}\"\n\
                     and pass --lightning-key KEY --node-signature SIGNATURE (Core Lightning: \
                     zbase)"
                )));
            }
        },
    };
    let binding = KeyBinding::new(identity, network, key, signature);
    binding.verify(&node, network).map_err(|error| Failure::invalid(error.to_string()))?;
    Ok(binding)
}

fn signed_by_node(
    config: &Path,
    text: &str,
) -> Result<(debal_htlc::LightningKey, String), Failure> {
    let environment = std::env::vars().collect();
    let sources = Sources { file: Some(config.to_owned()), environment, flags: Vec::new() };
    let loaded = AgentConfig::load(sources).map_err(|e| Failure::invalid(e.to_string()))?;
    let Some(access) = loaded.lightning else {
        let text =
            format!("{}: no Lightning node is configured (lightning.grpc, ...)", config.display());
        return Err(Failure::invalid(text));
    };
    let failed = |error: &dyn std::fmt::Display| Failure::failed(error.to_string());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| failed(&error))?.block_on(async {
        let node = lightning::connect(&access.node).await.map_err(|error| failed(&error))?;
        let info = node.info().await.map_err(|error| failed(&error))?;
        let signature = node.sign(text).await.map_err(|error| failed(&error))?;
        Ok((info.key, signature))
    })
}

/// `debal genesis`.
pub fn genesis(network: &Network, lines: &[PathBuf], out: &Path) -> Result<Shown, Failure> {
    let mut members = Vec::new();
    for path in lines {
        let text = read(path)?;
        for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            let entry: FounderEntry = serde_json::from_str(line.trim()).map_err(|error| {
                Failure::invalid(format!(
                    "{}:{}: {error}; each line must be the output of `debal member`",
                    path.display(),
                    number + 1
                ))
            })?;
            members.push(entry);
        }
    }
    let settlement = network.timelocks()?.map(|Timelocks { last_blocks, gap_blocks }| {
        SettlementEntry::Htlc { last_blocks, gap_blocks }
    });
    let file = FoundingFile {
        network: network.network.clone(),
        genesis_unix_ms: network.genesis_unix_ms,
        epoch_ms: network.epoch_ms,
        settlement,
        members,
    };
    let founding =
        Founding::check(out, &file).map_err(|error| Failure::invalid(error.to_string()))?;
    let failed =
        |error: &dyn std::fmt::Display| Failure::failed(format!("{}: {error}", out.display()));
    let text = serde_json::to_string_pretty(&file).map_err(|error| failed(&error))?;
    // A founding file that exists may have members already: it is never overwritten.
    let made = std::fs::File::options().write(true).create_new(true).open(out);
    let written = made
        .and_then(|mut file| std::io::Write::write_all(&mut file, format!("{text}\n").as_bytes()));
    written.map_err(|error| failed(&error))?;
    let weight: u64 = founding.members.iter().map(|member| member.weight).sum();
    let shown = format!(
        "{}: network {} of {} members, {} sat of weight{}\n\
         Give every member this file as genesis.json in its data directory.\n",
        out.display(),
        founding.name,
        founding.members.len(),
        show::thousands(weight),
        if founding.timelocks.is_some() { ", settling over Lightning" } else { "" },
    );
    let json = json!({
        "file": out,
        "network": founding.name,
        "network_id": founding.network.to_string(),
        "members": founding.members.len(),
        "lightning_nodes": founding.lightning.len(),
    });
    Ok(Shown::new(json, shown))
}

fn read(path: &Path) -> Result<String, Failure> {
    let failed =
        |error: &dyn std::fmt::Display| Failure::invalid(format!("{}: {error}", path.display()));
    if path != Path::new("-") {
        return debal_text::read(path, LINES_MAX_BYTES).map_err(|error| failed(&error));
    }
    let mut bytes = Vec::new();
    let read = std::io::stdin().take(LINES_MAX_BYTES + 1).read_to_end(&mut bytes);
    read.map_err(|error| failed(&error))?;
    debal_text::decode(bytes, LINES_MAX_BYTES).map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::init;

    fn network(htlc: bool) -> Network {
        let (last_blocks, gap_blocks) = (None, None);
        let (network, genesis_unix_ms) = ("ring".to_owned(), 1_700_000_000_000);
        Network {
            network,
            genesis_unix_ms,
            epoch_ms: 600_000,
            weight: 7,
            htlc,
            last_blocks,
            gap_blocks,
        }
    }

    #[test]
    fn lines_of_members_become_a_founding_file_that_is_never_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let mut lines = String::new();
        for seed in [1_u8, 2] {
            let data = directory.path().join(seed.to_string());
            init::create(&data, Some(&[seed; 32])).unwrap();
            lines += &member(&data, &network(false), &Founder::default()).unwrap().text;
        }
        let (from, out) = (directory.path().join("lines"), directory.path().join("genesis.json"));
        std::fs::write(&from, lines).unwrap();
        genesis(&network(false), std::slice::from_ref(&from), &out).unwrap();
        assert_eq!(Founding::load(&out).unwrap().members.len(), 2);
        assert!(!std::fs::read_to_string(&out).unwrap().contains("settlement"));
        assert!(genesis(&network(false), std::slice::from_ref(&from), &out).is_err());
        let other = Network { network: "other".to_owned(), ..network(false) };
        let refused = genesis(&other, &[from], &directory.path().join("b")).err().unwrap();
        assert!(refused.message.contains("signed for another network"), "{}", refused.message);
    }

    #[test]
    fn over_lightning_the_nodes_signature_is_asked_for_with_the_text() {
        let directory = tempfile::tempdir().unwrap();
        init::create(directory.path(), Some(&[1; 32])).unwrap();
        let refused = member(directory.path(), &network(true), &Founder::default()).err().unwrap();
        assert!(refused.message.contains("lncli signmessage --msg \"DEBAL member "));
        let short = Network { gap_blocks: Some(10), ..network(true) };
        assert!(member(directory.path(), &short, &Founder::default()).is_err());
    }
}
