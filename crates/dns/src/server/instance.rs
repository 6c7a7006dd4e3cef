//! Converts a registered service instance to its DNS records.

use crate::{Host, Instance, Name};
use serde_json::Value;

/// Limits on the TXT strings of one instance.
const MAX_TXT_STRINGS: usize = 20;
const MAX_TXT_BYTES: usize = 255;

/// Reads the data of a node. Returns `None` for a disabled instance.
///
/// # Errors
/// The data is not an instance, or has no valid address.
pub(super) fn read(data: &[u8], default_domain: Option<&Name>) -> Result<Option<Instance>, String> {
    let registered = zooid_recipes::Instance::from_json(data);
    let registered =
        registered.map_err(|error| format!("it cannot be read as an instance: {error}"))?;
    if !registered.enabled {
        return Ok(None);
    }
    let address = registered.address.as_deref().ok_or("it has no address")?;
    let payload: Value = registered.read_payload().unwrap_or_default();
    let number = |name| {
        let value = member(&payload, name)?;
        let number = value
            .as_u64()
            .or_else(|| value.as_str()?.trim().parse().ok())?;
        Some(u16::try_from(number).unwrap_or(u16::MAX))
    };
    let mut text = vec![format!("id={}", registered.id)];
    if let (Some(_), Some(port)) = (registered.port, registered.ssl_port) {
        text.push(format!("tls-port={port}"));
    }
    append_txt(&payload, &mut text);
    text.retain(|string| string.len() <= MAX_TXT_BYTES);
    text.truncate(MAX_TXT_STRINGS);
    let mut instance = Instance::new(Host::parse(address, default_domain)?);
    instance.port = registered.port.or(registered.ssl_port);
    instance.priority = number("priority").unwrap_or(0);
    instance.weight = number("weight").unwrap_or(1);
    instance.text = text;
    Ok(Some(instance))
}

/// Returns a field of the payload, or of its `metadata` object, which Spring Cloud uses.
fn member<'a>(payload: &'a Value, name: &str) -> Option<&'a Value> {
    payload
        .get(name)
        .or_else(|| payload.get("metadata")?.get(name))
}

/// Returns `NAME=VALUE` for each scalar value. For duplicate names, the first one wins.
fn append_txt(payload: &Value, text: &mut Vec<String>) {
    let metadata = payload.get("metadata").and_then(Value::as_object);
    let members = payload.as_object().into_iter().chain(metadata).flatten();
    let members = members.map(|(name, value)| (name.as_str(), value));
    for (name, value) in members.chain([("payload", payload)]) {
        let value = match value {
            Value::String(text) => text.clone(),
            Value::Number(_) | Value::Bool(_) => value.to_string(),
            _ => continue,
        };
        let begin = format!("{name}=");
        // Jackson's `@class` is meaningless to other clients.
        let is_new = !text.iter().any(|string| string.starts_with(&begin));
        if is_new && !name.starts_with('@') && !name.is_empty() && !name.contains('=') {
            text.push(begin + &value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(more: &str) -> Result<Option<Instance>, String> {
        read(
            format!(r#"{{"name":"web","id":"i-1",{more}}}"#).as_bytes(),
            None,
        )
    }

    #[test]
    fn an_instance_of_curator_has_its_records() {
        let one = of(r#""address":"10.0.0.5","port":8080,"sslPort":8443,"payload":"v2""#);
        let one = one.unwrap().unwrap();
        assert_eq!(one.host, Host::Address([10, 0, 0, 5].into()));
        assert_eq!((one.port, one.priority, one.weight), (Some(8080), 0, 1));
        assert_eq!(one.text, ["id=i-1", "tls-port=8443", "payload=v2"]);
        let tls = of(r#""address":"10.0.0.5","port":null,"sslPort":8443"#);
        assert_eq!(tls.unwrap().unwrap().port, Some(8443));
    }

    #[test]
    fn spring_has_weight_and_metadata_in_its_payload() {
        let one = of(
            r#""address":"a.b","payload":{"@class":"a.B","id":"application-1","name":"web",
            "metadata":{"weight":"3","priority":7,"zone":"a","list":[1]}}"#,
        );
        let one = one.unwrap().unwrap();
        assert_eq!((one.priority, one.weight), (7, 3));
        let mut text = one.text;
        text.sort();
        assert_eq!(
            text,
            ["id=i-1", "name=web", "priority=7", "weight=3", "zone=a"]
        );
    }

    #[test]
    fn a_disabled_or_invalid_instance_has_no_records() {
        assert_eq!(of(r#""address":"10.0.0.5","enabled":false"#), Ok(None));
        assert!(of(r#""address":null"#).unwrap_err().contains("address"));
        assert!(of(r#""address":"a b""#).unwrap_err().contains("a b"));
        assert!(read(b"host", None).is_err());
    }

    #[test]
    fn long_text_is_omitted() {
        let long = "x".repeat(300);
        let one = of(&format!(
            r#""address":"a.b","payload":{{"a":"{long}","b":true}}"#
        ));
        assert_eq!(one.unwrap().unwrap().text, ["id=i-1", "b=true"]);
    }
}
