//! One request for each kind of write.

use zooid_proto::client::{
    CreateRequest, CreateTtlRequest, DeleteRequest, MultiOp, MultiRequest, SetAclRequest,
    SetDataRequest, create_mode,
};
use zooid_proto::ops::Request;
use zooid_proto::records::Acl;

/// Each request creates `/new` or changes `/old`.
pub(crate) fn every_kind_of_write() -> Vec<Request<'static>> {
    let acl = || Some(vec![Acl::new(31, "world", "anyone")]);
    let new = |flags| CreateRequest {
        path: Some("/new".into()),
        data: None,
        acl: acl(),
        flags,
    };
    vec![
        Request::Create(new(create_mode::EPHEMERAL)),
        Request::Create2(new(create_mode::PERSISTENT)),
        Request::CreateContainer(new(create_mode::CONTAINER)),
        Request::CreateTtl(CreateTtlRequest {
            path: Some("/new".into()),
            data: None,
            acl: acl(),
            flags: create_mode::PERSISTENT_SEQUENTIAL_WITH_TTL,
            ttl_ms: 60_000,
        }),
        Request::SetData(SetDataRequest {
            path: Some("/old".into()),
            data: None,
            version: -1,
        }),
        Request::Delete(DeleteRequest {
            path: Some("/old".into()),
            version: -1,
        }),
        Request::SetAcl(SetAclRequest {
            path: Some("/old".into()),
            acl: acl(),
            version: -1,
        }),
        Request::Multi(MultiRequest {
            ops: vec![MultiOp::Create(new(create_mode::PERSISTENT))],
        }),
    ]
}
