//! Queries a member's HTTP port for what its client port does not provide.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::OnceCell;
use zooid_health::{
    DiskUsage, Metrics, Observation, SelfReport, ServerImplementation, ServerReport, Version,
};
use zooid_http::client::Request;
use zooid_proto::defaults::HTTP_PORT;

const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// What identifies the member that an HTTP port must belong to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExpectedMember {
    pub(crate) client_port: Option<u16>,
    pub(crate) uses_tls: bool,
    pub(crate) id: Option<i64>,
}

impl ExpectedMember {
    /// Whether a response to `configuration` is this member's. On a shared host, any server may hold the port.
    fn matches(self, configuration: &Value) -> bool {
        let number = |name: &str| configuration.get(name).and_then(Value::as_i64);
        let port = self.client_port.map(i64::from);
        let has_port = |name: &str| port.is_some() && number(name) == port;
        // Apache ZooKeeper does not report its TLS port, which leaves only the server ID.
        let hides_port = self.uses_tls && number("secure_client_port").is_none();
        has_port("client_port")
            || has_port("secure_client_port")
            || hides_port && self.id.is_some() && number("server_id") == self.id
    }
}

/// The HTTP port that a member is presumed to have.
pub(crate) struct AdminPort {
    address: Option<String>,
    owner: ExpectedMember,
    timeout: Duration,
    /// The response to `configuration`, if it proves that the port belongs to the member.
    configuration: OnceCell<Option<Value>>,
}

impl AdminPort {
    pub(crate) fn new(
        address: Option<String>,
        owner: ExpectedMember,
        timeout: Duration,
    ) -> AdminPort {
        AdminPort {
            address,
            owner,
            timeout,
            configuration: OnceCell::new(),
        }
    }

    /// Applies the server ID that the member reports, and its HTTP port unless the user has chosen one.
    pub(crate) fn reported(&self, own: &SelfReport) -> AdminPort {
        let host = self
            .address
            .as_ref()
            .and_then(|address| address.strip_suffix(&format!(":{HTTP_PORT}")));
        let address = host
            .zip(own.http_port)
            .map(|(host, port)| format!("{host}:{port}"));
        let owner = ExpectedMember {
            id: own.id,
            ..self.owner
        };
        AdminPort::new(address.or(self.address.clone()), owner, self.timeout)
    }

    /// Returns the equivalent of `srvr`, and from Zooid that of `srvr zooid`.
    pub(crate) async fn report(&self, client_address: &str) -> Option<Observation> {
        let json = self.command("server_stats?zooid").await?;
        if let Some(text) = json["zooid"].as_str() {
            return Some(Observation::parse(client_address, text)).filter(|one| one.report.is_ok());
        }
        let stats = json.get("server_stats")?;
        let version = Version::parse(json.get("version")?.as_str()?);
        let mode = stats.get("server_state")?.as_str()?;
        let zxid = stats.get("last_processed_zxid")?.as_i64()?;
        let report = ServerReport {
            nodes: json.get("node_count").and_then(Value::as_u64).unwrap_or(0),
            connections: stats.get("num_alive_client_connections")?.as_u64()?,
            ..ServerReport::new(ServerImplementation::Unknown, version, mode, zxid)
        };
        Some(Observation::new(client_address, Ok(report)))
    }

    /// Returns the equivalent of `mntr`, or of `mntr zooid`.
    pub(crate) async fn metrics(&self, is_zooid: bool) -> Option<Metrics> {
        let command = if is_zooid { "monitor?zooid" } else { "monitor" };
        let Value::Object(values) = self.command(command).await? else {
            return None;
        };
        let values = values.into_iter().map(|(name, value)| match value {
            Value::String(text) => (name, text),
            other => (name, other.to_string()),
        });
        Some(Metrics(values.collect()))
    }

    /// Returns the equivalent of `hash`.
    pub(crate) async fn digests(&self) -> Option<BTreeMap<i64, i64>> {
        let json = self.command("hash").await?;
        let pair = |one: &Value| Some((one.get("zxid")?.as_i64()?, one.get("digest")?.as_i64()?));
        Some(
            json.get("digests")?
                .as_array()?
                .iter()
                .filter_map(pair)
                .collect(),
        )
    }

    pub(crate) async fn disk_usage(&self) -> Option<DiskUsage> {
        let sizes = self.command("dirs").await?;
        let configuration = self.configuration().await?;
        Some(DiskUsage {
            data_bytes: sizes.get("datadir_size")?.as_u64()?,
            log_bytes: sizes.get("logdir_size")?.as_u64()?,
            is_one_directory: configuration.get("data_dir")?
                == configuration.get("data_log_dir")?,
        })
    }

    /// Returns the text of the configuration file, which Java reports only if standalone, and the system properties.
    pub(crate) async fn startup_settings(
        &self,
    ) -> Option<(Option<String>, BTreeMap<String, String>)> {
        let json = self.command("system_properties").await?;
        let properties = json.as_object()?.iter();
        let properties =
            properties.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
        let properties = properties.collect();
        let json = self
            .command("initial_configuration")
            .await
            .unwrap_or_default();
        let file = json["initial_configuration"]
            .as_str()
            .filter(|text| !text.is_empty());
        Some((file.map(str::to_owned), properties))
    }

    async fn configuration(&self) -> Option<&Value> {
        let fetch = async || {
            let json = self.get("configuration").await;
            json.filter(|json| self.owner.matches(json))
        };
        self.configuration.get_or_init(fetch).await.as_ref()
    }

    async fn command(&self, command: &str) -> Option<Value> {
        self.configuration().await?;
        self.get(command).await
    }

    async fn get(&self, command: &str) -> Option<Value> {
        let path = format!("/commands/{command}");
        let request = Request::get(self.address.as_ref()?, &path, self.timeout);
        let response = request.send().await.ok()?;
        let is_ok = response.status.is_success();
        let text = response.text(MAX_RESPONSE_BYTES).await.ok()?;
        let json: Value = serde_json::from_str(&text).ok()?;
        (is_ok && json.get("error") == Some(&Value::Null)).then_some(json)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_http_port_must_identify_its_member() {
        let owner = |port, uses_tls, id| ExpectedMember {
            client_port: Some(port),
            uses_tls,
            id,
        };
        let zooid = json!({ "client_port": -1, "secure_client_port": 2283, "server_id": 3 });
        assert!(owner(2283, true, None).matches(&zooid));
        assert!(!owner(2281, false, None).matches(&zooid));
        assert!(!owner(2281, true, Some(3)).matches(&zooid));
        let java = json!({ "client_port": 2181, "server_id": 3 });
        assert!(owner(2181, false, None).matches(&java));
        assert!(owner(2281, true, Some(3)).matches(&java));
        assert!(!owner(2182, false, Some(3)).matches(&java));
        assert!(!owner(2281, true, Some(1)).matches(&java));
        assert!(!owner(2281, true, None).matches(&json!({})));
    }
}
