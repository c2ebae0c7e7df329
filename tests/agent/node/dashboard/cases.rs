//! The actions that concern one node, in an order in which each prepares the next.

use super::operator::Case;
use super::operator::Step::{Choose, Click, Fill, Sees, Visit};

/// From the first visit to a fee that was set by hand and is released.
pub fn of_fees() -> Vec<Case> {
    vec![
        Case {
            action: "first_visit",
            op: "check_settings",
            steps: vec![
                Click("#setup [value=suggest]"),
                Click("#setup [value=next]"),
                Fill("#setup [data-unit]", "5k".into()),
            ],
            button: "#setup [value=next]",
            effect: vec![Sees("#setup", "Step 2 of 3")],
        },
        Case {
            action: "first_visit",
            op: "save_settings",
            steps: vec![
                Click("#setup [value=next]"),
                Click("#setup [value='rules.conf']"),
                Sees("#setup .preview", "would change now"),
            ],
            button: "#setup [value=next]",
            effect: vec![Sees("#mode", "Suggest mode")],
        },
        Case {
            action: "approve",
            op: "approve",
            steps: vec![Visit("")],
            button: "#todo [aria-label^='Approve: Raise']",
            effect: vec![Visit("fees"), Sees("#fees", "→ 2,345 ppm")],
        },
        Case {
            action: "decline",
            op: "decline",
            steps: vec![Visit("")],
            button: "#todo [aria-label^='Decline: Raise']",
            effect: vec![Visit("history"), Sees("#events", "Declined: ")],
        },
        Case {
            action: "revert_fee",
            op: "roll_back_fee",
            steps: vec![Visit("fees")],
            button: "#fees button",
            effect: vec![Sees("#fees", "2,345 → ")],
        },
        Case {
            action: "set_fee",
            op: "set_fee",
            steps: vec![Click("#fee-open"), Fill("#fee [name=rate]", "1.9k".into())],
            button: "#fee .main",
            effect: vec![Sees("#held", "1,900 ppm")],
        },
        Case {
            action: "revert_held_fee",
            op: "revert_held_fee",
            steps: vec![Sees("#fees", "by hand")],
            button: "#fees button",
            effect: vec![Sees("#fees", "1,900 → ")],
        },
        Case {
            action: "release_fee",
            op: "release_fee",
            steps: vec![],
            button: "#held .items button",
            effect: vec![Sees("#held", "None.")],
        },
    ]
}

pub fn of_a_node(webhook: &str) -> Vec<Case> {
    let mut cases = of_fees();
    cases.extend(of_rebalancing());
    cases.extend(of_settings(webhook));
    cases
}

fn of_rebalancing() -> Vec<Case> {
    vec![
        Case {
            action: "pause",
            op: "set_rebalancing",
            steps: vec![Visit("")],
            button: "#pause",
            effect: vec![Sees("#mode", "paused")],
        },
        Case {
            action: "resume",
            op: "set_rebalancing",
            steps: vec![],
            button: "#todo [aria-label^=Resume]",
            effect: vec![Sees("#pause", "Pause")],
        },
        Case {
            action: "rebalance",
            op: "run_rebalance",
            steps: vec![
                Visit("channels"),
                Click("#rebalance-open"),
                Fill("#rebalance [name=amount]", "100k".into()),
                Fill("#rebalance [name=ppm]", "5000".into()),
            ],
            button: "#rebalance [value=pay]",
            effect: vec![
                Visit("history"),
                Click("[value=rebalances]"),
                Sees("#activity", "100,000"),
            ],
        },
        Case {
            action: "channel_settings",
            op: "set_channel_settings",
            steps: vec![
                Visit("channels"),
                Click(".name"),
                Click("#channel .buttons :nth-child(4)"),
                Fill("dialog[open] [name=target]", "40".into()),
            ],
            button: "#settings [value=save]",
            effect: vec![Sees("#channel .facts", "2,000,000 sat (40 %)")],
        },
    ]
}

fn of_settings(webhook: &str) -> Vec<Case> {
    vec![
        Case {
            action: "choose_rules",
            op: "save_settings",
            steps: vec![
                Visit("fees"),
                Click("#rules [value='learned-fees.conf']"),
                Sees("#rules .preview", "would change now"),
            ],
            button: "#rules .main",
            effect: vec![Visit("channels"), Sees("#rows", "learned")],
        },
        Case {
            action: "bound_learned_fees",
            op: "bound_learned_fees",
            steps: vec![Visit("fees"), Fill("#bounds [name=max]", "3k".into())],
            button: "#bounds .main",
            effect: vec![Visit("history"), Sees("#events", "to 3000 ppm")],
        },
        Case {
            action: "save_settings",
            op: "save_settings",
            steps: vec![
                Visit("settings"),
                Fill("#limits [name='rebalancing.budget_day_sat']", "6k".into()),
            ],
            button: "#limits .main",
            effect: vec![Visit(""), Sees(".budgets", "of 6,000 sat")],
        },
        Case {
            action: "save_notifications",
            op: "save_notifications",
            steps: vec![
                Visit("settings"),
                Choose("#notifications [name=service]", "webhook"),
                Fill("#notifications [name=url]", webhook.to_owned()),
            ],
            button: "#notifications [value=save]",
            effect: vec![Sees("#messages", "Sent by webhook.")],
        },
        Case {
            action: "test_message",
            op: "test_message",
            steps: vec![],
            button: "#test",
            effect: vec![],
        },
    ]
}
