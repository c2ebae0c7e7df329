//! A planning problem: a network, the current and target balances, and a mode.
//!
//! A [`Problem`] is always balanced and in range, so the solvers need not check that again.

use super::Mode;
use crate::solver::document::Value;
use crate::solver::exact::Decimal;
use crate::solver::network::{AMOUNT_MAX, InputError, Network, amount, read_network};
use crate::solver::schedule::Funds;

/// The keys of a problem file. `format` and the keys after it are ignored here. They are allowed so
/// that a test vector can be read as a problem.
const KEYS: [&str; 11] = [
    "network",
    "current",
    "target",
    "mode",
    "in_flight",
    "format",
    "name",
    "category",
    "source",
    "note",
    "expect",
];
const IN_FLIGHT_KEYS: [&str; 3] = ["dest", "amount", "remaining_sec"];
/// The most steps into which a transfer limit may split one edge's flow.
const STEPS_PER_EDGE_MAX: u64 = 10_000;

/// A transfer that an earlier plan started and that has not arrived yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InFlight {
    /// The destination place.
    pub dest: u32,
    /// The amount, in base units.
    pub amount: u64,
    /// The time until it arrives, in seconds.
    pub remaining_sec: Decimal,
}

/// A checked problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The network.
    pub network: Network,
    /// Each place's current balance.
    pub current: Vec<u64>,
    /// Each place's target balance. With `None`, a place keeps its current balance, plus any
    /// transfers that are in flight to it.
    pub target: Vec<Option<u64>>,
    /// The transfers that have not arrived yet.
    pub in_flight: Vec<InFlight>,
    /// The objectives to minimise.
    pub mode: Mode,
    /// Each place's surplus (positive) or deficit (negative).
    pub(super) supplies: Vec<i64>,
}

impl Problem {
    /// Checks that surplus and deficit agree.
    ///
    /// # Errors
    /// [`InputError::Unbalanced`], and [`InputError::Amount`] above 2^61 at a place or 2^62 in all.
    pub fn new(
        network: Network,
        current: Vec<u64>,
        target: Vec<Option<u64>>,
        in_flight: Vec<InFlight>,
        mode: Mode,
    ) -> Result<Problem, InputError> {
        let places = network.places().len();
        if current.len() != places || target.len() != places {
            return Err(InputError::amount("current", "expected one entry per place"));
        }

        let mut held: Vec<u128> = current.iter().map(|&c| u128::from(c)).collect();
        for transfer in &in_flight {
            let slot = held.get_mut(transfer.dest as usize);
            let slot = slot.ok_or_else(|| InputError::amount("in_flight", "unknown place"))?;
            *slot += u128::from(transfer.amount);
        }

        let mut supplies = Vec::with_capacity(places);
        let mut sent = 0u128;
        let mut total_held = 0u128;
        let mut total_wanted = 0u128;
        for (place, (&held, target)) in (0u32..).zip(held.iter().zip(&target)) {
            let check_range = |field: &str, amount: u128| {
                if amount <= u128::from(AMOUNT_MAX) {
                    return Ok(());
                }
                let field = format!("{field}.{}", network.name(place));
                Err(InputError::amount(field, format!("{amount} is above 2^61")))
            };
            check_range("current", held)?;
            let Some(target) = target.map(u128::from) else {
                supplies.push(0);
                continue;
            };
            check_range("target", target)?;
            total_held += held;
            total_wanted += target;
            sent += held.saturating_sub(target);
            supplies.push(held as i64 - target as i64);
        }

        if total_held != total_wanted {
            return Err(InputError::Unbalanced { held: total_held, wanted: total_wanted });
        }
        if sent > 2 * u128::from(AMOUNT_MAX) {
            return Err(InputError::amount(
                "current",
                format!("the total to move, {sent}, is above 2^62"),
            ));
        }

        check_transfer_limits(&network, sent)?;
        Ok(Problem { network, current, target, in_flight, mode, supplies })
    }

    /// Each place's surplus (positive) or deficit (negative).
    pub fn supplies(&self) -> &[i64] {
        &self.supplies
    }

    /// The funds that places with a surplus may spend, and when they become available.
    pub(crate) fn funds(&self) -> Vec<Funds> {
        let mut funds = Vec::new();
        for (place, &supply) in (0u32..).zip(&self.supplies) {
            let mut remaining = supply.max(0).unsigned_abs();
            let available_now = remaining.min(self.current[place as usize]);
            if available_now > 0 {
                funds.push(Funds { place, amount: available_now, ready_sec: Decimal::ZERO });
            }
            remaining -= available_now;

            let mut arriving: Vec<&InFlight> =
                self.in_flight.iter().filter(|t| t.dest == place).collect();
            arriving.sort_by_key(|transfer| transfer.remaining_sec);
            for transfer in arriving {
                let amount = remaining.min(transfer.amount);
                if amount > 0 {
                    funds.push(Funds { place, amount, ready_sec: transfer.remaining_sec });
                }
                remaining -= amount;
            }
        }
        funds
    }

    /// A copy with other supplies, which must sum to zero. It is used for partial plans.
    pub(super) fn with_supplies(&self, supplies: Vec<i64>) -> Problem {
        Problem { supplies, ..self.clone() }
    }
}

/// Refuses transfer limits that would make millions of steps.
fn check_transfer_limits(network: &Network, sent: u128) -> Result<(), InputError> {
    for (number, edge) in network.edges().iter().enumerate() {
        let Some(limit) = edge.link.transfer_limit else { continue };
        let max_flow = sent.min(edge.link.capacity.map_or(u128::MAX, u128::from));
        if max_flow / u128::from(limit.max(1)) > u128::from(STEPS_PER_EDGE_MAX) {
            let reason =
                format!("{limit} would split {max_flow} into more than {STEPS_PER_EDGE_MAX} steps");
            let field = format!("e{number}.transfer_limit");
            return Err(InputError::network(field, reason));
        }
    }
    Ok(())
}

/// Reads a problem file. `mode` overrides the file's.
///
/// # Errors
/// An [`InputError`] that names the field.
pub fn read_problem(value: &Value, mode: Option<&str>) -> Result<Problem, InputError> {
    let network = value.get("network");
    let network = network.ok_or_else(|| InputError::network("network", "it is missing"))?;
    let network = read_network(network)?.build()?;
    if let Some(entries) = value.as_table()
        && let Some((key, _)) = entries.iter().find(|(key, _)| !KEYS.contains(&key.as_str()))
    {
        let field = if key.is_empty() { "the empty key" } else { key };
        return Err(InputError::network(field, "unknown key in a problem"));
    }

    let named = match (mode, value.get("mode")) {
        (Some(mode), _) => mode,
        (None, Some(found)) => found.as_text().unwrap_or("not a string"),
        (None, None) => {
            let known = Mode::ALL.map(|(name, _)| name).join(", ");
            return Err(InputError::Mode { given: "none is given".to_owned(), known });
        }
    };
    let mode = Mode::parse(named)?;

    let current = amounts(value, "current", &network)?;
    let current = current.into_iter().map(Option::unwrap_or_default).collect();
    let target = amounts(value, "target", &network)?;
    let in_flight = read_in_flight(value, &network)?;
    Problem::new(network, current, target, in_flight, mode)
}

/// Reads the table of amounts by place under `key`.
fn amounts(value: &Value, key: &str, network: &Network) -> Result<Vec<Option<u64>>, InputError> {
    let mut found = vec![None; network.places().len()];
    let table = match value.get(key) {
        None | Some(Value::Null) => &[][..],
        Some(table) => table
            .as_table()
            .ok_or_else(|| InputError::amount(key, "expected a table of amounts by place"))?,
    };
    for (place, given) in table {
        let field = format!("{key}.{place}");
        let slot = find_place(network, place, &field)?;
        found[slot as usize] = Some(amount(given, &field)?);
    }
    Ok(found)
}

/// The number of the place with this name. The error for an unknown one suggests a similar name.
fn find_place(network: &Network, place: &str, field: &str) -> Result<u32, InputError> {
    network.place(place).ok_or_else(|| InputError::UnknownPlace {
        field: field.to_owned(),
        place: place.chars().take(40).collect(),
        hint: network.nearest(place),
    })
}

fn read_in_flight(value: &Value, network: &Network) -> Result<Vec<InFlight>, InputError> {
    let list = match value.get("in_flight") {
        None | Some(Value::Null) => return Ok(Vec::new()),
        Some(list) => list.as_list(),
    };
    let list = list.ok_or_else(|| InputError::amount("in_flight", "expected a list"))?;

    let mut found = Vec::with_capacity(list.len());
    for (number, entry) in list.iter().enumerate() {
        let at = format!("in_flight[{number}]");
        crate::solver::network::known_keys(entry, &at, &IN_FLIGHT_KEYS)?;
        let dest = entry.get("dest").and_then(Value::as_text).unwrap_or_default();
        let dest = find_place(network, dest, &format!("{at}.dest"))?;
        let field = format!("{at}.amount");
        let moved = amount(entry.get("amount").unwrap_or(&Value::Null), &field)?;

        let remaining = match entry.get("remaining_sec") {
            None | Some(Value::Null) => Some(Decimal::ZERO),
            Some(Value::Number(text) | Value::Text(text)) => Decimal::parse(text),
            Some(_) => None,
        };
        let remaining_sec = remaining.filter(|r| !r.is_negative()).ok_or_else(|| {
            InputError::amount(
                format!("{at}.remaining_sec"),
                "expected a non-negative number of seconds",
            )
        })?;
        found.push(InFlight { dest, amount: moved, remaining_sec });
    }
    Ok(found)
}
