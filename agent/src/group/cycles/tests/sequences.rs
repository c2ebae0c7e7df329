//! Random sequences of an operator's commands, over two rings and an invited group.
//!
//! The memberships, the trust, the scope and the assignment of peers are the agent's own. The test
//! stands in for the sessions: it stores their groups, and sets their views.

use crate::clock::{self, Clock};
use crate::config::{
    AgentConfig, Changes, LiquidityConfig, NewList, RingName, SettingsFile, Sources,
};
use crate::events::Feed;
use crate::group::assignment::Access;
use crate::group::change::{Course, Outcome};
use crate::group::cycles::Handle;
use crate::group::link::MemberView;
use crate::group::list_link::member_list;
use crate::group::node::Keys;
use crate::group::rebalancing::Rebalancing;
use crate::group::{GroupLinks, Membership, Memberships, RingChange, RingState, Settings};
use crate::liquidity::{Context, Cycles as _};
use crate::node::NodeClient;
use crate::store::{DataDir, Store};
use crate::supervisor::Supervisor;
use debal_crypto::{Digest, Signature};
use debal_liquidity::Goal;
use debal_protocol::group::{Charter, Crypto, Group, Profile};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const SEQUENCES: usize = 8;
const COMMANDS: usize = 40;
const ME: u8 = 0;
const PARTNERS: u8 = 6;
/// A peer that is never listed or a member.
const SHOP: u8 = 7;

type Nodes = BTreeSet<NodeKey>;

fn node(number: u8) -> NodeKey {
    let mut bytes = [number; 33];
    bytes[0] = 2;
    NodeKey(bytes)
}

fn peers_where(test: impl Fn(NodeKey) -> bool) -> Nodes {
    (1..=SHOP).map(node).filter(|peer| test(*peer)).collect()
}

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u8) -> u8 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        self.0.to_be_bytes()[0] % bound
    }

    fn list(&mut self) -> Nodes {
        (0..2 + self.below(4)).map(|_| node(1 + self.below(PARTNERS))).chain([node(ME)]).collect()
    }
}

/// One membership, as the running agent has it.
#[derive(Clone, Debug, Default, PartialEq)]
struct Observed {
    id: Option<Digest>,
    listed: Nodes,
    roster: Nodes,
    votes: Nodes,
    sees: Nodes,
}

#[derive(Debug, PartialEq)]
struct State {
    groups: BTreeMap<String, Observed>,
    trusted: Nodes,
    scope: Nodes,
}

struct Host {
    file: SettingsFile,
    directory: DataDir,
    memberships: Arc<Memberships>,
    cycles: Arc<Handle>,
}

impl Host {
    /// The agent's threads are stopped, so that each command takes effect at once.
    async fn start(sources: &Sources) -> Self {
        let config = AgentConfig::load(sources.clone()).unwrap();
        let liquidity = LiquidityConfig::load(sources).unwrap();
        let directory = DataDir::new(&config.data_dir);
        let context = Context {
            node: NodeClient::new(config.node.clone().unwrap()),
            store: Store::open(directory.clone()),
            feed: Feed::new(8),
            metrics: Arc::default(),
            supervisor: Supervisor::new(Feed::new(8)),
        };

        let links = GroupLinks::new();
        let (sender, limits) = tokio::sync::watch::channel(liquidity.group(&config));
        let settings = Settings::of(&config, &liquidity, &context, limits).unwrap();
        let memberships = Memberships::new(settings, links.clone(), Feed::new(8));
        let parts = Rebalancing::start(&context, &config, liquidity, links, sender).unwrap();
        context.supervisor.begin_shutdown();
        parts.manager.stop(Duration::from_secs(180)).await;

        let file = SettingsFile::new(sources.clone());
        Self { file, directory, memberships, cycles: parts.cycles }
    }

    fn found(&self, membership: &Membership, roster: &Nodes, name: &str) {
        let own = Keys::open_or_create(self.directory.path()).unwrap();
        let charter = Charter::new(name, 600_000, clock::unix_ms(), own.identity()).unwrap();
        let candidate = |(number, key): (u8, &NodeKey)| {
            let keys = if number == ME { own.clone() } else { crate::group::tests::keys(number) };
            let crypto = Crypto::new(keys.suite, |_, _| true);
            let signatures = (String::new(), Signature::from_bytes(&[0; 64]));
            let profile = Profile::new(&crypto, &charter.id(), *key, signatures, 0);
            (crypto, profile)
        };

        let groups = Group::found_together(&charter, (ME..).zip(roster).map(candidate).collect());
        membership.files.state.save(&groups.unwrap()[0].snapshot()).unwrap();
    }

    /// Does the work of a membership's list and session. A new group gets the name `step`.
    fn run_session(&self, membership: &Membership, step: &str) -> Observed {
        let list = member_list(&membership.link.role().borrow().listed);
        let mut observed = Observed { listed: list.keys().clone(), ..Observed::default() };
        if !membership.has_membership() && !membership.files.has_followed_list() {
            self.found(membership, list.keys(), step);
            membership.files.store_list_followed(true).unwrap();
        }
        let Some(mut group) = membership.stored_group() else { return observed };

        let now = Clock::start().now();
        if group.listed_keys() != list.keys() {
            group.follow_list(&list, now);
            membership.files.state.save(&group.snapshot()).unwrap();
        }
        let situation = group.situation(&list, now);
        observed.id = Some(group.group_id());
        observed.roster = situation.members;
        observed.votes = situation.deleted;

        let mut view = super::Group::new().view();
        let member = |key: &NodeKey| MemberView { key: *key, ..view.members[0].clone() };
        view.members = observed.roster.iter().map(member).collect();
        view.id = group.group_id();
        view.me = node(ME);
        membership.link_end.try_lock().unwrap().view.send_replace(Some(view));
        observed
    }

    fn settle(&self, step: &str) -> State {
        self.memberships.review();
        let all = self.memberships.all();
        let observed: Vec<_> = all.iter().map(|entry| self.run_session(entry, step)).collect();
        self.memberships.review();
        self.cycles.policy.follow_rosters(&self.cycles.groups.running());

        let assignment = self.cycles.groups.assignment();
        let groups = all.iter().zip(observed).map(|(membership, observed)| {
            let slot = membership.link.slot();
            let sees = peers_where(|peer| assignment.access(slot, peer) != Access::None);
            (membership.label(), Observed { sees, ..observed })
        });
        State {
            groups: groups.collect(),
            trusted: peers_where(|peer| self.cycles.policy.trust.is_trusted_anywhere(peer)),
            scope: peers_where(|peer| self.cycles.policy.peers_in_scope().contains(&peer)),
        }
    }

    /// Returns the announcement, or `None` if the command is refused.
    async fn change(&self, settings: Changes, leaves: Option<&str>) -> Option<Outcome> {
        let lists = self.file.rings().unwrap();
        let state = RingState::read(&self.directory, lists, Goal::Balance, Some(node(ME)));
        let outcome = state.plan(RingChange { settings: &settings, leaves }).unwrap();
        let left = leaves.map(|label| self.memberships.select(Some(label)).unwrap());

        self.file.set(&settings).ok()?;
        let sources = self.file.sources();
        let config = AgentConfig::load(sources.clone()).unwrap();
        self.cycles.reconfigure(&config, &LiquidityConfig::load(sources).unwrap());

        if let Some(left) = left {
            left.link_end.try_lock().unwrap().view.send_replace(None);
            match leaves.filter(|_| !settings.is_empty()) {
                Some(ring) => {
                    self.memberships.end_ring(&ring.parse().unwrap(), &left).await.unwrap()
                }
                None => self.memberships.leave(leaves).await.ok()?,
            };
        }
        Some(outcome)
    }

    /// Runs a random command. Without an announcement, it must change no group that the node is in.
    async fn command(&self, random: &mut Random, state: &State, step: &str) -> Option<Outcome> {
        let ring: RingName = ["default", "fire"][usize::from(random.below(2))].parse().unwrap();
        let nodes = random.list();
        let entries: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let saved = |ring: &RingName| Changes::from([(ring.key(), Some(entries.join(",")))]);
        let deleted = Changes::from([(ring.key(), None)]);
        let label = state.groups.keys().cycle().nth(random.below(12).into()).map(String::as_str);

        match random.below(12) {
            kind @ 0..=3 => {
                let name = (kind > 0).then_some(ring);
                let suggested_name = "fire".parse().ok();
                let list = NewList { entries: &entries, name, suggested_name, own_key: None };
                let placement = list.place(&self.file.rings().unwrap()).ok()?;
                self.change(saved(&placement.ring), None).await
            }
            4 => self.change(saved(&ring), None).await,
            5 => self.change(deleted, None).await,
            6 if state.groups.contains_key(ring.as_str()) => {
                self.change(deleted, Some(ring.as_str())).await
            }
            7 | 8 => self.change(Changes::new(), Some(label?)).await,
            9 => self.memberships.rejoin(label).ok().and(None),
            _ => {
                let invited = self.memberships.invited();
                if !invited.has_membership() {
                    self.found(&invited, &nodes, step);
                    self.settle(step);
                    self.cycles.set_trust(Some(invited.link.slot()), None, false).unwrap();
                }
                None
            }
        }
    }
}

fn assert_as_announced(before: &State, outcome: &Outcome, after: &State) {
    assert_eq!(&after.trusted - &before.trusted, outcome.trusted);
    assert_eq!(&before.trusted - &after.trusted, outcome.distrusted);

    let mut remaining = after.groups.clone();
    let mut newly_paid = &after.scope - &before.scope;
    for group in outcome.groups.iter().filter(|group| group.course != Course::Ends) {
        let new = remaining.remove(&group.label).unwrap();
        let old = group.earlier_label.as_ref().map(|label| before.groups[label].clone());
        let old = old.unwrap_or_default();
        match group.course {
            Course::Forms => assert!(before.groups.values().all(|other| other.id != new.id)),
            Course::Withdrawn => assert_eq!(new.id, None),
            _ => assert_eq!(new.id, old.id),
        }
        assert_eq!(group.course == Course::WithoutList, new.listed.is_empty());
        assert!(group.course != Course::Adopts || new.roster.is_subset(&new.listed));
        assert!(group.is_changed || (new.id == old.id && new.listed == old.listed));
        assert_eq!(&new.votes - &old.votes, group.votes);

        let shown = &new.sees - &old.sees;
        assert_eq!(shown.contains(&node(SHOP)), group.gains_unlisted && new.id.is_some());
        assert!(shown == group.shown || (group.gains_unlisted && shown.is_superset(&group.shown)));
        if group.is_changed && new.id.is_some() {
            newly_paid = &newly_paid - &new.listed;
        }
    }
    assert_eq!(remaining, BTreeMap::new());
    assert_eq!(newly_paid, Nodes::new());
}

/// Entering a group widens nothing but that group's own part.
fn assert_others_unchanged(before: &State, after: &State) {
    let mut widened = &(&after.trusted - &before.trusted) | &(&after.scope - &before.scope);
    for new in after.groups.values().filter(|new| new.id.is_some()) {
        match before.groups.values().find(|old| old.id == new.id) {
            Some(old) => assert!(new.sees.is_subset(&old.sees) && new.listed == old.listed),
            None => widened = &widened - &new.roster,
        }
    }
    assert_eq!(widened, Nodes::new());
}

fn assert_left_rings_are_idle(before: &State, after: &State) {
    let joined = || after.groups.values().filter(|group| group.id.is_some());
    for peer in &after.scope {
        assert!(joined().any(|group| group.listed.contains(peer) || group.roster.contains(peer)));
    }

    for (label, old) in before.groups.iter().filter(|(_, old)| old.sees.contains(&node(SHOP))) {
        if after.groups.get(label).is_some_and(|new| new.id.is_none() && new.listed == old.listed) {
            assert!(joined().all(|group| !group.sees.contains(&node(SHOP))));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_does_what_it_has_announced() {
    let mut random = Random(debal_test_support::seed());
    for sequence in 0..SEQUENCES {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("debal.toml");
        let text = "[lightning]\ncln_rpc = 'no.sock'\n[rebalancing]\ngoal = 'balance'\n";
        std::fs::write(&file, text).unwrap();
        let sources = Sources { file: Some(file), ..Sources::default() };
        let host = Host::start(&sources).await;
        let mut before = host.settle("start");

        for number in 0..COMMANDS {
            let step = format!("{sequence}-{number}");
            let outcome = host.command(&mut random, &before, &step).await;
            let after = host.settle(&step);
            eprintln!("{step}: {:?}\n{after:?}", outcome.as_ref().map(Outcome::lines));

            match &outcome {
                Some(outcome) => assert_as_announced(&before, outcome, &after),
                None => assert_others_unchanged(&before, &after),
            }
            assert_left_rings_are_idle(&before, &after);
            before = after;
        }

        drop(host);
        assert_eq!(Host::start(&sources).await.settle("restart"), before);
    }
}
