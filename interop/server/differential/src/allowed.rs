//! The reviewed list of what the random streams leave out, each with its reason. Everything that
//! is not named here must be equal on both servers.
//!
//! Left out because it ends or wedges a Java server (the answers of Zooid are asked for by the
//! checklist, see `checklist::safe`):
//! - createTTL with a flag that is not of a TTL node and a ttl below 0: the transaction is logged,
//!   cannot be applied, and the process exits at this and every later start
//! - a limits node directly below `/zookeeper/quota`: its quota path is empty, same fate; a stats
//!   node there and nodes beside `quota` whose names start with `quota` meet the same code
//! - a stats node with text that is not statistics: same fate at the next change below its quota
//!
//! Left out because Zooid differs on purpose (`docs/reference/differences.md`):
//! - deleteContainer from a client: Java deletes without looking at ACLs, Zooid refuses
//! - createSession from a client: Java executes it, Zooid refuses
//! - setWatches with paths while ACLs are checked: Java tells of nodes that the client may not read
//! - a wrong password for a session that is connected: Java closes the rightful connection before
//!   it looks at the password; `pair` drops that connection first
//! - a limits node with text that is not a quota: 3.9.5 stores it, Zooid refuses it as 3.9.7 does
//!
//! Left out in ensembles, because Zooid differs on purpose:
//! - writes that cannot be decoded: a Java leader makes nothing of them, so that a client
//!   waits without end; Zooid refuses them where they arrive, as both do alone
//! - multis with a null or a read in them: a Java leader fails at them when it has taken a zxid and noted
//!   changes, and gives the next transaction the same zxid or another digest
//!
//! Left out in ensembles, because Java itself answers differently from run to run:
//! - requests on the connection that a session has left for another member: the first write ends
//!   it, and a ping after that is answered or not; `pair` drops that connection first
//! - the expiry of sessions that had a longer timeout before: a member tells the leader at its next
//!   ping of the clients that it heard, with the timeout of that time, which may come behind the
//!   shorter one; each case ends with the expiry of a session that always had a short one
//!
//! Left out in ensembles, because Java's members come apart:
//! - changes of the node of the configuration: a start writes it anew, on that member alone
//!
//! Left out because Java itself answers differently from run to run:
//! - requests on a connection whose session another one takes over, after an earlier connection of that
//!   session was cut: if the server notices the cut late, it forgets the newer connection and never
//!   closes it (`ServerCnxnFactory.removeCnxnFromSessionMap`); `pair` drops that connection first
//! - requests pipelined behind one that closes the connection: executed or not, as the threads
//!   meet (`Req::may_close`)
//! - pipelined writes under an enforced quota: the usage counts what is applied, not what is
//!   pending (`Variant::lockstep`)
//! - requests pipelined behind a setACL, a container with an ephemeral flag or a multi with a
//!   null in it, see `Req::is_awaited`; such a container in a multi, whose later parts would see
//!   it as ephemeral
//! - ephemeral nodes below `/zookeeper/quota`: whether a limits node or the nodes that it limits
//!   go first at the end of a session decides what the statistics say
//! - order of children, ephemerals, identities, and of the events of a session's end: hash order

use zooid_proto::client::{MultiOp, create_mode};
use zooid_proto::{OpCode, Str, ops::Request};

use crate::item::{Req, breaks_a_leader};

/// The super user of all test servers.
pub(crate) const SUPER: &str = "super:test";

/// The node of the configuration.
pub(crate) const CONFIG: &str = "/zookeeper/config";

/// The system property that makes it so.
pub(crate) const SUPER_FLAG: &str =
    "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

/// Whether a request may be part of a random stream.
pub(crate) fn is_allowed(req: &Req) -> bool {
    if req.op == OpCode::DeleteContainer.code() || req.op == -10 {
        return false;
    }
    match req.decode() {
        None => true,
        Some(request) => is_safe(&request),
    }
}

/// Whether a request may be part of a random stream to members of ensembles, too.
pub(crate) fn is_allowed_in_ensembles(req: &Req) -> bool {
    let Some(request) = req.decode() else {
        return !req.is_write();
    };
    let is_config = |path: &Str<'_>| path.as_deref() == Some(CONFIG);
    match &request {
        Request::SetData(r) => !is_config(&r.path),
        Request::SetAcl(r) => !is_config(&r.path),
        Request::Delete(r) => !is_config(&r.path),
        Request::Multi(multi) => multi.ops.iter().all(|op| match op {
            op if breaks_a_leader(op) => false,
            MultiOp::SetData(r) => !is_config(&r.path),
            MultiOp::Delete(r) => !is_config(&r.path),
            _ => true,
        }),
        _ => true,
    }
}

/// Whether a request asks what its watches missed: Java answers for hidden nodes, too.
pub(crate) fn asks_what_it_missed(req: &Req) -> bool {
    let any = |lists: &[&zooid_proto::jute::List<Str<'_>>]| {
        (lists.iter()).any(|list| list.as_ref().is_some_and(|paths| !paths.is_empty()))
    };
    match req.decode() {
        Some(Request::SetWatches(r)) => any(&[&r.data, &r.exist, &r.child]),
        Some(Request::SetWatches2(r)) => any(&[&r.data, &r.exist, &r.child]),
        _ => false,
    }
}

fn is_safe(request: &Request<'_>) -> bool {
    let text = |path: &Option<std::borrow::Cow<'_, str>>| path.as_deref().unwrap_or("").to_string();
    match request {
        Request::Create(r) | Request::Create2(r) | Request::CreateContainer(r) => {
            safe_create(&text(&r.path), r.data.as_deref(), r.flags)
        }
        Request::CreateTtl(r) => {
            safe_create(&text(&r.path), r.data.as_deref(), r.flags)
                && (create_mode::is_ttl(r.flags) || !(0..=4).contains(&r.flags) || r.ttl_ms >= 0)
        }
        Request::SetData(r) => safe_data(&text(&r.path), r.data.as_deref()),
        Request::Multi(multi) | Request::MultiRead(multi) => multi.ops.iter().all(|op| match op {
            MultiOp::CreateContainer(r) if create_mode::is_ephemeral(r.flags) => false,
            MultiOp::Create(r) | MultiOp::Create2(r) | MultiOp::CreateContainer(r) => {
                safe_create(&text(&r.path), r.data.as_deref(), r.flags)
            }
            MultiOp::CreateTtl(r) => safe_create(&text(&r.path), r.data.as_deref(), r.flags),
            MultiOp::SetData(r) => safe_data(&text(&r.path), r.data.as_deref()),
            _ => true,
        }),
        _ => true,
    }
}

fn safe_create(path: &str, data: Option<&[u8]>, flags: i32) -> bool {
    let beside = path.strip_prefix("/zookeeper/quota");
    let strange = match beside {
        None => false,
        Some(rest) if rest.starts_with('/') => rest.starts_with("/zookeeper_"),
        Some(rest) => !rest.is_empty(),
    };
    let unstable = beside.is_some() && create_mode::is_ephemeral(flags);
    !strange && !unstable && safe_data(path, data)
}

fn safe_data(path: &str, data: Option<&[u8]>) -> bool {
    if !path.starts_with("/zookeeper/quota") {
        return true;
    }
    if path.ends_with("/zookeeper_stats") || path.ends_with("/zookeeper_limits") {
        return data.is_some_and(is_statistics);
    }
    true
}

/// Whether `StatsTrack` in Java can read the text.
fn is_statistics(data: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(data) else {
        return false;
    };
    !text.is_empty()
        && text.split([',', ';']).all(|part| {
            let mut words = part.split('=');
            words.next().is_some_and(|key| !key.is_empty())
                && words
                    .next()
                    .is_some_and(|value| value.parse::<i64>().is_ok())
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::client::*;

    fn create(path: &str, data: &str) -> Req {
        let body = CreateRequest {
            path: Some(path.into()),
            data: Some(data.as_bytes().into()),
            acl: None,
            flags: 0,
        };
        Req::new(1, &Request::Create(body))
    }

    #[test]
    fn what_ends_a_java_server_is_left_out() {
        for path in [
            "/zookeeper/quota/zookeeper_limits",
            "/zookeeper/quotas",
            "/zookeeper/quota/zookeeper_stats",
        ] {
            assert!(!is_allowed(&create(path, "count=1")), "{path}");
        }
        assert!(!is_allowed(&create(
            "/zookeeper/quota/a/zookeeper_stats",
            "x"
        )));
        assert!(is_allowed(&create(
            "/zookeeper/quota/a/zookeeper_stats",
            "count=0,bytes=0"
        )));
        assert!(!is_allowed(&create(
            "/zookeeper/quota/a/zookeeper_limits",
            "x"
        )));
        let ttl = |flags, ttl_ms| {
            let path = Some("/a".into());
            Req::new(
                1,
                &Request::CreateTtl(CreateTtlRequest {
                    path,
                    data: None,
                    acl: None,
                    flags,
                    ttl_ms,
                }),
            )
        };
        assert!(!is_allowed(&ttl(0, -1)));
        assert!(is_allowed(&ttl(5, -1)) && is_allowed(&ttl(0, 1)) && is_allowed(&ttl(99, -1)));
    }
}
