//! Reads an invitation as people paste it.

use crate::error::ApiError;
use debal_protocol::group::Invitation;

/// The maximum number of pieces that a mail client may have broken an invitation into.
const PASTED_WORDS_MAX: usize = 500;

/// Finds an invitation in a pasted message. It may be broken over lines and followed by other text.
/// So the text from the prefix `debal1` to the end of each later word is tried, until the checksum
/// fits.
pub(crate) fn find_invitation(pasted: &str) -> Result<Invitation, ApiError> {
    let lower = pasted.to_ascii_lowercase();
    let starts = lower.match_indices("debal1").filter_map(|(at, _)| lower.get(at..));
    let mut candidates = starts.flat_map(|rest| {
        let ends = rest.match_indices(|letter: char| !letter.is_ascii_alphanumeric());
        ends.filter_map(|(end, _)| rest.get(..end)).chain([rest]).take(PASTED_WORDS_MAX)
    });
    if let Some(invitation) = candidates.find_map(|candidate| candidate.parse().ok()) {
        return Ok(invitation);
    }

    let from_prefix = lower.find("debal1").and_then(|at| lower.get(at..));
    from_prefix.unwrap_or(pasted).parse().map_err(ApiError::invalid)
}
