//! Every rule of the port on real nodes.
//!
//! lnd: two of them with restarts, and the lines that grant rights. `tests/lnd/build.sh` makes lnd;
//! without it this says in one line that it was left out. Core Lightning is in no registry:
//! `DEBAL_TEST_CLN_PAIR` names the sockets of two nodes on a test chain, with a blank between them,
//! and `DEBAL_TEST_CLN_MINE` a program that is given a number of blocks to make. The nodes need two
//! common channels with 500,000 sat at each end, coins, and both holding programs.
//!
//! It must never start, stop or reconfigure a node that it did not make.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "scripted/books.rs"]
mod books;
#[path = "../../../../tests/lnd/rights.rs"]
mod rights;
mod wallets;

use async_trait::async_trait;
use debal_htlc::HtlcNode;
use debal_htlc::conformance::{self, Lab as _};
use debal_lnd_lab as lab;
use debal_settle::permission::{Task, with_swaps};
use debal_settle::wallet::{ClnWallet, LndWallet};
use debal_settle::{ClnNode, LndNode};
use debal_swap::Wallet as _;
use debal_test_support::{needs, wait_for, wait_for_async};
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn config(lab: &lab::Lab, node: usize, task: Task) -> debal_lnd::Config {
    let grants = rights::grants(task);
    lab.config(node, &grants.iter().map(String::as_str).collect::<Vec<_>>())
}

struct Real {
    lab: Mutex<lab::Lab>,
    nodes: [Arc<LndNode>; 2],
}

impl Real {
    fn new(lab: lab::Lab) -> Self {
        // One over each transport.
        let one = debal_lnd::Config { rest: None, ..config(&lab, 0, Task::Settle) };
        let two = debal_lnd::Config { grpc: None, ..config(&lab, 1, Task::Settle) };
        let nodes = [one, two].map(|config| Arc::new(LndNode::new(config).unwrap()));
        Self { lab: Mutex::new(lab), nodes }
    }
}

#[async_trait]
impl conformance::Lab for Real {
    fn nodes(&self) -> [Arc<dyn HtlcNode>; 2] {
        self.nodes.clone().map(|node| node as Arc<dyn HtlcNode>)
    }

    async fn mine(&self, blocks: u32) {
        tokio::task::block_in_place(|| self.lab.lock().unwrap().mine(blocks));
    }

    async fn restart(&self, node: usize) -> bool {
        tokio::task::block_in_place(|| self.lab.lock().unwrap().restart(node));
        // The first request may still go into the connection that ended.
        let node = Arc::clone(&self.nodes[node]);
        let responds = async move || node.info().await;
        wait_for_async("the restarted node", Duration::from_secs(60), responds).await;
        true
    }
}

async fn a_baked_macaroon_can_be_revoked_alone(lab: &lab::Lab) {
    use debal_lnd::{Config, Lnd, Macaroon, bakery};
    let older = lab.config(0, &["info:read"]);
    let baker = || lab.config(0, &["macaroon:generate"]);
    let baked = bakery::bake(baker(), &["/lnrpc.Lightning/GetInfo"]).await.unwrap();
    let works = async |config: Config| Lnd::new(config).unwrap().get_info().await.is_ok();
    let newer = || Config { macaroon: Macaroon::from_bytes(baked.to_vec()).unwrap(), ..baker() };
    assert!(works(newer()).await);

    lab.try_cli(0, &["deletemacaroonid", "33225"]).expect("the manual's command deletes the key");
    assert!(!works(newer()).await);
    assert!(works(older).await);
}

#[needs(lnd)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn real_lnd_nodes_keep_the_rules_of_the_port() {
    let programs = lab::programs().unwrap();
    let lab = tokio::task::block_in_place(|| lab::Lab::start(&programs));
    let grpc = |task| debal_lnd::Config { rest: None, ..config(&lab, 0, task) };
    rights::each_task_has_its_rights(grpc).await;
    let rest = |task| debal_lnd::Config { grpc: None, ..config(&lab, 0, task) };
    rights::each_task_has_its_rights(rest).await;
    a_baked_macaroon_can_be_revoked_alone(&lab).await;
    let real = Real::new(lab);
    assert!(real.nodes()[0].info().await.unwrap().implementation.starts_with("lnd 0."));
    for node in real.nodes() {
        assert!(node.fee_rate().await.unwrap() >= Some(253), "at least a sat a byte");
    }
    swap_with_exactly_their_rights(&real).await;
    let checks = conformance::run(&real).await.unwrap();
    assert_eq!(checks.len(), conformance::CHECKS, "{checks:?}");
    let agents = [(); 3].map(|()| {
        let lab = real.lab.lock().unwrap();
        LndNode::new(config(&lab, 0, Task::Settle)).unwrap()
    });
    books::a_node_takes_one_agent([&agents[0], &agents[1], &agents[2]]).await;
    books::open_legs_are_found_without_a_journal([&*real.nodes[0], &*real.nodes[1]]).await;
}

async fn swap_with_exactly_their_rights(real: &Real) {
    let without = LndWallet::new(config(&real.lab.lock().unwrap(), 0, Task::Settle)).unwrap();
    assert!(without.receive().await.unwrap_err().to_string().contains("settle --swaps"));
    let line = with_swaps(&[]).0;
    let grants: Vec<&str> = line.split(' ').filter(|word| word.starts_with("uri:")).collect();
    let [one, two] = [0, 1].map(|node| real.lab.lock().unwrap().config(node, &grants));
    let both = [debal_lnd::Config { rest: None, ..one }, debal_lnd::Config { grpc: None, ..two }];
    let both = both.map(|config| Arc::new(LndWallet::new(config).unwrap()) as _);
    wallets::swaps_move_exactly_what_they_say(real, both).await;
}

struct Named {
    nodes: [Arc<ClnNode>; 2],
    mine: String,
}

#[async_trait]
impl conformance::Lab for Named {
    fn nodes(&self) -> [Arc<dyn HtlcNode>; 2] {
        self.nodes.clone().map(|node| node as Arc<dyn HtlcNode>)
    }

    async fn mine(&self, blocks: u32) {
        let height = |node: Arc<ClnNode>| async move { node.info().await.unwrap().height };
        let wanted = height(Arc::clone(&self.nodes[0])).await.plus(blocks);
        let made = std::process::Command::new(&self.mine).arg(blocks.to_string()).status();
        assert!(made.unwrap().success(), "{} makes no blocks", self.mine);
        let runtime = tokio::runtime::Handle::current();
        for node in &self.nodes {
            let is_synced = || runtime.block_on(height(Arc::clone(node))) >= wanted;
            let limit = Duration::from_secs(120);
            tokio::task::block_in_place(|| wait_for("the new blocks", limit, is_synced));
        }
    }

    async fn restart(&self, _: usize) -> bool {
        false
    }
}

#[needs(DEBAL_TEST_CLN_PAIR, DEBAL_TEST_CLN_MINE)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn real_core_lightning_nodes_keep_the_rules_of_the_port() {
    let pair = std::env::var("DEBAL_TEST_CLN_PAIR").unwrap();
    let mine = std::env::var("DEBAL_TEST_CLN_MINE").unwrap();
    let (one, two) = pair.split_once(' ').expect("two sockets with a blank between them");
    let node = |socket: &str| Arc::new(ClnNode::new(socket.into(), debal_cln::Limits::default()));
    let named = Named { nodes: [node(one), node(two)], mine };
    assert!(named.nodes[0].fee_rate().await.unwrap() >= Some(253), "at least a sat a byte");
    let wallet = |socket: &str| ClnWallet::new(socket.into(), debal_cln::Limits::default());
    let both = [one, two].map(|socket| Arc::new(wallet(socket)) as _);
    wallets::swaps_move_exactly_what_they_say(&named, both).await;
    // Without restarts, which only who runs the nodes could do.
    let checks = conformance::run(&named).await.unwrap();
    assert_eq!(checks.len(), conformance::CHECKS - 2, "{checks:?}");
}
