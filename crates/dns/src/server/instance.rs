//! Converts a registered service instance to its DNS records.

use std::collections::BTreeMap;

use crate::{Host, Instance, Name};
use serde_json::value::RawValue;

/// Limits on the TXT strings of one instance.
const MAX_TXT_STRINGS: usize = 20;
const MAX_TXT_BYTES: usize = 255;

/// Reads the data of a node. Returns `None` for an instance that does not serve.
///
/// # Errors
/// The data is not an instance, or has no valid address.
pub(super) fn read(data: &[u8], default_domain: Option<&Name>) -> Result<Option<Instance>, String> {
    let registered = zooid_recipes::Instance::from_json(data);
    let registered =
        registered.map_err(|error| format!("it cannot be read as an instance: {error}"))?;
    if !registered.is_serving() {
        return Ok(None);
    }
    let address = registered.address.as_deref().ok_or("it has no address")?;
    let scalars = scalars(registered.payload.as_deref().unwrap_or("null"));
    let number = |wanted| {
        let (_, value) = scalars.iter().find(|(name, _)| name == wanted)?;
        let number: u64 = value.trim().parse().ok()?;
        Some(u16::try_from(number).unwrap_or(u16::MAX))
    };
    let mut text = vec![format!("id={}", registered.id)];
    if let (Some(_), Some(port)) = (registered.port, registered.ssl_port) {
        text.push(format!("tls-port={port}"));
    }
    append_txt(&scalars, &mut text);
    text.retain(|string| string.len() <= MAX_TXT_BYTES);
    text.truncate(MAX_TXT_STRINGS);
    let mut instance = Instance::new(Host::parse(address, default_domain)?);
    instance.port = registered.port.or(registered.ssl_port);
    instance.priority = number("priority").unwrap_or(0);
    instance.weight = number("weight").unwrap_or(1);
    instance.text = text;
    Ok(Some(instance))
}

/// Returns the scalar fields of the payload, then those of its `metadata`, which Spring Cloud uses. Numbers keep their digits.
fn scalars(payload: &str) -> Vec<(String, String)> {
    let fields =
        |json| serde_json::from_str::<BTreeMap<String, &RawValue>>(json).unwrap_or_default();
    let top = fields(payload);
    let metadata = top
        .get("metadata")
        .map(|it| fields(it.get()))
        .unwrap_or_default();
    let all = top
        .into_iter()
        .chain(metadata)
        .map(|(name, raw)| (name, raw.get()));
    let scalar = |(name, json): (String, &str)| match json.as_bytes().first()? {
        b'"' => Some((name, serde_json::from_str(json).ok()?)),
        b'{' | b'[' | b'n' => None,
        _ => Some((name, json.to_owned())),
    };
    all.chain([("payload".to_owned(), payload)])
        .filter_map(scalar)
        .collect()
}

/// Appends `NAME=VALUE` for each value. For duplicate names, the first one wins.
fn append_txt(scalars: &[(String, String)], text: &mut Vec<String>) {
    for (name, value) in scalars {
        let begin = format!("{name}=");
        // Jackson's `@class` is meaningless to other clients.
        let is_new = !text.iter().any(|string| string.starts_with(&begin));
        if is_new && !name.starts_with('@') && !name.is_empty() && !name.contains('=') {
            text.push(begin + value);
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
        let drained =
            r#""address":"a.b","payload":{"metadata":{"instance_status":"OUT_OF_SERVICE"}}"#;
        assert_eq!(of(drained), Ok(None));
        assert!(of(r#""address":null"#).unwrap_err().contains("address"));
        assert!(of(r#""address":"a b""#).unwrap_err().contains("a b"));
        assert!(read(b"host", None).is_err());
    }

    #[test]
    fn long_text_is_omitted() {
        let long = "x".repeat(300);
        let one = of(&format!(
            r#""address":"a.b","payload":{{"a":"{long}","b":true,"c":1.10}}"#
        ));
        assert_eq!(one.unwrap().unwrap().text, ["id=i-1", "b=true", "c=1.10"]);
    }
}
