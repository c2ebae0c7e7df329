//! Every limit that an operator sets binds everything that a member publishes, however it is set.

mod limits;
mod member;
mod rings;
mod sequences;
mod trust;

use crate::config::{SettingsFile, Sources, channels, table};
use debal_tests::cln_fake::{Fake, Fault};
use futures::future::join_all;
use limits::{Limit, Row, WITHOUT_LIMIT, rows};
use member::{Agent, Group, Peer, Published, member_list, start_node};
use std::collections::BTreeSet;
use std::path::Path;

/// The ways to change a setting. All but the first take a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// `debal set`, the dashboard and an editor all change the file of the running agent.
    Reload,
    File,
    Variable,
    /// `--set`, or the library's builder.
    Flag,
}

/// A member of a ring as `debal ring keep --write` leaves it, but with the goal on all channels.
struct Operator {
    sources: Sources,
    group: Group,
    directory: tempfile::TempDir,
    node: Fake,
}

impl Operator {
    fn new() -> Self {
        let node = start_node();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("debal.toml");
        std::fs::write(&file, format!("[lightning]\ncln_rpc = {:?}\n", node.socket())).unwrap();

        let sources = Sources { file: Some(file), ..Sources::default() };
        let operator = Self { sources, group: Group::new(), directory, node };
        operator.set_all(&[
            ("rebalancing.mode", "act"),
            ("rebalancing.goal", "balance"),
            ("rebalancing.goal_scope", "all"),
            ("group.members", &member_list(&Peer::MEMBERS)),
            ("group.trusted_band", "0.5"),
            ("group.private_channels", "true"),
            ("group.share_demand", "true"),
        ]);
        operator
    }

    fn set(&self, key: &str, value: &str) {
        self.set_all(&[(key, value)]);
    }

    fn set_all(&self, settings: &[(&str, &str)]) {
        let change = |&(key, value): &(&str, &str)| (key.to_owned(), Some(value.to_owned()));
        let changes = settings.iter().map(change).collect();
        SettingsFile::new(self.sources.clone()).set(&changes).unwrap();
    }

    /// Returns once both private channels are shared.
    async fn start(&mut self) -> Agent {
        let mut agent = Agent::start(&self.sources, &self.group);
        agent.observe(&mut self.group, 2, "the start").await;
        agent
    }

    /// Starts the agent with a row's setting, or changes the setting while it runs.
    async fn start_with(&mut self, row: &Row, change: Change) -> Agent {
        let Row { key, value, .. } = row;
        match change {
            Change::Reload => return self.start_and_reload(key, value).await,
            Change::File => self.set(key, value),
            Change::Variable => {
                self.sources.environment.push((table::find(key).unwrap().variable(), value.clone()))
            }
            Change::Flag => self.sources.flags.push(format!("{key}={value}")),
        }
        Agent::start(&self.sources, &self.group)
    }

    async fn start_and_reload(&mut self, key: &str, value: &str) -> Agent {
        let mut agent = self.start().await;
        self.set(key, value);
        agent.run_until(&mut self.group, key, |agent, _| agent.has_reloaded()).await;

        let withdrawal = format!("{key}: the end of this epoch's offers");
        agent.run_until(&mut self.group, &withdrawal, |agent, _| !agent.has_offers()).await;
        agent
    }
}

/// A member that has run without any row's setting, and has stopped. Every case continues from it.
struct Baseline {
    operator: Operator,
    published: Vec<Published>,
}

impl Baseline {
    async fn run() -> Self {
        let mut operator = Operator::new();
        let mut agent = Agent::start(&operator.sources, &operator.group);
        agent.pay_rebate_fees(10);
        let published = agent.observe(&mut operator.group, 2, "the baseline").await;
        agent.stop().await;
        Self { operator, published }
    }

    /// Returns a member with the same stored state and group, but with a node of its own.
    fn copy(&self) -> Operator {
        let copy = Operator { group: self.operator.group.clone(), ..Operator::new() };
        for entry in self.operator.directory.path().read_dir().unwrap() {
            let from = entry.unwrap().path();
            copy_state_file(&from, &copy.directory.path().join(from.file_name().unwrap()));
        }
        copy
    }
}

fn copy_state_file(from: &Path, to: &Path) {
    match from.extension().and_then(|extension| extension.to_str()) {
        Some("json") => drop(std::fs::copy(from, to).unwrap()),
        // A plain copy would miss the rows in the write-ahead log.
        Some("sqlite") => {
            let database = rusqlite::Connection::open(from).unwrap();
            database.execute("VACUUM INTO ?1", [to.to_str()]).unwrap();
        }
        _ => {}
    }
}

/// Returns the limits of a row that do not bind.
async fn failures(baseline: &Baseline, row: &Row, change: Change) -> Vec<String> {
    let case = format!("{} = {} by {change:?}", row.key, row.value);
    let before = &baseline.published;

    let mut operator = baseline.copy();
    let mut agent = operator.start_with(row, change).await;
    let private = if row.limits.contains(&Limit::NoPrivateChannels) { 0 } else { 2 };
    let after = agent.observe(&mut operator.group, private, &case).await;
    agent.stop().await;

    let mut failures = Vec::new();
    for limit in row.limits.iter().copied() {
        if before.iter().all(|published| published.keeps(limit)) {
            failures.push(format!("{case}: {limit:?} holds without the setting: {before:?}"));
        }
        let exceeding = after.iter().find(|published| !published.keeps(limit));
        failures
            .extend(exceeding.map(|published| format!("{case}: exceeds {limit:?}: {published:?}")));
    }
    failures
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_limit_binds_summaries_offers_loans_refreshes_and_private_channels() {
    let rows = rows();
    let baseline = &Baseline::run().await;
    // Each agent has about 30 open files, and the usual limit is 1,024.
    let agents = &tokio::sync::Semaphore::new(20);
    let mut cases = Vec::new();
    for row in &rows {
        let is_node_wide = table::find(&row.key).is_some();
        let is_possible = |change: &Change| match change {
            Change::Reload => !is_node_wide || !table::needs_restart(&row.key),
            Change::Variable => is_node_wide,
            Change::File | Change::Flag => true,
        };
        for change in [Change::Reload, Change::File, Change::Variable, Change::Flag]
            .into_iter()
            .filter(is_possible)
        {
            cases.push(async move {
                let _running = agents.acquire().await;
                failures(baseline, row, change).await
            });
        }
    }

    let failures = join_all(cases).await.concat();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn every_setting_has_a_row() {
    let node_keys = table::KNOBS.iter();
    let keys: BTreeSet<&str> = node_keys.chain(channels::KEYS).map(|knob| knob.key).collect();

    let rows = rows();
    let limiting = rows.iter().map(|row| row.key.splitn(3, '.').nth(2).unwrap_or(&row.key));
    let listed: BTreeSet<&str> = limiting.chain(WITHOUT_LIMIT.iter().copied()).collect();
    assert_eq!(&keys ^ &listed, BTreeSet::new(), "add these to `limits.rs`, or delete them there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_on_rebate_fees_needs_no_pass() {
    let mut operator = Operator::new();
    let agent = operator.start().await;
    let opens_only = || {
        let terms = agent.parts.cycles.policy.with_budget(|state| state.member.participation(1));
        terms.is_some_and(|terms| terms.opens_only())
    };

    assert!(!opens_only());
    agent.pay_rebate_fees(1_501);
    assert!(opens_only());
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn privacy_lists_the_descriptions_of_both_ends_until_one_channel_is_withheld() {
    let mut operator = Operator::new();
    let mut agent = operator.start().await;
    let counts = |agent: &Agent| {
        let privacy = agent.parts.cycles.status.privacy().unwrap();
        ["shared", "private_channels", "not_shared"]
            .map(|list| privacy[list].as_array().unwrap().len())
    };
    assert_eq!(counts(&agent), [5, 4, 0]);

    operator.set(&format!("channels.{}.share", Peer::Carol.channel()), "false");
    agent.observe(&mut operator.group, 0, "share").await;
    assert_eq!(counts(&agent), [3, 0, 2]);
    assert!(agent.parts.cycles.status.overview().unwrap().lines.concat().contains("share = false"));
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaving_starts_the_expiry_of_the_stored_private_channels() {
    let mut operator = Operator::new();
    let mut agent = operator.start().await;
    let file = crate::store::DataDir::new(operator.directory.path()).rebate_channels();
    let has_no_end = || std::fs::read_to_string(&file).unwrap().contains(r#""ended_ms":null"#);
    assert!(has_no_end());

    agent.link.view.send_replace(None);
    agent.run_until(&mut operator.group, "the end", |_, _| !has_no_end()).await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_summary_outlasts_failed_polls_of_the_node() {
    let mut operator = Operator::new();
    let mut agent = operator.start().await;
    for nth in 1..=2 {
        operator.node.fail("getinfo", nth, Fault::Refuse(-1, "not ready"));
    }

    let published = agent.observe(&mut operator.group, 2, "failed polls").await;
    assert_eq!(published.iter().filter(|sent| !sent.is_refresh).count(), 1);
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_private_channel_is_counted_only_if_its_other_end_consents() {
    for peers in [&[Peer::Bob, Peer::Carol][..], &[Peer::Bob]] {
        let mut operator = Operator::new();
        let mut agent = Agent::start(&operator.sources, &operator.group);
        agent
            .run_until(&mut operator.group, "descriptions", |_, group| group.descriptions() == 4)
            .await;
        if peers.contains(&Peer::Carol) {
            operator.group.consent_to_counts(&agent.link, Peer::Carol);
        }

        let published = agent.observe(&mut operator.group, 2, "counts").await;
        let counts = published.iter().flat_map(|sent| &sent.counts);
        let counted: BTreeSet<_> = counts.map(|count| count.channel).collect();
        assert_eq!(counted, peers.iter().map(|peer| peer.published_id()).collect());
        agent.stop().await;
    }
}
