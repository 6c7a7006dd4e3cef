//! The part of the authorization matrix that covers the rules of `zooid limit`.

use super::*;
use std::os::unix::fs::PermissionsExt;
use zooid_client::ErrorCode;
use zooid_node::limit_rules::Rule;
use zooid_proto::admin::AdminSecret;
use zooid_proto::reserved::LIMITS;
use zooid_runtime::security::admin_token::{AdminToken, TOKEN_FILE};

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
    let connect = async |secret: Option<&AdminSecret>, digest: Option<&str>| {
        let security = match secret {
            Some(secret) => security.clone().with_administrator(secret.clone()),
            None => security.clone(),
        };
        let address = token.address.to_string();
        let client = Client::connect_secure(&address, Options::default(), &security)
            .await
            .unwrap();
        if let Some(digest) = digest {
            client.add_auth("digest", digest.as_bytes()).await.unwrap();
        }
        client
    };
    let acl = Rule::acl();
    for digest in [OWNER, "super:wrong"] {
        let client = connect(None, Some(digest)).await;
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
    for (secret, digest) in [(Some(&token.secret), None), (None, Some("super:secret"))] {
        let first = connect(secret, digest).await;
        create(&first, LIMITS, "", &acl).await;
        create(&first, &everyone, "format=1 block", &acl).await;
        if tls.is_none() {
            let headers = format!("Authorization: digest {OWNER}\r\n");
            let response = server.send(&Request::get("/v1/whoami", &headers)).await;
            assert_eq!(response.unwrap().status, 403);
        }
        let second = connect(secret, digest).await;
        second.delete(&everyone, None).await.unwrap();
        second.delete(LIMITS, None).await.unwrap();
    }
}
