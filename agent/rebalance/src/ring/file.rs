//! The members of a ring as people write them down: `igniter.conf`, or one key or name a line.
//!
//! It must never leave out a line that it does not understand: a ring with one member missing is
//! another ring.

use crate::failure::Failure;
use debal_text::amount;
use debal_types::ChannelId;

/// A node's key has so many digits.
const KEY_DIGITS: usize = 66;
/// Words of so many digits were meant to be a key.
const NEARLY_KEY: std::ops::RangeInclusive<usize> = 58..=74;
/// An onion has room for so many hops.
const MOST: usize = 20;

/// One member as it is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    /// A key, or a name.
    pub word: String,
    /// The line, from 1.
    pub line: usize,
}

/// A file with a ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RingFile {
    /// The members in the order of the circle.
    pub members: Vec<Listed>,
    /// `AMOUNT`, sat.
    pub amount_sat: Option<u64>,
    /// `OUTGOING_CHAN_ID`.
    pub channel: Option<u64>,
    /// `MAX_FEE`, sat.
    pub max_fee_sat: Option<u64>,
}

fn invalid(line: usize, text: impl std::fmt::Display) -> Failure {
    Failure::invalid(format!("line {line}: {text}"))
}

/// The name and value of a shell assignment, after any `declare -a` or the like.
fn assignment(statement: &str) -> Option<(&str, &str)> {
    let (head, value) = statement.split_once('=')?;
    let mut words = head.split_whitespace().rev();
    let name = words.next()?;
    let declares = ["export", "declare", "readonly", "typeset", "local"];
    let plain = words.all(|word| declares.contains(&word) || word.starts_with('-'));
    plain.then(|| (name, value.trim().trim_matches(['"', '\''])))
}

/// The statements of a line of shell.
fn statements(row: &str) -> impl Iterator<Item = &str> {
    row.split('#').next().unwrap_or_default().split(';')
}

/// Reads one of igniter's settings.
fn setting(ring: &mut RingFile, line: usize, name: &str, text: &str) -> Result<(), Failure> {
    let wrong = |error: &dyn std::fmt::Display| invalid(line, format!("{name}: {error}"));
    let text = Some(text).filter(|text| !text.is_empty());
    match name {
        "AMOUNT" => {
            ring.amount_sat = text.map(crate::cli::sat).transpose().map_err(|it| wrong(&it))?;
        }
        "MAX_FEE" => {
            ring.max_fee_sat = text.map(amount::sat).transpose().map_err(|it| wrong(&it))?
        }
        "OUTGOING_CHAN_ID" => {
            let id = text.map(str::parse::<ChannelId>).transpose().map_err(|it| wrong(&it))?;
            ring.channel = id.map(|id| id.0);
        }
        _ => {}
    }
    Ok(())
}

/// The key in a row, if there is one: other text beside it is a note.
fn key(line: usize, row: &str) -> Result<Option<String>, Failure> {
    let mut words = row.split(|c: char| !c.is_ascii_alphanumeric());
    let long = |word: &&str| word.len() == KEY_DIGITS || NEARLY_KEY.contains(&word.len());
    let Some(word) = words.find(long) else { return Ok(None) };
    let fault = if let Some(odd) = word.chars().find(|c| !c.is_ascii_hexdigit()) {
        format!("{odd:?} is not a hex digit")
    } else if word.len() != KEY_DIGITS {
        format!("this key has {} digits, not {KEY_DIGITS}", word.len())
    } else if !word.starts_with("02") && !word.starts_with("03") {
        "a public key starts with 02 or 03".to_owned()
    } else {
        return Ok(Some(word.to_lowercase()));
    };
    Err(invalid(line, format!("{fault}; copy it again")))
}

/// A name without the number or the mark that lists have before it.
fn name(row: &str) -> &str {
    let row = row.trim().trim_start_matches(['-', '*', '>']).trim_start();
    let digits = row.trim_start_matches(|c: char| c.is_ascii_digit());
    let rest = digits.strip_prefix(['.', ')']).filter(|_| digits.len() < row.len());
    rest.filter(|rest| rest.starts_with(' ')).unwrap_or(row).trim().trim_matches(['"', ',', ';'])
}

fn listed(line: usize, row: &str) -> Result<Option<Listed>, Failure> {
    let row = row.split('#').next().unwrap_or_default();
    if row.trim().is_empty() {
        return Ok(None);
    }
    if row.contains("_EDIT_ME_") {
        let text = "this is still the sample: remove _EDIT_ME_, and put your members' keys here";
        return Err(invalid(line, text));
    }
    let word = match key(line, row)? {
        Some(key) => key,
        None => name(row).to_owned(),
    };
    Ok((!word.is_empty()).then_some(Listed { word, line }))
}

/// Reads a ring.
///
/// # Errors
/// A line that cannot be a member, a member twice, too few or too many.
pub fn read(text: &str) -> Result<RingFile, Failure> {
    let mut ring = RingFile::default();
    let lists_keys = |statement| assignment(statement).is_some_and(|(name, _)| name == "pub_keys");
    if text.lines().flat_map(statements).any(lists_keys) {
        igniter(&mut ring, text)?;
        return checked(ring);
    }
    for (line, row) in (1..).zip(text.lines()) {
        let (row, comment) = row.split_once('#').unwrap_or((row, " "));
        let words = row.split(|c: char| !c.is_ascii_alphanumeric());
        let keys = words.filter(|word| word.len() == KEY_DIGITS);
        let may_be_alias = comment.starts_with(|first: char| first.is_ascii_digit())
            || (!comment.starts_with(' ') && row.ends_with(char::is_alphanumeric));
        if may_be_alias && !name(row).is_empty() && keys.clone().count() == 0 {
            let text = "the # may be part of the alias or start a comment: use the node's key, or \
                        put spaces around the #";
            return Err(invalid(line, text));
        }
        if keys.clone().count() > 1 {
            keys.into_iter().try_for_each(|key| add(&mut ring, line, key))?;
        } else {
            add(&mut ring, line, row)?;
        }
    }
    checked(ring)
}

/// Reads `igniter.conf`. Outside of `pub_keys=(...)` there are settings and, in older versions, a
/// whole script.
fn igniter(ring: &mut RingFile, text: &str) -> Result<(), Failure> {
    let mut inside = false;
    for (line, row) in (1..).zip(text.lines()) {
        for mut statement in statements(row) {
            match assignment(statement).filter(|_| !inside) {
                Some((name @ ("pub_keys" | "pub_keys+"), value)) => {
                    if name == "pub_keys" {
                        ring.members.clear();
                    }
                    (inside, statement) = (true, value.trim_start_matches('('));
                }
                Some((name, value)) => setting(ring, line, name, value)?,
                None => {}
            }
            if inside {
                let (list, rest) = statement.split_once(')').unzip();
                inside = rest.is_none();
                let mut words = list.unwrap_or(statement).split_whitespace();
                words.try_for_each(|word| add(ring, line, word.trim_matches(['\'', '\\', '('])))?;
            }
        }
    }
    Ok(())
}

fn add(ring: &mut RingFile, line: usize, text: &str) -> Result<(), Failure> {
    ring.members.extend(listed(line, text)?);
    if ring.members.len() > MOST {
        let text = format!("more than {MOST} members do not fit in one route; split the ring");
        return Err(invalid(line, text));
    }
    Ok(())
}

fn checked(ring: RingFile) -> Result<RingFile, Failure> {
    for (at, one) in ring.members.iter().enumerate() {
        let before = ring.members.iter().take(at);
        let mut same = before.filter(|other| other.word.eq_ignore_ascii_case(&one.word));
        if let Some(other) = same.next() {
            let text = format!("{} is already on line {}; remove one", one.word, other.line);
            return Err(invalid(one.line, text));
        }
    }
    match ring.members.len() {
        0 | 1 => Err(Failure::invalid(
            "a ring needs at least 3 members: write one key or alias per line, in ring order",
        )),
        _ => Ok(ring),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(ring: &RingFile) -> Vec<&str> {
        ring.members.iter().map(|one| one.word.as_str()).collect()
    }

    fn hex(start: &str) -> String {
        format!("{start}{}", "ab".repeat(32))
    }

    #[test]
    fn igniters_file_is_read_as_it_is() {
        let (one, two, me) = (hex("02"), hex("03"), "03".repeat(33));
        let text = format!(
            "declare pub_keys=(\n    {one} # first hop\n    {two} # next\n    {me} # yours (last)\n)\n\n\
             AMOUNT=500000                        # value in satoshis\n\
             OUTGOING_CHAN_ID=749457911902765057  # initial channel\nMAX_FEE=100\n"
        );
        let ring = read(&text).unwrap();
        assert_eq!(words(&ring), [&one, &two, &me]);
        assert_eq!((ring.amount_sat, ring.max_fee_sat), (Some(500_000), Some(100)));
        assert_eq!(ring.channel, Some(749_457_911_902_765_057));
        let short = format!("pub_keys=({one} {two} \"{me}\")\nAMOUNT=\n");
        assert_eq!(words(&read(&short).unwrap()), [&one, &two, &me]);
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
        let (one, two) = (hex("02"), hex("03"));
        assert_eq!(words(&read(&format!("{one}, {two}")).unwrap()), [&one, &two]);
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
    fn what_cannot_be_a_member_is_refused_with_its_line() {
        let said = |text: &str| read(text).unwrap_err().message;
        let short = &hex("02")[1..];
        assert!(said(&format!("ada\n{short}")).contains("line 2: this key has 65 digits"));
        assert!(said(&format!("a\n{}", hex("3a"))).contains("starts with 02 or 03"));
        assert!(said("pub_keys=(\n _EDIT_ME_\n x\n)").contains("line 2: this is still the sample"));
        assert!(said("ada\nbob\nAda").contains("line 3: Ada is already on line 1"));
        assert!(said("ada").contains("at least 3"));
        assert!(said("pub_keys=(\na\nb\n)\nAMOUNT=half").contains("line 5: AMOUNT"));
        assert!(said("pub_keys=(a b)\nMAX_FEE=2,50").contains("ambiguous"));
        let many: String = (0..130_000).map(|number| format!("n{number}\n")).collect();
        assert!(said(&many).starts_with("line 21: more than 20 members"));
    }
}
