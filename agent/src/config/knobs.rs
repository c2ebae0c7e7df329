//! Every knob of the agent: unit, range, default and reason.
//!
//! No default may be written anywhere else.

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

/// The table.
pub const KNOBS: &[Knob] = &[
    knob(
        "data_dir",
        Kind::Path,
        "",
        "\".\"",
        "Identity, journal, history and control socket live here. One agent per directory. \
        Default: where the configuration file is.",
    ),
    knob(
        "genesis",
        Kind::Path,
        "",
        "\"genesis.json\"",
        "The network's genesis file: name, timetable and first members. Identical on every \
        member.",
    ),
    knob(
        "listen",
        Kind::List,
        "",
        "[\"/ip4/127.0.0.1/tcp/0\"]",
        "Addresses to listen on; port 0 takes a free one. In a group, TCP is used only if this is \
        set.",
    ),
    knob(
        "announce",
        Kind::List,
        "",
        "[]",
        "Addresses at which a group's members reach this one, if not those of the node and of \
        `listen`: `host:port` of the node, or a multiaddr of the agent behind a forwarded port.",
    ),
    knob(
        "loopback",
        Kind::Switch,
        "",
        "",
        "Set to true when the other agents run on this machine too; otherwise they will not find \
        each other. Not set: true if every address in `listen` is local. Set to false behind a Tor \
        service.",
    ),
    knob(
        "bootstrap",
        Kind::Peers,
        "",
        "[]",
        "Members to connect to first, each with its identity, so that they cannot be \
        impersonated.",
    ),
    knob(
        "log",
        Kind::Text,
        "",
        "\"info\"",
        "What to log: error, warn, info, debug, trace, or a filter per module.",
    ),
    knob(
        "metrics_listen",
        Kind::Text,
        "",
        "",
        "host:port of the Prometheus endpoint. Not set: none. It shows balances; do not publish \
        it.",
    ),
    knob(
        "policy.kappa",
        SHARE,
        "share",
        "0.1",
        "Ask others for liquidity when outbound / capacity over all channels is below this.",
    ),
    knob(
        "policy.theta",
        SHARE,
        "share",
        "0.2",
        "Ask others for liquidity when min(out, in) / capacity of a channel is below this.",
    ),
    knob(
        "policy.tau_s",
        whole(0, 604_800),
        "s",
        "7200",
        "Ask others for liquidity when a channel is predicted to be empty within this time.",
    ),
    knob("policy.target", SHARE, "share", "0.5", "Outbound share a channel should have."),
    knob(
        "policy.dead_band",
        SHARE,
        "share",
        "0.05",
        "Distance from the target within which a channel is left as it is: moving so little is not \
        worth an HTLC.",
    ),
    knob(
        "policy.lend_band",
        SHARE,
        "share",
        "0.2",
        "Distance from the target up to which others may move a channel.",
    ),
    knob(
        "policy.price_ppm",
        whole(0, 1_000_000),
        "ppm",
        "0",
        "Fee rate that other members pay for using this node's liquidity.",
    ),
    knob(
        "policy.summary_bits",
        whole(1, 8),
        "bit",
        "4",
        "Version 1 networks: precision of published balances; 4 bits are 16 steps. Fewer bits: \
        more privacy, worse plans. A group publishes 20 steps.",
    ),
    knob("caps.cycle_min_sat", SAT, "sat", "1000", "Smallest amount accepted in a cycle."),
    knob("caps.cycle_max_sat", SAT, "sat", "10000000", "Largest amount accepted in a cycle."),
    knob(
        "caps.exposure_sat",
        SAT,
        "sat",
        "20000000",
        "Most that may be locked in cycles with one peer, both directions together.",
    ),
    knob(
        "caps.cycles_per_plan",
        whole(0, 48),
        "cycles",
        "32",
        "Most cycles accepted from one plan.",
    ),
    knob(
        "caps.fees_hour_sat",
        SAT,
        "sat",
        "1000",
        "Most that cycles, circular payments and manual rebalances may cost in an hour.",
    ),
    knob("caps.fees_day_sat", SAT, "sat", "5000", "The same for 24 hours."),
    knob(
        "caps.fee_max_ppm",
        whole(0, 1_000_000),
        "ppm",
        "1000",
        "Highest fee rate of a cycle or circular payment.",
    ),
    knob(
        "caps.pair_cooldown_s",
        whole(0, 3_600),
        "s",
        "600",
        "Version 1 networks: for this long after a cycle, no other may move liquidity back between \
        the same two channels; prevents paying fees to move it back and forth. 0: no such rule.",
    ),
    knob(
        "deadlines.gap_ms",
        whole(10, 86_400_000),
        "ms",
        "3000",
        "Time between the deadlines of adjacent hops: how long a crashed peer has to restart. \
        Unset, it is 15000 where cycles settle on lnd or Core Lightning.",
    ),
    knob(
        "deadlines.last_hop_ms",
        whole(10, 86_400_000),
        "ms",
        "10000",
        "Time the last hop has from the start of a transfer. \
        Unset, it is 60000 where cycles settle on lnd or Core Lightning.",
    ),
    knob(
        "deadlines.accept_ttl_ms",
        whole(10, 86_400_000),
        "ms",
        "5000",
        "How long amounts stay reserved for a cycle that does not begin. \
        Unset, it is 30000 where cycles settle on lnd or Core Lightning.",
    ),
    knob(
        "deadlines.reveal_margin_ms",
        whole(1, 86_400_000),
        "ms",
        "1000",
        "How long before its deadline an HTLC to this node is failed back instead of claimed.",
    ),
    knob(
        "deadlines.retry_ms",
        whole(10, 60_000),
        "ms",
        "1000",
        "Pause before an unanswered message is sent again.",
    ),
    knob(
        "payments.attempts",
        whole(1, 20),
        "routes",
        "1",
        "Routes tried per payment when the request names no number.",
    ),
    knob(
        "payments.scores",
        Kind::Text,
        "",
        "\"model\"",
        "How the success of routes is estimated: model (a trained network, from what members \
        publish and how your own payments went) or prior (every balance equally likely).",
    ),
    knob(
        "rebalancing.enabled",
        Kind::Switch,
        "",
        "true",
        "Take part in rebalancing from the start; `debal status` shows it.",
    ),
    knob(
        "rebalancing.mode",
        Kind::Text,
        "",
        "",
        "observe (shows what it would do; nothing moves), suggest (free group cycles run, and \
        everything that costs or changes a fee awaits approval) or act (unattended, within the \
        budget). Not set: observe, except that lightning.settle runs cycles and swaps.enabled runs \
        swaps.",
    ),
    knob(
        "rebalancing.budget_day_sat",
        SAT,
        "sat",
        "",
        "Most that cycles, circular payments, manual rebalances and swaps together may cost in 24 \
        hours. Not set: caps.fees_day_sat, plus swaps.fees_day_sat if swaps are enabled.",
    ),
    knob(
        "rebalancing.enforce_target",
        Kind::Switch,
        "",
        "false",
        "Refill every channel to policy.target within the fee limits, even if no demand pays for it.",
    ),
    knob(
        "rebalancing.fee_ratio",
        Kind::Share { min_ppm: 0, max_ppm: 10_000_000 },
        "times",
        "",
        "Highest fee for refilling a channel, as a multiple of that channel's own fee rate.",
    ),
    knob(
        "rebalancing.min_payment_sat",
        whole(1, 1_000_000_000_000),
        "sat",
        "50000",
        "Smallest circular payment, and the smallest shortfall that is paid for.",
    ),
    knob(
        "rebalancing.min_age_blocks",
        whole(0, 1_000_000),
        "blocks",
        "0",
        "Younger channels are neither a source nor a target.",
    ),
    knob(
        "rebalancing.policy",
        Kind::Text,
        "",
        "\"rule\"",
        "What decides when and how much a channel asks for: `rule` or `learned`. All limits apply \
        to both, and `debal why` shows both. `debal init` writes `learned`.",
    ),
    knob(
        "rebalancing.model",
        Kind::Path,
        "",
        "",
        "A policy from `debal learn train --what needs`, instead of the built-in one. If the file \
        cannot be used, the agent warns and the rule decides.",
    ),
    knob(
        "rebalancing.floor",
        SHARE,
        "share",
        "0.5",
        "No circular payment takes its source channel below this local balance.",
    ),
    knob(
        "rebalancing.fees_peer_sat",
        SAT,
        "sat",
        "2000",
        "Most that circular payments into one peer's channels may cost in 24 hours.",
    ),
    knob(
        "rebalancing.cooldown_h",
        whole(0, 720),
        "h",
        "24",
        "For this long after a rebalance, none is made in the opposite direction between the same \
        two channels.",
    ),
    knob(
        "rebalancing.interval_s",
        whole(1, 86_400),
        "s",
        "600",
        "Polling interval. Unless it is set, a member polls at least once per epoch.",
    ),
    knob(
        "learning.policy",
        Kind::Text,
        "",
        "\"margin\"",
        "Rule by which a channel asks for liquidity and lets others use it (thresholds, if not set \
        and `lightning.settle` is on): margin (keep the \
        balance where the forecast calls it safe), thrifty (the same, later and for less), \
        analytic (by the fees at stake), model (a trained network), thresholds (theta and the \
        target, with the forecast for tau) or off (thresholds, no forecast). Fee rules, where set, \
        come first.",
    ),
    knob(
        "learning.watch_epochs",
        whole(1, 1_000),
        "epochs",
        "12",
        "Epochs of observation before forecasts control a channel.",
    ),
    knob(
        "plan.mode",
        Kind::Text,
        "",
        "\"leader\"",
        "What this node publishes for the leader's plan: `leader` rounded amounts; `market` \
        amounts agreed with its neighbours in price rounds, and no balances; `hybrid` the same, \
        starting at the newest plan's prices. Members may differ; \
        docs/benchmarks/price-rounds.md compares them.",
    ),
    knob(
        "plan.rounds",
        whole(2, 64),
        "rounds",
        "10",
        "Price rounds before an epoch, in the last quarter of the one before; the first only shows \
        what can move. Each is one message to every neighbour.",
    ),
    knob(
        "fees.rules",
        Kind::Path,
        "",
        "",
        "Rule file for the fees of this node's channels (docs/fees.md). Not set: fees stay as they \
        are.",
    ),
    knob(
        "fees.interval_s",
        whole(1, 86_400),
        "s",
        "600",
        "Interval between runs of the fee rules. A channel changes at most twice a day.",
    ),
    knob(
        "fees.horizon_h",
        whole(1, 8_760),
        "h",
        "168",
        "Time over which a refill's expected fee income is counted.",
    ),
    knob(
        "fees.demand_days",
        whole(1, 90),
        "d",
        "7",
        "Days over which demand is observed: forwards, and those that failed for lack of balance.",
    ),
    knob(
        "fees.margin",
        SHARE,
        "share",
        "0.2",
        "Smallest gain for which liquidity is moved, as a share of what the move is worth.",
    ),
    knob(
        "planner.max_hops",
        whole(2, 8),
        "hops",
        "6",
        "Longest cycle planned when this node leads: longer ones fail more often.",
    ),
    knob(
        "planner.min_amount_sat",
        SAT,
        "sat",
        "1000",
        "Smallest cycle planned when this node leads.",
    ),
    knob(
        "history.keep_days",
        whole(90, 36_500),
        "d",
        "",
        "Delete forwards, rebalances, payments and events older than this, once a day. Not set: \
        they are never deleted. A member's per-minute balance samples are always kept for 90 days.",
    ),
    knob(
        "web.listen",
        Kind::Text,
        "",
        "",
        "host:port of the dashboard (docs/web.md). Not set: none; `debal agent --web` serves it \
        at 127.0.0.1:8088.",
    ),
    knob(
        "web.hosts",
        Kind::List,
        "",
        "[]",
        "Host names of the dashboard behind a reverse proxy or Tor; local addresses always work.",
    ),
    knob(
        "web.password",
        Kind::Text,
        "",
        "",
        "Dashboard password, as an alternative to `debal web-link`; at least 10 characters.",
    ),
    knob(
        "lightning.settle",
        Kind::Switch,
        "",
        "false",
        "Settle cycles over the channels of this Lightning node (docs/lightning.md). Off: no \
        payment is made and none is held.",
    ),
    knob(
        "lightning.find_peers",
        Kind::Switch,
        "",
        "false",
        "Find channel peers that run DEBAL and connect to them, without `bootstrap`. Off, because \
        every channel peer learns that you run it, and agents connect without Tor.",
    ),
    knob("lightning.grpc", Kind::Text, "", "", "lnd beside this agent: host:port of its gRPC."),
    knob("lightning.rest", Kind::Text, "", "", "host:port of lnd's REST, where gRPC is closed."),
    knob(
        "lightning.lnddir",
        Kind::Path,
        "",
        "",
        "lnd's directory, with tls.cert and macaroons. Not set: .lnd in the home directory.",
    ),
    knob(
        "lightning.network",
        Kind::Text,
        "",
        "\"mainnet\"",
        "The chain whose macaroon is taken from lnd's directory.",
    ),
    knob("lightning.cert_path", Kind::Path, "", "", "lnd's certificate, if it lies elsewhere."),
    knob(
        "lightning.public_certificate",
        Kind::Switch,
        "",
        "false",
        "Verify lnd's certificate with the system's CAs, as for `letsencryptdomain` or a proxy.",
    ),
    knob(
        "lightning.macaroon_path",
        Kind::Path,
        "",
        "",
        "The macaroon to use; `debal permissions` prints the command that bakes a minimal one.",
    ),
    knob("lightning.cln_rpc", Kind::Path, "", "", "Core Lightning's RPC socket, lightning-rpc."),
    knob(
        "lightning.lightning_dir",
        Kind::Path,
        "",
        "",
        "Core Lightning's directory, instead of `cln_rpc`; `network` selects the subdirectory.",
    ),
    knob(
        "lightning.ldk",
        Kind::Text,
        "",
        "",
        "A node of a test cluster beside this agent, host:port; `sim-cluster` sets it.",
    ),
    knob("lightning.ldk_token", Kind::Path, "", "", "The file with that node's token."),
    knob(
        "lightning.exposure_sat",
        SAT,
        "sat",
        "500000",
        "Most that may be locked with one peer. An agent that is offline too long can lose it.",
    ),
    knob(
        "lightning.exposure_share",
        SHARE,
        "share",
        "0.01",
        "Most that may be locked with one peer, as a share of the node's capacity; the smaller of \
        the two limits applies.",
    ),
    knob(
        "lightning.sat_blocks",
        whole(0, 1_000_000_000_000),
        "sat x blocks",
        "500000000",
        "Most that may be locked with one peer, times the blocks it can stay locked: 500,000 sat \
        for a week.",
    ),
    knob(
        "lightning.leg_min_sat",
        SAT,
        "sat",
        "10000",
        "Smallest leg: ten times the cost of claiming it on-chain at 3 sat/vB. Unless you set it, \
        it rises with the node's fee estimate.",
    ),
    knob(
        "group.credit_member_sat",
        SAT,
        "sat",
        "2000",
        "Most that one member may owe this node in rebates, cycles in flight included. A member \
         that never pays costs this much.",
    ),
    knob("group.credit_total_sat", SAT, "sat", "10000", "The same for all members together."),
    knob(
        "swaps.enabled",
        Kind::Switch,
        "",
        "false",
        "Buy local balance from a member with on-chain funds where that is the best quote, and \
        sell it likewise. Off, because it spends from the node's wallet and pays miners.",
    ),
    knob(
        "swaps.below",
        SHARE,
        "share",
        "0.2",
        "A swap is considered only for a channel whose local balance is below this.",
    ),
    knob(
        "swaps.max_sat",
        SAT,
        "sat",
        "500000",
        "Most in open swaps with one peer: what it could take if this agent were offline for \
        days.",
    ),
    knob(
        "swaps.max_fee_ppm",
        whole(0, 100_000),
        "ppm",
        "2500",
        "Most that a swap's two transactions may cost. Keep it below what the balance earns you.",
    ),
    knob(
        "swaps.fees_day_sat",
        SAT,
        "sat",
        "5000",
        "Most that swaps may cost in 24 hours, and in 144 blocks.",
    ),
    knob("swaps.keep_sat", SAT, "sat", "200000", "Coins left in the wallet, for closing channels."),
];
