//! Answers ClickHouse Keeper's reads: its lists, its checks and its form of multiRead.
//!
//! A read of many nodes runs twice under the same lock. The first pass only measures, so a request
//! that exceeds the reply limit copies no data and registers no watch.

use super::{LENGTH_BYTES, MULTI_HEADER_BYTES, ReadContext, read};
use crate::metrics::cost::Cost;
use std::collections::VecDeque;
use zooid_proto::client::{CheckVersionRequest, MultiHeader};
use zooid_proto::keeper::{
    CheckStatRequest, ListFilter, ListWithStatAndDataRequest, MULTI_END, Operation, ReadOp,
    SubtreeRequest, op, stat_matches,
};
use zooid_proto::node_batch::READ_NODES;
use zooid_proto::node_type::GET_ACL_AND_TYPE;
use zooid_proto::paging::LIST_PAGE;
use zooid_proto::records::Stat;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Str, Writer, path};
use zooid_tree::{EphemeralType, Mode, NodeRef};

/// An upper bound on the size of a result without data or names, per byte of its operation.
const MAX_RESULT_GROWTH: usize = 7;

/// Keeps the length of a reply within 31 bits if the configured limits do not.
const MAX_REPLY_BYTES: usize = 1 << 30;

const STAT_BYTES: usize = Stat::MIN_BYTES;

/// The destination of one pass.
enum Output<'o> {
    /// The first pass. It charges every node that it examines, including those that the reply
    /// omits, so the limit also bounds how long the tree stays locked.
    Measure {
        bytes: usize,
        limit: usize,
    },
    Write(&'o mut Vec<u8>),
}

impl Output<'_> {
    fn charge(&mut self, more: usize) -> Result<(), ErrorCode> {
        if let Output::Measure { bytes, .. } = self {
            *bytes += more;
        }
        self.check_limit()
    }

    fn check_limit(&self) -> Result<(), ErrorCode> {
        match self {
            Output::Measure { bytes, limit } if bytes > limit => Err(ErrorCode::BadArguments),
            _ => Ok(()),
        }
    }
}

impl ReadContext<'_> {
    /// Returns the size limit of a bulk reply to a request of `request_bytes`.
    ///
    /// ClickHouse reads in one request what it reads node by node from ZooKeeper, and has no
    /// fallback. The limit therefore admits the whole tree, but not many copies of a large node.
    pub(crate) fn bulk_reply_budget(&self, request_bytes: usize) -> usize {
        let stored = usize::try_from(self.tree.approximate_data_size()).unwrap_or(0);
        let stats = self.tree.node_count() * (2 * LENGTH_BYTES + STAT_BYTES);
        let allowance = stored + stats + request_bytes * MAX_RESULT_GROWTH;
        (self.reply_budget().saturating_add(allowance)).min(self.memory_budget())
    }

    /// Answers an extension that is a request of its own, in at most `limit` bytes.
    pub(crate) fn extension(
        &self,
        code: i32,
        body: &[u8],
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorCode> {
        let from = &mut Reader::of_request(body);
        match code {
            LIST_PAGE => self.list_page(body, out),
            READ_NODES => self.read_nodes(body, out),
            GET_ACL_AND_TYPE => self.get_acl_and_type(read(from)?, out),
            op::CHECK_NOT_EXISTS => {
                let r: CheckVersionRequest<'_> = read(from)?;
                match self.check_version(&r.path, r.version) {
                    Ok(_) => Err(ErrorCode::NodeExists),
                    Err(ErrorCode::NoNode | ErrorCode::BadVersion) => Ok(()),
                    Err(code) => Err(code),
                }
            }
            op::CHECK_STAT => {
                let r: CheckStatRequest<'_> = read(from)?;
                let stat = self.check_version(&r.path, r.version)?;
                let is_match = stat_matches(&r.stat, &stat);
                is_match.then_some(()).ok_or(ErrorCode::BadVersion)
            }
            _ if code == OpCode::Check.code() => {
                let r: CheckVersionRequest<'_> = read(from)?;
                self.check_version(&r.path, r.version).map(drop)
            }
            _ => {
                let op = ReadOp::read(code, from).map_err(|_| ErrorCode::MarshallingError)?;
                self.measured(limit, out, |output| self.run(&op, output))
            }
        }
    }

    /// Answers a multiRead in Keeper's form. A failed operation has its own type in its header and
    /// no body, and watches are registered.
    pub(crate) fn keeper_multi_read(
        &self,
        body: &[u8],
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorCode> {
        // Each pass decodes the operations again, because a list of them could outgrow the request.
        self.measured(limit, out, |output| {
            let from = &mut Reader::of_request(body);
            loop {
                output.charge(MULTI_HEADER_BYTES)?;
                let header: MultiHeader = read(from)?;
                if header.done {
                    return Ok(());
                }
                let op = ReadOp::read(header.op, from).map_err(|_| ErrorCode::MarshallingError)?;
                self.run_part(&op, output)?;
            }
        })?;
        MULTI_END.write(&mut Writer::for_network(out));
        Ok(())
    }

    fn measured(
        &self,
        limit: usize,
        out: &mut Vec<u8>,
        pass: impl Fn(&mut Output<'_>) -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let limit = limit.min(MAX_REPLY_BYTES);
        let mut first = Output::Measure { bytes: 0, limit };
        let result = pass(&mut first);
        if let Output::Measure { bytes, .. } = first {
            self.charge(Cost::of_bytes(bytes));
            result?;
            self.memory.claim(bytes)?;
            // Growing by doubling would take up to three times the reply.
            out.reserve(bytes);
        }
        pass(&mut Output::Write(out))
    }

    /// Runs one operation of a multiRead. Only the reply limit fails the whole request.
    fn run_part(&self, op: &ReadOp<'_>, output: &mut Output<'_>) -> Result<(), ErrorCode> {
        let Output::Write(out) = output else {
            self.charge(Cost::NODE);
            return self.run(op, output).or_else(|_| output.check_limit());
        };
        let header = |err: ErrorCode| MultiHeader {
            op: match op {
                ReadOp::FilteredList(_) => OpCode::GetChildren2.code(),
                _ => op.code(),
            },
            done: false,
            err: err.code(),
        };
        let start = out.len();
        header(ErrorCode::Ok).write(&mut Writer::for_network(out));
        if let Err(code) = self.run(op, &mut Output::Write(out)) {
            out.truncate(start);
            header(code).write(&mut Writer::for_network(out));
        }
        Ok(())
    }

    fn run(&self, op: &ReadOp<'_>, output: &mut Output<'_>) -> Result<(), ErrorCode> {
        let list = |path: &Str<'_>, watch, filter, output: &mut Output<'_>| {
            let request = ListWithStatAndDataRequest {
                path: path.as_deref().map(Into::into),
                watch,
                filter,
                ..ListWithStatAndDataRequest::default()
            };
            self.list(&request, op, output)
        };
        match (op, output) {
            (ReadOp::Exists(r), Output::Write(out)) => self.exists(r.path.clone(), r.watch, out),
            (ReadOp::Exists(_), output) => output.charge(STAT_BYTES),
            (ReadOp::GetData(r), Output::Write(out)) => self.get_data(r.path.clone(), r.watch, out),
            (ReadOp::GetData(r), output) => {
                let node = self.readable(required(&r.path)?)?;
                output.charge(LENGTH_BYTES + node.data_len() + STAT_BYTES)
            }
            (ReadOp::GetChildren(r), output) => list(&r.path, r.watch, ListFilter::All, output),
            (ReadOp::GetChildren2(r), output) => list(&r.path, r.watch, ListFilter::All, output),
            (ReadOp::FilteredList(r), output) => list(&r.path, r.watch, r.filter, output),
            (ReadOp::ListWithStatAndData(r), output) => self.list(r, op, output),
            (ReadOp::ListRecursive(r), output) => self.list_recursive(r, output),
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    /// Lists children in the reply format of `op`. Anything that reveals more than their names
    /// needs READ on every child.
    fn list(
        &self,
        request: &ListWithStatAndDataRequest<'_>,
        op: &ReadOp<'_>,
        output: &mut Output<'_>,
    ) -> Result<(), ErrorCode> {
        let path = required(&request.path)?;
        let parent = self.readable(path)?;
        let (filter, with_stat, with_data) = (request.filter, request.with_stat, request.with_data);
        let is_selected = |child: &NodeRef<'_>| {
            let is_ephemeral = || matches!(child.owner_class(), EphemeralType::Ephemeral(_));
            filter == ListFilter::All || is_ephemeral() == (filter == ListFilter::Ephemeral)
        };
        let needs_read = filter != ListFilter::All || with_stat || with_data;
        let mut count = 0;
        output.charge(3 * LENGTH_BYTES + STAT_BYTES)?;
        // Names alone come from the cache of listings.
        if !needs_read && matches!(output, Output::Measure { .. }) {
            return output.charge(parent.listing_bytes());
        }
        for (name, child) in parent.child_nodes(0).take_while(|_| needs_read) {
            output.charge(LENGTH_BYTES + name.len())?;
            if !self.may_read_child(&child) {
                return Err(ErrorCode::NoAuth);
            }
            if is_selected(&child) {
                count += 1;
                let data_bytes = usize::from(with_data) * (LENGTH_BYTES + child.data_len());
                output.charge(usize::from(with_stat) * STAT_BYTES + data_bytes)?;
            }
        }
        let Output::Write(out) = output else {
            return Ok(());
        };
        if request.watch {
            self.watch(path, Mode::StdChild)?;
        }
        let to = &mut Writer::for_network(out);
        let selected = |is_wanted: bool, to: &mut Writer<'_>| {
            to.count(Some(if is_wanted { count } else { 0 }));
            let children = parent.child_nodes(0).take_while(move |_| is_wanted);
            children.filter(|(_, child)| is_selected(child))
        };
        match needs_read {
            true => selected(true, to).for_each(|(name, _)| to.buf(Some(name.as_bytes()))),
            false => parent.write_children(to),
        }
        if !matches!(op, ReadOp::GetChildren(_)) {
            to.raw(&parent.stat().bytes());
        }
        if matches!(op, ReadOp::ListWithStatAndData(_)) {
            selected(with_stat, to).for_each(|(_, child)| to.raw(&child.stat().bytes()));
            selected(with_data, to).for_each(|(_, child)| to.buf(child.data()));
        }
        Ok(())
    }

    /// Lists descendants level by level. An unreadable node is omitted with its subtree.
    fn list_recursive(
        &self,
        request: &SubtreeRequest<'_>,
        output: &mut Output<'_>,
    ) -> Result<(), ErrorCode> {
        let top = self.readable(required(&request.path)?)?;
        output.charge(LENGTH_BYTES)?;
        let mut count_at = 0;
        if let Output::Write(out) = output {
            count_at = out.len();
            Writer::for_network(out).i32(0);
        }
        let mut count: u32 = 0;
        let mut parents = VecDeque::from([top]);
        'walk: while let Some(parent) = parents.pop_front() {
            let parent_path = parent.path();
            let prefix = parent_path.trim_end_matches('/');
            for (name, child) in parent.child_nodes(0) {
                if count == request.limit {
                    break 'walk;
                }
                let length = prefix.len() + 1 + name.len();
                output.charge(LENGTH_BYTES + length)?;
                if !self.may_read_child(&child) {
                    continue;
                }
                count += 1;
                if let Output::Write(out) = output {
                    let to = &mut Writer::for_network(out);
                    to.count(Some(length));
                    for part in [prefix, "/", name] {
                        to.raw(part.as_bytes());
                    }
                }
                if child.child_count() > 0 {
                    parents.push_back(child);
                }
            }
        }
        if let Output::Write(out) = output {
            out[count_at..count_at + LENGTH_BYTES].copy_from_slice(&count.to_be_bytes());
        }
        Ok(())
    }

    /// Applies the rules of a check in a multi, and returns the node's stat.
    fn check_version(&self, path: &Str<'_>, version: i32) -> Result<Stat, ErrorCode> {
        let path = required(path)?;
        path::validate(path).map_err(|_| ErrorCode::BadArguments)?;
        let stat = self.readable(path)?.stat();
        let is_match = version == -1 || version == stat.version;
        is_match.then_some(stat).ok_or(ErrorCode::BadVersion)
    }
}

fn required<'p>(path: &'p Str<'_>) -> Result<&'p str, ErrorCode> {
    path.as_deref().ok_or(ErrorCode::MarshallingError)
}
