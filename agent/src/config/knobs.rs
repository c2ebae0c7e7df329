//! Every configuration key of the agent, with its unit, range, default and description.
//!
//! No default may be written anywhere else.

mod node;
mod services;

use super::table::{Kind, Knob};

const fn knob(
    key: &'static str,
    kind: Kind,
    unit: &'static str,
    default: &'static str,
    reason: &'static str,
) -> Knob {
    Knob { key, kind, unit, default, reason }
}

const fn whole(min: u64, max: u64) -> Kind {
    Kind::Whole { min, max }
}

const SHARE: Kind = Kind::Share { min_ppm: 0, max_ppm: 1_000_000 };
const SAT: Kind = whole(0, 1_000_000_000_000);

/// All keys, in the order of the generated file.
pub const KNOBS: &[Knob] = &ALL;

/// Slices cannot be concatenated in a constant, so their elements are copied into an array.
const ALL: [Knob; COUNT] = {
    let mut all = [AGENT[0]; COUNT];
    let (agent, rest) = all.split_at_mut(AGENT.len());
    let (services, node) = rest.split_at_mut(services::KNOBS.len());
    agent.copy_from_slice(AGENT);
    services.copy_from_slice(services::KNOBS);
    node.copy_from_slice(node::KNOBS);
    all
};
const COUNT: usize = AGENT.len() + services::KNOBS.len() + node::KNOBS.len();

const AGENT: &[Knob] = &[
    knob(
        "data_dir",
        Kind::Path,
        "",
        "\".\"",
        "Directory for the identity, journal, history and control socket. One agent per directory. \
         Default: the directory of the configuration file.",
    ),
    knob(
        "listen",
        Kind::List,
        "",
        "[\"/ip4/127.0.0.1/tcp/0\"]",
        "Addresses to listen on; port 0 picks a free port. In a group, TCP is used only if this is \
         set.",
    ),
    knob(
        "announce",
        Kind::List,
        "",
        "[]",
        "Addresses to advertise to group members, instead of those of the node and of `listen`: \
         `host:port` of the node, or a multiaddr of the agent behind a forwarded port.",
    ),
    knob(
        "loopback",
        Kind::Switch,
        "",
        "",
        "Set to true if other agents run on this machine or on a local network; otherwise they \
         may not find each other. Not set: true if every address in `listen` is local, but a \
         group that connects only through its nodes must set it. Set to false behind a Tor \
         service.",
    ),
    knob(
        "log",
        Kind::Text,
        "",
        "\"info\"",
        "Log level: error, warn, info, debug, trace, or a filter per module.",
    ),
    knob(
        "metrics_listen",
        Kind::Text,
        "",
        "",
        "host:port of the Prometheus endpoint. Not set: disabled. It exposes balances, so keep it \
         private.",
    ),
    knob(
        "policy.kappa",
        SHARE,
        "share",
        "0.1",
        "The node reports a rebalancing request when outbound / capacity over all channels is below \
         this.",
    ),
    knob(
        "policy.theta",
        SHARE,
        "share",
        "0.2",
        "A channel reports a rebalancing request when min(out, in) / capacity is below this.",
    ),
    knob(
        "policy.tau_s",
        whole(0, 604_800),
        "s",
        "7200",
        "A channel reports a rebalancing request when it is forecast to be depleted within this \
         time.",
    ),
    knob(
        "policy.announce_limits",
        Kind::Switch,
        "",
        "false",
        "In mode suggest or act, lower the `max_htlc` of a public channel below theta to about its \
         balance, so that senders avoid it. Everyone can see that limit.",
    ),
    knob(
        "policy.role",
        Kind::Text,
        "",
        "",
        "The node's own payments: `router` (none), `receiver`, `payer` or `both`. It decides the \
         capacity warnings and the liquidity that is kept. Not set: inferred from the records.",
    ),
    knob(
        "policy.swap_providers",
        Kind::List,
        "",
        "[\"03fb2a0ca79c005f493f1faa83071d3a937cf220d4051dc48b8fe3a087879cf14a\"]",
        "Keys of the nodes that swaps out are paid to. Default: Loop's.",
    ),
    knob(
        "policy.min_send_sat",
        SAT,
        "sat",
        "",
        "Warn when the node can send less than this; 0 never warns. Not set: the threshold follows \
         the node's own payments.",
    ),
    knob(
        "policy.min_receive_sat",
        SAT,
        "sat",
        "",
        "The same for the amount that the node can receive.",
    ),
    knob(
        "policy.target",
        SHARE,
        "share",
        "0.5",
        "Target local balance of a channel, as a share of its capacity. Unless you set it, a channel \
         that sells is filled further to make room in a full one.",
    ),
    knob(
        "policy.dead_band",
        SHARE,
        "share",
        "0.05",
        "Tolerance around the target within which a channel is not rebalanced.",
    ),
    knob(
        "policy.lend_band",
        SHARE,
        "share",
        "0.2",
        "How far other members' cycles may move a channel from its target.",
    ),
    knob(
        "policy.price_ppm",
        whole(0, 1_000_000),
        "ppm",
        "0",
        "Minimum price at which members of a group buy liquidity below a channel's target. It \
         applies neither to the surplus above the target nor to loans under the goal `balance`.",
    ),
    knob("caps.cycle_min_sat", SAT, "sat", "1000", "Minimum amount accepted in a cycle."),
    knob("caps.cycle_max_sat", SAT, "sat", "10000000", "Maximum amount accepted in a cycle."),
    knob(
        "caps.exposure_sat",
        SAT,
        "sat",
        "20000000",
        "Maximum amount locked in open cycles with one peer, in each direction.",
    ),
    knob(
        "caps.cycles_per_plan",
        whole(0, 48),
        "cycles",
        "32",
        "Maximum number of cycles accepted from one plan.",
    ),
    knob(
        "caps.fees_hour_sat",
        SAT,
        "sat",
        "1000",
        "Hourly fee budget for cycles, circular payments and manual rebalances.",
    ),
    knob(
        "caps.fees_day_sat",
        SAT,
        "sat",
        "5000",
        "24-hour fee budget for cycles, circular payments and manual rebalances.",
    ),
    knob(
        "caps.fee_max_ppm",
        whole(0, 1_000_000),
        "ppm",
        "1000",
        "Maximum fee rate of a cycle or circular payment.",
    ),
    knob(
        "rebalancing.enabled",
        Kind::Switch,
        "",
        "true",
        "Enable rebalancing at startup, unless `debal pause` has paused it; `debal status` shows the \
         current state.",
    ),
    knob(
        "rebalancing.mode",
        Kind::Text,
        "",
        "",
        "observe (shows what it would do; nothing moves), suggest (free group cycles run, and paid \
         rebalances and fee changes await approval) or act (unattended, within the budget). Not \
         set: observe, except that existing rebates still settle.",
    ),
    knob(
        "rebalancing.budget_day_sat",
        SAT,
        "sat",
        "",
        "Total 24-hour budget for cycles, circular payments and manual rebalances. Not set: \
         caps.fees_day_sat.",
    ),
    knob(
        "rebalancing.goal",
        Kind::Text,
        "",
        "\"earnings\"",
        "`earnings`, or `balance`: serve every request within the payback limit, and lend free of \
         charge to the group members that you trust. Choosing `balance` trusts the present ones.",
    ),
    knob(
        "rebalancing.goal_scope",
        Kind::Text,
        "",
        "\"members\"",
        "The channels that the goal `balance` buys for: `members` leaves those with nodes that are \
         neither members nor listed to rebalancing.policy, and `all` does not. Loans use all \
         shared channels.",
    ),
    knob(
        "rebalancing.enforce_target",
        Kind::Switch,
        "",
        "false",
        "Rebalance every channel to policy.target within the fee limits, even if expected earnings \
         do not cover the cost.",
    ),
    knob(
        "rebalancing.fee_ratio",
        Kind::Share { min_ppm: 0, max_ppm: 10_000_000 },
        "times",
        "",
        "Maximum fee rate of a rebalance, as a multiple of the target channel's own fee rate.",
    ),
    knob(
        "rebalancing.min_payment_sat",
        whole(1, 1_000_000_000_000),
        "sat",
        "50000",
        "Minimum amount of a circular payment; smaller deficits are not rebalanced for a fee.",
    ),
    knob(
        "rebalancing.min_age_blocks",
        whole(0, 1_000_000),
        "blocks",
        "0",
        "Minimum age of source and target channels.",
    ),
    knob(
        "rebalancing.policy",
        Kind::Text,
        "",
        "\"learned\"",
        "Policy that decides when and by how much a channel is rebalanced: `rule` or `learned`, \
         which pay for expected demand, or `thresholds`, which pays for every request. All limits \
         apply to each.",
    ),
    knob(
        "rebalancing.model",
        Kind::Path,
        "",
        "",
        "A policy from `debal learn train --what needs`, instead of the built-in one. If the file \
         cannot be used, the agent warns and falls back to the rule.",
    ),
    knob(
        "rebalancing.floor",
        SHARE,
        "share",
        "0.5",
        "Minimum local balance of the source channel of a circular payment. Unless you set it, a \
         rebalance that pays for its source's loss has no floor.",
    ),
    knob(
        "rebalancing.fees_peer_sat",
        SAT,
        "sat",
        "2000",
        "24-hour fee budget for circular payments into one peer's channels.",
    ),
    knob(
        "rebalancing.payback",
        Kind::Text,
        "",
        "\"all\"",
        "`all` stops automatic rebalances when forwards do not recover their cost. With `off`, \
         their losses are only reported.",
    ),
    knob(
        "rebalancing.payback_peer_sat",
        SAT,
        "sat",
        "500",
        "Initial payback limit of one peer: the cost of rebalancing its channels that forwards may \
         leave unrecovered. It grows with profit, and with the node's fees.",
    ),
    knob(
        "rebalancing.payback_node_sat",
        SAT,
        "sat",
        "1500",
        "Initial payback limit of all peers together.",
    ),
    knob(
        "rebalancing.cooldown_h",
        whole(0, 720),
        "h",
        "24",
        "Cooldown after a rebalance before one in the opposite direction between the same two \
         channels.",
    ),
    knob(
        "rebalancing.interval_s",
        whole(1, 86_400),
        "s",
        "600",
        "Polling interval. Unless it is set, a member polls at least once per epoch. A new request \
         starts a pass earlier.",
    ),
];
