//! Lists what a server exposes that Apache ZooKeeper 3.9.5 does not expose with the same configuration.

use crate::sections::admin::{AdminHttps, ApiAccess};
use crate::sections::config::Config;
use crate::sections::metrics::MetricsProvider;

/// What Zooid exposes beyond Apache ZooKeeper 3.9.5 with this configuration: one sentence for each item, followed by the
/// setting that closes it.
pub fn exposure(config: &Config) -> Vec<String> {
    let mut items = Vec::new();
    if config.admin.enabled {
        items.extend(data_api(config));
        items.extend(admin_port(config));
    }
    items.extend(hot_paths(config));
    items
}

/// Whether a caller of the HTTP port can present a certificate.
fn accepts_certificates(config: &Config) -> bool {
    let tls = config.admin.tls.as_ref();
    tls.is_some_and(|tls| tls.client_auth != crate::ClientAuth::None)
}

fn data_api(config: &Config) -> Vec<String> {
    let callers = match config.admin.api {
        ApiAccess::None => return Vec::new(),
        ApiAccess::Local => "local programs",
        ApiAccess::All => "every host that reaches it",
    };
    let is_provable = |scheme: &String| match scheme.as_str() {
        "digest" | "ip" => true,
        "x509" => accepts_certificates(config),
        _ => false,
    };
    let enforced = &config.settings.enforced_schemes;
    if config.api_requires_certificate() && !accepts_certificates(config)
        || !enforced.is_empty() && !enforced.iter().any(is_provable)
    {
        return Vec::new();
    }
    let port = config.admin.port;
    let mut items = vec![
        format!(
            "/v1 on HTTP port {port} lets {callers} read and write nodes, subject to ACLs. Close it with api.access=none."
        ),
        format!(
            "/v1/history and /v1/changes show {callers} overwritten and deleted values of the nodes that they may read. \
             Close them with api.access=none."
        ),
    ];
    if config.requires_client_certificate() && !config.api_requires_certificate() {
        items.push(
            "/v1 does not require a certificate that the client port trusts, because api.access is set. Remove \
             api.access to require one."
                .to_owned(),
        );
    }
    if config.client_port.is_none() && config.admin.https != AdminHttps::Only {
        items.push(
            "/v1 sends node data in plain text, although clients must use TLS. Prevent it with admin.forceHttps=true."
                .to_owned(),
        );
    }
    items
}

fn admin_port(config: &Config) -> Vec<String> {
    const CLOSE: &str =
        "admin.enableServer=false, or restrict the port with admin.serverAddress=127.0.0.1";
    let port = config.admin.port;
    let mut items = vec![format!(
        "HTTP port {port} serves /metrics, the probes and the console's page without a login. Close them with {CLOSE}."
    )];
    if !config.requires_authentication() {
        items.push(
            "/loglevel lets every local program change the log level, until an ACL protects a node or clients must \
             log in. Restrict the ACL of /, or set admin.enableServer=false."
                .to_owned(),
        );
    }
    if config.ensemble.is_some() {
        items.push(format!(
            "/commands/initial_configuration shows the configuration file, without passwords and comments. Close it \
             with {CLOSE}."
        ));
    }
    if accepts_certificates(config)
        && config.clients_tls.is_none()
        && config.admin.client_trust.is_none()
    {
        items.push(
            "Any certificate that ssl.quorum.trustStore.location trusts proves an x509 identity over HTTPS. Set \
             ssl.trustStore.location to accept only the clients' CAs."
                .to_owned(),
        );
    }
    items
}

fn hot_paths(config: &Config) -> Option<String> {
    let mut places = Vec::new();
    if config.admin.enabled {
        places.push(format!("/metrics on port {}", config.admin.port));
    }
    if config.metrics.provider == MetricsProvider::Prometheus && config.metrics.http_port >= 0 {
        places.push(format!("/metrics on port {}", config.metrics.http_port));
    }
    if let Some((port, tls)) = config.metrics.https.clone()
        && tls.client_auth != crate::ClientAuth::Need
    {
        places.push(format!("/metrics on HTTPS port {port}"));
    }
    if config.four_letter_words.allows("mntr") {
        places.push("`mntr zooid`".to_owned());
    }
    (config.shows_hottest() && !places.is_empty()).then(|| {
        format!(
            "The busiest client addresses, sessions and publicly listable paths appear in {}. Hide them with \
             metricsProvider.hottest=0.",
            places.join(" and ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConfigSources;

    const PLAIN: &str = "clientPort=2181\n";
    const TLS_ONLY: &str =
        "secureClientPort=2281\nssl.keyStore.location=/k\nssl.trustStore.location=/t\n";
    const HTTPS: &str = "admin.forceHttps=true\nadmin.needClientAuth=true\n\
                         ssl.quorum.keyStore.location=/qk\nssl.quorum.trustStore.location=/qt\n";

    fn load(parts: &[&str]) -> Config {
        let text = format!("dataDir=/data\n{}", parts.concat());
        let loaded = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        loaded.unwrap_or_else(|error| panic!("{error}")).config
    }

    #[test]
    fn each_item_is_listed_exactly_where_it_applies() {
        const API: &str = "read and write nodes";
        const NO_CERTIFICATE: &str = "does not require a certificate";
        const PLAIN_TEXT: &str = "in plain text";
        const MEMBER_CA: &str = "ssl.quorum.trustStore.location trusts";
        const HOT: &str = "busiest";
        let enforce_x509 = "enforce.auth.enabled=true\nenforce.auth.schemes=x509\n";
        let cases: &[(&[&str], &[&str])] = &[
            (&[PLAIN], &[API, HOT]),
            (&[PLAIN, "api.access=none\nmetricsProvider.hottest=0"], &[]),
            (
                &[PLAIN, "admin.enableServer=false\n4lw.commands.whitelist=*"],
                &[HOT],
            ),
            (&[PLAIN, HTTPS], &[API, MEMBER_CA, HOT]),
            (&[PLAIN, HTTPS, "ssl.trustStore.location=/t"], &[API, HOT]),
            (&[PLAIN, TLS_ONLY], &[API, HOT]),
            (&[PLAIN, TLS_ONLY, enforce_x509], &[]),
            (&[TLS_ONLY], &[]),
            (&[TLS_ONLY, "api.access=typo"], &[]),
            (&[TLS_ONLY, "metricsProvider.hottest=5"], &[HOT]),
            (&[TLS_ONLY, HTTPS], &[API]),
            (
                &[TLS_ONLY, "api.access=local"],
                &[API, NO_CERTIFICATE, PLAIN_TEXT],
            ),
            (&[TLS_ONLY, "ssl.clientAuth=want"], &[API, PLAIN_TEXT, HOT]),
        ];
        for (parts, expected) in cases {
            let listed = exposure(&load(parts)).join("\n");
            let all = [API, NO_CERTIFICATE, PLAIN_TEXT, MEMBER_CA, HOT];
            let found: Vec<_> = all
                .into_iter()
                .filter(|item| listed.contains(item))
                .collect();
            assert_eq!(found, *expected, "{parts:?}");
        }
        assert_eq!(
            exposure(&load(&[PLAIN, "admin.enableServer=false"])),
            [""; 0]
        );
    }
}
