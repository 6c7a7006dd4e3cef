//! Discovers the protocol extensions of the connected server, and sends them.
//!
//! Discovery runs when a call first needs it, and again on each later connection.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;
use zooid_proto::client::{GetAclRequest, GetDataRequest, GetDataResponse};
use zooid_proto::keeper::{self, FEATURE_FLAGS, Feature, Features, SubtreeRequest};
use zooid_proto::node_batch::{READ_NODES, READ_NODES_FEATURE};
use zooid_proto::node_type::{GET_ACL_AND_TYPE, GetAclAndTypeResponse, NODE_TYPE_FEATURE};
use zooid_proto::ops::Request;
use zooid_proto::paging::{FEATURES, LIST_PAGE, LIST_PAGE_FEATURE};
use zooid_proto::{Jute, OpCode, Writer};

use super::{CallReply, Client};
use crate::driver::{Command, PinnedRequest};
use crate::error::Error;
use crate::{Acl, CreateMode, Stat};

/// An operation that not every server offers.
#[derive(Debug, Clone, Copy)]
pub(super) enum Extension {
    ListPage,
    NodeType,
    ReadNodes,
    ListWithData,
    RemoveRecursive,
}

impl Extension {
    /// Returns the opcode, the Keeper flag that announces it, and the ordinary operation that
    /// errors name.
    fn describe(self) -> (i32, Option<Feature>, OpCode) {
        match self {
            Extension::ListPage => (LIST_PAGE, None, OpCode::GetChildren2),
            Extension::NodeType => (GET_ACL_AND_TYPE, None, OpCode::GetAcl),
            Extension::ReadNodes => (READ_NODES, None, OpCode::GetChildren2),
            Extension::ListWithData => (
                keeper::op::LIST_WITH_STAT_AND_DATA,
                Some(Feature::ListWithStatAndData),
                OpCode::GetChildren2,
            ),
            Extension::RemoveRecursive => (
                keeper::op::REMOVE_RECURSIVE,
                Some(Feature::RemoveRecursive),
                OpCode::Delete,
            ),
        }
    }
}

/// What is known about one connection. `None` is not discovered yet.
#[derive(Debug, Clone, Copy, Default)]
struct Offered {
    connection: u64,
    list_page: Option<bool>,
    node_type: bool,
    read_nodes: bool,
    keeper: Option<Features>,
}

/// The result of the latest discovery.
#[derive(Debug, Default)]
pub(super) struct ExtensionCache(Mutex<Offered>);

impl ExtensionCache {
    fn lock(&self) -> MutexGuard<'_, Offered> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A call in progress on one connection.
struct Attempt<'c> {
    client: &'c Client,
    connection: u64,
    /// The operation and path that errors name.
    op: &'static str,
    path: &'c str,
}

/// The reason that an [`Attempt`] has no reply.
enum Interrupted {
    /// The connection was lost before the request was sent.
    Unsent,
    Failed(Error),
}

impl Attempt<'_> {
    async fn run(
        &self,
        extension: Extension,
        body: &[u8],
    ) -> Result<Option<CallReply>, Interrupted> {
        let (code, ..) = extension.describe();
        match self.is_offered(extension).await? {
            true => self.send(code, body.to_vec()).await.map(Some),
            false => Ok(None),
        }
    }

    async fn is_offered(&self, extension: Extension) -> Result<bool, Interrupted> {
        let (_, flag, _) = extension.describe();
        let cache = &self.client.shared.extensions;
        let mut known = *cache.lock();
        if known.connection != self.connection {
            known = Offered {
                connection: self.connection,
                ..Offered::default()
            };
        }
        // This read always comes first. If Keeper's flags were the first request of a connection,
        // the server would answer its multiReads in Keeper's form.
        if known.list_page.is_none() {
            let data = self.read_virtual_node(FEATURES).await?;
            let text = String::from_utf8_lossy(&data);
            known.list_page = Some(text.lines().any(|line| line == LIST_PAGE_FEATURE));
            known.node_type = text.lines().any(|line| line == NODE_TYPE_FEATURE);
            known.read_nodes = text.lines().any(|line| line == READ_NODES_FEATURE);
        }
        if flag.is_some() && known.keeper.is_none() {
            let data = self.read_virtual_node(FEATURE_FLAGS).await?;
            known.keeper = Some(Features::from_bytes(&data));
        }
        // A concurrent discovery may overwrite this one, which only causes another read.
        *cache.lock() = known;
        Ok(match (flag, extension) {
            (Some(flag), _) => known.keeper.is_some_and(|flags| flags.contains(flag)),
            (None, Extension::NodeType) => known.node_type,
            (None, Extension::ReadNodes) => known.read_nodes,
            (None, _) => known.list_page == Some(true),
        })
    }

    /// Returns no data unless the server itself provides the node. A stored node, such as one in a
    /// copy of Keeper's tree, says nothing about this server.
    async fn read_virtual_node(&self, path: &'static str) -> Result<Vec<u8>, Interrupted> {
        let request = GetDataRequest {
            path: Some(path.into()),
            watch: false,
        };
        let call = self.send(OpCode::GetData.code(), encode(&request)).await?;
        // Without a required login, the server closes the connection, and the next request would not learn why.
        if call.reply.err != 0
            && call.reply.err != crate::ErrorCode::SessionClosedRequireSaslAuth.code()
        {
            return Ok(Vec::new());
        }
        let call = call.checked().map_err(Interrupted::Failed)?;
        let node: GetDataResponse<'_> = call.body().map_err(Interrupted::Failed)?;
        let data = node.data.filter(|_| node.stat.czxid == 0);
        Ok(data.unwrap_or_default().into_owned())
    }

    async fn send(&self, code: i32, body: Vec<u8>) -> Result<CallReply, Interrupted> {
        let (reply, replied) = oneshot::channel();
        let command = Command::Pinned(Box::new(PinnedRequest {
            connection: self.connection,
            code,
            body,
            reply,
        }));
        let result = match self.client.shared.commands.send(command).await {
            Ok(()) => replied.await.map_err(|_| Interrupted::Unsent)?,
            Err(_) => Err(self.client.loss()),
        };
        CallReply::new(self.op, self.path, result).map_err(Interrupted::Failed)
    }
}

impl Client {
    /// Whether `path`, with the chroot applied, is in the subtree of Zooid's administrator credentials or limit rules.
    /// Tools that change data leave those alone.
    pub fn is_guarded(&self, path: &str) -> bool {
        zooid_proto::reserved::is_guarded(&self.shared.chroot.prepend(path))
    }

    /// Deletes a subtree of at most `max_nodes` nodes in one transaction, if the server offers that.
    /// Returns `false`, and deletes nothing, if it does not.
    ///
    /// A missing node is not an error. `zooid_subtree::delete_all` deletes a subtree of any size on
    /// any server.
    ///
    /// # Errors
    ///
    /// Nothing is deleted with [`ErrorCode::NotEmpty`](crate::ErrorCode::NotEmpty), if the subtree
    /// is too large, or with [`ErrorCode::NoAuth`](crate::ErrorCode::NoAuth), unless the parent and
    /// every node grant the DELETE permission.
    pub async fn try_delete_recursive(&self, path: &str, max_nodes: u32) -> Result<bool, Error> {
        let body = encode(&SubtreeRequest {
            path: self.full(OpCode::Delete, path)?,
            limit: max_nodes,
        });
        let call = self.extension(Extension::RemoveRecursive, path, &body);
        Ok(call.await?.is_some())
    }

    /// Like [`Client::get_acl`], with the node's type if the server reveals it.
    pub(crate) async fn get_acl_and_type(
        &self,
        path: &str,
    ) -> Result<(Vec<Acl<'static>>, Stat, Option<CreateMode>), Error> {
        let body = encode(&GetAclRequest {
            path: self.full(OpCode::GetAcl, path)?,
        });
        let Some(call) = self.extension(Extension::NodeType, path, &body).await? else {
            let (acl, stat) = self.get_acl(path).await?;
            return Ok((acl, stat, None));
        };
        let reply: GetAclAndTypeResponse<'_> = call.body()?;
        let mode = create_mode(reply.flags, reply.ttl_ms);
        Ok((reply.acl.into_owned().unwrap_or_default(), reply.stat, mode))
    }

    /// Returns `path` with the chroot applied.
    pub(crate) fn server_path(&self, path: &str) -> String {
        self.shared.chroot.prepend(path)
    }

    /// Reads a node that the server itself provides, regardless of the chroot. Returns `None` if it provides none.
    pub(crate) async fn get_virtual_node(
        &self,
        path: &'static str,
    ) -> Result<Option<Vec<u8>>, Error> {
        let request = Request::GetData(GetDataRequest {
            path: Some(path.into()),
            watch: false,
        });
        let call = match self.call(request, path).await?.checked() {
            Err(error) if error.is_no_node() => return Ok(None),
            call => call?,
        };
        let node: GetDataResponse<'_> = call.body()?;
        Ok(node.data.filter(|_| node.stat.czxid == 0).map(Vec::from))
    }

    /// Sends an extension and returns its successful reply, or `None` if it is not offered.
    pub(super) async fn extension(
        &self,
        extension: Extension,
        path: &str,
        body: &[u8],
    ) -> Result<Option<CallReply>, Error> {
        loop {
            let attempt = Attempt {
                client: self,
                connection: self.shared.status.borrow().connection,
                op: extension.describe().2.name(),
                path,
            };
            match attempt.run(extension, body).await {
                Ok(call) => return call.map(CallReply::checked).transpose(),
                Err(Interrupted::Failed(error)) => return Err(error),
                Err(Interrupted::Unsent) => {}
            }
        }
    }
}

/// Returns the mode that a server reports by its create flags.
pub(super) fn create_mode(flags: i32, ttl_ms: i64) -> Option<CreateMode> {
    let ttl = CreateMode::Ttl(Duration::from_millis(ttl_ms.unsigned_abs()));
    let modes = [
        CreateMode::Persistent,
        CreateMode::Ephemeral,
        CreateMode::Container,
        ttl,
    ];
    modes.into_iter().find(|mode| mode.flags() == flags)
}

pub(super) fn encode<'a>(record: &impl Jute<'a>) -> Vec<u8> {
    let mut body = Vec::new();
    record.write(&mut Writer::for_network(&mut body));
    body
}
