//! A client's identities are honoured by every member, whichever one it connects to.

use crate::ensemble::{Hello, NEW, World, settings};
use zooid_node::Settings;
use zooid_proto::ErrorCode::{self, NoAuth, Ok};
use zooid_proto::client::{CreateRequest, GetDataRequest, SetDataRequest, create_mode};
use zooid_proto::ops::Request;
use zooid_proto::records::{Acl, perms};

fn with(subject: &'static str) -> Hello {
    Hello {
        proved: Some(("x509", subject)),
        ..NEW
    }
}

#[test]
fn the_leader_trusts_identities_forwarded_by_followers() {
    let mut settings: Settings = settings();
    settings.auth.x509 = true;
    settings.auth.x509_super_user = Some("CN=root".to_owned());
    let mut world = World::new(&settings);
    for at in 0..3 {
        let path = format!("/ann-{at}");
        let own = Request::Create(CreateRequest {
            path: Some(path.as_str().into()),
            data: None,
            acl: Some(vec![Acl::new(perms::ALL, "auth", "")]),
            flags: create_mode::PERSISTENT,
        });
        let read = Request::GetData(GetDataRequest {
            path: Some(path.as_str().into()),
            watch: false,
        });
        let write = Request::SetData(SetDataRequest {
            path: Some(path.as_str().into()),
            data: None,
            version: -1,
        });
        let (ann, _) = world.client(at, with("CN=ann"));
        assert_eq!(codes(&mut world, ann, &[own]), [Ok]);
        for other in 0..3 {
            for (hello, code) in [
                (with("CN=ann"), Ok),
                (with("CN=root"), Ok),
                (with("CN=bob"), NoAuth),
                (NEW, NoAuth),
            ] {
                let (client, _) = world.client(other, hello);
                let asked = [write.clone(), read.clone()];
                let answered = codes(&mut world, client, &asked);
                assert_eq!(answered, [code, code], "{hello:?} on {other}");
            }
        }
    }
}

fn codes(world: &mut World, client: usize, asked: &[Request<'_>]) -> Vec<ErrorCode> {
    let replies = world.ask(client, asked);
    replies.into_iter().map(|(_, code)| code).collect()
}
