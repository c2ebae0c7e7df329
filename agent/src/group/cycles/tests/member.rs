//! A real liquidity manager and cycle service between a scripted node and a scripted group.

use crate::clock;
use crate::config::{AgentConfig, LiquidityConfig, Sources};
use crate::events::{EVENTS_KEPT, Feed};
use crate::group::link::{GroupLinks, GroupView, Inbound, LinkEnd, MemberView, Outbound};
use crate::group::rebalancing::Rebalancing;
use crate::liquidity::Context;
use crate::node::NodeClient;
use crate::store::{DataDir, Store};
use crate::supervisor::Supervisor;
use debal_crypto::Digest;
use debal_liquidity::payback::RebateFee;
use debal_protocol::cycles::demand::{Demand, ForwardCount, ForwardCounts};
use debal_protocol::cycles::lending::{Lending, LendingLimits};
use debal_protocol::cycles::participant::Payload;
use debal_protocol::cycles::participation::Participation;
use debal_protocol::cycles::private::{Description, PrivateChannelBook, PrivateView, private_name};
use debal_protocol::cycles::{CycleLimit, Extension, Member, Message, Offers, Summary};
use debal_tests::cln_fake::{Fake, OpenChannel, chan_id, sample};
use debal_types::{ChannelId, NodeKey};
use std::sync::Arc;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(180);
const CAPACITY_SAT: u64 = 10_000_000;
/// The length of an epoch, which sets the spacing of refreshes. An epoch ends only when the test
/// begins the next.
const EPOCH_MS: u64 = 4_000;
pub(super) const ID: Digest = Digest([2; 32]);
const ME: NodeKey = NodeKey([3; 33]);

/// The node's peers. The node has one channel with each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    /// The leader. We hold 90 %.
    Bob,
    /// A non-member, to which customers send. We hold 90 %.
    Shop,
    /// A non-member. We hold 5 %, and bid for more.
    Sink,
    /// A member with a private channel. We hold 90 %.
    Carol,
    /// A member with a private channel. We hold 50 %.
    Dave,
}

impl Peer {
    pub(super) const ALL: [Self; 5] = [Self::Bob, Self::Shop, Self::Sink, Self::Carol, Self::Dave];
    pub(super) const MEMBERS: [Self; 3] = [Self::Bob, Self::Carol, Self::Dave];
    const PRIVATE: [Self; 2] = [Self::Carol, Self::Dave];

    pub(super) fn key(self) -> NodeKey {
        let mut bytes = [0x10 + self as u8; 33];
        bytes[0] = 2;
        NodeKey(bytes)
    }

    pub(super) fn channel(self) -> ChannelId {
        ChannelId(chan_id(self as u64))
    }

    fn funding_txid(self) -> String {
        format!("{:064x}", 0xabc + self as u64)
    }

    pub(super) fn published_id(self) -> ChannelId {
        let name = private_name(&format!("{}:1", self.funding_txid()));
        if Self::PRIVATE.contains(&self) { name } else { self.channel() }
    }
}

/// A value of `group.members`.
pub(super) fn member_list(others: &[Peer]) -> String {
    let keys = others.iter().map(|peer| peer.key()).chain([ME]);
    keys.map(|key| key.to_string()).collect::<Vec<_>>().join(",")
}

pub(super) fn start_node() -> Fake {
    let mut node = sample();
    let channel = |peer: Peer| OpenChannel {
        scid: peer.channel().to_string(),
        peer: peer.key().to_string(),
        private: Peer::PRIVATE.contains(&peer),
        funding_txid: peer.funding_txid(),
        total_msat: CAPACITY_SAT * 1_000,
        most_msat: CAPACITY_SAT * 1_000,
        to_us_msat: CAPACITY_SAT * 10 * [90, 90, 5, 90, 50][peer as usize],
        ..node.channels[0].clone()
    };
    node.channels = Peer::ALL.map(channel).into();
    node.key = NodeKey(ME.0).to_string();
    node.halves.clear();

    node.forwards.clear();
    for number in 1..=56 {
        let age_s = (57 - number) * 6 * 3_600;
        node.settle(number, clock::unix_ms() / 1_000 - age_s, 500_000_000, 250_000);
    }
    Fake::start(node)
}

/// A summary with its extensions, or a refresh.
#[derive(Clone, Debug, Default)]
pub(super) struct Published {
    pub(super) summary: Summary,
    pub(super) lending: Option<Lending>,
    pub(super) participation: Option<Participation>,
    pub(super) cycle_limit: Option<CycleLimit>,
    pub(super) is_refresh: bool,
    pub(super) has_partial_loans: bool,
    pub(super) counts: Vec<ForwardCount>,
    /// The descriptions of our private channels, by either end.
    pub(super) descriptions: usize,
}

/// The other members. They outlast a restart of the agent.
#[derive(Clone)]
pub(super) struct Group {
    epoch: u64,
    books: [PrivateChannelBook; 2],
}

impl Group {
    pub(super) fn new() -> Self {
        Self { epoch: 1, books: Peer::PRIVATE.map(|peer| PrivateChannelBook::new(peer.key())) }
    }

    fn keys() -> impl Iterator<Item = NodeKey> {
        Peer::MEMBERS.map(Peer::key).into_iter().chain([ME])
    }

    pub(super) fn descriptions(&self) -> usize {
        self.books.iter().map(|book| book.disclosures().len()).sum()
    }

    /// The descriptions that would still count if the next epoch began now. Each is renewed at most
    /// once a second, and a test's epochs can be shorter than that.
    fn lasting_descriptions(&self) -> usize {
        let mut books = self.books.clone();
        for (peer, book) in Peer::PRIVATE.into_iter().zip(&mut books) {
            // At the time 0, the book's pause keeps it from renewing its own description.
            book.poll(&Self::private_view(peer, self.epoch + 1), 0);
        }
        Self { books, ..*self }.descriptions()
    }

    fn private_view(peer: Peer, epoch: u64) -> PrivateView {
        let description = Description {
            name: peer.published_id(),
            peer: ME,
            capacity_sat: CAPACITY_SAT,
            forwarding: Default::default(),
        };
        PrivateView {
            epoch,
            members: Self::keys().collect(),
            trusted: Self::keys().collect(),
            own: vec![description],
            ..PrivateView::default()
        }
    }

    pub(super) fn view(&self) -> GroupView {
        let member = |key| MemberView {
            key,
            alias: String::new(),
            online: true,
            silent_since: None,
            connected: true,
            is_older: false,
            profile: Digest([1; 32]),
            replaced_profile: None,
        };
        GroupView {
            id: ID,
            name: "ring".to_owned(),
            epoch: self.epoch,
            epoch_ms: EPOCH_MS,
            epoch_ends: Instant::now() + LIMIT,
            me: ME,
            leader: Some(Peer::Bob.key()),
            members: Self::keys().map(member).collect(),
            replaced_at_ms: None,
        }
    }

    fn describe_channels(&mut self, link: &LinkEnd) {
        for (peer, book) in Peer::PRIVATE.into_iter().zip(&mut self.books) {
            let view = Self::private_view(peer, self.epoch);
            if let Some(message) = book.poll(&view, clock::unix_ms()) {
                send(link, peer, &message);
            }
        }
    }

    /// A member consents to counts by publishing its own.
    pub(super) fn consent_to_counts(&self, link: &LinkEnd, member: Peer) {
        let counts = ForwardCounts { epoch: self.epoch, counts: Default::default() };
        send(link, member, &Demand::Counts(counts));
    }

    fn request_refresh(&self, link: &LinkEnd) {
        let limits = LendingLimits { trusted: Self::keys().collect(), ..LendingLimits::default() };
        let mut leader = Member::new(Peer::Bob.key(), Default::default(), []);
        let refresh = leader.refresh(self.epoch, Offers::default(), limits, true, clock::unix_ms());
        send(link, Peer::Bob, &refresh);
    }
}

fn send(link: &LinkEnd, from: Peer, message: &impl Extension) {
    link.inbound.try_send(Inbound { from: from.key(), payload: message.to_payload() }).unwrap();
}

pub(super) struct Agent {
    pub(super) parts: Rebalancing,
    pub(super) link: LinkEnd,
    feed: Feed,
    supervisor: Supervisor,
    /// The extensions that have preceded the next summary.
    pending: Published,
    published: Vec<Published>,
}

impl Agent {
    pub(super) fn start(sources: &Sources, group: &Group) -> Self {
        let config = AgentConfig::load(sources.clone()).unwrap();
        let liquidity = LiquidityConfig::load(sources).unwrap();
        let feed = Feed::new(EVENTS_KEPT);
        let context = Context {
            node: NodeClient::new(config.node.clone().unwrap()),
            store: Store::open(DataDir::new(&config.data_dir)),
            feed: feed.clone(),
            metrics: Arc::default(),
            supervisor: Supervisor::new(feed.clone()),
        };

        let links = GroupLinks::new();
        let (_, link) = links.add(Some(Default::default()));
        link.view.send_replace(Some(group.view()));
        let cycle_config = tokio::sync::watch::Sender::new(liquidity.group(&config));
        let parts = Rebalancing::start(&context, &config, liquidity, links, cycle_config).unwrap();
        let Context { supervisor, .. } = context;
        Self { parts, link, feed, supervisor, pending: Published::default(), published: Vec::new() }
    }

    pub(super) async fn stop(self) {
        self.supervisor.begin_shutdown();
        self.parts.manager.stop(LIMIT).await;
    }

    pub(super) fn has_reloaded(&self) -> bool {
        !self.events("settings_reloaded").is_empty()
    }

    /// The texts of the events of one kind.
    pub(super) fn events(&self, kind: &str) -> Vec<String> {
        let events = self.feed.read(0, EVENTS_KEPT).entries.into_iter();
        let of_kind = events.filter(|(_, entry)| entry.what.kind() == kind);
        of_kind.map(|(_, entry)| format!("{:?}", entry.what)).collect()
    }

    /// Whether a plan could still use the offers of the last summary.
    pub(super) fn has_offers(&self) -> bool {
        let state = self.parts.cycles.policy.state();
        state
            .member
            .all_offers()
            .flat_map(|offers| offers.peers.values())
            .any(|offer| offer.send.total_sat() > 0)
    }

    /// Books routing fees of rebates to a trusted member.
    pub(super) fn pay_rebate_fees(&self, sat: u64) {
        let fees = [RebateFee { at_ms: clock::unix_ms(), msat: sat * 1_000 }];
        let now_s = clock::unix_ms() / 1_000;
        self.parts
            .cycles
            .policy
            .approvals
            .update(|book| book.mirror_rebate_fees(fees.to_vec(), &fees, now_s))
            .unwrap();
    }

    fn receive(&mut self, group: &mut Group, payload: &[u8]) {
        match Payload::decode(payload).unwrap() {
            Payload::PrivateChannels(message) => {
                for book in &mut group.books {
                    book.receive(ME, message.clone(), clock::unix_ms());
                }
            }
            Payload::Lending(lending) => self.pending.lending = Some(lending),
            Payload::Participation(terms) => self.pending.participation = Some(terms),
            Payload::PartialLoans(_) => self.pending.has_partial_loans = true,
            Payload::CycleLimit(limit) => self.pending.cycle_limit = Some(limit),
            Payload::Refresh(refresh) => self.published.push(Published {
                summary: refresh.summary(None),
                lending: Some(refresh.lending().clone()),
                participation: refresh.participation().cloned(),
                is_refresh: true,
                has_partial_loans: std::mem::take(&mut self.pending.has_partial_loans),
                ..Published::default()
            }),
            Payload::Messages(mut messages) => {
                if let Some(Message::Summary(summary)) = messages.pop() {
                    self.published.push(Published { summary, ..std::mem::take(&mut self.pending) });
                }
            }
            Payload::Demand(Demand::Counts(own)) => self.pending.counts = own.counts.to_vec(),
            Payload::Demand(Demand::Scores(_))
            | Payload::Urgency(_)
            | Payload::RefusedChannels(_) => {}
        }
    }

    /// Exchanges messages until the condition holds.
    pub(super) async fn run_until(
        &mut self,
        group: &mut Group,
        what: &str,
        holds: impl Fn(&Self, &Group) -> bool,
    ) {
        let deadline = Instant::now() + LIMIT;
        while !holds(self, group) {
            assert!(Instant::now() < deadline, "timed out: {what}");
            tokio::time::sleep(Duration::from_millis(50)).await;

            while let Ok(Outbound::Publish(_, payload)) = self.link.outbound.try_recv() {
                self.receive(group, &payload);
            }
            group.describe_channels(&self.link);
        }
    }

    /// Waits for the sharing of this many private channels, and then returns the summary and the
    /// refresh of a new epoch.
    pub(super) async fn observe(
        &mut self,
        group: &mut Group,
        private: usize,
        case: &str,
    ) -> Vec<Published> {
        let is_settled = |agent: &Self, group: &Group| {
            let cycles = &agent.parts.cycles;
            let shared = cycles.policy.group_state(ID).lock().private().own_names.len();
            let has_read_all = agent.link.inbound.capacity() == agent.link.inbound.max_capacity();
            group.descriptions() == 2 * private
                && group.lasting_descriptions() == 2 * private
                && has_read_all
                && shared == private
                && cycles
                    .policy
                    .current_pass()
                    .is_some_and(|pass| pass.covers(&cycles.policy.group_state(ID).lock()))
        };
        self.run_until(group, &format!("{case}: private channels"), is_settled).await;

        group.epoch += 1;
        self.link.view.send_replace(Some(group.view()));
        let has = |is_refresh: bool| {
            move |agent: &Self, group: &Group| {
                agent
                    .published
                    .iter()
                    .any(|sent| sent.summary.epoch == group.epoch && sent.is_refresh == is_refresh)
            }
        };
        self.run_until(group, &format!("{case}: summary"), has(false)).await;

        let lends = self.published.last().is_some_and(|sent| sent.lending.is_some());
        if lends && !self.parts.cycles.policy.approvals.is_paused() {
            group.request_refresh(&self.link);
            self.run_until(group, &format!("{case}: refresh"), has(true)).await;
        }

        let of_epoch = self.published.drain(..).filter(|sent| sent.summary.epoch == group.epoch);
        of_epoch.map(|sent| Published { descriptions: group.descriptions(), ..sent }).collect()
    }
}
