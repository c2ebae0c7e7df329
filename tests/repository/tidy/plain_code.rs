//! Doc comments name their subject, and each `let` binds one value.

use super::{assert_none, files};

/// First words that make a reader look elsewhere for a comment's subject.
const VAGUE_OPENINGS: &str = "It, Its, They, Their, Theirs, Them, That, Those, These, This is, \
    What, Whatever, Which, Who, Whoever, Whose, Same, The same, The ones, Likewise, As above";

/// The offences that a directory may still have. Lower these numbers, and never raise them.
struct Ceiling {
    directory: &'static str,
    vague_comments: usize,
    packed_lets: usize,
}

/// A file counts towards the first directory that contains it.
const CEILINGS: [Ceiling; 5] = [
    Ceiling { directory: "crypto/", vague_comments: 0, packed_lets: 0 },
    Ceiling { directory: "protocol/src/", vague_comments: 0, packed_lets: 0 },
    Ceiling { directory: "agent/rebalance/src/group/", vague_comments: 0, packed_lets: 0 },
    Ceiling { directory: "agent/src/group/", vague_comments: 0, packed_lets: 0 },
    Ceiling { directory: "", vague_comments: 51, packed_lets: 53 },
];

fn opens_vaguely(comment: &str) -> bool {
    let continues_word = |character: char| character.is_alphanumeric() || "-_".contains(character);
    VAGUE_OPENINGS
        .split(", ")
        .filter_map(|opening| comment.trim_start().strip_prefix(opening))
        .any(|rest| !rest.starts_with(continues_word))
}

/// The indices of the lines that begin a doc comment without naming its subject.
fn vague_comments(lines: &[&str]) -> Vec<usize> {
    let is_vague = |index: &usize| {
        ["///", "//!"].iter().any(|marker| {
            let is_first = *index == 0 || !lines[index - 1].starts_with(marker);
            is_first && lines[*index].strip_prefix(marker).is_some_and(opens_vaguely)
        })
    };
    (0..lines.len()).filter(is_vague).collect()
}

/// Whether an expression is one tuple or array, and ends its statement.
fn is_tuple_or_array(expression: &str) -> bool {
    let mut depth = 0;
    for (offset, character) in expression.char_indices() {
        match character {
            '(' | '[' => depth += 1,
            ')' | ']' if depth == 1 => return expression[offset + 1..].starts_with(';'),
            ')' | ']' => depth -= 1,
            _ if depth == 0 => return false,
            _ => {}
        }
    }
    false
}

/// The indices of the lines that begin a `let` which packs values only to unpack them again.
/// A `let` with an `else` tests its values together, and does not count.
fn packed_lets(lines: &[&str]) -> Vec<usize> {
    let is_packed = |index: &usize| {
        if !lines[*index].starts_with("let (") && !lines[*index].starts_with("let [") {
            return false;
        }
        let code = lines[*index..].join(" ");
        code.split_once('=').is_some_and(|(_, value)| is_tuple_or_array(value.trim_start()))
    };
    (0..lines.len()).filter(is_packed).collect()
}

/// Fails if `find` reports more lines in a directory than its `allowance`.
fn assert_within_ceilings(
    rule: &str,
    find: fn(&[&str]) -> Vec<usize>,
    allowance: fn(&Ceiling) -> usize,
) {
    let mut offenders = vec![Vec::new(); CEILINGS.len()];
    for (name, text) in files("rs") {
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        let row = CEILINGS.iter().position(|ceiling| name.starts_with(ceiling.directory)).unwrap();
        let describe = |index: usize| format!("{name}:{}: {}", index + 1, lines[index]);
        offenders[row].extend(find(&lines).into_iter().map(describe));
    }

    for (ceiling, found) in CEILINGS.iter().zip(&offenders) {
        let allowed = allowance(ceiling);
        if found.len() > allowed {
            assert_none(&format!("{rule} ({} found, {allowed} allowed)", found.len()), found);
        }
    }
}

#[test]
fn doc_comments_name_their_subject() {
    let rule = "begin a new doc comment with its subject";
    assert_within_ceilings(rule, vague_comments, |ceiling| ceiling.vague_comments);
}

#[test]
fn each_let_binds_one_value() {
    let rule = "give each new value a `let` of its own";
    assert_within_ceilings(rule, packed_lets, |ceiling| ceiling.packed_lets);
}

#[test]
fn only_the_opening_of_a_comment_can_be_vague() {
    let lines = [
        "//! What a node signs.",
        "/// The same, but in sat.",
        "const FEE: u64 = 1;",
        "/// Items of the list.",
        "/// It may be empty.",
        "struct List;",
        "/// It's empty.",
    ];
    assert_eq!(vague_comments(&lines), [0, 1, 6]);
}

#[test]
fn only_a_tuple_that_is_built_to_be_unpacked_counts() {
    let lines = [
        "let (low, high) = (edge(0), edge(1));",
        "let (low, high): (u64, u64) =",
        "(0, 1);",
        "let [low, high] = [0, 1];",
        "let (low, high) = edges(0);",
        "let (low, high) = (0..9).partition(is_low);",
        "let (Some(low), Some(high)) = (low, high) else { return };",
        "let edges = (low, high);",
    ];
    assert_eq!(packed_lets(&lines), [0, 1, 3]);
}
