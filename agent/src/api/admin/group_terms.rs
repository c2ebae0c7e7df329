//! The terms of a membership, worded once for `debal group` and the dashboard.

use super::Admin;
use crate::api::find_invitation;
use crate::api::history::Result;
use crate::config::GroupConfig;
use crate::group::is_ring_charter;
use debal_liquidity::{Mode, fee_text, thousands};
use debal_rebalance::manager::preview::OfferPreview;
use debal_web::words::plain;
use debal_web::{ControlRequest, InvitationText};
use serde::{Deserialize, Serialize};
use serde_json::json;

const RISKS_LINK: &str = "SECURITY.md#liquidity-that-other-members-can-take";
const GUEST_OF_RING: &str = "This group is a ring, and an invitation admits you as a guest. Its \
                             members then lend you nothing free of charge, and do not balance your \
                             channels. To become a full member, ask one of them to run `debal ring \
                             add` with your node's key.";

/// One line of the notice that precedes joining or creating a group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Term {
    pub(crate) label: String,
    pub(crate) text: String,
}

impl Term {
    fn new(label: &str, text: impl Into<String>) -> Self {
        Self { label: label.to_owned(), text: text.into() }
    }
}

impl Admin {
    /// Checks that a group could be joined or created, and adds the terms. It changes nothing.
    pub(crate) async fn check_group(&self, name: Option<&str>, pasted: Option<&str>) -> Result {
        let parsed = pasted.map(find_invitation).transpose()?;
        let invitation = parsed.as_ref().map(|parsed| InvitationText(parsed.encode()));
        let request = ControlRequest::GroupCheck { group: name.map(str::to_owned), invitation };
        let mut answer = self.group.answer(request).await?;
        let config = self.manager.group_config();
        let preview = self.manager.offer_preview().await;
        let mut notice = Vec::new();
        if let Some(parsed) = parsed {
            let key = parsed.inviter_node;
            let alias = self.manager.node().graph.alias_of(&key);
            let alias = alias.as_deref().map(plain).filter(|alias| !alias.is_empty());
            notice.push(Term::new("Inviter", inviter(&key.to_string(), alias.as_deref())));
            if is_ring_charter(&parsed.charter.name) {
                notice.push(Term::new("Ring", GUEST_OF_RING));
                answer["is_ring"] = json!(true);
            }
            answer["name"] = json!(debal_text::visible(&parsed.charter.name));
            answer["inviter"] = json!(key.to_string());
            answer["inviter_alias"] = json!(alias);
        }
        notice.extend(terms(&config, preview));
        answer["notice"] = json!(notice);
        answer["offers"] = json!(preview.map(|preview| json!({
            "sell_sat": preview.sell_sat,
            "lowest_ask_ppm": preview.lowest_ask_ppm,
            "highest_ask_ppm": preview.highest_ask_ppm,
            "free_inbound_sat": preview.free_inbound_sat,
        })));
        Ok(answer)
    }
}

fn inviter(key: &str, alias: Option<&str>) -> String {
    match alias {
        Some(alias) => {
            format!("\"{alias}\". Any node can take that alias, so check the key: {key}")
        }
        None => format!("Your node's graph has no alias for it. Check the key: {key}"),
    }
}

fn terms(config: &GroupConfig, preview: Option<OfferPreview>) -> [Term; 6] {
    let mode = config.mode_as_member();
    let budget = fee_text(config.budget_day_msat);
    let fees = match mode {
        Mode::Observe => format!("None in observe mode; otherwise at most {budget} a day."),
        Mode::Suggest => format!("At most {budget} a day, after your approval."),
        Mode::Act => format!("At most {budget} a day, without approval."),
    };
    let rebates = format!(
        "A member that does not repay its share of the fees costs you at most {}, and all \
         together {}.",
        fee_text(config.credit.per_member_msat),
        fee_text(config.credit.total_msat)
    );
    [
        Term::new("Offer", offer(mode, preview)),
        Term::new("Fees", fees),
        Term::new("Rebates", rebates),
        Term::new(
            "Risks",
            "Neither limit covers liquidity that is sold cheaply, or a force close.",
        ),
        Term::new("Privacy", "Members see your alias, addresses, offers and bucketed balances."),
        Term::new("Details", RISKS_LINK),
    ]
}

/// The terms of a ring in short, for the dashboard. `debal ring join` also reads the channels.
pub(super) fn ring_terms(config: &GroupConfig, mode: Mode) -> [String; 3] {
    let approval = if mode == Mode::Act { "without approval" } else { "after your approval" };
    [
        "The listed nodes may move your channels with them free of charge, and see the balances of \
         those, even of private ones. No cycle changes your total."
            .to_owned(),
        format!(
            "One that does not repay your routing fees costs you at most {}, and all together {}.",
            fee_text(config.credit.per_member_msat),
            fee_text(config.credit.total_msat)
        ),
        format!(
            "Where no free cycle helps, the agent spends up to {} a day, {approval}, even on a \
             channel that has never earned a fee.",
            fee_text(config.budget_day_msat)
        ),
    ]
}

fn offer(mode: Mode, preview: Option<OfferPreview>) -> String {
    let amounts = preview.map_or_else(
        || "part of your public channels (the agent has not valued them yet)".to_owned(),
        |preview| amounts(&preview),
    );
    let lead = match mode {
        Mode::Observe => "Nothing in observe mode. In another mode, members could take",
        Mode::Suggest | Mode::Act => "At today's balances, members could take",
    };
    format!("{lead} {amounts}. That needs no approval, and the offer is renewed in each epoch.")
}

fn amounts(preview: &OfferPreview) -> String {
    let lowest = thousands(preview.lowest_ask_ppm.into());
    let highest = thousands(preview.highest_ask_ppm.into());
    let price = if lowest == highest { lowest } else { format!("{lowest} to {highest}") };
    let local = match preview.sell_sat {
        0 => "no local balance".to_owned(),
        sat => format!("{} sat of local balance at {price} ppm", thousands(sat)),
    };
    let inbound = match preview.free_inbound_sat {
        0 => "no inbound capacity".to_owned(),
        sat => format!("{} sat of inbound capacity", thousands(sat)),
    };
    format!("{local}, and {inbound} for free")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observer_is_told_the_offer_of_another_mode() {
        let preview = OfferPreview {
            sell_sat: 1_350_000,
            lowest_ask_ppm: 0,
            highest_ask_ppm: 1_200,
            free_inbound_sat: 0,
        };
        let text = offer(Mode::Observe, Some(preview));
        let expected = "Nothing in observe mode. In another mode, members could take \
                        1,350,000 sat of local balance at 0 to 1,200 ppm, and no inbound capacity";
        assert!(text.starts_with(expected), "{text}");
    }

    #[test]
    fn an_unknown_offer_is_not_shown_as_none() {
        assert!(offer(Mode::Act, None).contains("part of your public channels"));
        assert!(offer(Mode::Act, Some(OfferPreview::default())).contains("no local balance"));
    }
}
