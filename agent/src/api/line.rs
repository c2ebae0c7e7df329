//! Parses the control socket's requests and formats its responses, which are one JSON line each.

use super::ApiError;
use debal_types::ChannelId;
use debal_web::ControlRequest;
use serde::Deserialize;
use serde_json::{Map, Value, json};

pub(super) struct Line {
    /// The client's number for the request, which the response repeats. It is 0 if there is none.
    pub(super) id: u64,
    pub(super) request: Result<ControlRequest, ApiError>,
}

pub(super) fn bad_request(reason: impl ToString) -> ApiError {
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

fn parse_request(mut object: Map<String, Value>) -> Result<ControlRequest, ApiError> {
    // serde ignores the fields of a request without any, but `stop` must refuse a `group`.
    let group = object.remove("group").unwrap_or_default();
    let group = Option::<String>::deserialize(group).map_err(bad_request)?;

    let mut request = ControlRequest::deserialize(Value::Object(object)).map_err(bad_request)?;
    if group.is_some() {
        *request.group_mut().ok_or_else(|| bad_request("this request takes no group"))? = group;
    }
    Ok(request)
}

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
    text.parse().map_err(ApiError::invalid)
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
        assert_eq!(request.unwrap(), ControlRequest::Why { channel: "1x2x3".to_owned() });

        let request = parse(br#"{"id":1,"op":"group_leave","group":"east"}"#).request.unwrap();
        assert_eq!(request, ControlRequest::GroupLeave { group: Some("east".to_owned()) });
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
        for request in [
            ControlRequest::Privacy,
            ControlRequest::Events { after: 3 },
            ControlRequest::SetRebalancing { enabled: false },
            ControlRequest::Approve { id: "r7".to_owned() },
            ControlRequest::RollBackFee { id: 7 },
            ControlRequest::GroupJoin {
                group: Some("east".to_owned()),
                invitation: debal_web::InvitationText("debal1".to_owned()),
            },
        ] {
            let mut line = json!(request);
            line["id"] = json!(5);
            let read = parse(line.to_string().as_bytes()).request.unwrap();
            assert_eq!(read, request);
        }
    }
}
