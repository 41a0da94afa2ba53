//! The versions that only Kafka 3 has, which the wire library lacks. This code shares nothing with
//! kraftd's own translation.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kraftd_harness::differential::requests::{Request, decode_response};
use serde_json::{Value, json};

const LITERAL: i8 = 3;

/// Encodes a request in a version below the lowest of the library. Fails if the version lacks one
/// of the fields.
pub(super) fn encode(request: &Request, out: &mut BytesMut, version: i16) -> Result<(), String> {
    let oldest = request.versions().0;
    match request {
        Request::CreateTopics(topics) if version == 0 => {
            require(!topics.validate_only)?;
            request.encode(out, oldest)?;
            out.truncate(out.len() - 1);
        }
        Request::CreateAcls(acls) => {
            out.put_i32(acls.creations.len() as i32);
            for acl in &acls.creations {
                require(acl.resource_pattern_type == LITERAL)?;
                out.put_i8(acl.resource_type);
                for text in [&acl.resource_name, &acl.principal, &acl.host] {
                    put_string(out, Some(text));
                }
                out.put_i8(acl.operation);
                out.put_i8(acl.permission_type);
            }
        }
        // The pattern type is dropped, so that these filters also meet prefixed ACLs.
        Request::DeleteAcls(acls) => {
            out.put_i32(acls.filters.len() as i32);
            for filter in &acls.filters {
                out.put_i8(filter.resource_type_filter);
                put_string(out, filter.resource_name_filter.as_deref());
                put_string(out, filter.principal_filter.as_deref());
                put_string(out, filter.host_filter.as_deref());
                out.put_i8(filter.operation);
                out.put_i8(filter.permission_type);
            }
        }
        _ => request.encode(out, oldest)?,
    }
    Ok(())
}

fn require(is_expressible: bool) -> Result<(), String> {
    is_expressible
        .then_some(())
        .ok_or_else(|| "the version lacks a field".to_owned())
}

fn put_string(out: &mut BytesMut, text: Option<&str>) {
    out.put_i16(text.map_or(-1, |text| text.len() as i16));
    out.put_slice(text.unwrap_or_default().as_bytes());
}

/// Decodes the response to a request of such a version.
pub(super) fn decode(request: &Request, mut body: Bytes, version: i16) -> Result<Value, String> {
    let input = &mut body;
    let response = match request {
        Request::CreateTopics(_) => json!({"topics": list(input, |input| {
            let mut topic = json!({"name": string(input), "error_code": input.get_i16()});
            if version > 0 {
                topic["error_message"] = string(input);
            }
            topic
        })}),
        Request::DeleteTopics(_) => json!({"responses": list(input, |input| {
            json!({"name": string(input), "error_code": input.get_i16()})
        })}),
        Request::DeleteAcls(_) => json!({
            "throttle_time_ms": input.get_i32(),
            "filter_results": list(input, |input| json!({
                "error_code": input.get_i16(),
                "error_message": string(input),
                "matching_acls": list(input, matching_acl),
            })),
        }),
        _ => return decode_response(request.name(), body, request.versions().0),
    };
    if body.has_remaining() {
        return Err(format!("{} bytes left over", body.remaining()));
    }
    Ok(response)
}

fn matching_acl(input: &mut Bytes) -> Value {
    json!({
        "error_code": input.get_i16(),
        "error_message": string(input),
        "resource_type": input.get_i8(),
        "resource_name": string(input),
        "principal": string(input),
        "host": string(input),
        "operation": input.get_i8(),
        "permission_type": input.get_i8(),
    })
}

fn list(input: &mut Bytes, item: impl Fn(&mut Bytes) -> Value) -> Value {
    (0..input.get_i32()).map(|_| item(input)).collect()
}

fn string(input: &mut Bytes) -> Value {
    match usize::try_from(input.get_i16()) {
        Ok(length) => String::from_utf8_lossy(&input.split_to(length)).into(),
        Err(_) => Value::Null,
    }
}
