//! Renders reports as one CSV table. Scripts depend on its columns, so none may be removed.

use super::{Provenance, Report};
use debal_text::csv::Field;

const HEADER: [&str; 13] = [
    "experiment",
    "graph",
    "state",
    "seeds",
    "method",
    "metric",
    "mean",
    "ci95",
    "seed",
    "value",
    "version",
    "command",
    "inputs",
];

fn text(text: &str) -> Field {
    Field::Text(text.to_owned())
}

/// An undefined value, such as a ratio to zero, is an empty cell.
fn number(value: f64) -> Field {
    Field::Number(if value.is_finite() { value.to_string() } else { String::new() })
}

/// Writes one line for each method, metric and seed. A metric that has no separate value for each
/// seed gets a single line with its mean.
pub(super) fn csv<'a>(reports: impl Iterator<Item = &'a Report>, origin: &Provenance) -> String {
    let origin = [text(&origin.version), text(&origin.command), text(&origin.digests())];
    let mut lines = Vec::new();

    for Report { experiment, graph, seeds, state, rows } in reports {
        for row in rows {
            for (name, metric) in &row.metrics {
                let summary = [
                    text(experiment),
                    text(graph),
                    text(state),
                    Field::Number(seeds.to_string()),
                    text(&row.method),
                    text(name),
                    number(metric.mean),
                    number(metric.ci95),
                ];

                let cells = |(seed, value): (u64, f64)| [text(&seed.to_string()), number(value)];
                let mut values: Vec<[Field; 2]> = row.values(metric).map(cells).collect();
                if values.is_empty() {
                    values.push([text(""), number(metric.mean)]);
                }
                lines.extend(values.iter().map(|value| [&summary[..], value, &origin].concat()));
            }
        }
    }
    debal_text::csv::write(&HEADER, lines.into_iter())
}
