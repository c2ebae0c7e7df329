//! Draws the screen of `debal top`: a header, the current view, and a footer. It fits 80 columns.

use super::model::{COLUMNS, MENU, Model, Row as ChannelRow, View};
use crate::money::Sums;
use crate::words::{Weight, group_lines, line, plain, ring, sat, thousands};
use debal_liquidity::status::Status;
use debal_liquidity::status::todo::Priority;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Cell, Paragraph, Row, Table, TableState, Wrap};
use serde_json::Value;

const GAUGE_WIDTH: u64 = 10;
/// The widths of the channel table's columns.
const WIDTHS: [u16; 10] = [7, 11, 17, 11, 5, 5, 18, 11, 9, 14];
const HEADER_STYLE: Style =
    Style::new().fg(Color::Black).bg(Color::Green).add_modifier(Modifier::BOLD);
const SELECTED_STYLE: Style = Style::new().fg(Color::Black).bg(Color::Cyan);
const FOOTER_STYLE: Style = Style::new().fg(Color::Black).bg(Color::Cyan);
const LABEL_STYLE: Style = Style::new().fg(Color::Cyan);
const ALERT_STYLE: Style = Style::new().fg(Color::Red);

const HELP: [(&str, &str); 11] = [
    ("up, down, k, j", "move by a line"),
    ("page up, page down", "move by a page"),
    ("home, end, g, G", "go to the first or last line"),
    ("left, right", "select a column"),
    ("a, d", "sort by the column, ascending or descending"),
    ("enter", "show or hide a channel's details"),
    ("m, F2", "menu"),
    ("y, n", "in To do: approve; decline or dismiss"),
    ("r", "in Fee changes: revert the change"),
    ("p", "pause or resume rebalancing"),
    ("q, F10, ctrl-c", "quit"),
];

/// Draws the whole screen, and stores the scroll position in the model.
pub fn draw(frame: &mut Frame<'_>, model: &mut Model) {
    let header = header(model);
    let height = u16::try_from(header.len()).unwrap_or(u16::MAX);
    let areas =
        Layout::vertical([Constraint::Length(height), Constraint::Min(1), Constraint::Length(1)]);
    let [head, body, foot] = areas.areas(frame.area());
    frame.render_widget(Paragraph::new(header), head);
    model.page = usize::from(body.height.saturating_sub(1));

    match model.view {
        View::Channels => draw_channels(frame, body, model),
        View::Channel => draw_labelled_lines(frame, body, &model.channel()),
        View::Members => {
            draw_labelled_lines(frame, body, &group_pairs(&model.status));
        }
        View::Help => {
            let help = HELP.map(|(key, effect)| (key.to_owned(), effect.to_owned()));
            draw_labelled_lines(frame, body, &help);
        }
        _ => draw_list(frame, body, model),
    }
    frame.render_widget(Paragraph::new(footer(model)).style(FOOTER_STYLE), foot);
}

fn header(model: &Model) -> Vec<Line<'static>> {
    let status = &model.status;
    if !model.has_status() {
        return vec![Line::from("connecting to the agent ...")];
    }

    let node = plain(status.node_name().unwrap_or("-"));
    let mode = match status.mode {
        Some(mode) => format!("  {}", mode.name()),
        None if status.group.is_some() => "  mode not set: cycles run".to_owned(),
        None => String::new(),
    };
    let paused = if status.is_paused() { "  rebalancing paused" } else { "" };

    let alert_or_group = match status.todo.first().filter(|item| item.priority == Priority::Alert) {
        Some(alert) => {
            Line::styled(line(&format!("{}: {}", alert.title, alert.detail)), ALERT_STYLE)
        }
        None => group_line(status),
    };

    let mut summary: Vec<String> = Vec::new();
    if !status.todo.is_empty() {
        summary.push(format!("{} to do (m)", status.todo.len()));
    }
    summary.push(match Sums::of(&model.update.money) {
        Some(sums) => format!(
            "30 days: +{} -{}, net {}",
            sat(sums.income_msat.max(0).unsigned_abs()),
            sat(sums.costs_msat.max(0).unsigned_abs()),
            sums.net_text()
        ),
        _ => format!("spent {} in 24 h", sat(status.fees_day_msat)),
    });

    let mut lines = vec![
        Line::from(vec![
            Span::styled("DEBAL ", LABEL_STYLE),
            Span::raw(format!("{node}{mode}{paused}")),
        ]),
        alert_or_group,
        Line::from(summary.join("   ")),
    ];
    if let Some((send_msat, receive_msat)) = status.can_send_msat.zip(status.can_receive_msat) {
        let text = format!("can receive {}   can send {}", sat(receive_msat), sat(send_msat));
        lines.push(Line::styled(
            text,
            if status.capacity_warnings.is_empty() { Style::new() } else { ALERT_STYLE },
        ));
    }
    lines.extend(
        ring::age(status.balances_unix_ms).map(|age| format!("balances read {age}").into()),
    );
    lines
}

/// The labelled lines of the members' view: each ring's verdict, which says whether the ring is
/// working and what would help, and then the groups.
fn group_pairs(status: &Status) -> Vec<(String, String)> {
    let mut lines = Vec::new();
    for verdict in status.verdicts() {
        lines.push(("ring", ring::headline(verdict)));
        lines.extend(verdict.remedy.iter().chain(&verdict.command).map(|text| ("", line(text))));
        lines.extend(verdict.week.iter().flat_map(ring::results).map(|text| ("", text)));
    }
    let verbose = true;
    lines.extend(group_lines(status, verbose));
    if lines.is_empty() {
        lines.push(("group", "none".to_owned()));
    }
    lines.into_iter().map(|(label, text)| (label.to_owned(), text)).collect()
}

/// The header's line about the node's rings or groups.
fn group_line(status: &Status) -> Line<'static> {
    let titles: Vec<String> = status.verdicts().map(|verdict| line(&verdict.title)).collect();
    if !titles.is_empty() {
        return Line::from(titles.join("   "));
    }
    if status.groups.len() > 1 {
        let labels: Vec<String> =
            status.groups.iter().map(|group| plain(group.shown_name())).collect();
        return Line::from(format!("{} groups: {}", labels.len(), labels.join(", ")));
    }

    let verbose = false;
    let lines = group_lines(status, verbose).into_iter().take(2).rev();
    let text: String = lines.map(|(label, text)| format!("{label} {text}  ")).collect();
    Line::from(if text.is_empty() { "not in a group".to_owned() } else { text })
}

fn footer(model: &Model) -> String {
    if let Some((question, _)) = &model.question {
        // The keys come first, because a narrow terminal cuts the end off.
        return format!(" [y/N] {question}");
    }
    if !model.message.is_empty() {
        return format!(" {}", line(&model.message));
    }

    let more = match model.view {
        View::Channels => "Enter Channel  a d Sort",
        View::Todo => "y Approve  n Decline",
        View::Fees => "r Revert",
        _ => "Enter Back",
    };
    format!(" F1 Help  F2 Menu  {more}  p Pause  F10 Quit")
}

fn draw_channels(frame: &mut Frame<'_>, area: Rect, model: &mut Model) {
    if model.rows.is_empty() {
        frame.render_widget(Paragraph::new("No channels yet."), area);
        return;
    }

    let titles = COLUMNS.iter().enumerate().map(|(index, name)| {
        let mark = match model.order {
            Some((column, true)) if column == index => "v",
            Some((column, false)) if column == index => "^",
            _ => "",
        };
        let style = if index == model.column { SELECTED_STYLE } else { HEADER_STYLE };
        Cell::from(format!("{name}{mark}")).style(style)
    });
    let header = Row::new(titles.collect::<Vec<_>>()).style(HEADER_STYLE);
    let rows: Vec<Row<'_>> = model.rows.iter().map(channel_row).collect();

    // Only the columns that fit are shown. Capacity, earnings and ids need a wide terminal.
    let widths = WIDTHS.into_iter().scan(0, |used, width| {
        *used += width + 1;
        (*used <= area.width + 1).then_some(Constraint::Length(width))
    });

    let table = Table::new(rows, widths).header(header).row_highlight_style(SELECTED_STYLE);
    let mut state = TableState::new().with_offset(model.offset).with_selected(model.cursor);
    frame.render_stateful_widget(table.column_spacing(1), area, &mut state);
    model.offset = state.offset();
}

/// A row of the channel table, with its cells in the order of [`COLUMNS`].
fn channel_row(row: &ChannelRow) -> Row<'static> {
    let filled_width = usize::try_from(row.percent() * GAUGE_WIDTH / 100).unwrap_or(0);
    let gauge = format!("[{:<10}] {:>3}%", "|".repeat(filled_width), row.percent());
    let state = Style::new().fg(match row.state {
        "active" => Color::Green,
        "splice" => Color::Yellow,
        _ => Color::Red,
    });
    let rate =
        |ppm: Option<i64>| Cell::from(ppm.map_or_else(String::new, |ppm| format!("{ppm:>5}")));
    let net = row.net_msat.map_or_else(String::new, |net| {
        format!("{}{}", if net < 0 { "-" } else { "" }, thousands(net.unsigned_abs() / 1_000))
    });

    Row::new(vec![
        Cell::from(row.state).style(state),
        Cell::from(row.alias.clone()),
        Cell::from(gauge).style(LABEL_STYLE),
        Cell::from(format!("{:>11}", thousands(row.local_msat / 1_000))),
        rate(row.fee_ppm),
        rate(row.peer_fee_ppm),
        Cell::from(row.forecast.as_ref().map_or_else(String::new, |(_, text)| text.clone())),
        Cell::from(format!("{:>11}", thousands(row.capacity_msat / 1_000))),
        Cell::from(format!("{net:>9}")),
        Cell::from(row.id.clone()),
    ])
}

fn draw_labelled_lines(frame: &mut Frame<'_>, area: Rect, pairs: &[(String, String)]) {
    let lines = pairs.iter().map(|(name, value)| {
        Line::from(vec![
            Span::styled(format!("{name:>20}  "), LABEL_STYLE),
            Span::raw(value.clone()),
        ])
    });
    let text = Paragraph::new(lines.collect::<Vec<_>>()).wrap(Wrap { trim: false });
    frame.render_widget(text, area);
}

/// Draws a view that is a list with one column.
fn draw_list(frame: &mut Frame<'_>, area: Rect, model: &mut Model) {
    let (title, lines) = lines_of(model);
    let rows = if lines.is_empty() { vec![("none".to_owned(), Style::new())] } else { lines };
    let rows = rows.into_iter().map(|(text, style)| {
        let height = u16::try_from(text.lines().count()).unwrap_or(1);
        Row::new([Cell::from(text)]).style(style).height(height)
    });

    let header = Row::new([Cell::from(title)]).style(HEADER_STYLE);
    let table =
        Table::new(rows, [Constraint::Fill(1)]).header(header).row_highlight_style(SELECTED_STYLE);
    let mut state = TableState::new().with_offset(model.offset).with_selected(model.cursor);
    frame.render_stateful_widget(table, area, &mut state);
    model.offset = state.offset();
}

/// The title and the styled rows of the current view, if it is a list.
fn lines_of(model: &Model) -> (&'static str, Vec<(String, Style)>) {
    let text = |value: &Value| line(value.as_str().unwrap_or("-"));
    let elements = |value: &Value| value.as_array().cloned().unwrap_or_default().into_iter();
    let unstyled = |text: String| (text, Style::new());

    match model.view {
        View::Menu => ("Menu", MENU.iter().map(|(_, name)| unstyled((*name).to_owned())).collect()),
        View::Todo => {
            let rows = model.items().enumerate().map(|(index, item)| {
                let state = if index < model.status.todo.len() { "" } else { "Not executed: " };
                let mut text = format!("{state}{}", line(&item.title));
                let command = item.command.as_deref().filter(|_| !item.needs_approval());
                let details = [&item.detail, &item.reason, command.unwrap_or_default()];
                for part in details.into_iter().filter(|part| !part.is_empty()) {
                    text += &format!("\n  {}", line(part));
                }
                let style =
                    if item.priority == Priority::Normal { Style::new() } else { ALERT_STYLE };
                (debal_text::wrapped(&text, 2), style)
            });
            ("To do", rows.collect())
        }
        View::Fees => {
            let rows = elements(&model.update.changes["changes"]).map(|change| {
                let old_ppm = change["old"]["fee_ppm"].as_i64();
                let old = old_ppm.map_or_else(|| "unknown".to_owned(), |ppm| ppm.to_string());
                let new = &change["new"]["fee_ppm"];
                let channel = text(&change["channel"]);
                let state = text(&change["state"]);
                unstyled(format!(
                    "{channel:<14} {old} -> {new} ppm  {state}\n  {}",
                    text(&change["reason"])
                ))
            });
            ("Fee changes, newest first", rows.collect())
        }
        _ => {
            let rows = model.events.iter().rev().map(|event| {
                let is_problem = event.weight >= Weight::Warning;
                (event.text.clone(), if is_problem { ALERT_STYLE } else { Style::new() })
            });
            ("Events, newest first", rows.collect())
        }
    }
}
