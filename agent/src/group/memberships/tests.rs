//! The assignment of rings to stored groups. No session runs.

use super::commands::SelectError;
use super::table::Trial;
use super::*;
use crate::config::{AgentConfig, GroupConfig, LiquidityConfig, Ring, Sources};
use crate::group::list_link::member_list;
use crate::group::node::Keys;
use crate::group::tests::{founders_with, keys, listed};
use crate::liquidity::Context;
use crate::store::{CONFIG_NAME, DataDir, GroupFiles, Store};
use crate::supervisor::Supervisor;
use tokio::sync::watch;

const EAST: &[u8] = &[0, 1, 2];
const WEST: &[u8] = &[0, 3, 4];

impl Memberships {
    /// The membership for a group that follows no list.
    pub(in crate::group) fn invited(&self) -> Arc<Membership> {
        self.table().invited().unwrap()
    }
}

/// The data directory and the configuration of node 0.
struct Host {
    directory: DataDir,
    settings: Settings,
    config: watch::Sender<GroupConfig>,
    _root: tempfile::TempDir,
}

impl Host {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let directory = DataDir::new(root.path());
        let file = root.path().join(CONFIG_NAME);
        std::fs::write(&file, "data_dir = '.'\nlightning.cln_rpc = 'no.sock'").unwrap();
        let sources = Sources { file: Some(file), ..Sources::default() };
        let agent = AgentConfig::load(sources.clone()).unwrap();
        let agent = AgentConfig { data_dir: root.path().to_owned(), ..agent };
        let liquidity = LiquidityConfig::load(&sources).unwrap();

        let context = Context {
            node: crate::node::NodeClient::new(agent.node.clone().unwrap()),
            store: Store::open(directory.clone()),
            feed: Feed::new(8),
            metrics: Arc::default(),
            supervisor: Supervisor::new(Feed::new(8)),
        };
        let (config, limits) = watch::channel(liquidity.group(&agent));
        let settings = Settings::of(&agent, &liquidity, &context, limits).unwrap();
        Self { directory, settings, config, _root: root }
    }

    fn configure(&self, rings: &[(&str, &[u8])]) {
        let ring = |(name, keys): &(&str, &[u8])| Ring {
            name: name.parse().unwrap(),
            members: listed(keys),
        };
        self.config.send_modify(|config| config.rings = rings.iter().map(ring).collect());
    }

    fn start(&self) -> Arc<Memberships> {
        Memberships::new(self.settings.clone(), GroupLinks::new(), Feed::new(8))
    }

    /// Stores a group of `voters` that has followed `list`.
    fn store(&self, files: &GroupFiles, name: &str, voters: &[u8], list: &[u8]) {
        let own = Keys::open_or_create(self.directory.path()).unwrap();
        let keys = |number| if number == 0 { own.clone() } else { keys(number) };
        let mut group = founders_with(name, voters, keys).remove(0);
        group.follow_list(&member_list(&listed(list)), crate::clock::Clock::start().now());
        files.state.save(&group.snapshot()).unwrap();
        files.store_list_followed(!list.is_empty()).unwrap();
    }

    /// A member of `west`, and later of `east`.
    fn with_two_rings(&self) -> Arc<Memberships> {
        self.configure(&[("west", WEST)]);
        let memberships = self.start();
        self.configure(&[("east", EAST), ("west", WEST)]);
        for (label, name, keys) in [("west", "W", WEST), ("east", "E", EAST)] {
            self.store(&memberships.select(Some(label)).unwrap().files, name, keys, keys);
        }
        memberships
    }
}

/// Each membership's label, in brackets if it has no list, and the name of its group.
fn shown(memberships: &Memberships) -> String {
    let show = |membership: &Arc<Membership>| {
        let group = membership.stored_group();
        let name = group.as_ref().map_or("-", |group| &group.charter().name);
        match membership.ring() {
            Some(_) => format!("{}:{name}", membership.label()),
            None => format!("({}):{name}", membership.label()),
        }
    };
    memberships.all().iter().map(show).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn rings_keep_their_groups_and_their_order_through_renames_edits_and_missing_lists() {
    let host = Host::new();
    let memberships = host.with_two_rings();
    let choices = vec!["west".to_owned(), "east".to_owned()];
    assert_eq!(memberships.select(None).err(), Some(SelectError::Ambiguous { choices }));

    let expect = |rings: &[(&str, &[u8])], expected: &str| {
        host.configure(rings);
        assert_eq!(shown(&memberships), expected);
        assert_eq!(shown(&host.start()), expected, "after a restart");
    };
    expect(&[], "(west):W (east):E");
    expect(&[("east", WEST), ("west", EAST)], "east:W west:E");
    expect(&[("a", EAST), ("b", EAST), ("c", &[0, 3, 4, 5])], "c:W a:E");
    expect(&[("a", &[0, 1, 9]), ("c", &[0, 3, 7, 8])], "(c.0):W a:E c:-");
}

#[tokio::test]
async fn a_damaged_index_loses_no_group_and_gives_none_to_another_list() {
    let host = Host::new();
    host.with_two_rings();
    std::fs::write(host.directory.path().join("groups.json"), "[{").unwrap();
    host.configure(&[("default", EAST), ("west", WEST)]);
    assert_eq!(shown(&host.start()), "west:W default:E");
}

#[tokio::test]
async fn a_list_adopts_a_group_of_its_nodes_and_forms_its_own_beside_one_of_strangers() {
    let host = Host::new();
    host.store(&host.directory.group_files(0), "W", WEST, &[]);
    let memberships = host.start();
    assert!(memberships.oldest().link().is_member());

    host.configure(&[("default", EAST)]);
    assert_eq!(shown(&memberships), "(invited):W default:-");
    assert!(memberships.all()[1].link().is_forming());
    host.configure(&[("default", EAST), ("west", WEST)]);
    assert_eq!(shown(&memberships), "west:W default:-");
}

#[tokio::test]
async fn a_group_whose_list_was_not_stored_stays_with_the_default_ring() {
    let host = Host::new();
    host.store(&host.directory.group_files(0), "W", WEST, &[]);
    std::fs::write(host.directory.path().join("group.listed"), "").unwrap();
    host.configure(&[("default", EAST)]);
    assert_eq!(shown(&host.start()), "default:W");
}

#[tokio::test]
async fn trust_that_was_stored_without_a_group_belongs_to_the_first_one() {
    let host = Host::new();
    host.store(&host.directory.group_files(0), "W", WEST, &[]);
    let member = debal_types::NodeKey([2; 33]);
    let file = serde_json::json!({ "goal": "balance", "group": null, "members": [member] });
    std::fs::write(host.directory.trusted_file(), file.to_string()).unwrap();

    let id = host.start().oldest().stored_group().unwrap().group_id().to_string();
    assert_eq!(host.directory.trusted().unwrap().groups[&id].members, [member].into());
}

#[tokio::test]
async fn the_index_of_3ff64df9_keeps_each_group_with_its_ring() {
    let host = Host::new();
    host.store(&host.directory.group_files(0), "W", WEST, &[]);
    host.store(&host.directory.group_files(1), "E", EAST, &[]);
    let ring = |name: &str, keys: &[u8]| {
        let keys: Vec<_> = listed(keys).iter().map(|node| node.key).collect();
        serde_json::json!({ "name": name, "keys": keys })
    };
    let index = serde_json::json!([
        { "number": 1, "ring": ring("east", EAST) },
        { "number": 0, "ring": ring("west", WEST) },
    ]);
    std::fs::write(host.directory.path().join("groups.json"), index.to_string()).unwrap();

    host.configure(&[("east", EAST), ("west", WEST)]);
    assert_eq!(shown(&host.start()), "east:E west:W");
}

#[tokio::test]
async fn a_group_that_the_operator_joins_through_a_listed_node_is_the_rings_if_it_suits() {
    for (voters, trial, expected) in [
        (EAST, Trial::UnknownGroup, "east:G"),
        (&[0, 1, 8], Trial::UnknownGroup, "(invited):G east:-"),
        (&[0, 1, 8], Trial::RingsGroup, "east:G"),
        (&[0, 1, 8, 9], Trial::RingsGroup, "(invited):G east:-"),
    ] {
        let host = Host::new();
        host.configure(&[("east", EAST)]);
        let memberships = host.start();
        let ring = memberships.oldest();

        memberships.table().begin_trial(&ring, trial);
        host.store(&ring.files, "G", voters, &[]);
        memberships.table().review();
        assert_eq!(ring.ring(), None);

        memberships.table().end_trial(&ring).unwrap();
        memberships.table().review();
        assert_eq!(shown(&memberships), expected);
    }
}

#[tokio::test]
async fn a_withdrawal_outlasts_a_missing_list_but_not_the_end_of_the_ring() {
    let host = Host::new();
    let memberships = host.with_two_rings();
    let is_withdrawn = |label| memberships.select(Some(label)).unwrap().files.has_followed_list();
    memberships.select(Some("east")).unwrap().leave().await.unwrap();

    host.configure(&[("north", &[0, 7, 8])]);
    let west = memberships.select(Some("west")).unwrap();
    memberships.end_ring(&"west".parse().unwrap(), &west).await.unwrap();
    assert_eq!(shown(&memberships), "north:-");

    host.configure(&[("east", EAST), ("west", WEST)]);
    assert_eq!(["east", "west"].map(is_withdrawn), [true, false]);
}

#[tokio::test]
async fn a_ring_adopts_no_group_with_an_unlisted_member_even_after_that_has_left() {
    let host = Host::new();
    let files = host.directory.group_files(0);
    host.store(&files, "W", WEST, &[]);
    host.configure(&[("fire", &[0, 3, 9])]);
    assert_eq!(shown(&host.start()), "(invited):W fire:-");

    host.store(&files, "W", &[0, 3], &[]);
    assert_eq!(shown(&host.start()), "(invited):W fire:-");
}

#[tokio::test]
async fn after_a_list_of_new_partners_the_old_group_is_reported_and_needs_no_name() {
    let host = Host::new();
    host.store(&host.directory.group_files(0), "W", WEST, WEST);
    host.configure(&[("default", EAST)]);
    let memberships = host.start();
    let problems = memberships.oldest().status().await.unwrap().problems.concat();
    assert!(problems.contains("debal group leave --group default.0"), "{problems}");

    memberships.leave(None).await.unwrap();
    assert_eq!(shown(&memberships), "default:-");
}

#[tokio::test]
async fn the_unlisted_peers_stay_with_a_ring_that_starts_afresh() {
    let host = Host::new();
    let memberships = host.with_two_rings();
    let home = |memberships: &Memberships| {
        memberships.all().iter().find(|entry| entry.link.takes_unlisted()).unwrap().label()
    };

    memberships.leave(Some("west")).await.unwrap();
    assert_eq!(home(&memberships), "west");
    memberships.select(Some("west")).unwrap().link.set_forming(false);
    assert!(memberships.rejoin(None).unwrap().link.is_forming());
    assert_eq!(home(&host.start()), "west");

    memberships.leave(Some("east")).await.unwrap();
    let invited = memberships.invited();
    host.store(&invited.files, "G", &[0, 8], &[]);
    memberships.table().note_entered(&invited);
    memberships.review();
    assert_eq!(home(&memberships), "invited");
}
