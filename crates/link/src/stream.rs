//! Reads the change stream (`GET /v1/changes`), and resumes on the next member when one fails.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{ACCEPT, HeaderValue};
use reqwest::{Client, Identity, Method, Response, StatusCode, Url};
use serde_json::Value;
use tokio::task::JoinHandle;
use zooid_model::api::ProblemCause;
use zooid_proto::Secret;
use zooid_proto::reserved::{ID, LINKS};

use crate::events::{Event, EventParser};
use crate::http::{ApiClient, Failure, cause};

const PORT: u16 = zooid_proto::defaults::HTTP_PORT;
const ROUTE: &str = "/v1/changes";
/// A member sends a heartbeat every 5 seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay after a round in which no member responded.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// An outage that reaches this round is more than an election, so each member's reason is reported.
const REPORTED_ROUND: usize = 10;
/// If some members lack the next changes, unreachable members that may have them get this long to return.
const UNREACHABLE_MEMBER_TIMEOUT: Duration = Duration::from_secs(60);
/// The value of `from` that starts with a tree scan.
const STATE: &str = "state";

/// The members of an ensemble, and the credentials for them.
#[derive(Debug, Clone, Default)]
pub struct SourceEndpoints {
    /// The HTTP addresses: `host`, `host:port` or a URL.
    pub servers: Vec<String>,
    /// A digest user and password.
    pub user: Option<(String, Secret)>,
    /// The CAs (PEM) to trust instead of the system's.
    pub tls_ca: Option<Vec<u8>>,
    /// The client certificate and its key (PEM).
    pub cert: Option<Vec<u8>>,
}

impl SourceEndpoints {
    pub(crate) fn api_client(&self, servers: &[Url]) -> anyhow::Result<ApiClient> {
        self.api_client_with(servers, READ_TIMEOUT)
    }

    pub(crate) fn api_client_with(
        &self,
        servers: &[Url],
        read_timeout: Duration,
    ) -> anyhow::Result<ApiClient> {
        let authorization = self.user.as_ref().map(login).transpose()?;
        Ok(ApiClient::new(
            client_with(self, read_timeout)?,
            authorization,
            servers,
        ))
    }

    /// Returns whether the source reports that the transaction `zxid` is no longer part of its history. Waits while no
    /// member responds.
    ///
    /// # Errors
    /// A member rejects the request.
    pub async fn has_abandoned(&self, zxid: i64) -> anyhow::Result<bool> {
        if zxid == 0 {
            return Ok(false);
        }
        let options = StreamOptions {
            from: format!("{zxid:#x}"),
            prefixes: vec![LINKS.to_owned()],
            data: "none".to_owned(),
            before: false,
            patience: Duration::ZERO,
        };
        let mut stream = Stream::new(self, options)?;
        while !stream
            .connection
            .as_ref()
            .is_some_and(Connection::is_accepted)
        {
            match stream.next().await {
                Ok(_) => {}
                Err(StreamEndReason::TooOld(_)) => return Ok(stream.has_diverged),
                Err(StreamEndReason::Away(_)) => tokio::time::sleep(RETRY_INTERVAL).await,
                Err(refused) => return Err(refused.into()),
            }
        }
        Ok(false)
    }
}

/// The parameters of a stream.
#[derive(Debug, Clone)]
pub struct StreamOptions {
    /// The start: `now`, `oldest`, `state` (a tree scan first), a zxid, a cursor, or a Unix time in ms.
    pub from: String,
    /// The subtrees to follow.
    pub prefixes: Vec<String>,
    /// The form of the data: `full`, `hash` or `none`.
    pub data: String,
    /// Whether each change includes the node's previous state.
    pub before: bool,
    /// The stream ends after this long without a reachable member.
    pub patience: Duration,
}

/// The result of [`Stream::next`].
#[derive(Debug, PartialEq, Eq)]
pub enum StreamUpdate {
    /// Changes and heartbeats, in order.
    Events(Vec<Event>),
    /// A member failed for this reason, and the next one is tried.
    Away(String),
    /// The tree scan starts again, and its earlier nodes are void.
    Again,
}

/// The reason why a stream has ended for good.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamEndReason {
    /// No reachable member has the changes after the cursor.
    #[error("{0}")]
    TooOld(String),
    /// No member has been reachable within the timeout.
    #[error("{0}")]
    Away(String),
    /// A member rejects the request, or no member belongs to the expected ensemble.
    #[error("{0}")]
    Refused(String),
}

/// The reason why the connection to one member has ended.
#[derive(Debug)]
enum DisconnectReason {
    Unreachable(String),
    TooOld(String),
    /// The cursor belongs to another history.
    Diverged(String),
    Refused(String),
    /// The member belongs to another ensemble than the expected one.
    WrongEnsemble(String),
}

/// The change stream of an ensemble.
#[derive(Debug)]
pub struct Stream {
    connector: Connector,
    servers: Vec<Url>,
    options: StreamOptions,
    /// The number of members in this round that had another ID.
    wrong_ensemble: usize,
    /// The cursor to resume from, once it is known.
    cursor: Option<String>,
    /// The current member, and the number of failures in this round.
    at: usize,
    failed: usize,
    /// The reasons of this round's members that lack the changes, and since when every round has had one.
    too_old: Vec<String>,
    /// Whether the first reason in `too_old` is a [`DisconnectReason::Diverged`].
    has_diverged: bool,
    too_old_since: Option<Instant>,
    connection: Option<Connection>,
    /// A task, so that a slow connection attempt survives the cancellation of [`Stream::next`].
    connecting: Option<JoinHandle<Result<Connection, DisconnectReason>>>,
    /// The end of the current connection. It is handled after the events that preceded it.
    disconnect: Option<DisconnectReason>,
    /// The time of the last message.
    last_contact: Instant,
    /// The number of failed attempts since then.
    outage_failures: usize,
    has_connected: bool,
}

#[derive(Debug)]
struct Connection {
    response: Response,
    events: EventParser,
    count: usize,
}

impl Connection {
    /// Whether the member has accepted the cursor. A stream that fails at once sends one heartbeat too.
    fn is_accepted(&self) -> bool {
        self.count > 1
    }
}

impl Stream {
    /// Creates a stream without connecting.
    ///
    /// # Errors
    /// An address, the password or a certificate is invalid.
    pub fn new(members: &SourceEndpoints, options: StreamOptions) -> anyhow::Result<Stream> {
        let servers = members.servers.iter().map(|server| address(server));
        let servers = servers.collect::<anyhow::Result<Vec<Url>>>()?;
        if servers.is_empty() {
            bail!("no server was given: pass HOST:PORT with its HTTP port (admin.serverPort)");
        }
        Ok(Stream {
            connector: Connector {
                client: members.api_client(&servers)?,
                ensemble: None,
                user_agent: None,
            },
            servers,
            options,
            connecting: None,
            wrong_ensemble: 0,
            cursor: None,
            at: 0,
            failed: 0,
            too_old: Vec::new(),
            has_diverged: false,
            too_old_since: None,
            connection: None,
            disconnect: None,
            last_contact: Instant::now(),
            outage_failures: 0,
            has_connected: false,
        })
    }

    /// Asks for cursors that another history refuses, by sending a `User-Agent`. They end in `@` and a time. A link needs
    /// none: it checks the ensemble's ID and its own fingerprint.
    #[must_use]
    pub fn with_stamps(mut self) -> Stream {
        self.connector.user_agent = Some(concat!("zooid/", env!("CARGO_PKG_VERSION")));
        self
    }

    /// Checks on every connection that the member's `/zooid/id` is `id`. Other members are skipped,
    /// and the stream ends with [`StreamEndReason::Refused`] if no member has that ID.
    #[must_use]
    pub fn expect_ensemble(mut self, id: &str) -> Stream {
        self.connector.ensemble = Some(id.to_owned()).filter(|id| !id.is_empty());
        self
    }

    /// Returns the cursor to resume from. It is unknown before the first event and during a tree scan.
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    /// Returns the index of the member that sent the last events.
    pub fn member(&self) -> usize {
        self.at
    }

    /// Returns the time of the last message, or of the stream's creation.
    pub fn last_contact(&self) -> Instant {
        self.last_contact
    }

    /// Returns the next events. This method is cancel safe.
    ///
    /// # Errors
    /// The stream has ended for good.
    pub async fn next(&mut self) -> Result<StreamUpdate, StreamEndReason> {
        loop {
            if let Some(end) = self.disconnect.take() {
                match self.fail_over(end).await? {
                    Some(heard) => return Ok(heard),
                    None => continue,
                }
            }
            let Some(connection) = &mut self.connection else {
                let (connector, url) = (self.connector.clone(), self.url());
                let task = self
                    .connecting
                    .get_or_insert_with(|| tokio::spawn(connector.connect(url)));
                let connected = task.await;
                self.connecting = None;
                match connected
                    .unwrap_or_else(|error| Err(DisconnectReason::Unreachable(error.to_string())))
                {
                    Ok(connection) => {
                        self.connection = Some(connection);
                        let is_state = self.cursor.is_none() && self.options.from == STATE;
                        if std::mem::replace(&mut self.has_connected, true) && is_state {
                            return Ok(StreamUpdate::Again);
                        }
                    }
                    Err(end) => self.disconnect = Some(end),
                }
                continue;
            };
            let bytes = match connection.response.chunk().await {
                Ok(Some(bytes)) => bytes,
                Ok(None) => {
                    self.disconnect = Some(DisconnectReason::Unreachable(
                        "the member closed the stream".to_owned(),
                    ));
                    continue;
                }
                Err(error) => {
                    self.disconnect = Some(DisconnectReason::Unreachable(cause(&error)));
                    continue;
                }
            };
            let (mut heard, mut last) = (Vec::new(), None);
            connection.events.push(&bytes, |event| match &*event.kind {
                "end" => last = last.take().or(Some(event.data)),
                _ if last.is_none() => heard.push(event),
                _ => {}
            });
            self.disconnect = last.map(|data| disconnect(&data));
            if heard.is_empty() {
                // A scan sends comments while it skips nodes that the reader may not read.
                if bytes.starts_with(b":") {
                    self.last_contact = Instant::now();
                }
                continue;
            }
            connection.count += heard.len();
            if connection.is_accepted() {
                (self.last_contact, self.outage_failures) = (Instant::now(), 0);
                (self.failed, self.wrong_ensemble) = (0, 0);
                self.too_old.clear();
                self.has_diverged = false;
                self.too_old_since = None;
            }
            if let Some(id) = heard.iter().rev().find_map(|event| event.id.as_ref()) {
                self.cursor = Some(id.clone());
            }
            return Ok(StreamUpdate::Events(heard));
        }
    }

    /// Moves on to the next member. Reports the first failure of an outage, and one round if it lasts.
    async fn fail_over(
        &mut self,
        end: DisconnectReason,
    ) -> Result<Option<StreamUpdate>, StreamEndReason> {
        let member_url = self.servers[self.at].as_str().trim_end_matches(ROUTE);
        self.connection = None;
        let mut away = None;
        match end {
            DisconnectReason::Refused(reason) => {
                self.disconnect = Some(DisconnectReason::Refused(reason.clone()));
                return Err(StreamEndReason::Refused(format!("{member_url}: {reason}")));
            }
            DisconnectReason::WrongEnsemble(reason) => {
                self.wrong_ensemble += 1;
                if self.wrong_ensemble >= self.servers.len() {
                    return Err(StreamEndReason::Refused(format!(
                        "{member_url}: {reason}. The source has lost its data, or the address now leads to \
                         another ensemble. Nothing of it was replicated. Fail over with `zooid link promote`, \
                         or restore the source's data directory, which loses the writes after its backup"
                    )));
                }
                away = Some(format!("{member_url}: {reason}"));
            }
            DisconnectReason::TooOld(reason) => self.too_old.push(reason),
            // One member may know of a rollback that the others report only as purged changes.
            DisconnectReason::Diverged(reason) => {
                self.too_old.insert(0, reason);
                self.has_diverged = true;
            }
            DisconnectReason::Unreachable(reason) => away = Some(format!("{member_url}: {reason}")),
        }
        self.at = (self.at + 1) % self.servers.len();
        self.failed += 1;
        // A verdict needs a full round.
        if self.failed >= self.servers.len() {
            if self.too_old.is_empty() {
                self.too_old_since = None;
            } else {
                let since = *self.too_old_since.get_or_insert_with(Instant::now);
                let is_late =
                    since.elapsed() >= self.options.patience.min(UNREACHABLE_MEMBER_TIMEOUT);
                if is_late || self.too_old.len() == self.servers.len() {
                    return Err(StreamEndReason::TooOld(self.too_old.swap_remove(0)));
                }
            }
            if let Some(reason) = &away
                && self.last_contact.elapsed() >= self.options.patience
            {
                return Err(StreamEndReason::Away(reason.clone()));
            }
            (self.failed, self.wrong_ensemble) = (0, 0);
            self.too_old.clear();
            self.has_diverged = false;
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let is_reported = self.outage_failures == 0
            || self.outage_failures / self.servers.len() == REPORTED_ROUND;
        self.outage_failures += usize::from(away.is_some());
        Ok(away.filter(|_| is_reported).map(StreamUpdate::Away))
    }

    fn url(&self) -> Url {
        let before = if self.options.before { "true" } else { "false" };
        let mut url = self.servers[self.at].clone();
        let prefixes = self.options.prefixes.iter();
        url.query_pairs_mut()
            .append_pair("from", self.cursor.as_ref().unwrap_or(&self.options.from))
            .append_pair("data", &self.options.data)
            .append_pair("before", before)
            .extend_pairs(prefixes.map(|prefix| ("prefix", prefix)));
        url
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if let Some(task) = &self.connecting {
            task.abort();
        }
    }
}

/// Opens the stream on one member.
#[derive(Debug, Clone)]
struct Connector {
    client: ApiClient,
    user_agent: Option<&'static str>,
    /// The ID that the member must have.
    ensemble: Option<String>,
}

impl Connector {
    async fn connect(self, url: Url) -> Result<Connection, DisconnectReason> {
        let response = self.get(url.clone(), "text/event-stream").await?;
        // The check follows the request. In the other order, the ensemble could be replaced between
        // the two.
        self.check_ensemble(url).await?;
        Ok(Connection {
            response,
            events: EventParser::default(),
            count: 0,
        })
    }

    async fn check_ensemble(&self, mut url: Url) -> Result<(), DisconnectReason> {
        let Some(expected) = &self.ensemble else {
            return Ok(());
        };
        url.set_query(None);
        url.set_path(&format!("/v1/nodes{ID}"));
        let found = match self.get(url, "application/octet-stream").await {
            Ok(response) => {
                let text = response.text().await;
                match text.map_err(|error| DisconnectReason::Unreachable(cause(&error)))? {
                    id if id.trim() == expected => return Ok(()),
                    id => format!("{id:.64?}"),
                }
            }
            Err(Failure::Rejected(StatusCode::NOT_FOUND, _)) => "missing".to_owned(),
            Err(failure) => {
                return Err(match failure.into() {
                    DisconnectReason::Refused(reason) => {
                        DisconnectReason::Refused(format!("cannot read {ID}: {reason}"))
                    }
                    other => other,
                });
            }
        };
        Err(DisconnectReason::WrongEnsemble(format!(
            "this is not the link's source ensemble {expected} ({ID} is {found})"
        )))
    }

    async fn get(&self, url: Url, accept: &'static str) -> Result<Response, Failure> {
        self.client
            .send(Method::GET, url, |request| match self.user_agent {
                Some(name) => request
                    .header(ACCEPT, accept)
                    .header(reqwest::header::USER_AGENT, name),
                None => request.header(ACCEPT, accept),
            })
            .await
    }
}

impl From<Failure> for DisconnectReason {
    fn from(failure: Failure) -> DisconnectReason {
        match failure {
            Failure::Unavailable(reason) => DisconnectReason::Unreachable(reason),
            Failure::Diverged(reason) => DisconnectReason::Diverged(reason),
            Failure::Rejected(StatusCode::GONE, reason) => DisconnectReason::TooOld(reason),
            Failure::Rejected(_, reason) | Failure::NoApi(reason) => {
                DisconnectReason::Refused(reason)
            }
        }
    }
}

/// Removes the advice for HTTP clients from the reason in [`StreamEndReason::TooOld`]. A link starts again by itself.
pub fn without_api_advice(reason: &str) -> String {
    reason.replace(
        ": use another member, or start again from the current tree (from=state)",
        "",
    )
}

/// Parses an `end` event. Unless the changes are too old, the same member can be retried.
fn disconnect(data: &str) -> DisconnectReason {
    let value: Value = serde_json::from_str(data).unwrap_or_default();
    let reason = value["detail"].as_str().unwrap_or_default().to_owned();
    match value["tooOld"].as_bool() {
        Some(true) if crate::http::problem_cause(&value) == Some(ProblemCause::Diverged) => {
            DisconnectReason::Diverged(reason)
        }
        Some(true) => DisconnectReason::TooOld(reason),
        _ => DisconnectReason::Unreachable(reason),
    }
}

/// Builds an HTTP client for the members.
///
/// # Errors
/// A certificate is invalid, or a member uses HTTPS and no CA is available.
pub fn client(members: &SourceEndpoints) -> anyhow::Result<Client> {
    client_with(members, READ_TIMEOUT)
}

fn client_with(members: &SourceEndpoints, read_timeout: Duration) -> anyhow::Result<Client> {
    let builder = || {
        Client::builder()
            .no_proxy()
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(read_timeout)
    };
    if let Some(pem) = &members.tls_ca {
        let tls = zooid_tls::https_client_config(pem, members.cert.as_deref())?;
        return Ok(builder().tls_backend_preconfigured(tls).build()?);
    }
    let mut client = builder();
    if let Some(pem) = &members.cert {
        let own = Identity::from_pem(pem)
            .context("the client certificate file must hold a certificate and its key")?;
        client = client.identity(own);
    }
    let is_plain = |server: &String| address(server).is_ok_and(|url| url.scheme() == "http");
    match client.build() {
        // reqwest demands the system's CAs even if it never uses TLS. Without them, a redirect to HTTPS fails.
        Err(_) if members.servers.iter().all(is_plain) => {
            Ok(builder().tls_certs_only([]).build()?)
        }
        built => built.context(
            "cannot set up HTTPS with the system's CAs: install ca-certificates, or name a CA file",
        ),
    }
}

/// Parses `host`, `host:port` or a URL into the URL of the change stream.
pub(crate) fn address(server: &str) -> anyhow::Result<Url> {
    let server = server.trim().trim_end_matches('/');
    let (scheme, rest) = server.split_once("://").unwrap_or(("http", server));
    let port = rest.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    let port = match port {
        Some(Ok(_)) => String::new(),
        _ => format!(":{PORT}"),
    };
    let url = Url::parse(&format!("{scheme}://{rest}{port}{ROUTE}")).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
    url.with_context(|| {
        format!("{server:?} is not a server: write HOST:PORT with its HTTP port (admin.serverPort)")
    })
}

fn login((user, password): &(String, Secret)) -> anyhow::Result<HeaderValue> {
    let both = STANDARD.encode(format!("{user}:{}", password.reveal()));
    let mut header = HeaderValue::from_str(&format!("Basic {both}"))?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    const HEARTBEAT: &str = "event: heartbeat\nid: 0x5\ndata: {\"zxid\":\"0x5\"}\n\n";
    const CHANGE: &str = "id: 0x6\ndata: {\"zxid\":\"0x6\",\"kind\":\"set\",\"path\":\"/a\"}\n\n";
    const JAVA: &str = "HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n<html>Error 404</html>";

    /// Starts a member that sends one list of events to each successive reader, and then stops.
    async fn member(readers: &[&[&str]]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it has one").to_string();
        let answers = readers.iter().map(|events| match events {
            [JAVA] => JAVA.to_owned(),
            _ => format!(
                "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{}",
                events.concat()
            ),
        });
        let answers: Vec<String> = answers.collect();
        tokio::spawn(async move {
            for response in answers {
                let (mut socket, _) = listener.accept().await.expect("a reader");
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    let count = socket.read_buf(&mut request).await.expect("a request");
                    assert_ne!(count, 0, "the request ends early");
                }
                let written = socket.write_all(response.as_bytes()).await;
                written.expect("it is read");
            }
        });
        address
    }

    fn stream(servers: Vec<String>, from: &str) -> Stream {
        let members = SourceEndpoints {
            servers,
            ..SourceEndpoints::default()
        };
        let wants = StreamOptions {
            from: from.to_owned(),
            prefixes: vec!["/".to_owned()],
            data: "full".to_owned(),
            before: false,
            patience: Duration::ZERO,
        };
        Stream::new(&members, wants).expect("they are right")
    }

    /// Reads up to the first change.
    async fn until_change(stream: &mut Stream) -> Result<Vec<StreamUpdate>, StreamEndReason> {
        let mut all = Vec::new();
        loop {
            let heard = stream.next().await?;
            let is_last = matches!(&heard, StreamUpdate::Events(events) if events.iter().any(|event| event.kind.is_empty()));
            all.push(heard);
            if is_last {
                return Ok(all);
            }
        }
    }

    #[tokio::test]
    async fn all_members_are_asked_before_it_gives_up() {
        let first = member(&[&[HEARTBEAT]]).await;
        let second = member(&[&[HEARTBEAT, CHANGE]]).await;
        let mut both = stream(vec![first.clone(), second], "now");
        let heard = until_change(&mut both)
            .await
            .expect("the second one has it");
        assert!(
            heard.iter().any(
                |heard| matches!(heard, StreamUpdate::Away(reason) if reason.contains(&first))
            )
        );
        assert_eq!(both.cursor(), Some("0x6"));
        let mut alone = stream(vec![member(&[&[HEARTBEAT]]).await], "now");
        let ended = until_change(&mut alone).await.expect_err("it has none");
        assert!(matches!(ended, StreamEndReason::Away(_)), "{ended}");
    }

    #[tokio::test]
    async fn a_java_member_is_skipped() {
        let mixed = vec![
            member(&[&[JAVA]]).await,
            member(&[&[HEARTBEAT, CHANGE]]).await,
        ];
        let proxy = vec![member(&[&[HEARTBEAT], &[JAVA], &[HEARTBEAT, CHANGE]]).await];
        for servers in [mixed, proxy] {
            let mut stream = stream(servers, "now");
            stream.options.patience = READ_TIMEOUT;
            until_change(&mut stream)
                .await
                .expect("a Zooid member has it");
            assert_eq!(stream.cursor(), Some("0x6"));
        }
    }

    #[tokio::test]
    async fn a_lasting_outage_reports_its_reason_once() {
        let mut readers = vec![&[HEARTBEAT][..]];
        readers.extend([&[JAVA][..]; REPORTED_ROUND + 2]);
        readers.push(&[HEARTBEAT, CHANGE]);
        let mut stream = stream(vec![member(&readers).await], "now");
        stream.options.patience = Duration::MAX;
        let updates = until_change(&mut stream).await.expect("it returns");
        assert_eq!(format!("{updates:?}").matches("no data API").count(), 1);
    }

    #[tokio::test]
    async fn a_java_ensemble_is_refused_at_once() {
        let mut stream = stream(
            vec![member(&[&[JAVA]]).await, member(&[&[JAVA]]).await],
            "now",
        );
        let ended = until_change(&mut stream).await.expect_err("it has no API");
        assert!(
            matches!(&ended, StreamEndReason::Refused(why) if why.contains("no data API")),
            "{ended}"
        );
    }

    #[tokio::test]
    async fn a_java_member_does_not_make_a_node_absent() {
        let members = SourceEndpoints {
            servers: vec![member(&[&[JAVA]]).await, member(&[&[JAVA]]).await],
            ..SourceEndpoints::default()
        };
        let nodes = crate::SourceNodeClient::new(&members).expect("they are right");
        assert_eq!(nodes.access_at(0, "/a").await.expect("one remains"), None);
        nodes.access_at(1, "/a").await.expect_err("none remains");
    }

    #[tokio::test]
    async fn only_purged_changes_are_too_old() {
        for (is_too_old, text) in [(true, "purged"), (false, "no storage")] {
            let end = format!(
                "event: end\ndata: {{\"detail\":\"{text}\",\"place\":\"0x5\",\"tooOld\":{is_too_old}}}\n\n"
            );
            let mut stream = stream(vec![member(&[&[HEARTBEAT, &end]]).await], "now");
            let ended = until_change(&mut stream).await.expect_err("it has none");
            assert_eq!(
                matches!(ended, StreamEndReason::TooOld(_)),
                is_too_old,
                "{ended}"
            );
            assert!(ended.to_string().ends_with(text), "{ended}");
        }
    }

    #[tokio::test]
    async fn one_member_that_reports_another_history_outweighs_purged_changes() {
        let end = |fields| format!("event: end\ndata: {{{fields},\"tooOld\":true}}\n\n");
        let purged = end(r#""detail":"purged""#);
        for (fields, has_diverged) in [
            (r#""detail":"restored","cause":"diverged""#, true),
            (r#""detail":"0x5 is not in this server's history""#, true),
            (r#""detail":"purged too""#, false),
        ] {
            let second = member(&[&[&end(fields)]]).await;
            let mut stream = stream(vec![member(&[&[&purged]]).await, second], "0x5");
            let ended = until_change(&mut stream).await.expect_err("it has none");
            assert_eq!(stream.has_diverged, has_diverged, "{fields}");
            assert_eq!(ended.to_string() != "purged", has_diverged, "{ended}");
        }
    }

    #[tokio::test]
    async fn unreachable_members_do_not_block_a_full_sync() {
        let end = "event: end\ndata: {\"detail\":\"purged\",\"place\":\"0x5\",\"tooOld\":true}\n\n";
        for is_first in [true, false] {
            let mut servers = vec![member(&[&[HEARTBEAT, end]]).await, member(&[]).await];
            if !is_first {
                servers.reverse();
            }
            let mut stream = stream(servers, "now");
            let ended = until_change(&mut stream).await.expect_err("it has none");
            assert_eq!(ended, StreamEndReason::TooOld("purged".to_owned()));
        }
    }

    #[tokio::test]
    async fn an_interrupted_scan_restarts() {
        let node = "data: {\"kind\":\"state\",\"path\":\"/a\"}\n\n";
        let member = member(&[&[node, node], &[node, HEARTBEAT, CHANGE]]).await;
        let mut stream = stream(vec![member], STATE);
        stream.options.patience = READ_TIMEOUT;
        let first = until_change(&mut stream).await.expect("it comes");
        assert!(!first.contains(&StreamUpdate::Again) && stream.cursor().is_none());
        let mut rest = Vec::new();
        while stream.cursor() != Some("0x6") {
            rest.push(stream.next().await.expect("it comes again"));
        }
        assert!(rest.contains(&StreamUpdate::Again), "{rest:?}");
    }

    #[test]
    fn servers_are_found_however_they_are_written() {
        let url = |text| address(text).ok().map(String::from);
        let is = |text: &str| Some(format!("{text}/v1/changes"));
        assert_eq!(url("zk1"), is("http://zk1:8080"));
        assert_eq!(url(" zk1:9000/"), is("http://zk1:9000"));
        assert_eq!(url("https://[::1]:9000"), is("https://[::1]:9000"));
        assert_eq!((url(""), url("ftp://zk1"), url("a b")), (None, None, None));
    }
}
