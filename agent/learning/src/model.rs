//! Reads and writes model files: a few tensors with a name, a version and a checksum.
//!
//! Every length is checked before memory is allocated for it. A damaged file is refused, and the
//! caller then uses a hand-written heuristic instead of the model.
//!
//! The layout is little-endian: `DEBALMDL`, format u16, kind u8, name length u8, name, version u32,
//! and the number of tensors u16. Each tensor has rows u16, columns u16, and its f32 values. The
//! BLAKE3 hash of all preceding bytes ends the file.

pub use crate::net::Tensor;

use crate::net::{Net, ShapeError};

/// The size limit of a model file.
pub const FILE_MAX_BYTES: usize = 256 * 1_024;
pub(crate) const MAX_TENSORS: usize = 64;
pub(crate) const MAX_NAME_BYTES: usize = 32;

const MAGIC: &[u8; 8] = b"DEBALMDL";
const FORMAT: u16 = 1;
const HASH_BYTES: usize = 32;
/// The name prefixes of the models of protocol version 1, which are no longer read.
const RETIRED_NAMES: [&str; 4] = ["policy-", "forecast-", "arcs-", "rounds-"];

/// A model's architecture. The discriminants are stored in files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A dense network that decides about one channel.
    Policy = 0,
    /// A graph neural network.
    Arcs = 2,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 2] = [Self::Policy, Self::Arcs];

    /// The kind's name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Arcs => "arcs",
        }
    }
}

/// An error in a model file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ModelError {
    /// The file exceeds [`FILE_MAX_BYTES`].
    #[error("the model file is too large ({0} bytes)")]
    TooLong(usize),
    /// The file lacks the magic bytes.
    #[error("this is not a model file")]
    NotAModel,
    /// The file has an unknown format version.
    #[error("unknown format version {0}")]
    Format(u16),
    /// The file is damaged or truncated.
    #[error("checksum mismatch")]
    Checksum,
    /// The model belongs to protocol version 1.
    #[error("this is a model of protocol version 1, which release 0.1.9 was the last to read")]
    Retired,
    /// The model's kind is unknown.
    #[error("unknown model kind {0}")]
    UnknownKind(u8),
    /// The model has a different kind than the caller needs.
    #[error("wrong model kind: found {found}, expected {wanted}")]
    OtherKind {
        /// The model's kind.
        found: &'static str,
        /// The kind that was needed.
        wanted: &'static str,
    },
    /// The name or a length in the file is invalid.
    #[error("the model data is malformed")]
    Body,
    /// A weight is infinite or NaN.
    #[error("a weight is not finite")]
    NotFinite,
    /// The tensors do not form a network of this kind.
    #[error("invalid network shape: {0}")]
    Shape(#[from] ShapeError),
}

/// The content of a model file.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelFile {
    /// The model's architecture.
    pub kind: Kind,
    /// The model's name, in ASCII.
    pub name: String,
    /// The model's version.
    pub version: u32,
    /// The weights and biases.
    pub tensors: Vec<Tensor>,
}

/// A cursor over the unread bytes.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], ModelError> {
        let (head, tail) = self.0.split_at_checked(count).ok_or(ModelError::Body)?;
        self.0 = tail;
        Ok(head)
    }

    fn array<const BYTES: usize>(&mut self) -> Result<[u8; BYTES], ModelError> {
        self.take(BYTES)?.try_into().map_err(|_| ModelError::Body)
    }

    fn length(&mut self) -> Result<usize, ModelError> {
        Ok(usize::from(u16::from_le_bytes(self.array()?)))
    }

    fn tensor(&mut self) -> Result<Tensor, ModelError> {
        let rows = self.length()?;
        let columns = self.length()?;
        // Taking the bytes first limits the allocation to the size of the file.
        let bytes = self.take(rows * columns * 4)?;
        let (words, _) = bytes.as_chunks::<4>();
        let values: Vec<f32> = words.iter().map(|word| f32::from_le_bytes(*word)).collect();
        let is_finite = values.iter().all(|value| value.is_finite());
        if is_finite { Ok(Tensor { rows, columns, values }) } else { Err(ModelError::NotFinite) }
    }
}

impl ModelFile {
    /// Parses and validates a model file.
    pub fn read(bytes: &[u8]) -> Result<Self, ModelError> {
        if bytes.len() > FILE_MAX_BYTES {
            return Err(ModelError::TooLong(bytes.len()));
        }
        let body = bytes.strip_prefix(MAGIC).ok_or(ModelError::NotAModel)?;
        let format: [u8; 2] = Reader(body).array().map_err(|_| ModelError::NotAModel)?;
        if u16::from_le_bytes(format) != FORMAT {
            return Err(ModelError::Format(u16::from_le_bytes(format)));
        }

        let hash_offset = bytes.len().checked_sub(HASH_BYTES).ok_or(ModelError::Checksum)?;
        let (content, hash) = bytes.split_at_checked(hash_offset).ok_or(ModelError::Checksum)?;
        if blake3::hash(content).as_bytes() != hash {
            return Err(ModelError::Checksum);
        }

        let mut reader = Reader(content);
        reader.take(MAGIC.len() + 2)?;
        let [kind] = reader.array()?;
        let [length] = reader.array()?;
        let name = reader.take(usize::from(length))?;
        let name = std::str::from_utf8(name).map_err(|_| ModelError::Body)?.to_owned();
        if !name.is_ascii() || name.len() > MAX_NAME_BYTES {
            return Err(ModelError::Body);
        }
        if RETIRED_NAMES.iter().any(|retired| name.starts_with(retired)) {
            return Err(ModelError::Retired);
        }

        let known = Kind::ALL.into_iter().find(|known| *known as u8 == kind);
        let kind = known.ok_or(ModelError::UnknownKind(kind))?;
        let version = u32::from_le_bytes(reader.array()?);
        let count = reader.length()?;
        if count > MAX_TENSORS {
            return Err(ModelError::Body);
        }

        let tensors = (0..count).map(|_| reader.tensor()).collect::<Result<Vec<_>, _>>()?;
        if !reader.0.is_empty() {
            return Err(ModelError::Body);
        }
        Ok(Self { kind, name, version, tensors })
    }

    /// Serialises the model, with its checksum.
    pub fn write(&self) -> Vec<u8> {
        let length_bytes = |number: usize| u16::try_from(number).unwrap_or(u16::MAX).to_le_bytes();
        let name: Vec<u8> = self.name.bytes().filter(u8::is_ascii).take(MAX_NAME_BYTES).collect();

        let mut bytes = MAGIC.to_vec();
        bytes.extend(FORMAT.to_le_bytes());
        bytes.push(self.kind as u8);
        bytes.push(u8::try_from(name.len()).unwrap_or_default());
        bytes.extend(name);
        bytes.extend(self.version.to_le_bytes());
        bytes.extend(length_bytes(self.tensors.len()));
        for tensor in &self.tensors {
            bytes.extend(length_bytes(tensor.rows));
            bytes.extend(length_bytes(tensor.columns));
            bytes.extend(tensor.values.iter().flat_map(|value| value.to_le_bytes()));
        }

        let hash = blake3::hash(&bytes);
        bytes.extend(hash.as_bytes());
        bytes
    }

    /// Builds the dense network, if the model has this kind and these numbers of inputs and
    /// outputs.
    pub fn network(&self, kind: Kind, inputs: usize, outputs: usize) -> Result<Net, ModelError> {
        if self.kind != kind {
            return Err(ModelError::OtherKind { found: self.kind.name(), wanted: kind.name() });
        }
        Ok(Net::from_tensors(&self.tensors, inputs, outputs)?)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn file() -> ModelFile {
        let net = Net::new(&[2, 1], vec![1.0, -2.5, 0.5]).unwrap();
        ModelFile {
            kind: Kind::Policy,
            name: "tiny".to_owned(),
            version: 7,
            tensors: net.tensors(),
        }
    }

    fn with_checksum(mut body: Vec<u8>) -> Vec<u8> {
        let hash = blake3::hash(&body);
        body.extend(hash.as_bytes());
        body
    }

    #[test]
    fn a_model_survives_a_round_trip() {
        assert_eq!(ModelFile::read(&file().write()), Ok(file()));
    }

    #[test]
    fn every_damaged_byte_and_every_truncation_is_refused() {
        let bytes = file().write();
        for index in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[index] ^= 1;
            assert!(ModelFile::read(&damaged).is_err(), "byte {index}");
            assert!(ModelFile::read(&bytes[..index]).is_err(), "cut at {index}");
        }
    }

    #[test]
    fn a_model_of_version_1_names_the_release_that_reads_it() {
        for (kind, name) in [(0, "policy-1"), (1, "forecast-1"), (2, "arcs-1"), (3, "rounds-7")] {
            let mut body = ModelFile { name: name.to_owned(), ..file() }.write();
            body.truncate(body.len() - HASH_BYTES);
            body[10] = kind;

            let refusal = ModelFile::read(&with_checksum(body)).unwrap_err();
            assert!(refusal.to_string().contains("release 0.1.9"), "{name}: {refusal}");
        }
    }

    #[test]
    fn each_fault_has_its_own_error() {
        let bytes = file().write();
        let body = bytes[..bytes.len() - HASH_BYTES].to_vec();
        assert_eq!(ModelFile::read(b"hello"), Err(ModelError::NotAModel));
        let long = vec![0; FILE_MAX_BYTES + 1];
        assert_eq!(ModelFile::read(&long), Err(ModelError::TooLong(FILE_MAX_BYTES + 1)));
        let mut other = body.clone();
        other[8] = 9;
        assert_eq!(ModelFile::read(&with_checksum(other)), Err(ModelError::Format(9)));
        let mut other = body.clone();
        other[10] = 77;
        assert_eq!(ModelFile::read(&with_checksum(other)), Err(ModelError::UnknownKind(77)));
        let mut longer = body.clone();
        longer.push(0);
        assert_eq!(ModelFile::read(&with_checksum(longer)), Err(ModelError::Body));
        // A tensor that claims 65,535 rows and columns is refused before anything is allocated.
        let mut wide = body.clone();
        wide[22..26].fill(0xff);
        assert_eq!(ModelFile::read(&with_checksum(wide)), Err(ModelError::Body));
        let mut infinite = body.clone();
        infinite[26..30].copy_from_slice(&f32::INFINITY.to_le_bytes());
        assert_eq!(ModelFile::read(&with_checksum(infinite)), Err(ModelError::NotFinite));
        let wanted = ModelError::OtherKind { found: "policy", wanted: "arcs" };
        assert_eq!(file().network(Kind::Arcs, 2, 1), Err(wanted));
    }
}
