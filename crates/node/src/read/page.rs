//! Answers a request for one page of a node's children.

use super::{LENGTH_BYTES, ReadContext, read};
use crate::metrics::cost::Cost;
use zooid_proto::paging::{ListPageRequest, ListPageResponse};
use zooid_proto::{ErrorCode, Jute, Reader, Writer};
use zooid_tree::listing::MAX_PAGE_CHILDREN;

/// A page ends with the name that brings it to this size.
pub(super) const MAX_PAGE_BYTES: usize = 128 << 10;

impl ReadContext<'_> {
    /// Like getChildren, this needs READ on the parent only.
    pub(crate) fn list_page(&self, body: &[u8], out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let request: ListPageRequest<'_> = read(&mut Reader::of_request(body))?;
        let (Some(path), Some(after)) = (request.path.as_deref(), request.after.as_deref()) else {
            return Err(ErrorCode::MarshallingError);
        };
        let stat = self.readable(path)?.stat();
        let page = self.tree.child_page(path, after).ok_or(ErrorCode::NoNode)?;
        // A page sorts or indexes its children, even if it returns none.
        self.charge(Cost::NODE.times((stat.num_children as usize).min(MAX_PAGE_CHILDREN)));
        let (mut children, mut bytes) = (Vec::new(), 0);
        let (mut cursor, mut has_more) = (after, page.has_more);
        for (name, child) in page.children {
            if bytes >= MAX_PAGE_BYTES {
                has_more = true;
                break;
            }
            // The cursor also passes omitted children, so every page makes progress.
            cursor = name;
            if child.persisted().czxid <= request.max_czxid {
                bytes += LENGTH_BYTES + name.len();
                children.push(Some(name.into()));
            }
        }
        let response = ListPageResponse {
            children: Some(children),
            stat,
            next: has_more.then(|| cursor.into()),
        };
        response.write(&mut Writer::for_network(out));
        Ok(())
    }
}
