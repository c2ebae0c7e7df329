//! Summaries, loans, refreshes, plans, consents, reports and statements, as a member receives them.
#![no_main]

use debal_cycles::*;
use debal_fuzz::{seed, step, steps};
use debal_types::ChannelId;
use std::collections::BTreeMap;

const START_MS: u64 = 1_800_000_000_000;
const EPOCH_MS: u64 = 600_000;
/// The ring, in order. Nodes 1 and 3 are members, and node 1 is tested.
const RING: [u8; 4] = [1, 2, 3, 4];
const RELEASED: &str = include_str!("../../protocol/cycles/src/released.txt");

fn key(node: u8) -> NodeKey {
    [node; 33].into()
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

fn plan(opener: u8, forwarder: u8, channels: [u64; 4]) -> Plan {
    let amounts = [1_000_100_000, 1_000_050_000, 1_000_050_000, 1_000_000_000];
    let hop = |(id, msat)| Hop::new(ChannelId(id), msat, 40);
    let party = |node, hop| Party::new(key(node), hop, 10_000, 60_000);
    let hops = channels.into_iter().zip(amounts).map(hop).collect();
    let parties = vec![party(opener, 0), party(forwarder, 2)];
    Plan::new(START_MS / EPOCH_MS, 0, [Cycle::new(hops, parties, 900_000, Scorer::Model).unwrap()])
}

/// A lender's loans, participation and refresh, sent to node 1 as the leader.
fn lending_seed() -> Vec<u8> {
    let band = lending::Band { floor_sat: 500_000, ceiling_sat: 1_500_000 };
    let limits = lending::LendingLimits {
        trusted: [key(1), key(3)].into(),
        bands: [(key(2), band), (key(4), band)].into(),
        has_request: true,
        ..Default::default()
    };
    let refresh = member().refresh(START_MS / EPOCH_MS, offers(), limits, true, START_MS);
    let participation = participation::Participation::new(refresh.epoch(), true, []).unwrap();
    let payloads = [
        refresh.lending().to_payload(),
        participation.to_payload(),
        Message::encode(&[Message::Summary(refresh.summary(None))]).unwrap(),
        refresh.to_payload(),
    ];
    payloads.map(|payload| step(0x80, &payload)).concat()
}

/// Answers the requests for a plan, so that the leader goes on to the rounds after a refresh.
fn tick(epoch: &mut Epoch, view: &EpochView, now_ms: u64) {
    for effect in epoch.handle(EpochInput::Tick(view.clone()), now_ms) {
        if let EpochEffect::Plan(request) = effect {
            let plan = Plan::new(request.epoch, request.round, []);
            let _ = epoch.handle(EpochInput::Planned(plan), now_ms);
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let released = data_encoding::HEXLOWER.decode(RELEASED.trim().as_bytes()).unwrap();
    let examples = Message::decode(&released).unwrap();
    let urgency = Urgency::new(START_MS / EPOCH_MS, [ChannelId(2)]).unwrap();
    let mut seeds = vec![step(0, &urgency.to_payload()), lending_seed()];
    for plan in [plan(1, 3, [1, 2, 3, 4]), plan(3, 1, [3, 4, 1, 2])] {
        let (id, _) = plan.identified().next().unwrap();
        for mut example in examples.iter().cloned() {
            match &mut example {
                Message::Summary(summary) => summary.epoch = plan.epoch,
                Message::Consent(consent) => {
                    consent.cycle = id;
                    consent.peers = [key(2), key(4)];
                    consent.amount_msat = 1_000_050_000;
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
            seeds.push(step(0, &Message::encode(&messages).unwrap()));
        }
    }
    seeds
}

fn receive(member: &mut Member, epoch: &mut Epoch, message: Message, now_ms: u64) {
    let input = match message {
        Message::Summary(summary) => {
            let _ = epoch.handle(EpochInput::Summary(key(3), summary), now_ms);
            return;
        }
        Message::Plan(plan) => {
            let _ = epoch.handle(EpochInput::Plan(key(3), plan.clone()), now_ms);
            let _ = epoch.handle(EpochInput::Accepted(plan.clone()), now_ms);
            let route = || OwnCycle::new([2, 3, 4, 1].map(key).into(), [7; 32]);
            let routes = plan.identified().map(|(id, _)| (id, route())).collect();
            Input::Plan(plan, routes)
        }
        Message::Statement(statement) => {
            let amount_msat = statement.total_msat().unwrap_or(0);
            let terms = InvoiceTerms::new(key(3), [5; 32], amount_msat, now_ms / 1_000 + 3_600);
            Input::Statement(key(3), statement, terms)
        }
        message => Input::Message(key(3), message),
    };
    let _ = member.handle(input, now_ms);
}

fn run(input: &[u8]) {
    let mut member = member();
    let mut epoch = Epoch::new(key(1));
    let mut view = EpochView::default();
    view.length_ms = EPOCH_MS;
    view.members = [key(1), key(3)].into();
    view.online = view.members.clone();
    view.offers_age_ms = Some(0);
    view.lender = Some(refresh::Lender { trusted: view.members.clone(), cause: None });
    let mut now_ms = START_MS;
    for step in steps(input).take(20) {
        view.leader = Some(key(RING[usize::from(step.choice & 2)]));
        view.epoch = now_ms / EPOCH_MS;
        view.remaining_ms = EPOCH_MS - now_ms % EPOCH_MS;
        tick(&mut epoch, &view, now_ms);
        let _ = RefusedChannels::from_payload(step.bytes);
        let _ = lending::PartialLoans::from_payload(step.bytes);
        if let Some(lending) = lending::Lending::from_payload(step.bytes) {
            let _ = epoch.handle(EpochInput::Lending(key(3), lending), now_ms);
        }
        if let Some(participation) = participation::Participation::from_payload(step.bytes) {
            let _ = epoch.handle(EpochInput::Participation(key(3), participation), now_ms);
        }
        if let Some(refresh) = refresh::Refresh::from_payload(step.bytes) {
            let _ = epoch.handle(EpochInput::Refresh(key(3), refresh), now_ms);
        }
        if let Some(urgency) = Urgency::from_payload(step.bytes) {
            let _ = epoch.handle(EpochInput::Urgency(key(3), urgency), now_ms);
        }
        for message in Message::decode(step.bytes).unwrap_or_default() {
            receive(&mut member, &mut epoch, message, now_ms);
        }
        now_ms += 1 << (step.choice >> 3);
        let _ = member.handle(Input::Node(node_state()), now_ms);
        let _ = member.handle(Input::Tick, now_ms);
        tick(&mut epoch, &view, now_ms);
    }
}

libfuzzer_sys::fuzz_target!(init: seed("payloads", seeds()), |input: &[u8]| run(input));
