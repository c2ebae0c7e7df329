//! The state that both scripted nodes show: channels, customers, and every settled flow.
//!
//! Each peer also has a large channel with one hub, through which circular payments return.

use debal::daemon::ChannelId;
use sha2::{Digest as _, Sha256};
use std::path::Path;

pub const HOUR_S: u64 = 3_600;
pub const DAY_S: u64 = 24 * HOUR_S;
/// The agent is installed at this time.
pub const START_S: u64 = 1_800_000_000;
/// Nodes are numbered, and the peers follow these two.
pub const OWN_NODE: u64 = 0;
pub const HUB: u64 = 1;
const PREPAYMENT_MSAT: u64 = 30_000_000;

pub fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

pub fn digest(number: u64) -> [u8; 32] {
    Sha256::digest(number.to_be_bytes()).into()
}

pub fn key(node: u64) -> String {
    format!("02{}", hex(&digest(node)))
}

pub fn scid(id: u64) -> String {
    ChannelId(id).to_string()
}

/// A seeded generator whose sequence does not depend on any dependency's version.
#[derive(Clone)]
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(seed << 32)
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.0 += 1;
        u64::from_be_bytes(*digest(self.0).first_chunk().unwrap()) % end
    }

    pub fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as u64) as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Business {
    /// Forwards at learned fees, and rebalances for demand.
    Router,
    /// Enforces its target and sells below cost, so that only the payback limit stops it.
    LosingRouter,
    Shop,
    Payer,
}

impl Business {
    /// The total that its own payments use up.
    pub fn direction(self) -> Option<Direction> {
        match self {
            Self::Router | Self::LosingRouter => None,
            Self::Shop => Some(Direction::Receive),
            Self::Payer => Some(Direction::Send),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    Send,
    Receive,
}

impl Direction {
    pub fn opposite(self) -> Self {
        match self {
            Self::Send => Self::Receive,
            Self::Receive => Self::Send,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Channel {
    pub id: u64,
    /// lnd records a zero-conf channel's forwards under this id.
    pub alias: Option<u64>,
    pub peer: u64,
    pub capacity_msat: u64,
    /// Includes the held HTLC.
    pub local_msat: u64,
    /// The first local balance, which the peer has given as the opener.
    pub pushed_msat: u64,
    pub fee_ppm: u64,
    /// Customers pay up to a random multiple of this rate.
    pub usual_ppm: u64,
    pub peer_ppm: u64,
    pub offline_until_s: u64,
    /// The peer has disabled its direction.
    pub disabled_until_s: u64,
    /// A later hop holds an outgoing HTLC, and fails it at this time.
    pub held_until_s: u64,
    pub held_msat: u64,
    pub opened_s: u64,
    pub is_spliced: bool,
    /// The peer's commitment has confirmed. The node lists the channel until `close_height`.
    pub is_closing: bool,
    pub close_height: Option<u32>,
}

impl Channel {
    pub fn reserve_msat(&self) -> u64 {
        self.capacity_msat / 100
    }

    pub fn room_msat(&self, direction: Direction) -> u64 {
        let side_msat = match direction {
            Direction::Send => self.local_msat - self.held_msat,
            Direction::Receive => self.capacity_msat - self.local_msat,
        };
        side_msat.saturating_sub(self.reserve_msat())
    }

    pub fn is_usable(&self, direction: Direction, now_s: u64) -> bool {
        self.close_height.is_none()
            && !self.is_closing
            && self.offline_until_s <= now_s
            && (direction == Direction::Send || self.disabled_until_s <= now_s)
    }

    /// Whether it has closed in the block in which it became usable.
    pub fn was_never_listed(&self) -> bool {
        self.close_height == Some(World::height_at(self.opened_s))
    }

    /// Most customers pay towards such a peer.
    pub fn is_sink(&self) -> bool {
        self.peer % 2 == 1
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Forward,
    /// A payment or a receipt of the operator.
    Own,
    Swap,
    AgentRebalance,
    OtherRebalance,
    Close,
}

/// A change of balances. Its channels are indices of [`World::channels`].
#[derive(Clone, Copy, Debug)]
pub struct Flow {
    pub kind: Kind,
    pub at_s: u64,
    pub incoming: Option<usize>,
    pub outgoing: Option<usize>,
    pub amount_msat: u64,
    pub fee_msat: u64,
}

impl Flow {
    pub fn new(kind: Kind, amount_msat: u64, fee_msat: u64) -> Self {
        Self { kind, at_s: 0, incoming: None, outgoing: None, amount_msat, fee_msat }
    }

    pub fn through(self, direction: Direction, channel: usize) -> Self {
        match direction {
            Direction::Send => Self { outgoing: Some(channel), ..self },
            Direction::Receive => Self { incoming: Some(channel), ..self },
        }
    }

    pub fn between(self, incoming: usize, outgoing: usize) -> Self {
        self.through(Direction::Receive, incoming).through(Direction::Send, outgoing)
    }

    pub fn credit_msat(&self) -> u64 {
        self.amount_msat + if self.kind == Kind::Forward { self.fee_msat } else { 0 }
    }

    pub fn debit_msat(&self) -> u64 {
        self.amount_msat + if self.kind == Kind::Forward { 0 } else { self.fee_msat }
    }
}

/// A peer's channel with the hub.
#[derive(Clone)]
pub struct HubChannel {
    pub id: u64,
    pub peer: u64,
    /// The hub's rate towards the peer.
    pub fee_ppm: u64,
    pub is_depleted: bool,
}

impl HubChannel {
    pub const CAPACITY_MSAT: u64 = 100_000_000_000;
}

#[derive(Clone)]
pub struct World {
    pub business: Business,
    pub now_s: u64,
    /// All channels, including the closed ones.
    pub channels: Vec<Channel>,
    /// The node's channels that have not confirmed. lnd only counts them.
    pub opening: Vec<Channel>,
    pub hub_channels: Vec<HubChannel>,
    /// All flows so far. None is ever deleted.
    pub flows: Vec<Flow>,
    random: Random,
}

impl World {
    /// A node without channels, twenty days before the agent is installed.
    pub fn new(business: Business, random: Random) -> Self {
        Self {
            business,
            now_s: START_S - 20 * DAY_S,
            channels: Vec::new(),
            opening: Vec::new(),
            hub_channels: Vec::new(),
            flows: Vec::new(),
            random,
        }
    }

    pub fn height_at(at_s: u64) -> u32 {
        (at_s / 600 - 2_100_000) as u32
    }

    pub fn time_of(height: u32) -> u64 {
        600 * (u64::from(height) + 2_100_000)
    }

    pub fn height(&self) -> u32 {
        Self::height_at(self.now_s)
    }

    pub fn nodes(&self) -> impl Iterator<Item = u64> {
        [OWN_NODE, HUB].into_iter().chain(self.hub_channels.iter().map(|channel| channel.peer))
    }

    pub fn open_channels(&self) -> impl Iterator<Item = (usize, &Channel)> {
        self.channels.iter().enumerate().filter(|(_, channel)| channel.close_height.is_none())
    }

    /// The open channels that are not being closed.
    pub fn working_channels(&self) -> impl Iterator<Item = (usize, &Channel)> {
        self.open_channels().filter(|(_, channel)| !channel.is_closing)
    }

    pub fn index_of(&self, id: u64) -> usize {
        let has_id = |channel: &Channel| channel.id == id || channel.alias == Some(id);
        self.channels.iter().position(has_id).unwrap()
    }

    pub fn peer_of(&self, channel: Option<usize>) -> u64 {
        self.channels[channel.unwrap()].peer
    }

    pub fn new_peer(&mut self) -> u64 {
        let peer = HUB + 1 + self.hub_channels.len() as u64;
        let id = 700_000 << 40 | peer << 16;
        let fee_ppm = 100 + self.random.below(400);
        self.hub_channels.push(HubChannel { id, peer, fee_ppm, is_depleted: false });
        peer
    }

    fn new_id(&self, index: usize) -> u64 {
        u64::from(self.height() - 6) << 40 | (index as u64) << 16 | 1
    }

    pub fn open(&mut self, peer: u64, capacity_sat: u64, local_percent: u64) {
        let index = self.channels.len();
        let mut channel = Channel {
            id: self.new_id(index),
            alias: (index % 4 == 3).then_some(16_000_000 << 40 | index as u64),
            peer,
            capacity_msat: 1_000 * capacity_sat,
            local_msat: 10 * capacity_sat * local_percent,
            pushed_msat: 10 * capacity_sat * local_percent,
            peer_ppm: 50,
            opened_s: self.now_s,
            ..Channel::default()
        };
        let is_valuable = channel.is_sink() && self.business != Business::LosingRouter;
        channel.usual_ppm = if is_valuable { 900 } else { 60 };
        channel.fee_ppm = channel.usual_ppm;
        self.channels.push(channel);
    }

    pub fn close(&mut self, index: usize) {
        // The reserve could never be sold, so it is no bought balance.
        let channel = &self.channels[index];
        let spendable_msat = channel.local_msat.saturating_sub(channel.reserve_msat());
        let flow = Flow::new(Kind::Close, spendable_msat, 0);
        self.flows.push(Flow { at_s: self.now_s, outgoing: Some(index), ..flow });
        self.channels[index].close_height = Some(self.height());
    }

    pub fn splice_in(&mut self, index: usize, amount_msat: u64) {
        let id = self.new_id(index);
        let channel = &mut self.channels[index];
        channel.id = id;
        channel.is_spliced = true;
        channel.capacity_msat += amount_msat;
        channel.local_msat += amount_msat;
    }

    pub fn usable_msat(&self, index: usize, direction: Direction) -> u64 {
        let channel = &self.channels[index];
        if channel.is_usable(direction, self.now_s) { channel.room_msat(direction) } else { 0 }
    }

    /// The total of the channels that are usable at a time.
    pub fn total_sat(&self, direction: Direction, at_s: u64) -> u64 {
        let usable = self.channels.iter().filter(|channel| channel.is_usable(direction, at_s));
        usable.map(|channel| channel.room_msat(direction) / 1_000).sum()
    }

    pub fn capacity_sat(&self) -> u64 {
        self.open_channels().map(|(_, channel)| channel.capacity_msat / 1_000).sum()
    }

    /// The funds in the channels, and those that closes have paid to the wallet in whole sat.
    pub fn funds_msat(&self) -> u64 {
        let funds_msat = |channel: &Channel| match channel.close_height {
            Some(_) => channel.local_msat / 1_000 * 1_000,
            None => channel.local_msat,
        };
        self.channels.iter().map(funds_msat).sum()
    }

    pub fn held_sat(&self) -> u64 {
        self.open_channels().map(|(_, channel)| channel.held_msat / 1_000).sum()
    }

    /// The open channel that can carry most.
    pub fn widest(&self, direction: Direction) -> usize {
        let indices = self.open_channels().map(|(index, _)| index);
        indices.max_by_key(|index| self.usable_msat(*index, direction)).unwrap()
    }

    /// Applies a flow if the balances allow it, and returns whether they did.
    pub fn settle(&mut self, flow: Flow) -> bool {
        let fits = |channel: Option<usize>, direction, msat| {
            channel.is_none_or(|index| self.usable_msat(index, direction) >= msat)
        };
        if flow.amount_msat == 0
            || !fits(flow.incoming, Direction::Receive, flow.credit_msat())
            || !fits(flow.outgoing, Direction::Send, flow.debit_msat())
        {
            return false;
        }

        if let Some(index) = flow.incoming {
            self.channels[index].local_msat += flow.credit_msat();
        }
        if let Some(index) = flow.outgoing {
            self.channels[index].local_msat -= flow.debit_msat();
        }
        self.flows.push(Flow { at_s: self.now_s, ..flow });
        true
    }

    /// Lets hours pass, with one customer in the middle of each.
    pub fn trade(&mut self, hours: u64) {
        for _ in 0..hours {
            self.now_s += HOUR_S / 2;
            self.serve_customer();
            self.now_s += HOUR_S / 2;
        }

        for channel in &mut self.channels {
            if channel.held_until_s <= self.now_s {
                channel.held_msat = 0;
            }
        }
        for channel in &mut self.hub_channels {
            channel.is_depleted = self.random.below(5) == 0;
        }
    }

    fn serve_customer(&mut self) {
        let sat = 20_000 + self.random.below(100_000);
        if let Some(direction) = self.business.direction()
            && self.random.below(10) < 8
        {
            // The business is small at first, so that the agent does not start in a shortage.
            let msat = sat * if self.now_s < START_S { 100 } else { 1_500 };
            self.settle(Flow::new(Kind::Own, msat, 0).through(direction, self.widest(direction)));
            return;
        }

        let incoming = self.draw_channel(Direction::Receive);
        let named = self.draw_channel(Direction::Send);
        let Channel { peer, fee_ppm, usual_ppm, .. } = self.channels[named];
        let limit_ppm = usual_ppm * (80 + self.random.below(170)) / 100;
        if peer == self.channels[incoming].peer || fee_ppm > limit_ppm {
            return;
        }

        // Like a real node, it uses a parallel channel if only that has the balance.
        let forward = Flow::new(Kind::Forward, 1_000 * sat, sat * fee_ppm / 1_000);
        for outgoing in std::iter::once(named).chain(0..self.channels.len()) {
            if self.channels[outgoing].peer == peer
                && self.settle(forward.between(incoming, outgoing))
            {
                break;
            }
        }
    }

    /// Within a day, customers buy all that a channel has, whatever its rate.
    pub fn sell_out(&mut self, outgoing: usize) {
        let Channel { peer, fee_ppm, .. } = self.channels[outgoing];
        let sat = self.usable_msat(outgoing, Direction::Send) / 12_500;
        for _ in 0..12 {
            self.now_s += 2 * HOUR_S;
            let others = self.open_channels().filter(|(_, it)| it.peer != peer && !it.is_sink());
            let room_msat = |index: &usize| self.usable_msat(*index, Direction::Receive);
            let incoming = others.map(|(index, _)| index).max_by_key(room_msat).unwrap();

            let forward = Flow::new(Kind::Forward, 1_000 * sat, sat * fee_ppm / 1_000);
            self.settle(forward.between(incoming, outgoing));
        }
    }

    fn draw_channel(&mut self, direction: Direction) -> usize {
        let weighted = self.open_channels().flat_map(|(index, channel)| {
            let is_usual = channel.is_sink() == (direction == Direction::Send);
            std::iter::repeat_n(index, if is_usual { 3 } else { 1 })
        });
        let weighted: Vec<usize> = weighted.collect();
        self.random.pick(&weighted)
    }

    /// Raises a total by up to this amount. Like Loop, a swap out begins with a prepayment.
    pub fn swap(&mut self, gained: Direction, mut msat: u64) {
        let used = gained.opposite();
        while msat > 0 {
            let channel = self.widest(used);
            let part_msat = msat.min(self.usable_msat(channel, used));
            if part_msat == 0 {
                return;
            }

            let prepaid_msat =
                if used == Direction::Send { part_msat.min(PREPAYMENT_MSAT) } else { 0 };
            for amount_msat in [prepaid_msat, part_msat - prepaid_msat] {
                self.settle(Flow::new(Kind::Swap, amount_msat, 0).through(used, channel));
            }
            msat -= part_msat;
        }
    }

    pub fn flows_of(&self, kind: Kind) -> impl Iterator<Item = &Flow> {
        self.flows.iter().filter(move |flow| flow.kind == kind)
    }

    pub fn fees_msat(&self, kind: Kind, since_s: u64) -> u64 {
        self.flows_of(kind).filter(|flow| flow.at_s > since_s).map(|flow| flow.fee_msat).sum()
    }
}

/// The node's error for a call that it refuses.
pub const REFUSAL: &str = "database is locked";

/// A kind of call that both nodes have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Call {
    Any,
    Identify,
    ListChannels,
    SetPolicy,
    HoldInvoice,
    Send,
    Settle,
}

/// The way in which the node treats one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// It waits for [`Backend::release`].
    Hold,
    Refuse,
    /// The connection closes before it takes effect.
    LoseCall,
    /// The connection closes after it has taken effect.
    LoseAnswer,
}

/// A scripted node that presents a [`World`] to the agent.
pub trait Backend {
    /// The agent's settings for it, as arguments of `debal set`.
    fn settings(&self) -> Vec<String>;
    /// Updates the node's channels, and adds the new flows. No payment may be in flight.
    fn publish(&mut self, world: &World);
    /// Copies the agent's new rebalances and fee rates into the world.
    fn collect(&mut self, world: &mut World);
    fn set_time(&self, now_s: u64);
    fn set_running(&self, is_running: bool);
    /// Deletes the records that operators of this node delete to save space.
    fn delete_records(&self);
    /// Refuses the next query of one list.
    fn fail_query(&self, random: &mut Random);
    /// Treats one later call in this way. An `nth` of 1 is the next call of that kind.
    fn treat_call(&self, call: Call, nth: u32, treatment: Treatment);
    /// The method of the call that the node holds.
    fn held_method(&self) -> Option<String>;
    fn release(&self, treatment: Option<Treatment>);
    /// Withdraws the treatments that are not due yet, and releases a held call.
    fn clear_faults(&self);
    fn has_pending_htlc(&self) -> bool;
    /// The options by which a command names it.
    fn options(&self) -> Vec<String>;
    /// The `LND_*` variables that name it; none for Core Lightning.
    fn variables(&self) -> Vec<(&'static str, String)>;
    /// The directory of its credentials or its socket.
    fn directory(&self) -> &Path;
}
