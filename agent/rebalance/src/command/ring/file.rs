//! Parses a ring's members from `igniter.conf`, or from a list with one key or alias on each line.
//!
//! The parser never skips a line that it does not understand, because a missing member would change
//! the route.

use super::pasted::{Entry, PastedList, Row, invalid};
use debal_text::Failure;
use debal_text::amount;
use debal_types::ChannelId;
use serde::{Deserialize, Serialize};

/// The largest ring, because a route has at most 20 hops.
pub(super) const MAX_MEMBERS: usize = 20;

/// A ring member, as written in the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLine {
    /// The member's node key or alias.
    pub word: String,
    /// The member's line number in the ring file, starting at 1.
    pub line: usize,
}

/// A parsed ring file: the members, and any payment settings from `igniter.conf`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingFile {
    /// The members, in ring order.
    pub members: Vec<MemberLine>,
    /// The amount to move: igniter's `AMOUNT`.
    pub amount_sat: Option<u64>,
    /// The first channel of the payment: igniter's `OUTGOING_CHAN_ID`.
    pub channel: Option<u64>,
    /// The fee limit: igniter's `MAX_FEE`.
    pub max_fee_sat: Option<u64>,
}

/// The name and value of a shell assignment, after any `declare -a` or the like.
fn assignment(statement: &str) -> Option<(&str, &str)> {
    let (head, value) = statement.split_once('=')?;
    let mut words = head.split_whitespace().rev();
    let name = words.next()?;
    let keywords = ["export", "declare", "readonly", "typeset", "local"];
    let is_assignment = words.all(|word| keywords.contains(&word) || word.starts_with('-'));
    is_assignment.then(|| (name, value.trim().trim_matches(['"', '\''])))
}

/// The statements of a line of shell.
fn statements(row: &str) -> impl Iterator<Item = &str> {
    row.split('#').next().unwrap_or_default().split(';')
}

/// Reads one of igniter's settings.
fn read_setting(ring: &mut RingFile, line: usize, name: &str, text: &str) -> Result<(), Failure> {
    let invalid_value = |error: &dyn std::fmt::Display| invalid(line, format!("{name}: {error}"));
    let text = Some(text).filter(|text| !text.is_empty());
    match name {
        "AMOUNT" => {
            ring.amount_sat = text
                .map(crate::command::cli::sat)
                .transpose()
                .map_err(|error| invalid_value(&error))?;
        }
        "MAX_FEE" => {
            ring.max_fee_sat =
                text.map(amount::sat).transpose().map_err(|error| invalid_value(&error))?
        }
        "OUTGOING_CHAN_ID" => {
            let id = text
                .map(str::parse::<ChannelId>)
                .transpose()
                .map_err(|error| invalid_value(&error))?;
            ring.channel = id.map(|id| id.0);
        }
        _ => {}
    }
    Ok(())
}

/// Parses a ring from `igniter.conf` or a member list.
///
/// # Errors
/// A line is invalid, a member is listed twice, or there are too few or too many members.
pub fn read(text: &str) -> Result<RingFile, Failure> {
    Document::read(text)?.ring()
}

/// A parsed `igniter.conf` or member list, with any number of members.
pub(super) struct Document {
    pub(super) list: PastedList,
    /// igniter's settings, without the members.
    settings: RingFile,
}

impl Document {
    pub(super) fn read(text: &str) -> Result<Self, Failure> {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        let lists_keys =
            |statement| assignment(statement).is_some_and(|(name, _)| name == "pub_keys");

        let mut settings = RingFile::default();
        let list = if text.lines().flat_map(statements).any(lists_keys) {
            read_igniter_conf(&mut settings, &text)?
        } else {
            PastedList::read(&text)?
        };
        Ok(Self { list, settings })
    }

    /// Returns the ring; fails if it has too few or too many members for one circular payment.
    pub(super) fn ring(&self) -> Result<RingFile, Failure> {
        let entries = &self.list.entries;
        if let Some(excess) = entries.get(MAX_MEMBERS) {
            let text =
                format!("more than {MAX_MEMBERS} members do not fit in one route; split the ring");
            return Err(invalid(excess.line, text));
        }
        // Two are enough, because our own node is added if the list lacks it.
        if entries.len() < 2 {
            return Err(Failure::invalid(
                "a ring needs at least 3 members: write one key or alias per line, in ring order",
            ));
        }

        let listed = |entry: &Entry| MemberLine { word: entry.word.clone(), line: entry.line };
        Ok(RingFile { members: entries.iter().map(listed).collect(), ..self.settings })
    }
}

/// Parses `igniter.conf`: returns the members in `pub_keys=(...)`, and stores the settings in
/// `ring`. Other shell code is ignored.
fn read_igniter_conf(ring: &mut RingFile, text: &str) -> Result<PastedList, Failure> {
    let mut members = PastedList::default();
    let mut is_in_list = false;
    for (line, row) in (1..).zip(text.lines()) {
        for mut statement in statements(row) {
            match assignment(statement).filter(|_| !is_in_list) {
                Some((name @ ("pub_keys" | "pub_keys+"), value)) => {
                    if name == "pub_keys" {
                        members = PastedList::default();
                    }
                    is_in_list = true;
                    statement = value.trim_start_matches('(');
                }
                Some((name, value)) => read_setting(ring, line, name, value)?,
                None => {}
            }
            if is_in_list {
                // The list goes on until its closing bracket, which may be on a later line.
                let (list, rest) = statement.split_once(')').unzip();
                is_in_list = rest.is_none();
                for word in list.unwrap_or(statement).split_whitespace() {
                    let row = Row::new(line, word.trim_matches(['\'', '\\', '(']));
                    members.entries.extend(row.entries(&mut members.doubts)?);
                }
            }
        }
    }

    members.merge_repetitions()?;
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(ring: &RingFile) -> Vec<&str> {
        ring.members.iter().map(|member| member.word.as_str()).collect()
    }

    fn hex(start: &str) -> String {
        format!("{start}{}", "ab".repeat(32))
    }

    #[test]
    fn igniters_file_is_read_as_it_is() {
        let first = hex("02");
        let second = hex("03");
        let me = "03".repeat(33);
        let text = format!(
            "declare pub_keys=(\n    {first} # first hop\n    {second} # next\n    \
             {me} # yours (last)\n)\n\n\
             AMOUNT=500000                        # value in satoshis\n\
             OUTGOING_CHAN_ID=749457911902765057  # initial channel\nMAX_FEE=100\n"
        );
        let ring = read(&text).unwrap();
        assert_eq!(words(&ring), [&first, &second, &me]);
        assert_eq!((ring.amount_sat, ring.max_fee_sat), (Some(500_000), Some(100)));
        assert_eq!(ring.channel, Some(749_457_911_902_765_057));
        let short = format!("pub_keys=({first} {second} \"{me}\")\nAMOUNT=\n");
        assert_eq!(words(&read(&short).unwrap()), [&first, &second, &me]);
    }

    #[test]
    fn every_spelling_that_the_shell_accepts_reads_the_same() {
        for text in [
            "declare -a pub_keys=(\n a\n b\n c\n)\ndeclare -i AMOUNT=500000\nreadonly MAX_FEE=100",
            "typeset -ra pub_keys=('a' \\\n \"b\" c); AMOUNT='500k'; export MAX_FEE=100;",
            "pub_keys=(x y)\npub_keys=(a b)\npub_keys+=(c)\nAMOUNT=500,000 # sat\nMAX_FEE=\"100\"",
        ] {
            let ring = read(text).unwrap();
            assert_eq!(words(&ring), ["a", "b", "c"], "{text}");
            assert_eq!((ring.amount_sat, ring.max_fee_sat), (Some(500_000), Some(100)), "{text}");
        }
        let first = hex("02");
        let second = hex("03");
        assert_eq!(words(&read(&format!("{first}, {second}")).unwrap()), [&first, &second]);
    }

    #[test]
    fn a_plain_list_has_keys_or_names_with_anything_beside_them() {
        let key = hex("02");
        let text = format!(
            "# Ring of Friday\n1. ada\n2) The Best Node\n- {} @ 10.0.0.1:9735\nbob, # late\n",
            key.to_uppercase()
        );
        assert_eq!(words(&read(&text).unwrap()), ["ada", "The Best Node", &key, "bob"]);
        assert_eq!(words(&read("21 sats\n2000\nx").unwrap()), ["21 sats", "2000", "x"]);
    }

    #[test]
    fn a_hash_that_may_belong_to_an_alias_is_refused() {
        for row in ["Node #2", "Node#two"] {
            assert!(read(&format!("ada\n{row}")).unwrap_err().message.contains("alias"), "{row}");
        }
        let key = hex("02");
        let ring = read(&format!("#1 ring\nada #late\n{key} #2")).unwrap();
        assert_eq!(words(&ring), ["ada", &key]);
    }

    #[test]
    fn an_invalid_member_is_refused_with_its_line() {
        let error_of = |text: &str| read(text).unwrap_err().message;
        let short = &hex("02")[1..];
        assert!(error_of(&format!("ada\n{short}")).contains("line 2: this key has 65 digits"));
        assert!(error_of(&format!("a\n{}", hex("3a"))).contains("starts with 02 or 03"));
        assert!(
            error_of("pub_keys=(\n _EDIT_ME_\n x\n)").contains("line 2: this is still the sample")
        );
        assert!(error_of("ada\nbob\nAda").contains("line 3: Ada is already on line 1"));
        assert!(error_of("ada").contains("at least 3"));
        assert!(error_of("pub_keys=(\na\nb\n)\nAMOUNT=half").contains("line 5: AMOUNT"));
        assert!(error_of("pub_keys=(a b)\nMAX_FEE=2,50").contains("ambiguous"));
        let many: String = (0..130_000).map(|number| format!("n{number}\n")).collect();
        assert!(error_of(&many).starts_with("line 21: more than 20 members"));
    }
}
