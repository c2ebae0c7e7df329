//! Finds and reads a macaroon, and decodes the permissions that it grants.
//!
//! A macaroon is a bearer token. Its bytes are wiped on drop, and never appear in `Debug` output,
//! logs or errors.

use crate::lnd::error::{Error, Result};
use crate::lnd::{encoded, files};
use debal_text::printable;
use std::fmt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The size limit of a macaroon file. lnd's admin macaroon has about 300 bytes.
const MAX_BYTES: u64 = 16 << 10;
const MAX_GRANTS: usize = 1_000;

/// The file names that are searched for, least privileged first.
const NAMES: [&str; 3] = ["debal.macaroon", "charge-lnd.macaroon", "admin.macaroon"];

/// A macaroon.
pub struct Macaroon {
    bytes: Zeroizing<Vec<u8>>,
    hex: Zeroizing<String>,
    source: Option<Source>,
    /// The file that it was read from.
    file: Option<PathBuf>,
}

/// The location of a macaroon, from which it is read again if the node refuses it.
#[derive(Clone)]
pub(crate) enum Source {
    File(PathBuf),
    Directory { directory: PathBuf, network: String },
}

impl Source {
    pub(crate) fn read(&self) -> Result<Macaroon> {
        match self {
            Self::File(path) => Macaroon::read(path),
            Self::Directory { directory, network } => Ok(Macaroon::find(directory, network)?.1),
        }
    }

    /// Whether the macaroon file is missing or incomplete, as it is before lnd has written it.
    pub(crate) fn is_absent(&self) -> bool {
        match self {
            Self::File(path) => !Macaroon::is_inline(path) && files::is_unwritten(path),
            Self::Directory { directory, network } => Macaroon::locate(directory, network)
                .ok()
                .is_none_or(|path| files::is_unwritten(&path)),
        }
    }
}

impl Macaroon {
    /// A macaroon from the bytes of its file.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there are none, or too many.
    pub fn from_bytes(bytes: Vec<u8>) -> Result<Self> {
        let bytes = Zeroizing::new(bytes);
        if bytes.is_empty() || bytes.len() as u64 > MAX_BYTES {
            return Err(Error::Invalid("the macaroon is empty or too long".into()));
        }
        let hex = Zeroizing::new(hex::encode(&*bytes));
        Ok(Self { bytes, hex, source: None, file: None })
    }

    /// A placeholder for a file that does not exist yet.
    pub(crate) fn unread(source: Source) -> Self {
        let bytes = Zeroizing::default();
        Self { bytes, hex: Zeroizing::default(), source: Some(source), file: None }
    }

    /// Whether `path` is not a file name but a macaroon in hex or base64, and so must not be
    /// printed.
    pub fn is_inline(path: &Path) -> bool {
        path.to_str().is_some_and(encoded::is_macaroon)
    }

    /// The file that it was read from, if any.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Reads the source again, and returns its macaroon if that has changed.
    pub(crate) fn read_again(&self) -> Result<Option<Self>> {
        let fresh = self.source.as_ref().map(Source::read).transpose()?;
        Ok(fresh.filter(|fresh| fresh.bytes != self.bytes))
    }

    /// Reads a macaroon file, in binary, hex or base64. `path` may also be that text itself.
    ///
    /// # Errors
    /// [`Error::Invalid`] with the path and the reason.
    pub fn read(path: &Path) -> Result<Self> {
        use std::io::Read as _;
        let name = path.to_string_lossy();
        let failed = |reason: &dyn fmt::Display| {
            Error::Invalid(format!("macaroon {}: {reason}", encoded::redacted(&name)))
        };

        if Self::is_inline(path) {
            let bytes = encoded::decode(name.as_bytes());
            return Self::from_bytes(bytes.ok_or_else(|| failed(&"invalid hex or base64"))?);
        }

        let file =
            std::fs::File::open(path).map_err(|error| failed(&files::explain(path, &error)))?;
        // Reserve the full size, because reallocation would leave copies of the secret in memory.
        let mut content = Zeroizing::new(Vec::with_capacity(MAX_BYTES as usize + 1));
        file.take(MAX_BYTES + 1).read_to_end(&mut content).map_err(|error| failed(&error))?;

        // A binary macaroon starts with its version byte, which is neither hex nor base64.
        let bytes = encoded::decode(&content).unwrap_or_else(|| content.to_vec());
        let read = Self::from_bytes(bytes).map_err(|error| failed(&error))?;
        let source = Some(Source::File(path.to_owned()));
        Ok(Self { source, file: Some(path.to_owned()), ..read })
    }

    /// Reads the least privileged macaroon in lnd's directory, and returns it with its path.
    /// `debal.macaroon` is also searched for in the working directory, where `lncli` saves it.
    ///
    /// # Errors
    /// [`Error::Invalid`] if none of the usual files is there.
    pub fn find(lnd_directory: &Path, network: &str) -> Result<(PathBuf, Self)> {
        let path = Self::locate(lnd_directory, network)?;
        let directory = lnd_directory.to_owned();
        let source = Some(Source::Directory { directory, network: network.to_owned() });
        let macaroon = Self { source, ..Self::read(&path)? };
        Ok((path, macaroon))
    }

    fn locate(lnd_directory: &Path, network: &str) -> Result<PathBuf> {
        let folder = lnd_directory.join("data/chain/bitcoin").join(network);
        let [our_name, other_names @ ..] = NAMES;
        let own = [folder.join(our_name), lnd_directory.join(our_name), PathBuf::from(our_name)];
        let of_network = other_names.map(|name| folder.join(name));
        // Macaroons can also lie directly in the directory, as in BTCPay Server's volume or in a
        // folder of downloaded credentials.
        let beside_certificate = other_names.map(|name| lnd_directory.join(name));

        let mut places = own.iter().chain(&of_network).chain(&beside_certificate);
        if let Some(path) = places.find(|path| path.is_file()) {
            return Ok(path.clone());
        }

        let mut places = of_network.iter().chain(&beside_certificate);
        Err(Error::Invalid(match places.find(|path| files::is_forbidden(path)) {
            Some(path) => format!("cannot read lnd's macaroon: {}", files::permission_denied(path)),
            None => format!("no {} in {}", NAMES.join(", no "), folder.display()),
        }))
    }

    /// The secret itself, which must never be printed or stored.
    pub fn hex(&self) -> &str {
        &self.hex
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Decodes the permissions in the macaroon's identifier. Caveats, which can only restrict them,
    /// are ignored.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it is not a version 2 macaroon as lnd bakes them.
    pub fn grants(&self) -> Result<Vec<Grant>> {
        let unreadable = || Error::Invalid("not a valid LND macaroon".into());
        let identifier = identifier(&self.bytes).ok_or_else(unreadable)?;
        operations(identifier).ok_or_else(unreadable)
    }
}

impl fmt::Debug for Macaroon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Macaroon(secret)")
    }
}

/// One permission of a macaroon, such as `offchain:read` or `uri:/lnrpc.Lightning/GetInfo`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// `info`, `offchain`, `onchain`, `uri`, ...
    pub entity: String,
    /// `read`, `write`, `generate`, or a full method name.
    pub action: String,
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.entity, self.action)
    }
}

/// A bounds-checked cursor over untrusted bytes.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    /// Reads a value that is prefixed with its length.
    fn chunk(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.varint()?).ok()?;
        let (chunk, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(chunk)
    }

    /// Reads a length-delimited protobuf field, and returns its number and its value.
    fn protobuf_field(&mut self) -> Option<(u64, &'a [u8])> {
        const LENGTH_DELIMITED: u64 = 2;
        let tag = self.varint()?;
        let value = self.chunk().filter(|_| tag & 7 == LENGTH_DELIMITED)?;
        Some((tag >> 3, value))
    }
}

/// The identifier of a version 2 macaroon. It is the first field, unless a location precedes it.
fn identifier(bytes: &[u8]) -> Option<&[u8]> {
    const VERSION: u8 = 2;
    const LOCATION: u64 = 1;
    const IDENTIFIER: u64 = 2;

    let mut reader = Reader(bytes);
    if reader.byte()? != VERSION {
        return None;
    }

    let mut kind = reader.varint()?;
    let mut chunk = reader.chunk()?;
    if kind == LOCATION {
        kind = reader.varint()?;
        chunk = reader.chunk()?;
    }
    (kind == IDENTIFIER).then_some(chunk)
}

/// Decodes the grants in lnd's identifier, which is a version byte followed by a protobuf message.
/// The message lists operations, each of which has one entity and any number of actions.
fn operations(identifier: &[u8]) -> Option<Vec<Grant>> {
    const VERSION: u8 = 3;
    const OPERATION_FIELD: u64 = 3;
    const ENTITY_FIELD: u64 = 1;
    const ACTION_FIELD: u64 = 2;

    let mut reader = Reader(identifier);
    if reader.byte()? != VERSION {
        return None;
    }

    let mut grants = Vec::new();
    while !reader.0.is_empty() {
        let (field, chunk) = reader.protobuf_field()?;
        if field != OPERATION_FIELD {
            continue;
        }

        let mut operation = Reader(chunk);
        let mut entity = String::new();
        while !operation.0.is_empty() {
            let (field, chunk) = operation.protobuf_field()?;
            let text = std::str::from_utf8(chunk).ok()?;
            match field {
                ENTITY_FIELD => entity = printable(text, 100),
                ACTION_FIELD => {
                    let action = printable(text, 200);
                    grants.push(Grant { entity: entity.clone(), action });
                }
                _ => {}
            }
        }
        if grants.len() > MAX_GRANTS {
            return None;
        }
    }
    Some(grants)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_macaroon_shows_nothing_of_itself() {
        let macaroon = Macaroon::from_bytes(vec![0xab; 40]).unwrap();
        assert_eq!(format!("{macaroon:?}"), "Macaroon(secret)");
        assert_eq!(macaroon.hex(), "ab".repeat(40));
    }

    #[test]
    fn broken_macaroons_are_refused_and_never_panic() {
        assert!(Macaroon::from_bytes(Vec::new()).is_err());
        assert!(Macaroon::from_bytes(vec![0; 20_000]).is_err());
        let inputs: [&[u8]; 6] =
            [&[2], &[2, 1, 255], &[2, 2, 3, 3, 26, 9], &[1, 2, 1, 3], &[2, 2, 1, 4], &[2; 300]];
        for bytes in inputs {
            assert!(Macaroon::from_bytes(bytes.to_vec()).unwrap().grants().is_err(), "{bytes:?}");
        }
    }

    #[test]
    fn grants_are_read_from_the_identifier() {
        // version 2, location "lnd", identifier: version 3, nonce, storage id, one operation.
        let operation = b"\x0a\x04info\x12\x04read\x12\x05write";
        let mut identifier = b"\x03\x0a\x02nn\x12\x010".to_vec();
        identifier.extend([0x1a, operation.len() as u8]);
        identifier.extend(operation);
        let mut bytes = b"\x02\x01\x03lnd\x02".to_vec();
        bytes.push(identifier.len() as u8);
        bytes.extend(&identifier);
        bytes.extend(b"\x00\x00\x06\x01s");
        let grants = Macaroon::from_bytes(bytes).unwrap().grants().unwrap();
        let printed: Vec<String> = grants.iter().map(Grant::to_string).collect();
        assert_eq!(printed, ["info:read", "info:write"]);
    }

    proptest::proptest! {
        #[test]
        fn no_bytes_panic(body: Vec<u8>, cut in 0..64_usize) {
            let head = b"\x02\x01\x03lnd\x02\x20\x03\x0a\x02nn\x1a\x10".to_vec();
            let whole = [head, body].concat();
            for bytes in [whole.get(cut..).unwrap_or_default(), &whole] {
                let _ = identifier(bytes).map(operations);
                let _ = operations(bytes);
            }
        }
    }
}
