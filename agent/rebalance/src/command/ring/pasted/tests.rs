//! Lists as people paste them, and the members that they must give.

use crate::command::ring::{MemberList, file};

const NAMES: [&str; 4] = ["$A", "$B", "$C", "$D"];

fn key(name: &str) -> String {
    format!("02{}", name[1..].to_lowercase().repeat(64))
}

fn filled(text: &str) -> String {
    NAMES.iter().fold(text.to_owned(), |text, name| text.replace(name, &key(name)))
}

/// Parses a member list, and returns its entries or the error as text.
fn read(text: &str) -> String {
    let result = MemberList::read(&filled(text));
    let result = result.map_or_else(|failure| failure.message, |list| list.entries().join(" "));
    NAMES.iter().fold(result, |text, name| text.replace(&key(name), name))
}

#[test]
fn every_layout_gives_the_same_members_in_ring_order() {
    for text in [
        "$A,$C, $B\n",
        "\u{feff}$A\r$C\r\n$B",
        "Our members: $A -> $C -> $B -> $A",
        "ada $A cyd $C bob $B",
        "sep=;\nReport;;\n;;\nName;Pub Key;sat\nada;$A;1\ncyd;$C;1\nbob;$B;1\nTotal;;3",
        "#,name,pubkey\n1,\"ada\nlovelace\",$A\n2,#cyd,$C\n3,Hub #2,$B",
        "| Wer | Knoten |\n|---|:-:|\n| ada | `$A` |\n| cyd | $C |\n| bob | $B |",
        "alias   pubkey\nada $A\ncyd $C\nbob $B",
        "🔥 Ring of Fire #42\n1. $A @ada\n2. $C\n3. $B\n\nPlease open your channels by Friday!",
        "```text\nada:\n$A\ncyd:\n$C\nbob:\n$B\n```",
        "#1 $A\n#2 $C\n#3 $B",
        "[group]\nmembers = [\n \"$A\",\n \"$C\",\n #\"$D\",\n \"$B\",\n]",
        r#"["$A","$C","$B"]"#,
        r#"{"zoe": "$A", "cyd": "$C", "bob": "$B"}"#,
        "{\"name\":\"x\",\n\"hops\":[{\"alias\":\"#a\",\n\"id\":\"$A\"},{\"id\":\"$C\"},\"$B\"]}",
        "$A https://x.example/node/$A\n$C\nhttps://x.example/$C\n$B",
        "from,to,id\n$A,$C,1\n$B,$A,2\n$C,$B,3",
        "$A # replaces $D\n# dan $D\n$C\n$B\n$A",
        "pub_keys=(\n$A # first\n$C\n$B\n)\nAMOUNT=5000",
    ] {
        assert_eq!(read(text), "$A $C $B", "{text}");

        let ring = file::read(&filled(text)).unwrap();
        let words: Vec<String> = ring.members.into_iter().map(|member| member.word).collect();
        assert_eq!(words.join(" "), filled("$A $C $B"), "{text}");
    }
}

#[test]
fn an_address_is_kept_wherever_it_is_written() {
    for (text, address) in [
        ("$A@Node.example:9736, # ada", "node.example:9736"),
        ("$A@abc.onion", "abc.onion:9735"),
        ("$A@lnd_1", "lnd_1:9735"),
        ("Mine is $A@node.example:9736.", "node.example:9736"),
        ("- $A @ [2001:db8::1]:9736", "[2001:db8::1]:9736"),
        ("[$A@[2001:db8::1]]", "[2001:db8::1]:9735"),
        ("$A@2001:db8::1", "[2001:db8::1]:9735"),
        ("$A,$A@node.example", "node.example:9735"),
        ("$A\n$A@node.example", "node.example:9735"),
        ("shop.example,$A,Hub #2,192.0.2.7:9736", "192.0.2.7:9736"),
        ("$A (Hub #2) 192.0.2.7:9736", "192.0.2.7:9736"),
        ("$A C# node 192.0.2.7:9736", "192.0.2.7:9736"),
        ("key,host,port\n$A,192.0.2.7,9736", "192.0.2.7:9736"),
        (r#"[{"id": "$A", "host": "node.example", "port": 9736}]"#, "node.example:9736"),
    ] {
        assert_eq!(read(text), format!("$A@{address}"), "{text}");
    }
}

#[test]
fn a_possible_member_or_address_is_never_dropped() {
    for (text, cause) in [
        ("The Best Node\n\n$A\n$B", "line 1: The Best Node is no full key"),
        ("$A\n⚡\n$B", "line 2: ⚡ is no full key"),
        ("$A\n$B\nRing Leader", "line 3"),
        ("cyd:\nada: $A\nbob: $B", "line 1"),
        ("1. $A\n2. $B\n3. Hugo will send us his key by tomorrow night", "line 3"),
        ("name,key\nRing Leader,\nada,$A\nbob,$B", "line 2"),
        ("name,key\nada,$A\n#hub,\nbob,$B", "line 3"),
        ("[\"$A\",\n{\"alias\": \"cyd\"},\n\"$B\"]", "line 2: cyd is no full key"),
        ("$A,$B,cyd", "\"cyd\" is no full key"),
        ("$A cyd $B", "\"cyd\" is no full key"),
        ("$A,$Bb\n$C", "67 digits"),
        ("$A$B\n\n$C\n$D", "line 1"),
        ("ada,$A\n#hub,$C\nbob,$B", "line 2: the # may be"),
        ("$A,$B,#$C,$D", "line 1: the # may be"),
        ("$A\n$B\ncyd # replaces $C", "line 3: cyd is no full key"),
        ("$A\n$B\ncyd #was $C", "line 3: cyd is no full key"),
        ("$A\n#hub,$C\n$B", "line 2: the # may be"),
        ("ada: $A\n#hub: $C\nbob: $B", "line 2: the # may be"),
        ("⚡ $A\n#1 hub! $C\n$B", "line 2: the # may be"),
        ("1. ada - $A\n2. #hub - $C\n3. bob - $B", "line 2: the # may be"),
        ("ada $A #hub $C bob $B", "line 1: the # may be"),
        ("#1 $A\n#2 #hub $C\n#3 $B", "line 2: the # may be"),
        ("$A\n$B\n// $C", "struck out"),
        ("$A\n$B\n$B\n$C", "line 3: $B is already on line 2"),
        ("$A@node.example:97350\n$B", "line 1: the address is invalid"),
        ("$A@ada.example\n$A@bob.example\n$C", "line 2: $A is already on line 1"),
        ("[{\"id\": \"$A\",\n\"sat\": 1,}]", "not valid JSON: trailing comma at line 2"),
        ("# $A,$B", "no node key"),
    ] {
        assert!(read(text).contains(cause), "{text}: {}", read(text));
    }
}

#[test]
fn skipped_titles_and_keys_are_reported() {
    let list = MemberList::read(&filled("Our ring\n$A\n# $C\n$B")).unwrap();
    let expected = ["line 1 has no key, and was skipped", "line 3: a key in a comment was skipped"];
    assert_eq!(list.notes, expected);
}

#[test]
fn a_payment_needs_no_address_and_accepts_an_alias_that_looks_like_a_title() {
    let ring = file::read(&filled("Ring Leader\nbob\n$A@host:port")).unwrap();
    assert_eq!(ring.members.len(), 3);
}

#[test]
fn a_comment_without_a_space_is_skipped_with_a_note() {
    for text in [
        "$A\n#left: $D\n$B",
        "$A\n#4. $D\n$B",
        "1. $A\n#2. $D\n3. $B",
        "1. ada $A\n#2. dan $D\n3. bob $B",
        "- ada: $A\n#- dan: $D\n- bob: $B",
        "ada,$A\n#left: $D\nbob,$B",
        "https://x.example/$A\n#https://x.example/$D\n$B",
        "$A\n##old order: $D $C\n$B",
        "$A\n$B #replaces $D",
        "\n$A,$B #left: $D",
    ] {
        assert_eq!(read(text), "$A $B", "{text}");
        let notes = MemberList::read(&filled(text)).unwrap().notes;
        assert_eq!(notes, ["line 2: a key in a comment was skipped"], "{text}");
    }

    let ring = file::read(&filled("1. ada\n2. bob #was $B\n#3. $C\n#4. $D")).unwrap();
    let again = file::read(&filled("1. ada\n2. bob\n#3. $C\n#4. $D")).unwrap();
    assert_eq!(ring, again);
    assert_eq!(ring.members.len(), 2);
}

#[test]
fn an_address_in_a_comment_is_not_saved() {
    for member in ["$A", "$A@node.example:9736"] {
        for comment in ["#was 192.0.2.2", "#192.0.2.2:9735, until May", "#was $A@192.0.2.2"] {
            let text = format!("{member} {comment}");
            assert_eq!(read(&text), member);

            let notes = MemberList::read(&filled(&text)).unwrap().notes;
            assert_eq!(notes, ["line 1: an address in a comment was skipped"], "{text}");
        }
    }
}

#[test]
fn a_hash_inside_an_alias_does_not_hide_the_address() {
    assert_eq!(read("$A Lightning#One 192.0.2.7:9735"), "$A@192.0.2.7:9735");

    assert_eq!(read("$A#was 192.0.2.2"), "$A");
    assert_eq!(read("$A ada# was 192.0.2.2"), "$A");
    assert_eq!(read("$A 192.0.2.7:9735#old"), "$A@192.0.2.7:9735");
}

#[test]
fn an_address_after_a_hash_that_may_start_a_comment_is_named() {
    let notes = |text: &str| MemberList::read(&filled(text)).unwrap().notes;

    for text in ["$A bob# was 192.0.2.9\n$B ada 192.0.2.7", "$A b# was 192.0.2.9"] {
        let [note] = &notes(text)[..] else { panic!("{text}") };
        assert!(note.starts_with("line 1") && note.contains("192.0.2.9 as the member's"), "{note}");
    }
    assert_eq!(notes("$A,C# node,192.0.2.9"), [""; 0]);
}

#[test]
fn the_first_of_two_addresses_is_saved_and_named() {
    for text in [
        "$A@192.0.2.7 $A@abc.onion",
        "$A@192.0.2.7:9735 (Tor: abc.onion:9735)",
        "$A@192.0.2.7\n$A@abc.onion",
        "key,host,tor\n$A,192.0.2.7,abc.onion",
        "key,address\n$A,\"192.0.2.7:9735, abc.onion\"",
        r#"[{"id": "$A", "uris": ["$A@192.0.2.7", "$A@abc.onion"]}]"#,
    ] {
        assert_eq!(read(text), "$A@192.0.2.7:9735", "{text}");
        let notes = MemberList::read(&filled(text)).unwrap().notes.concat();
        assert!(notes.ends_with("saved: 192.0.2.7:9735, not abc.onion:9735"), "{text}: {notes}");
    }
}

#[test]
fn a_host_may_resemble_a_key() {
    for host in
        ["02abcdef0123456789.example", "ln-03abcdef0123456789", "$C.example", &"x".repeat(60)]
    {
        let member = format!("$A@{host}:9735");
        assert_eq!(read(&format!("{member},$B")), format!("{member} $B"));
    }
}
