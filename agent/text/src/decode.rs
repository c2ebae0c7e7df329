//! From bytes to text: gzip, byte-order marks, UTF-16, line ends, code fences.
//!
//! It must never drop or replace a letter: bytes that are no text refuse the file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;

use crate::TextError;

/// What files start with that are no text, and what to do with them.
const OTHER_FILES: &[(&[u8], &str, &str)] = &[
    (
        b"PK\x03\x04",
        "a spreadsheet workbook or a zip archive",
        "save the sheet as CSV, or unpack it",
    ),
    (b"\xd0\xcf\x11\xe0", "an old Office document", "save the sheet as CSV"),
    (b"%PDF", "a PDF", "use the original text file"),
    (b"SQLite format 3", "an SQLite database", "export the data as text"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd", "decompress it, or compress it with gzip"),
    (b"\xfd7zXZ", "compressed with xz", "decompress it, or compress it with gzip"),
    (b"BZh", "compressed with bzip2", "decompress it, or compress it with gzip"),
];

/// The text of a file of at most `max_bytes`, before and after unpacking.
///
/// # Errors
/// A file that is missing, unreadable, longer, or no text.
pub fn read(path: &Path, max_bytes: u64) -> Result<String, TextError> {
    decode(bytes(path, max_bytes)?, max_bytes)
}

/// The bytes of a file of at most `max_bytes`.
///
/// # Errors
/// A file that is missing, unreadable or longer.
pub fn bytes(path: &Path, max_bytes: u64) -> Result<Vec<u8>, TextError> {
    let failed = |error: io::Error| {
        let fix = "check the path and its permissions";
        let error = TextError::whole(format!("cannot be read ({error})"), fix);
        TextError { unreadable: true, ..error }
    };
    let file = File::open(path).map_err(failed)?;
    // Growing by doubling would need twice the file's size.
    let length = file.metadata().map_or(0, |metadata| metadata.len()).min(max_bytes);
    let mut bytes = Vec::with_capacity(usize::try_from(length.saturating_add(1)).unwrap_or(0));
    file.take(max_bytes.saturating_add(1)).read_to_end(&mut bytes).map_err(failed)?;
    if exceeds(&bytes, max_bytes) {
        let problem = format!("it is larger than {}", size(max_bytes));
        return Err(TextError::whole(problem, "use a smaller file"));
    }
    Ok(bytes)
}

fn exceeds(bytes: &[u8], max_bytes: u64) -> bool {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX) > max_bytes
}

fn size(bytes: u64) -> String {
    if bytes >= 1 << 20 { format!("{} MiB", bytes >> 20) } else { format!("{} KiB", bytes >> 10) }
}

/// The text in some bytes: unpacked if they are gzip (of at most `max_bytes` then), by its
/// byte-order mark or as UTF-8, with line feeds at its line ends, without a code fence around it.
///
/// # Errors
/// Damaged gzip, another kind of file, bytes that are no text.
pub fn decode(bytes: Vec<u8>, max_bytes: u64) -> Result<String, TextError> {
    let bytes = if bytes.starts_with(&[0x1f, 0x8b]) { unpack(&bytes, max_bytes)? } else { bytes };
    if let Some((_, what, fix)) = OTHER_FILES.iter().find(|(start, ..)| bytes.starts_with(start)) {
        return Err(TextError::whole(format!("this is {what}, not text"), *fix));
    }
    let text = match bytes.as_slice() {
        [0xef, 0xbb, 0xbf, ..] => utf8(bytes)?,
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err(TextError::whole("this is UTF-32", "save it as UTF-8"));
        }
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        // Without a mark, a letter with a zero beside it tells.
        [1..=255, 0, 1..=255, 0, ..] => utf16(&bytes, u16::from_le_bytes)?,
        [0, 1..=255, 0, 1..=255, ..] => utf16(&bytes, u16::from_be_bytes)?,
        _ => utf8(bytes)?,
    };
    let text = line_feeds(text)?;
    if let Some(at) = text.find('\0') {
        let fix = "the file is damaged or not text: copy or save it again";
        return Err(TextError::at(line_of(text.as_bytes(), at), "unexpected zero byte", fix));
    }
    Ok(without_fence(without_marks(text)))
}

fn unpack(bytes: &[u8], max_bytes: u64) -> Result<Vec<u8>, TextError> {
    let damaged = |error: io::Error| {
        let problem = match error.kind() {
            io::ErrorKind::UnexpectedEof => "the gzip data is truncated".to_owned(),
            _ => format!("the gzip data is damaged ({error})"),
        };
        TextError::whole(problem, "copy the file again")
    };

    // The size is measured first, so that an oversized file takes no memory.
    let mut unpacked = MultiGzDecoder::new(bytes).take(max_bytes.saturating_add(1));
    let length = io::copy(&mut unpacked, &mut io::sink()).map_err(damaged)?;
    if length > max_bytes {
        let problem = format!("it decompresses to more than {}", size(max_bytes));
        return Err(TextError::whole(problem, "use a smaller file"));
    }

    let mut content = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    MultiGzDecoder::new(bytes).read_to_end(&mut content).map_err(damaged)?;
    Ok(content)
}

fn utf8(bytes: Vec<u8>) -> Result<String, TextError> {
    String::from_utf8(bytes).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        let bytes = error.as_bytes();
        let byte = bytes.get(at).copied().unwrap_or_default();
        let problem =
            format!("the byte 0x{byte:02x} is not UTF-8; the file may use a legacy code page");
        TextError::at(line_of(bytes, at), problem, "save the file as UTF-8")
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    let cut = || {
        TextError::whole("this is UTF-16 with an incomplete character at its end", "copy it again")
    };
    let (pairs, rest) = bytes.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(cut());
    }
    let mut text = String::with_capacity(pairs.len());
    for letter in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(letter.map_err(|_| {
            let line = line_of(text.as_bytes(), text.len());
            TextError::at(
                line,
                "this is UTF-16 with an incomplete character in it",
                "save it as UTF-8",
            )
        })?);
    }
    Ok(text)
}

/// The line of a byte, from 1.
fn line_of(bytes: &[u8], at: usize) -> usize {
    bytes.iter().take(at).filter(|byte| **byte == b'\n').count() + 1
}

/// Works in place, because a copy of the largest graph file would double the memory.
fn line_feeds(text: String) -> Result<String, TextError> {
    if !text.contains('\r') {
        return Ok(text);
    }

    let mut bytes = text.into_bytes();
    let mut follows_return = false;
    bytes.retain_mut(|byte| {
        let is_redundant = follows_return && *byte == b'\n';
        follows_return = *byte == b'\r';
        if follows_return {
            *byte = b'\n';
        }
        !is_redundant
    });
    utf8(bytes)
}

/// Without byte-order marks, at the start and where files were put one behind the other.
fn without_marks(mut text: String) -> String {
    let marks = text.len() - text.trim_start_matches('\u{feff}').len();
    text.drain(..marks);
    if text.contains('\u{feff}') { text.replace("\n\u{feff}", "\n") } else { text }
}

/// Without the code fence that a text brings along from a chat or a README; its lines stay, empty,
/// so that all others keep their numbers.
fn without_fence(text: String) -> String {
    let trimmed = text.trim();
    if !trimmed.starts_with("```") || !trimmed.ends_with("\n```") {
        return text;
    }
    let is_fence = |line: &str| line.trim_start().starts_with("```");
    text.lines().flat_map(|line| [if is_fence(line) { "" } else { line }, "\n"]).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<String, String> {
        decode(bytes.to_vec(), 1 << 20).map_err(|error| error.to_string())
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
            ("no mark", utf16(text, false, u16::to_le_bytes)),
            ("no mark, big end first", utf16(text, false, u16::to_be_bytes)),
        ] {
            assert_eq!(read(&bytes).as_deref(), Ok(text), "{name}");
        }
        assert_eq!(read("a\n\u{feff}b".as_bytes()).as_deref(), Ok("a\nb"), "one behind the other");
        assert_eq!(read(b"```toml\na\n```\n").as_deref(), Ok("\na\n\n"));
        assert_eq!(read(b"").as_deref(), Ok(""));
    }

    #[test]
    fn what_is_no_text_is_refused_with_line_and_cause() {
        for (bytes, words) in [
            (&b"a\nb\xe9\n"[..], "line 2: the byte 0xe9 is not UTF-8"),
            (b"PK\x03\x04rest", "save the sheet as CSV"),
            (b"a\nb\n\0\0", "line 3: unexpected zero byte"),
            (b"\xff\xfea", "UTF-16 with an incomplete character"),
            (b"\xff\xfe\x00\xd8a\0", "UTF-16 with an incomplete character"),
            (b"\x1f\x8b\x08", "gzip data is"),
        ] {
            let error = read(bytes).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_file_is_not_read_past_its_bound_packed_or_not() {
        let directory = std::env::temp_dir().join(format!("debal-text-{}", std::process::id()));
        std::fs::write(&directory, vec![b'x'; 3000]).unwrap();
        let long = super::read(&directory, 2048).unwrap_err().to_string();
        std::fs::remove_file(&directory).unwrap();
        assert!(long.contains("larger than 2 KiB"), "{long}");
        let gone = super::read(&directory, 2048).unwrap_err().to_string();
        assert!(gone.contains("cannot be read (No such file"), "{gone}");
        let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut packer, &[b'x'; 3000]).unwrap();
        let packed = packer.finish().unwrap();
        let long = decode(packed.clone(), 2048).unwrap_err().to_string();
        assert!(long.contains("decompresses to more than 2 KiB"), "{long}");
        assert_eq!(decode(packed, 4096).map(|text| text.len()), Ok(3000));
    }
}
