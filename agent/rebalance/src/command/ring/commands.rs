//! The commands `debal ring check`, `balance` and `keep`.
//!
//! Every command that is printed as a next step carries the amount and the limits it needs.

use super::around::{
    self, RingOutcome, RingPayment, pay_around, price, probe, probe_largest_amount,
};
use super::circle::Circle;
use super::cli::{CommandOutput, EXIT_NOT_READY, EXIT_NOTHING_MOVED, Ring};
use super::file::RingFile;
use super::limits::{RingLimits, UNUSUAL_PPM};
use super::step::{Member, Step, lower_fees, members, timelock};
use super::{keep, show};
use crate::command::Safeguards;
use crate::engine::Payer;
use crate::engine::limits::{BalanceLimits, Bound};
use crate::engine::moves;
use crate::engine::node::LocalChannel;
use crate::manager::survey::percent;
use crate::search::RunNode;
use crate::search::options::Options;
use crate::search::run::{self, unix_s};
use crate::search::targets::IndexedSnapshot;
use debal_liquidity::thousands;
use debal_text::Failure;
use debal_text::shell_word;
use debal_types::ChannelId;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Amounts up to this percentage of our smaller ring channel's capacity are not worth moving.
const TOLERANCE_PERCENT: u64 = 1;

/// The error kind that is reported if a payment's fee exceeds the agent's remaining budget.
pub const OVER_BUDGET: &str = "budget";

/// Reads the node's current channels and graph.
pub(super) async fn read_node(node: &dyn Payer) -> Result<IndexedSnapshot, Failure> {
    let info = node.info().await.map_err(|error| around::node_failed(&error))?;
    Ok(run::read(RunNode::new(node), info, Default::default(), &Options::default(), unix_s())
        .await?)
}

/// A ring, and the actions that its members must take before it can carry an amount.
struct RingState {
    snapshot: IndexedSnapshot,
    circle: Circle,
    sat: u64,
    /// Whether the operator chose the amount.
    has_explicit_amount: bool,
    limits: RingLimits,
    members: Vec<Member>,
    /// A message about a problem of the whole ring, such as its total fee.
    remark: String,
}

impl RingState {
    async fn new(node: &dyn Payer, (ring, listed): (&Ring, &RingFile)) -> Result<Self, Failure> {
        let snapshot = read_node(node).await?;
        let amount = ring.amount.or(listed.amount_sat.filter(|_| !ring.to_middle));
        let has_explicit_amount = amount.is_some();
        let circle = Circle::new(&snapshot, listed, has_explicit_amount)?;
        let sat = amount.unwrap_or(circle.middle_sat).min(ring.max_amount_sat.unwrap_or(u64::MAX));
        let limits = ring.limits.or_file(listed);

        let mut members = members(&snapshot, &circle, sat);
        let excess_timelock = timelock(&snapshot, &circle, limits.cltv());
        if let Some(member) = excess_timelock.as_ref().and_then(|(at, _)| members.get_mut(*at)) {
            let text = "lower the CLTV delta".to_owned();
            member.step.get_or_insert(Step { code: "timelock", text });
        }
        let remark = excess_timelock.map(|(_, text)| show::wrapped(&text)).unwrap_or_default();
        Ok(Self { snapshot, circle, sat, has_explicit_amount, limits, members, remark })
    }

    /// Asks members to lower their fees if moving `sat` would exceed the fee limit.
    fn check_fees(&mut self, sat: u64) {
        let limit = self.limits.fee_msat(sat);
        let max_fee_msat = limit.unwrap_or(sat.saturating_mul(UNUSUAL_PPM) / 1_000);
        let price = price(&self.snapshot, &self.circle, sat).ok();
        let Some(price) = price.filter(|price| price.fee_msat > max_fee_msat) else { return };

        lower_fees(&self.snapshot, &self.circle, &mut self.members, sat, max_fee_msat);
        let why = match limit {
            Some(msat) => format!("your limit is {} sat", thousands(msat / 1_000)),
            None => "that is unusually high".to_owned(),
        };
        self.remark = show::wrapped(&format!("{}; {why}.", price.describe(sat)));
    }

    /// Returns the "Nothing to move" message if the amount that balances the ring is negligible,
    /// and the operator has not chosen another.
    fn nothing_to_move(&self) -> Option<String> {
        let (out, back) = self.circle.ends(&self.snapshot)?;
        let is_negligible =
            self.sat <= out.capacity_sat.min(back.capacity_sat) / 100 * TOLERANCE_PERCENT;
        let out = show::share(out);
        let back = show::share(back);
        let pending = if self.has_large_htlcs() { " Pending HTLCs may change that." } else { "" };
        (is_negligible && !self.has_explicit_amount).then(|| {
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
            .ends(&self.snapshot)
            .is_some_and(|(out, back)| is_in_doubt(out) || is_in_doubt(back))
    }

    /// Limits our two channels to the balances that they should have after the payment. If a
    /// partner rebalances the ring at the same time, our payment would cross these limits, and is
    /// given up. There are no limits if the operator chose the amount.
    fn balance_limits(&self) -> BalanceLimits {
        let ends = self.circle.ends(&self.snapshot).filter(|_| !self.has_explicit_amount);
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

    /// Fails if the agent's settings exclude one of our two channels, or the fee exceeds its
    /// budget. Also caps the fee limit at the budget, because a retry may meet higher fees than the
    /// graph shows.
    fn apply_safeguards(&mut self, safeguards: &Safeguards) -> Result<(), Failure> {
        if let Some((out, back)) = self.circle.ends(&self.snapshot) {
            let options = safeguards.restrict(Options::default());
            let settings = |channel| self.snapshot.settings(channel, &options);
            let height = self.snapshot.info.height;
            let excluded = |channel: &LocalChannel, why| {
                let id = ChannelId(channel.id);
                let text =
                    format!("nothing was sent, because the agent's settings exclude {id}: {why}");
                Failure::invalid(text).with_kind("excluded")
            };
            settings(out).check_source(out.id, height).map_err(|why| excluded(out, why))?;
            settings(back).check_target(back.id, height).map_err(|why| excluded(back, why))?;
        }

        let Some(budget_sat) = safeguards.budget_msat.map(|msat| msat / 1_000) else {
            return Ok(());
        };
        let price = price(&self.snapshot, &self.circle, self.sat)?;
        self.limits.check_fee(&price, self.sat)?;
        if price.fee_msat > budget_sat.saturating_mul(1_000) {
            let cost = price.describe(self.sat);
            let text = format!("{cost}; nothing was sent, because the agent's budget lacks that");
            return Err(Failure::failed(text).with_kind(OVER_BUDGET));
        }
        if self.limits.has_fee_limit() {
            self.limits.max_fee = self.limits.max_fee.into_iter().chain([budget_sat]).min();
        }
        Ok(())
    }

    fn unready_members(&self) -> usize {
        self.members.iter().filter(|member| member.step.is_some()).count()
    }

    fn members_text(&self) -> String {
        let notes = show::notes(&self.snapshot, &self.circle, &self.members);
        format!("{}\n{notes}{}", show::members(&self.members), self.remark)
    }

    /// The output of `debal ring check` if members must act first; `None` if all are ready.
    fn not_ready(&self, ring: &Ring) -> Option<CommandOutput> {
        let count = match self.unready_members() {
            0 => return None,
            1 => "One member needs",
            _ => "Some members need",
        };
        let next_step =
            with_command(&format!("{count} to act first. Then run:"), "check", ring, None);
        let json = json!({"amount_sat": self.sat, "members": self.members, "ready": false});
        Some(CommandOutput { code: EXIT_NOT_READY, text: self.members_text() + &next_step, json })
    }

    /// Formats the cost of moving `sat`, and the command for it. If the operator has set no fee
    /// limit, the command uses the current fee rate as its limit.
    fn price_and_command(&self, text: &str, ring: &Ring, sat: u64) -> Result<String, Failure> {
        let price = price(&self.snapshot, &self.circle, sat)?;
        let mut command = with_command(text, "balance", ring, (sat != self.sat).then_some(sat));
        if !self.limits.has_fee_limit() {
            command = format!("{} --max-ppm {}\n", command.trim_end(), price.ppm);
        }
        Ok(format!("{}.\n{command}", price.describe(sat)))
    }

    /// The limits for a probe: no fee limit, because a probe never settles.
    fn probe_limits(&self) -> RingLimits {
        RingLimits { max_ppm: Some(u64::MAX), max_fee: None, ..self.limits }
    }

    /// If `outcome` is a liquidity failure, probes for a smaller amount that the ring can carry.
    /// Returns that amount in sat (0 if none), and instructions for the operator.
    async fn suggest_smaller_amount(
        &mut self,
        node: &dyn Payer,
        outcome: &RingOutcome,
        ring: &Ring,
    ) -> Result<(u64, String), Failure> {
        if !matches!(outcome, RingOutcome::NoLiquidity(_)) {
            return Ok((0, with_command("Then:", "check", ring, None)));
        }
        let limits = self.probe_limits();
        let smaller_sat =
            probe_largest_amount(node, (&mut self.snapshot, &self.circle), self.sat, limits)
                .await?;
        if smaller_sat == 0 {
            return Ok((0, "The ring cannot carry a useful amount at the moment.\n".to_owned()));
        }

        self.check_fees(smaller_sat);
        if self.unready_members() > 0 {
            return Ok((
                smaller_sat,
                self.remark.clone() + &with_command("Then:", "check", ring, Some(smaller_sat)),
            ));
        }
        let text = format!("The ring can carry {} sat now:", thousands(smaller_sat));
        Ok((smaller_sat, self.price_and_command(&text, ring, smaller_sat)?))
    }
}

/// Appends a suggested `debal ring` command to `text`, with this run's file, limits and node.
fn with_command(text: &str, command: &str, ring: &Ring, amount: Option<u64>) -> String {
    let amount = match amount.or(ring.amount) {
        Some(sat) => format!(" --amount {sat}"),
        None if ring.to_middle => " --to-middle".to_owned(),
        None => String::new(),
    };
    let mut words = shell_word(&ring.file.display().to_string()).into_owned() + &ring.node_words;
    if let Some(directory) = ring.state_dir.as_ref().filter(|_| command == "balance") {
        words += &format!(" --state-dir {}", shell_word(&directory.display().to_string()));
    }
    format!("{text}\n  debal ring {command} {words}{amount}{}\n", ring.limits.options())
}

/// The shell words for the ring's file and the node's options, with each path mapped by `locate`.
fn file_and_node(ring: &Ring, locate: &dyn Fn(&Path) -> PathBuf) -> String {
    let file = locate(&ring.file).display().to_string();
    format!("{}{}", shell_word(&file), ring.access.quoted(locate))
}

/// `debal ring check`: lists each member's next step, and probes the ring if all are ready.
pub(super) async fn check(
    node: &dyn Payer,
    (ring, listed): (&Ring, &RingFile),
    no_probe: bool,
) -> Result<CommandOutput, Failure> {
    let mut state = RingState::new(node, (ring, listed)).await?;
    let sat = state.sat;
    if state.unready_members() == 0 && state.nothing_to_move().is_none() {
        state.check_fees(sat);
    }
    if let Some(shown) = state.not_ready(ring) {
        return Ok(shown);
    }

    let mut json = json!({"amount_sat": sat, "members": state.members, "ready": true});
    if let Some(message) = state.nothing_to_move() {
        return Ok(CommandOutput { code: 0, text: state.members_text() + &message, json });
    }

    let mut probe_text = "The members' balances were not probed (--no-probe).\n".to_owned();
    if !no_probe {
        let limits = state.probe_limits();
        let outcome = probe(node, (&mut state.snapshot, &state.circle), sat, limits).await?;
        // The probe may have learned newer policies than the graph had.
        state.members = members(&state.snapshot, &state.circle, sat);
        state.check_fees(sat);
        if let Some(shown) = state.not_ready(ring) {
            return Ok(shown);
        }

        json["members"] = json!(state.members);
        if outcome != RingOutcome::Completed {
            let text = state.members_text()
                + &show::describe_failure(&state.snapshot, &state.circle, &outcome, sat);
            let (smaller_sat, next_step) =
                state.suggest_smaller_amount(node, &outcome, ring).await?;
            json["ready"] = json!(false);
            json["carries_sat"] = json!(smaller_sat);
            return Ok(CommandOutput { code: EXIT_NOT_READY, text: text + &next_step, json });
        }
        probe_text =
            format!("A probe of {} sat succeeded: every channel can carry it.\n", thousands(sat));
    }

    let price = price(&state.snapshot, &state.circle, sat)?;
    json["needs_ppm"] = json!(price.ppm);
    json["fee_msat"] = json!(price.fee_msat);
    Ok(CommandOutput {
        code: 0,
        text: state.members_text() + &probe_text + &state.price_and_command("Next:", ring, sat)?,
        json,
    })
}

/// `debal ring balance`: sends one payment around the ring.
pub(super) async fn balance(
    node: &dyn Payer,
    (ring, listed): (&Ring, &RingFile),
    safeguards: &Safeguards,
    is_dry_run: bool,
) -> Result<CommandOutput, Failure> {
    let stop = &safeguards.stop;
    let info = node.info().await.map_err(|error| around::node_failed(&error))?;
    let directory = moves::node_directory(&safeguards.state, &info.key);
    // Lock the journal before reading balances, so that two runs cannot correct the same imbalance.
    let journal = match is_dry_run {
        true => None,
        false => Some(around::open_journal(node, &directory, unix_s()).await?),
    };

    let mut state = tokio::select! {
        biased;
        () = stop.after(Duration::ZERO) => return Err(around::interrupted()),
        state = RingState::new(node, (ring, listed)) => state?,
    };
    let sat = state.sat;
    if state.unready_members() > 0 {
        let next_step = with_command("Nothing moved. Once that is done:", "check", ring, None);
        let json = json!({"moved_sat": 0, "members": state.members});
        let text = state.members_text() + &next_step;
        return Ok(CommandOutput { code: EXIT_NOT_READY, text, json });
    }
    if let Some(mut text) = state.nothing_to_move() {
        let has_open = journal.as_ref().is_some_and(|journal| !journal.open_payments().is_empty());
        if has_open && state.has_large_htlcs() {
            let text = "an earlier payment is still pending; try again when it has failed back";
            return Err(Failure::failed(text).with_kind("hangs"));
        }
        text += &show::splices(&state.snapshot, &state.circle);
        return Ok(CommandOutput { code: 0, text, json: json!({"moved_sat": 0}) });
    }

    state.apply_safeguards(safeguards)?;
    let Some(mut journal) = journal else { return dry_run(&state) };

    let limits = state.limits;
    let options =
        safeguards.restrict(Options { limits: state.balance_limits(), ..Options::default() });
    let around = (&mut state.snapshot, &state.circle);
    let RingPayment { outcome, fee_msat, hash } =
        pay_around(node, &mut journal, around, (sat, limits), &options).await?;
    if outcome == RingOutcome::Completed {
        let mut shown = success_output(&state, fee_msat);
        if let Some((out, back)) = state.circle.ends(&state.snapshot)
            && let paid = moves::paid((out.id, back.id), sat, fee_msat)
            && let Err(error) = moves::write(&directory, &moves::Move { hash: Some(hash), ..paid })
        {
            let directory = directory.display();
            shown.text += &format!("not recorded for `debal profit`: {directory}: {error}\n");
        }
        return Ok(shown);
    }

    let text =
        show::describe_failure(&state.snapshot, &state.circle, &outcome, sat) + "Nothing moved.\n";
    let (smaller_sat, next_step) = tokio::select! {
        result = state.suggest_smaller_amount(node, &outcome, ring) => result?,
        () = stop.after(Duration::ZERO) => return Err(around::interrupted()),
    };
    Ok(CommandOutput {
        code: EXIT_NOTHING_MOVED,
        text: text + &next_step,
        json: json!({"moved_sat": 0, "carries_sat": smaller_sat}),
    })
}

fn dry_run(state: &RingState) -> Result<CommandOutput, Failure> {
    let sat = state.sat;
    let price = price(&state.snapshot, &state.circle, sat)?;
    state.limits.check_fee(&price, sat)?;

    let fee = debal_liquidity::fee_text(price.fee_msat);
    let text = format!("would move {} sat around the ring for {fee}\n", thousands(sat));
    let json = json!({"dry_run": true, "would_move_sat": sat, "fee_msat": price.fee_msat});
    Ok(CommandOutput { code: 0, text: state.members_text() + &text, json })
}

fn success_output(state: &RingState, fee_msat: u64) -> CommandOutput {
    let sat = state.sat;
    let mut text = format!(
        "moved {} sat on all {} channels of the ring for {}\n",
        thousands(sat),
        state.circle.links.len(),
        debal_liquidity::fee_text(fee_msat)
    );
    if let Some((out, back)) = state.circle.ends(&state.snapshot) {
        text += &format!(
            "your local balances are {} % and {} %, previously {} % and {} %\n",
            percent(out.local_sat.saturating_sub(sat), out.capacity_sat),
            percent(back.local_sat.saturating_add(sat), back.capacity_sat),
            show::share(out),
            show::share(back),
        );
    }
    text += &show::notes(&state.snapshot, &state.circle, &state.members);
    CommandOutput { code: 0, text, json: json!({"moved_sat": sat, "fee_msat": fee_msat}) }
}

/// Fee limits `(ppm, sat)` for a recurring `debal ring balance`. They cover the current fees for
/// any amount that it may choose, in each direction that costs at most [`UNUSUAL_PPM`].
fn recurring_limits(snapshot: &IndexedSnapshot, circle: &Circle) -> Option<(u64, u64)> {
    let capacities = circle.links.iter().filter_map(|link| snapshot.graph.arc(link.arc?));
    let largest = capacities.map(|arc| arc.capacity_sat / 2).min()?;
    let (out, back) = circle.ends(snapshot)?;
    let smallest = out.capacity_sat.min(back.capacity_sat) / 100 * TOLERANCE_PERCENT;

    let limits_by_direction =
        [circle.clone(), circle.reversed()].into_iter().filter_map(|circle| {
            let large =
                price(snapshot, &circle, largest).ok().filter(|price| price.ppm <= UNUSUAL_PPM)?;
            let small = price(snapshot, &circle, smallest).map_or(0, |price| price.ppm);
            // One extra ppm covers fee rounding at amounts between `smallest` and `largest`.
            Some((large.ppm.max(small) + 1, large.fee_msat.div_ceil(1_000)))
        });
    limits_by_direction.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)))
}

/// Formats `debal ring balance` for a crontab: with absolute paths, and with `%` escaped.
fn cron_command(
    snapshot: &IndexedSnapshot,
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
        command += &match recurring_limits(snapshot, circle) {
            Some((ppm, sat)) => format!(" --max-ppm {ppm} --max-fee {sat}"),
            None => " --max-ppm YOUR_LIMIT".to_owned(),
        };
    }
    command.replace('%', "\\%")
}

/// `debal ring keep` without `--write`: explains how to keep the ring balanced.
pub(super) async fn keep_instructions(
    node: &dyn Payer,
    (ring, listed): (&Ring, &RingFile),
    name: Option<String>,
) -> Result<CommandOutput, Failure> {
    let snapshot = read_node(node).await?;
    let keeps_listed_order = true;
    let circle = Circle::new(&snapshot, listed, keeps_listed_order)?;
    let plan = keep::plan(&snapshot, &circle, name);
    let cron = cron_command(&snapshot, &circle, (ring, listed));
    let text = keep::group_text(&plan, &snapshot.info.key.to_string(), &ring.file, &cron);
    Ok(CommandOutput { code: 0, text, json: json!(plan) })
}
