//! Finds the address that is written beside a node key.

use std::net::{Ipv4Addr, Ipv6Addr};

const DEFAULT_PORT: u16 = 9735;
const HOST_FIELDS: [&str; 6] = ["host", "hostname", "address", "addr", "ip", "socket"];

fn is_delimiter(letter: char) -> bool {
    !(letter.is_ascii_graphic() || letter.is_alphanumeric()) || ",;|\"'`()<>{}*#\\".contains(letter)
}

/// Removes the punctuation of the surrounding sentence or list.
fn trim_end(word: &str) -> &str {
    let word = word.trim_end_matches(['.', '!', '?', '-', '/']);
    let is_unbalanced = word.matches(']').count() > word.matches('[').count();
    word.strip_suffix(']').filter(|_| is_unbalanced).unwrap_or(word)
}

/// Returns the unvalidated address of a `KEY@ADDRESS` URI. `rest` is the text after the key.
pub(super) fn after_key(rest: &str) -> Option<&str> {
    let after_sign = rest.trim_start_matches(debal_text::is_space).strip_prefix('@')?;
    let word = trim_end(after_sign.trim_start().split(is_delimiter).next()?);

    let is_chat_handle =
        !rest.starts_with('@') && after_sign.starts_with(word) && !word.contains(['.', ':']);
    (!is_chat_handle).then_some(word)
}

/// The words of a row that are clearly network addresses. A domain without a port may be an alias.
pub(super) fn standalone(row: &str) -> impl Iterator<Item = &str> {
    row.split(is_delimiter).map(trim_end).filter(|word| {
        let host = word.rsplit_once(':').map_or(*word, |(host, _)| host);
        let is_domain = host.contains('.') && host.ends_with(char::is_alphabetic);
        let is_host = host.parse::<Ipv4Addr>().is_ok()
            || host.ends_with(".onion")
            || host.starts_with('[')
            || (is_domain && host != *word);
        is_host && normalize(word).is_some()
    })
}

/// Returns the unvalidated addresses in a cell of an address column. The cell is split into words
/// if they all look like addresses; otherwise its whole text is taken as one address.
pub(super) fn in_cell(cell: &str) -> impl Iterator<Item = &str> {
    let is_list = cell
        .split(is_delimiter)
        .all(|word| word.is_empty() || word.trim_matches(['.', ':']).contains(['.', ':']));
    cell.split(move |letter| is_list && is_delimiter(letter)).filter(|word| !word.is_empty())
}

/// The network over which an address is reached. A node often has one address on each.
#[derive(PartialEq, Eq)]
pub(super) enum Network {
    Tor,
    Ipv6,
    Other,
}

impl Network {
    pub(super) fn of(normalized: &str) -> Self {
        match normalized.rsplit_once(':') {
            Some((host, _)) if host.ends_with(".onion") => Self::Tor,
            Some((host, _)) if host.contains(':') => Self::Ipv6,
            _ => Self::Other,
        }
    }
}

/// Finds a node's network address in a table row or JSON object. `field` looks up a value by name.
pub(super) fn from_fields(field: impl Fn(&str) -> Option<String>) -> Option<String> {
    let mut hosts = HOST_FIELDS.into_iter().filter_map(&field);
    let host = hosts.find(|host| host.contains(['.', ':']) && !host.contains(['@', '/']))?;

    Some(match field("port").filter(|port| !port.is_empty()) {
        Some(port) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        Some(port) if !host.ends_with(&format!(":{port}")) => format!("{host}:{port}"),
        _ => host,
    })
}

/// `HOST:PORT`, or `None` if the text is no address.
pub(super) fn normalize(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    if let Some((host, port)) = text.rsplit_once(':')
        && port.parse::<u16>().is_ok()
        // In an IPv6 address without brackets, a final number under four digits is not a port.
        && (is_host(host) || (is_ipv6(host) && port.len() >= 4))
    {
        return Some(text);
    }

    if is_ipv6(&text) {
        return Some(format!("[{text}]:{DEFAULT_PORT}"));
    }
    is_host(&text).then(|| format!("{text}:{DEFAULT_PORT}"))
}

fn is_ipv6(text: &str) -> bool {
    let without_zone = text.split_once('%').map_or(text, |(address, _)| address);
    without_zone.parse::<Ipv6Addr>().is_ok()
}

pub(super) fn is_host_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "._-".contains(letter)
}

fn is_host(text: &str) -> bool {
    match text.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').is_some_and(is_ipv6),
        None => !text.is_empty() && text.chars().all(is_host_letter),
    }
}
