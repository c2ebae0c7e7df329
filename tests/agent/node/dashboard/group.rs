//! The actions that need other members. A scripted agent offers them, and accepts each.

#[allow(dead_code, reason = "it is shared with the dashboard's own tests")]
#[path = "../../../../agent/web/tests/suite/fake/mod.rs"]
mod fake;

use super::operator::Step::{Fill, Patch, Sees, Visit};
use super::operator::{Case, Operator, PASSWORD, Step};
use debal_web::{Access, Answer, ControlRequest, NEEDS_PASSWORD, Refusal, Setup, Source, Web};
use fake::Fake;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

struct Member {
    fake: Fake,
    /// The replaced parts of the status, by their JSON pointers.
    patches: Mutex<BTreeMap<&'static str, Value>>,
}

#[async_trait::async_trait]
impl Source for Member {
    async fn ask(&self, request: ControlRequest) -> Answer {
        match request {
            ControlRequest::Administer { action, has_password: false }
                if Access::of(&action) != Access::Session =>
            {
                Err(Refusal::new(NEEDS_PASSWORD, "this change needs the password"))
            }
            ControlRequest::Administer { .. } => {
                Ok(json!({ "name": "friends", "notice": [], "effects": [] }))
            }
            ControlRequest::Status => {
                let mut status = self.fake.ask(request).await?;
                for (pointer, value) in &*self.patches.lock().unwrap() {
                    let (parent, name) = pointer.rsplit_once('/').unwrap();
                    status.pointer_mut(parent).unwrap()[name] = value.clone();
                }
                Ok(status)
            }
            request => self.fake.ask(request).await,
        }
    }
}

fn case(action: &'static str, op: &'static str, steps: Vec<Step>, button: &'static str) -> Case {
    Case { action, op, steps, button, effect: Vec::new() }
}

pub fn cases() -> Vec<Case> {
    let debt = json!([{ "id": "rebate-1", "title": "Pay 9 sat of rebates", "detail": "",
        "priority": "normal", "remedy": { "action": "approve_rebates" } }]);
    let trust = |is_trusted| {
        let members = json!([{ "key": fake::node(1), "trusted": is_trusted }]);
        vec![Patch("/group/cycles", json!({ "trust": members }))]
    };
    let verdict = |command: &str, payment: Value| {
        let verdict = json!({ "state": "blocked", "title": "Blocked", "reason": "A test",
            "remedy": "Act", "command": command, "payment": payment });
        vec![Patch("/group/ring", json!("default")), Patch("/group/verdict", verdict)]
    };
    let payment = json!({ "amount_sat": 100_000, "max_fee_sat": 9 });
    let in_ring = || Patch("/group/ring", json!("default"));
    let changes = json!({ "proposals": [{ "action": "add", "key": fake::node(9), "name": "dave",
        "answer": "missing", "text": "bob proposes to add dave" }] });
    let proposal = vec![in_ring(), Patch("/group/changes", changes)];
    let newcomer = vec![in_ring(), Fill("#ring-add input", fake::node(9))];
    let alone = |field, text: &str| vec![Patch("/group", Value::Null), Fill(field, text.into())];

    vec![
        case("approve_all", "approve", vec![Visit("")], "#approve-all"),
        case(
            "approve_debt",
            "approve",
            vec![Patch("/todo", debt), Sees("#todo", "Pay")],
            "#todo .main",
        ),
        case("invite", "group_invite", vec![Visit("group")], "#invite"),
        case("settle_rebates", "settle_rebates", vec![], "#settle"),
        case("promote", "group_promote", vec![], "#group [aria-label^=Promote]"),
        case("remove_member", "group_remove", vec![], "#group [aria-label^=Remove]"),
        case("trust", "group_trust", trust(false), "#group [aria-label^=Trust]"),
        case("distrust", "group_trust", trust(true), "#group [aria-label^=Distrust]"),
        case("leave_group", "leave_group", vec![], "#group-leave"),
        case("balance_ring", "balance_ring", verdict("", payment), "#ring-verdict .payment button"),
        case(
            "rejoin",
            "rejoin_group",
            verdict("debal group rejoin", Value::Null),
            ".remedy button",
        ),
        case("end_ring", "end_ring", verdict("", Value::Null), "#ring-end"),
        case("change_ring", "change_ring", proposal, "#group [aria-label^=Accept]"),
        case("propose_member", "change_ring", newcomer, "#ring-add button"),
        case("join_ring", "join_ring", alone("#ring-join textarea", "keys"), "#ring-join button"),
        case("join_group", "join_group", alone("#join textarea", "debal1"), "#join button"),
        case("create_group", "create_group", alone("#create input", "friends"), "#create button"),
        case("log_out", "leave", vec![Patch("/group", Value::Null)], "#leave"),
    ]
}

pub async fn go_through() -> Operator {
    let member = Arc::new(Member { fake: Fake::member(), patches: Mutex::default() });
    let listen = "127.0.0.1:0".parse().unwrap();
    let password = Some(PASSWORD.to_owned().into());
    let setup = Setup { listen, admin: true, password, ..Setup::default() };
    let web = Web::open(setup, Arc::clone(&member) as Arc<_>).await.unwrap();
    let link = web.login_links().link(None).unwrap();
    tokio::spawn(web.run());

    let mut operator = Operator::open(&link);
    for case in cases() {
        let patch = |step: &Step| match step {
            Patch(pointer, value) => Some((*pointer, value.clone())),
            _ => None,
        };
        *member.patches.lock().unwrap() = case.steps.iter().filter_map(patch).collect();

        operator.reach(&case);
        operator.fail_request(&case);
        operator.lose_answer(&case);
    }
    operator.assert_no_exception();
    operator
}
