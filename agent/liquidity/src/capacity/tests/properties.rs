//! The properties that `watch.rs` states, on random nodes.

use super::*;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// A node whose payments go one way, with an empty side in each channel at first.
#[derive(Clone, Debug)]
struct Business {
    node: Node,
    direction: Direction,
}

impl Business {
    fn available_sat(&self) -> u64 {
        self.node.reading.channels.iter().map(|access| access.balance_sat(self.direction)).sum()
    }

    fn pay(&mut self, direction: Direction, mut sat: u64) {
        for access in &mut self.node.reading.channels {
            let part_sat = sat.min(access.balance_sat(direction));
            shift(access, direction, part_sat);
            sat -= part_sat;
        }
    }

    /// Uses up a hundredth of the capacity in each pass, until there is a new id or a reminder.
    fn next_warning(&mut self) -> CapacityWarning {
        let message = |warning: &CapacityWarning| (warning.id.clone(), warning.reminders);
        let known = self.node.watch.warnings().next().map(message);
        let channels = self.node.reading.channels.iter();
        let step_sat = channels.map(|access| access.channel.capacity_sat).sum::<u64>() / 100;
        loop {
            assert!(self.available_sat() > 0, "it has run out without a message");
            self.pay(self.direction, step_sat);
            if let Some(warning) = self.node.pass().filter(|new| Some(message(new)) != known) {
                return warning;
            }
        }
    }

    /// Does what Loop would do. A part that does not fit its channel fails the test.
    fn run(&mut self, command: &str) {
        let words: Vec<&str> = command.split(' ').collect();
        let ["loop", _, "--amt", sat, _, names, ..] = words.as_slice() else { panic!("{command}") };
        let sat: u64 = sat.parse().unwrap();
        assert!((250_000..=10_000_000).contains(&sat), "{command}");

        for name in names.split(',') {
            let named = self.node.reading.channels.iter_mut().find(|Access { channel, .. }| {
                name == channel.id.to_string() || name == channel.peer.to_string()
            });
            shift(named.unwrap(), self.direction.opposite(), sat / names.split(',').count() as u64);
        }
    }
}

fn shift(Access { channel, .. }: &mut Access, direction: Direction, sat: u64) {
    channel.can_send_sat = match direction {
        Direction::Send => channel.can_send_sat.checked_sub(sat).unwrap(),
        Direction::Receive => channel.can_send_sat + sat,
    };
    channel.can_receive_sat = channel.capacity_sat.checked_sub(channel.can_send_sat).unwrap();
}

/// Checks a property on random businesses, each with a random percentage.
fn check(property: impl Fn(Business, u64)) {
    let rng_seed = RngSeed::Fixed(debal_test_support::seed());
    let config = Config { rng_seed, cases: 64, failure_persistence: None, ..Config::default() };
    let capacities_sat = prop::collection::vec(1_000_000..20_000_000_u64, 1..7);
    let inputs = (capacities_sat, any::<bool>(), 20_000..2_000_000_u64, 0..100_u64);

    let result =
        TestRunner::new(config).run(&inputs, |(capacities_sat, pays, sat_per_day, percent)| {
            let direction = if pays { Direction::Send } else { Direction::Receive };
            let busy = Usage { sat_per_day, volume_sat: 43 * sat_per_day, ..BUSY };
            let mut node =
                Node::new(ByDirection::from_fn(|side| if side == direction { busy } else { IDLE }));
            for (id, sat) in (1..).zip(capacities_sat) {
                node.reading.channels.push(sized(id, sat, if pays { sat } else { 0 }));
            }
            property(Business { node, direction }, percent);
            Ok(())
        });
    result.unwrap();
}

#[test]
fn a_passing_uncertainty_neither_raises_nor_ends_a_warning() {
    check(|mut business, percent| {
        business.pay(business.direction, business.available_sat() / 100 * percent);
        let mut node = business.node;
        // Neither of these counts, as long as the graph says so.
        node.reading.channels.push(Access { onward_sat: 0, ..access(8, 100_000 * percent) });
        node.reading
            .channels
            .push(with_terms(9, PeerTerms { fee_ppm: 9_000, ..PeerTerms::default() }));
        node.pass();
        let id = node.id();
        let calm = node.reading.channels.clone();

        for turn in 0..24 {
            node.reading.is_graph_syncing = turn % 3 == 0;
            let affected = (percent + 1) * (turn + 1) * 37;
            for access in &mut node.reading.channels {
                match turn % 3 {
                    _ if affected >> access.channel.id & 1 == 0 => {}
                    0 => *access = Access { onward_sat: 0, peer_terms: None, ..access.clone() },
                    1 => access.channel.online = false,
                    _ => hold(access, business.direction, access.balance_sat(business.direction)),
                }
            }
            node.pass();
            assert_eq!(node.id(), id, "during turn {turn}");

            node.reading.channels.clone_from(&calm);
            node.reading.is_graph_syncing = false;
            node.pass();
            assert_eq!(node.id(), id, "after turn {turn}");
        }
    });
}

#[test]
fn the_printed_commands_end_a_warning_and_so_does_the_named_channel() {
    check(|mut business, percent| {
        business.next_warning();
        business.pay(business.direction, business.available_sat() / 99 * percent);
        let warning = business.node.pass().unwrap();

        let mut opener = business.node.clone();
        let local_sat = if warning.direction == Direction::Send { warning.amount_sat } else { 0 };
        opener.reading.channels.push(sized(9, warning.amount_sat, local_sat));
        assert_eq!([opener.pass(), opener.pass()], [None, None]);

        for command in &warning.commands {
            business.run(command);
        }
        assert_eq!([business.node.pass(), business.node.pass()], [None, None], "{warning:?}");
    });
}

#[test]
fn neither_lost_channels_nor_lost_demand_give_an_all_clear() {
    check(|mut business, percent| {
        let id = Some(business.next_warning().id);
        let mut node = business.node;
        if percent < 50 {
            node.reading.usage = ByDirection::default();
        }
        while let Some(fullest) = node.reading.channels.first_mut() {
            fullest.channel.online = false;
            fullest.is_long_offline = true;
            assert_eq!(node.pass().map(|warning| warning.id), id);
            node.reading.channels.remove(0);
            assert_eq!(node.pass().map(|warning| warning.id), id);
        }
    });
}

#[test]
fn each_shortage_after_a_remedy_of_any_size_has_a_new_id() {
    check(|mut business, percent| {
        for turn in 0..4 {
            let warning = business.next_warning();
            assert_eq!(warning.reminders, 0);
            if turn % 2 == 1 {
                business.pay(business.direction, u64::MAX);
                assert!(business.node.pass().unwrap().is_exhausted);
            }
            let swapped_sat = (warning.amount_sat / 100 * percent).max(250_000);
            business.pay(business.direction.opposite(), swapped_sat);
            let left = business.node.pass();
            assert!(left.is_none_or(|left| left.id == warning.id));
        }
    });
}

#[test]
fn failed_withdrawals_that_imitate_swaps_delay_no_id_after_a_swap_that_worked() {
    check(|mut business, percent| {
        let warning = business.next_warning();
        let swapped_sat = (warning.amount_sat / 100 * percent).max(250_000);

        let [undisturbed, disturbed] = [0, 3].map(|failures| {
            let mut business = business.clone();
            (0..failures).for_each(|_| business.node.fail_swap());
            business.node.pass();

            let swap = business.node.ended_swap();
            business.node.reading.transfers.succeeded.push(swap);
            business.pay(business.direction.opposite(), swapped_sat);
            if business.node.pass().is_some() {
                (0..failures).for_each(|_| business.node.fail_swap());
            }
            business.next_warning()
        });
        assert_eq!(disturbed, undisturbed);
    });
}

#[test]
fn failed_withdrawals_that_imitate_swaps_delay_no_message_after_any_other_remedy() {
    check(|mut business, percent| {
        let first = business.next_warning();
        business.pay(business.direction, u64::MAX);
        let remedy_sat = (first.available_sat / 100 * percent).max(250_000);

        let [undisturbed, disturbed] = [0, 2].map(|failures| {
            let mut business = business.clone();
            [(); 3].map(|()| {
                (0..failures).for_each(|_| business.node.fail_swap());
                business.node.pass();
                business.pay(business.direction.opposite(), remedy_sat);
                business.node.pass();
                business.next_warning().available_sat
            })
        });
        assert_eq!(disturbed, undisturbed);
    });
}

#[test]
fn a_script_whose_swaps_fail_loses_two_prepayments_whatever_ordinary_payments_do() {
    check(|mut business, percent| {
        let first = business.next_warning();
        business.pay(business.direction, u64::MAX);
        business.node.fail_swap();
        let mut answered = first.id.clone();
        let mut answered_s = vec![business.node.reading.now_s];

        // For three days the total rises slowly, to below the threshold, and falls again.
        let rising_passes = 6 + percent / 10;
        let step_sat = (first.available_sat / 20).min(150_000);
        for pass in 0..3 * 24 {
            business.node.reading.now_s += 3_000;
            let is_rising = (pass / rising_passes).is_multiple_of(2);
            let direction = business.direction;
            business.pay(if is_rising { direction.opposite() } else { direction }, step_sat);

            let warning = business.node.pass().unwrap();
            if warning.id != answered {
                answered = warning.id;
                answered_s.push(business.node.reading.now_s);
                business.node.fail_swap();
            }
        }

        assert!(matches!(answered_s[..], [first_s, second_s] if second_s - first_s > 86_400));
        assert!(business.node.pass().unwrap().awaits_approval);
    });
}

#[test]
fn a_warning_and_its_amount_are_in_proportion_to_use() {
    check(|mut business, _| {
        let sat_per_day = business.node.reading.usage.get(business.direction).sat_per_day;
        let warning = business.next_warning();
        assert!(warning.available_sat < 45 * sat_per_day);
        assert!(warning.amount_sat <= 90 * sat_per_day);
    });
}
