//! The current election, for the status.

use super::node::verify_certificate;
use super::status::name_of;
use debal_group::{Ballot, Group, MemberStatus};
use debal_liquidity::status::{CertificateCheck, Claim, ElectionStatus};
use std::sync::{Mutex, PoisonError};

/// Builds the status. It verifies each epoch's certificate only once, because that checks every
/// signature of the roster.
#[derive(Default)]
pub(super) struct ElectionReporter {
    verified: Mutex<Option<Verified>>,
}

struct Verified {
    epoch: u64,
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
        let mut verified = self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = verified.as_ref().filter(|last| last.epoch == group.epoch()) {
            return Some(last.check.clone());
        }
        let (epoch, file) = group.certificate(Some(group.epoch()))?;
        let check = match verify_certificate(file.as_bytes()) {
            Ok(certificate) => CertificateCheck {
                valid: true,
                votes: certificate.votes.len(),
                counted: certificate.counted.len(),
                error: None,
            },
            Err(error) => CertificateCheck { error: Some(error.to_string()), ..Default::default() },
        };
        *verified = Some(Verified { epoch, check: check.clone() });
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
