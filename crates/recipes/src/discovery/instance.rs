//! A service instance and its Curator-compatible JSON encoding.

use std::fmt::Write as _;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::ephemeral::uuid;

/// The type of every payload that Spring Cloud reads.
const SPRING_CLASS: &str = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance";

/// The lifetime of a registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ServiceType {
    /// The instance is registered while the registering process runs.
    #[default]
    Dynamic,
    /// Like `Dynamic`, and the server appends a sequence number to the ID.
    DynamicSequential,
    /// The instance is registered until it is explicitly removed.
    Static,
    /// Equivalent to `Static`.
    Permanent,
}

/// One instance of a service.
///
/// ```
/// use zooid_recipes::Instance;
/// let instance = Instance::new("web").address("web1").port(8080).payload(&"v2");
/// assert!(instance.to_json().starts_with(r#"{"name":"web","id":""#));
/// assert_eq!(instance.uri(), "http://web1:8080");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Instance {
    /// The service name.
    pub name: String,
    /// The instance ID, which defaults to a random UUID.
    pub id: String,
    /// Host or IP address.
    pub address: Option<String>,
    /// Port for plain connections.
    pub port: Option<u16>,
    /// Port for TLS.
    pub ssl_port: Option<u16>,
    /// Application data as JSON text. Java clients fail on a payload whose type differs from their
    /// own.
    pub payload: Option<String>,
    /// The registration time in Unix milliseconds, or 0 before registration.
    pub registered_ms: i64,
    /// The lifetime of the registration.
    pub service_type: ServiceType,
    /// The template for the instance's URI.
    pub uri_spec: Option<UriSpec>,
    /// Whether the instance is switched on. See [`Instance::is_serving`].
    pub enabled: bool,
}

/// A URI template, such as `{scheme}://{address}:{port}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UriSpec {
    parts: Vec<UriSpecPart>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct UriSpecPart {
    value: String,
    variable: bool,
}

impl From<&str> for UriSpec {
    /// Reads a pattern. Variables are `scheme`, `name`, `id`, `address`, `port`, `ssl-port`, `registration-time-utc`
    /// and `service-type`; `{[}` and `{]}` stand for braces.
    fn from(pattern: &str) -> UriSpec {
        let mut parts = Vec::new();
        let mut push = |value: &str, variable| {
            if !value.is_empty() {
                let value = value.to_owned();
                parts.push(UriSpecPart { value, variable });
            }
        };
        let mut rest = pattern;
        while let Some((before, after)) = rest.split_once('{')
            && let Some((name, after)) = after.split_once('}')
        {
            push(before, false);
            push(name.trim(), true);
            rest = after;
        }
        push(rest, false);
        UriSpec { parts }
    }
}

/// The JSON fields. Order is irrelevant, unknown fields are ignored, and the payload is extracted
/// verbatim.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct InstanceJson {
    name: String,
    id: String,
    address: Option<String>,
    port: Option<u16>,
    ssl_port: Option<u16>,
    #[serde(default)]
    payload: Option<Box<RawValue>>,
    #[serde(default, rename = "registrationTimeUTC")]
    registered_ms: Option<i64>,
    #[serde(default)]
    service_type: Option<ServiceType>,
    #[serde(default)]
    uri_spec: Option<UriSpec>,
    #[serde(default)]
    enabled: Option<bool>,
}

/// The fields of Spring Cloud's payload. A payload of another shape fails to parse.
#[derive(Deserialize)]
struct SpringPayload {
    #[serde(rename = "@class")]
    class: Option<String>,
    metadata: Option<SpringMetadata>,
}

#[derive(Deserialize)]
struct SpringMetadata {
    instance_status: Option<String>,
}

impl Instance {
    /// Whether clients may use the instance: it is enabled, and Spring Cloud's `instance_status` is
    /// absent or `UP`.
    pub fn is_serving(&self) -> bool {
        let payload = self.read_payload::<SpringPayload>();
        let status = payload.and_then(|it| it.metadata?.instance_status);
        self.enabled
            && status.is_none_or(|it| it.trim().is_empty() || it.eq_ignore_ascii_case("UP"))
    }

    /// Whether the payload has Spring Cloud's type.
    pub(crate) fn has_spring_payload(&self) -> bool {
        let payload = self.read_payload::<SpringPayload>();
        payload.is_some_and(|it| it.class.as_deref() == Some(SPRING_CLASS))
    }

    /// Creates an instance of the service `name`, without an address.
    pub fn new(name: &str) -> Instance {
        Instance {
            name: name.to_owned(),
            id: uuid(),
            address: None,
            port: None,
            ssl_port: None,
            payload: None,
            registered_ms: 0,
            service_type: ServiceType::default(),
            uri_spec: None,
            enabled: true,
        }
    }

    /// Sets a fixed ID, so that a restarted process replaces its previous registration.
    #[must_use]
    pub fn id(mut self, id: &str) -> Instance {
        self.id = id.to_owned();
        self
    }

    /// Sets the host name or IP address.
    #[must_use]
    pub fn address(mut self, address: &str) -> Instance {
        self.address = Some(address.to_owned());
        self
    }

    /// Sets the plaintext port.
    #[must_use]
    pub fn port(mut self, port: u16) -> Instance {
        self.port = Some(port);
        self
    }

    /// Sets the TLS port.
    #[must_use]
    pub fn ssl_port(mut self, port: u16) -> Instance {
        self.ssl_port = Some(port);
        self
    }

    /// Sets the payload, serialised as JSON.
    ///
    /// # Panics
    ///
    /// Panics if the payload cannot be serialised as JSON, such as a map with lists as keys.
    #[must_use]
    pub fn payload(mut self, payload: &impl Serialize) -> Instance {
        self.payload = Some(serde_json::to_string(payload).expect("a payload can be JSON"));
        self
    }

    /// Sets the lifetime of the registration.
    #[must_use]
    pub fn service_type(mut self, service_type: ServiceType) -> Instance {
        self.service_type = service_type;
        self
    }

    /// Sets the URI template.
    #[must_use]
    pub fn uri_spec(mut self, pattern: &str) -> Instance {
        self.uri_spec = Some(pattern.into());
        self
    }

    /// Deserialises the payload. Returns `None` if it is absent or has a different type.
    pub fn read_payload<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.payload.as_deref()?).ok()
    }

    /// Returns the instance's URI from its template, which defaults to
    /// `{scheme}://{address}:{port}`.
    pub fn uri(&self) -> String {
        let usual;
        let spec = match &self.uri_spec {
            Some(spec) => spec,
            None if self.ssl_port.is_some() => {
                usual = UriSpec::from("{scheme}://{address}:{ssl-port}");
                &usual
            }
            None => {
                usual = UriSpec::from("{scheme}://{address}:{port}");
                &usual
            }
        };
        let mut uri = String::new();
        for part in &spec.parts {
            match part.variable {
                // A template may already have the brackets of an IPv6 address.
                true if part.value == "address" && !uri.ends_with('[') => {
                    uri.push_str(&self.host())
                }
                true => uri.push_str(&self.variable(&part.value)),
                false => uri.push_str(&part.value),
            }
        }
        uri
    }

    /// Returns the address and the port, or the TLS port if there is no other, as `host:port`.
    pub fn endpoint(&self) -> String {
        match self.port.or(self.ssl_port) {
            Some(port) => format!("{}:{port}", self.host()),
            None => self.host(),
        }
    }

    /// Returns the address, in brackets if it is an IPv6 address.
    fn host(&self) -> String {
        let address = self.address.as_deref().unwrap_or_default();
        match address.matches(':').count() > 1 && !address.starts_with('[') {
            true => format!("[{address}]"),
            false => address.to_owned(),
        }
    }

    fn variable(&self, name: &str) -> String {
        let port = |port: Option<u16>| port.map(|port| port.to_string()).unwrap_or_default();
        match name {
            "scheme" if self.ssl_port.is_some() => "https".to_owned(),
            "scheme" => "http".to_owned(),
            "name" => self.name.clone(),
            "id" => self.id.clone(),
            "address" => self.address.clone().unwrap_or_default(),
            "port" => port(self.port),
            "ssl-port" => port(self.ssl_port),
            "registration-time-utc" => self.registered_ms.to_string(),
            "service-type" => json(&self.service_type).trim_matches('"').to_lowercase(),
            "[" => "{".to_owned(),
            "]" => "}".to_owned(),
            _ => String::new(),
        }
    }

    /// Serialises the instance exactly as Curator does.
    pub fn to_json(&self) -> String {
        let mut line = String::from("{\"name\":");
        text(&mut line, &self.name);
        line.push_str(",\"id\":");
        text(&mut line, &self.id);
        line.push_str(",\"address\":");
        match &self.address {
            Some(address) => text(&mut line, address),
            None => line.push_str("null"),
        }
        let _ = write!(
            line,
            ",\"port\":{},\"sslPort\":{},\"payload\":{},\"registrationTimeUTC\":{},\"serviceType\":{},\"uriSpec\":",
            json(&self.port),
            json(&self.ssl_port),
            self.payload.as_deref().unwrap_or("null"),
            self.registered_ms,
            json(&self.service_type),
        );
        match &self.uri_spec {
            None => line.push_str("null"),
            Some(spec) => {
                for (at, part) in spec.parts.iter().enumerate() {
                    line.push_str(if at == 0 { "{\"parts\":[" } else { "," });
                    line.push_str("{\"value\":");
                    text(&mut line, &part.value);
                    let _ = write!(line, ",\"variable\":{}}}", part.variable);
                }
                line.push_str(if spec.parts.is_empty() {
                    "{\"parts\":[]}"
                } else {
                    "]}"
                });
            }
        }
        // Curator omits `enabled` by default, and its older releases do not know the field.
        if !self.enabled {
            line.push_str(",\"enabled\":false");
        }
        line.push('}');
        line
    }

    /// Parses an instance written by Curator, Spring or this crate.
    ///
    /// # Errors
    ///
    /// Returns the cause and position of the parse error.
    pub fn from_json(data: &[u8]) -> Result<Instance, serde_json::Error> {
        let fields: InstanceJson = serde_json::from_slice(data)?;
        let payload = fields.payload.map(|raw| raw.get().to_owned());
        Ok(Instance {
            name: fields.name,
            id: fields.id,
            address: fields.address,
            port: fields.port,
            ssl_port: fields.ssl_port,
            payload,
            registered_ms: fields.registered_ms.unwrap_or_default(),
            service_type: fields.service_type.unwrap_or_default(),
            uri_spec: fields.uri_spec,
            enabled: fields.enabled.unwrap_or(true),
        })
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("numbers and names can be JSON")
}

/// Writes a JSON string as Jackson does, with upper-case hex digits in escapes.
fn text(line: &mut String, value: &str) {
    line.push('"');
    for c in value.chars() {
        match c {
            '"' => line.push_str("\\\""),
            '\\' => line.push_str("\\\\"),
            '\u{8}' => line.push_str("\\b"),
            '\t' => line.push_str("\\t"),
            '\n' => line.push_str("\\n"),
            '\u{c}' => line.push_str("\\f"),
            '\r' => line.push_str("\\r"),
            '\0'..='\x1f' => {
                let _ = write!(line, "\\u{:04X}", u32::from(c));
            }
            _ => line.push(c),
        }
    }
    line.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Output captured from Java.
    const LINES: [&str; 2] = [
        r#"{"name":"web","id":"i-1","address":"10.0.0.5","port":8080,"sslPort":null,"payload":"v2","registrationTimeUTC":1800000000000,"serviceType":"DYNAMIC","uriSpec":null}"#,
        r#"{"name":"web","id":"i-1","address":"10.0.0.5","port":8080,"sslPort":8443,"payload":null,"registrationTimeUTC":1800000000000,"serviceType":"DYNAMIC","uriSpec":{"parts":[{"value":"scheme","variable":true},{"value":"://","variable":false},{"value":"address","variable":true},{"value":":","variable":false},{"value":"port","variable":true}]}}"#,
    ];

    fn web() -> Instance {
        let mut web = Instance::new("web")
            .id("i-1")
            .address("10.0.0.5")
            .port(8080);
        web.registered_ms = 1_800_000_000_000;
        web
    }

    #[test]
    fn the_json_is_that_of_curator() {
        let plain = web().payload(&"v2");
        let secure = web().ssl_port(8443).uri_spec("{scheme}://{address}:{port}");
        for (instance, line) in [plain, secure].into_iter().zip(LINES) {
            assert_eq!(instance.to_json(), line);
            assert_eq!(Instance::from_json(line.as_bytes()).unwrap(), instance);
        }
        assert_eq!([LINES[0].len(), LINES[1].len()], [163, 338]);
    }

    #[test]
    fn payloads_of_java_stay_as_they_are() {
        for payload in [
            r#"["java.lang.Long",5]"#,
            r#"{"@class":"java.util.LinkedHashMap","z":1.10,"a":"},\"{"}"#,
            r#"{"@class":"x.Y","payload":{"payload":[{}]}}"#,
            "7",
            "\"a\\\\\"",
        ] {
            let line = LINES[0].replace("\"v2\"", payload);
            let instance = Instance::from_json(line.as_bytes()).unwrap();
            assert_eq!(instance.payload.as_deref(), Some(payload));
            assert_eq!(instance.to_json(), line);
        }
    }

    #[test]
    fn little_is_enough_and_more_is_no_harm() {
        let line = b" { \"id\" : \"1\", \"zone\": {\"payload\": 1}, \"name\": \"a\", \"enabled\": false } ";
        let instance = Instance::from_json(line).unwrap();
        assert_eq!((&*instance.name, &*instance.id), ("a", "1"));
        assert_eq!((instance.payload, instance.enabled), (None, false));
        assert!(Instance::from_json(b"10.0.0.5:80").is_err());
    }

    #[test]
    fn text_is_escaped_as_java_does() {
        let mut line = String::new();
        text(&mut line, "\"\\/\n\u{1f}\u{7f}é");
        assert_eq!(line, "\"\\\"\\\\/\\n\\u001F\u{7f}é\"");
    }

    #[test]
    fn addresses_follow_their_pattern() {
        assert_eq!(web().address("web1").uri(), "http://web1:8080");
        assert_eq!(
            web().address("web1").ssl_port(8443).uri(),
            "https://web1:8443"
        );
        let spec = "{scheme}://{address}/{name}?{[}{service-type}{]}";
        assert_eq!(
            web().address("web1").uri_spec(spec).uri(),
            "http://web1/web?{dynamic}"
        );
    }
}
