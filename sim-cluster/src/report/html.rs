//! Renders `report.html`: a single file without scripts or external resources. An *arm* is one run
//! of the same payments: without rebalancing (`off`), with each member rebalancing by itself
//! (`alone`), or with the members in a group (`on`, also called `together`).
//!
//! Every figure has a sentence that explains it. Aliases, file names and reasons come from outside,
//! and are escaped.

use super::comparison::{Explanation, Row};
use super::contributions::Contribution;
use super::data::{ArmReport, ChannelDetail, Report};
use super::figures::{DrawingError, failed_htlcs_so_far, imbalance, members_imbalance, success};
use super::group::ExperimentSettings;
use super::network::network;
use super::svg::{ALONE, BALANCED, OFF, ON, ONE_SIDED, css, escape};
use super::table::{number, percent, sat};
use super::timeline::TimelineWriter;
use crate::group::RouteScorer;
use crate::nodes::Senders;
use crate::run::experiment::Arm;
use crate::scenario::Scenario;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The number of failure reasons that are listed for each arm.
const MAX_REASONS: usize = 6;

/// Renders the whole page. Fails if a figure cannot be drawn.
pub(super) fn page(report: &Report) -> Result<String, DrawingError> {
    let mut page = String::new();
    let has_results = report.finished_arms().next().is_some();

    write_head(&mut page, report)?;
    write_summary(&mut page, report)?;
    write_findings(&mut page, report)?;
    report.write_failed_payments(&mut page)?;
    if has_results {
        write_curves(&mut page, report)?;
    }
    write_networks(&mut page, report)?;
    if let Some(epoch) = &report.group.example_epoch {
        epoch.write_html(&mut page, report)?;
    }
    super::estimates::write(&mut page, report, &report.group.timeline)?;
    TimelineWriter { page: &mut page, report }.write(&report.group.timeline)?;
    if has_results {
        write_details(&mut page, report)?;
    }
    write_settings(&mut page, report)?;

    page.push_str("</main></body></html>\n");
    Ok(page)
}

fn write_head(page: &mut String, report: &Report) -> Result<(), DrawingError> {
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

fn write_summary(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    let members = report.group.members.iter().filter_map(|node| report.detail.nodes.get(*node));
    let members: Vec<String> = members.map(|node| escape(&node.alias)).collect();
    report.write_verdict(page)?;
    for remark in report.remarks() {
        write!(page, "<p class=\"verdict\">{}</p>", prose(&remark))?;
    }

    let describe = |arm| match arm {
        Arm::Off => "with rebalancing off",
        Arm::Alone => "with each member rebalancing alone",
        Arm::Together => "with the members together in a group",
    };
    let arms: Vec<_> = report.finished_arms().map(describe).collect();
    if arms.is_empty() {
        return Ok(());
    }
    write!(
        page,
        "<p>{introduction}</p><p>{channels} channels connected {nodes} \
         Lightning nodes, {count} of them with an agent: {members}. Each arm sent the same \
         {payments} payments from the same balances: {arms}.</p>",
        arms = arms.join("; "),
        introduction = report.introduction(),
        nodes = report.topology.nodes,
        channels = report.topology.channels,
        count = members.len(),
        members = members.join(", "),
        payments = number(report.payments_per_arm()),
    )?;

    write_comparison(page, report, report.main_rows())?;
    for Explanation { arm, text } in report.explanations() {
        write!(page, "<p><strong>{arm}:</strong> {text}</p>")?;
    }
    for condition in report.conditions() {
        write!(page, "<p>{condition}</p>")?;
    }
    for Contribution { component, text } in report.contributions() {
        write!(page, "<p><strong>{component}:</strong> {}</p>", prose(&text))?;
    }
    Ok(())
}

fn write_details(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    page.push_str("<h2>More figures</h2>");
    write_comparison(page, report, report.detail_rows())?;
    if !report.has(Arm::Together) {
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

/// The CSS class that gives an arm its colour.
const fn class_of(arm: Arm) -> &'static str {
    if matches!(arm, Arm::Together) { "on" } else { arm.name() }
}

fn write_comparison(
    page: &mut String,
    report: &Report,
    rows: Vec<Row>,
) -> Result<(), DrawingError> {
    page.push_str("<table><thead><tr><th></th>");
    for arm in report.finished_arms() {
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

fn write_findings(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    if !report.audit.findings.is_empty() {
        page.push_str("<p><strong>Checks that failed:</strong></p><ul>");
        for finding in &report.audit.findings {
            write!(page, "<li>{}</li>", prose(finding))?;
        }
        page.push_str("</ul>");
    }
    Ok(())
}

fn group_legend(report: &Report) -> String {
    let key =
        |arm| format!("<span class=\"swatch {}-fill\"></span> {} ", class_of(arm), arm.name());
    format!("<p class=\"legend\">{}</p>", report.finished_arms().map(key).collect::<String>())
}

/// Escapes a text that the terminal also shows, and marks its quoted commands as code.
fn prose(text: &str) -> String {
    let parts = text.split('`').map(escape).enumerate();
    let mark = |(index, part)| if index % 2 == 1 { format!("<code>{part}</code>") } else { part };
    parts.map(mark).collect()
}

/// Whether all arms delivered the same share at all times.
fn is_success_flat<'a>(arms: impl Iterator<Item = &'a ArmReport>) -> bool {
    let mut shares = arms.flat_map(|arm| &arm.success_over_time).map(|(_, share)| share);
    let first = shares.next();
    shares.all(|share| Some(share) == first)
}

fn write_curves(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    let legend = group_legend(report);
    let alone = Some(&report.arms.alone);
    if report.has_failed_htlcs_over_time() {
        write!(
            page,
            "<h2>Failed HTLCs over time</h2>{legend}<figure>{}<figcaption>Each step is a \
             customer's attempt that failed at a hop. Lower is better.</figcaption></figure>",
            failed_htlcs_so_far(report)?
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

    if let Some(last) = report.finished_arms().last()
        && let Some(arm) = report.figures(last).filter(|arm| !arm.imbalance_over_time.is_empty())
    {
        let channels = match arm.between_members() {
            Some(_) => "channels between members",
            None => "members' channels",
        };
        write!(
            page,
            "<h2>Imbalance over time</h2>{legend}<figure>{}<figcaption>How far the \
             {channels} are from half. The thin line is the part of that which no cycle can \
             remove, in the arm {}.</figcaption></figure>",
            members_imbalance(report, last)?,
            last.name(),
        )?;
        return Ok(());
    }

    // A report without samples of the members' imbalance shows the Gini coefficient instead.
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

fn write_networks(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    page.push_str(
        "<h2>The network before and after</h2><p class=\"legend\">\
         <span class=\"swatch balanced-fill\"></span> balanced: both ends can pay \
         <span class=\"swatch sided-fill\"></span> one end has everything</p>\
         <p>Each line is a channel, thicker with more capacity. The dot on it marks the split: the \
         part of the line from a node up to the dot is that node's local balance. A dot at one end \
         means that the node there has nothing left to send over this channel.</p>\
         <div class=\"networks\">",
    );

    let draw = |label, first_msat: fn(&ChannelDetail) -> u64| {
        network(report, label, &report.detail.channels.iter().map(first_msat).collect::<Vec<_>>())
    };
    let before = draw("Channels at the start", |channel| channel.before_msat)?;
    let mut drawn = vec![("Before: the starting balances", before)];
    if report.has(Arm::Off) {
        let after = draw("Channels after, off", |channel| channel.after_off_msat)?;
        drawn.push(("After, rebalancing off", after));
    }
    let channels = report.detail.channels.iter();
    let alone_msat: Vec<u64> = channels.filter_map(|channel| channel.after_alone_msat).collect();
    if !alone_msat.is_empty() {
        drawn.push(("After, alone", network(report, "Channels after, alone", &alone_msat)?));
    }
    if report.has(Arm::Together) {
        let after = draw("Channels after, on", |channel| channel.after_on_msat)?;
        drawn.push(("After, together", after));
    }

    for (title, figure) in drawn {
        write!(page, "<figure>{figure}<figcaption>{title}</figcaption></figure>")?;
    }
    page.push_str("</div>");
    Ok(())
}

/// The rows of the setup table that describe the agents and the faults.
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

fn write_settings(page: &mut String, report: &Report) -> Result<(), DrawingError> {
    let settings = &report.settings;
    let variant_name = |value: serde_json::Result<serde_json::Value>| {
        value.ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
    };
    let experiment = settings.experiment.as_ref();
    let mut balances = variant_name(serde_json::to_value(settings.balances));
    let mut demand = format!(
        "{}, {} of payments on pairs that never circulate",
        variant_name(serde_json::to_value(settings.demand)),
        percent(settings.dag_share)
    );
    if settings.is_replay() {
        demand = "the senders and recipients of the trace".to_owned();
    }
    if report.group.scenario != Scenario::Mainnet {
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
        _ => "retried and split by the senders' nodes".to_owned(),
    };

    page.push_str("<h2>Setup</h2><table><tbody>");
    let mut rows = vec![
        ("network", report.topology.source.clone()),
        ("capacity", format!("{} sat", sat(report.topology.capacity_msat))),
        ("seed", report.seed.to_string()),
        ("epoch", format!("{} ms", number(report.epoch_ms))),
        ("starting balances", balances),
        ("demand", demand),
        ("amounts", format!("{}, times {}", settings.amounts, settings.load)),
        (
            "payments",
            format!(
                "{} per second for {} s per arm, {routes}",
                settings.payments_per_second, settings.duration_s
            ),
        ),
        ("backend", settings.backend.clone()),
        ("wall time", format!("{:.0} s", report.wall_s)),
    ];
    if let Some(experiment) = experiment {
        rows.extend(experiment_rows(experiment, report.group.timeline.has_hidden_hop()));
    }
    for (key, value) in rows {
        write!(page, "<tr><th>{key}</th><td class=\"value\">{}</td></tr>", escape(&value))?;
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
