//! The options that ask for result files, and the writing of those files.

use super::csv::csv;
use super::page::page;
use super::plot::plots;
use super::{Provenance, Section};
use crate::error::ClusterError;
use clap::Args;
use std::path::{Path, PathBuf};

#[expect(missing_docs, reason = "a doc comment would replace the command's help")]
#[derive(Clone, Debug, Default, Args)]
pub struct ResultFiles {
    /// Write the results as CSV, with a row for each seed, arm and measure
    #[arg(long, value_name = "FILE")]
    pub csv: Option<PathBuf>,
    /// Write plots with 95 % intervals as SVG files
    #[arg(long, value_name = "DIR")]
    pub svg: Option<PathBuf>,
    /// Write the main figures and the plots as one self-contained HTML page
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
}

fn save(path: &Path, text: &str) -> Result<(), ClusterError> {
    std::fs::write(path, text).map_err(|error| ClusterError::io("write", path, &error))
}

impl ResultFiles {
    /// Creates the directories, so that a wrong path fails before a long run.
    ///
    /// # Errors
    /// A directory cannot be created, or a file would replace an input.
    pub fn prepare(&self, origin: &Provenance) -> Result<(), ClusterError> {
        for (option, path) in [("--csv", &self.csv), ("--html", &self.html)] {
            path.iter().try_for_each(|path| origin.prepare_output(option, path))?;
        }
        self.svg.iter().try_for_each(|directory| {
            std::fs::create_dir_all(directory)
                .map_err(|error| ClusterError::io("create", directory, &error))
        })
    }

    /// Writes the requested files. Call [`Self::prepare`] first.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write(&self, sections: &[Section], origin: &Provenance) -> Result<(), ClusterError> {
        if let Some(path) = &self.csv {
            save(path, &csv(sections.iter().map(|section| &section.report), origin))?;
        }
        if let Some(directory) = &self.svg {
            for section in sections {
                for plot in plots(section, origin)? {
                    save(&directory.join(format!("{}.svg", plot.name)), &plot.svg)?;
                }
            }
        }
        if let Some(path) = &self.html {
            save(path, &page(sections, origin)?)?;
        }
        Ok(())
    }
}
