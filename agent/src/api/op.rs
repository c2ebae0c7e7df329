//! The lines of the control socket: one JSON object each.
//!
//! Unknown fields are refused: a slip in an amount must not be ignored.

use super::{ApiError, Op};
use debal_types::ChannelId;
use serde_json::{Map, Value, json};

/// A request with its number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Chosen by the client; comes back with the answer.
    pub id: u64,
    /// What is asked.
    pub op: Op,
}

/// Reads one line.
///
/// # Errors
/// The request's number, if it has one, and what is wrong.
pub fn parse(line: &[u8]) -> Result<Request, (u64, ApiError)> {
    let bad = |message: String| ApiError::new("bad_request", message);
    let mut object: Map<String, Value> =
        serde_json::from_slice(line).map_err(|error| (0, bad(error.to_string())))?;
    let id = object.remove("id").and_then(|id| id.as_u64());
    let id = id.ok_or_else(|| (0, bad("id must be an integer".to_owned())))?;
    if !object.contains_key("op") {
        return Err((id, bad("op is missing".to_owned())));
    }
    let op = serde_json::from_value(Value::Object(object));
    op.map(|op| Request { id, op }).map_err(|error| (id, bad(error.to_string())))
}

/// The line of an answer.
#[must_use]
pub fn answer_line(id: u64, answer: Result<Value, ApiError>) -> String {
    let answer = match answer {
        Ok(ok) => json!({ "id": id, "ok": ok }),
        Err(ApiError { kind, message }) => {
            json!({ "id": id, "error": { "kind": kind, "message": message } })
        }
    };
    format!("{answer}\n")
}

pub(crate) fn channel_id(text: &str) -> Result<ChannelId, ApiError> {
    text.parse().map_err(|error| ApiError::invalid(format!("{error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_parse_and_slips_are_refused_by_name() {
        let request = parse(br#"{"id":7,"op":"why","channel":"1x2x3"}"#).unwrap();
        assert_eq!(request, Request { id: 7, op: Op::Why { channel: "1x2x3".to_owned() } });
        assert_eq!(parse(br#"{"id":1,"op":"status"}"#).unwrap().op, Op::Status);
        let (id, error) = parse(br#"{"id":8,"op":"why","chanel":"1x2x3"}"#).unwrap_err();
        assert!(id == 8 && error.message.contains("chanel"), "{error}");
        assert_eq!(parse(br#"{"op":"status"}"#).unwrap_err().0, 0);
        assert!(parse(br#"{"id":9,"op":"steal"}"#).unwrap_err().1.message.contains("steal"));
        assert_eq!(parse(b"[]").unwrap_err().1.kind, "bad_request");
    }

    #[test]
    fn every_operation_survives_the_wire() {
        let approve = Op::Approve { which: "r7".to_owned() };
        let back = Op::RollBackFee { which: 7 };
        let events = Op::Events { after: 3 };
        let ops = [Op::Privacy, events, Op::SetRebalancing { enabled: false }, approve, back];
        for op in ops {
            let mut value = serde_json::to_value(&op).unwrap();
            value["id"] = json!(5);
            let line = value.to_string();
            assert_eq!(parse(line.as_bytes()).unwrap(), Request { id: 5, op });
        }
    }
}
