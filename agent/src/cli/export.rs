//! Prints the rows of `--csv` and `--json` as they are read, so that none has to be kept.

use super::Failure;
use super::filter::Since;
use debal_text::Output;
use debal_text::csv::Writer;
use serde_json::Value;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::ops::ControlFlow;

/// Receives the values of one row, and returns whether more are wanted.
pub(super) type Sink<'a> = dyn FnMut(Vec<Value>) -> ControlFlow<()> + 'a;

enum Format<W: Write> {
    Csv(Box<Writer<W>>),
    Json { out: W, names: Vec<String>, is_first: bool },
}

impl<W: Write> Format<W> {
    fn begin(mut out: W, fields: &[&str], as_json: bool) -> io::Result<Self> {
        if !as_json {
            return Ok(Self::Csv(Box::new(Writer::new(out, fields)?)));
        }
        out.write_all(b"[")?;
        let names = fields.iter().map(|name| name.replace(' ', "_")).collect();
        Ok(Self::Json { out, names, is_first: true })
    }

    fn row(&mut self, values: Vec<Value>) -> io::Result<()> {
        match self {
            Self::Csv(writer) => writer.row(values.into_iter().map(super::csv::field)),
            Self::Json { out, names, is_first } => {
                let separator = if std::mem::take(is_first) { "" } else { "," };
                write!(out, "{separator}{}", names.iter().cloned().zip(values).collect::<Value>())
            }
        }
    }

    fn finish(self) -> io::Result<()> {
        match self {
            Self::Csv(writer) => writer.finish()?.flush(),
            Self::Json { mut out, .. } => out.write_all(b"]\n").and_then(|()| out.flush()),
        }
    }
}

/// Prints the rows that `read` passes to its sink. A full disk is a failure, because the export
/// would look complete; a closed pipe, as with `| head`, is none.
pub(super) fn print(
    since: &Since,
    fields: &[&str],
    read: impl FnOnce(&mut Sink<'_>) -> Result<(), Failure>,
) -> Result<Output, Failure> {
    let written = match Format::begin(BufWriter::new(io::stdout().lock()), fields, since.json) {
        Ok(mut format) => {
            let mut written = Ok(());
            read(&mut |values| {
                written = format.row(values);
                if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            written.and_then(|()| format.finish())
        }
        Err(error) => Err(error),
    };
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::failed(format!("the export is incomplete: {error}")))
        }
        _ => Ok(Output::text(String::new())),
    }
}
