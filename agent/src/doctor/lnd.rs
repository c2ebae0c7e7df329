//! The checks of an lnd node: version, sync, macaroon and `lnd.conf`.

use super::{Check, Doctor, Finding, Probes, Severity, services, slots};
use crate::node::{self, Requirements, Task};
use debal_lightning::access::lnd_conf::{self, LndConf};
use debal_lightning::lnd::{
    CertificateProblem, Error, Lnd, LndConfig, LndConfigError, Macaroon, Prefer, Version,
};
use debal_lightning::node::lnd::hold_expiry_delta;
use debal_text::TextError;
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The releases that the tests on real nodes run on.
const TESTED: std::ops::Range<Version> = Version::new(0, 20, 0)..Version::new(0, 22, 0);
/// The releases that skip invoices in long lists, which lnd's pull request 8854 has fixed.
const SKIPS_INVOICES: std::ops::Range<Version> = Version::new(0, 18, 0)..Version::new(0, 18, 3);
/// lnd force-closes this many blocks after its default deadline for cancelling a held invoice.
const FORCE_CLOSE_AFTER: u32 = 2;
/// The largest `invoices.holdexpirydelta` that is only a warning. The last hop of a cycle expires
/// after 60 blocks, so a larger value leaves no time to claim its HTLC safely.
const HOLD_DELTA_MAX: u32 = 40;

pub(super) async fn examine(doctor: &Doctor, place: &LndConfig, probes: Probes) -> Vec<Finding> {
    // An agent that bakes its own macaroon has none before its first start. The checks then use the
    // admin macaroon from which it will bake.
    let baking = doctor.baking.as_ref().filter(|baking| baking.is_pending());
    let place = &baking.map_or_else(|| place.clone(), |baking| baking.admin_place());
    let config = match place.config(Prefer::Grpc) {
        Ok(config) => node::with_candidate_addresses(config, place),
        Err(error) => return vec![Finding::unreachable(&error, setting_fix(&error))],
    };

    let permissions = match baking {
        Some(_) => Finding::ok(Check::Permissions, "The agent bakes its macaroon when it starts"),
        None => permissions(&doctor.needs, &config.macaroon),
    };
    let connected = match node::lnd_reader(config) {
        Ok(lnd) => lnd.get_info().await.map(|info| (lnd, info)),
        Err(error) => Err(error),
    };
    let (lnd, info) = match connected {
        Ok(connected) => connected,
        Err(error) => {
            let fix = connection_fix(&error).to_owned() + &network_note(place).unwrap_or_default();
            return vec![Finding::unreachable(&error, &fix), permissions];
        }
    };

    let alias = debal_text::visible(&info.alias);
    let mut findings = vec![
        Finding::ok(Check::Connection, format!("Connected to {alias} on {}", info.network)),
        version(info.version),
        Finding::sync(info.synced_to_chain, info.block_height),
        permissions,
    ];
    findings.extend(doctor.other_node(&info.node.to_string()));
    if doctor.needs.tasks().contains(&Task::Settle) {
        findings.extend(check_conf_file(doctor, place, info.version));
    }
    findings.extend(inbound_slots(doctor, place, &lnd).await);
    findings.extend(services::examine(doctor, place, probes).await);
    findings
}

const fn setting_fix(error: &LndConfigError) -> &'static str {
    match error {
        LndConfigError::Address(_) => "Correct lightning.grpc or lightning.rest",
        LndConfigError::Certificate(_) => {
            "Set lightning.lnddir to a directory that this user can read, or lightning.cert_path \
             to a copy of tls.cert"
        }
        LndConfigError::Macaroon(_) => {
            "Set lightning.macaroon_path to a macaroon that this user can read; `debal \
             permissions` prints the command that bakes one"
        }
    }
}

const fn connection_fix(error: &Error) -> &'static str {
    match error {
        Error::Denied { .. } | Error::Refused { .. } => {
            "Set lightning.macaroon_path to a current macaroon of this node"
        }
        Error::Locked { .. } => "Run `lncli unlock`, or `lncli create` on a new node",
        Error::Starting { .. } => "Wait until lnd has started",
        Error::Unimplemented { .. } | Error::Protocol { .. } => {
            "Set lightning.grpc to lnd's own gRPC port, or have the proxy forward lnrpc"
        }
        Error::Certificate(CertificateProblem::Name { .. }) => {
            "Correct the host name in lightning.grpc or lightning.rest, or add it to lnd.conf as \
             tlsextradomain or tlsextraip, with tlsautorefresh=true, and restart lnd"
        }
        Error::Certificate(CertificateProblem::Expired { .. }) => {
            "Restart lnd, which renews its certificate, or renew that of the proxy"
        }
        Error::Certificate(CertificateProblem::NotYetValid { .. }) => "Correct the clock",
        Error::Certificate(_) => {
            "Set lightning.cert_path to lnd's tls.cert or, behind a proxy, to the certificate of \
             the proxy or its CA"
        }
        _ => "Check that lnd is running, and that lightning.grpc or lightning.rest is its address",
    }
}

/// A further remedy, if `lnd.conf` suggests another network than the one in use.
fn network_note(place: &LndConfig) -> Option<String> {
    let directory = lnd_conf::directory_of(place)?;
    let network = LndConf::in_directory(&directory).ok()?.network(&directory).ok()??;
    (network != place.network)
        .then(|| format!(". If the node is on {network}, set lightning.network to that"))
}

fn version(version: Version) -> Finding {
    if TESTED.contains(&version) {
        return Finding::ok(Check::Version, format!("lnd {version}"));
    }
    let fix = if version < TESTED.start { "Upgrade lnd" } else { "Upgrade DEBAL" };
    let mut text = format!("lnd {version} is untested; DEBAL is tested on 0.20 and 0.21");
    if SKIPS_INVOICES.contains(&version) {
        text += ". With native SQL it skips invoices in long lists, so receipts may be missing";
    }
    Finding::new(Check::Version, Severity::Warning, text, fix)
}

fn permissions(needs: &Requirements, macaroon: &Macaroon) -> Finding {
    let fix = format!("{}, and set lightning.macaroon_path", needs.advice());
    let name = match macaroon.file() {
        Some(file) => format!("The macaroon {}", file.display()),
        None => "The macaroon".to_owned(),
    };
    let report = |severity, text| Finding::new(Check::Permissions, severity, text, &fix);
    let grants = match macaroon.grants() {
        Ok(grants) => grants,
        Err(error) => return report(Severity::Skipped, format!("{name}: {error}")),
    };

    let missing = needs.missing(&grants);
    if !missing.is_empty() {
        return report(Severity::Error, format!("{name} does not allow {}", missing.join(", ")));
    }

    // A write permission for a whole entity allows more than the agent's single methods (`uri`).
    if grants.iter().any(|grant| grant.entity != "uri" && grant.action == "write") {
        let risk = "has more permissions than the agent needs; if it leaks, funds can be stolen";
        return report(Severity::Warning, format!("{name} {risk}"));
    }
    Finding::ok(Check::Permissions, format!("{name} covers: {}", needs.arguments()))
}

/// Checks that lnd has enough connection slots for the listed nodes that have no channel with it.
async fn inbound_slots(doctor: &Doctor, place: &LndConfig, lnd: &Lnd) -> Option<Finding> {
    let nodes = doctor.rings.iter().flat_map(|ring| ring.members.iter());
    let mut listed: BTreeSet<NodeKey> = nodes.map(|node| node.key).collect();
    if listed.is_empty() {
        return None;
    }

    // If the channels cannot be read, no listed node is assumed to have one. If `lnd.conf` cannot
    // be read, lnd's default number of slots is assumed.
    for channel in lnd.list_channels().await.unwrap_or_default() {
        listed.remove(&channel.peer);
    }
    let conf = LndConf::read(&conf_path(doctor, place));
    let slots = conf.and_then(|conf| conf.number(slots::SETTING)).unwrap_or_default();

    // This node is on every list too, and needs no slot.
    slots::examine(listed.len().saturating_sub(1), slots)
}

fn conf_path(doctor: &Doctor, place: &LndConfig) -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".lnd");
    let usual = || lnd_conf::file_in(&place.directory.clone().unwrap_or_else(home));
    doctor.lnd_conf.clone().unwrap_or_else(usual)
}

fn check_conf_file(doctor: &Doctor, place: &LndConfig, version: Version) -> Vec<Finding> {
    let path = conf_path(doctor, place);
    let shown = path.display();
    match LndConf::read(&path).and_then(|conf| unsafe_settings(&conf, version)) {
        Ok(mut findings) => {
            if findings.is_empty() {
                let text = format!("No unsafe settings in {shown} (lnd's flags are not checked)");
                findings.push(Finding::ok(Check::Settings, text));
            }
            findings
        }
        Err(error) => {
            let line = error.line.map(|line| format!(":{line}")).unwrap_or_default();
            vec![Finding::new(
                Check::Settings,
                Severity::Skipped,
                format!("lnd's settings were not checked: {shown}{line}: {}", error.problem),
                "Run `debal doctor --lnd-conf FILE` with a copy of lnd.conf",
            )]
        }
    }
}

/// Finds the settings of `lnd.conf` that endanger funds or prevent forwarding.
fn unsafe_settings(conf: &LndConf, version: Version) -> Result<Vec<Finding>, TextError> {
    let mut findings = Vec::new();
    let mut report = |severity, text: String, fix: &str| {
        findings.push(Finding::new(Check::Settings, severity, text, fix));
    };

    let default = hold_expiry_delta(version);
    let remove = "Remove invoices.holdexpirydelta from lnd.conf and restart lnd";
    match conf.number("invoices.holdexpirydelta")? {
        Some(delta) if delta > default => {
            let text = format!(
                "invoices.holdexpirydelta={delta}: lnd fails a held HTLC back {} blocks earlier \
                 than the agent expects, so its amount can be lost",
                delta - default
            );
            report(
                if delta > HOLD_DELTA_MAX { Severity::Error } else { Severity::Warning },
                text,
                remove,
            );
        }
        Some(delta) if delta.saturating_add(FORCE_CLOSE_AFTER) <= default => {
            let text = format!(
                "invoices.holdexpirydelta={delta}: lnd force-closes the channel of a stuck HTLC \
                 instead of failing it back"
            );
            report(Severity::Warning, text, remove);
        }
        _ => {}
    }

    if conf.switch("rejecthtlc")? {
        let text = "rejecthtlc: the node forwards nothing, so it takes part in a group's cycles \
                    only by opening them, under the goal balance";
        report(
            Severity::Warning,
            text.to_owned(),
            "Remove it from lnd.conf to forward for a group",
        );
    }
    if conf.switch("no-macaroons")? {
        let text = "no-macaroons: anyone who can reach lnd's RPC port can spend its funds";
        report(
            Severity::Error,
            text.to_owned(),
            "Remove no-macaroons from lnd.conf and restart lnd",
        );
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_lightning::lnd::Grant;

    fn grants(words: &str) -> Vec<Grant> {
        let pairs = words.split(' ').filter_map(|word| word.split_once(':'));
        pairs
            .map(|(entity, action)| Grant { entity: entity.into(), action: action.into() })
            .collect()
    }

    #[test]
    fn the_printed_macaroon_covers_its_tasks_and_a_read_only_one_cannot_pay() {
        let settle = grants(&node::permission::bake_macaroon(&[Task::Settle, Task::Fees]));
        let member =
            Requirements { mode: Some(debal_liquidity::Mode::Act), ..Requirements::default() };
        assert_eq!(member.missing(&settle), [""; 0]);
        let read_only = grants("info:read offchain:read onchain:read invoices:read macaroon:read");
        assert_eq!(Requirements::default().missing(&read_only), [""; 0]);
        assert_eq!(
            member.missing(&read_only),
            ["AddHoldInvoice", "CancelInvoice", "SendToRouteV2", "SettleInvoice"]
        );
    }

    #[test]
    fn unsafe_settings_are_judged_by_the_defaults_of_the_version() {
        let judge = |conf: &str, minor| -> Vec<Severity> {
            let conf = LndConf::parse(conf).unwrap();
            let found = unsafe_settings(&conf, Version::new(0, minor, 0)).unwrap();
            found.iter().map(|finding| finding.severity).collect()
        };
        let delta = |blocks| format!("[invoices]\r\ninvoices.holdexpirydelta = {blocks}\r\n");
        assert_eq!(judge(&delta(18), 21), []);
        assert_eq!(judge(&delta(18), 20), [Severity::Warning]);
        assert_eq!(judge(&delta(12), 21), [Severity::Warning]);
        assert_eq!(judge(&delta(72), 21), [Severity::Error]);
        assert_eq!(judge("lnd.invoices.holdexpirydelta=72", 21), [Severity::Error]);
        assert_eq!(
            judge("; invoices.holdexpirydelta=72\n# no-macaroons=1\nno-macaroons=FALSE", 21),
            []
        );
        assert_eq!(
            judge("no-macaroons=true\nrejecthtlc=1", 21),
            [Severity::Warning, Severity::Error]
        );
    }

    #[test]
    fn versions_outside_the_tested_range_say_what_to_upgrade() {
        let fix = |minor| version(Version::new(0, minor, 1)).fix;
        let [lnd, debal] = ["Upgrade lnd", "Upgrade DEBAL"].map(|fix| Some(fix.to_owned()));
        assert_eq!([19, 20, 21, 22].map(fix), [lnd, None, None, debal]);
    }
}
