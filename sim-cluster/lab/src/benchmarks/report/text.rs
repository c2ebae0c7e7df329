//! Renders reports as JSON and CSV. Scripts depend on their fields, so none may be removed.

use super::Report;
use crate::benchmarks::BenchError;
use debal_text::csv::Field;

/// `{"experiment","graph","seeds","state","rows":[{"method","metrics":{name:{"mean","ci95"}}}]}`.
pub fn json(report: &Report) -> Result<String, BenchError> {
    serde_json::to_string_pretty(report).map_err(|e| BenchError::Write(e.to_string()))
}

/// An array of reports, each in the format of [`json`].
pub fn json_array(reports: &[Report]) -> Result<String, BenchError> {
    serde_json::to_string_pretty(reports).map_err(|e| BenchError::Write(e.to_string()))
}

/// One line per method and metric, with a header.
pub fn csv(reports: &[Report]) -> String {
    let mut lines = Vec::new();
    for Report { experiment, graph, seeds, state, rows, .. } in reports {
        for row in rows {
            for (name, figure) in &row.metrics {
                let text = |text: &str| Field::Text(text.to_owned());
                let number = |number: &dyn ToString| Field::Number(number.to_string());
                lines.push(vec![
                    text(experiment),
                    text(graph),
                    text(state),
                    number(seeds),
                    text(&row.method),
                    text(name),
                    number(&figure.mean),
                    number(&figure.ci95),
                ]);
            }
        }
    }
    let header = ["experiment", "graph", "state", "seeds", "method", "metric", "mean", "ci95"];
    debal_text::csv::write(&header, lines.into_iter())
}
