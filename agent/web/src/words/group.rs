//! A status's `group` and `cycles` in words, for `debal status` and `debal top`.

use super::{counted, line, plain, sat, span};
use serde_json::Value;

const DAY_S: u64 = 86_400;
const OPEN_CYCLES_SHOWN: usize = 5;
const RESULTS_TO_JUDGE: u64 = 30;

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn members(group: &Value) -> String {
    let offline = each(&group["members"]).filter(|member| member["online"] != true);
    let offline: Vec<String> =
        offline.map(|it| plain(it["alias"].as_str().unwrap_or("-"))).collect();
    let all = each(&group["members"]).count();
    let online = format!("{} of {all} online", all - offline.len());
    if offline.is_empty() { online } else { format!("{online}; offline: {}", offline.join(", ")) }
}

fn leader(group: &Value) -> String {
    if let Some(alias) = group["leader_alias"].as_str() {
        return format!("{} (epoch {})", plain(alias), group["epoch"]);
    }
    line(group["no_leader"].as_str().unwrap_or("being elected"))
}

fn savings(cycles: &Value) -> Option<String> {
    let settled = counted(cycles["committed"].as_u64().filter(|count| *count > 0)?, "cycle");
    let signed = |field: &str| {
        let msat = cycles[field].as_i64().unwrap_or(0);
        format!("{}{}", if msat < 0 { "-" } else { "" }, sat(msat.unsigned_abs()))
    };
    let [saved, moved, cost] = ["saved_msat", "moved_msat", "cost_msat"].map(signed);
    let saved = match cycles["without_quote"].as_u64() {
        None | Some(0) => saved,
        all if all == cycles["committed"].as_u64() => "no quote to compare with".to_owned(),
        Some(count) => format!("{saved}, with no quote for {}", counted(count, "cycle")),
    };
    let since = cycles["since_unix_ms"].as_u64().map(|unix_ms| {
        let (year, month, day) = crate::date(unix_ms / 86_400_000);
        format!(" since {year:04}-{month:02}-{day:02}")
    });
    Some(format!("{saved}; {settled}{} moved {moved} for {cost}", since.unwrap_or_default()))
}

fn rebates(cycles: &Value) -> Option<String> {
    let sums = [
        ("owed_to_us_msat", "due to you"),
        ("owed_by_us_msat", "to pay"),
        ("disputed_msat", "disputed"),
    ];
    let open = sums.into_iter().filter_map(|(field, what)| {
        cycles[field].as_u64().filter(|msat| *msat > 0).map(|msat| format!("{} {what}", sat(msat)))
    });
    Some(open.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

/// The essentials of the node's group, each with a label; nothing for a node that was never in one.
#[must_use]
pub fn group_summary(status: &Value) -> Vec<(&'static str, String)> {
    group_lines(&status["group"], &status["cycles"], true)
}

/// The same. Only `verbose` adds the estimator's record, and the problems of the to-do list.
#[must_use]
pub fn group_lines(group: &Value, cycles: &Value, verbose: bool) -> Vec<(&'static str, String)> {
    let name = plain(group["name"].as_str().unwrap_or("-"));
    let mut lines = match group["state"].as_str() {
        Some("member") => {
            let lines =
                [("group", format!("{name}, {}", members(group))), ("leader", leader(group))];
            lines
                .into_iter()
                .chain(cycles["state"].as_str().map(|it| ("cycles", line(it))))
                .collect()
        }
        Some("joining") => vec![("group", format!("{name}, waiting for the inviter"))],
        _ => Vec::new(),
    };
    lines
        .extend(each(&group["problems"]).filter_map(Value::as_str).map(|it| ("problem", line(it))));
    let open = each(&cycles["open_cycles"]).take(OPEN_CYCLES_SHOWN);
    lines.extend(open.map(|open| ("open cycle", open_cycle(open))));
    lines.extend(last_failure(&cycles["last_failure"]).map(|text| ("last failed", text)));
    lines.extend(estimator(&cycles["estimator"]).map(|text| ("estimator", text)));
    lines.extend(savings(cycles).map(|text| ("saved", text)));
    lines.extend(rebates(cycles).map(|text| ("rebates", text)));
    lines.retain(|(label, _)| verbose || !["problem", "estimator"].contains(label));
    lines
}

/// A cycle's id and amount.
fn cycle(cycle: &Value) -> String {
    let id: String = cycle["id"].as_str().unwrap_or_default().chars().take(8).collect();
    format!("{} of {}", plain(&id), sat(cycle["amount_msat"].as_u64().unwrap_or(0)))
}

fn open_cycle(open: &Value) -> String {
    let age = span(open["age_s"].as_u64().unwrap_or(0));
    let expiry = open["expiry_height"].as_u64();
    let expiry = expiry.map(|height| format!(", expires at about block {height}"));
    format!("{}, for {age}{}", cycle(open), expiry.unwrap_or_default())
}

fn last_failure(failed: &Value) -> Option<String> {
    let age = span(failed["age_s"].as_u64().filter(|age_s| *age_s < DAY_S)?);
    Some(format!("{}, {age} ago: {}", cycle(failed), line(failed["reason"].as_str()?)))
}

/// How well the GNN has predicted this node's own attempts. A log loss is the logarithm of the
/// probability that was typically given to the actual result.
fn estimator(scores: &Value) -> Option<String> {
    const RULE: &str = "the rule that the dearer side is empty";
    let fallback = if scores["rule_in_use"] == true { RULE } else { "a fixed prior" };
    let in_use = if scores["model_in_use"].as_bool()? { "GNN" } else { fallback };
    let percent = |field: &str| Some((100.0 * (-scores[field].as_f64()?).exp()).round());
    let model = percent("model_loss")?;
    let fixed = percent("bounds_loss")?;
    let rule = percent("rule_loss").map(|rule| format!(", {RULE} {rule} %")).unwrap_or_default();
    Some(match scores["results"].as_u64()? {
        0 => format!("{in_use}; this node has not yet tried a hop with an uncertain result"),
        count => format!(
            "{in_use}; over {} the GNN typically gave the actual result {model} %{rule}, and a \
             fixed prior {fixed} %{}",
            counted(count, "uncertain hop"),
            if count < RESULTS_TO_JUDGE { "; too few to judge" } else { "" }
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_summary_names_offline_members_and_sums_up_the_cycles() {
        let member =
            |alias, role, online| json!({ "alias": alias, "role": role, "online": online });
        let members = [
            member("ada", "voter", true),
            member("bob", "voter", false),
            member("eve", "guest", false),
        ];
        let status = json!({
            "group": { "state": "member", "name": "ring", "no_leader": "No quorum", "members": members },
            "cycles": { "committed": 22, "moved_msat": 1_980_000_000, "cost_msat": -2_000,
                "saved_msat": 340_000, "disputed_msat": 5_000,
                "open_cycles": [{ "id": "3f2a1b9c77", "amount_msat": 599_999_000, "age_s": 240, "expiry_height": 912 }],
                "last_failure": { "id": "0c", "amount_msat": 90_000_000, "age_s": 5, "reason": "no route" },
                "estimator": { "model_in_use": false, "model_loss": 0.7, "bounds_loss": 0.55,
                    "rule_in_use": true, "rule_loss": 0.5, "results": 40 } },
        });
        let lines =
            group_summary(&status).into_iter().map(|(label, text)| format!("{label} {text}"));
        let expected = [
            "group ring, 1 of 3 online; offline: bob, eve",
            "leader No quorum",
            "open cycle 3f2a1b9c of 599,999 sat, for 4 min, expires at about block 912",
            "last failed 0c of 90,000 sat, 5 s ago: no route",
            "estimator the rule that the dearer side is empty; over 40 uncertain hops the GNN \
             typically gave the actual result 50 %, the rule that the dearer side is empty 61 %, \
             and a fixed prior 58 %",
            "saved 340 sat; 22 cycles moved 1,980,000 sat for -2 sat",
            "rebates 5 sat disputed",
        ];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
        assert_eq!(group_summary(&json!({ "group": null, "cycles": null })), []);
    }

    #[test]
    fn savings_say_when_there_was_no_quote() {
        let text = |without_quote: u64| {
            let cycles = json!({ "committed": 11, "without_quote": without_quote });
            savings(&cycles).unwrap().split(';').next().unwrap().to_owned()
        };
        assert_eq!(text(11), "no quote to compare with");
        assert_eq!(text(3), "0 sat, with no quote for 3 cycles");
    }
}
