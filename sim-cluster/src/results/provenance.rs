//! The origin of a result: the program's version, its command line, and its input files.

use crate::error::ClusterError;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

/// What somebody needs to repeat an experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The version of DEBAL.
    pub version: String,
    /// The command line, quoted for a shell.
    pub command: String,
    pub(super) inputs: Vec<InputFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InputFile {
    pub(super) path: String,
    /// `None` for a pipe, which can be read only once, and for a missing file.
    pub(super) sha256: Option<String>,
}

fn sha256(path: &Path) -> io::Result<String> {
    let mut file = BufReader::new(std::fs::File::open(path)?);
    let mut hasher = Sha256::new();
    while let block @ [_, ..] = file.fill_buf()? {
        hasher.update(block);
        let length = block.len();
        file.consume(length);
    }
    Ok(hex::encode(hasher.finalize()))
}

impl Provenance {
    /// Describes this process, which reads the files `inputs`. A missing file is no error here,
    /// because the code that reads it reports that.
    ///
    /// # Errors
    /// A file exists, but cannot be read.
    pub fn of_this_process(inputs: &[PathBuf]) -> Result<Self, ClusterError> {
        let mut words = std::env::args_os();
        let program = PathBuf::from(words.next().unwrap_or_default());
        let words = program.file_name().map(ToOwned::to_owned).into_iter().chain(words);
        let quoted = words.map(|word| debal_text::shell_word(&word.to_string_lossy()).into_owned());

        let describe = |path: &PathBuf| {
            let digest = path.is_file().then(|| sha256(path)).transpose();
            let sha256 = digest.map_err(|error| ClusterError::io("read", path, &error))?;
            Ok(InputFile { path: path.display().to_string(), sha256 })
        };
        Ok(Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            command: quoted.collect::<Vec<_>>().join(" "),
            inputs: inputs.iter().map(describe).collect::<Result<_, ClusterError>>()?,
        })
    }

    /// Each input as `PATH=sha256:DIGEST`, separated by spaces.
    #[must_use]
    pub fn digests(&self) -> String {
        let entry = |InputFile { path, sha256 }: &InputFile| {
            let digest = sha256.as_deref().unwrap_or("unknown");
            format!("{}=sha256:{digest}", debal_text::shell_word(path))
        };
        self.inputs.iter().map(entry).collect::<Vec<_>>().join(" ")
    }

    /// The version, the command and the digests, on a line each.
    pub(super) fn text(&self) -> String {
        let text = format!("DEBAL {}\n{}\n{}", self.version, self.command, self.digests());
        let lines: Vec<_> = text.lines().map(debal_text::visible).collect();
        lines.join("\n")
    }

    /// Serialises `results`, which must be an object, with this record under `provenance`.
    pub fn attached_to<'a>(&'a self, results: &'a impl Serialize) -> impl Serialize + 'a {
        #[derive(Serialize)]
        struct WithProvenance<'a, T> {
            #[serde(flatten)]
            results: &'a T,
            provenance: &'a Provenance,
        }
        WithProvenance { results, provenance: self }
    }

    /// Prepares the place of an output file before a long run.
    ///
    /// # Errors
    /// `path` is one of the inputs or a directory, or its directory cannot be created.
    pub fn prepare_output(&self, option: &str, path: &Path) -> Result<(), ClusterError> {
        let refuse = |cause| ClusterError::Usage(format!("{option}: {} {cause}", path.display()));
        let resolved = |path: &Path| std::fs::canonicalize(path).ok();

        let output = resolved(path);
        let is_output = |input: &InputFile| resolved(input.path.as_ref()) == output;
        if output.is_some() && self.inputs.iter().any(is_output) {
            return Err(refuse("is an input of this run; name another file"));
        }
        if path.is_dir() {
            return Err(refuse("is a directory; name a file"));
        }

        let directory = path.parent().unwrap_or(Path::new(""));
        std::fs::create_dir_all(directory).map_err(|e| ClusterError::io("create", directory, &e))
    }
}
