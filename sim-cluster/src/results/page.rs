//! Renders reports as one HTML page with tables and plots, without scripts or external resources.

use super::plot::{inline, plots};
use super::{Provenance, Report, Section, escape};
use crate::error::ClusterError;
use std::fmt::Write;

const STYLE: &str = ":root{color-scheme:light dark}body{font:15px/1.5 system-ui,sans-serif;\
    max-width:62rem;margin:2rem auto;padding:0 1rem}\
    table{border-collapse:collapse;display:block;overflow-x:auto}\
    th,td{padding:.2rem .6rem;text-align:right;border-bottom:1px solid #8884}\
    td{white-space:nowrap}th:first-child,td:first-child{text-align:left}\
    svg{max-width:100%;height:auto}code{white-space:pre-wrap;overflow-wrap:anywhere}";

/// Renders the reports of one experiment with their plots, and the command that has produced them.
pub(super) fn page(sections: &[Section], origin: &Provenance) -> Result<String, ClusterError> {
    let mut page = String::from(
        "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\">",
    );
    let name = sections.first().map_or("", |section| section.report.experiment.as_str());
    let title = escape(&format!("DEBAL benchmark {name}"));
    append(&mut page, format_args!("<title>{title}</title><style>{STYLE}</style></head><body>"));
    append(
        &mut page,
        format_args!("<h1>{title}</h1><p><code>{}</code></p>", escape(&origin.text())),
    );

    for section in sections {
        let Report { graph, state, seeds, rows, .. } = &section.report;
        let heading = escape(&format!("{graph}; {state}; {seeds} seeds"));
        append(&mut page, format_args!("<h2>{heading}</h2><table><thead><tr><th>method</th>"));
        for column in &section.columns {
            append(&mut page, format_args!("<th>{}</th>", escape(column.heading)));
        }
        page.push_str("</tr></thead><tbody>");
        for row in rows {
            append(&mut page, format_args!("<tr><td>{}</td>", escape(&row.method)));
            for column in &section.columns {
                let cell = column.cell(row.figure(column.metric));
                append(&mut page, format_args!("<td>{}</td>", escape(&cell)));
            }
            page.push_str("</tr>");
        }
        page.push_str("</tbody></table>");
        for plot in plots(section, origin)? {
            append(&mut page, format_args!("<h3>{}</h3>{}", escape(plot.title), inline(&plot)));
        }
    }
    page.push_str("</body></html>\n");
    Ok(page)
}

/// Writing to a string cannot fail.
fn append(page: &mut String, text: std::fmt::Arguments<'_>) {
    let _ = page.write_fmt(text);
}
