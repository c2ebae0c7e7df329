//! Writes and verifies certificates: text files that prove an election, and verify offline (G16).
//!
//! A certificate is one header line and one line of lower-case hex. The hex encodes the roster with
//! its history since the group's founding charter, the leader's lottery ticket, and the members who
//! were counted with their votes. The member who counted them signs it.

use crate::group::council::is_majority;
use crate::group::crypto::{Crypto, Purpose};
use crate::group::election::{Tally, Vote, barred_voters, candidates};
use crate::group::records::Record;
use crate::group::roster::{Member, Merged, Roster, StoredRoster};
use data_encoding::HEXLOWER;
use debal_crypto::{Digest, NodeId, Signature};
use debal_types::{NodeKey, codec};
use std::collections::BTreeSet;

/// The first line of a group's certificate.
pub const HEADER: &str = "debal-certificate 2\n";
/// The size limit of a certificate file. The largest roster with the longest chain of decisions
/// stays below it.
pub const FILE_MAX_BYTES: usize = 40 << 20;

/// The signed part of a certificate: the roster, the tally, and the issuer.
type Content = (StoredRoster, Tally, NodeId);

/// The content of a verified certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedCertificate {
    /// The group's id: compare it with the one you trust.
    pub group: Digest,
    /// The group's name.
    pub name: String,
    /// The digest of the roster.
    pub roster: Digest,
    /// The epoch of the election.
    pub epoch: u64,
    /// The round that elected the leader.
    pub round: u8,
    /// The leader.
    pub leader: NodeKey,
    /// The member that counted the votes; the absence of the others is its unverified claim.
    pub issuer: NodeKey,
    /// The members that voted for the leader.
    pub votes: Vec<NodeKey>,
    /// The members counted for the quorum.
    pub counted: Vec<NodeKey>,
    /// Voters of the roster who were not counted.
    pub not_counted: Vec<NodeKey>,
}

/// An error from verifying a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// The file does not have a certificate's text form.
    #[error("this is not a certificate, or it has been changed")]
    Format,
    /// The roster does not follow from the charter.
    #[error("the certificate's roster does not verify")]
    Roster,
    /// A signature or the ticket is wrong, or there is no majority.
    #[error("the certificate's election does not verify")]
    Election,
}

/// Signs and encodes the certificate of a won election. It omits the members' contact records.
pub(crate) fn write(crypto: &Crypto, roster: &Roster, tally: &Tally) -> String {
    let records = roster.records().filter(|record| !matches!(record, Record::Contact(_))).collect();
    let content: Content =
        (StoredRoster { records, ..roster.store() }, tally.clone(), crypto.suite.node());
    let signature = crypto.sign(Purpose::Certificate, &content);
    let bytes = codec::encode(&(content, signature)).unwrap_or_default();
    [HEADER, &HEXLOWER.encode(&bytes), "\n"].concat()
}

/// Verifies a certificate file. No private key is used, so any `crypto` will do.
///
/// # Errors
/// [`CertificateError`] names the part that is wrong.
pub fn verify(crypto: &Crypto, file: &str) -> Result<VerifiedCertificate, CertificateError> {
    let hex = file.strip_prefix(HEADER).and_then(|rest| rest.strip_suffix('\n'));
    let hex = hex.filter(|_| file.len() <= FILE_MAX_BYTES);
    let bytes = hex.and_then(|hex| HEXLOWER.decode(hex.as_bytes()).ok());
    let decoded = bytes.and_then(|bytes| codec::decode_record::<(Content, Signature)>(&bytes).ok());

    let is_signed = |(content, signature): &(Content, Signature)| {
        let (_, _, issuer) = content;
        crypto.verify(issuer, Purpose::Certificate, content, signature)
    };
    let ((stored, tally, issuer), _) = decoded.filter(is_signed).ok_or(CertificateError::Format)?;

    let roster = verify_roster(crypto, stored).ok_or(CertificateError::Roster)?;
    verify_tally(crypto, &roster, &tally, &issuer).ok_or(CertificateError::Election)
}

/// Rebuilds a roster from its charter; `None` unless every decision and record is accepted.
fn verify_roster(crypto: &Crypto, stored: StoredRoster) -> Option<Roster> {
    stored.charter.check().ok()?;
    let mut roster = Roster::new(stored.charter);
    let decision_count = stored.decisions.len();
    let final_height = 0;
    roster.merge_decisions(crypto, stored.decisions, final_height);

    for record in stored.records {
        if roster.check_record(crypto, &record) != Merged::New {
            return None;
        }
        roster.add(record);
    }
    (roster.council.decisions.len() == decision_count).then_some(roster)
}

/// Verifies the leader's ticket and the votes; `None` unless a majority of the counted members has
/// voted for an eligible leader, and no member is counted twice.
pub(crate) fn verify_tally(
    crypto: &Crypto,
    roster: &Roster,
    &Tally { epoch, round, leader, ticket, ref counted }: &Tally,
    issuer: &NodeId,
) -> Option<VerifiedCertificate> {
    let election = (&roster.council.group, epoch);
    let distinct: BTreeSet<_> = counted.iter().map(|(member, _)| *member).collect();
    let electorate: Vec<_> = distinct.iter().copied().collect();
    let is_candidate = candidates(&electorate, &barred_voters(roster, epoch)).contains(&leader);
    let winner = roster.member(&leader).filter(|_| is_candidate)?;
    ticket.rank(crypto, election, &winner.admitted.admission.profile.vrf)?;

    let mut nodes = Vec::new();
    let mut votes = Vec::new();
    for (member, signature) in counted {
        let node = roster.member(member)?.node();
        nodes.push(node);
        if let Some(signature) = *signature {
            let vote = Vote { round, leader, signature };
            if !vote.verify(crypto, election, member) {
                return None;
            }
            votes.push(node);
        }
    }

    let absent = roster
        .members()
        .iter()
        .filter(|member| member.voter && !distinct.contains(&member.identity()));
    let issuer = roster.member(issuer)?.node();
    let has_no_duplicates = distinct.len() == nodes.len();
    (has_no_duplicates && is_majority(votes.len(), nodes.len())).then(|| VerifiedCertificate {
        group: roster.council.group,
        name: roster.council.charter.name.clone(),
        roster: roster.digest(),
        epoch,
        round,
        leader: winner.node(),
        issuer,
        votes,
        counted: nodes,
        not_counted: absent.map(Member::node).collect(),
    })
}
