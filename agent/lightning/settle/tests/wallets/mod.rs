//! Swaps between two real nodes: each buys, one loses its journal, and one swap is rolled back.

use bitcoin::hashes::Hash as _;
use debal_htlc::conformance::Lab;
use debal_htlc::{LightningChannel, LightningKey};
use debal_protocol::Secret;
use debal_store::{OpenOptions, SimDisk};
use debal_swap::{Book, Outcome, Policy, Seed, Swapper, Wallet};
use debal_test_support::wait_for_async;
use std::sync::Arc;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);

const POLICY: Policy = Policy {
    enabled: true,
    max_sat: 500_000,
    // Estimates on a test chain are anything.
    max_fee_ppm: 1_000_000,
    fees_day_sat: 500_000,
    keep_sat: 0,
};

struct Both<'a> {
    lab: &'a dyn Lab,
    keys: [LightningKey; 2],
    wallets: [Arc<dyn Wallet>; 2],
    agents: [Swapper; 2],
}

/// With an empty journal.
fn agent(lab: &dyn Lab, wallets: &[Arc<dyn Wallet>; 2], end: usize) -> Swapper {
    let book = Book::open(SimDisk::new(1), OpenOptions::new([1; 16]).create()).unwrap();
    let (node, wallet) = (Arc::clone(&lab.nodes()[end]), Arc::clone(&wallets[end]));
    let seed = Seed::new(Secret::new([end as u8; 32])).unwrap();
    Swapper::new(node, wallet, book, POLICY).with_seed(seed)
}

impl Both<'_> {
    async fn channel(&self, end: usize) -> LightningChannel {
        let mut all = self.lab.nodes()[end].channels().await.unwrap().channels.into_iter();
        all.find(|channel| channel.peer == self.keys[1 - end]).unwrap()
    }

    async fn talk(&mut self) {
        for end in [0, 1].repeat(3) {
            if let Err(error) = self.agents[end].turn().await {
                println!("end {end}: {error}");
            }
            for (_, message) in self.agents[end].outgoing() {
                self.agents[1 - end].hear(self.keys[end], message).await.unwrap();
            }
        }
    }

    /// Both agents sleep through `missed` blocks after the funding. Returns the outcome, and the
    /// fees of the second node.
    async fn swap(&mut self, buyer: usize, sat: u64, missed: u32) -> (Outcome, u64) {
        let channel = self.channel(buyer).await;
        for node in self.lab.nodes() {
            let is_synced = async || node.info().await.unwrap().synced;
            wait_for_async("the node to follow the chain", LIMIT, is_synced).await;
        }
        self.agents[buyer].buy(&channel, sat).await.unwrap();
        self.talk().await;
        assert_eq!(self.agents[buyer].answer(channel.channel), None);
        if buyer == 0 {
            self.agents[0] = agent(self.lab, &self.wallets, 0);
            assert_eq!(self.agents[0].recover().await.unwrap(), 1);
        }
        self.lab.mine(missed).await;
        wait_for_async("the outcome", LIMIT, async || {
            self.talk().await;
            let [one, two] = self.agents.each_ref().map(|agent| agent.rows().pop().unwrap());
            if let Some(outcome) = one.outcome.filter(|_| one.outcome == two.outcome) {
                return Ok((outcome, two.fee_sat));
            }
            // Deadlines are block heights, so blocks would let a slow HTLC change the outcome.
            if one.stage != "paying" && two.stage != "paying" {
                self.lab.mine(1).await;
            }
            Err(format!("{one:?} {two:?}"))
        })
        .await
    }
}

/// A buyer needs a confirmed coin that its funding leaves alone.
async fn split(lab: &dyn Lab, wallet: &dyn Wallet) {
    let before = wallet.spendable_sat().await.unwrap();
    let script_pubkey = wallet.receive().await.unwrap();
    let output = bitcoin::TxOut { value: bitcoin::Amount::from_sat(70_000), script_pubkey };
    let split = wallet.fund(output, 1_000).await.unwrap();
    wallet.publish(&split.transaction).await.unwrap();
    for _ in 0..50 {
        lab.mine(1).await;
        if wallet.spendable_sat().await.unwrap() == before - split.fee_sat {
            return;
        }
    }
    panic!("the split did not confirm");
}

/// The first node needs coins. The second one's are counted: the first may be the miner.
pub async fn swaps_move_exactly_what_they_say(lab: &dyn Lab, wallets: [Arc<dyn Wallet>; 2]) {
    let nodes = lab.nodes();
    let keys = [nodes[0].info().await.unwrap().key, nodes[1].info().await.unwrap().key];
    let agents = [0, 1].map(|end| agent(lab, &wallets, end));
    let mut both = Both { lab, keys, wallets: wallets.clone(), agents };
    let balance = both.channel(1).await.local_msat.0;
    assert_eq!(both.swap(0, 150_000, 3).await.0, Outcome::Done);
    split(lab, &*wallets[1]).await;
    let coins = wallets[1].spendable_sat().await.unwrap();

    let script_pubkey = wallets[0].receive().await.unwrap();
    let output = bitcoin::TxOut { value: bitcoin::Amount::from_sat(9_000), script_pubkey };
    let unused = wallets[1].fund(output, 1_000).await.unwrap();
    assert!(!wallets[1].has_confirmed(coins - 20_000).await.unwrap(), "change is unconfirmed");
    wallets[1].discard(&unused.transaction).await.unwrap();
    assert_eq!(wallets[1].spendable_sat().await.unwrap(), coins);

    assert!(wallets[1].has_confirmed(coins).await.unwrap());

    let noted = async || wallets[1].notes().await.unwrap().contains(&"note".to_owned());
    let id = unused.transaction.compute_txid().to_byte_array();
    for _ in 0..2 {
        wallets[1].save_note(id, "note").await.unwrap();
    }
    assert!(noted().await);
    for id in [id, id, [7; 32]] {
        wallets[1].delete_note(id).await.unwrap();
    }
    assert!(!noted().await);

    let (bought, fee) = both.swap(1, 40_000, 3).await;
    let (late, lost_fee) = both.swap(1, 30_000, 80).await;
    assert_eq!((bought, late), (Outcome::Done, Outcome::RolledBack));
    assert_eq!(wallets[1].spendable_sat().await.unwrap(), coins - 40_000 - fee - lost_fee);
    assert_eq!(both.channel(1).await.local_msat.0, balance - 110_000_000);
    for wallet in wallets {
        assert!(!wallet.notes().await.unwrap().iter().any(|note| note.starts_with("DEBAL swap")));
    }
}
