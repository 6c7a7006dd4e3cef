//! The part of the authorization matrix that covers the rules of `zooid limit`.

use super::*;
use std::os::unix::fs::PermissionsExt;
use zooid_client::{ErrorCode, SessionCredentials};
use zooid_node::limits::Rule;
use zooid_proto::reserved::LIMITS;
use zooid_runtime::admin_token::{AdminToken, TOKEN_FILE};

/// Checks that only the data directory's token and the super user can change rules, and that a block
/// of every address spares them.
pub(super) async fn check(server: &TestServer, data_dir: &Path, tls: Option<&Context>) {
    let file = std::fs::metadata(data_dir.join(TOKEN_FILE)).unwrap();
    assert_eq!(file.permissions().mode() & 0o077, 0);
    let token = AdminToken::read(data_dir).unwrap();
    assert_eq!(
        (token.address, token.uses_tls),
        (server.clients, tls.is_some())
    );
    let security = Security {
        tls: tls.cloned().map(Into::into),
        login: None,
    };
    let connect = async |password, digest: Option<&str>| {
        let attach = Some(SessionCredentials { id: 0, password });
        let options = Options {
            attach,
            ..Options::default()
        };
        let address = token.address.to_string();
        let client = Client::connect_secure(&address, options, &security)
            .await
            .unwrap();
        if let Some(digest) = digest {
            client.add_auth("digest", digest.as_bytes()).await.unwrap();
        }
        client
    };
    let (acl, wrong) = (Rule::acl(), token.secret.map(|byte| !byte));
    for digest in [OWNER, "super:wrong"] {
        let client = connect(wrong, Some(digest)).await;
        let created = client
            .create(LIMITS, &b""[..], &acl, CreateMode::Persistent)
            .await;
        assert_eq!(
            created.unwrap_err().code(),
            Some(ErrorCode::NoAuth),
            "{digest}"
        );
    }
    let everyone = format!("{LIMITS}/ip:0.0.0.0%2F0");
    for (password, digest) in [(token.secret, None), (wrong, Some("super:secret"))] {
        let first = connect(password, digest).await;
        create(&first, LIMITS, "", &acl).await;
        create(&first, &everyone, "format=1 block", &acl).await;
        if tls.is_none() {
            let headers = format!("Authorization: digest {OWNER}\r\n");
            let response = server.send(&Request::get("/v1/whoami", &headers)).await;
            assert_eq!(response.unwrap().status, 403);
        }
        let second = connect(password, digest).await;
        second.delete(&everyone, None).await.unwrap();
        second.delete(LIMITS, None).await.unwrap();
    }
}
