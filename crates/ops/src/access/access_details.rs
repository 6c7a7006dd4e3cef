//! Reads the access rules, users and backup errors that members show only to an administrator.

use std::collections::BTreeMap;

use zooid_client::Security;
use zooid_health::{HIDDEN_BACKUP_ERROR, ReportRequest, SelfReport, Survey, observations_mut};
use zooid_probe::{DEFAULT_TIMEOUT, control};
use zooid_runtime::ListUsers;
use zooid_runtime::control::Operation as _;

use crate::administrator::Administrator;

/// Completes an anonymous survey if a finding would lack its details. Only then is a temporary credential stored.
/// `for_java` includes the findings of a rollback to Apache ZooKeeper.
pub async fn add_access_details(survey: &mut Survey, admin: Administrator, for_java: bool) {
    let serving = survey.reports().filter(|(one, _)| one.report.is_ok());
    let all = Vec::from_iter(serving.filter_map(|(_, own)| own.access.as_ref()));
    let lacks_details = all.iter().filter(|one| one.rules.is_empty()).any(|one| {
        one.fingerprint != all[0].fingerprint
            || one.conflict.is_some()
            || one.save_error.is_some()
            || one.users_error.is_some()
            || !one.overridden.is_empty()
            || for_java && one.differs_under_java
    });
    let hides_backup_error = (survey.reports())
        .filter_map(|(_, own)| own.backup.as_ref()?.error.as_deref())
        .any(|error| error == HIDDEN_BACKUP_ERROR);
    if (lacks_details || hides_backup_error)
        && let Ok((replies, _)) = admin.gather(&ReportRequest::default()).await
    {
        for full in replies
            .iter()
            .filter_map(|(_, reply)| SelfReport::parse(&reply.srvr))
        {
            let mut reports = observations_mut(survey)
                .iter_mut()
                .filter_map(|one| one.own.as_mut());
            if let (Some(own), Some(access)) =
                (reports.find(|own| own.id == full.id), full.access.as_ref())
            {
                own.access = Some(access.clone());
                own.backup = full.backup.as_ref().cloned();
            }
        }
    }
    admin.close().await;
}

/// Returns the SASL users of the first server that tells this administrator, with the source of each.
pub async fn known_users(servers: &str, security: &Security) -> Option<BTreeMap<String, String>> {
    security.administrator()?;
    for address in zooid_client::servers(servers).ok()? {
        if let Ok(users) = control::call(
            &address,
            security,
            ListUsers::NAME,
            &ListUsers {},
            DEFAULT_TIMEOUT,
        )
        .await
        {
            return Some(users);
        }
    }
    None
}
