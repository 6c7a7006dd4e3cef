//! Reads the size of this pod's StatefulSet from the Kubernetes API.
//!
//! Nothing else tells a pod whether it is being removed or restarted.
//!
//! Hooks would run only under Helm. Reading the size needs no operator, only a read-only Role.

use serde_json::Value;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use zooid_config::Member;
use zooid_http::client::Request;
use zooid_tls::{Context, Settings, StoreFile};

/// Names a directory with a service account's `token`, `ca.crt` and `namespace`. Unlike an option, it is
/// ignored by an image that does not know it.
const ACCOUNT_VARIABLE: &str = "ZOOID_SERVICE_ACCOUNT_DIR";

/// The limit for a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Enough for the volume claims of 255 members.
const MAX_RESPONSE_BYTES: usize = 4 << 20;

/// The StatefulSet whose pods are the members.
#[derive(Debug)]
pub struct StatefulSet {
    account_dir: PathBuf,
    pub(crate) name: String,
    domain: String,
}

impl StatefulSet {
    /// Returns the set of the pod `own`, if it has a service account for reading it.
    pub fn of(own: &Member) -> Option<StatefulSet> {
        let account_dir = std::env::var_os(ACCOUNT_VARIABLE).filter(|it| !it.is_empty())?;
        let (name, _, domain) = split_host(own)?;
        Some(StatefulSet {
            account_dir: account_dir.into(),
            name: name.to_owned(),
            domain: domain.to_owned(),
        })
    }

    /// Whether `member` is a pod that the set no longer has. Zero replicas stop the ensemble, and remove no member.
    pub(crate) fn is_surplus(&self, member: &Member, replicas: usize) -> bool {
        split_host(member).is_some_and(|(name, ordinal, domain)| {
            name == self.name && domain == self.domain && (1..=ordinal).contains(&replicas)
        })
    }

    /// Returns the desired number of replicas and the label selector. A final refusal is `PermissionDenied`.
    pub(crate) async fn scale(&self) -> io::Result<(usize, String)> {
        let resource = format!("statefulsets/{}/scale", self.name);
        let scale = self.get("apis/apps/v1", &resource).await?;
        let selector = scale["status"]["selector"].as_str();
        let selector = selector.ok_or_else(|| io::Error::other("the scale has no selector"))?;
        // The API omits a zero.
        let replicas = scale["spec"]["replicas"].as_u64().unwrap_or(0);
        Ok((replicas as usize, selector.to_owned()))
    }

    /// Returns how many ordinals may hold data: those of the replicas and of all retained volume claims.
    pub async fn ordinals_in_use(&self) -> io::Result<usize> {
        let (replicas, selector) = self.scale().await?;
        let selector =
            percent_encoding::utf8_percent_encode(&selector, percent_encoding::NON_ALPHANUMERIC);
        let resource = format!("persistentvolumeclaims?labelSelector={selector}");
        let claims = self.get("api/v1", &resource).await?;
        let claims = claims["items"].as_array().into_iter().flatten();
        let counts = claims.filter_map(|claim| {
            let (name, ordinal) = split_ordinal(claim["metadata"]["name"].as_str()?)?;
            name.ends_with(&self.name)
                .then_some(ordinal.saturating_add(1))
        });
        Ok(counts.fold(replicas, usize::max))
    }

    async fn get(&self, group: &str, resource: &str) -> io::Result<Value> {
        // The kubelet rotates these files.
        let read = |name| std::fs::read_to_string(self.account_dir.join(name));
        let tls = Context::load(Settings {
            trust: Some(StoreFile::at(self.account_dir.join("ca.crt"))),
            ..Settings::default()
        });
        let variable =
            |name| std::env::var(name).map_err(|_| io::Error::other(format!("{name} is not set")));
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?.parse();
        let address = zooid_proto::address::join(&host, port.map_err(io::Error::other)?);
        let path = format!(
            "/{group}/namespaces/{}/{resource}",
            read("namespace")?.trim()
        );
        let request = Request::get(&address, &path, REQUEST_TIMEOUT)
            .header(
                "authorization",
                &format!("Bearer {}", read("token")?.trim()),
            )
            .tls(Some(tls.map_err(io::Error::other)?.connect(&host)));
        let response = async {
            let response = request.send().await?;
            let kind = match response.status.as_u16() {
                200 => return Ok(response.text(MAX_RESPONSE_BYTES).await?.parse()?),
                401 | 403 | 404 => io::ErrorKind::PermissionDenied,
                _ => io::ErrorKind::Other,
            };
            Err(io::Error::new(
                kind,
                format!("GET {path}: {}", response.status),
            ))
        };
        tokio::time::timeout(REQUEST_TIMEOUT, response).await?
    }
}

/// Splits `NAME-ORDINAL.DOMAIN`.
fn split_host(member: &Member) -> Option<(&str, usize, &str)> {
    let (pod, domain) = member.addresses.first()?.host.split_once('.')?;
    split_ordinal(pod).map(|(name, ordinal)| (name, ordinal, domain))
}

fn split_ordinal(name: &str) -> Option<(&str, usize)> {
    let (name, ordinal) = name.rsplit_once('-')?;
    Some((name, ordinal.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_sets_pods_beyond_the_replicas_are_surplus() {
        let set = StatefulSet {
            account_dir: PathBuf::new(),
            name: "my-zk".to_owned(),
            domain: "zk.svc".to_owned(),
        };
        for (host, replicas, expected) in [
            ("my-zk-3.zk.svc", 3, true),
            ("my-zk-2.zk.svc", 3, false),
            ("my-zk-3.zk.svc", 0, false),
            ("my-zk-3.other.svc", 3, false),
            ("zk-3.zk.svc", 3, false),
        ] {
            let member = Member::parse(1, &format!("{host}:1:2"), false).unwrap();
            assert_eq!(set.is_surplus(&member, replicas), expected, "{host}");
        }
    }
}
