//! Names that logs, history and the control socket share. Programs read them: they never change.

use debal_protocol::message::Refusal;

/// Stable snake-case name of a refusal.
#[must_use]
pub fn refusal_name(reason: Refusal) -> String {
    let mut name = String::new();
    for character in format!("{reason:?}").chars() {
        if character.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(character.to_ascii_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_have_stable_names() {
        assert_eq!(refusal_name(Refusal::ChannelUnusable), "channel_unusable");
        assert_eq!(refusal_name(Refusal::Fee), "fee");
    }
}
