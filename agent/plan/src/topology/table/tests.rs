//! Tables of channels as people and other simulators write them.

use super::*;
use crate::topology::Graph;

fn file(lines: &[&str]) -> Result<Graph, InputError> {
    parse("f", &format!("node1,node2,capacity_sat\n{}\n", lines.join("\n")))
        .map(|table| table.unwrap().graph)
}

const HEADER: &str = "node1,node2,capacity_sat,balance1_sat,fee1_ppm,fee2_ppm,member1,member2";

fn named(rows: &str) -> Result<Topology, InputError> {
    parse("f", &format!("{HEADER}\n{rows}\n")).map(Option::unwrap)
}

#[test]
fn the_example_has_names_fees_balances_and_members() {
    let Topology { graph, first_sat, members, .. } =
        parse("f", include_str!("../../../data/example.csv")).unwrap().unwrap();
    let channel = &graph.channels[0];
    assert_eq!(channel.ends.map(|end| graph.nodes[end].alias.as_str()), ["alice", "bob"]);
    assert_eq!(channel.policies.map(|policy| policy.ppm), [50, 700]);
    assert_eq!(first_sat[&channel.id], 3_600_000);
    let members = members.unwrap();
    let members = graph.nodes.iter().filter(|node| members.contains(&node.pubkey));
    assert!(members.map(|node| &node.alias).eq(["alice", "bob", "carol", "dave"]));
    assert!(graph.notes.is_empty());
}

#[test]
fn variants_of_a_table_with_names_read_like_the_clean_one() {
    let clean = named("Café A,b,3000000,2000000,5,0,yes,no\nb,Café A,4000000,,7,9,no,yes").unwrap();
    for text in [
        "\u{feff}sep=;\r\nMy network;;\r\nNode 1;Node 2;Capacity (sat);Balance 1 (sat);\
             Fee 1 (ppm);Fee 2 (ppm);Member 1;Member 2\r\nCafé A;b;3.000.000;2 000 000;5;;TRUE;\r\n\
             ;;;\r\n B ;CAFÉ\u{a0} a;4000000,00;;7;9;FALSE;\r\n",
        "member1\tnode2\tnode1\tbalance2\tcapacity\tfee1\tfee2\tnote\n\
             x\tb\t\"Café A\"\t1,000,000\t3M\t5 ppm\t0\tnew\n\tCafé A\tb\u{200b}\t\t4000000 sat\t7\t9",
    ] {
        let text = debal_text::decode(text.as_bytes()).unwrap();
        let mut read = topology(&text);
        // The note on the parallel channel names its line.
        assert_eq!(read.graph.notes.len(), 1, "{text}");
        read.graph.notes.clone_from(&clean.graph.notes);
        // The columns keep the names that the file gives them.
        read.columns.clone_from(&clean.columns);
        assert_eq!(read, clean, "{text}");
    }
}

#[test]
fn a_wrong_cell_or_column_is_named() {
    for (row, message) in [
        ("a,c,100,101", "line 2, column balance1_sat: a balance of 101 sat exceeds"),
        ("a,c,100,50%", "line 2, column balance1_sat"),
        ("a,c,100,50,-1", "line 2, column fee1_ppm"),
        ("a,c,100,50,1,1,maybe", "neither yes nor no"),
        ("a,c,100,50,1,1,no", "a is a member in one row"),
        ("a,#REF!,100", "column node2: \"#REF!\" is not a node"),
        (",c,100", "column node1"),
        ("a,c,", "line 2, column capacity_sat"),
        ("a,c,4.00E+06", "may be rounded"),
    ] {
        let error = named(&format!("{row}\na,b,100,50,1,1,yes,yes")).unwrap_err().to_string();
        assert!(error.contains(message), "{row}: {error}");
    }
    let misspelled = parse("f", "node1,node2,capacity,fe1_ppm\na,b,9,9").unwrap().unwrap();
    assert!(misspelled.graph.notes[0].contains("ignored columns: \"fe1_ppm\""));
}

#[test]
fn a_name_with_another_spelling_is_reported() {
    let notes = file(&["a,bob,9", "bob,c,9", "c,a,9", "bob.,c,9"]).unwrap().notes;
    assert_eq!(notes, ["only one row names \"bob.\"; another spelling makes another node"]);
}

#[test]
fn every_line_is_a_channel_open_both_ways() {
    let graph = file(&["7,3,500", "3,9,20", "7,3,500"]).unwrap();
    assert_eq!((graph.nodes.len(), graph.channels.len()), (3, 3));
    assert_eq!(graph.nodes[0].pubkey, numbered_key(3));
    assert_eq!((graph.channels[0].ends, graph.channels[0].capacity_sat), ([1, 0], 500));
    assert!(graph.channels.iter().all(crate::topology::Channel::enabled_both_ways));
}

#[test]
fn a_table_from_a_spreadsheet_is_the_same_graph() {
    let plain = file(&["1,2,1500000", "2,3,2500000"]).unwrap();
    for text in [
        "Capacities,,\n,,\nnode1,node2,capacity_sat\n1,2,1500000\n\n2,3,2500000\n,,\n",
        "\"Node1\";\"Node2\";\"Capacity_sat\"\n\"1\";\"2\";\"1.500.000\"\n2;3;2500000\n",
        "capacity (sat)\tnode1\tnote\tnode2\n1,500,000\t1\tx\t2\n2.5E+06\t2\t\t3\n",
    ] {
        assert_eq!(parse("f", text).unwrap().unwrap().graph, plain, "{text}");
    }
    assert_eq!(parse("f", "1,2,1500000\n").unwrap(), None);
}

#[test]
fn an_invalid_row_is_refused_with_its_line() {
    for (line, words) in [
        ("1,2", "column capacity_sat: a number is missing"),
        ("1,2,3,4", "4 cells, but there are 3 columns"),
        ("1,2,-3", "\"-3\" is not a whole number"),
        ("1,2,1.500", "may be 1500 or a fraction"),
        ("1,1,3", "connects node 1 to itself"),
        ("1,2,0", "has capacity 0 sat"),
        ("4294967296,2,1", "out of range"),
    ] {
        let refused = file(&["5,6,7", line]).unwrap_err().to_string();
        let named = refused.contains("line 3") && refused.contains(words);
        assert!(named, "{line}: {refused}");
    }
    assert!(file(&[]).unwrap_err().to_string().contains("no channel"));
}

fn topology(text: &str) -> Topology {
    parse("f", text).unwrap().unwrap()
}

fn capacities_sat(graph: &Graph) -> Vec<u64> {
    graph.channels.iter().map(|channel| channel.capacity_sat).collect()
}

#[test]
fn tables_of_other_tools_have_the_same_capacities() {
    for text in [
        ",source,target,capacity\n0,0,1,60000.0\n1,1,2,90000.0",
        "# u v capacity\n0 1 6.000000000000000000e+04\n1 2 9.000000000000000000e+04",
        "from,to,capacity_btc\n0,1,0.0006\n1,2,0.0009",
        "node1,node2,capacity\n,,msat\n0,1,60000000\n1,2,90000000",
        "id,edge1,edge2,node1,node2,capacity,is_closed\n0,0,1,0,1,60000000,0\n1,2,3,1,2,90000000,0",
        "edge1_id,edge2_id,node1_id,node2_id,capacity(millisat)\n0,1,0,1,60000000\n2,3,1,2,90000000",
        "edge1,edge2,node1,node2,capacity_sat\n0,1,0,1,60000\n2,3,1,2,90000",
        "node1,node2,channel_id,capacity\n0,1,7,60000\n1,2,8,90000\n1,0,7,60000\n2,1,8,90000",
        "id,reverse_id,src,dst,balance\n0,1,0,1,1\n1,0,1,0,59999\n2,3,1,2,0\n3,2,2,1,90000",
    ] {
        let graph = topology(text).graph;
        assert_eq!(capacities_sat(&graph), [60_000, 90_000], "{text}");
        assert_eq!((graph.nodes.len(), graph.notes), (3, vec![]), "{text}");
    }
}

#[test]
fn each_of_cloths_directions_has_its_balance_and_policy() {
    let text = "id,channel_id,counter_edge_id,from_node_id,to_node_id,balance,fee_base,\
                fee_proportional,min_htlc,timelock\n0,0,1,5,6,20000400,1000,3,1,40\n";
    let Topology { graph, first_sat, .. } =
        topology(&format!("{text}1,0,0,6,5,39999600,0,8,1,144"));
    let channel = &graph.channels[0];
    assert_eq!((capacities_sat(&graph), first_sat[&channel.id]), (vec![60_000], 20_000));
    let policies = channel.policies.map(|policy| (policy.base_msat, policy.ppm, policy.cltv));
    assert_eq!(policies, [(1_000, 3, 40), (0, 8, 144)]);
    assert_eq!(graph.notes, ["1 row (line 2): the balance is rounded down to whole sat"]);

    assert!(parse("f", text).unwrap_err().fix.contains("reverse direction"));
}

#[test]
fn ln_traffic_simulators_policies_belong_to_the_target() {
    let [one, other] = ["02", "03"].map(|start| format!("{start}{}", "ab".repeat(32)));
    let text = format!(
        "snapshot_id,src,trg,channel_id,capacity,disabled,fee_rate_milli_msat\n\
         0,{one},{other},7,60000,True,3.0\n0,{other},{one},7,60000,False,8.0"
    );
    let policies = |text: &str| {
        topology(text).graph.channels[0].policies.map(|policy| (policy.ppm, policy.disabled))
    };
    assert_eq!(policies(&text), [(8, false), (3, true)]);
    assert_eq!(policies(&text.replace("trg", "dst")), [(3, true), (8, false)]);
    assert_eq!(topology(&text).graph.nodes[0].pubkey, one);
}

#[test]
fn every_doubtful_row_is_counted_with_its_reason() {
    for (column, rows, channels, reason) in [
        ("note", "0,1,9\n1,0,9", 2, "kept as a parallel channel"),
        ("id", "0,1,9,1\n1,0,9,2", 2, "kept as a parallel channel"),
        ("scid", "0,1,9,1\n0,1,8,1", 2, "kept as a further channel"),
        ("channel", "0,1,9,0-1\n0,1,9,0-1", 2, "kept as a further channel"),
        ("channel", "0,1,9,0-1\n1,0,9,0-1", 1, "read as the reverse direction"),
        ("channel", "0,1,9,8x1x0\n0,1,9,8x1x0", 1, "skipped, because an earlier row"),
        ("disabled", "0,1,9,no\n1,2,9,yes", 2, "forwards no payments"),
        ("note", "0,1,9\n\"# closed, for now\"", 1, "skipped as a comment"),
        ("scid", "0,1,9,1\n0,1,9,1", 1, "skipped, because an earlier row"),
        ("scid", "0,1,9,1\n1,0,8,1", 1, "the channel keeps the other capacity"),
        ("scid", "0,1,9,1\n1,2,9,7.1E+17", 2, "the id is ignored"),
        ("scid", "0,1,9,1\n1,2,9,2\n1,0,9,1", 2, "used for both directions"),
        ("is_closed", "0,1,9,0\n1,2,9,1", 1, "skipped, because the channel is closed"),
        ("snapshot_id", "0,1,9,0\n1,0,8,1", 1, "skipped, because only the first snapshot_id"),
        ("note", "0,1,9\n#1,2,9", 1, "skipped as a comment"),
        ("note", "0,1,9\n1,2,5000.25", 2, "the capacity is rounded down"),
    ] {
        let graph = topology(&format!("node1,node2,capacity,{column}\n{rows}")).graph;
        assert_eq!((graph.channels.len(), graph.notes.len()), (channels, 1), "{rows}");
        assert!(graph.notes[0].starts_with(&format!("1 row (line 3): {reason}")), "{graph:?}");
    }
}

#[test]
fn balances_may_lack_the_commitment_fee() {
    let Topology { graph, first_sat, .. } =
        topology("node1,node2,capacity,balance1_sat,balance2_sat\na,b,1000000,600000,396530");
    assert_eq!(
        (capacities_sat(&graph), first_sat[&graph.channels[0].id]),
        (vec![1_000_000], 600_000)
    );
    assert!(graph.notes[0].contains("commitment fee"));
}

#[test]
fn an_optional_column_refuses_no_plain_table() {
    for (node, column, value) in [
        ("1", "fee1", "0.05"),
        ("hub", "fee1", "0.05"),
        ("hub", "timelock", "70000"),
        ("1", "fee1_ppm", "4294967296"),
        ("1", "balance1", "0.5"),
        ("1", "balance2_sat", "10"),
        ("1", "member1", "since May"),
    ] {
        let mut read =
            topology(&format!("node1,node2,capacity,{column}\n0,{node},9,1\n{node},2,9,{value}"));
        let note = read.graph.notes.remove(0);
        assert!(note.starts_with(&format!("line 3, column {column}")), "{note}");
        assert_eq!(read, file(&[&format!("0,{node},9\n{node},2,9")]).unwrap().into(), "{column}");
    }
}

#[test]
fn a_column_with_another_meaning_drops_no_channel() {
    let rows = ["a,b,900,800", "a,b,900,700", "b,a,900,600", "b,c,500,0", "c,a,400,0"];
    let header = "node1,node2,capacity_sat,balance1_sat";
    let expected = topology(&format!("{header}\n{}", rows.join("\n")));

    for (column, values, warning) in [
        ("channel", ["public"; 5], "the id is ignored"),
        ("channel", ["private", "public", "private", "public", "public"], "the id is ignored"),
        ("id", ["1", "2", "2", "1", "1"], "the id is ignored"),
        ("channel_id", ["0"; 5], "the id is ignored"),
        ("scid", ["pending", "pending", "pending", "7", "8"], "kept as a parallel channel"),
        ("snapshot_id", ["1", "2", "1", "3", "4"], "do not repeat"),
        ("is_closed", ["yes"; 5], "every channel is closed"),
        ("target_balance", ["450", "450", "450", "250", "200"], "column target_balance"),
    ] {
        let lines = rows.iter().zip(values).map(|(row, value)| format!("{row},{value}\n"));
        let mut read = topology(&format!("{header},{column}\n{}", lines.collect::<String>()));
        assert!(read.graph.notes.concat().contains(warning), "{column}: {:?}", read.graph.notes);
        read.graph.notes.clone_from(&expected.graph.notes);
        assert_eq!(read, expected, "{column}: {values:?}");
    }
}

#[test]
fn a_placeholder_among_ids_leaves_the_other_rows_paired() {
    let rows = "0,1,9,7\n1,0,9,7\n1,2,8,8\n2,1,8,8\n2,3,7,0\n3,0,6,0";
    let graph = topology(&format!("node1,node2,capacity,scid\n{rows}")).graph;
    assert_eq!(capacities_sat(&graph), [9, 8, 7, 6]);
}

#[test]
fn directions_whose_balances_contradict_each_other_refuse_no_table() {
    let read = topology("node1,node2,capacity,balance1_sat,scid\na,b,9,8,7\nb,a,9,8,7");
    assert_eq!((capacities_sat(&read.graph), read.first_sat.len()), (vec![9], 0));
    assert!(read.graph.notes[0].contains("the whole column is ignored"));
}

#[test]
fn a_quoted_comment_is_no_value() {
    let read = named("a,b,900,400,\"# no fees, yet\"\nb,a,900").unwrap();
    assert_eq!(capacities_sat(&read.graph), [900, 900]);
}

#[test]
fn other_cells_decide_whether_a_mark_separates_thousands() {
    for text in [
        "node1,node2,capacity,fee_ppm\n0,1,\"750,000\",\"1,200\"\n1,2,\"4,000,000\"",
        "node1;node2;capacity;fee_ppm\n0;1;750,000;1,200\n1;2;4,000,000",
        "node1;node2;capacity;fee_ppm\n0;1;750.000;1.200\n1;2;4.000.000",
    ] {
        let graph = topology(text).graph;
        assert_eq!(capacities_sat(&graph), [750_000, 4_000_000], "{text}");
        assert_eq!((graph.channels[0].policies[0].ppm, graph.notes), (1_200, vec![]), "{text}");
    }

    let alone = file(&["0,1,\"750,000\""]).unwrap();
    assert_eq!(capacities_sat(&alone), [750_000]);
    assert!(alone.notes[0].contains("thousands separator"));

    for rows in ["0;1;750,000", "0;1;750.000\n1;2;4,000,000", "0;1;750,000\n1;2;4.000.000"] {
        let error = parse("f", &format!("node1;node2;capacity\n{rows}")).unwrap_err();
        assert!(error.problem.contains("may be 750000 or a fraction"), "{rows}");
    }
}

#[test]
fn rows_are_counted_before_any_is_read() {
    let error = file(&[&"1\n".repeat(crate::topology::MAX_CHANNELS + 1)]).unwrap_err();
    assert_eq!(error.problem, "more than 1000000 channels");
}
