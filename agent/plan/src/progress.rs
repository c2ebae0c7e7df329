//! Enforces the time limit of a search, and reports its progress.

use std::io::Write;
use std::time::{Duration, Instant};

use crate::solver::plan::Progress;

pub const REPORT_INTERVAL_S: u64 = 2;

pub struct SearchMonitor<'a> {
    start: Instant,
    time_limit: Duration,
    /// The seconds that had elapsed at the last report.
    last_report_s: u64,
    /// `None` if progress is not reported.
    err: Option<&'a mut dyn Write>,
}

impl<'a> SearchMonitor<'a> {
    pub fn new(time_limit_s: u64, err: Option<&'a mut dyn Write>) -> Self {
        let time_limit = Duration::from_secs(time_limit_s);
        Self { start: Instant::now(), time_limit, last_report_s: 0, err }
    }

    /// Prints a report if one is due, and returns whether the search may continue.
    pub fn on_progress(&mut self, progress: &Progress) -> bool {
        let elapsed = self.elapsed();
        if let Some(err) = &mut self.err
            && elapsed.as_secs() >= self.last_report_s + REPORT_INTERVAL_S
        {
            self.last_report_s = elapsed.as_secs();
            let _ = writeln!(err, "searching for {} s: {}", self.last_report_s, describe(progress));
        }
        elapsed < self.time_limit
    }

    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }
}

/// Describes the best plan and the lower bound, in the units of the problem file.
fn describe(progress: &Progress) -> String {
    let &Progress { figure, bound, nodes, .. } = progress;
    let best = match (progress.objective, progress.gap_ppm()) {
        (Some(best), Some(gap)) => {
            let percent = format!("{}.{:04}", gap / 10_000, gap % 10_000);
            format!("{best} {figure} so far, lower bound {bound} (gap {percent} %)")
        }
        _ => format!("no plan yet, lower bound {bound} {figure}"),
    };
    format!("{best}, {nodes} branches")
}

#[cfg(test)]
mod tests {
    use crate::solver::document::parse_json;
    use crate::solver::plan::{read_problem, solve};

    use super::*;

    #[test]
    fn progress_is_reported_in_the_units_of_the_file() {
        let text = r#"{"network":{"nodes":[{"id":"A"},{"id":"B"},{"id":"C"}],"edges":[
            {"src":"A","dest":"B","variable_fee":0.25,"fixed_fee":1.5,"time_sec":7.5},
            {"src":"A","dest":"C","variable_fee":0.125,"fixed_fee":1.5,"time_sec":1},
            {"src":"C","dest":"B","variable_fee":0.125,"time_sec":1}]},
            "current":{"A":"10"},"target":{"A":"0","B":"10"},"mode":"cheapest-then-fastest"}"#;
        let problem = read_problem(&parse_json(text).unwrap(), None).unwrap();
        let mut lines = Vec::new();
        let plan = solve(&problem, &mut |progress| {
            lines.push(describe(progress));
            true
        });
        let plan = plan.unwrap();
        assert_eq!((plan.cost.to_string(), plan.time_sec.to_string()), ("4".into(), "2".into()));
        for line in &lines {
            assert!(!line.contains("fees so far") || line.starts_with("4 fees so far"), "{line}");
        }
        let seconds: Vec<_> = lines.iter().filter(|line| line.contains("seconds")).collect();
        assert!(!seconds.is_empty(), "{lines:?}");
        let first = seconds[0];
        let prefixes = ["2 seconds so far", "7.5 seconds so far"];
        assert!(prefixes.iter().any(|prefix| first.starts_with(prefix)), "{first}");
    }
}
