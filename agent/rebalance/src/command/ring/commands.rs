//! The commands `debal ring check`, `balance` and `keep`.
//!
//! Every command that is printed as a next step carries the amount and the limits it needs.

use super::around::{self, Found, move_within, price, probe_within, widest_within};
use super::circle::Circle;
use super::cli::{Paying, Ring, Shown};
use super::file::RingFile;
use super::limits::{RingLimits, UNUSUAL_PPM};
use super::step::{Member, Step, lower_fees, members, timelock};
use super::{keep, show};
use crate::engine::Payer;
use crate::engine::limits::{BalanceLimits, Bound};
use crate::engine::moves;
use crate::engine::node::LocalChannel;
use crate::engine::stop::Stop;
use crate::failure::Failure;
use crate::search::RunNode;
use crate::search::options::Options;
use crate::search::run::{self, unix_s, usual_state};
use crate::search::targets::IndexedSnapshot;
use debal_liquidity::thousands;
use debal_text::shell_word;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Amounts up to this percentage of our smaller ring channel's capacity are not worth moving.
const TOLERANCE_PERCENT: u64 = 1;

/// Reads the node's current channels and graph.
pub(super) async fn read_node(node: &dyn Payer) -> Result<IndexedSnapshot, Failure> {
    let info = node.info().await.map_err(|error| around::node_failed(&error))?;
    Ok(run::read(RunNode::new(node), info, Default::default(), &Options::default(), unix_s())
        .await?)
}

/// A ring, and the actions that its members must take before it can carry an amount.
struct RingState {
    read: IndexedSnapshot,
    circle: Circle,
    sat: u64,
    /// The operator chose the amount.
    has_explicit_amount: bool,
    limits: RingLimits,
    members: Vec<Member>,
    /// A message about a problem of the whole ring, such as its total fee.
    remark: String,
}

impl RingState {
    async fn new(node: &dyn Payer, (ring, listed): (&Ring, &RingFile)) -> Result<Self, Failure> {
        let read = read_node(node).await?;
        let amount = ring.amount.or(listed.amount_sat.filter(|_| !ring.to_middle));
        let circle = Circle::new(&read, listed, amount.is_some())?;
        let sat = amount.unwrap_or(circle.middle_sat).min(ring.max_amount_sat.unwrap_or(u64::MAX));
        let has_explicit_amount = amount.is_some();
        let limits = ring.limits.or_file(listed);
        let remark = String::new();
        let mut members = members(&read, &circle, sat);
        let long = timelock(&read, &circle, limits.cltv());
        if let Some(member) = long.as_ref().and_then(|(at, _)| members.get_mut(*at)) {
            let text = "lower the CLTV delta".to_owned();
            member.step.get_or_insert(Step { code: "timelock", text });
        }
        let remark = long.map_or(remark, |(_, text)| show::wrapped(&text));
        Ok(Self { read, circle, sat, has_explicit_amount, limits, members, remark })
    }

    /// Asks members to lower their fees if moving `sat` would exceed the fee limit.
    fn check_fees(&mut self, sat: u64) {
        let limit = self.limits.fee_msat(sat);
        let most = limit.unwrap_or(sat.saturating_mul(UNUSUAL_PPM) / 1_000);
        let price = price(&self.read, &self.circle, sat).ok();
        let Some(price) = price.filter(|price| price.fee_msat > most) else { return };
        lower_fees(&self.read, &self.circle, &mut self.members, (sat, most));
        let why = match limit {
            Some(msat) => format!("your limit is {} sat", thousands(msat / 1_000)),
            None => "that is unusually high".to_owned(),
        };
        self.remark = show::wrapped(&format!("{}; {why}.", price.describe(sat)));
    }

    /// Returns the "Nothing to move" message if the amount that balances the ring is negligible,
    /// and the operator has not chosen another.
    fn done(&self) -> Option<String> {
        let (out, back) = self.circle.ends(&self.read)?;
        let near = self.sat <= out.capacity_sat.min(back.capacity_sat) / 100 * TOLERANCE_PERCENT;
        let out = show::share(out);
        let back = show::share(back);
        let pending = if self.has_large_htlcs() { " Pending HTLCs may change that." } else { "" };
        (near && !self.has_explicit_amount).then(|| {
            show::wrapped(&format!(
                "Nothing to move: your local balances are {out} % and {back} %, and a payment \
                 would take a channel of the ring past 50 %.{pending}"
            ))
        })
    }

    /// Whether pending HTLCs leave the balance of one of our two channels in doubt.
    fn has_large_htlcs(&self) -> bool {
        let is_in_doubt =
            |own: &LocalChannel| own.htlcs_sat() > own.capacity_sat / 100 * TOLERANCE_PERCENT;
        self.circle
            .ends(&self.read)
            .is_some_and(|(out, back)| is_in_doubt(out) || is_in_doubt(back))
    }

    /// The balances that the payment is meant to leave, so that it is given up if a partner
    /// corrects the ring at the same time. An amount of the operator's choice has no limits.
    fn balance_limits(&self) -> BalanceLimits {
        let ends = self.circle.ends(&self.read).filter(|_| !self.has_explicit_amount);
        let Some((out, back)) = ends else { return BalanceLimits::default() };
        let bound = |channel: &LocalChannel, local_sat: u64| Bound {
            channels: vec![channel.id],
            local_sat,
            tolerance_sat: channel.capacity_sat / 100 * TOLERANCE_PERCENT,
        };

        let max_fee_sat = self.limits.fee_msat(self.sat).unwrap_or(0) / 1_000;
        let floor_sat = out.local_sat.saturating_sub(self.sat.saturating_add(max_fee_sat));
        let ceiling_sat = back.highest_local_sat().saturating_add(self.sat);
        BalanceLimits {
            floors: vec![bound(out, floor_sat)],
            ceilings: vec![bound(back, ceiling_sat)],
            capacities_sat: [out, back].map(|own| (own.id, own.capacity_sat)).into(),
        }
    }

    fn unready_members(&self) -> usize {
        self.members.iter().filter(|one| one.step.is_some()).count()
    }

    fn head(&self) -> String {
        let notes = show::notes(&self.read, &self.circle, &self.members);
        format!("{}\n{notes}{}", show::members(&self.members), self.remark)
    }

    /// The output of `debal ring check` if members must act first; `None` if all are ready.
    fn not_ready(&self, ring: &Ring) -> Option<Shown> {
        let count = match self.unready_members() {
            0 => return None,
            1 => "One member needs",
            _ => "Some members need",
        };
        let then = next(&format!("{count} to act first. Then run:"), "check", ring, None);
        let json = json!({"amount_sat": self.sat, "members": self.members, "ready": false});
        Some(Shown { code: 4, text: self.head() + &then, json })
    }

    /// Formats the cost of moving `sat`, and the command for it. If the operator has set no fee
    /// limit, the command uses the current fee rate as its limit.
    fn offer(&self, text: &str, ring: &Ring, sat: u64) -> Result<String, Failure> {
        let price = price(&self.read, &self.circle, sat)?;
        let mut command = next(text, "balance", ring, (sat != self.sat).then_some(sat));
        if !self.limits.has_fee_limit() {
            command = format!("{} --max-ppm {}\n", command.trim_end(), price.ppm);
        }
        Ok(format!("{}.\n{command}", price.describe(sat)))
    }

    /// The limits for a probe: no fee limit, because a probe never settles.
    fn probe_limits(&self) -> RingLimits {
        RingLimits { max_ppm: Some(u64::MAX), max_fee: None, ..self.limits }
    }

    /// If `found` is a liquidity failure, probes for a smaller amount that the ring can carry.
    /// Returns that amount in sat (0 if none), and instructions for the operator.
    async fn smaller(
        &mut self,
        node: &dyn Payer,
        found: &Found,
        ring: &Ring,
    ) -> Result<(u64, String), Failure> {
        if !matches!(found, Found::Balance(_)) {
            return Ok((0, next("Then:", "check", ring, None)));
        }
        let limits = self.probe_limits();
        let less = widest_within(node, (&mut self.read, &self.circle), self.sat, limits).await?;
        if less == 0 {
            return Ok((0, "The ring cannot carry a useful amount at the moment.\n".to_owned()));
        }
        self.check_fees(less);
        if self.unready_members() > 0 {
            return Ok((less, self.remark.clone() + &next("Then:", "check", ring, Some(less))));
        }
        let text = format!("The ring can carry {} sat now:", thousands(less));
        Ok((less, self.offer(&text, ring, less)?))
    }
}

/// Appends a suggested `debal ring` command to `text`, with this run's file, limits and node.
fn next(text: &str, command: &str, ring: &Ring, amount: Option<u64>) -> String {
    let amount = match amount.or(ring.amount) {
        Some(sat) => format!(" --amount {sat}"),
        None if ring.to_middle => " --to-middle".to_owned(),
        None => String::new(),
    };
    let mut words = file_and_node(ring, &Path::to_owned);
    if let Some(directory) = ring.state_dir.as_ref().filter(|_| command == "balance") {
        words += &format!(" --state-dir {}", shell_word(&directory.display().to_string()));
    }
    format!("{text}\n  debal ring {command} {words}{amount}{}\n", ring.limits.options())
}

fn file_and_node(ring: &Ring, locate: &dyn Fn(&Path) -> PathBuf) -> String {
    let file = locate(&ring.file).display().to_string();
    format!("{}{}", shell_word(&file), ring.access.quoted(locate))
}

pub(super) async fn check(
    node: &dyn Payer,
    (ring, listed): (&Ring, &RingFile),
    no_probe: bool,
) -> Result<Shown, Failure> {
    let mut seen = RingState::new(node, (ring, listed)).await?;
    let sat = seen.sat;
    if seen.unready_members() == 0 && seen.done().is_none() {
        seen.check_fees(sat);
    }
    if let Some(shown) = seen.not_ready(ring) {
        return Ok(shown);
    }
    let mut json = json!({"amount_sat": sat, "members": seen.members, "ready": true});
    if let Some(done) = seen.done() {
        return Ok(Shown { code: 0, text: seen.head() + &done, json });
    }
    let mut carried = "The members' balances were not probed (--no-probe).\n".to_owned();
    if !no_probe {
        let limits = seen.probe_limits();
        let found = probe_within(node, (&mut seen.read, &seen.circle), sat, limits).await?;
        // The probe may have learned newer policies than the graph had.
        seen.members = members(&seen.read, &seen.circle, sat);
        seen.check_fees(sat);
        if let Some(shown) = seen.not_ready(ring) {
            return Ok(shown);
        }
        json["members"] = json!(seen.members);
        if found != Found::Through {
            let text = seen.head() + &show::stopped(&seen.read, &seen.circle, &found, sat);
            let (less, then) = seen.smaller(node, &found, ring).await?;
            json["ready"] = json!(false);
            json["carries_sat"] = json!(less);
            return Ok(Shown { code: 4, text: text + &then, json });
        }
        carried =
            format!("A probe of {} sat succeeded: every channel can carry it.\n", thousands(sat));
    }
    let price = price(&seen.read, &seen.circle, sat)?;
    json["needs_ppm"] = json!(price.ppm);
    json["fee_msat"] = json!(price.fee_msat);
    Ok(Shown { code: 0, text: seen.head() + &carried + &seen.offer("Next:", ring, sat)?, json })
}

pub(super) async fn balance(
    node: &dyn Payer,
    (ring, listed): (&Ring, &RingFile),
    paying: Paying,
) -> Result<Shown, Failure> {
    let info = node.info().await.map_err(|error| around::node_failed(&error))?;
    let place = moves::place(&paying.state.unwrap_or_else(usual_state), &info.key);
    // Lock the journal before reading balances, so that two runs cannot correct the same imbalance.
    let journal = match paying.dry_run {
        true => None,
        false => Some(around::opened(node, &place, unix_s()).await?),
    };
    let mut seen = RingState::new(node, (ring, listed)).await?;
    let sat = seen.sat;
    let limits = seen.limits;
    if seen.unready_members() > 0 {
        let then = next("Nothing moved. Once that is done:", "check", ring, None);
        let json = json!({"moved_sat": 0, "members": seen.members});
        return Ok(Shown { code: 4, text: seen.head() + &then, json });
    }
    if let Some(mut text) = seen.done() {
        let has_open = journal.as_ref().is_some_and(|journal| !journal.open_payments().is_empty());
        if has_open && seen.has_large_htlcs() {
            let text = "an earlier payment is still pending; try again when it has failed back";
            return Err(Failure::failed("hangs", text));
        }
        text += &show::splices(&seen.read, &seen.circle);
        return Ok(Shown { code: 0, text, json: json!({"moved_sat": 0}) });
    }
    let Some(mut journal) = journal else {
        let price = price(&seen.read, &seen.circle, sat)?;
        limits.check_fee(&price, sat)?;
        let fee = debal_liquidity::fee_text(price.fee_msat);
        let text = format!("would move {} sat around the ring for {fee}\n", thousands(sat));
        let json = json!({"dry_run": true, "would_move_sat": sat, "fee_msat": price.fee_msat});
        return Ok(Shown { code: 0, text: seen.head() + &text, json });
    };
    let stop = if paying.handles_signals { Stop::on_signals() } else { Ok(paying.stop) };
    let stop = stop.map_err(|error| Failure::failed("failed", error.to_string()))?;
    let options = Options {
        stop: Some(stop.clone()),
        records_moves: true,
        limits: seen.balance_limits(),
        ..Options::default()
    };
    let around = (&mut seen.read, &seen.circle);
    let (found, fee_msat) =
        move_within(node, &mut journal, around, (sat, limits), &options).await?;
    if found == Found::Through {
        let mut shown = moved_text(&seen, fee_msat);
        if let Some((out, back)) = seen.circle.ends(&seen.read)
            && let Err(error) = moves::write(&place, &moves::paid((out.id, back.id), sat, fee_msat))
        {
            let place = place.display();
            shown.text += &format!("not recorded for `debal profit`: {place}: {error}\n");
        }
        return Ok(shown);
    }
    let text = show::stopped(&seen.read, &seen.circle, &found, sat) + "Nothing moved.\n";
    let (less, then) = tokio::select! {
        smaller = seen.smaller(node, &found, ring) => smaller?,
        () = stop.after(Duration::ZERO) => return Err(around::interrupted()),
    };
    Ok(Shown { code: 5, text: text + &then, json: json!({"moved_sat": 0, "carries_sat": less}) })
}

fn moved_text(seen: &RingState, fee_msat: u64) -> Shown {
    let sat = seen.sat;
    let mut text = format!(
        "moved {} sat on all {} channels of the ring for {}\n",
        thousands(sat),
        seen.circle.links.len(),
        debal_liquidity::fee_text(fee_msat)
    );
    if let Some((out, back)) = seen.circle.ends(&seen.read) {
        let part = |sat: u64, of: u64| sat.saturating_mul(100).checked_div(of).unwrap_or(0);
        text += &format!(
            "your local balances are {} % and {} %, previously {} % and {} %\n",
            part(out.local_sat.saturating_sub(sat), out.capacity_sat),
            part(back.local_sat.saturating_add(sat), back.capacity_sat),
            show::share(out),
            show::share(back),
        );
    }
    text += &show::notes(&seen.read, &seen.circle, &seen.members);
    Shown { code: 0, text, json: json!({"moved_sat": sat, "fee_msat": fee_msat}) }
}

/// Fee limits `(ppm, sat)` for a recurring `debal ring balance`. They cover the current fees for
/// any amount that it may choose, in each direction that costs at most [`UNUSUAL_PPM`].
fn recurring_limits(read: &IndexedSnapshot, circle: &Circle) -> Option<(u64, u64)> {
    let capacities = circle.links.iter().filter_map(|link| read.map.arc(link.arc?));
    let largest = capacities.map(|arc| arc.capacity_sat / 2).min()?;
    let (out, back) = circle.ends(read)?;
    let smallest = out.capacity_sat.min(back.capacity_sat) / 100 * TOLERANCE_PERCENT;
    let each = [circle.clone(), circle.reversed()].into_iter().filter_map(|circle| {
        let large = price(read, &circle, largest).ok().filter(|it| it.ppm <= UNUSUAL_PPM)?;
        let small = price(read, &circle, smallest).map_or(0, |price| price.ppm);
        // One extra ppm covers fee rounding at amounts between `smallest` and `largest`.
        Some((large.ppm.max(small) + 1, large.fee_msat.div_ceil(1_000)))
    });
    each.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)))
}

/// Formats `debal ring balance` for a crontab: with absolute paths, and with `%` escaped.
fn cron_command(
    read: &IndexedSnapshot,
    circle: &Circle,
    (ring, listed): (&Ring, &RingFile),
) -> String {
    let program = std::env::current_exe().ok().filter(|path| path.ends_with("debal"));
    let program = program.map_or_else(|| "debal".to_owned(), |path| path.display().to_string());
    let words = file_and_node(ring, &|path| match path.to_str() {
        Some("-") => "FILE".into(),
        _ => std::path::absolute(path).unwrap_or_else(|_| path.to_owned()),
    });
    let mut command = format!("{} ring balance {words}", shell_word(&program));
    if listed.amount_sat.is_some() {
        command += " --to-middle";
    }
    command += &ring.limits.options();
    if !ring.limits.or_file(listed).has_fee_limit() {
        command += &match recurring_limits(read, circle) {
            Some((ppm, sat)) => format!(" --max-ppm {ppm} --max-fee {sat}"),
            None => " --max-ppm YOUR_LIMIT".to_owned(),
        };
    }
    command.replace('%', "\\%")
}

pub(super) async fn kept(
    node: &dyn Payer,
    (ring, listed): (&Ring, &RingFile),
    name: Option<String>,
) -> Result<Shown, Failure> {
    let read = read_node(node).await?;
    let circle = Circle::new(&read, listed, true)?;
    let plan = keep::plan(&read, &circle, name);
    let cron = cron_command(&read, &circle, (ring, listed));
    let text = keep::group_text(&plan, &read.info.key.to_string(), &ring.file, &cron);
    Ok(Shown { code: 0, text, json: json!(plan) })
}
