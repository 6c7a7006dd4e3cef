//! Asks a member what a named client may do with a node.

use anyhow::{Context as _, anyhow};
use zooid_model::terminal::escape;
use zooid_node::validate_rule_syntax;
use zooid_proto::records::{Acl, split_acl};
use zooid_runtime::{AccessReport, CheckAccess};

use super::identities;
use crate::administrator::{Administrator, CallError};

/// Returns the answer of a member with a quorum, and warnings about the identities.
///
/// Each of `clients` has identities of the form `SCHEME:ID`, separated by commas. One client has all of them.
///
/// # Errors
/// The path or an identity is invalid, or no member with a quorum supports the request.
pub async fn check(
    admin: &Administrator,
    path: &str,
    clients: &[String],
) -> anyhow::Result<(AccessReport, Vec<String>)> {
    let mut ids = Vec::new();
    for text in clients.iter().flat_map(|it| split_acl(it)) {
        let (scheme, name) = text.trim_start().split_once(':').with_context(|| {
            format!(
                "the identity {} has no scheme. Expected sasl:USER, digest:USER, x509:SUBJECT, ip:ADDRESS, or \
                 world:anyone for no login",
                escape(text)
            )
        })?;
        let entry = [Acl::new(0, scheme, name)];
        if scheme == "digest" && name.contains(':') && validate_rule_syntax("/", &entry).is_err() {
            return Err(anyhow!(
                "name a digest user without its password: digest:USER, or digest:USER:HASH"
            ));
        }
        ids.extend(entry.map(|it| it.id));
    }
    let request = CheckAccess {
        path: path.to_owned(),
        identities: Vec::from_iter(
            ids.iter()
                .map(|id| (id.scheme().to_owned(), id.name().to_owned())),
        ),
    };
    let (mut failures, mut refusal) = (Vec::new(), None);
    for member in admin.members().await? {
        match admin.call(&member, &request).await {
            Ok(report) if report.is_running => {
                return Ok((report, identities::warnings(admin, &ids).await));
            }
            Ok(_) => failures.push(format!(
                "{member}: it has no quorum, so its rules may be outdated"
            )),
            Err(CallError::Refused(why)) => refusal = Some(escape(&why)),
            Err(error) => failures.push(format!("{member}: {error}")),
        }
    }
    Err(anyhow!(refusal.unwrap_or_else(|| format!(
        "no member could answer:\n  {}",
        failures.join("\n  ")
    ))))
}
