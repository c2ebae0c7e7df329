//! Parses the control socket's requests and formats its responses, which are one JSON line each.

use super::ApiError;
use crate::liquidity::jobs::JobRequest;
use debal_types::ChannelId;
use debal_web::{ControlRequest, Refusal};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// The start of a request that hands a job to the agent. A job is work that the daemon does for a
/// CLI command, and whose progress it reports in lines of text.
pub(crate) const JOB_PREFIX: &str = r#"{"op":"run_job","#;

pub(super) enum Request {
    Control(ControlRequest),
    /// The dashboard cannot send a job, because it only has [`ControlRequest`].
    Job(Box<JobRequest>),
}

pub(super) struct Line {
    /// The client's number for the request, which the response repeats. It is 0 if there is none.
    pub(super) id: u64,
    pub(super) request: Result<Request, ApiError>,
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

fn parse_request(mut object: Map<String, Value>) -> Result<Request, ApiError> {
    if object.get("op").is_some_and(|op| op == "run_job") {
        let job = object.remove("request").unwrap_or_default();
        return serde_json::from_value(job).map(Request::Job).map_err(bad_request);
    }

    // `group` is handled separately, because serde ignores all fields of a unit variant. A request
    // such as `stop` must refuse a group, and not ignore it.
    let group = object.remove("group").unwrap_or_default();
    let group = Option::<String>::deserialize(group).map_err(bad_request)?;

    let mut request = ControlRequest::deserialize(Value::Object(object)).map_err(bad_request)?;
    if group.is_some() {
        *request.group_mut().ok_or_else(|| bad_request("this request takes no group"))? = group;
    }
    Ok(Request::Control(request))
}

/// A line of a job's progress, which precedes its answer.
pub(super) fn progress_line(id: u64, text: &str) -> String {
    format!("{}\n", json!({ "id": id, "progress": text }))
}

pub(super) fn answer_line(id: u64, answer: Result<Value, ApiError>) -> String {
    let answer = match answer {
        Ok(ok) => json!({ "id": id, "ok": ok }),
        Err(ApiError { kind, message, field }) => {
            json!({ "id": id, "error": Refusal { field, ..Refusal::new(kind, message) } })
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

    fn control(request: Result<Request, ApiError>) -> ControlRequest {
        let Ok(Request::Control(request)) = request else { panic!("not a control request") };
        request
    }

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
        assert_eq!(control(request), ControlRequest::Why { channel: "1x2x3".to_owned() });

        let request = control(parse(br#"{"id":1,"op":"group_leave","group":"east"}"#).request);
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
            let read = control(parse(line.to_string().as_bytes()).request);
            assert_eq!(read, request);
        }
    }
}
