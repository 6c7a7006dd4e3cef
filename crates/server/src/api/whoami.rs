//! `GET /v1/whoami`: the identities of the caller.

use super::ApiState;
use super::auth::Principal;
use super::context::RequestContext;
use super::problem::Problem;
use super::response::json;
use axum::http::StatusCode;
use axum::response::Response;
use zooid_http::axum;
use zooid_model::api::nodes::{Identity, WhoAmI};
use zooid_node::acl::allows;
use zooid_proto::OpCode;
use zooid_proto::client::{Empty, WhoAmIResponse};
use zooid_proto::records::perms;

/// Returns the caller's identities, and whether the ACL of the root lets it write there.
pub(super) async fn whoami(context: RequestContext) -> Result<Response, Problem> {
    context.query(&[])?;
    let answer = context.submit(OpCode::WhoAmI, &Empty {}).await?;
    let infos = answer.read::<WhoAmIResponse<'_>>()?.infos;
    let identities = infos.into_iter().flatten().map(|info| Identity {
        scheme: info.scheme.unwrap_or_default().into_owned(),
        id: info.user.unwrap_or_default().into_owned(),
    });
    let body = WhoAmI {
        identities: identities.collect(),
        may_write: context.api.may_write(&context.principal),
    };
    Ok(json(StatusCode::OK, &body))
}

impl ApiState {
    fn may_write(&self, who: &Principal) -> bool {
        let shared = &self.server.shared;
        if shared.is_read_only() {
            return false;
        }
        let ids = who.all_ids();
        let tree = shared.tree.read();
        let root = tree.get("/").map(|root| tree.acl(root.acl()));
        let wanted = perms::CREATE | perms::WRITE | perms::DELETE;
        root.is_some_and(|list| allows(&shared.settings(), list, wanted, &ids))
    }
}
