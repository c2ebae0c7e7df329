//! The state of `debal top`, and its reaction to keys. This module does no IO.

use crate::ControlRequest;
use crate::money::Sums;
use crate::source::Refusal;
use crate::words::{self, Names, Notification, plain, sat};
use debal_liquidity::status::todo::Remedy;
use debal_liquidity::status::{ChannelStatus, Explanation, Status, TodoItem};
use ratatui::termion::event::Key;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

const MAX_EVENTS: usize = 500;

/// The main loop's next step after an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Continue,
    Quit,
    Send(ControlRequest),
}

/// The agent's answers in one poll.
#[derive(Clone, Debug)]
pub struct Update {
    pub status: Result<Value, Refusal>,
    pub events: Vec<Value>,
    pub money: Value,
    pub changes: Value,
    pub explanations: Vec<(String, Value)>,
}

impl Default for Update {
    fn default() -> Self {
        Self {
            status: Ok(Value::Null),
            events: Vec::new(),
            money: Value::Null,
            changes: Value::Null,
            explanations: Vec::new(),
        }
    }
}

/// A screen of the program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum View {
    #[default]
    Channels,
    Todo,
    Fees,
    Events,
    Members,
    Channel,
    Help,
    Menu,
}

pub(crate) const MENU: [(View, &str); 5] = [
    (View::Channels, "Channels"),
    (View::Todo, "To do"),
    (View::Fees, "Fee changes"),
    (View::Events, "Events"),
    (View::Members, "Leader and members"),
];

/// The column titles of the channel table.
pub const COLUMNS: [&str; 10] = [
    "Status", "Alias", "Gauge", "Outbound", "Fee", "Peer", "Forecast", "Capacity", "Net 30 d", "ID",
];

/// A row of the channel table.
#[derive(Clone, Debug, Default)]
pub struct Row {
    pub id: String,
    pub state: &'static str,
    pub peer: String,
    pub alias: String,
    pub local_msat: u64,
    pub capacity_msat: u64,
    pub fee_ppm: Option<i64>,
    pub peer_fee_ppm: Option<i64>,
    /// The seconds until the channel is depleted or full, and the same as text.
    pub forecast: Option<(u64, String)>,
    /// The earnings minus the costs, if the agent reports them.
    pub net_msat: Option<i64>,
}

impl Row {
    /// The local balance, in whole percent of the capacity.
    pub fn percent(&self) -> u64 {
        let share = u128::from(self.local_msat) * 100 / u128::from(self.capacity_msat.max(1));
        u64::try_from(share).unwrap_or(100).min(100)
    }
}

/// The whole state of the user interface.
#[derive(Debug, Default)]
pub struct Model {
    pub view: View,
    pub update: Update,
    pub status: Status,
    pub names: Names,
    pub rows: Vec<Row>,
    pub cursor: usize,
    pub column: usize,
    /// The column by which the channels are sorted, and whether the order is descending.
    pub order: Option<(usize, bool)>,
    /// The number of rows that fit on the screen, and the index of the first. `draw` sets both.
    pub page: usize,
    pub offset: usize,
    pub message: String,
    pub events: Vec<Notification>,
    /// A question and the request that is sent if the user presses `y`.
    pub question: Option<(String, ControlRequest)>,
    explanations: BTreeMap<String, Explanation>,
    /// The id of the channel whose details were opened last.
    open_channel: String,
}

impl Model {
    /// Applies the result of a poll.
    pub(crate) fn apply(&mut self, mut update: Update) -> Action {
        match &update.status {
            Ok(answer) => {
                self.names = Names::of(answer);
                match Status::deserialize(answer) {
                    Ok(status) => self.status = status,
                    Err(error) => self.message = format!("the status cannot be read: {error}"),
                }
            }
            // The last known status stays on the screen.
            Err(refusal) => {
                self.message.clone_from(&refusal.message);
                update.status = std::mem::replace(&mut self.update.status, Ok(Value::Null));
            }
        }

        let names = &self.names;
        self.events.extend(update.events.iter().map(|event| words::event(event, names)));
        self.events.drain(..self.events.len().saturating_sub(MAX_EVENTS));

        let explanations = update.explanations.drain(..);
        self.explanations.extend(
            explanations.filter_map(|(id, why)| Some((id, Explanation::deserialize(why).ok()?))),
        );
        self.update = update;
        self.explanations.retain(|id, _| *id == self.open_channel);

        let money = self.update.money["channels"].as_array().into_iter().flatten();
        let nets = money
            .filter_map(|sums| Some((sums["channel"].as_str()?, Sums::of(sums)?.net_msat())))
            .collect();
        self.rows = self.status.channels.iter().map(|channel| self.row(channel, &nets)).collect();
        self.sort_rows();
        Action::Continue
    }

    /// Shows a message in the footer until the next key press.
    pub fn show_message(&mut self, text: String) -> Action {
        self.message = text;
        Action::Continue
    }

    /// Whether the agent has answered yet.
    pub(crate) fn has_status(&self) -> bool {
        self.update.status.as_ref().is_ok_and(|status| !status.is_null())
    }

    /// Builds a channel's row. `nets` has each channel's earnings minus its costs, in msat.
    fn row(&self, channel: &ChannelStatus, nets: &BTreeMap<&str, i64>) -> Row {
        let id = channel.channel.to_string();
        let state = match channel.splice {
            _ if channel.closing => "closing",
            _ if !channel.peer_up => "offline",
            Some(_) => "splice",
            None => "active",
        };
        Row {
            state,
            peer: clean_key(&channel.peer),
            alias: self.names.name(&channel.peer),
            local_msat: channel.local_msat,
            capacity_msat: channel.capacity_msat,
            fee_ppm: channel.fee_ppm,
            peer_fee_ppm: channel.peer_fee_ppm,
            forecast: words::channel_outlook(channel),
            net_msat: nets.get(id.as_str()).copied(),
            id,
        }
    }

    fn sort_rows(&mut self) {
        let Some((column, is_descending)) = self.order else { return };
        self.rows.sort_by(|a, b| {
            // The numbers are indices into `COLUMNS`.
            let order = match column {
                0 => a.state.cmp(b.state),
                2 => a.percent().cmp(&b.percent()),
                3 => a.local_msat.cmp(&b.local_msat),
                4 => a.fee_ppm.cmp(&b.fee_ppm),
                5 => a.peer_fee_ppm.cmp(&b.peer_fee_ppm),
                6 => {
                    let forecast =
                        |row: &Row| row.forecast.as_ref().map_or(u64::MAX, |(seconds, _)| *seconds);
                    forecast(a).cmp(&forecast(b))
                }
                7 => a.capacity_msat.cmp(&b.capacity_msat),
                8 => a.net_msat.cmp(&b.net_msat),
                9 => a.id.cmp(&b.id),
                _ => a.alias.to_lowercase().cmp(&b.alias.to_lowercase()),
            };
            if is_descending { order.reverse() } else { order }
        });
    }

    /// The channel whose details are on the screen, if any.
    pub(crate) fn open_channels(&self) -> Vec<String> {
        if self.view == View::Channel { vec![self.open_channel.clone()] } else { Vec::new() }
    }

    /// The to-do list, followed by the proposals that are only shown, because the agent's mode does
    /// not let it execute them.
    pub fn items(&self) -> impl Iterator<Item = &TodoItem> {
        self.status.todo.iter().chain(&self.status.observed)
    }

    /// The number of selectable lines in the current view.
    pub fn lines(&self) -> usize {
        let listed = |value: &Value| value.as_array().map_or(0, Vec::len);
        match self.view {
            View::Channels => self.rows.len(),
            View::Todo => self.items().count(),
            View::Fees => listed(&self.update.changes["changes"]),
            View::Events => self.events.len(),
            View::Menu => MENU.len(),
            View::Channel | View::Members | View::Help => 0,
        }
    }

    /// Handles a key press.
    pub fn press(&mut self, key: Key) -> Action {
        self.message.clear();
        if let Some((_, request)) = self.question.take() {
            return if key == Key::Char('y') {
                Action::Send(request)
            } else {
                self.show_message("cancelled".to_owned())
            };
        }

        let last = self.lines().saturating_sub(1);
        match key {
            Key::F(10) | Key::Char('q') => return Action::Quit,
            Key::F(1) | Key::Char('h' | '?') => self.toggle_view(View::Help),
            Key::F(2) | Key::Char('m') => self.toggle_view(View::Menu),
            Key::Up | Key::Char('k') => self.cursor = self.cursor.saturating_sub(1),
            Key::Down | Key::Char('j') => self.cursor = (self.cursor + 1).min(last),
            Key::PageUp => self.cursor = self.cursor.saturating_sub(self.page.max(1)),
            Key::PageDown => self.cursor = (self.cursor + self.page.max(1)).min(last),
            Key::Home | Key::Char('g') => self.cursor = 0,
            Key::End | Key::Char('G') => self.cursor = last,
            Key::Left => self.column = self.column.saturating_sub(1),
            Key::Right => self.column = (self.column + 1).min(COLUMNS.len() - 1),
            Key::Char(order @ ('a' | 'd')) if self.view == View::Channels => {
                self.order = Some((self.column, order == 'd'));
                self.sort_rows();
            }
            Key::Char('\n' | '\r') => self.enter(),
            Key::Char(letter) => self.request_confirmation(letter),
            _ => {}
        }
        Action::Continue
    }

    fn toggle_view(&mut self, view: View) {
        // A view's key also closes it.
        self.view = if self.view == view { View::Channels } else { view };
        self.cursor = 0;
        self.offset = 0;
    }

    fn enter(&mut self) {
        match self.view {
            View::Channels => {
                if let Some(row) = self.rows.get(self.cursor) {
                    self.open_channel.clone_from(&row.id);
                    self.view = View::Channel;
                }
            }
            View::Menu => {
                let chosen = MENU.get(self.cursor).map_or(View::Channels, |(view, _)| *view);
                self.toggle_view(chosen);
            }
            View::Channel => {
                self.view = View::Channels;
            }
            _ => self.toggle_view(View::Channels),
        }
    }

    /// Asks for the confirmation of the action that `letter` stands for in the current view.
    fn request_confirmation(&mut self, letter: char) {
        self.question = match (self.view, letter) {
            (View::Todo, 'y' | 'n') => self.todo_question(letter == 'y'),
            (View::Fees, 'r') => self.revert_question(),
            (_, 'p') => self.pause_question(),
            _ => None,
        };
    }

    fn todo_question(&self, approve: bool) -> Option<(String, ControlRequest)> {
        let item = self.status.todo.get(self.cursor)?;
        let id = item.id.clone();
        let title = words::line(&item.title);

        // The price comes first, because a narrow terminal cuts the end off.
        let price = match item.remedy {
            Remedy::ApproveRebalance { max_cost_msat, .. } => {
                format!(" for at most {} sat", words::thousands(max_cost_msat.div_ceil(1_000)))
            }
            _ => String::new(),
        };

        match (approve, item.needs_approval()) {
            (true, true) => {
                Some((format!("Approve{price}: {title}?"), ControlRequest::Approve { id }))
            }
            (false, true) => Some((format!("Decline: {title}?"), ControlRequest::Decline { id })),
            (false, false) if item.dismissible => {
                Some((format!("Hide for a month: {title}?"), ControlRequest::Decline { id }))
            }
            _ => None,
        }
    }

    fn revert_question(&self) -> Option<(String, ControlRequest)> {
        let change = &self.update.changes["changes"][self.cursor];
        let id = change["id"].as_i64()?;
        let channel = words::line(change["channel"].as_str().unwrap_or("-"));
        let fee = change["old"]["fee_ppm"].as_i64()?;

        let question = format!("Revert the fee of {channel} to {fee} ppm?");
        Some((question, ControlRequest::RollBackFee { id }))
    }

    fn pause_question(&self) -> Option<(String, ControlRequest)> {
        let is_enabled = self.status.rebalancing?;
        let question =
            if is_enabled { "Pause rebalancing and fee changes?" } else { "Resume rebalancing?" };
        Some((question.to_owned(), ControlRequest::SetRebalancing { enabled: !is_enabled }))
    }

    /// The details of the open channel, as labelled lines.
    pub fn channel(&self) -> Vec<(String, String)> {
        let Some(row) = self.rows.iter().find(|row| row.id == self.open_channel) else {
            return Vec::new();
        };
        let outbound =
            format!("{} of {} ({} %)", sat(row.local_msat), sat(row.capacity_msat), row.percent());
        let mut lines = vec![
            ("Channel", row.id.clone()),
            ("Alias", row.alias.clone()),
            ("Peer", row.peer.clone()),
            ("Status", row.state.to_owned()),
            ("Outbound", outbound),
        ];
        if let Some((_, forecast)) = &row.forecast {
            lines.push(("Forecast", forecast.clone()));
        }
        if let Some(why) = self.explanations.get(&self.open_channel) {
            lines.extend(explanation_lines(why));
        }
        lines.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

fn explanation_lines(why: &Explanation) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    lines.extend(why.channel.splice.map(|splice| ("Splice", splice.to_string())));
    if let Some(range) = why.forecast.as_ref().and_then(words::percentiles) {
        lines.push(("Range", range));
    }
    if let Some(text) = words::own_payments(&why.own) {
        lines.push(("Own payments", text));
    }
    let plan = match (why.want.as_str(), why.receive_msat) {
        ("receive", 0) => "needs local balance, but no rebalance is possible now".to_owned(),
        ("receive", msat) => format!("rebalance up to {} in", sat(msat)),
        _ => "no rebalance needed".to_owned(),
    };
    lines.push(("Plan", plan));
    lines.push(("Reason", words::line(&why.explanation)));
    if why.blocked_by != "none" {
        lines.push(("Blocked by", plain(&why.blocked_by.replace('_', " "))));
    }
    if let Some(next) = &why.next {
        lines.push(("Next step", words::line(next)));
    }
    lines
}

/// Makes a node key safe to print. `plain` cannot be used, because it would truncate the key.
fn clean_key(key: &str) -> String {
    key.chars().filter(char::is_ascii_hexdigit).take(66).collect()
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
