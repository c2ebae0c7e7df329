//! The node as its fee rules see it: policies, forwards and failed forwards.
//!
//! The fee rules are also applied here: in `act` by themselves, in `suggest` as far as they were
//! approved. In `observe` no fee changes.

use super::Shared;
use super::fee_rates::FeeRates;
use crate::fees::{Approvals, Report};
use debal_fees::{NodeState, Options, Rules};
use debal_fees_cli::read_rule_file;
use debal_fees_history::{FeeHistory, ForwardRow, HistoryError};
use debal_fees_manager::{
    ChannelRun, FeeNode, Listener, Manager, ManagerError, Pace, RecentForwards,
};
use debal_keeper::keeper::SALES_DAYS;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// Rules that keep every fee as it is.
const NO_CHANGE_RULES: &str = "[default]\nstrategy = ignore\n";
const DAY_S: i64 = 86_400;
/// Older forwards have next to no weight in a forecast.
const FORECAST_S: i64 = 3 * DAY_S;

/// Rules as they were last read.
struct LoadedRules {
    rules: Arc<Rules>,
    digest: String,
}

/// Rules for a node that has none.
pub(super) fn no_rules() -> Result<Rules, String> {
    let mut none = |name: &str| Err(format!("no file {name}"));
    let kept = Rules::compile(NO_CHANGE_RULES, "the default rules", &mut none, Options::default());
    kept.map_err(|fault| fault.to_string())
}

/// An error with advice for the agent, which has none of the options of `debal fees`.
fn describe(error: &ManagerError) -> String {
    match error {
        ManagerError::History(HistoryError::OtherNode { owner, asking, .. }) => format!(
            "the data directory was used for the node {owner}, not for {asking}; connect to that \
             node, or create a new data directory with `debal init`"
        ),
        ManagerError::History(HistoryError::Create { path, source }) => {
            format!("cannot write {}: {source}", path.display())
        }
        other => other.to_string(),
    }
}

/// The fee rules of one node.
pub struct FeeRules<'a> {
    node: &'a dyn FeeNode,
    history: PathBuf,
    shared: &'a Shared,
    /// The file of the rules in the last pass.
    rules: Option<PathBuf>,
    known: Option<LoadedRules>,
    days: u32,
    approvals: Arc<Approvals>,
    fee_rates: &'a FeeRates,
    report: Report,
    /// The errors of this pass so far.
    faults: Vec<String>,
    /// What the rules have decided for each channel in this pass.
    runs: Vec<ChannelRun>,
    listener: Listener,
    forwards: Vec<ForwardRow>,
    forwards_read_s: i64,
    sales_sat: BTreeMap<u64, u64>,
    recent: RecentForwards,
}

impl<'a> FeeRules<'a> {
    pub fn new(node: &'a dyn FeeNode, listener: Listener, shared: &'a Shared) -> Self {
        Self {
            node,
            history: shared.context.store.directory.fee_history(),
            shared,
            rules: None,
            known: None,
            days: shared.config.keeping.terms.demand_days,
            approvals: Arc::clone(&shared.fee_approvals),
            fee_rates: &shared.fee_rates,
            report: Report::new(shared.context.feed.clone(), shared.fee_metrics.clone()),
            faults: Vec::new(),
            runs: Vec::new(),
            listener,
            forwards: Vec::new(),
            forwards_read_s: 0,
            sales_sat: BTreeMap::new(),
            recent: RecentForwards::default(),
        }
    }

    /// Forwards that came in since this was last called.
    pub fn forwards(&mut self) -> Vec<ForwardRow> {
        std::mem::take(&mut self.forwards)
    }

    /// See [`debal_keeper::StateSource::sales_sat`].
    pub fn sales_sat(&mut self) -> BTreeMap<u64, u64> {
        std::mem::take(&mut self.sales_sat)
    }

    /// The rules in force. A file that cannot be read leaves the last ones in force.
    fn read_rules(&mut self) -> Result<(Arc<Rules>, String), String> {
        let file = self.shared.rules();
        if file.is_none() && self.rules.is_some() {
            self.approvals.withdraw_all()?;
        }
        self.rules = file;
        let fresh = match &self.rules {
            Some(path) => read_rule_file(path).map(|file| (file.rules, file.digest)),
            None => no_rules().map(|rules| (rules, String::new())),
        };
        match fresh.inspect_err(|_| self.report.metrics.bad_rules()) {
            Ok((rules, digest)) => {
                self.known = Some(LoadedRules { rules: Arc::new(rules), digest })
            }
            Err(why) if self.known.is_none() => return Err(format!("fees.rules: {why}")),
            Err(why) => self.faults.push(format!("keeping the previous rules: {why}")),
        }
        let known = self.known.as_ref().ok_or("there are no fee rules")?;
        Ok((Arc::clone(&known.rules), known.digest.clone()))
    }

    /// One pass of the rules. Whatever goes wrong in it, rebalances are still judged.
    async fn apply(&mut self, manager: &mut Manager<'_>, rules: &Rules, digest: &str, now_s: i64) {
        let mut faults = std::mem::take(&mut self.faults);
        faults.extend(rules.passed_over().iter().map(ToString::to_string));
        if let Some(approved) = self.approvals.approved(digest, now_s.unsigned_abs()) {
            manager.only_approved(approved);
        }
        match manager.apply(rules, digest, false, now_s).await {
            Ok(applied) => {
                faults.extend(self.report.applied(manager, &applied, now_s));
                match self.approvals.after(&applied, digest, now_s.unsigned_abs()) {
                    Ok(news) => {
                        news.into_iter().for_each(|text| self.report.news("fee_suggested", text))
                    }
                    Err(why) => faults.push(why),
                }
                self.runs = applied.channels;
            }
            Err(error) => {
                self.report.metrics.pass_failed(matches!(error, ManagerError::Node(_)));
                faults.push(format!("no fees were updated: {}", describe(&error)));
            }
        }
        faults.extend(self.node.remarks());
        self.report.faults(faults);
        self.report.metrics.heard(&self.listener);
    }

    /// Applies the rules, then reads the node.
    pub async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
        let now_s = i64::try_from(now_s).unwrap_or(i64::MAX);
        let (rules, digest) = self.read_rules()?;
        let history = FeeHistory::open(&self.history).map_err(|error| describe(&error.into()))?;
        let mut manager = Manager::new(self.node, history, Pace::DAEMON);
        *manager.recent_forwards() = std::mem::take(&mut self.recent);
        let messages = self.listener.take(&mut manager, now_s, true);
        let messages = messages
            .unwrap_or_else(|error| vec![format!("failed forwards were not recorded: {error}")]);
        messages.iter().for_each(|line| tracing::debug!("{line}"));
        if self.rules.is_some() {
            self.apply(&mut manager, &rules, &digest, now_s).await;
        }
        let mut needs = rules.needs();
        let demand_s = i64::from(self.days) * DAY_S;
        needs.forwards_s = needs.forwards_s.max(demand_s);
        needs.failed_s = needs.failed_s.max(demand_s);
        let state = manager.snapshot(now_s, &needs).await.map_err(|error| describe(&error))?;
        self.recent = std::mem::take(manager.recent_forwards());
        let today = now_s / DAY_S;
        let earnings = manager.history().earnings(today - i64::from(SALES_DAYS), today + 1);
        self.sales_sat = (earnings.map_err(|error| describe(&error.into()))?.into_iter())
            .map(|earning| (earning.channel, earning.out_msat.unsigned_abs() / 1_000))
            .collect();
        self.fee_rates.update(&state, &std::mem::take(&mut self.runs));
        // The clock may have been set back since.
        let since_s =
            self.forwards_read_s.min(now_s).max(now_s.saturating_sub(demand_s.max(FORECAST_S)));
        self.forwards = manager.history().forwards_since(since_s).unwrap_or_default();
        self.forwards.retain(|forward| forward.timestamp_ns / 1_000_000_000 <= now_s);
        let ids = self.shared.approvals.book(|book| book.channel_ids().clone());
        for forward in &mut self.forwards {
            forward.channel_in = ids.current(forward.channel_in);
            forward.channel_out = ids.current(forward.channel_out);
        }
        self.forwards_read_s = now_s.saturating_sub(60);
        Ok((rules, state))
    }
}
