//! What is on the screen, and what keys do to it. It draws nothing and asks nobody.

use crate::ControlRequest;
use crate::money::Sums;
use crate::source::Refusal;
use crate::words::{self, Names, Said, plain, sat};
use debal_liquidity::status::todo::Remedy;
use debal_liquidity::status::{ChannelStatus, Explanation, Status, TodoItem};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// Events kept.
const EVENTS_MAX: usize = 500;

/// A key, by what it does elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Up,
    Down,
    Left,
    Right,
    Home,
    End,
    PageUp,
    PageDown,
    F(u8),
    Char(char),
}

/// What follows from a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Then {
    GoOn,
    Quit,
    Do(ControlRequest),
}

/// What the agent told.
#[derive(Clone, Debug)]
pub struct News {
    pub status: Result<Value, Refusal>,
    pub events: Vec<Value>,
    pub money: Value,
    pub changes: Value,
    pub whys: Vec<(String, Value)>,
}

impl Default for News {
    fn default() -> Self {
        Self {
            status: Ok(Value::Null),
            events: Vec::new(),
            money: Value::Null,
            changes: Value::Null,
            whys: Vec::new(),
        }
    }
}

/// What is shown.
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

/// What the menu offers.
pub(crate) const MENU: [(View, &str); 5] = [
    (View::Channels, "Channels"),
    (View::Todo, "To do"),
    (View::Fees, "Fee changes"),
    (View::Events, "Events"),
    (View::Members, "Leader and members"),
];

/// Columns of the channels.
pub const COLUMNS: [&str; 10] = [
    "Status", "Alias", "Gauge", "Outbound", "Fee", "Peer", "Forecast", "Capacity", "Net 30 d", "ID",
];

/// A channel as a row.
#[derive(Clone, Debug, Default)]
pub struct Row {
    pub id: String,
    pub state: &'static str,
    pub peer: String,
    pub alias: String,
    pub local_msat: u64,
    pub capacity_msat: u64,
    /// Our fee rate and the peer's, ppm.
    pub fees_ppm: [Option<i64>; 2],
    /// Seconds until it is depleted or full, and how that is said.
    pub dry: Option<(u64, String)>,
    /// Earned less spent, where the agent tells it.
    pub net_msat: Option<i64>,
}

impl Row {
    /// Outbound share, whole percents.
    pub fn percent(&self) -> u64 {
        let share = u128::from(self.local_msat) * 100 / u128::from(self.capacity_msat.max(1));
        u64::try_from(share).unwrap_or(100).min(100)
    }
}

/// Everything that is shown.
#[derive(Debug, Default)]
pub struct Model {
    pub view: View,
    pub news: News,
    pub status: Status,
    pub names: Names,
    pub rows: Vec<Row>,
    pub cursor: usize,
    pub column: usize,
    /// The column that orders the channels, and whether it descends.
    pub order: Option<(usize, bool)>,
    /// Rows that fit, and the first one shown; the drawing sets both.
    pub page: usize,
    pub offset: usize,
    pub said: String,
    pub events: Vec<Said>,
    /// A question that `y` answers.
    pub question: Option<(String, ControlRequest)>,
    whys: BTreeMap<String, Explanation>,
    /// The channel that is open.
    open: String,
}

impl Model {
    /// Takes in what the agent told.
    pub(crate) fn hear(&mut self, mut news: News) -> Then {
        match &news.status {
            Ok(answer) => {
                self.names = Names::of(answer);
                match Status::deserialize(answer) {
                    Ok(status) => self.status = status,
                    Err(error) => self.said = format!("the status cannot be read: {error}"),
                }
            }
            // What was known stays on the screen.
            Err(refusal) => {
                self.said.clone_from(&refusal.message);
                news.status = std::mem::replace(&mut self.news.status, Ok(Value::Null));
            }
        }
        let names = &self.names;
        self.events.extend(news.events.iter().map(|event| words::event(event, names)));
        self.events.drain(..self.events.len().saturating_sub(EVENTS_MAX));
        let whys = news.whys.drain(..);
        self.whys
            .extend(whys.filter_map(|(id, why)| Some((id, Explanation::deserialize(why).ok()?))));
        self.news = news;
        self.whys.retain(|id, _| *id == self.open);
        let money = self.news.money["channels"].as_array().into_iter().flatten();
        let nets =
            money.filter_map(|sums| Some((sums["channel"].as_str()?, Sums::of(sums)?.net_msat())));
        let nets = nets.collect();
        self.rows = self.status.channels.iter().map(|channel| self.row(channel, &nets)).collect();
        self.arrange();
        Then::GoOn
    }

    /// Shows a line until the next key.
    pub fn say(&mut self, text: String) -> Then {
        self.said = text;
        Then::GoOn
    }

    /// Whether the agent has answered yet.
    pub(crate) fn has_status(&self) -> bool {
        self.news.status.as_ref().is_ok_and(|status| !status.is_null())
    }

    fn row(&self, channel: &ChannelStatus, nets: &BTreeMap<&str, i64>) -> Row {
        let id = channel.channel.to_string();
        let state = match channel.splice {
            _ if !channel.peer_up => "offline",
            Some(_) => "splice",
            None => "active",
        };
        Row {
            state,
            peer: plain_key(&channel.peer),
            alias: self.names.name(&channel.peer),
            local_msat: channel.local_msat,
            capacity_msat: channel.capacity_msat,
            fees_ppm: [channel.fee_ppm, channel.peer_fee_ppm],
            dry: words::channel_outlook(channel),
            net_msat: nets.get(id.as_str()).copied(),
            id,
        }
    }

    fn arrange(&mut self) {
        let Some((column, descends)) = self.order else { return };
        self.rows.sort_by(|a, b| {
            let order = match column {
                0 => a.state.cmp(b.state),
                2 => a.percent().cmp(&b.percent()),
                3 => a.local_msat.cmp(&b.local_msat),
                4 => a.fees_ppm[0].cmp(&b.fees_ppm[0]),
                5 => a.fees_ppm[1].cmp(&b.fees_ppm[1]),
                6 => {
                    let dry =
                        |row: &Row| row.dry.as_ref().map_or(u64::MAX, |(seconds, _)| *seconds);
                    dry(a).cmp(&dry(b))
                }
                7 => a.capacity_msat.cmp(&b.capacity_msat),
                8 => a.net_msat.cmp(&b.net_msat),
                9 => a.id.cmp(&b.id),
                _ => a.alias.to_lowercase().cmp(&b.alias.to_lowercase()),
            };
            if descends { order.reverse() } else { order }
        });
    }

    /// The channel whose details are on the screen, if any.
    pub(crate) fn on_screen(&self) -> Vec<String> {
        if self.view == View::Channel { vec![self.open.clone()] } else { Vec::new() }
    }

    /// The to-do list, and then the proposals that the mode holds back.
    pub fn items(&self) -> impl Iterator<Item = &TodoItem> {
        self.status.todo.iter().chain(&self.status.observed)
    }

    /// How many lines the view has.
    pub fn lines(&self) -> usize {
        let listed = |value: &Value| value.as_array().map_or(0, Vec::len);
        match self.view {
            View::Channels => self.rows.len(),
            View::Todo => self.items().count(),
            View::Fees => listed(&self.news.changes["changes"]),
            View::Events => self.events.len(),
            View::Menu => MENU.len(),
            View::Channel | View::Members | View::Help => 0,
        }
    }

    /// Does what a key says.
    pub fn press(&mut self, key: Key) -> Then {
        self.said.clear();
        if let Some((_, ask)) = self.question.take() {
            return if key == Key::Char('y') {
                Then::Do(ask)
            } else {
                self.say("cancelled".to_owned())
            };
        }
        let last = self.lines().saturating_sub(1);
        match key {
            Key::F(10) | Key::Char('q') => return Then::Quit,
            Key::F(1) | Key::Char('h' | '?') => self.go(View::Help),
            Key::F(2) | Key::Char('m') => self.go(View::Menu),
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
                self.arrange();
            }
            Key::Char('\n' | '\r') => self.enter(),
            Key::Char(letter) => self.decide(letter),
            Key::F(_) => {}
        }
        Then::GoOn
    }

    fn go(&mut self, view: View) {
        // The same key leaves again.
        self.view = if self.view == view { View::Channels } else { view };
        (self.cursor, self.offset) = (0, 0);
    }

    fn enter(&mut self) {
        match self.view {
            View::Channels => {
                if let Some(row) = self.rows.get(self.cursor) {
                    self.open.clone_from(&row.id);
                    self.view = View::Channel;
                }
            }
            View::Menu => {
                let chosen = MENU.get(self.cursor).map_or(View::Channels, |(view, _)| *view);
                self.go(chosen);
            }
            View::Channel => {
                self.view = View::Channels;
            }
            _ => self.go(View::Channels),
        }
    }

    /// Asks before anything is changed.
    fn decide(&mut self, letter: char) {
        let text = |value: &Value| words::line(value.as_str().unwrap_or("-"));
        self.question = match (self.view, letter) {
            (View::Todo, 'y' | 'n') => {
                let Some(item) = self.status.todo.get(self.cursor) else { return };
                let id = item.id.clone();
                let title = words::line(&item.title);
                // The price comes first, because a narrow terminal cuts the end off.
                let price = match item.remedy {
                    Remedy::ApproveRebalance { max_cost_msat, .. } => {
                        format!(
                            " for at most {} sat",
                            words::thousands(max_cost_msat.div_ceil(1_000))
                        )
                    }
                    _ => String::new(),
                };
                match (letter, item.needs_approval()) {
                    ('y', true) => {
                        Some((format!("Approve{price}: {title}?"), ControlRequest::Approve { id }))
                    }
                    ('n', true) => {
                        Some((format!("Decline: {title}?"), ControlRequest::Decline { id }))
                    }
                    ('n', false) if item.dismissible => Some((
                        format!("Hide for a month: {title}?"),
                        ControlRequest::Decline { id },
                    )),
                    _ => None,
                }
            }
            (View::Fees, 'r') => {
                let change = &self.news.changes["changes"][self.cursor];
                let Some(id) = change["id"].as_i64() else { return };
                let channel = text(&change["channel"]);
                let fee = &change["old"]["fee_ppm"];
                let question = format!("Revert the fee of {channel} to {fee} ppm?");
                Some((question, ControlRequest::RollBackFee { id }))
            }
            (_, 'p') => self.status.rebalancing.map(|on| {
                let question =
                    if on { "Pause rebalancing and fee changes?" } else { "Resume rebalancing?" };
                (question.to_owned(), ControlRequest::SetRebalancing { enabled: !on })
            }),
            _ => None,
        };
    }

    /// The open channel in lines of name and value.
    pub fn channel(&self) -> Vec<(String, String)> {
        let Some(row) = self.rows.iter().find(|row| row.id == self.open) else { return Vec::new() };
        let outbound =
            format!("{} of {} ({} %)", sat(row.local_msat), sat(row.capacity_msat), row.percent());
        let mut lines = vec![
            ("Channel", row.id.clone()),
            ("Alias", row.alias.clone()),
            ("Peer", row.peer.clone()),
            ("Status", row.state.to_owned()),
            ("Outbound", outbound),
        ];
        if let Some((_, dry)) = &row.dry {
            lines.push(("Forecast", dry.clone()));
        }
        if let Some(why) = self.whys.get(&self.open) {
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

/// A key is longer than a name may be.
fn plain_key(key: &str) -> String {
    key.chars().filter(char::is_ascii_hexdigit).take(66).collect()
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
