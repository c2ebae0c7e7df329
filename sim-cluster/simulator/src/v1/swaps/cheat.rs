//! A dishonest peer. It picks hashes, amounts and timing, and spends any output that it can.
//!
//! It uses only its own keys, the victim's messages, its own node and the mempool.

use super::chain::{Chain, pay_to, transaction, wallet_script};
use super::script::{Contract, EXPIRY_BLOCKS, Path};
use super::{CHANNELS, KEYS};
use bitcoin::{Amount, OutPoint, ScriptBuf};
use debal_htlc::model::Lightning;
use debal_htlc::{Hold, Incoming, Outgoing, PayPeer};
use debal_protocol::htlc::{Height, PaymentSecret};
use debal_protocol::{LockHash, Msat, Secret};
use debal_swap::{Key, Message, Terms};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;

const INDEX: usize = 1;

/// The state that the cheat can see and act on.
pub(super) struct Scene<'a> {
    pub(super) chain: &'a mut Chain,
    pub(super) lightning: &'a mut Lightning,
    pub(super) victim_online: bool,
}

/// A swap in which the cheat buys.
struct Purchase {
    terms: Terms,
    key: Secret,
    /// With its script, once the victim has agreed.
    contract: Option<(Contract, ScriptBuf)>,
    fund_at: u32,
    /// The wallet coin that the funding spends, if the cheat means to spend it again.
    funded_from: Option<(OutPoint, Amount)>,
    payment_secret: Option<PaymentSecret>,
    /// It claims here, or as soon as the victim is offline.
    claim_at: u32,
    released: Option<Secret>,
}

/// A swap in which the cheat sells.
struct Sale {
    contract: Contract,
    script: ScriptBuf,
    key: Secret,
    agree_at: u32,
    pay_at: u32,
    release_at: u32,
    payment_secret: Option<PaymentSecret>,
}

pub(super) struct Cheat {
    rng: ChaCha8Rng,
    purchases: Vec<Purchase>,
    sales: Vec<Sale>,
    preimages: BTreeMap<LockHash, Secret>,
    pub(super) outbox: Vec<Message>,
}

impl Cheat {
    pub(super) fn new(rng: ChaCha8Rng) -> Self {
        let (purchases, sales, preimages, outbox) = Default::default();
        Self { rng, purchases, sales, preimages, outbox }
    }

    /// Mostly a short delay; sometimes one that runs into a deadline.
    fn delay(&mut self) -> u32 {
        let most = [0, 0, 4, 4, 80, 160][self.rng.random_range(0..6)];
        self.rng.random_range(0..=most)
    }

    fn secret(&mut self) -> Secret {
        Secret::new(self.rng.random())
    }

    /// Asks to buy, under a new hash or one that it has seen before.
    pub(super) fn buy(&mut self, chain: &Chain) {
        let bought = self.purchases.iter().map(|purchase| purchase.terms.hash);
        let seen: Vec<_> =
            bought.chain(self.sales.iter().map(|it| it.contract.terms.hash)).collect();
        let preimage = self.secret();
        let reused = seen.get(self.rng.random_range(0..=4 * seen.len()));
        let hash = reused.copied().unwrap_or(preimage.lock_hash());
        self.preimages.insert(preimage.lock_hash(), preimage);
        let fund_at = chain.height() + self.delay();
        self.ask(hash, fund_at, chain);
    }

    fn ask(&mut self, hash: LockHash, fund_at: u32, chain: &Chain) {
        let key = self.secret();
        let Ok(buyer) = Key::of(&key) else { return };
        let terms = Terms {
            hash,
            channel: CHANNELS[usize::from(self.rng.random_bool(0.9))],
            amount_sat: self.rng.random_range(20_000..550_000),
            sweep_sat: chain.rate * self.rng.random_range(450..1_200) / 1_000,
            since: Height(chain.height() + self.rng.random_range(0..=6) - 3),
            buyer,
        };
        let claim_at = fund_at + self.delay() + self.delay();
        let (contract, funded_from, payment_secret, released) = Default::default();
        self.purchases.push(Purchase {
            terms,
            key,
            contract,
            fund_at,
            funded_from,
            payment_secret,
            claim_at,
            released,
        });
        self.outbox.push(Message::Ask(terms));
    }

    pub(super) fn hear(&mut self, message: Message, chain: &Chain) {
        match message {
            Message::Ask(terms) => self.sell(terms, chain),
            Message::Agree(hash, seller) => {
                if let Some(it) = self.purchases.iter_mut().rfind(|it| it.terms.hash == hash) {
                    let contract = Contract { terms: it.terms, seller };
                    it.contract = Some((contract, contract.output().script_pubkey));
                }
            }
            Message::Funded(hash, secret) => {
                let sales = self.sales.iter_mut().filter(|it| it.contract.terms.hash == hash);
                sales.for_each(|sale| sale.payment_secret = Some(secret.clone()));
            }
            Message::Release(hash, key) => {
                let purchases = self.purchases.iter_mut().filter(|it| it.terms.hash == hash);
                purchases.for_each(|purchase| purchase.released = Some(key.clone()));
            }
            Message::Claimed(preimage) => {
                self.preimages.insert(preimage.lock_hash(), preimage);
            }
            _ => {}
        }
    }

    fn sell(&mut self, terms: Terms, chain: &Chain) {
        let (key, height) = (self.secret(), chain.height());
        let Ok(seller) = Key::of(&key) else { return };
        let mut agree_at = height + self.delay().min(7);
        let mut pay_at = agree_at + self.delay();
        if self.rng.random_bool(0.4) {
            // It buys under the victim's own hash, and agrees once the victim has paid for that.
            self.ask(terms.hash, height, chain);
            agree_at = height + self.rng.random_range(4..=6);
            pay_at = agree_at;
        }
        let release_at = if self.rng.random_bool(0.5) { agree_at + self.delay() } else { u32::MAX };
        let contract = Contract { terms, seller };
        let (script, payment_secret) = (contract.output().script_pubkey, None);
        let sale = Sale { contract, script, key, agree_at, pay_at, release_at, payment_secret };
        self.sales.push(sale);
    }

    pub(super) fn act(&mut self, scene: &mut Scene) {
        let shown = scene.chain.mempool.iter().flat_map(|it| &it.input).flat_map(|it| &it.witness);
        let shown = shown.filter_map(|item| Some(Secret::new(item.try_into().ok()?)));
        self.preimages.extend(shown.map(|preimage| (preimage.lock_hash(), preimage)));
        let (mut purchases, mut sales) = (self.purchases.split_off(0), self.sales.split_off(0));
        sales.iter_mut().for_each(|sale| self.act_as_seller(sale, scene));
        purchases.iter_mut().for_each(|purchase| self.act_as_buyer(purchase, scene));
        (self.purchases, self.sales) = (purchases, sales);
    }

    fn act_as_buyer(&mut self, purchase: &mut Purchase, scene: &mut Scene) {
        let Some((contract, script)) = &purchase.contract else { return };
        let (Terms { hash, channel, amount_sat, since, .. }, height) =
            (purchase.terms, scene.chain.height());
        if purchase.payment_secret.is_none() {
            let (amount_msat, expiry) = (Msat(amount_sat * 1_000), since.plus(EXPIRY_BLOCKS));
            let hold = Hold { hash, channel, amount_msat, expiry };
            purchase.payment_secret = scene.lightning.hold(KEYS[INDEX], hold).ok();
            if self.rng.random_bool(0.2) {
                scene.lightning.bloat_invoice(KEYS[0], hash);
            }
        }
        if height >= purchase.fund_at {
            purchase.fund_at = u32::MAX;
            purchase.funded_from =
                self.fund(contract, scene.chain).filter(|_| self.rng.random_bool(0.3));
        }
        // Takes the funding back while it is unconfirmed, or after a reorganization.
        if let Some((coin, value)) = purchase.funded_from.filter(|_| self.rng.random_bool(0.1)) {
            let home = pay_to(INDEX, value.to_sat().saturating_sub(4 * scene.chain.rate));
            let _ = scene.chain.submit(&transaction(coin, vec![home]));
        }
        let held =
            matches!(scene.lightning.state(KEYS[INDEX], hash).incoming, Incoming::Held { .. });
        if held && (height >= purchase.claim_at || !scene.victim_online) {
            let _ = match self.preimages.get(&hash) {
                Some(_) if self.rng.random_bool(0.1) => {
                    scene.lightning.give_back(KEYS[INDEX], hash)
                }
                Some(preimage) => scene.lightning.claim(KEYS[INDEX], preimage),
                None => Ok(()),
            };
        }
        if scene.chain.coins(script).is_empty() && height > since.0 + 80 {
            return;
        }
        // Paid or not, it keeps asking, in the hope of the seller's key.
        self.outbox.extend(purchase.payment_secret.clone().map(|it| Message::Funded(hash, it)));
        let late = (height >= contract.timeout()).then_some(Path::Timeout);
        if let Some(path) = purchase.released.as_ref().map(Path::SellersKey).or(late) {
            take(contract, script, &purchase.key, &path, scene.chain);
        }
    }

    /// Sometimes locks less than was agreed.
    fn fund(&mut self, contract: &Contract, chain: &mut Chain) -> Option<(OutPoint, Amount)> {
        let mut output = contract.output();
        if self.rng.random_bool(0.15) {
            output.value /= 2;
        }
        let coins = chain.coins(&wallet_script(INDEX)).into_iter();
        let free = coins.filter(|(coin, _)| chain.spender(*coin).is_none());
        let (coin, value) = free.max_by_key(|(_, value)| *value)?;
        let change_sat = value.to_sat().checked_sub(output.value.to_sat() + chain.rate)?;
        chain.submit(&transaction(coin, vec![output, pay_to(INDEX, change_sat)])).ok()?;
        Some((coin, value))
    }

    fn act_as_seller(&mut self, sale: &mut Sale, scene: &mut Scene) {
        let (terms, height) = (sale.contract.terms, scene.chain.height());
        let hash = terms.hash;
        if height >= sale.agree_at {
            sale.agree_at = u32::MAX;
            self.outbox.push(Message::Agree(hash, sale.contract.seller));
        }
        let Some(payment_secret) = sale.payment_secret.clone() else { return };
        if height >= sale.release_at {
            sale.release_at = u32::MAX;
            let key = if self.rng.random_bool(0.8) { sale.key.clone() } else { self.secret() };
            self.outbox.extend([Message::Release(hash, key), Message::Missing(hash)]);
        }
        if height >= sale.pay_at {
            sale.pay_at = u32::MAX;
            let (amount_msat, expiry) =
                (Msat(terms.amount_sat * 1_000), terms.since.plus(EXPIRY_BLOCKS));
            let (channel, peer) = (terms.channel, KEYS[0]);
            let mut pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
            match self.rng.random_range(0..10) {
                0 | 1 => pay.amount_msat = Msat(self.rng.random_range(1..amount_msat.0)),
                2 => pay.channel = CHANNELS[usize::from(channel == CHANNELS[0])],
                3 => pay.expiry = Height(height + self.rng.random_range(10..20)),
                4 => scene.lightning.bloat_invoice(peer, hash),
                _ => {}
            }
            if scene.lightning.ask(KEYS[INDEX], pay).is_ok() {
                scene.lightning.land(KEYS[INDEX], hash);
            }
        }
        if let Outgoing::Paid { secret } = scene.lightning.state(KEYS[INDEX], hash).outgoing {
            self.preimages.insert(hash, secret);
        }
        if let Some(preimage) = self.preimages.get(&hash) {
            take(&sale.contract, &sale.script, &sale.key, &Path::Preimage(preimage), scene.chain);
        }
    }
}

/// Spends the contract's output to the cheat, outbidding the victim.
fn take(contract: &Contract, script: &ScriptBuf, key: &Secret, path: &Path, chain: &mut Chain) {
    for (coin, value) in chain.coins(script) {
        let rival = chain.spender(coin);
        if rival.is_some_and(|it| it.output[0].script_pubkey == wallet_script(INDEX)) {
            continue;
        }
        let fee_sat = rival.map_or(0, |rival| chain.fee_sat(rival)) + chain.rate;
        let to = pay_to(INDEX, value.to_sat().saturating_sub(fee_sat));
        if let Some(spend) = contract.spend((coin, value), to, key, path) {
            let _ = chain.submit(&spend);
        }
    }
}
