//! `sim-cluster report DIR`: renders an earlier run again from its `report.json`.

use super::options::ReportOptions;
use crate::error::ClusterError;
use crate::report;

/// Prints the table or the JSON, and writes `report.html` again.
///
/// # Errors
/// The directory has no readable report, or the page cannot be written.
pub fn report(options: &ReportOptions) -> Result<(), ClusterError> {
    let report = report::read(&options.directory)?;
    let html = report.write_page(&options.directory)?;
    if options.json {
        print!("{}", report.json()?);
    } else {
        println!("{}", report.table());
        println!("\n{}", html.display());
    }
    Ok(())
}
