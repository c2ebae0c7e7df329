//! Synchronises the records of two neighbours (G9). This is how a newcomer learns the roster, how
//! lost gossip is repaired, and how a partition reunites.
//!
//! A *greeting* carries a digest of the sender's records. If that differs, the two exchange
//! *inventories* of record ids, and then send the missing decisions and records in *pages*.

use super::{Effect, Group};
use crate::group::budgets::Delivery;
use crate::group::crypto::checksum;
use crate::group::limits::{PAGE_BYTES, ROUNDS};
use crate::group::message::Message;
use crate::group::records::{Change, Decision, Motion, Record};
use crate::group::roster::Merged;
use debal_crypto::{Digest, NodeId};
use debal_types::{Bounded, NodeKey, Now, codec};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An agent whose node is on our roster under another identity may be on a branch that was rolled
/// back. So we resend our decisions from this many before the end of its chain.
const FORK_DEPTH: usize = 8;

/// The longest delay of a [`ChangeNotice`], as a multiple of the shortest.
const NOTICE_DELAYS: u64 = 4;

/// The greeting that follows changes of the roster or the motions.
pub(super) struct ChangeNotice {
    pub(super) due_at: u64,
    /// The time beyond which further changes do not postpone the greeting.
    latest_at: u64,
}

/// Eight of an id's 32 bytes, selected by `word`. Inventories use another `word` in each epoch, so
/// two ids that collide in one epoch are told apart in the next.
fn short_id(id: &Digest, word: u8) -> u64 {
    let (words, _) = id.0.as_chunks::<8>();
    words.get(usize::from(word % 4)).map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Takes the first `items` that fit into `room` bytes, and reduces `room`. Sets `more` if an item
/// does not fit.
fn page<T: Serialize, const MAX: usize>(
    items: impl Iterator<Item = T>,
    (room, more): (&mut usize, &mut bool),
) -> Bounded<T, MAX> {
    Bounded::first_of(items.take_while(|item| {
        let size = codec::encode(item).map_or(usize::MAX, |bytes| bytes.len());
        *more |= size > *room;
        *room = room.saturating_sub(size);
        !*more
    }))
}

/// A page with as many decisions, and then records, as fit; `None` if it would be empty.
fn first_page<'a>(
    decisions: impl Iterator<Item = &'a Decision>,
    records: impl Iterator<Item = &'a Record>,
) -> Option<Message> {
    let mut room = PAGE_BYTES;
    let mut more = false;
    let decisions = page(decisions.cloned(), (&mut room, &mut more));
    let records = page(records.cloned(), (&mut room, &mut more));
    let is_empty = decisions.is_empty() && records.is_empty();
    (!is_empty).then_some(Message::Page { decisions, records, more })
}

impl Group {
    /// Sends a message, unless the peer's budget is used up (G17). A peer that is not on the roster
    /// uses the budget of its predecessor or former inviter.
    pub(super) fn send(&mut self, to: NodeId, message: &Message) {
        let bytes = message.encode();
        let member = self.predecessor_of(to).or_else(|| self.former_inviter_of(to)).unwrap_or(to);
        if self.budgets.of(member, self.epoch(), Delivery::Direct).spend(bytes.len()) {
            self.effects.push(Effect::Send(to, bytes));
        }
    }

    fn records(&self) -> impl Iterator<Item = Record> {
        let motions = self.motions.on(self.roster.council.head()).copied().map(Record::Motion);
        self.roster.records().chain(motions)
    }

    /// The sorted ids of all decisions and records.
    fn inventory(&mut self) -> Arc<[Digest]> {
        let ids = self.inventory.take().unwrap_or_else(|| {
            let records = self.records().map(|record| record.id());
            let ids: BTreeSet<_> = self.roster.council.ids.iter().copied().chain(records).collect();
            ids.into_iter().collect()
        });
        Arc::clone(self.inventory.insert(ids))
    }

    /// A short digest of the inventory, which is equal at two members that have nothing to
    /// exchange.
    pub(super) fn state(&mut self) -> u64 {
        let ids: Vec<[u8; 32]> = self.inventory().iter().map(|id| id.0).collect();
        short_id(&checksum(ids.as_flattened()), 0)
    }

    pub(super) fn greet_soon(&mut self, now: Now) {
        self.hello_at = self.hello_at.or(Some(self.soon(now)));
    }

    /// Schedules a greeting for when the changes have paused. While gossip is in flight all
    /// neighbours differ, and would exchange records that are about to arrive anyway.
    fn greet_after_changes(&mut self, now: Now) {
        let longest_ms = self.settle_ms().saturating_mul(NOTICE_DELAYS);
        let pending = self.change_notice.as_ref();
        let latest_at =
            pending.map_or(now.tick_ms.saturating_add(longest_ms), |notice| notice.latest_at);
        self.change_notice =
            Some(ChangeNotice { due_at: self.soon(now).min(latest_at), latest_at });
    }

    /// Greets a member. While we are joining, we only send our request to the inviter.
    pub(super) fn greet(&mut self, peer: NodeId, now: Now) {
        let message = match self.joining {
            Some((inviter, secret)) if inviter == peer => self.join_request(secret),
            None if self.roster.member(&peer).is_some() => Message::Hello {
                clock_ms: now.wall_ms,
                state: self.state(),
                decisions: u32::try_from(self.roster.council.ids.len()).unwrap_or(u32::MAX),
                undecided: self.election.leader().is_none().then_some(self.epoch()),
            },
            _ => return,
        };
        self.send(peer, &message);
    }

    /// Answers a greeting: with our inventory if the peer's `state` differs, and with the tickets
    /// and votes of the epoch `undecided`, for which it knows no leader.
    pub(super) fn answer_hello(&mut self, peer: NodeId, state: u64, undecided: Option<u64>) {
        if state != self.state() {
            let wants_inventory = true;
            self.send_inventory(peer, wants_inventory);
        }

        let Some((epoch, ballots)) =
            undecided.and_then(|epoch| Some((epoch, self.election.ballots(epoch)?)))
        else {
            return;
        };

        let tickets = ballots.tickets.iter().map(|(member, (ticket, _))| (*member, *ticket));
        let mut messages = vec![Message::Tickets { epoch, tickets: Bounded::first_of(tickets) }];
        for round in 0..ROUNDS {
            let votes = ballots.votes.iter().filter(|(_, vote)| vote.round == round);
            let votes = Bounded::first_of(votes.map(|((_, member), vote)| (*member, *vote)));
            messages.extend((!votes.is_empty()).then_some(Message::Votes { epoch, votes }));
        }
        messages.iter().for_each(|message| self.send(peer, message));
    }

    pub(super) fn send_inventory(&mut self, peer: NodeId, wants_inventory: bool) {
        let [word, ..] = self.epoch().to_le_bytes();
        let ids = Bounded::first_of(self.inventory().iter().map(|id| short_id(id, word)));
        self.send(peer, &Message::Inventory { word, ids, wants_inventory });
    }

    /// Sends the peer the decisions and records that its inventory lacks. If it has some that we
    /// lack and has asked for our inventory, we send that too.
    pub(super) fn answer_inventory(
        &mut self,
        peer: NodeId,
        word: u8,
        ids: &[u64],
        wants_inventory: bool,
    ) {
        let theirs: BTreeSet<u64> = ids.iter().copied().collect();
        let lacks = |id: &Digest| !theirs.contains(&short_id(id, word));
        let council = &self.roster.council;
        let decisions = council.ids.iter().zip(&council.decisions).skip_while(|(id, _)| !lacks(id));
        let decisions: Vec<_> = decisions.map(|(_, decision)| decision).collect();
        let records: Vec<_> = self.records().filter(|record| lacks(&record.id())).collect();
        for page in self.pages_for(peer, &decisions, &records) {
            self.send(peer, &page);
        }

        let ours: BTreeSet<u64> = self.inventory().iter().map(|id| short_id(id, word)).collect();
        if wants_inventory && !theirs.is_subset(&ours) {
            let wants_answer = false;
            self.send_inventory(peer, wants_answer);
        }
    }

    /// The first page of `decisions` and `records`, if there are any. An agent that knows no
    /// replacements drops a whole page that contains one, so a peer that may be such an agent also
    /// gets a page without any (G27).
    fn pages_for(&self, peer: NodeId, decisions: &[&Decision], records: &[Record]) -> Vec<Message> {
        let mut pages = Vec::from_iter(first_page(decisions.iter().copied(), records.iter()));
        if !self.knows_replacement(&peer) && pages.iter().any(Message::concerns_replacement) {
            let decisions = decisions.iter().copied();
            let decodable = decisions.take_while(|decision| decision.replacement().is_none());
            let records = records.iter().filter(|record| !record.concerns_replacement());
            pages.extend(first_page(decodable, records));
        }
        pages
    }

    /// Merges a page. If the peer has `more` and this page brought news, our inventory requests the
    /// next.
    pub(super) fn take_page(
        &mut self,
        peer: NodeId,
        (decisions, records): (Vec<Decision>, Vec<Record>),
        more: bool,
        now: Now,
    ) {
        let final_height = self.finality.final_height(now);
        let mut has_progressed = !decisions.is_empty()
            && Arc::make_mut(&mut self.roster).merge_decisions(
                &self.crypto,
                decisions,
                final_height,
            );
        if has_progressed {
            self.roster_changed(now);
        }
        for record in records {
            has_progressed |= self.merge(record, now) == Merged::New;
        }

        if !more {
            self.finish_joining();
            self.correct_clock(now);
        } else if has_progressed {
            let wants_inventory = false;
            self.send_inventory(peer, wants_inventory);
        }
    }

    /// Verifies and keeps one record.
    pub(super) fn merge(&mut self, record: Record, now: Now) -> Merged {
        if let Record::Motion(motion) = record {
            return self.merge_motion(motion, now);
        }
        let merged = self.roster.check_record(&self.crypto, &record);
        if merged == Merged::New {
            Arc::make_mut(&mut self.roster).add(record);
            self.roster_changed(now);
        }
        merged
    }

    fn merge_motion(&mut self, motion: Motion, now: Now) -> Merged {
        let Motion { base, change, voter, .. } = motion;
        let council = &self.roster.council;
        let is_past = base != council.head() && council.height_of(&base).is_some();
        if is_past || self.roster.member(&voter).is_none() || self.motions.has(&voter, base, change)
        {
            return Merged::Unused;
        }
        if !motion.verify(&self.crypto) {
            return Merged::Forged;
        }

        self.motions.insert(motion);
        // A vote for a removal is stored. It would otherwise be lost if all members restart while
        // its voter is offline.
        self.unsaved |= matches!(change, Change::Remove(_));
        self.inventory = None;
        self.motions_changed = true;
        self.greet_after_changes(now);
        Merged::New
    }

    pub(super) fn roster_changed(&mut self, now: Now) {
        self.finality.observe(self.roster.council.ids.len(), now);
        self.motions.prune(&self.roster);
        self.promotion_timer.follow(self.roster.council.head());
        self.pass_on_removal_votes();
        self.pass_on_votes_against_nodes();
        self.inventory = None;
        self.former = None;
        self.unsaved = true;
        self.motions_changed = true;
        self.greet_after_changes(now);
    }

    fn former(&mut self) -> Arc<BTreeMap<NodeId, (NodeKey, usize)>> {
        Arc::clone(self.former.get_or_insert_with(|| Arc::new(self.roster.former())))
    }

    /// The nodes of removed members, which may connect to learn that they are removed.
    pub fn former_nodes(&mut self) -> Vec<NodeKey> {
        self.former().values().map(|(node, _)| *node).collect()
    }

    /// Sends an agent the proof that its node is on the roster under another identity. The agent
    /// may be the node's newer one, whose own replacement lost to a competing one during a
    /// partition. `known` is the number of decisions that it has.
    fn notify_superseded(&mut self, peer: NodeId, node: NodeKey, known: u32) {
        let shared = usize::try_from(known).unwrap_or(usize::MAX).saturating_sub(FORK_DEPTH);
        let replacement = self.roster.replacement(node).cloned().map(Record::Replacement);
        let decisions = self.roster.council.decisions.iter().skip(shared);
        if let Some(page) = first_page(decisions, replacement.iter()) {
            self.send(peer, &page);
        }
    }

    /// Sends a removed member the decisions up to its removal, and none after it. `known` is the
    /// number of decisions that it has.
    pub(super) fn notify_former(&mut self, peer: NodeId, known: u32) {
        if let Some(node) = self.roster.node_with_other_identity(&peer) {
            return self.notify_superseded(peer, node, known);
        }

        let former = self.former_inviter_of(peer).unwrap_or(peer);
        let Some(&(_, height)) = self.former().get(&former) else { return };

        // The peer's last decision may have been rolled back, so resend ours at that height too.
        let known = usize::try_from(known.saturating_sub(1)).unwrap_or(usize::MAX);
        let missing = self.roster.council.decisions.iter().take(height).skip(known).cloned();
        let mut room = PAGE_BYTES;
        let mut is_truncated = false;
        let decisions = page(missing, (&mut room, &mut is_truncated));
        self.send(peer, &Message::Page { decisions, records: Bounded::new(), more: false });
    }
}
