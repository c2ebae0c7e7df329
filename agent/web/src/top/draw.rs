//! The screen: a header, one view, and the keys. It must fit into 80 columns.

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

const GAUGE: u64 = 10;
/// Of the columns of the channels.
const WIDTHS: [u16; 10] = [7, 11, 17, 11, 5, 5, 18, 11, 9, 14];
const HEAD: Style = Style::new().fg(Color::Black).bg(Color::Green).add_modifier(Modifier::BOLD);
const CHOSEN: Style = Style::new().fg(Color::Black).bg(Color::Cyan);
const FOOT: Style = Style::new().fg(Color::Black).bg(Color::Cyan);
const NAME: Style = Style::new().fg(Color::Cyan);
const BAD: Style = Style::new().fg(Color::Red);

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

/// Draws everything.
pub fn draw(frame: &mut Frame<'_>, model: &mut Model) {
    let header = header(model);
    let height = u16::try_from(header.len()).unwrap_or(u16::MAX);
    let areas =
        Layout::vertical([Constraint::Length(height), Constraint::Min(1), Constraint::Length(1)]);
    let [head, body, foot] = areas.areas(frame.area());
    frame.render_widget(Paragraph::new(header), head);
    model.page = usize::from(body.height.saturating_sub(1));
    match model.view {
        View::Channels => channels(frame, body, model),
        View::Channel => pairs(frame, body, &model.channel()),
        View::Members => {
            pairs(frame, body, &group_pairs(&model.status));
        }
        View::Help => {
            let help = HELP.map(|(key, does)| (key.to_owned(), does.to_owned()));
            pairs(frame, body, &help);
        }
        _ => list(frame, body, model),
    }
    frame.render_widget(Paragraph::new(footer(model)).style(FOOT), foot);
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
    let moves = if status.is_paused() { "  rebalancing paused" } else { "" };
    let second = match status.todo.first().filter(|item| item.priority == Priority::Alert) {
        Some(alert) => Line::styled(line(&format!("{}: {}", alert.title, alert.detail)), BAD),
        None => group_line(status),
    };
    let mut third: Vec<String> = Vec::new();
    if !status.todo.is_empty() {
        third.push(format!("{} to do (m)", status.todo.len()));
    }
    third.push(match Sums::of(&model.news.money) {
        Some(sums) => format!(
            "30 days: +{} -{}, net {}",
            sat(sums.income_msat.max(0).unsigned_abs()),
            sat(sums.costs_msat.max(0).unsigned_abs()),
            sums.net_text()
        ),
        _ => format!("spent {} in 24 h", sat(status.fees_day_msat)),
    });
    let mut lines = vec![
        Line::from(vec![Span::styled("DEBAL ", NAME), Span::raw(format!("{node}{mode}{moves}"))]),
        second,
        Line::from(third.join("   ")),
    ];
    if let Some((send_msat, receive_msat)) = status.can_send_msat.zip(status.can_receive_msat) {
        let text = format!("can receive {}   can send {}", sat(receive_msat), sat(send_msat));
        lines.push(Line::styled(
            text,
            if status.capacity_warnings.is_empty() { Style::new() } else { BAD },
        ));
    }
    lines.extend(
        ring::age(status.balances_unix_ms).map(|age| format!("balances read {age}").into()),
    );
    lines
}

fn group_pairs(status: &Status) -> Vec<(String, String)> {
    let mut lines = Vec::new();
    for verdict in status.verdicts() {
        lines.push(("ring", ring::headline(verdict)));
        lines.extend(verdict.remedy.iter().chain(&verdict.command).map(|text| ("", line(text))));
        lines.extend(verdict.week.iter().flat_map(ring::results).map(|text| ("", text)));
    }
    lines.extend(group_lines(status, true));
    if lines.is_empty() {
        lines.push(("group", "none".to_owned()));
    }
    lines.into_iter().map(|(label, text)| (label.to_owned(), text)).collect()
}

fn group_line(status: &Status) -> Line<'static> {
    let titles: Vec<String> = status.verdicts().map(|verdict| line(&verdict.title)).collect();
    if !titles.is_empty() {
        return Line::from(titles.join("   "));
    }
    if status.groups.len() > 1 {
        let labels: Vec<String> = status.groups.iter().map(|group| plain(&group.label)).collect();
        return Line::from(format!("{} groups: {}", labels.len(), labels.join(", ")));
    }

    let lines = group_lines(status, false).into_iter().take(2).rev();
    let text: String = lines.map(|(label, text)| format!("{label} {text}  ")).collect();
    Line::from(if text.is_empty() { "not in a group".to_owned() } else { text })
}

fn footer(model: &Model) -> String {
    if let Some((question, _)) = &model.question {
        // The keys come first, because a narrow terminal cuts the end off.
        return format!(" [y/N] {question}");
    }
    if !model.said.is_empty() {
        return format!(" {}", line(&model.said));
    }
    let more = match model.view {
        View::Channels => "Enter Channel  a d Sort",
        View::Todo => "y Approve  n Decline",
        View::Fees => "r Revert",
        _ => "Enter Back",
    };
    format!(" F1 Help  F2 Menu  {more}  p Pause  F10 Quit")
}

fn channels(frame: &mut Frame<'_>, area: Rect, model: &mut Model) {
    if model.rows.is_empty() {
        frame.render_widget(Paragraph::new("No channels yet."), area);
        return;
    }
    let heads = COLUMNS.iter().enumerate().map(|(index, name)| {
        let mark = match model.order {
            Some((column, descends)) if column == index => {
                if descends {
                    "v"
                } else {
                    "^"
                }
            }
            _ => "",
        };
        let style = if index == model.column { CHOSEN } else { HEAD };
        Cell::from(format!("{name}{mark}")).style(style)
    });
    let header = Row::new(heads.collect::<Vec<_>>()).style(HEAD);
    let rows: Vec<Row<'_>> = model.rows.iter().map(channel).collect();
    // As many as fit: capacity, earnings and ids need more than 80 columns.
    let widths = WIDTHS.into_iter().scan(0, |used, width| {
        *used += width + 1;
        (*used <= area.width + 1).then_some(Constraint::Length(width))
    });
    let table = Table::new(rows, widths).header(header).row_highlight_style(CHOSEN);
    let mut state = TableState::new().with_offset(model.offset).with_selected(model.cursor);
    frame.render_stateful_widget(table.column_spacing(1), area, &mut state);
    model.offset = state.offset();
}

fn channel(row: &ChannelRow) -> Row<'static> {
    let full = usize::try_from(row.percent() * GAUGE / 100).unwrap_or(0);
    let gauge = format!("[{:<10}] {:>3}%", "|".repeat(full), row.percent());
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
        Cell::from(gauge).style(NAME),
        Cell::from(format!("{:>11}", thousands(row.local_msat / 1_000))),
        rate(row.fees_ppm[0]),
        rate(row.fees_ppm[1]),
        Cell::from(row.dry.as_ref().map_or_else(String::new, |(_, text)| text.clone())),
        Cell::from(format!("{:>11}", thousands(row.capacity_msat / 1_000))),
        Cell::from(format!("{net:>9}")),
        Cell::from(row.id.clone()),
    ])
}

fn pairs(frame: &mut Frame<'_>, area: Rect, pairs: &[(String, String)]) {
    let lines = pairs.iter().map(|(name, value)| {
        Line::from(vec![Span::styled(format!("{name:>20}  "), NAME), Span::raw(value.clone())])
    });
    let text = Paragraph::new(lines.collect::<Vec<_>>()).wrap(Wrap { trim: false });
    frame.render_widget(text, area);
}

/// Views that are one column of lines.
fn list(frame: &mut Frame<'_>, area: Rect, model: &mut Model) {
    let (title, lines) = lines_of(model);
    let rows = if lines.is_empty() { vec![("none".to_owned(), Style::new())] } else { lines };
    let rows = rows.into_iter().map(|(text, style)| {
        let height = u16::try_from(text.lines().count()).unwrap_or(1);
        Row::new([Cell::from(text)]).style(style).height(height)
    });
    let header = Row::new([Cell::from(title)]).style(HEAD);
    let table = Table::new(rows, [Constraint::Fill(1)]).header(header).row_highlight_style(CHOSEN);
    let mut state = TableState::new().with_offset(model.offset).with_selected(model.cursor);
    frame.render_stateful_widget(table, area, &mut state);
    model.offset = state.offset();
}

fn lines_of(model: &Model) -> (&'static str, Vec<(String, Style)>) {
    let text = |value: &Value| line(value.as_str().unwrap_or("-"));
    let all = |value: &Value| value.as_array().cloned().unwrap_or_default().into_iter();
    let plainly = |text: String| (text, Style::new());
    match model.view {
        View::Menu => ("Menu", MENU.iter().map(|(_, name)| plainly((*name).to_owned())).collect()),
        View::Todo => {
            let rows = model.items().enumerate().map(|(index, item)| {
                let state = if index < model.status.todo.len() { "" } else { "Not executed: " };
                let mut text = format!("{state}{}", line(&item.title));
                let command = item.command.as_deref().filter(|_| !item.needs_approval());
                let more = [&item.detail, &item.reason, command.unwrap_or_default()];
                for part in more.into_iter().filter(|part| !part.is_empty()) {
                    text += &format!("\n  {}", line(part));
                }
                let style = if item.priority == Priority::Normal { Style::new() } else { BAD };
                (debal_text::wrapped(&text, 2), style)
            });
            ("To do", rows.collect())
        }
        View::Fees => {
            let said = all(&model.news.changes["changes"]).map(|change| {
                let (old, new) = (&change["old"]["fee_ppm"], &change["new"]["fee_ppm"]);
                let (channel, state) = (text(&change["channel"]), text(&change["state"]));
                plainly(format!(
                    "{channel:<14} {old} -> {new} ppm  {state}\n  {}",
                    text(&change["reason"])
                ))
            });
            ("Fee changes, newest first", said.collect())
        }
        _ => {
            let said = model.events.iter().rev().map(|said| {
                let bad = said.weight >= Weight::Warning;
                (said.text.clone(), if bad { BAD } else { Style::new() })
            });
            ("Events, newest first", said.collect())
        }
    }
}
