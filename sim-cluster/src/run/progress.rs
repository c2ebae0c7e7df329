//! Shows a run's progress on standard error: one live line on a terminal, and otherwise a plain
//! line every few seconds. Standard output is left for the results.

use super::page::Page;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::IsTerminal;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The state of a run at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    /// The name of the running arm.
    pub arm: String,
    /// The time since payments started.
    pub elapsed_ms: u64,
    /// The duration of the payments, or 0 if they do not end.
    pub total_ms: u64,
    /// The newest epoch with a leader.
    pub epoch: Option<u64>,
    /// The leader's alias.
    pub leader: Option<String>,
    /// The number of committed cycles.
    pub cycles: u64,
    /// The number of finished payments.
    pub payments: u64,
    /// The number of delivered payments.
    pub succeeded: u64,
    /// The mean Gini coefficient of the nodes' outbound ratios.
    pub imbalance: f64,
}

impl Snapshot {
    /// The progress line. `imbalance` is the text to show for the imbalance.
    pub(super) fn line(&self, imbalance: &str) -> String {
        let epoch = self.epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
        let leader: String = self.leader.as_deref().unwrap_or("-").chars().take(16).collect();
        let percent = match self.payments {
            0 => "-".to_owned(),
            all => format!("{:.1} %", crate::measure::ratio(self.succeeded, all) * 100.0),
        };
        let total =
            if self.total_ms == 0 { String::new() } else { format!("/{}", self.total_ms / 1_000) };
        format!(
            "{}  {:>3}{total} s  epoch {epoch} leader {leader}  cycles {}  payments {} ok \
             {percent}  imbalance {imbalance}",
            self.arm,
            self.elapsed_ms / 1_000,
            self.cycles,
            self.payments,
        )
    }
}

enum Mode {
    /// Plain lines, for output that is not a terminal. Holds the time at which the last line was
    /// printed.
    Lines(Mutex<Option<Instant>>),
    Terminal(ProgressBar),
}

/// Reports progress to standard error, and optionally to the live page.
pub struct Progress {
    mode: Mode,
    page: Option<Page>,
}

impl Progress {
    /// Reports to standard error.
    #[must_use]
    pub(crate) fn stderr() -> Self {
        if !std::io::stderr().is_terminal() {
            return Self { mode: Mode::Lines(Mutex::new(None)), page: None };
        }
        let bar = ProgressBar::new_spinner();
        if let Ok(style) = ProgressStyle::with_template("{spinner} {wide_msg}") {
            bar.set_style(style);
        }
        bar.enable_steady_tick(Duration::from_millis(120));
        Self { mode: Mode::Terminal(bar), page: None }
    }

    /// Also reports to the live page.
    #[must_use]
    pub(crate) fn with_page(self, page: Page) -> Self {
        Self { page: Some(page), ..self }
    }

    pub(crate) const fn page(&self) -> Option<&Page> {
        self.page.as_ref()
    }

    /// Reports that a new stage begins.
    pub(crate) fn stage(&self, text: &str) {
        if let Some(page) = &self.page {
            page.stage(text);
        }
        self.print(text);
    }

    /// Reports an event within a stage.
    pub(crate) fn notice(&self, text: &str) {
        match self.mode {
            Mode::Terminal(_) => self.print(debal_text::wrapped(text, 2).trim_end()),
            _ => self.print(text),
        }
    }

    /// Lets `print` write to the terminal without breaking the live line.
    pub(crate) fn suspend(&self, print: impl FnOnce()) {
        match &self.mode {
            Mode::Terminal(bar) => bar.suspend(print),
            _ => print(),
        }
    }

    fn print(&self, text: &str) {
        match &self.mode {
            Mode::Lines(_) => eprintln!("{text}"),
            Mode::Terminal(bar) => bar.println(text),
        }
    }

    pub(super) fn show_line(&self, line: String) {
        match &self.mode {
            Mode::Terminal(bar) => bar.set_message(line),
            Mode::Lines(last) => {
                let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
                if last.is_none_or(|shown| shown.elapsed() >= LINE_INTERVAL) {
                    *last = Some(Instant::now());
                    eprintln!("{line}");
                }
            }
        }
    }

    /// Clears the live line.
    pub fn finish(&self) {
        if let Mode::Terminal(bar) = &self.mode {
            bar.finish_and_clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_says_where_the_run_is() {
        let snapshot = Snapshot {
            arm: "rebalancing on".to_owned(),
            elapsed_ms: 12_345,
            total_ms: 75_000,
            epoch: Some(4),
            leader: Some("Copper".to_owned()),
            cycles: 7,
            payments: 100,
            succeeded: 81,
            imbalance: 0.25,
        };
        let line = snapshot.line("0.250");
        assert_eq!(
            line,
            "rebalancing on   12/75 s  epoch 4 leader Copper  cycles 7  payments 100 ok 81.0 %  \
             imbalance 0.250"
        );
        assert!(Snapshot::default().line("0").contains("payments 0 ok -"));
    }
}
