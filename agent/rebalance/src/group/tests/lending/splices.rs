//! Plans of a leader whose graph lacks a spliced channel, or its policies.

use super::*;

#[test]
fn a_channel_without_policies_is_the_first_hop() {
    for dropped_ends in [&[0][..], &[0, 1]] {
        let mut world = ring(&[90; 5]);
        let mut leader = world.clone();
        dropped_ends.iter().for_each(|end| leader.edges[2].policies[*end] = None);

        let cycles = leader.plan_loans(&world.request(&[]));
        assert!(cycles.len() == 1 && is_free(&cycles[0]), "{cycles:?}");
        assert_eq!(cycles[0].opener().unwrap().node, key(3));

        let mut opener = world.planner(3, None);
        opener.route(&cycles[0]).unwrap();
        assert_eq!(world.pay(&mut opener, &cycles[0]), Outcome::Committed);
        assert_eq!(world.percents(), [51; 5]);
    }
}

#[test]
fn two_channels_without_policies_are_explained_with_the_command() {
    let mut world = ring(&[90; 5]);
    world.edges[1].policies = [None; 2];
    world.edges[3].policies = [None; 2];

    let reader = debal_types::NodeKey([0xff; 33]);
    let text = world.empty_reason(&world.request(&[])).describe(reader, &|_| "ada".to_owned());
    let command = "`lightning-cli -k setchannel id=0x0x3 htlcmax=4000000sat`";
    assert!(text.contains("lacks the policy of ada") && text.contains(command), "{text}");
}

#[test]
fn a_channel_that_is_not_announced_yet_is_named() {
    let mut world = ring(&[90; 3]);
    let request = world.request(&[]);
    world.edges.remove(1);

    assert_eq!(world.empty_reason(&request), EmptyPlan::UnknownChannel { channel: ChannelId(1) });
}
