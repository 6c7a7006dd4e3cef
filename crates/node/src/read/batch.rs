//! Answers a request for many nodes.

use super::page::MAX_PAGE_BYTES;
use super::{ReadContext, read};
use crate::metrics::cost::Cost;
use zooid_proto::node_batch::ReadNodesRequest;
use zooid_proto::{ErrorCode, Jute, Reader, Writer};
use zooid_tree::listing::MAX_PAGE_CHILDREN;

/// A reply ends with the node that brings it to this work, which is that of one slice of small reads.
const MAX_COST: Cost = Cost::REQUEST.times(256);

impl ReadContext<'_> {
    /// Writes each node's fields in the order of [`BatchNode`](zooid_proto::node_batch::BatchNode).
    pub(super) fn read_nodes(&self, body: &[u8], out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let request: ReadNodesRequest<'_> = read(&mut Reader::of_request(body))?;
        let (start, mut last_acl) = (out.len(), None);
        let paths = std::iter::once(&request.first).chain(request.others.iter().flatten());
        self.tree.prefetch(
            paths
                .clone()
                .map(|path| path.as_deref().unwrap_or_default().as_bytes()),
        );
        for (index, path) in paths.enumerate() {
            if Cost::NODE.times(index) + Cost::of_bytes(out.len() - start) >= MAX_COST {
                break;
            }
            self.charge(Cost::NODE);
            let path = path.as_deref().ok_or(ErrorCode::MarshallingError)?;
            let to = &mut Writer::for_network(out);
            let node = match self.readable(path) {
                Ok(node) => node,
                Err(ErrorCode::NoNode) => {
                    to.bool(false);
                    continue;
                }
                Err(code) if index == 0 => return Err(code),
                Err(_) => break,
            };
            let (stat, (flags, ttl_ms)) = (node.stat(), super::create_flags(&node));
            to.bool(true);
            to.raw(&stat.bytes());
            to.i32(flags);
            to.i64(ttl_ms);
            let acl = request
                .with_acl
                .then(|| (node.acl(), self.sees_hashes(&node, path)));
            match acl.filter(|_| acl != last_acl) {
                Some((_, sees_hashes)) => Some(self.shown_acl(&node, sees_hashes)).write(to),
                None => to.count(None),
            }
            last_acl = acl;
            to.buf(
                node.data()
                    .filter(|_| stat.data_length <= request.max_data_length),
            );
            if request.with_children
                && node.child_count() <= MAX_PAGE_CHILDREN
                && node.listing_bytes() <= MAX_PAGE_BYTES
            {
                node.write_children_once(to);
            } else {
                to.count(None);
            }
        }
        Ok(())
    }
}
