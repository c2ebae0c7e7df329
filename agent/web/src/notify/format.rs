//! Formats a message for each service: within its length limit, and with markup escaped.
//!
//! Peers choose their own aliases, so nothing in a message may mention anyone or hide a link.

use super::Message;

/// Keeps `@all` from being a mention, and `[text](url)` from being a link.
const ZERO_WIDTH_SPACE: char = '\u{200b}';
/// Room for the line that counts the omitted lines.
const OMISSION_LINE_LENGTH: usize = 32;

fn utf16_len(text: &str) -> usize {
    text.encode_utf16().count()
}

fn with_title(message: &Message) -> String {
    format!("{}\n{}", message.title, message.text)
}

/// Telegram takes 4,096 characters, and reads no markup without a parse mode.
pub(super) fn telegram(message: &Message) -> String {
    truncate(&with_title(message), 4_096, utf16_len)
}

/// ntfy turns more than 4,096 bytes into an attachment, and reads 8,192 bytes of JSON.
pub(super) fn ntfy(message: &Message) -> String {
    truncate(&message.text, 4_000, str::len)
}

/// Slack reads `&`, `<` and `>` as markup and advises at most 4,000 characters. Mattermost reads
/// the same field as Markdown.
pub(super) fn slack(message: &Message) -> String {
    let text = with_title(message).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    truncate(&break_mentions_and_links(&text), 4_000, utf16_len)
}

/// Discord takes 2,000 characters of Markdown.
pub(super) fn discord(message: &Message) -> String {
    let mut text = String::new();
    for character in with_title(message).chars() {
        text.extend("\\*_~`|<>[]#".contains(character).then_some('\\'));
        text.push(character);
    }
    truncate(&break_mentions_and_links(&text), 2_000, utf16_len)
}

fn break_mentions_and_links(text: &str) -> String {
    let text = text.replace('@', &format!("@{ZERO_WIDTH_SPACE}"));
    text.replace("](", &format!("]{ZERO_WIDTH_SPACE}("))
}

/// Keeps the first lines that fit, which are the most important ones, and replaces the rest with
/// "and N more".
fn truncate(text: &str, limit: usize, length: fn(&str) -> usize) -> String {
    if length(text) <= limit {
        return text.to_owned();
    }

    let mut kept = String::new();
    let mut omitted = 0_u64;
    for line in text.lines() {
        if omitted == 0 && length(&kept) + length(line) + OMISSION_LINE_LENGTH <= limit {
            kept += line;
            kept.push('\n');
            continue;
        }
        // The text may already end in "and N more", from the outbox. That line counts as N lines.
        let counted = line.strip_prefix("and ").and_then(|rest| rest.strip_suffix(" more"));
        omitted = omitted.saturating_add(counted.and_then(|it| it.parse().ok()).unwrap_or(1));
    }
    format!("{kept}and {omitted} more")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::Weight;

    fn message(text: String) -> Message {
        Message { weight: Weight::Warning, title: "DEBAL: warning".to_owned(), text }
    }

    #[test]
    fn a_long_message_fits_every_service_and_counts_what_is_left_out() {
        for filler in ["x", "\u{1f329}", "&", "_", "\""] {
            let line = format!("event {}\n", filler.repeat(250));
            let long = message(line.repeat(20) + "and 7 more");
            for (text, limit, length) in [
                (telegram(&long), 4_096, utf16_len as fn(&str) -> usize),
                (ntfy(&long), 4_096, str::len),
                (slack(&long), 4_000, utf16_len),
                (discord(&long), 2_000, utf16_len),
            ] {
                let shown = text.matches("event").count();
                let last = text.lines().last().unwrap();
                assert!(shown > 0 && length(&text) <= limit, "{filler}: {}", length(&text));
                assert_eq!(last, format!("and {} more", 27 - shown));
            }
        }
    }

    #[test]
    fn an_alias_mentions_nobody_and_hides_no_link() {
        let hostile =
            message("<!channel> & co @everyone <@1> [bank](https://x.invalid) ||a||".into());
        assert!(slack(&hostile).contains("&lt;!channel&gt; &amp; co"));
        assert!(discord(&hostile).contains(r"\|\|a\|\|"));
        for text in [slack(&hostile), discord(&hostile)] {
            assert!(["<!channel>", "@everyone", "<@1>", "]("].iter().all(|it| !text.contains(it)));
        }
    }
}
