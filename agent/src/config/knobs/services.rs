//! The keys of the fee rules, the planner, the history and the dashboard.

use super::{Kind, Knob, SHARE, knob, whole};

pub(super) const KNOBS: &[Knob] = &[
    knob(
        "fees.rules",
        Kind::Path,
        "",
        "",
        "Rule file for the fees of this node's channels (docs/guide/fees.md). Not set: fees are \
         not changed.",
    ),
    knob(
        "fees.auto_rollback",
        Kind::Switch,
        "",
        "true",
        "If false, the agent ignores the rule file's `enable_auto_rollback`. In suggest mode, each \
         rollback awaits approval.",
    ),
    knob(
        "fees.circuitbreaker",
        Kind::Text,
        "host:port",
        "",
        "gRPC address of circuitbreaker, which receives the rule file's `cb_*` limits in act mode.",
    ),
    knob(
        "fees.horizon_h",
        whole(1, 8_760),
        "h",
        "168",
        "Time over which a rebalance's expected fee income is counted.",
    ),
    knob(
        "fees.demand_days",
        whole(1, 90),
        "d",
        "7",
        "Period over which failed forwards and inbound earnings count. If set, demand is estimated \
         from this period only, instead of 90 days.",
    ),
    knob(
        "fees.margin",
        SHARE,
        "share",
        "0.2",
        "Minimum profit of a rebalance, as a share of its value.",
    ),
    knob(
        "history.keep_days",
        whole(90, 36_500),
        "d",
        "",
        "Delete forwards, rebalances, payments and events older than this, once a day. Not set: \
        they are never deleted.",
    ),
    knob(
        "web.listen",
        Kind::Text,
        "",
        "",
        "host:port of the dashboard (docs/guide/dashboard.md). Not set: disabled; \
         `debal agent --web` serves it at 127.0.0.1:8088.",
    ),
    knob(
        "web.hosts",
        Kind::List,
        "",
        "[]",
        "Host names of the dashboard behind a reverse proxy or Tor; local addresses always work. \
         `*` accepts any name, and requires a password.",
    ),
    knob(
        "web.password",
        Kind::Text,
        "",
        "",
        "Dashboard password, as an alternative to `debal web-link`; at least 10 characters.",
    ),
    knob(
        "web.admin",
        Kind::Switch,
        "",
        "false",
        "Let the dashboard set the mode, budgets, fees and notifications, and create, join or leave \
         a group. It requires a password.",
    ),
];
