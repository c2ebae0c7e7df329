//! Three members that agree on their private channels.

use super::*;
use debal_types::NodeKey;

const CUSTOMER: u8 = 8;
const GUEST: u8 = 9;

fn key(number: u8) -> NodeKey {
    NodeKey([number; 33])
}

fn description(own: u8, peer: u8) -> Description {
    Description {
        name: private_name(&format!("{}{}:0", own.min(peer), own.max(peer))),
        peer: key(peer),
        capacity_sat: 1_000_000,
        // Every lnd counts its aliases from the same start.
        forwarding: Forwarding { id: 16_000_000 << 40, ..Forwarding::default() },
    }
}

/// Members 1 to 3 with private channels between all, and one of 1 with a customer.
struct Triangle {
    books: Vec<PrivateChannelBook>,
    views: Vec<PrivateView>,
    now_ms: u64,
}

impl Triangle {
    fn new() -> Self {
        let view = |own: u8| {
            let others = || (1..=3).filter(move |other| *other != own);
            let peers = others().chain((own == 1).then_some(CUSTOMER));
            PrivateView {
                epoch: 5,
                members: (1..=3).map(key).collect(),
                trusted: others().map(key).collect(),
                own: peers.map(|peer| description(own, peer)).collect(),
                ..PrivateView::default()
            }
        };
        let books = (1..=3).map(key).map(PrivateChannelBook::new).collect();
        Self { books, views: (1..=3).map(view).collect(), now_ms: 0 }
    }

    /// Returns everything that is published in twenty seconds.
    fn run(&mut self) -> Vec<PrivateChannels> {
        let mut published = Vec::new();
        for sender in (0..3).cycle().take(3 * 80) {
            self.now_ms += 84;
            let Some(message) = self.books[sender].poll(&self.views[sender], self.now_ms) else {
                continue;
            };
            for book in &mut self.books {
                book.receive(key(sender as u8 + 1), message.clone(), self.now_ms);
            }
            published.push(message);
        }
        published
    }

    fn agreed(&self) -> [usize; 3] {
        [0, 1, 2].map(|member| self.books[member].agreed(&self.views[member]).len())
    }
}

fn peers(messages: &[PrivateChannels]) -> BTreeSet<NodeKey> {
    let channels = messages.iter().flat_map(|message| &message.channels);
    channels.map(|channel| channel.peer).collect()
}

#[test]
fn a_name_depends_on_the_outpoint_alone_and_is_no_real_id() {
    assert_eq!(private_name("AB:1"), private_name("ab:1"));
    assert_ne!(private_name("ab:1"), private_name("ab:0"));
    assert!(is_private_name(private_name("ab:1")));
    assert!(!is_private_name(ChannelId(16_249_999 << 40)));
}

#[test]
fn only_channels_between_members_that_have_both_agreed_are_described() {
    let mut triangle = Triangle::new();
    let own = std::mem::take(&mut triangle.views[2].own);
    assert_eq!(peers(&triangle.run()), [key(1), key(2)].into());
    assert_eq!(triangle.agreed(), [1; 3]);
    let obstacles = triangle.books[0].obstacles(&triangle.views[0]);
    assert_eq!(obstacles, [Obstacle::NotAgreed(key(3))].into());

    triangle.views[2].own = own;
    assert!(!peers(&triangle.run()).contains(&key(CUSTOMER)));
    assert_eq!(triangle.agreed(), [3; 3]);
    assert_eq!(triangle.run(), []);
}

#[test]
fn a_guest_ends_the_sharing_at_once_until_both_ends_trust_it() {
    let mut triangle = Triangle::new();
    triangle.run();
    for view in &mut triangle.views {
        view.members.insert(key(GUEST));
    }
    assert_eq!(triangle.agreed(), [0; 3]);
    assert_eq!(triangle.run(), []);
    let obstacles = triangle.books[0].obstacles(&triangle.views[0]);
    assert_eq!(obstacles, [Obstacle::Untrusted(key(GUEST))].into());

    triangle.views[0].trusted.insert(key(GUEST));
    assert_eq!(peers(&triangle.run()), BTreeSet::new());
    triangle.views[1].trusted.insert(key(GUEST));
    assert_eq!(peers(&triangle.run()), [key(1), key(2)].into());
}

#[test]
fn a_withdrawal_and_a_restart_take_effect_within_the_epoch() {
    let mut triangle = Triangle::new();
    triangle.run();
    triangle.books[2] = PrivateChannelBook::new(key(3));
    triangle.run();
    assert_eq!(triangle.agreed(), [3; 3]);

    triangle.views[2].trusted.remove(&key(1));
    triangle.run();
    assert_eq!(triangle.agreed(), [1, 1, 0]);
}

#[test]
fn a_member_without_a_private_channel_learns_the_others_again_after_a_restart() {
    let mut triangle = Triangle::new();
    triangle.views[2].own.clear();
    triangle.run();

    triangle.books[2] = PrivateChannelBook::new(key(3));
    triangle.run();
    assert_eq!(triangle.agreed(), [1; 3]);
}

#[test]
fn messages_that_an_outage_has_lost_are_repeated() {
    let mut triangle = Triangle::new();
    triangle.run();

    triangle.views.iter_mut().for_each(|view| view.epoch += 2);
    triangle.views[2].is_isolated = true;
    for (book, view) in triangle.books.iter_mut().zip(&triangle.views) {
        book.poll(view, triangle.now_ms);
    }

    triangle.views[2].is_isolated = false;
    triangle.run();
    assert_eq!(triangle.agreed(), [3; 3]);
}

#[test]
fn a_withheld_channel_with_a_member_is_described_by_neither_end() {
    let mut triangle = Triangle::new();
    triangle.views[0].withheld = [key(2), key(CUSTOMER)].into();
    triangle.run();
    assert_eq!(triangle.books[0].disclosures(), []);
    assert_eq!(triangle.agreed(), [1; 3]);
    let obstacles = triangle.books[0].obstacles(&triangle.views[0]);
    assert_eq!(obstacles, [Obstacle::Withheld(key(2))].into());

    triangle.views[0].withheld.remove(&key(2));
    triangle.run();
    assert_eq!(triangle.books[0].disclosures().len(), 4);
}

#[test]
fn a_restart_without_sharing_withdraws_it_although_a_message_is_lost() {
    let mut triangle = Triangle::new();
    triangle.run();
    triangle.books[2] = PrivateChannelBook::new(key(3));
    triangle.views[2].own.clear();
    triangle.views[2].is_isolated = true;
    assert_eq!(triangle.run(), []);

    triangle.views[2].is_isolated = false;
    triangle.now_ms += PAUSE_MS;
    let lost = triangle.books[2].poll(&triangle.views[2], triangle.now_ms);
    assert_eq!(lost.unwrap().roster, None);
    assert!(!peers(&triangle.run()).contains(&key(3)));
    assert_eq!(triangle.agreed(), [1; 3]);

    triangle.views[2].epoch += 2;
    assert_eq!(triangle.books[2].poll(&triangle.views[2], u64::MAX), None);
}

#[test]
fn a_member_that_keeps_changing_its_agreement_is_withdrawn_for_the_epoch() {
    let mut triangle = Triangle::new();
    let mut message = triangle.run().into_iter().rfind(|own| own.channels.len() == 2).unwrap();
    let sender = (1..=3).map(key).find(|node| !peers(&[message.clone()]).contains(node));
    let receiver = usize::from(sender == Some(key(1)));
    for _ in 0..RECEIVED_PER_EPOCH {
        message.sequence += 1_000_000;
        triangle.books[receiver].receive(sender.unwrap(), message.clone(), 0);
    }
    assert_eq!(triangle.agreed()[receiver], 1);
}

#[test]
fn a_channel_that_one_end_invents_or_that_has_a_real_id_does_not_count() {
    let mut triangle = Triangle::new();
    let invented = Description { name: private_name("invented:0"), ..description(1, 2) };
    triangle.views[0].own.push(invented);
    for (own, peer) in [(1, 2), (2, 1)] {
        let public = Description { name: ChannelId(800_000 << 40), ..description(own, peer) };
        triangle.views[usize::from(own) - 1].own.push(public);
    }
    triangle.run();
    assert_eq!(triangle.agreed(), [3; 3]);
}
