//! The size limits of rule files, list files and state files.

/// The longest rule file, bytes.
pub const RULE_FILE_MAX_BYTES: usize = 1 << 20;
/// The longest list file, bytes.
pub const LIST_FILE_MAX_BYTES: usize = 16 << 20;
/// The most sections of one rule file.
pub(crate) const SECTIONS_MAX: usize = 4096;
/// The maximum depth of nested references, as in charge-lnd.
pub(crate) const INTERPOLATION_DEPTH_MAX: usize = 10;
/// The most references followed for one value, nested ones included.
pub(crate) const REFERENCES_MAX: usize = 10_000;
/// The longest value after its references are expanded, bytes.
pub(crate) const VALUE_MAX_BYTES: usize = 256 << 10;
/// How deep `use_config` files may include each other.
pub(crate) const INCLUDE_DEPTH_MAX: usize = 8;
/// The most files that one rule file may include, directly or indirectly.
pub(crate) const INCLUDES_MAX: usize = 64;
/// The longest state file, bytes.
pub const STATE_MAX_BYTES: usize = 512 << 20;
/// The most channels of one state.
pub(crate) const CHANNELS_MAX: usize = 200_000;
/// The most forwards, failed or settled, of one state.
pub(crate) const FORWARDS_MAX: usize = 5_000_000;
/// The most peers, and the most transactions, of one state.
pub(crate) const PEERS_MAX: usize = 500_000;
/// The total size of all criteria's values, with their references expanded, in bytes.
pub(crate) const ALL_VALUES_MAX_BYTES: usize = 32 << 20;
