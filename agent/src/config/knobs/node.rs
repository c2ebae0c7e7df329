//! The keys of `[lightning]` and `[group]`: the node, and limits on its funds at risk.

use super::{Kind, Knob, SAT, SHARE, knob, whole};

pub(super) const KNOBS: &[Knob] = &[
    knob(
        "lightning.grpc",
        Kind::Text,
        "",
        "",
        "host:port of lnd's gRPC interface, or an lndconnect URI.",
    ),
    knob(
        "lightning.rest",
        Kind::Text,
        "",
        "",
        "host:port of lnd's REST interface, or an lndconnect URI, if gRPC is not available.",
    ),
    knob(
        "lightning.lnddir",
        Kind::Path,
        "",
        "",
        "lnd's directory, with tls.cert and macaroons. Not set: .lnd in the home directory if \
         lightning.grpc or lightning.rest is set; otherwise lnd is not used.",
    ),
    knob(
        "lightning.network",
        Kind::Text,
        "",
        "\"mainnet\"",
        "The bitcoin network, which selects the macaroon. lnd.conf may select another default.",
    ),
    knob(
        "lightning.cert_path",
        Kind::Path,
        "",
        "",
        "lnd's TLS certificate, its CA or its chain, as a file or as text. Not set: tls.cert.",
    ),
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
        "The macaroon's file, or the macaroon in hex or base64; `debal permissions` prints the \
         command that bakes a minimal one.",
    ),
    knob(
        "lightning.bake",
        Kind::Switch,
        "",
        "false",
        "At each start, bake debal.macaroon in the data directory from lnd's admin macaroon, and \
         use only that. It cannot write on chain. `debal agent --init` writes `true`.",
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
        "host:port of an LDK node in a test cluster; `sim-cluster` sets it.",
    ),
    knob("lightning.ldk_token", Kind::Path, "", "", "Authentication token file of the LDK node."),
    knob(
        "group.members",
        Kind::List,
        "",
        "[]",
        "The keys of all nodes of a ring, as KEY or KEY@HOST:PORT, equal on every host. Their \
         agents form a group by themselves, and trust each other under the goal balance. \
         Deleting a key votes to remove its node.",
    ),
    knob(
        "group.trusted_band",
        SHARE,
        "share",
        "0",
        "Widens policy.lend_band for loans on the channels with trusted members. It stops short of \
         policy.theta and policy.tau_s.",
    ),
    knob(
        "group.private_channels",
        Kind::Switch,
        "",
        "false",
        "Under the goal balance, share the private channels with members that set this too, while \
         both ends trust every member.",
    ),
    knob(
        "group.share_demand",
        Kind::Switch,
        "",
        "false",
        "Under the goal balance, publish rough counts of the forwards to each member, in groups \
         whose members are all trusted. Leaders then prefer the busy channels.",
    ),
    knob(
        "group.credit_member_sat",
        SAT,
        "sat",
        "2000",
        "Credit limit per member: the rebates it may owe this node, including cycles in flight. \
         This is the maximum loss to a member that never pays.",
    ),
    knob("group.credit_total_sat", SAT, "sat", "10000", "Credit limit for all members together."),
    knob(
        "group.own_nodes",
        Kind::List,
        "",
        "[]",
        "Keys of the nodes that you own. While your groups have no other nodes, the limits on \
         credit and exposure are at least 25 times their defaults.",
    ),
    knob(
        "group.epoch_s",
        whole(1, 86_400),
        "s",
        "600",
        "Time between two elections, in a group or ring that this node founds. `debal set` also \
         knows it as `delta_t`.",
    ),
    knob(
        "group.rebate_fees_sat",
        SAT,
        "sat",
        "1500",
        "Limit on the routing fees of rebates to trusted members in 30 days. Beyond it, the node \
         only opens cycles.",
    ),
    knob(
        "group.gnn",
        Kind::Switch,
        "",
        "true",
        "Score the routes of cycles with the GNN. If false, one fixed prior is used for all \
         channels, and the members' counts alone forecast the demand, for comparison.",
    ),
    knob(
        "group.balances_model",
        Kind::Path,
        "",
        "",
        "A GNN from `debal learn train --what balances`, with which this node plans cycles as the \
         leader. If the file cannot be used, the agent warns and uses the built-in one.",
    ),
    knob(
        "group.demand_model",
        Kind::Path,
        "",
        "",
        "The same for a GNN from `debal learn train --what demand`.",
    ),
];
