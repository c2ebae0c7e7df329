//! Converts between protobuf messages and LND's JSON, which has the proto field names, all scalar
//! fields, and 64-bit numbers as strings.
//!
//! As in LND, an unknown field in a request is an error.

use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor,
    SerializeOptions,
};
use serde_json::Value;
use std::sync::LazyLock;

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let bytes: &[u8] = include_bytes!("../../../agent/lightning/generated/lnd/descriptors.bin");
    DescriptorPool::decode(bytes).unwrap()
});

/// Looks up a method's descriptor by its full name.
pub(crate) fn descriptor(name: &str) -> MethodDescriptor {
    let (service, method) = name.trim_start_matches('/').split_once('/').unwrap();
    let service = POOL.get_service_by_name(service).unwrap();
    service.methods().find(|found| found.name() == method).unwrap()
}

/// Encodes a JSON request as protobuf.
pub(crate) fn request(method: &MethodDescriptor, json: Value) -> Result<Vec<u8>, String> {
    let options = DeserializeOptions::new().deny_unknown_fields(true);
    DynamicMessage::deserialize_with_options(method.input(), json, &options)
        .map(|message| message.encode_to_vec())
        .map_err(|error| error.to_string())
}

/// Converts a query or path parameter to the JSON type of its field.
pub(crate) fn parameter(
    method: &MethodDescriptor,
    name: &str,
    text: &str,
) -> Result<Value, String> {
    let field = method.input().get_field_by_name(name);
    let kind = field.ok_or_else(|| format!("unknown parameter {name}"))?.kind();
    match kind {
        Kind::Bool => text.parse().map(Value::Bool).map_err(|_| format!("{name} is no bool")),
        _ => Ok(Value::String(text.to_owned())),
    }
}

/// Converts an encoded response to JSON.
pub(crate) fn response(method: &MethodDescriptor, bytes: &[u8]) -> Value {
    let message = DynamicMessage::decode(method.output(), bytes).unwrap();
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(true)
        .skip_default_fields(false);
    let serializer = serde_json::value::Serializer;
    let mut value = message.serialize_with_options(serializer, &options).unwrap();
    add_nulls(&mut value, &method.output());
    value
}

/// Adds `null` for each unset message field, unless it belongs to a `oneof`.
fn add_nulls(value: &mut Value, descriptor: &MessageDescriptor) {
    let Some(object) = value.as_object_mut() else { return };
    for field in descriptor.fields() {
        let Kind::Message(inner) = field.kind() else { continue };
        match object.get_mut(field.name()) {
            Some(Value::Array(items)) => items.iter_mut().for_each(|item| add_nulls(item, &inner)),
            Some(value) => add_nulls(value, &inner),
            None if field.containing_oneof().is_none() => {
                object.insert(field.name().to_owned(), Value::Null);
            }
            None => {}
        }
    }
}
