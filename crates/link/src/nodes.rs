//! Reads single nodes from the source over HTTP.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::Read as _;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use reqwest::header::ACCEPT;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use zooid_model::id::HexId;
use zooid_proto::reserved::ID;
use zooid_proto::reserved::ROOT;
use zooid_subtree::sequence::next_number;

use crate::change::{Change, Kind};
use crate::events::EventParser;
use crate::http::{ApiClient, Failure, origin};
use crate::session::MODIFY;
use crate::stream::{SourceEndpoints, address};

#[cfg(test)]
mod id_tests;

/// A member may lag behind the one that has created the ID.
const MAX_ID_ATTEMPTS: usize = 6;
/// World-readable, and writable only by the authenticated creator.
const PROTECTED_ACL: &str = r#"[{"scheme":"auth","id":"","permissions":"cdrwa"},{"scheme":"world","id":"anyone","permissions":"r"}]"#;
/// The delay after a round in which no member responded.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// The limits of one lookup. A member accepts 16 KB of request head, and URL encoding can triple a path.
const MAX_LOOKUP_PATHS: usize = 50;
const MAX_LOOKUP_BYTES: usize = 4 << 10;
/// A response includes all descendants, so it is abandoned after this many bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The longest page of `GET /v1/children`.
const CHILDREN_PER_PAGE: &str = "10000";

/// The result of trying to read a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeReadability {
    Readable { czxid: i64 },
    Denied,
    Absent,
}

/// The result of trying to list a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    Complete,
    Denied,
}

/// A client for lookups in the source.
#[derive(Debug)]
pub struct SourceNodeClient {
    client: ApiClient,
    /// The URL of each member's change stream.
    servers: Vec<Url>,
    /// The member to ask next.
    member: AtomicUsize,
    /// Why the last request has failed.
    last_failure: Mutex<String>,
}

impl SourceNodeClient {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// An address, the password or a certificate is invalid.
    pub fn new(members: &SourceEndpoints) -> anyhow::Result<SourceNodeClient> {
        let servers = members.servers.iter().map(|server| address(server));
        let servers = servers.collect::<anyhow::Result<Vec<Url>>>()?;
        Ok(SourceNodeClient {
            client: members.api_client(&servers)?,
            servers,
            last_failure: Mutex::default(),
            member: AtomicUsize::new(0),
        })
    }

    /// Returns the node at `path` as a `State` change, or `None` if it is absent or unreadable. Retries until a
    /// member responds, which may be one that lags.
    ///
    /// # Errors
    /// The source rejects the request.
    pub async fn get(&self, path: &str) -> anyhow::Result<Option<Change>> {
        let mut failures = 0;
        loop {
            let member = self.member.load(Ordering::Relaxed);
            if let Some(found) = self.get_at(member, path).await? {
                return Ok(found);
            }
            self.fail_over(&mut failures).await;
        }
    }

    /// Like [`SourceNodeClient::get`], from one member, such as [`Stream::member`](crate::Stream::member). Returns `None`
    /// if that member fails.
    ///
    /// # Errors
    /// The source rejects the request.
    pub async fn get_at(
        &self,
        member: usize,
        path: &str,
    ) -> anyhow::Result<Option<Option<Change>>> {
        let wanted = [("from", "state"), ("prefix", path)];
        match self.scan(member, &wanted).await? {
            Some(response) => first(response, path).await,
            None => Ok(None),
        }
    }

    /// Like [`SourceNodeClient::get_at`], for several nodes. The result may cover only some of them.
    ///
    /// # Errors
    /// The source rejects the request.
    pub async fn get_many_at(
        &self,
        member: usize,
        paths: &[String],
    ) -> anyhow::Result<Option<HashMap<String, Option<Change>>>> {
        let mut wanted = vec![("from", "state")];
        let mut bytes = 0;
        for path in paths.iter().take(MAX_LOOKUP_PATHS) {
            bytes += path.len();
            if wanted.len() > 1 && bytes > MAX_LOOKUP_BYTES {
                break;
            }
            wanted.push(("prefix", path));
        }
        let Some(mut response) = self.scan(member, &wanted).await? else {
            return Ok(None);
        };
        let mut lookup = ScanLookup::new(wanted[1..].iter().map(|(_, path)| *path));
        while let Ok(Some(bytes)) = response.chunk().await {
            if lookup.push(&bytes)? {
                break;
            }
        }
        Ok(Some(lookup.found).filter(|found| !found.is_empty()))
    }

    /// Returns whether ACLs do not apply to this user, or `None` if the member fails.
    pub(crate) async fn is_super_at(&self, member: usize) -> anyhow::Result<Option<bool>> {
        #[derive(Deserialize)]
        struct WhoAmI {
            identities: Vec<Identity>,
        }
        #[derive(Deserialize)]
        struct Identity {
            scheme: String,
        }
        let user: Option<WhoAmI> = self.get_json(self.url(member, "whoami", "/")?).await?;
        Ok(user.map(|user| user.identities.iter().any(|id| id.scheme == "super")))
    }

    /// Tries to read a node. Returns `None` if the member fails.
    pub(crate) async fn access_at(
        &self,
        member: usize,
        path: &str,
    ) -> anyhow::Result<Option<NodeReadability>> {
        #[derive(Deserialize)]
        struct Node {
            stat: Stat,
        }
        #[derive(Deserialize)]
        struct Stat {
            czxid: HexId,
        }
        match self.get_json(self.url(member, "nodes", path)?).await {
            Ok(node) => Ok(node.map(|Node { stat }| NodeReadability::Readable {
                czxid: stat.czxid.0,
            })),
            Err(error) => match error.downcast_ref() {
                Some(RequestRejected(StatusCode::NOT_FOUND)) => Ok(Some(NodeReadability::Absent)),
                Some(RequestRejected(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)) => {
                    Ok(Some(NodeReadability::Denied))
                }
                _ => Err(error.context(format!("cannot read {path} in the source"))),
            },
        }
    }

    /// Reads a virtual node, which a scan does not show. Returns `None` if the member fails, and `Some(None)` if it
    /// has no such node.
    pub(crate) async fn virtual_node_at(
        &self,
        member: usize,
        path: &str,
    ) -> anyhow::Result<Option<Option<Vec<u8>>>> {
        let url = self.url(member, "nodes", path)?;
        match self.get_json::<zooid_model::api::nodes::Node>(url).await {
            Ok(None) => Ok(None),
            Ok(Some(node)) if node.stat.czxid.0 != 0 => Ok(Some(None)),
            Ok(Some(node)) => Ok(Some(Some(
                node.encoding.decode(node.data.unwrap_or_default())?,
            ))),
            Err(error) => match error.downcast_ref() {
                Some(RequestRejected(StatusCode::NOT_FOUND)) => Ok(Some(None)),
                _ => Err(error),
            },
        }
    }

    /// Returns the number of a node's next sequential child, which is 0 if the node is missing or unreadable. Returns `None`
    /// if the member fails.
    ///
    /// # Errors
    /// The source rejects the request.
    pub async fn counter_at(&self, member: usize, path: &str) -> anyhow::Result<Option<u32>> {
        let url = self.url(member, "nodes", path)?;
        match self.get_json::<zooid_model::api::nodes::Node>(url).await {
            Ok(node) => Ok(node.map(|node| {
                next_number(&zooid_client::Stat {
                    cversion: node.stat.cversion,
                    num_children: node.stat.num_children,
                    ..zooid_client::Stat::default()
                })
            })),
            Err(error) => match error.downcast_ref() {
                Some(RequestRejected(
                    StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN,
                )) => Ok(Some(0)),
                _ => Err(error),
            },
        }
    }

    /// Passes each child name to `visit`; a missing node has none. Returns `None` if the member fails.
    pub(crate) async fn children_at(
        &self,
        member: usize,
        path: &str,
        mut visit: impl FnMut(&str),
    ) -> anyhow::Result<Option<Listing>> {
        #[derive(Deserialize)]
        struct Page {
            children: Vec<Child>,
            next: Option<String>,
        }
        #[derive(Deserialize)]
        struct Child {
            name: String,
        }
        let mut after = None;
        loop {
            let mut url = self.url(member, "children", path)?;
            url.query_pairs_mut()
                .append_pair("limit", CHILDREN_PER_PAGE)
                .extend_pairs(after.map(|name: String| ("after", name)));
            let page: Page = match self.get_json(url).await {
                Ok(Some(page)) => page,
                Ok(None) => return Ok(None),
                Err(error) => {
                    return match error.downcast_ref() {
                        Some(RequestRejected(StatusCode::NOT_FOUND)) => Ok(Some(Listing::Complete)),
                        Some(RequestRejected(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)) => {
                            Ok(Some(Listing::Denied))
                        }
                        _ => Err(error.context(format!("cannot list {path} in the source"))),
                    };
                }
            };
            page.children.iter().for_each(|child| visit(&child.name));
            after = page.next;
            if after.is_none() {
                return Ok(Some(Listing::Complete));
            }
        }
    }

    /// Returns the ID of the ensemble, and creates it on first use.
    ///
    /// # Errors
    /// The user may not read or create it, or is authenticated and finds it world-writable.
    pub async fn id(&self) -> anyhow::Result<String> {
        let explained = || {
            format!(
                "the source's {ID} is missing or unreadable: pass a --from-user who may read and create it"
            )
        };
        for attempt in 0..MAX_ID_ATTEMPTS {
            if attempt > 1 {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            if let Some(node) = self.get(ID).await? {
                let mut acl = node.acl.iter().flatten();
                if self.client.has_login()
                    && acl.any(|entry| entry.id.scheme() == "world" && entry.perms & MODIFY != 0)
                {
                    bail!(
                        "the source's {ID} can be modified by everyone: check its value, then restrict it \
                         with `setAcl -R /zooid auth::cdrwa,world:anyone:r` as the link's user, or `setAcl {ID} world:anyone:r` as an administrator"
                    );
                }
                let id = String::from_utf8(node.data.unwrap_or_default()).unwrap_or_default();
                if id.len() != 32 || id.contains(|letter: char| !letter.is_ascii_hexdigit()) {
                    bail!(
                        "{ID} holds {id:?}, not 32 hex digits: it identifies the ensemble and must not be changed"
                    );
                }
                return Ok(id);
            }
            self.create(ROOT, String::new())
                .await
                .with_context(explained)?;
            self.create(ID, new_id()?).await.with_context(explained)?;
        }
        bail!(
            "the source's {ID} exists, but this user may not read it: pass a --from-user who may, or make it world-readable"
        )
    }

    async fn create(&self, path: &str, data: String) -> anyhow::Result<()> {
        let mut query = &[("acl", PROTECTED_ACL)][..];
        let mut failures = 0;
        loop {
            let member = self.member.load(Ordering::Relaxed);
            let mut url = self.url(member, "nodes", path)?;
            url.query_pairs_mut().extend_pairs(query);
            let created = self.send(Method::POST, url, |it| it.body(data.clone()));
            let error = match created.await {
                Ok(Some(_)) => return Ok(()),
                Ok(None) => {
                    self.fail_over(&mut failures).await;
                    continue;
                }
                Err(error) => error,
            };
            match error.downcast_ref() {
                // Another client created it first.
                Some(RequestRejected(StatusCode::CONFLICT)) => return Ok(()),
                // The scheme `auth` is invalid for an unauthenticated user, and for an administrator, who needs no ACL entry.
                Some(RequestRejected(StatusCode::BAD_REQUEST))
                    if query == [("acl", PROTECTED_ACL)] =>
                {
                    query = match self.client.has_login() {
                        true => &[(
                            "acl",
                            r#"[{"scheme":"world","id":"anyone","permissions":"r"}]"#,
                        )],
                        false => &[],
                    };
                }
                _ => return Err(error),
            }
        }
    }

    /// Returns the URL of `/v1/ROUTE/PATH` on a member.
    fn url(&self, member: usize, route: &str, path: &str) -> anyhow::Result<Url> {
        let server = self.servers.get(member % self.servers.len().max(1));
        let mut url = server.context("no source server was given")?.clone();
        let names = path.split('/').filter(|name| !name.is_empty());
        url.path_segments_mut()
            .expect("an HTTP URL has a path")
            .pop()
            .push(route)
            .extend(names);
        Ok(url)
    }

    async fn scan(
        &self,
        member: usize,
        query: &[(&str, &str)],
    ) -> anyhow::Result<Option<Response>> {
        let mut url = self.url(member, "changes", "/")?;
        url.query_pairs_mut().extend_pairs(query);
        self.send(Method::GET, url, |it| {
            it.header(ACCEPT, "text/event-stream")
        })
        .await
    }

    async fn get_json<T: DeserializeOwned>(&self, url: Url) -> anyhow::Result<Option<T>> {
        let Some(response) = self.send(Method::GET, url, |it| it).await? else {
            return Ok(None);
        };
        let Ok(body) = response.bytes().await else {
            return Ok(None);
        };
        serde_json::from_slice(&body).context("invalid response from the source")
    }

    /// Sends a request. Returns `None` if the member is unreachable or not serving.
    async fn send(
        &self,
        method: Method,
        url: Url,
        complete: impl FnOnce(RequestBuilder) -> RequestBuilder,
    ) -> anyhow::Result<Option<Response>> {
        let server = origin(&url);
        match self.client.send(method, url, complete).await {
            Ok(response) => Ok(Some(response)),
            Err(Failure::Rejected(status, detail)) => {
                Err(anyhow::Error::new(RequestRejected(status)).context(detail))
            }
            Err(Failure::NoApi(reason) | Failure::Diverged(reason)) => bail!("{server}: {reason}"),
            Err(Failure::Unavailable(reason)) => {
                tracing::debug!(reason, "source member unreachable");
                *self.last_failure.lock().expect("no holder panics") =
                    format!("{server}: {reason}");
                Ok(None)
            }
        }
    }

    /// Moves on to the next member. After a whole round of `failures`, it logs each member's reason once.
    async fn fail_over(&self, failures: &mut usize) {
        if (self.servers.len()..2 * self.servers.len()).contains(failures) {
            let reason = self.last_failure.lock().expect("no holder panics").clone();
            tracing::warn!(reason, "source unavailable, retrying");
        }
        *failures += 1;
        let before = self.member.fetch_add(1, Ordering::Relaxed);
        if (before + 1).is_multiple_of(self.servers.len().max(1)) {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// A member's response with a 4xx status.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("HTTP status {0}")]
struct RequestRejected(StatusCode);

/// Returns the first node of a scan if it is the one at `path`. The outer `None` means a truncated response.
async fn first(mut response: Response, path: &str) -> anyhow::Result<Option<Option<Change>>> {
    let mut events = EventParser::default();
    let mut found = None;
    while let Ok(Some(bytes)) = response.chunk().await {
        events.push(&bytes, |event| {
            let is_end = !event.kind.is_empty() && event.id.is_some();
            if found.is_none() && (event.kind.is_empty() || is_end) {
                found = Some(event);
            }
        });
        if let Some(event) = found {
            if !event.kind.is_empty() {
                return Ok(Some(None));
            }
            let node = Change::read(&event.data)?;
            return Ok(Some(
                Some(node).filter(|node| node.kind == Kind::State && node.path == path),
            ));
        }
    }
    Ok(None)
}

/// Picks the wanted nodes out of a scan.
struct ScanLookup<'a> {
    wanted: HashSet<&'a str>,
    events: EventParser,
    bytes: usize,
    found: HashMap<String, Option<Change>>,
}

impl<'a> ScanLookup<'a> {
    fn new(wanted: impl Iterator<Item = &'a str>) -> ScanLookup<'a> {
        ScanLookup {
            wanted: wanted.collect(),
            events: EventParser::default(),
            bytes: 0,
            found: HashMap::new(),
        }
    }

    /// Processes a chunk, and returns whether the rest of the response can be dropped.
    fn push(&mut self, bytes: &[u8]) -> anyhow::Result<bool> {
        let mut events = Vec::new();
        self.events.push(bytes, |event| events.push(event));
        for event in events {
            if event.kind.is_empty() {
                let node = Change::read(&event.data)?;
                if node.kind == Kind::State && self.wanted.remove(&*node.path) {
                    self.found.insert(node.path.clone(), Some(node));
                }
            } else if event.id.is_some() {
                // The scan is complete, so the remaining nodes are absent.
                let gone = self.wanted.drain().map(|path| (path.to_owned(), None));
                self.found.extend(gone);
                break;
            }
        }
        self.bytes += bytes.len();
        Ok(self.wanted.is_empty() || self.bytes >= MAX_RESPONSE_BYTES && !self.found.is_empty())
    }
}

fn new_id() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    let random = File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes));
    random.context("cannot read /dev/urandom")?;
    Ok(hex::encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: &str = "data: {\"kind\":\"state\",\"path\":\"/a\",\"stat\":{}}\n\n";
    const BELOW: &str = "data: {\"kind\":\"state\",\"path\":\"/a/b\",\"stat\":{}}\n\n";
    const END: &str = "event: heartbeat\nid: 0x5\ndata: {\"zxid\":\"0x5\"}\n\n";

    #[test]
    fn several_nodes_are_found_in_one_tree() {
        let mut lookup = ScanLookup::new(["/a", "/gone"].into_iter());
        let is_done =
            [NODE, BELOW, END].map(|text| lookup.push(text.as_bytes()).expect("it is right"));
        assert_eq!(is_done, [false, false, true]);
        assert!(lookup.found["/a"].is_some() && lookup.found["/gone"].is_none());
        assert_eq!(lookup.found.len(), 2);
    }

    #[test]
    fn a_large_response_is_abandoned() {
        let mut lookup = ScanLookup::new(["/a", "/c"].into_iter());
        assert!(!lookup.push(NODE.as_bytes()).expect("it is right"));
        let is_done = (0..=MAX_RESPONSE_BYTES / BELOW.len())
            .any(|_| lookup.push(BELOW.as_bytes()).expect("it is right"));
        assert!(is_done && lookup.found.len() == 1);
    }
}
