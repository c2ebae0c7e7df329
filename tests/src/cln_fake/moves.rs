//! Lists the node's balance changes: as channel and chain moves, and as the bookkeeper's events.

use crate::cln_fake::answer::{Answer, INVALID_PARAMS, RpcError, check_parameters};
use serde_json::{Value, json};

const CHANNEL_TAGS: [&str; 5] = ["invoice", "routed", "lease_fee", "pushed", "journal_entry"];
/// The fields of an event that a move names differently.
const MOVE_FIELDS: [(&str, &str); 5] = [
    ("account", "account_id"),
    ("tag", "primary_tag"),
    ("payment_id", "payment_hash"),
    ("outpoint", "utxo"),
    ("txid", "spending_txid"),
];

/// The records of balance changes.
#[derive(Debug, Default)]
pub struct Accounts {
    /// The events as `bkpr-listaccountevents` shows them, in the order in which they were recorded.
    pub events: Vec<Value>,
    /// Whether the node has the lists of moves that v25.09 added.
    pub lists_moves: bool,
    /// The most events in one response so far. lightningd needs about 2 kB for each.
    pub largest_response: usize,
    /// The time of each event that has been queried. Tests only ever append to `events`.
    timestamps_s: Vec<u64>,
}

impl Accounts {
    pub(crate) fn answer(&mut self, method: &str, params: &Value) -> Option<Answer> {
        let (field, rows) = match method {
            "listchannelmoves" if self.lists_moves => ("channelmoves", self.moves(params, true)),
            "listchainmoves" if self.lists_moves => ("chainmoves", self.moves(params, false)),
            "bkpr-listaccountevents" => ("events", self.account_events(params)),
            "bkpr-listincome" => ("income_events", Ok(self.income(params))),
            _ => return None,
        };
        Some(rows.map(|rows| {
            self.largest_response = self.largest_response.max(rows.len());
            json!({ field: rows })
        }))
    }

    fn moves(&self, params: &Value, in_channels: bool) -> Result<Vec<Value>, RpcError> {
        if !check_parameters(params, &["index", "start", "limit"])?.is_empty()
            && params["index"] != "created"
        {
            return Err((INVALID_PARAMS, "Can only specify {start} with {index}".to_owned()));
        }
        let listed = self.events.iter().filter(|event| {
            let tag = event["tag"].as_str().unwrap();
            tag != "onchain_fee" && CHANNEL_TAGS.contains(&tag) == in_channels
        });
        let as_move = |(index, event): (u64, &Value)| {
            let mut fields = event.as_object().unwrap().clone();
            for (old, new) in MOVE_FIELDS {
                if let Some(value) = fields.remove(old) {
                    fields.insert(new.to_owned(), value);
                }
            }
            fields.insert("created_index".to_owned(), index.into());
            Value::Object(fields)
        };
        let skipped = params["start"].as_u64().unwrap_or(0).saturating_sub(1) as usize;
        let limit = params["limit"].as_u64().map_or(usize::MAX, |limit| limit as usize);
        Ok((1..).zip(listed).skip(skipped).take(limit).map(as_move).collect())
    }

    fn account_events(&self, params: &Value) -> Result<Vec<Value>, RpcError> {
        check_parameters(params, &["account", "payment_id"])?;
        let account = params.get("account");
        let id = params["payment_id"].as_str();
        let is_selected = |event: &&Value| {
            let created_by = event["outpoint"].as_str().and_then(|point| point.split(':').next());
            let ids = [event["payment_id"].as_str(), event["txid"].as_str().or(created_by)];
            account.is_none_or(|account| event["account"] == *account)
                && (id.is_none() || ids.contains(&id))
        };
        Ok(self.events.iter().filter(is_selected).cloned().collect())
    }

    fn income(&mut self, params: &Value) -> Vec<Value> {
        // A client asks for hundreds of periods, and reading each time from JSON again is slow.
        let new_events = self.events.iter().skip(self.timestamps_s.len());
        self.timestamps_s.extend(new_events.map(|event| event["timestamp"].as_u64().unwrap()));

        let first_s = params["start_time"].as_u64().unwrap_or(0) + 1;
        let time_s = first_s..=params["end_time"].as_u64().unwrap_or(u64::MAX);
        let as_income = |event: &Value| {
            let mut line = event.clone();
            match event["tag"].as_str().unwrap() {
                "channel_open" | "channel_close" => return None,
                "routed" if event["debit_msat"] == 0 => return None,
                "routed" => {
                    line["credit_msat"] = event.get("fees_msat").cloned().unwrap_or(json!(0));
                    line["debit_msat"] = json!(0);
                }
                "onchain_fee" => {
                    line["credit_msat"] = event["debit_msat"].clone();
                    line["debit_msat"] = event["credit_msat"].clone();
                }
                _ => {}
            }
            line.as_object_mut().unwrap().remove("fees_msat");
            Some(line)
        };
        let events = self.events.iter().zip(&self.timestamps_s);
        let selected = events.filter(|(_, at_s)| time_s.contains(*at_s));
        selected.filter_map(|(event, _)| as_income(event)).collect()
    }
}
