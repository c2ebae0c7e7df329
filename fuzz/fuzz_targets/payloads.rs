//! Summaries, loans, refreshes, plans, consents, reports and statements, as a member receives them.
#![no_main]

use debal_fuzz::{seed, step, steps};
use debal_protocol::cycles::participant::*;
use debal_protocol::cycles::*;
use debal_types::{ChannelId, NodeKey, Now};
use std::collections::BTreeMap;

const START_MS: u64 = 1_800_000_000_000;
const EPOCH_MS: u64 = 600_000;
/// The ring, in order. Nodes 1 and 3 are members, and node 1 is tested.
const RING: [u8; 4] = [1, 2, 3, 4];
const RELEASED: &str = include_str!("../../protocol/src/cycles/released.txt");

fn key(node: u8) -> NodeKey {
    NodeKey([node; 33])
}

fn node_state() -> NodeState {
    let channel = |id, peer, sat| ChannelState::new(ChannelId(id), key(peer), 2_000_000, sat);
    NodeState::new(100, vec![channel(4, 4, 0), channel(1, 2, 2_000_000)], vec![])
}

fn offers() -> Offers {
    let tiers = |ppm| [Tier::new(1_000_000, ppm, true)].into_iter().collect();
    let mut receives = Offer::default();
    receives.channels = vec![ChannelId(4)];
    receives.receive = tiers(200);
    let mut sends = Offer::default();
    sends.channels = vec![ChannelId(1)];
    sends.local_sat = 2_000_000;
    sends.send = tiers(10);
    let mut offers = Offers::default();
    offers.peers = BTreeMap::from([(key(4), receives), (key(2), sends)]);
    offers.made_ms = START_MS;
    offers
}

fn member() -> Member {
    let mut conditions = Conditions::default();
    conditions.budget_msat = 1_000_000;
    conditions.online = [key(1), key(3)].into();
    let mut member = Member::new(key(1), CreditLimits::default(), []);
    member.set_offers(offers());
    member.set_conditions(conditions);
    let _ = member.handle(Input::Node(node_state()), START_MS);
    member
}

/// The next amount that the tested member forwards.
fn tagged(msat: u64) -> u64 {
    msat + AmountTag::draw(0).shortfall_msat(msat)
}

fn plan(opener: u8, forwarder: u8, channels: [u64; 4]) -> Plan {
    let amounts = [1_000_100_000, 1_000_050_000, 1_000_050_000, 1_000_000_000].map(tagged);
    let hop = |(id, msat)| Hop::new(ChannelId(id), msat, 40);
    let party = |node, hop| Party::new(key(node), hop, 10_000, 60_000);
    let hops = channels.into_iter().zip(amounts).map(hop).collect();
    let parties = vec![party(opener, 0), party(forwarder, 2)];
    Plan::new(START_MS / EPOCH_MS, 0, [Cycle::new(hops, parties, 900_000, Scorer::Model).unwrap()])
}

/// Terms that need every extension.
fn terms() -> Terms {
    let band = lending::Band { floor_sat: 500_000, ceiling_sat: 1_500_000 };
    let target = lending::RequestTarget { local_sat: 1_000_000, is_operators: false };
    let limits = lending::LendingLimits {
        trusted: [key(1), key(3)].into(),
        bands: [(key(2), band), (key(4), band)].into(),
        requests: [(key(4), target)].into(),
        ..Default::default()
    };

    let mut offers = offers();
    offers.max_cycles = 8;
    Terms {
        offers,
        lending: Some(limits),
        urgent: [ChannelId(4)].into(),
        is_partial: true,
        ..Terms::default()
    }
}

/// The tested member, with a node and a planner that respond at once.
struct Agent {
    participant: Participant,
    member: Member,
    now: Now,
    published: Vec<Payload>,
}

impl Agent {
    fn new() -> Self {
        Self {
            participant: Participant::new(key(1), None, 0),
            member: member(),
            now: Now { tick_ms: START_MS, wall_ms: START_MS },
            published: Vec::new(),
        }
    }

    fn drive(&mut self, input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>) {
        for action in input(&mut self.participant, &mut self.member, self.now) {
            self.execute(action);
        }
    }

    fn tick(&mut self, leader: NodeKey) {
        let now_ms = self.now.wall_ms;
        let group = GroupReading {
            epoch: now_ms / EPOCH_MS,
            length_ms: EPOCH_MS,
            remaining_ms: EPOCH_MS - now_ms % EPOCH_MS,
            leader: Some(leader),
            members: [key(1), key(3)].into(),
            online: [key(1), key(3)].into(),
            ..GroupReading::default()
        };

        let Terms { offers, lending, .. } = terms();
        let pass = PassReading { made_ms: now_ms, peers: &offers.peers, lending: lending.as_ref() };
        self.drive(|participant, member, now| participant.tick(member, group, Some(pass), now));
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Publish(payload) => self.published.push(payload),
            Action::Announce => self.drive(|participant, member, now| {
                participant.announce(member, terms(), AmountTag::draw(0), Vec::new(), now)
            }),
            Action::Refresh { asks_circle } => self.drive(|participant, member, now| {
                participant.refresh(member, terms(), asks_circle, now)
            }),
            // With empty plans, the leader goes on to the rounds after a refresh.
            Action::Plan(request) => self.drive(|participant, member, now| {
                participant.planned(member, Plan::new(request.epoch, request.round, []), now)
            }),
            Action::CheckPlan(plan) => {
                let route = || OwnCycle::new([2, 3, 4, 1].map(key).into(), [7; 32]);
                let own = plan.identified().map(|(id, _)| (id, route())).collect();
                let routes = CheckedRoutes { own, refused: vec![ChannelId(9)] };
                self.drive(|participant, member, now| {
                    participant.accept(member, plan, routes, now)
                });
            }
            Action::Apply(input) => self.apply(input),
            Action::CheckStatement { from, statement } => {
                let amount_msat = statement.total_msat().unwrap_or(0);
                let expires_s = self.now.wall_ms / 1_000 + 3_600;
                let terms = InvoiceTerms::new(from, [5; 32], amount_msat, expires_s);
                self.apply(Input::Statement(from, statement, terms));
            }
            Action::ReadForwards => self.apply(Input::Node(node_state())),
            Action::EndTurn => _ = self.participant.known_request(self.now.wall_ms / EPOCH_MS),
            Action::PrepareOffers | Action::ForgetOffers | Action::Learn(_) => {}
        }
    }

    fn apply(&mut self, input: Input) {
        for effect in self.member.handle(input, self.now.wall_ms).effects {
            if let Effect::Event(event) = effect {
                self.drive(|participant, member, now| participant.on_event(member, &event, now));
            }
        }
    }
}

/// All that a lender publishes in an epoch, sent to node 1 as the leader.
fn lender_seed() -> Vec<u8> {
    let mut lender = Agent::new();
    lender.tick(key(3));
    lender.execute(Action::CheckPlan(plan(3, 1, [3, 4, 1, 2])));
    lender.execute(Action::Refresh { asks_circle: true });

    // The ring's members are no peers, so this lender has no counts of its own.
    let count = demand::ForwardCount { channel: ChannelId(2), count: demand::RoughCount::new(9) };
    let counts = debal_types::Bounded::first_of([count]);
    let counts = demand::ForwardCounts { epoch: START_MS / EPOCH_MS, counts };
    lender.execute(Action::Publish(Payload::Demand(demand::Demand::Counts(counts))));

    // A new payload needs a seed here, or a target of its own.
    let seed = |payload: &Payload| match payload {
        Payload::CycleLimit(_)
        | Payload::Urgency(_)
        | Payload::Participation(_)
        | Payload::PartialLoans(_)
        | Payload::Demand(_)
        | Payload::Lending(_) => step(0, &payload.encode()),
        // A minute passes after these, so that the leader plans.
        Payload::Messages(_) | Payload::RefusedChannels(_) | Payload::Refresh(_) => {
            step(0x80, &payload.encode())
        }
        // See `private_channels`.
        Payload::PrivateChannels(_) => Vec::new(),
    };
    lender.published.iter().flat_map(seed).collect()
}

fn seeds() -> Vec<Vec<u8>> {
    let released = data_encoding::HEXLOWER.decode(RELEASED.trim().as_bytes()).unwrap();
    let examples = Message::decode(&released).unwrap();
    let mut seeds = vec![lender_seed()];
    for plan in [plan(1, 3, [1, 2, 3, 4]), plan(3, 1, [3, 4, 1, 2])] {
        let (id, _) = plan.identified().next().unwrap();
        for mut example in examples.iter().cloned() {
            match &mut example {
                Message::Summary(summary) => summary.epoch = plan.epoch,
                Message::Consent(consent) => {
                    consent.cycle = id;
                    consent.peers = [key(2), key(4)];
                    consent.amount_msat = tagged(1_000_050_000);
                    consent.fee_msat = 0;
                    consent.cost_msat = 50_000;
                    consent.start_within_ms = 30_000;
                    consent.max_expiry = 1_000;
                }
                Message::Refuse(cycle, _) | Message::Report(cycle, _) => *cycle = id,
                Message::Statement(statement) => *statement = Statement::new([(id, 50_000)], "ln"),
                _ => {}
            }
            let messages = [Message::Plan(plan.clone()), Message::Request(id), example];
            seeds.push(messages.map(|message| step(2, &Payload::from(message).encode())).concat());
        }
    }
    seeds
}

fn run(input: &[u8]) {
    let mut agent = Agent::new();
    for step in steps(input).take(20) {
        let leader = key(RING[usize::from(step.choice & 2)]);
        agent.tick(leader);

        if let Some(payload) = Payload::decode(step.bytes) {
            assert_eq!(payload.encode(), step.bytes);
            agent.drive(|participant, member, now| {
                participant.receive(member, key(3), payload, now)
            });
        }

        let now_ms = agent.now.wall_ms + (1 << (step.choice >> 3));
        agent.now = Now { tick_ms: now_ms, wall_ms: now_ms };
        agent.apply(Input::Node(node_state()));
        agent.apply(Input::Tick);
        agent.tick(leader);
    }
}

libfuzzer_sys::fuzz_target!(init: seed("payloads", seeds()), |input: &[u8]| run(input));
