//! Reads a user's file as text, within a size limit.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use flate2::read::MultiGzDecoder;

use crate::TextError;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reads a file as text. One whose name ends in `.gz` is decompressed first.
///
/// # Errors
/// The file is missing, unreadable or not text, or exceeds `max_bytes` before or after
/// decompression.
pub fn read(path: &Path, max_bytes: u64) -> Result<String, TextError> {
    let mut content = bytes(path, max_bytes)?;
    if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("gz")) {
        if !content.starts_with(&GZIP_MAGIC) {
            let problem = "its name ends in .gz, but it is not gzip data";
            return Err(TextError::whole(problem, "remove .gz from its name"));
        }
        content = gunzip(&content, max_bytes)?;
    }

    let text = decode_borrowed(&content)?;
    if text.as_bytes() != content {
        return Ok(text.into_owned());
    }

    // Most files need no conversion, and a copy would double the memory that a large one takes.
    drop(text);
    String::from_utf8(content).or_else(|error| decode(error.as_bytes()))
}

/// Reads a file of at most `max_bytes`.
///
/// # Errors
/// The file is missing, unreadable or too large.
pub fn bytes(path: &Path, max_bytes: u64) -> Result<Vec<u8>, TextError> {
    let unreadable = |error: io::Error| {
        let fix = "check the path and its permissions";
        let error = TextError::whole(format!("cannot be read ({error})"), fix);
        TextError { unreadable: true, ..error }
    };

    let file = File::open(path).map_err(unreadable)?;
    // Growing by doubling would need twice the file's size.
    let length = file.metadata().map_or(0, |metadata| metadata.len()).min(max_bytes);
    let mut bytes = Vec::with_capacity(usize::try_from(length.saturating_add(1)).unwrap_or(0));
    file.take(max_bytes.saturating_add(1)).read_to_end(&mut bytes).map_err(unreadable)?;

    if exceeds(&bytes, max_bytes) {
        let problem = format!("it is larger than {}", format_size(max_bytes));
        return Err(TextError::whole(problem, "use a smaller file"));
    }
    Ok(bytes)
}

fn exceeds(bytes: &[u8], max_bytes: u64) -> bool {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX) > max_bytes
}

fn format_size(bytes: u64) -> String {
    if bytes >= 1 << 20 { format!("{} MiB", bytes >> 20) } else { format!("{} KiB", bytes >> 10) }
}

/// Decodes UTF-8, or the encoding that a byte-order mark names. Every line then ends in `\n`.
///
/// # Errors
/// The bytes are invalid in that encoding. They are never replaced, because a rule that names an
/// alias would then silently match nothing.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    decode_borrowed(bytes).map(Cow::into_owned)
}

fn decode_borrowed(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (encoding, mark_length) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark_length..]);

    // UTF-16 without its mark is valid UTF-8, but full of zeros.
    let Some(text) = text.filter(|text| !text.contains('\0')) else {
        let fix = "save it as UTF-8, or a workbook as CSV; a gzip file's name must end in .gz";
        return Err(TextError::whole(format!("it is not {} text", encoding.name()), fix));
    };

    let text = if text.contains('\r') {
        Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n"))
    } else {
        text
    };

    // Concatenating files can leave a byte-order mark in the middle of the text, where it would
    // become an invisible part of its line's first word.
    if let Some(index) = text.lines().position(|line| line.starts_with(BYTE_ORDER_MARK)) {
        return Err(TextError::at(index + 1, "a second byte-order mark", "delete that character"));
    }
    Ok(text)
}

/// Refuses a text that was copied from a chat or a README together with its Markdown code fence.
///
/// # Errors
/// The first line that is not empty opens a fence.
pub fn check_no_code_fence(text: &str) -> Result<(), TextError> {
    match (1..).zip(text.lines()).find(|(_, line)| !line.trim().is_empty()) {
        Some((number, line)) if line.trim_start().starts_with("```") => {
            let problem = "the content is inside a Markdown code fence";
            Err(TextError::at(number, problem, "delete the lines that begin with ```"))
        }
        _ => Ok(()),
    }
}

/// Decompresses gzip data to at most `max_bytes`.
///
/// # Errors
/// The data is damaged, or too large.
pub fn gunzip(bytes: &[u8], max_bytes: u64) -> Result<Vec<u8>, TextError> {
    let damaged = |error: io::Error| {
        let problem = match error.kind() {
            io::ErrorKind::UnexpectedEof => "the gzip data is truncated".to_owned(),
            _ => format!("the gzip data is damaged ({error})"),
        };
        TextError::whole(problem, "copy the file again")
    };

    // The size is measured first, so that an oversized file takes no memory.
    let mut decoder = MultiGzDecoder::new(bytes).take(max_bytes.saturating_add(1));
    let length = io::copy(&mut decoder, &mut io::sink()).map_err(damaged)?;
    if length > max_bytes {
        let problem = format!("it decompresses to more than {}", format_size(max_bytes));
        return Err(TextError::whole(problem, "use a smaller file"));
    }

    let mut content = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    MultiGzDecoder::new(bytes).read_to_end(&mut content).map_err(damaged)?;
    Ok(content)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<String, String> {
        decode(bytes).map_err(|error| error.to_string())
    }

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut encoder, content).unwrap();
        encoder.finish().unwrap()
    }

    fn utf16(text: &str, mark: bool, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let marked = format!("{}{text}", if mark { "\u{feff}" } else { "" });
        marked.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn the_same_text_is_read_from_every_encoding_and_line_end() {
        let text = "[a]\nfee = 5 # \u{e9}\u{1f527}\n";
        for (name, bytes) in [
            ("plain", text.into()),
            ("marked", format!("\u{feff}{text}").into_bytes()),
            ("windows", text.replace('\n', "\r\n").into_bytes()),
            ("mac", text.replace('\n', "\r").into_bytes()),
            ("powershell", utf16(&text.replace('\n', "\r\n"), true, u16::to_le_bytes)),
            ("big end first", utf16(text, true, u16::to_be_bytes)),
        ] {
            assert_eq!(read(&bytes).as_deref(), Ok(text), "{name}");
        }
        assert_eq!(read(b"").as_deref(), Ok(""));
    }

    #[test]
    fn invalid_text_is_refused_with_its_cause() {
        for (bytes, words) in [
            (&b"a\nb\xe9\n"[..], "it is not UTF-8 text"),
            (b"PK\x03\x04\0", "a workbook as CSV"),
            (b"a\0b\0", "it is not UTF-8 text"),
            (b"\xff\xfea", "it is not UTF-16LE text"),
            (b"\xff\xfe\x00\xd8a\0", "it is not UTF-16LE text"),
            (b"a\n\xef\xbb\xbfb", "line 2: a second byte-order mark"),
            (b"a\r\xef\xbb\xbfb", "line 2: a second byte-order mark"),
            (b"\xef\xbb\xbf\xef\xbb\xbfa", "line 1: a second byte-order mark"),
            (b"\x1f\x8b\x08", "must end in .gz"),
        ] {
            let error = read(bytes).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_name_that_contradicts_the_content_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let read_as = |name: &str, content: &[u8]| {
            let path = directory.path().join(name);
            std::fs::write(&path, content).unwrap();
            super::read(&path, 1024).map_err(|error| error.to_string())
        };

        assert_eq!(read_as("a.csv.GZ", &gzip(b"a,b")).as_deref(), Ok("a,b"));
        assert!(read_as("a.csv", &gzip(b"a,b")).unwrap_err().contains("must end in .gz"));
        assert!(read_as("a.csv.gz", b"a,b").unwrap_err().contains("it is not gzip data"));
    }

    #[test]
    fn a_code_fence_is_refused_with_its_line() {
        assert_eq!(check_no_code_fence("\n```csv\na,b\n```\n").unwrap_err().line, Some(2));
        assert_eq!(check_no_code_fence("a,b\n"), Ok(()));
    }

    #[test]
    fn a_file_is_not_read_past_its_limit_compressed_or_not() {
        let path = std::env::temp_dir().join(format!("debal-text-{}", std::process::id()));
        std::fs::write(&path, vec![b'x'; 3000]).unwrap();
        let long = super::read(&path, 2048).unwrap_err().to_string();
        std::fs::remove_file(&path).unwrap();
        assert!(long.contains("larger than 2 KiB"), "{long}");
        let gone = super::read(&path, 2048).unwrap_err().to_string();
        assert!(gone.contains("cannot be read (No such file"), "{gone}");
        let packed = gzip(&[b'x'; 3000]);
        let long = gunzip(&packed, 2048).unwrap_err().to_string();
        assert!(long.contains("decompresses to more than 2 KiB"), "{long}");
        assert_eq!(gunzip(&packed, 4096).map(|text| text.len()), Ok(3000));
    }
}
