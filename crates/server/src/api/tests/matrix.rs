//! Every route, crossed with identity, origin and configuration. The client port of the same server is the oracle.

use super::support::{Authority, load, named};
use super::*;
use crate::admin::commands::{COMMANDS, CommandEffect};
use rcgen::{
    CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber, date_time_ymd,
};
use std::collections::BTreeSet;
use zooid_client::acl::open;
use zooid_runtime::security::admin_token::AdminToken;
use zooid_runtime::{AclEntry, PolicyUpdate, UpdatePolicy};
use zooid_tls::{Settings, StoreFile};

/// The data of `/private`.
const DATA: &str = "SECRET-DATA";
/// A part of each name below `/private`.
const NAME: &str = "SECRET-NAME";
/// The user name of the session that created them. Session views show it to administrators only.
const USER: &str = "\"owner\"";

/// What a route requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Nothing. It discloses no node data or names.
    Public,
    /// Nothing. It lists watched and ephemeral paths, but only an administrator sees the private ones.
    PublicPaths,
    /// A request that no foreign web page sent.
    SameOrigin,
    /// An administrator, or an identity that the ACL of `/` names with all permissions.
    Administrator,
    /// A client that the client port accepts. The owner sees this secret in the response.
    Client(Option<&'static str>),
    /// The same, with permission to read and write `/private`, and to write `/zookeeper/config`.
    Owner(Option<&'static str>),
    /// Both `Client` and `Administrator`.
    ClientAdministrator,
}

use Rule::{Administrator, Client as AnyClient, ClientAdministrator, Owner, Public};

const OPEN_ACL: &str = r#"[{"scheme":"world","id":"anyone","permissions":"cdrwa"}]"#;
const MULTI: &str = r#"[{"op":"check","path":"/private"}]"#;

/// Route pattern, method, request target, body and rule. A request that would change something is sent so that it fails
/// after authorization.
#[rustfmt::skip]
const ROUTES: &[(&str, &str, &str, &str, Rule)] = &[
    ("/", "GET", "/", "", Public),
    ("/console/app.js", "GET", "/console/app.js", "", Public),
    ("/console/icon.svg", "GET", "/console/icon.svg", "", Public),
    ("/console/style.css", "GET", "/console/style.css", "", Public),
    ("/livez", "GET", "/livez", "", Public),
    ("/readyz", "GET", "/readyz", "", Public),
    ("/stopz", "GET", "/stopz", "", Public),
    ("/metrics", "GET", "/metrics", "", Public),
    ("/metrics", "POST", "/metrics", "", Rule::SameOrigin),
    ("/loglevel", "GET", "/loglevel", "", Public),
    ("/loglevel", "POST", "/loglevel", "loud", Administrator),
    ("/loglevel", "PUT", "/loglevel", "loud", Administrator),
    ("/v1", "GET", "/v1", "", Public),
    ("/v1/{*path}", "GET", "/v1/unknown", "", Public),
    ("/v1/openapi.json", "GET", "/v1/openapi.json", "", Public),
    ("/v1/whoami", "GET", "/v1/whoami", "", AnyClient(None)),
    ("/v1/nodes", "GET", "/v1/nodes", "", AnyClient(None)),
    ("/v1/nodes", "PUT", "/v1/nodes", "", AnyClient(None)),
    ("/v1/nodes", "POST", "/v1/nodes", "", AnyClient(None)),
    ("/v1/nodes", "DELETE", "/v1/nodes", "", AnyClient(None)),
    ("/v1/nodes/", "GET", "/v1/nodes/", "", AnyClient(None)),
    ("/v1/nodes/", "PUT", "/v1/nodes/", "", AnyClient(None)),
    ("/v1/nodes/", "POST", "/v1/nodes/", "", AnyClient(None)),
    ("/v1/nodes/", "DELETE", "/v1/nodes/", "", AnyClient(None)),
    ("/v1/nodes/{*path}", "GET", "/v1/nodes/private", "", Owner(Some(DATA))),
    ("/v1/nodes/{*path}", "PUT", "/v1/nodes/private", DATA, Owner(None)),
    ("/v1/nodes/{*path}", "POST", "/v1/nodes/private/dir", "", Owner(None)),
    ("/v1/nodes/{*path}", "DELETE", "/v1/nodes/private/dir", "", Owner(None)),
    ("/v1/children", "GET", "/v1/children", "", AnyClient(None)),
    ("/v1/children/", "GET", "/v1/children/", "", AnyClient(None)),
    ("/v1/children/{*path}", "GET", "/v1/children/private", "", Owner(Some(NAME))),
    ("/v1/acl", "GET", "/v1/acl", "", AnyClient(None)),
    ("/v1/acl", "PUT", "/v1/acl", "", AnyClient(None)),
    ("/v1/acl/", "GET", "/v1/acl/", "", AnyClient(None)),
    ("/v1/acl/", "PUT", "/v1/acl/", "", AnyClient(None)),
    ("/v1/acl/{*path}", "GET", "/v1/acl/private", "", Owner(None)),
    ("/v1/acl/{*path}", "PUT", "/v1/acl/private", OPEN_ACL, Owner(None)),
    ("/v1/multi", "POST", "/v1/multi", MULTI, Owner(None)),
    ("/v1/changes", "GET", "/v1/changes?from=oldest", "", AnyClient(Some(DATA))),
    ("/v1/changes", "GET", "/v1/changes?from=oldest&before=true", "", AnyClient(Some(NAME))),
    ("/v1/members", "GET", "/v1/members", "", AnyClient(None)),
    ("/v1/elections", "GET", "/v1/elections", "", AnyClient(None)),
    ("/v1/leader/transfer", "POST", "/v1/leader/transfer", "", Owner(None)),
    ("/v1/sessions", "GET", "/v1/sessions", "", AnyClient(Some(USER))),
    ("/v1/sessions/{id}", "GET", "/v1/sessions/SESSION", "", AnyClient(Some(NAME))),
    ("/v1/sessions/{id}/history", "GET", "/v1/sessions/SESSION/history", "", ClientAdministrator),
    ("/v1/sessions/{id}", "DELETE", "/v1/sessions/0x1", "", ClientAdministrator),
    ("/v1/recipes", "GET", "/v1/recipes", "", AnyClient(Some(NAME))),
    ("/v1/history", "GET", "/v1/history", "", AnyClient(None)),
    ("/v1/history/", "GET", "/v1/history/", "", AnyClient(None)),
    ("/v1/history/{*path}", "GET", "/v1/history/private", "", Owner(Some(DATA))),
    ("/v1/replay", "GET", "/v1/replay?path=/private", "", Owner(Some(DATA))),
    ("/v1/replay", "GET", "/v1/replay?depth=subtree", "", AnyClient(Some(NAME))),
    ("/v1/replay", "GET", "/v1/replay?view=nodes&depth=subtree", "", AnyClient(Some(DATA))),
    ("/v1/backups", "GET", "/v1/backups", "", AnyClient(None)),
    ("/v1/links", "GET", "/v1/links", "", AnyClient(None)),
    ("/v1/subtree-acl", "GET", "/v1/subtree-acl?path=/private", "", AnyClient(None)),
    ("/v1/metrics/history", "GET", "/v1/metrics/history", "", AnyClient(None)),
];

/// The routes below `/commands`, which one handler serves from the command table.
fn commands() -> impl Iterator<Item = (&'static str, String, Rule)> {
    COMMANDS.iter().map(|command| {
        let (method, rule) = match (&command.kind, command.word) {
            _ if command.names[0] == "shed_connections" => ("POST", Administrator),
            (CommandEffect::Reads, "dump" | "wchc" | "wchp") => ("GET", Rule::PublicPaths),
            (CommandEffect::Reads, _) => ("GET", Public),
            (CommandEffect::Changes, _) => ("GET", Rule::SameOrigin),
            (CommandEffect::Snapshot, _) => ("GET", Administrator),
            (CommandEffect::Restore, _) => ("POST", Administrator),
        };
        (method, format!("/commands/{}", command.names[0]), rule)
    })
}

#[test]
fn the_openapi_document_has_every_route_and_method() {
    let document = serde_json::to_value(crate::api::openapi::document()).unwrap();
    for (pattern, method, ..) in ROUTES.iter().filter(|route| route.0.starts_with("/v1/")) {
        // The root is the same route with an empty path.
        let base = pattern.trim_end_matches("{*path}").trim_end_matches('/');
        let has = |path: &str| document["paths"][path][method.to_lowercase()].is_object();
        let is_documented = has(base) || has(&format!("{base}/{{path}}"));
        assert!(is_documented || base == "/v1", "{method} {pattern}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_table_has_every_route_and_method() {
    // axum lists the patterns of a router only in its debug output.
    let router = crate::admin::http::router(crate::admin::testing::server(&[]));
    let router = format!("{router:?}");
    let routed = router.split('"').filter(|text| text.starts_with('/'));
    let routed: BTreeSet<&str> = routed.filter(|path| !path.contains("__axum")).collect();
    assert_eq!(routed, ROUTES.iter().map(|route| route.0).collect());

    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 80, PLAIN_PORT).await;
    for (pattern, _, target, ..) in ROUTES {
        for method in ["GET", "PUT", "POST", "PATCH", "DELETE"] {
            if ROUTES
                .iter()
                .any(|row| (row.0, row.1) == (*pattern, method))
            {
                continue;
            }
            let request = Request {
                method,
                ..Request::get(target, "")
            };
            let status = server.send(&request).await.unwrap().status;
            let is_fallback = ["/v1", "/v1/{*path}"].contains(pattern);
            let expected = if is_fallback { 404 } else { 405 };
            assert_eq!(status, expected, "{method} {pattern} is not in the table");
        }
    }
    server.stop().await;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    Local,
    Remote,
    LocalProxy,
    ForeignPage,
}

impl Origin {
    fn headers(self) -> &'static str {
        match self {
            Origin::Local | Origin::Remote => "",
            Origin::LocalProxy => "X-Forwarded-For: 127.0.0.1\r\n",
            Origin::ForeignPage => "Origin: http://localhost:1\r\n",
        }
    }

    fn source(self) -> Ipv4Addr {
        Ipv4Addr::new(127, 0, 0, 1 + u8::from(self == Origin::Remote))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Certificate {
    Absent,
    Owner,
    Stranger,
    /// The owner's subject, in a certificate that the clients' CRL revokes.
    Revoked,
    /// The owner's subject, issued by the CA of the members.
    MemberCa,
}

#[derive(Default)]
struct Setup {
    host: u8,
    settings: &'static str,
    /// The only client port requires a certificate.
    tls_only: bool,
    /// The HTTP port requires a certificate of either CA.
    https: bool,
    /// The value of `api.access`, if it is set.
    access: Option<&'static str>,
    /// A subtree ACL protects `/private`, whose own ACL is open.
    has_subtree_acl: bool,
}

struct Pki {
    clients: Authority,
    members: Authority,
}

const REVOKED_SERIAL: u8 = 7;

impl Pki {
    fn new() -> Pki {
        Pki {
            clients: Authority::new("Client CA"),
            members: Authority::new("Member CA"),
        }
    }

    /// HTTPS that requires a certificate of either CA.
    fn https_settings(&self, keys: &StoreFile) -> String {
        let both = self.clients.issuer.pem() + &self.members.issuer.pem();
        format!(
            "admin.forceHttps=true\nadmin.needClientAuth=true\nssl.quorum.keyStore.location={}\n\
             ssl.quorum.trustStore.location={}\n",
            keys.location.display(),
            self.clients.write(&both).location.display(),
        )
    }

    fn context(&self, certificate: Certificate) -> Context {
        let mut owner = named("cert-owner", &[]);
        let keys = match certificate {
            Certificate::Absent => None,
            Certificate::Owner => self.clients.issue(&owner),
            Certificate::Stranger => self.clients.issue(&named("stranger", &[])),
            Certificate::Revoked => {
                owner.serial_number = Some(SerialNumber::from(vec![REVOKED_SERIAL]));
                self.clients.issue(&owner)
            }
            Certificate::MemberCa => self.members.issue(&owner),
        };
        load(Settings {
            keys,
            trust: self.clients.trust(),
            ..Settings::default()
        })
    }

    fn settings(&self, setup: &Setup) -> String {
        let mut settings = setup.settings.to_owned();
        if let Some(access) = setup.access {
            settings += &format!("api.access={access}\n");
        }
        if !setup.tls_only {
            return settings + PLAIN_PORT;
        }
        let host = format!("127.0.0.{}", setup.host);
        let keys = self.clients.issue(&named("server", &[&host])).unwrap();
        if setup.https {
            settings += &self.https_settings(&keys);
        }
        let keys = keys.location.display();
        let crl = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2999, 1, 1),
            crl_number: SerialNumber::from(vec![1]),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: SerialNumber::from(vec![REVOKED_SERIAL]),
                revocation_time: date_time_ymd(2020, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let crl = crl.signed_by(&self.clients.issuer).unwrap().pem().unwrap();
        settings += &format!(
            "secureClientPort=PORT\nsecureClientPortAddress=HOST\nssl.keyStore.location={keys}\n\
             ssl.trustStore.location={}\nssl.crl=true\nssl.crl.files={}\n",
            self.clients.path("ca.pem").display(),
            self.clients.write(&crl).location.display(),
        );
        settings
    }
}

/// What the client port allows one identity.
#[derive(Debug, Clone, Copy, Default)]
struct ExpectedAccess {
    is_admitted: bool,
    is_owner: bool,
}

impl ExpectedAccess {
    async fn ask(
        server: &TestServer,
        tls: Option<&Context>,
        digest: Option<&str>,
    ) -> ExpectedAccess {
        if let Some(tls) = tls {
            // The client library retries a rejected handshake until its timeout; a four-letter word fails at once.
            let word = Request {
                method: "srvr",
                tls: Some(tls),
                ..Request::get("", "")
            };
            let answer = exchange(server.clients, &word, |text| !text.is_empty()).await;
            if !answer.is_ok_and(|text| !text.is_empty()) {
                return ExpectedAccess::default();
            }
        }
        let client = server.connect(tls, digest).await.unwrap();
        if client.get("/").await.is_err() {
            return ExpectedAccess::default();
        }
        let is_owner = client.get("/private").await.is_ok();
        assert_eq!(client.get_children("/private").await.is_ok(), is_owner);
        client.close().await;
        ExpectedAccess {
            is_admitted: true,
            is_owner,
        }
    }
}

async fn populate(owner: &Client, has_subtree_acl: bool) {
    create(owner, OWNED, "", &private()).await;
    match has_subtree_acl {
        true => create(owner, "/private", DATA, &open()).await,
        false => create(owner, "/private", DATA, &private()).await,
    }
    // Everyone who knows these names may read the nodes.
    let hidden = format!("/private/{NAME}");
    for path in [&hidden, "/private/dir", "/private/dir/child"] {
        create(owner, path, "", &open()).await;
    }
    let lock = format!("{hidden}/_c_00000001-0000-4000-8000-000000000000-lock-");
    let acl = open();
    let lock = owner.create(&lock, &b""[..], &acl, CreateMode::EphemeralSequential);
    lock.await.unwrap();
    create(owner, LAST_NODE, "", &open()).await;
}

/// A node whose ACL has the identities of the owner.
const OWNED: &str = "/owned";

/// Restricts `/private` to the identities of `owner`, after its nodes were written.
async fn set_subtree_acl(server: &TestServer, owner: &Client) {
    let (acl, _) = owner.get_acl(OWNED).await.unwrap();
    let update = PolicyUpdate::SetSubtreeAcl {
        path: "/private".to_owned(),
        acl: acl.iter().map(AclEntry::of).collect(),
        is_trial: false,
    };
    let saved_version = 0;
    let request = serde_json::json!(UpdatePolicy {
        update,
        saved_version
    });
    let line = format!("{} updatePolicy {request}\n", administrators::SECRET);
    let (status, body) = administrators::control(server, None, 1, line).await;
    assert_eq!(status, "ok", "{body}");
}

/// The `superDigest` of `super:secret`.
const SUPER_DIGEST: &str =
    "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";

/// Gives the identities of `owner` the rights of `reconfig`, which only the super user can grant.
async fn grant_config(owner: &Client, admin: Client) {
    let (acl, _) = owner.get_acl(OWNED).await.unwrap();
    admin
        .set_acl(zooid_proto::path::CONFIG, &acl, None)
        .await
        .unwrap();
    admin.close().await;
}

async fn check(setup: Setup) {
    let pki = Pki::new();
    let dir = tempfile::tempdir().unwrap();
    let disabled = "admin.snapshot.enabled=false\nadmin.restore.enabled=false\n";
    let settings = pki.settings(&setup) + disabled + SUPER_DIGEST + &administrators::setting();
    let server = TestServer::start(dir.path(), setup.host, &settings).await;
    let client_tls = |certificate| setup.tls_only.then(|| pki.context(certificate));
    let owner = server.owner(client_tls(Certificate::Owner).as_ref()).await;
    populate(&owner, setup.has_subtree_acl).await;
    if setup.has_subtree_acl {
        set_subtree_acl(&server, &owner).await;
    }
    let owner_tls = client_tls(Certificate::Owner);
    let admin = server.connect(owner_tls.as_ref(), Some("super:secret"));
    grant_config(&owner, admin.await.unwrap()).await;
    // The root stays open to everyone, which must not make anyone else an administrator.
    let login =
        zooid_node::auth::digest_of(zooid_config::Settings::default().digest_algorithm, OWNER);
    let root = [
        Acl::new(31, "world", "anyone"),
        Acl::new(31, "digest", &login),
    ];
    owner.set_acl("/", &root, None).await.unwrap();
    let watched = format!("/private/{NAME}/watched");
    let _watch = owner.exists_watch(&watched).await.unwrap();
    let session = format!("{:#x}", owner.credentials().id);
    let routes = ROUTES.iter().map(|&(_, method, target, body, rule)| {
        (method, target.replace("SESSION", &session), body, rule)
    });
    let commands = commands().map(|(method, target, rule)| (method, target, "", rule));
    let routes: Vec<_> = routes.chain(commands).collect();

    let identities: &[_] = match setup.https {
        false => &[
            (Certificate::Absent, None),
            (Certificate::Absent, Some(OWNER)),
            (Certificate::Absent, Some("stranger:pw")),
        ],
        true => &[
            (Certificate::Owner, None),
            (Certificate::Stranger, Some("stranger:pw")),
            (Certificate::Revoked, None),
            (Certificate::MemberCa, None),
        ],
    };
    let mut failures = Vec::new();
    for &(certificate, digest) in identities {
        let mut oracle =
            ExpectedAccess::ask(&server, client_tls(certificate).as_ref(), digest).await;
        if setup.tls_only && setup.access.is_some() && !oracle.is_admitted {
            // An explicit `api.access` waives the certificate: the caller counts as one that no ACL names.
            let stranger = client_tls(Certificate::Stranger);
            oracle = ExpectedAccess::ask(&server, stranger.as_ref(), digest).await;
        }
        let tls = setup.https.then(|| pki.context(certificate));
        let check_origin = async |origin: Origin| {
            let mut failures = Vec::new();
            let mut headers = origin.headers().to_owned();
            if let Some(digest) = digest {
                headers += &format!("Authorization: digest {digest}\r\n");
            }
            // Versions are checked after ACLs, so a permitted write fails with 412.
            let conditional = format!("{headers}If-Match: \"999\"\r\n");
            let source = origin.source();
            let is_reachable = match setup.access {
                Some("all") => origin != Origin::ForeignPage,
                Some("none") => false,
                _ => origin == Origin::Local,
            };
            let is_client = is_reachable && oracle.is_admitted;
            let is_owner = is_client && oracle.is_owner;
            let is_administrator = digest == Some(OWNER) && !setup.has_subtree_acl;
            for (method, target, body, rule) in &routes {
                let request = Request {
                    method,
                    target,
                    headers: if *method == "PUT" {
                        &conditional
                    } else {
                        &headers
                    },
                    body,
                    source,
                    tls: tls.as_ref(),
                };
                let response = server.send(&request).await.unwrap();
                let (is_allowed, shown) = match *rule {
                    Public => (true, None),
                    Rule::PublicPaths => (true, is_administrator.then_some(NAME)),
                    Rule::SameOrigin => (origin != Origin::ForeignPage, None),
                    Administrator => (is_administrator && origin != Origin::ForeignPage, None),
                    ClientAdministrator => (is_client && is_administrator, None),
                    AnyClient(secret) => (is_client, secret),
                    Owner(secret) => (is_owner, secret),
                };
                let may_see = |secret| match (*rule, secret) {
                    (AnyClient(_), USER) if target.starts_with("/v1/sessions") => is_administrator,
                    // The public ACL of `/` names the user.
                    (_, USER) if target.trim_end_matches('/') == "/v1/history" => is_client,
                    (AnyClient(_) | Owner(_), _) => is_owner,
                    (Rule::PublicPaths, NAME) => is_administrator,
                    _ => false,
                };
                let has = |secret: &str| response.body.contains(secret);
                let mut secrets = [DATA, NAME, USER].into_iter();
                let leaks = secrets.any(|secret| has(secret) && !may_see(secret));
                let withholds = match shown {
                    Some(USER) => is_client && is_administrator && !has(USER),
                    shown => is_owner && shown.is_some_and(|secret| !has(secret)),
                };
                if leaks || withholds || is_allowed == matches!(response.status, 401 | 403) {
                    let (status, body) = (response.status, &response.body);
                    failures.push(format!(
                        "{method} {target} as {certificate:?} {digest:?} from {origin:?}: allowed={is_allowed} \
                         leaks={leaks} withholds={withholds}, got {status} {body:.200}"
                    ));
                }
            }
            failures
        };
        let found = tokio::join!(
            check_origin(Origin::Local),
            check_origin(Origin::Remote),
            check_origin(Origin::LocalProxy),
            check_origin(Origin::ForeignPage),
        );
        failures.extend(<[_; 4]>::from(found).concat());
    }
    let https = setup.https.then(|| pki.context(Certificate::Stranger));
    failures.extend(check_secrets(&server, dir.path(), &setup, https.as_ref(), &routes).await);
    administrators::check(&server, dir.path(), client_tls(Certificate::Stranger)).await;
    owner.close().await;
    super::limits::check(&server, dir.path(), owner_tls.as_ref()).await;
    server.stop().await;
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Crosses the routes that need a login with administrators' secrets.
async fn check_secrets(
    server: &TestServer,
    data_dir: &Path,
    setup: &Setup,
    tls: Option<&Context>,
    routes: &[(&str, String, &str, Rule)],
) -> Vec<String> {
    let token = AdminToken::read(data_dir).unwrap().secret.reveal();
    let mut failures = Vec::new();
    for (secret, origin, is_valid) in [
        (administrators::SECRET, Origin::Remote, true),
        (administrators::SECRET, Origin::ForeignPage, false),
        (administrators::UNKNOWN, Origin::Local, false),
        (&token, Origin::Local, true),
        (&token, Origin::Remote, false),
        (&token, Origin::LocalProxy, false),
    ] {
        for (method, target, body, rule) in routes {
            let (is_allowed, shown) = match *rule {
                Public | Rule::SameOrigin => continue,
                Rule::PublicPaths if is_valid => (true, Some(NAME)),
                Rule::PublicPaths => continue,
                Administrator => (is_valid, None),
                _ if setup.access == Some("none")
                    || setup.access == Some("local") && origin != Origin::Local =>
                {
                    (false, None)
                }
                ClientAdministrator => (is_valid, None),
                AnyClient(shown) | Owner(shown) => (is_valid, shown),
            };
            let condition = if *method == "PUT" {
                "If-Match: \"999\"\r\n"
            } else {
                ""
            };
            let headers = &format!(
                "{}{condition}Authorization: Bearer {secret}\r\n",
                origin.headers()
            );
            let request = Request {
                method,
                target,
                headers,
                body,
                source: origin.source(),
                tls,
            };
            let Response { status, body, .. } = server.send(&request).await.unwrap();
            if is_allowed == matches!(status, 401 | 403)
                || shown.is_some_and(|shown| body.contains(shown) != is_allowed)
                || body.contains(secret)
            {
                failures.push(format!(
                    "{method} {target} with {secret} from {origin:?}: {status} {body:.200}"
                ));
            }
        }
    }
    failures
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clients_trust_store_applies_without_a_tls_client_port() {
    let pki = Pki::new();
    let keys = pki
        .clients
        .issue(&named("server", &["127.0.0.88"]))
        .unwrap();
    let https = PLAIN_PORT.to_owned() + &pki.https_settings(&keys);
    let trust = format!(
        "ssl.trustStore.location={}\n",
        pki.clients.path("ca.pem").display()
    );
    for (trust, trusts_members) in [(&*trust, false), ("", true)] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path(), 88, &(https.clone() + trust)).await;
        server.owner(None).await.close().await;
        for (certificate, expected) in [
            (Certificate::Owner, true),
            (Certificate::MemberCa, trusts_members),
        ] {
            let request = Request {
                tls: Some(&pki.context(certificate)),
                ..Request::get("/v1/whoami", "")
            };
            let body = server.send(&request).await.unwrap().body;
            assert_eq!(
                body.contains("x509"),
                expected,
                "{certificate:?} {trust}: {body}"
            );
        }
        server.stop().await;
    }
}

macro_rules! setups {
    ($($name:ident { $($field:ident: $value:expr),* })*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            check(Setup { $($field: $value,)* ..Setup::default() }).await;
        }
    )*};
}

const ENFORCE_DIGEST: &str = "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n";

setups! {
    defaults { host: 81 }
    api_open { host: 82, access: Some("all") }
    subtree_acl { host: 78, access: Some("all"), has_subtree_acl: true }
    api_local { host: 79, access: Some("local") }
    api_closed { host: 83, access: Some("none") }
    login_required { host: 84, access: Some("all"), settings: ENFORCE_DIGEST }
    certificate_required { host: 85, tls_only: true }
    certificate_required_with_https { host: 86, tls_only: true, https: true }
    certificate_waived { host: 87, tls_only: true, https: true, access: Some("all") }
}
