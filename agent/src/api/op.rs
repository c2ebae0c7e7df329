//! The lines of the control socket: one JSON object each.
//!
//! Unknown fields are refused: a slip in an amount must not be ignored.

use super::{ApiError, Op};
use crate::group;
use debal_types::ChannelId;
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// A parsed line.
pub(super) struct Line {
    /// The client's number for the request, which the answer repeats. It is 0 if there is none.
    pub(super) id: u64,
    pub(super) request: Result<Request, ApiError>,
}

pub(super) struct Request {
    pub(super) op: Op,
    /// The client's choice among several groups.
    pub(super) group: Option<String>,
}

fn bad_request(reason: impl ToString) -> ApiError {
    ApiError::new("bad_request", reason.to_string())
}

pub(super) fn parse(line: &[u8]) -> Line {
    let mut object: Map<String, Value> = match serde_json::from_slice(line) {
        Ok(object) => object,
        Err(error) => return Line { id: 0, request: Err(bad_request(error)) },
    };

    match object.remove("id").and_then(|id| id.as_u64()) {
        Some(id) => Line { id, request: parse_request(object) },
        None => Line { id: 0, request: Err(bad_request("id must be an integer")) },
    }
}

fn parse_request(mut object: Map<String, Value>) -> Result<Request, ApiError> {
    let group = object.remove("group").unwrap_or_default();
    let group = Option::<String>::deserialize(group).map_err(bad_request)?;

    let object = Value::Object(object);
    let op = match group::Request::deserialize(&object) {
        Ok(request) => Op::Membership(request),
        Err(_) => Op::deserialize(&object).map_err(bad_request)?,
    };
    if group.is_some() && !op.takes_group() {
        return Err(bad_request("this request takes no group"));
    }

    Ok(Request { op, group })
}

/// The line of an answer.
pub(super) fn answer_line(id: u64, answer: Result<Value, ApiError>) -> String {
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

    fn refusal(line: &str) -> (u64, String) {
        let Line { id, request } = parse(line.as_bytes());
        let error = request.err().unwrap();
        assert_eq!(error.kind, "bad_request");
        (id, error.message)
    }

    #[test]
    fn a_request_is_read_with_its_number_and_group() {
        let Line { id, request } = parse(br#"{"id":7,"op":"why","channel":"1x2x3"}"#);
        assert_eq!(id, 7);
        assert!(matches!(request.unwrap().op, Op::Why { channel } if channel == "1x2x3"));

        let request = parse(br#"{"id":1,"op":"group_leave","group":"east"}"#).request.unwrap();
        assert!(matches!(request.op, Op::Membership(group::Request::Leave {})));
        assert_eq!(request.group.as_deref(), Some("east"));
    }

    #[test]
    fn a_mistake_is_refused_by_name() {
        for (line, expected_id, word) in [
            (r#"{"id":8,"op":"why","chanel":"1x2x3"}"#, 8, "chanel"),
            (r#"{"id":9,"op":"steal"}"#, 9, "steal"),
            (r#"{"id":3,"op":"stop","group":"east"}"#, 3, "group"),
            (r#"{"op":"status"}"#, 0, "id"),
            ("[]", 0, "map"),
        ] {
            let (id, message) = refusal(line);
            assert!(id == expected_id && message.contains(word), "{line}: {message}");
        }
    }

    #[test]
    fn a_request_is_read_as_it_was_written() {
        for op in [
            Op::Privacy,
            Op::Events { after: 3 },
            Op::SetRebalancing { enabled: false },
            Op::Approve { which: "r7".to_owned() },
            Op::RollBackFee { which: 7 },
        ] {
            let mut line = json!(op);
            line["id"] = json!(5);
            let read = parse(line.to_string().as_bytes()).request.unwrap();
            assert_eq!(json!(read.op), json!(op));
        }
    }
}
