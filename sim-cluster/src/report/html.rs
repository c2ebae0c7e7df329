//! The page for people: one file, no scripts, nothing fetched, readable in light and dark.
//!
//! Every figure has a sentence that says what it shows and what would be good. All text that comes
//! from outside (aliases, file names, reasons) is escaped.

use super::comparison::{Explanation, Row};
use super::contributions::Contribution;
use super::data::{ArmReport, ChannelDetail, GainReport, Report};
use super::figures::{
    DrawingError, failed_htlcs_so_far, imbalance, leadership, members_imbalance, success,
};
use super::group::{ExperimentSettings, GroupReport};
use super::network::network;
use super::svg::{ALONE, BALANCED, OFF, ON, ONE_SIDED, css, escape};
use super::table::{dash, failed_htlcs, gini, number, percent, ppm, rounded, sat, share};
use super::timeline::TimelineWriter;
use crate::group::RouteScorer;
use crate::nodes::Senders;
use crate::run::experiment::Arm;
use crate::scenario::Scenario;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Failure reasons listed per arm.
const MAX_REASONS: usize = 6;

/// Renders the whole page.
///
/// # Errors
/// A drawing that failed.
pub fn page(report: &Report) -> Result<String, DrawingError> {
    page_with(report, None)
}

/// The same, for a group's run too.
pub(super) fn page_with(
    report: &Report,
    group: Option<&GroupReport>,
) -> Result<String, DrawingError> {
    let mut page = String::new();
    head(&mut page, report)?;
    if let Some(group) = group {
        group_summary(&mut page, report, group)?;
        findings(&mut page, report)?;
        group.write_failed_payments(&mut page, report)?;
        if group.finished_arms().next().is_some() {
            curves(&mut page, report, Some(group))?;
        }
        networks(&mut page, report, Some(group))?;
        if let Some(epoch) = &group.group.example_epoch {
            epoch.write_html(&mut page, report)?;
        }
        super::estimates::write(&mut page, report, &group.group.timeline)?;
        TimelineWriter { page: &mut page, report }.write(&group.group.timeline)?;
        if group.finished_arms().next().is_some() {
            group_details(&mut page, report, group)?;
        }
    } else {
        verdict(&mut page, report)?;
        numbers(&mut page, report)?;
        findings(&mut page, report)?;
        curves(&mut page, report, None)?;
        networks(&mut page, report, None)?;
        leaders(&mut page, report)?;
    }
    settings(&mut page, report, group)?;
    page.push_str("</main></body></html>\n");
    Ok(page)
}

fn head(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    let style = include_str!("page.css")
        .replace("ALONE_COLOUR", &css(ALONE))
        .replace("OFF_COLOUR", &css(OFF))
        .replace("ON_COLOUR", &css(ON))
        .replace("ONE_SIDED_COLOUR", &css(ONE_SIDED))
        .replace("BALANCED_COLOUR", &css(BALANCED));
    write!(
        page,
        "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
         <meta name=\"color-scheme\" content=\"light dark\">\
         <title>DEBAL cluster report, seed {seed}</title><style>{style}</style></head><body><main>\
         <h1>What rebalancing changed</h1>",
        seed = report.seed,
    )?;
    Ok(())
}

fn group_summary(
    page: &mut String,
    report: &Report,
    group: &GroupReport,
) -> Result<(), DrawingError> {
    let members = group.group.members.iter().filter_map(|node| report.detail.nodes.get(*node));
    let members: Vec<String> = members.map(|node| escape(&node.alias)).collect();
    group.write_verdict(page, report)?;
    for remark in group.remarks(report) {
        write!(page, "<p class=\"verdict\">{}</p>", escape(&remark))?;
    }
    let describe = |arm| match arm {
        Arm::Off => "with rebalancing off",
        Arm::Alone => "with each member rebalancing alone",
        Arm::Together => "with the members together in a group",
    };
    let arms: Vec<_> = group.finished_arms().map(describe).collect();
    if arms.is_empty() {
        return Ok(());
    }
    write!(
        page,
        "<p>{introduction}</p><p>{channels} channels connected {nodes} \
         Lightning nodes, {count} of them with an agent: {members}. Each arm sent the same \
         {payments} payments from the same balances: {arms}.</p>",
        arms = arms.join("; "),
        introduction = group.introduction(),
        nodes = report.topology.nodes,
        channels = report.topology.channels,
        count = members.len(),
        members = members.join(", "),
        payments = number(group.payments_per_arm(report)),
    )?;
    comparison(page, group, group.main_rows(report))?;
    for Explanation { arm, text } in group.explanations(report) {
        write!(page, "<p><strong>{arm}:</strong> {text}</p>")?;
    }
    for condition in group.conditions() {
        write!(page, "<p>{condition}</p>")?;
    }
    for Contribution { component, text } in group.contributions(report) {
        write!(page, "<p><strong>{component}:</strong> {}</p>", escape(&text))?;
    }
    Ok(())
}

fn group_details(
    page: &mut String,
    report: &Report,
    group: &GroupReport,
) -> Result<(), DrawingError> {
    page.push_str("<h2>More figures</h2>");
    comparison(page, group, group.detail_rows(report))?;
    if !group.has(Arm::Together) {
        return Ok(());
    }
    let refusals = &report.cycles.refusals;
    let refused = if refusals.is_empty() { "none".to_owned() } else { reasons(refusals) };
    write!(
        page,
        "<p>{} of {} epochs had a leader. Cycles that a member refused: {}.</p>",
        report.elections.certified,
        report.epochs,
        escape(&refused),
    )?;
    Ok(())
}

const fn class_of(arm: Arm) -> &'static str {
    if matches!(arm, Arm::Together) { "on" } else { arm.name() }
}

fn comparison(page: &mut String, group: &GroupReport, rows: Vec<Row>) -> Result<(), DrawingError> {
    page.push_str("<table><thead><tr><th></th>");
    for arm in group.finished_arms() {
        write!(page, "<th class=\"{}\">{}</th>", class_of(arm), arm.name())?;
    }
    page.push_str("<th class=\"wide\">description</th></tr></thead><tbody>");
    for Row { name, values, description } in rows {
        let cells = values.join("</td><td>");
        write!(
            page,
            "<tr><th>{name}</th><td>{cells}</td><td class=\"wide\">{description}</td></tr>"
        )?;
    }
    page.push_str("</tbody></table>");
    Ok(())
}

fn verdict(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    let (off, on) = (&report.arms.off, &report.arms.on);
    write!(
        page,
        "<p>{nodes} agents, one process each, ran on a subgraph of a real Lightning graph with \
         {channels} channels. The same {payments} payments were sent twice over the same starting \
         balances: first with rebalancing off, then with it on.</p>",
        nodes = report.topology.nodes,
        channels = report.topology.channels,
        payments = number(on.payments),
    )?;
    let money = if report.audit.lost_msat == 0 && report.audit.violations == 0 {
        "No money was lost and every check passed".to_owned()
    } else {
        format!(
            "<strong>{} msat are missing and {} checks failed</strong>",
            number(report.audit.lost_msat),
            number(report.audit.violations)
        )
    };
    write!(
        page,
        "<p class=\"verdict\"><span class=\"on\">{with} of the payments succeeded with \
         rebalancing, {with_once} at the first attempt</span>; <span class=\"off\">{without} and \
         {without_once} without</span>. The imbalance went from {before} to {after} with it and to \
         {after_off} without it (lower is better). {money}.</p>",
        with = percent(on.success_ratio),
        without = percent(off.success_ratio),
        with_once = percent(on.at_once_ratio),
        without_once = percent(off.at_once_ratio),
        before = gini(on.imbalance_before),
        after = gini(on.imbalance_after),
        after_off = gini(off.imbalance_after),
    )?;
    report.gain.as_ref().map_or(Ok(()), |found| gain(page, report, found))
}

fn gain(page: &mut String, report: &Report, gain: &GainReport) -> Result<(), DrawingError> {
    let (knowing, rebalancing) = report.split(gain);
    let how = if gain.knowing_arm.is_some() { "measured" } else { "computed" };
    write!(
        page,
        "<p>Senders with full knowledge of balances would have delivered {}, with or without \
         cycles. Of the difference between the arms, balance information accounts for \
         {knowing:+.1} points ({how}) and rebalancing for {rebalancing:+.1}. Drained channels at \
         the end: {} with rebalancing, {} without.</p>",
        percent(gain.ideal_ratio),
        gain.drained_on,
        gain.drained_off,
    )?;
    let swaps = report.lightning.as_ref().map(|lightning| &lightning.swaps);
    if let Some(swaps) = swaps.filter(|swaps| swaps.fees_sat > 0) {
        write!(
            page,
            "<p>Where cycles could not help, members bought local balance from each other with \
             on-chain funds: {} swaps moved {} sat and drew {} sat from wallets. On-chain fees \
             were {} sat; all forwarding in that arm earned {} sat.</p>",
            swaps.done,
            number(swaps.moved_sat),
            number(swaps.drawn_sat),
            number(swaps.fees_sat),
            sat(report.arms.on.fees_msat),
        )?;
    }
    Ok(())
}

fn numbers(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    let (off, on) = (&report.arms.off, &report.arms.on);
    page.push_str(
        "<h2>The comparison</h2><table><thead><tr><th></th><th class=\"off\">off</th><th \
         class=\"on\">on</th><th class=\"wide\">description</th></tr></thead><tbody>",
    );
    let arm = |get: fn(&ArmReport) -> String| (get(off), get(on));
    for (name, (off, on), meaning) in [
        (
            "payments delivered",
            arm(|a| number(a.succeeded)),
            "payments whose recipient got the whole amount",
        ),
        ("success ratio", arm(|a| percent(a.success_ratio)), "delivered / tried; higher is better"),
        (
            "at the first attempt",
            arm(|a| percent(a.at_once_ratio)),
            "delivered without a failed attempt; higher is better",
        ),
        (
            "failed attempts",
            arm(|a| number(a.failed_attempts)),
            "routes and parts that failed at a hop; lower is better",
        ),
        ("failed HTLCs for each payment", arm(failed_htlcs), "the same, over all payments"),
        ("price, ppm", arm(ppm), "fees paid per million delivered; lower is better"),
        (
            "predicted success ratio",
            arm(|a| percent(a.expected_ratio)),
            "mean probability of the routes that payers chose",
        ),
        ("volume delivered, sat", arm(|a| sat(a.volume_msat)), "sum of the delivered amounts"),
        (
            "volume share",
            arm(|a| share(a.volume_msat, a.demand_msat)),
            "delivered / requested; large payments weigh more",
        ),
        ("fees paid, sat", arm(|a| sat(a.fees_msat)), "routing fees paid by senders"),
        (
            "imbalance before",
            arm(|a| gini(a.imbalance_before)),
            "0: each node's channels are equally full; near 1: one channel has everything",
        ),
        (
            "imbalance after",
            arm(|a| gini(a.imbalance_after)),
            "the same when everything had settled; lower is better",
        ),
    ] {
        write!(
            page,
            "<tr><th>{name}</th><td>{off}</td><td>{on}</td><td class=\"wide\">{meaning}</td></tr>"
        )?;
    }
    page.push_str("</tbody></table><h2>How the network worked</h2><table><tbody>");
    for (name, value, meaning) in working(report) {
        write!(page, "<tr><th>{name}</th><td>{value}</td><td class=\"wide\">{meaning}</td></tr>")?;
    }
    page.push_str("</tbody></table>");
    Ok(())
}

fn findings(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    if !report.audit.findings.is_empty() {
        page.push_str("<p><strong>Checks that failed:</strong></p><ul>");
        for finding in &report.audit.findings {
            write!(page, "<li>{}</li>", escape(finding))?;
        }
        page.push_str("</ul>");
    }
    Ok(())
}

/// Name, value and meaning of what only the arm with rebalancing, or the whole run, has.
fn working(report: &Report) -> Vec<(&'static str, String, &'static str)> {
    let (elections, cycles, audit) = (&report.elections, &report.cycles, &report.audit);
    let gossip = &report.gossip;
    vec![
        (
            "epochs with a leader / without",
            format!("{} / {}", elections.certified, elections.skipped),
            "the agents elect each epoch's leader by a verifiable lottery; an epoch without one \
             has no cycles",
        ),
        (
            "election, median / 99 %, ms",
            format!("{} / {}", dash(elections.p50_ms), dash(elections.p99_ms)),
            "from the epoch's start until an agent holds the leader's certificate",
        ),
        ("cycles planned", number(cycles.planned), "circular transfers the leaders proposed"),
        (
            "cycles committed",
            number(cycles.committed),
            "all hops settled; each member's total changed only by the agreed fees",
        ),
        (
            "cycles rolled back / refused",
            format!("{} / {}", cycles.rolled_back, cycles.refused),
            "fully reverted / declined by a member before anything moved",
        ),
        (
            "refusal reasons",
            reasons(&cycles.refusals),
            "the members' reasons for declining, with counts",
        ),
        (
            "commit, median / 99 %, ms",
            format!("{} / {}", dash(cycles.commit_p50_ms), dash(cycles.commit_p99_ms)),
            "from a cycle's start until its last HTLC resolved",
        ),
        (
            "moved by cycles, sat",
            sat(cycles.moved_msat),
            "sum of the committed cycles' amounts, each counted once",
        ),
        (
            "gossip delivery, median / 99 %, ms",
            format!("{} / {}", rounded(gossip.delivery_p50_ms), rounded(gossip.delivery_p99_ms)),
            "time until a message reaches an agent",
        ),
        (
            "gossip, bytes per node and epoch",
            rounded(gossip.bytes_per_node_per_epoch),
            "data sent by an agent in one epoch",
        ),
        (
            "memory per agent, MiB",
            format!("{:.1}", report.memory_mib_per_agent),
            "resident, mean over agents",
        ),
        (
            "checks run / failed",
            format!("{} / {}", number(audit.invariants_checked), number(audit.violations)),
            "the protocol's invariants in every agent, and every channel's two ends compared, both arms",
        ),
        (
            "pending HTLCs, lost msat",
            format!("{} / {}", number(audit.open_locks), number(audit.lost_msat)),
            "after all payments had ended; both must be 0",
        ),
    ]
}

const LEGEND: &str = "<p class=\"legend\"><span class=\"swatch off-fill\"></span> rebalancing off \
                      <span class=\"swatch on-fill\"></span> rebalancing on</p>";

fn group_legend(group: &GroupReport) -> String {
    let key =
        |arm| format!("<span class=\"swatch {}-fill\"></span> {} ", class_of(arm), arm.name());
    format!("<p class=\"legend\">{}</p>", group.finished_arms().map(key).collect::<String>())
}

/// Whether all arms delivered the same share at all times.
fn is_success_flat<'a>(arms: impl Iterator<Item = &'a ArmReport>) -> bool {
    let mut shares = arms.flat_map(|arm| &arm.success_over_time).map(|(_, share)| share);
    let first = shares.next();
    shares.all(|share| Some(share) == first)
}

fn curves(
    page: &mut String,
    report: &Report,
    group: Option<&GroupReport>,
) -> Result<(), DrawingError> {
    let legend = group.map_or_else(|| LEGEND.to_owned(), group_legend);
    let alone = group.map(|group| &group.arms.alone);
    if let Some(group) = group.filter(|group| group.has_failed_htlcs_over_time()) {
        write!(
            page,
            "<h2>Failed HTLCs over time</h2>{legend}<figure>{}<figcaption>Each step is a \
             customer's attempt that failed at a hop. Lower is better.</figcaption></figure>",
            failed_htlcs_so_far(group)?
        )?;
    }

    if !is_success_flat([&report.arms.off, &report.arms.on].into_iter().chain(alone)) {
        write!(
            page,
            "<h2>Payments over time</h2>{legend}<figure>{}<figcaption>Each point is the share of \
             payments delivered among those sent around that moment (a fifth of the run).\
             </figcaption></figure>",
            success(report, alone)?
        )?;
    }

    if let Some(group) = group
        && let Some(last) = group.finished_arms().last()
        && let Some(arm) = group.figures(last).filter(|arm| !arm.imbalance_over_time.is_empty())
    {
        let channels = match arm.between_members() {
            Some(_) => "channels between members",
            None => "members' channels",
        };
        write!(
            page,
            "<h2>Imbalance over time</h2>{legend}<figure>{}<figcaption>How far the \
             {channels} are from half. The thin line is the imbalance that no cycle can remove, \
             in the arm {}.</figcaption></figure>",
            members_imbalance(group, last)?,
            last.name(),
        )?;
        return Ok(());
    }
    write!(
        page,
        "<h2>Imbalance over time</h2>{legend}<figure>{}<figcaption>How unequally filled each \
         node's channels are: the Gini coefficient of its outbound shares, averaged over nodes. \
         Lower is better. Steps down in the line with rebalancing are epochs whose cycles \
         settled.</figcaption></figure>",
        imbalance(report, alone)?
    )?;
    Ok(())
}

fn networks(
    page: &mut String,
    report: &Report,
    group: Option<&GroupReport>,
) -> Result<(), DrawingError> {
    page.push_str(
        "<h2>The network before and after</h2><p class=\"legend\">\
         <span class=\"swatch balanced-fill\"></span> balanced: both ends can pay \
         <span class=\"swatch sided-fill\"></span> one end has everything</p>\
         <p>Each line is a channel, thicker with more capacity. The dot on it marks the split: the \
         part of the line from a node up to the dot is that node's local balance. A dot at one end \
         means that the node there has nothing left to send over this channel.</p>\
         <div class=\"networks\">",
    );
    let has = |arm| group.is_none_or(|group| group.has(arm));
    let draw = |label, first_msat: fn(&ChannelDetail) -> u64| {
        network(report, label, &report.detail.channels.iter().map(first_msat).collect::<Vec<_>>())
    };
    let before = draw("Channels at the start", |channel| channel.before_msat)?;
    let mut drawn = vec![("Before: the starting balances", before)];
    if has(Arm::Off) {
        let after = draw("Channels after, off", |channel| channel.after_off_msat)?;
        drawn.push(("After, rebalancing off", after));
    }
    let channels = group.iter().flat_map(|group| &group.detail.channels);
    let alone_msat: Vec<u64> = channels.filter_map(|channel| channel.after_alone_msat).collect();
    if !alone_msat.is_empty() {
        drawn.push(("After, alone", network(report, "Channels after, alone", &alone_msat)?));
    }
    if has(Arm::Together) {
        let after = draw("Channels after, on", |channel| channel.after_on_msat)?;
        drawn.push((
            if group.is_some() { "After, together" } else { "After, rebalancing on" },
            after,
        ));
    }
    for (title, figure) in drawn {
        write!(page, "<figure>{figure}<figcaption>{title}</figcaption></figure>")?;
    }
    page.push_str("</div>");
    Ok(())
}

fn leaders(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    write!(
        page,
        "<h2>Leaders</h2><figure>{}<figcaption>Epochs led by each node with rebalancing on. The \
         mark is the number expected from the node's share of all channel capacity in a lottery \
         without rotation; a node that has just led has a cooldown, so large nodes lead less \
         often than their mark. Every member checks the leader's plan, so a leader can waste an \
         epoch but cannot move funds.</figcaption></figure>",
        leadership(report)?
    )?;
    Ok(())
}

fn experiment_rows(
    ExperimentSettings { faults, slowdown, agents, .. }: &ExperimentSettings,
    has_hidden_hop: bool,
) -> Vec<(&'static str, String)> {
    let listed =
        |items: Vec<String>| if items.is_empty() { "none".to_owned() } else { items.join(", ") };
    let scorer = match agents.scorer {
        _ if !has_hidden_hop => "not needed: no planned cycle had a hidden balance",
        RouteScorer::Gnn => "GNN",
        RouteScorer::Prior => "fixed prior",
    };
    let thresholds = format!(
        "a channel has less than {} on one side (theta) or is forecast to be depleted within {} s \
         (tau), or the node has less than {} outbound (kappa)",
        percent(agents.theta),
        agents.tau_s,
        percent(agents.kappa),
    );
    vec![
        ("goal", agents.goal.name().to_owned()),
        ("slowdown", slowdown.to_string()),
        ("a member requests liquidity if", thresholds),
        ("estimator", scorer.to_owned()),
        (
            "agents' settings",
            listed(agents.set.iter().map(|(key, value)| format!("{key}={value}")).collect()),
        ),
        ("scheduled faults", listed(faults.iter().map(ToString::to_string).collect())),
    ]
}

fn settings(
    page: &mut String,
    report: &Report,
    group: Option<&GroupReport>,
) -> Result<(), DrawingError> {
    let set = &report.settings;
    let name = |value: serde_json::Result<serde_json::Value>| {
        value.ok().and_then(|v| v.as_str().map(str::to_owned)).unwrap_or_default()
    };
    let experiment = group.and_then(|group| group.settings.experiment.as_ref());
    let mut balances = name(serde_json::to_value(set.balances));
    let mut demand = format!(
        "{}, {} of payments on pairs that never circulate",
        name(serde_json::to_value(set.demand)),
        percent(set.dag_share)
    );
    if set.is_replay() {
        demand = "the senders and recipients of the trace".to_owned();
    }
    if group.is_some_and(|group| group.group.scenario != Scenario::Mainnet) {
        balances = "set by the scenario".to_owned();
        demand.clone_from(&balances);
    } else if experiment.is_some_and(|experiment| experiment.has_given_balances) {
        balances = format!("from the topology file; {balances} where it has none");
    }
    let routes = match experiment.map(|experiment| experiment.senders) {
        Some(Senders::Fixed) => "each sent once on one fixed route".to_owned(),
        Some(Senders::Fresh) => {
            "retried and split by nodes that forget their earlier payments".to_owned()
        }
        _ if group.is_some() => "retried and split by the senders' nodes".to_owned(),
        _ => format!("up to {} route(s) each", set.attempts),
    };

    page.push_str("<h2>Setup</h2><table><tbody>");
    let mut rows = vec![
        ("network", report.topology.source.clone()),
        ("capacity", format!("{} sat", sat(report.topology.capacity_msat))),
        ("seed", report.seed.to_string()),
        ("epoch", format!("{} ms", number(report.epoch_ms))),
        ("starting balances", balances),
        ("demand", demand),
        ("amounts", format!("{}, times {}", set.amounts, set.load)),
        (
            "payments",
            format!(
                "{} per second for {} s per arm, {routes}",
                set.payments_per_second, set.duration_s
            ),
        ),
        ("backend", set.backend.clone()),
        ("wall time", format!("{:.0} s", report.wall_s)),
    ];
    if let Some((group, experiment)) = group.zip(experiment) {
        rows.extend(experiment_rows(experiment, group.group.timeline.has_hidden_hop()));
    }
    for (key, value) in rows {
        write!(page, "<tr><th>{key}</th><td class=\"wide\">{}</td></tr>", escape(&value))?;
    }
    page.push_str("</tbody></table>");
    for (arm, title) in [(&report.arms.off, "off"), (&report.arms.on, "on")] {
        if !arm.failures.is_empty() {
            let reasons = escape(&reasons(&arm.failures));
            write!(page, "<p>Why payments failed, rebalancing {title}: {reasons}.</p>")?;
        }
    }
    Ok(())
}

/// The most frequent reasons with their counts; a dash if there is none.
fn reasons(counts: &BTreeMap<String, u64>) -> String {
    let mut sorted: Vec<(&String, &u64)> = counts.iter().collect();
    sorted.sort_by(|a, b| b.1.cmp(a.1));
    let listed = sorted.into_iter().take(MAX_REASONS);
    let listed: Vec<String> =
        listed.map(|(reason, count)| format!("{} {reason}", number(count))).collect();
    if listed.is_empty() { "-".to_owned() } else { listed.join(", ") }
}
