//! Reads many nodes in one request, if the server offers that.

use zooid_proto::node_batch::{BatchNode, ReadNodesRequest};
use zooid_proto::{Jute, JuteError, OpCode, Reader};

use super::extensions::{Extension, create_mode, encode};
use super::{Client, text};
use crate::error::Error;
use crate::{Acl, CreateMode, Stat, acl};

/// A request ends with the path that brings it to this size.
const MAX_REQUEST_BYTES: usize = 64 << 10;

/// The parts of each node to read.
#[derive(Debug, Clone, Copy)]
pub struct BatchFields {
    /// The length of the longest data to read, if any.
    pub max_data_length: Option<i32>,
    /// The ACL and the type.
    pub acl: bool,
    /// The names of the children.
    pub children: bool,
}

/// A node of a batch. Fields that were not read are empty.
#[derive(Debug)]
pub struct NodeParts {
    /// The metadata.
    pub stat: Stat,
    /// The data.
    pub data: Option<Vec<u8>>,
    /// The ACL.
    pub acl: Vec<Acl<'static>>,
    /// The mode that creates such a node.
    pub mode: Option<CreateMode>,
    /// The sorted names, or `None` also if they need a listing of their own.
    pub children: Option<Vec<String>>,
}

impl Client {
    /// See [`crate::internal::read_batch`].
    pub(crate) async fn read_batch(
        &self,
        paths: &[String],
        fields: BatchFields,
    ) -> Result<Option<Vec<Option<NodeParts>>>, Error> {
        let body = self.batch_request(paths, fields)?;
        let Some(call) = self
            .extension(Extension::ReadNodes, &paths[0], &body)
            .await?
        else {
            return Ok(None);
        };
        let nodes = parse(&call.reply.body, paths.len(), fields);
        nodes.map(Some).map_err(|source| call.malformed(source))
    }

    fn batch_request(&self, paths: &[String], fields: BatchFields) -> Result<Vec<u8>, Error> {
        let first = self.full(OpCode::GetChildren2, &paths[0])?;
        let (mut others, mut bytes) = (Vec::with_capacity(paths.len()), paths[0].len());
        for path in &paths[1..] {
            bytes += self.shared.chroot.0.len() + path.len();
            if bytes > MAX_REQUEST_BYTES {
                break;
            }
            others.push(self.full(OpCode::GetChildren2, path)?);
        }
        Ok(encode(&ReadNodesRequest {
            first,
            others: Some(others),
            max_data_length: fields.max_data_length.unwrap_or(-1),
            with_acl: fields.acl,
            with_children: fields.children,
        }))
    }
}

/// Returns at least one result, and at most `count`.
fn parse(
    body: &[u8],
    count: usize,
    fields: BatchFields,
) -> Result<Vec<Option<NodeParts>>, JuteError> {
    let (from, mut nodes, mut last_acl) = (
        &mut Reader::new(body),
        Vec::with_capacity(count),
        Vec::new(),
    );
    while nodes.is_empty() || nodes.len() < count && from.remaining() > 0 {
        if !from.bool()? {
            nodes.push(None);
            continue;
        }
        let node = BatchNode::read(from)?;
        if let Some(list) = node.acl {
            // The constant borrows its strings, so its clones allocate none.
            last_acl = match list == acl::open() {
                true => acl::open().to_vec(),
                false => list.into_iter().map(Jute::into_owned).collect(),
            };
        }
        nodes.push(Some(NodeParts {
            stat: node.stat,
            data: node.data.map(Vec::from),
            acl: last_acl.clone(),
            mode: create_mode(node.flags, node.ttl_ms).filter(|_| fields.acl),
            children: node.children.map(|names| {
                let mut names: Vec<String> = names.into_iter().map(text).collect();
                names.sort_unstable();
                names
            }),
        }));
    }
    Ok(nodes)
}
