//! Builds the status of the current leader election.

use super::node::verify_certificate;
use super::status::name_of;
use crate::sync::lock;
use debal_crypto::Digest;
use debal_liquidity::status::{CertificateCheck, Claim, ElectionStatus};
use debal_protocol::group::{Ballot, Group, MemberStatus};
use std::sync::Mutex;

/// Builds the status, and caches what it has verified. Each epoch's election is verified once. A
/// roster is verified only when it changes, because the number of its signatures grows with the
/// square of its voters.
#[derive(Default)]
pub(super) struct ElectionReporter {
    verified: Mutex<Option<Verified>>,
}

struct Verified {
    epoch: u64,
    /// The roster of the certificate, if that is valid.
    roster: Option<Digest>,
    check: CertificateCheck,
}

impl ElectionReporter {
    pub(super) fn status(&self, group: &Group, members: &[MemberStatus]) -> ElectionStatus {
        let mut ballots = group.ballots();
        ballots.sort_by_key(|ballot| (ballot.rank.is_none(), ballot.rank));
        ElectionStatus {
            claims: ballots.iter().map(|ballot| claim(ballot, members)).collect(),
            quorum: ballots.len() / 2 + 1,
            leader: group.leader().map(|leader| leader.to_string()),
            round: group.leader_round(),
            certificate: self.check_certificate(group),
        }
    }

    fn check_certificate(&self, group: &Group) -> Option<CertificateCheck> {
        let mut verified = lock(&self.verified);
        if let Some(last) = verified.as_ref().filter(|last| last.epoch == group.epoch()) {
            return Some(last.check.clone());
        }

        let epoch = group.epoch();
        let on_same_roster = verified.as_ref().and_then(|last| {
            group.verify_election().filter(|election| Some(election.roster) == last.roster)
        });
        let result = match on_same_roster {
            Some(election) => Ok(election),
            None => {
                let (_, file) = group.certificate(Some(epoch))?;
                verify_certificate(file.as_bytes())
            }
        };

        let roster = result.as_ref().ok().map(|certificate| certificate.roster);
        let check = match result {
            Ok(certificate) => CertificateCheck {
                valid: true,
                votes: certificate.votes.len(),
                counted: certificate.counted.len(),
                error: None,
            },
            Err(error) => CertificateCheck { error: Some(error.to_string()), ..Default::default() },
        };
        *verified = Some(Verified { epoch, roster, check: check.clone() });
        Some(check)
    }
}

fn claim(ballot: &Ballot, members: &[MemberStatus]) -> Claim {
    let member = members.iter().find(|member| member.node == ballot.node);
    Claim {
        key: ballot.node.to_string(),
        alias: member.map(name_of).unwrap_or_default(),
        rank: ballot
            .rank
            .map(|[a, b, c, d, ..]| format!("{:08x}", u32::from_be_bytes([a, b, c, d]))),
        voted_for: ballot.vote.map(|candidate| candidate.to_string()),
    }
}
