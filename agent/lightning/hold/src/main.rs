//! The executable `debal-hold-1` and `debal-hold-2`, which connects [`Program`] to lightningd's
//! pipes.
//!
//! Standard output carries only JSON-RPC messages. The process runs until lightningd closes the
//! pipes. It exits at startup if its file of expected HTLCs cannot be read or written.

use debal_hold::{Fatal, Program};
use serde_json::Value;
use std::io::{BufRead, ErrorKind, Write};
use std::process::ExitCode;

/// The size limit of a message. lightningd's longest is an HTLC with its onion, of about 10 kB.
const MAX_BYTES: usize = 4 << 20;

/// The instance's number, which is the last character of the executable's name.
fn instance_number() -> Option<u8> {
    let path = std::env::args_os().next()?;
    let name = std::path::Path::new(&path).file_stem()?.to_string_lossy().into_owned();
    match name.chars().last() {
        Some('1') => Some(1),
        Some('2') => Some(2),
        _ => None,
    }
}

fn main() -> ExitCode {
    let Some(number) = instance_number() else {
        eprintln!(
            "This is a Core Lightning plugin. Install it twice, as debal-hold-1 and debal-hold-2, \
             and load both with important-plugin in lightningd's configuration."
        );
        return ExitCode::FAILURE;
    };
    let mut program = Program::new(number);
    match serve(&mut program, &mut std::io::stdin().lock(), &mut std::io::stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Fatal(why)) => {
            eprintln!("debal-hold-{number}: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Handles messages until lightningd closes the pipes.
fn serve(program: &mut Program, from: &mut impl BufRead, to: &mut impl Write) -> Result<(), Fatal> {
    let mut message = Vec::new();
    while let Some(is_complete) = read_message(from, &mut message) {
        if !is_complete {
            eprintln!("a message over {MAX_BYTES} bytes was dropped");
            continue;
        }
        let Ok(value) = serde_json::from_slice::<Value>(&message) else { continue };

        for answer in program.handle(&value)? {
            if to.write_all(format!("{answer}\n\n").as_bytes()).is_err() {
                return Ok(());
            }
        }
        if to.flush().is_err() {
            return Ok(());
        }
    }
    Ok(())
}

/// Reads up to the empty line that ends a message. Returns `false` if the message was too long, and
/// `None` at the end of the input.
fn read_message(from: &mut impl BufRead, message: &mut Vec<u8>) -> Option<bool> {
    message.clear();
    let mut is_complete = true;
    loop {
        let buffer = match from.fill_buf() {
            Ok([]) => return None,
            Ok(buffer) => buffer,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(_) => return None,
        };

        let line = buffer.iter().position(|byte| *byte == b'\n').map_or(buffer.len(), |at| at + 1);
        let part = buffer.get(..line).unwrap_or_default();
        let ended = part == b"\n" && message.last().is_none_or(|last| *last == b'\n');
        message.extend_from_slice(part);
        from.consume(line);

        if message.len() > MAX_BYTES {
            // Discard the message, but keep its last byte to recognise its end.
            is_complete = false;
            let tail = message.split_off(message.len() - 1);
            *message = tail;
        }

        let blank = message.iter().all(u8::is_ascii_whitespace);
        if ended && (!blank || !is_complete) {
            return Some(is_complete);
        }
    }
}
