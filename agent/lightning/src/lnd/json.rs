//! Converts between protobuf and the JSON of lnd's REST gateway, by reflection on the descriptors.
//!
//! Fields of a response that the descriptors lack are ignored.

mod direct;

use crate::lnd::error::{Error, Result};
use crate::lnd::permission::{Method, Route};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, Kind, MessageDescriptor,
    ReflectMessage as _, SerializeOptions,
};
use std::any::Any;
use std::sync::LazyLock;

static POOL: LazyLock<std::result::Result<DescriptorPool, String>> = LazyLock::new(|| {
    let bytes: &[u8] = include_bytes!("../../generated/lnd/descriptors.bin");
    DescriptorPool::decode(bytes).map_err(|error| error.to_string())
});

/// The descriptors of a method's request and response.
pub(crate) struct Schema {
    request: MessageDescriptor,
    response: MessageDescriptor,
}

/// The response to a unary call.
pub(crate) enum Reply {
    /// As protobuf.
    Encoded(Vec<u8>),
    /// As the generated type of the method's response.
    Decoded(Box<dyn Any + Send>),
}

impl Reply {
    pub(crate) fn decode<A: prost::Message + Default + 'static>(
        self,
    ) -> std::result::Result<A, String> {
        match self {
            Self::Encoded(bytes) => A::decode(bytes.as_slice()).map_err(|error| error.to_string()),
            Self::Decoded(message) => {
                message.downcast().map(|it| *it).map_err(|_| "unexpected message type".to_owned())
            }
        }
    }
}

/// The parts of an HTTP request that depend on the message.
pub(crate) struct HttpCall {
    /// Path and query.
    pub(crate) target: String,
    /// JSON body of a POST.
    pub(crate) body: Option<Vec<u8>>,
}

impl Schema {
    /// Looks up a method by its full name, with the leading slash.
    pub(crate) fn of(name: &str) -> Result<Self> {
        let unknown = || Error::Invalid(format!("no protobuf definition for {name}"));
        let pool = POOL.as_ref().map_err(|_| unknown())?;
        let (service, method) = name.trim_start_matches('/').split_once('/').ok_or_else(unknown)?;
        let service = pool.get_service_by_name(service).ok_or_else(unknown)?;
        let method = service.methods().find(|m| m.name() == method).ok_or_else(unknown)?;
        Ok(Self { request: method.input(), response: method.output() })
    }

    /// Looks up a method of an allow-list. If it is marked `uses_records_proto`, its messages are
    /// taken from the `records` package of `records.proto` instead of from `lnrpc`.
    pub(crate) fn of_method(method: &Method) -> Result<Self> {
        if method.uses_records_proto {
            return Self::of(&method.name.replacen("lnrpc", "records", 1));
        }
        Self::of(method.name)
    }

    /// Converts an encoded request to its HTTP form.
    pub(crate) fn http(&self, route: Route, request: &[u8]) -> Result<HttpCall> {
        let encoding_error = |error: &dyn std::fmt::Display| {
            Error::Invalid(format!("cannot encode the request: {error}"))
        };

        let message = DynamicMessage::decode(self.request.clone(), request)
            .map_err(|error| encoding_error(&error))?;
        let options = SerializeOptions::new()
            .use_proto_field_name(true)
            .stringify_64_bit_integers(true)
            .skip_default_fields(true);
        let value = message
            .serialize_with_options(serde_json::value::Serializer, &options)
            .map_err(|error| encoding_error(&error))?;

        match route {
            Route::Post(path) => {
                let body = serde_json::to_vec(&value).map_err(|error| encoding_error(&error))?;
                Ok(HttpCall { target: path.to_owned(), body: Some(body) })
            }
            Route::Get(path) | Route::Delete(path) => {
                let value = url_safe(&message, value);
                Ok(HttpCall { target: target(path, &value).map_err(Error::Invalid)?, body: None })
            }
        }
    }

    /// Reads the JSON response to a unary call.
    pub(crate) fn reply(&self, json: &[u8]) -> std::result::Result<Reply, String> {
        match direct::read(self.response.full_name(), json) {
            Some(message) => Ok(Reply::Decoded(message)),
            None => self.to_protobuf(json).map(Reply::Encoded),
        }
    }

    /// Converts a JSON response to protobuf.
    pub(crate) fn to_protobuf(&self, json: &[u8]) -> std::result::Result<Vec<u8>, String> {
        let mut reader = serde_json::Deserializer::from_slice(json);
        let options = DeserializeOptions::new().deny_unknown_fields(false);
        let message =
            DynamicMessage::deserialize_with_options(self.response.clone(), &mut reader, &options);
        let message = message.map_err(|error| error.to_string())?;
        reader.end().map_err(|error| error.to_string())?;
        Ok(message.encode_to_vec())
    }
}

/// Rewrites byte fields in URL-safe base64, which lnd requires in a path or query.
fn url_safe(message: &DynamicMessage, mut request: serde_json::Value) -> serde_json::Value {
    for field in message.descriptor().fields().filter(|field| field.kind() == Kind::Bytes) {
        if let Some(serde_json::Value::String(text)) = request.get_mut(field.name()) {
            *text = text.replace('+', "-").replace('/', "_");
        }
    }
    request
}

/// Substitutes each `{field}` in the path, and appends the other fields as the query.
fn target(path: &str, request: &serde_json::Value) -> std::result::Result<String, String> {
    let mut filled = path.to_owned();
    let mut query = String::new();
    for (name, value) in request.as_object().into_iter().flatten() {
        let value = match value {
            serde_json::Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:=".contains(c);
        if !value.chars().all(is_allowed) {
            return Err(format!("{name} contains invalid characters"));
        }

        let placeholder = format!("{{{name}}}");
        if filled.contains(&placeholder) {
            filled = filled.replace(&placeholder, &value);
        } else {
            query.push(if query.is_empty() { '?' } else { '&' });
            query.push_str(&format!("{name}={value}"));
        }
    }

    if filled.contains('{') {
        return Err(format!("the request lacks a parameter of {path}"));
    }
    Ok(filled + &query)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lnd::permission::{FEES, GET_CHAN_INFO, METHODS, UPDATE_CHANNEL_POLICY};
    use crate::lnd::proto::lnrpc;

    #[test]
    fn every_method_of_the_allow_list_is_described() {
        for method in &METHODS {
            assert!(Schema::of(method.name).is_ok(), "{}", method.name);
        }
    }

    #[test]
    fn a_get_fills_its_path_and_nothing_escapes_it() {
        let schema = Schema::of(GET_CHAN_INFO).unwrap();
        let request = lnrpc::ChanInfoRequest { chan_id: u64::MAX, chan_point: String::new() };
        let route = FEES.find(GET_CHAN_INFO).unwrap().route;
        let call = schema.http(route, &request.encode_to_vec()).unwrap();
        assert_eq!(call.target, "/v1/graph/edge/18446744073709551615");
        let hostile = lnrpc::ChanInfoRequest { chan_id: 1, chan_point: "a/../../v1/payreq".into() };
        assert!(schema.http(route, &hostile.encode_to_vec()).is_err());
        assert!(schema.http(route, &[]).is_err());
    }

    #[test]
    fn an_update_looks_as_lnd_expects_it() {
        let point = lnrpc::ChannelPoint {
            output_index: 1,
            funding_txid: Some(lnrpc::channel_point::FundingTxid::FundingTxidStr("ab".into())),
        };
        let request = lnrpc::PolicyUpdateRequest {
            scope: Some(lnrpc::policy_update_request::Scope::ChanPoint(point)),
            base_fee_msat: 1_000,
            fee_rate_ppm: 650,
            inbound_fee: Some(lnrpc::InboundFee { base_fee_msat: 0, fee_rate_ppm: -120 }),
            ..Default::default()
        };
        let schema = Schema::of(UPDATE_CHANNEL_POLICY).unwrap();
        let route = FEES.find(UPDATE_CHANNEL_POLICY).unwrap().route;
        let call = schema.http(route, &request.encode_to_vec()).unwrap();
        let body: serde_json::Value = serde_json::from_slice(&call.body.unwrap()).unwrap();
        let expected = serde_json::json!({
            "chan_point": {"funding_txid_str": "ab", "output_index": 1},
            "base_fee_msat": "1000", "fee_rate_ppm": 650,
            "inbound_fee": {"fee_rate_ppm": -120}
        });
        assert_eq!((call.target.as_str(), body), ("/v1/chanpolicy", expected));
    }

    proptest::proptest! {
        #[test]
        fn no_answer_panics(text in r#"[\[\]{}":,0-9a-z_.\-]{0,60}"#, cut in 0..400_usize) {
            let sample = r#"{"channels": [{"active": true, "chan_id": "8796", "capacity": 5e6,
                "pending_htlcs": [{"amount": "-1"}], "local_constraints": {"csv_delay": 144}}]}"#;
            let half = sample.get(..cut).unwrap_or(sample);
            let names = crate::lnd::permission::allow_list();
            for schema in names.map(|name| Schema::of(name).unwrap()) {
                let _ = schema.reply(text.as_bytes());
                let _ = schema.reply(format!("{half}{text}").as_bytes());
            }
        }
    }
}
