//! Compares the members' access rules with those that Apache ZooKeeper would have.

use zooid_health::{AccessReport, Finding, Level, Survey, merge};

/// Warns if Java has ignored a policy that the first Zooid member will apply again.
pub(super) fn to_zooid(ensemble: &Survey, has_policy: bool) -> Option<Finding> {
    let is_all_java = ensemble
        .serving()
        .all(|(_, server)| !server.kind.is_zooid());
    (has_policy && is_all_java).then(|| {
        Finding::new(
            Level::Risk,
            "access rules",
            "the data has users or settings from an earlier run of Zooid. They apply again, even if you have since removed them \
             from Java's files",
            "run this command with --config on a member's host to list them. After the migration, remove outdated ones with \
             `zooid user remove` and `zooid reload --unset`",
        )
    })
}

/// Blocks a rollback until Java would admit the same clients.
pub(super) fn to_java(ensemble: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (member, _) in ensemble
        .serving()
        .filter(|(_, server)| server.kind.is_zooid())
    {
        let own = ensemble
            .reports()
            .find(|(one, _)| one.address == member.address);
        let mut add = |level, text: &str, advice: &str| {
            findings.push(Finding::new(level, member.name(), text, advice))
        };
        match own.and_then(|it| it.1.access.as_ref()) {
            Some(report) => compare(report, &mut add),
            None => add(
                Level::Risk,
                "does not report its access rules",
                "copy zooid.overrides.cfg to zoo.cfg, and give each user a JAAS entry",
            ),
        }
    }
    findings.extend(pending_reconnects(ensemble));
    merge(findings)
}

/// Blocks a rollback until each client that had a secret session password has reconnected for Java's.
fn pending_reconnects(ensemble: &Survey) -> Option<Finding> {
    // Only Zooid counts such clients, so the sum means nothing once a member is down or runs Java.
    let reports = ensemble.members().map(|member| {
        let report = ensemble.report_of(member)?.access.as_ref()?.passwords;
        report.filter(|it| it.issues_only_public)
    });
    let reports = Option::<Vec<_>>::from_iter(reports)?;
    let sessions = reports.iter().map(|it| it.secret_sessions).min()?;
    let reconnected: usize = reports.iter().map(|it| it.reconnected_sessions).sum();
    (reconnected < sessions).then(|| {
        Finding::new(
            Level::Blocker,
            "sessions",
            format!(
                "{} of {sessions} have not reconnected for Java's session password yet",
                sessions - reconnected
            ),
            "wait a few seconds, and run this command again",
        )
    })
}

fn compare(report: &AccessReport, add: &mut impl FnMut(Level, &str, &str)) {
    if report.is_closed {
        add(
            Level::Blocker,
            "cannot apply the policy, so its files may be less strict",
            "see `zooid status`",
        );
    }
    if report.differs_under_java && report.rules.is_empty() {
        let text = "has users, login settings or blocks that Java would not have";
        add(
            Level::Blocker,
            text,
            "run this command as an administrator (--admin-file or --context) to see what to add",
        );
    }
    if !report.java_lines.is_empty() {
        let advice = format!(
            "edit zoo.cfg so that it has: {}",
            report.java_lines.join(" and ")
        );
        add(
            Level::Blocker,
            "has login settings that Java would not read",
            &advice,
        );
    }
    if !report.java_users.is_empty() {
        let entries = String::from_iter(
            report
                .java_users
                .iter()
                .map(|it| format!(" user_{it}=\"PASSWORD\"")),
        );
        let advice = format!(
            "write Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required{entries}; }}; to a JAAS file. \
             If the member has none yet, add -Djava.security.auth.login.config=FILE to SERVER_JVMFLAGS, and restart it"
        );
        add(
            Level::Blocker,
            "has users that could not log in to Java",
            &advice,
        );
    }
    if !report.blocked.is_empty() {
        let text = format!(
            "blocks {}, which Java would admit",
            report.blocked.join(", ")
        );
        add(
            Level::Blocker,
            &text,
            "exclude those clients with a firewall or ACLs, and then run `zooid limit rm`",
        );
    }
    compare_isolation(report, add);
    if report.has_access_rules {
        let text = "Java ignores administrators and rate limits, and its /commands/snapshot includes the policy's password hashes";
        add(
            Level::Note,
            text,
            "restrict the ACL of / or set admin.snapshot.enabled=false, and do not set skipACL",
        );
    }
}

fn compare_isolation(report: &AccessReport, add: &mut impl FnMut(Level, &str, &str)) {
    if (report.isolation.as_ref()).is_some_and(|it| it.subtree_acls > 0) {
        add(
            Level::Blocker,
            "has subtree ACLs, which Java would not enforce",
            "give the nodes ACLs of their own with `zooid cli setAcl -R`, and then run `zooid subtree-acl remove` for each \
             rule, ancestors first",
        );
    }
    if report.uses_secret_passwords() {
        let advice = match report.passwords.is_some_and(|it| it.is_off) {
            true => {
                "wait a few seconds. The clients reconnect for Java's password once every member is up, runs Zooid 0.2 or later, \
                     and has session.secretPasswords=false"
            }
            false => {
                "run `zooid reload --set session.secretPasswords=false`. The clients reconnect and keep their sessions, but any \
                      client can then take one over"
            }
        };
        add(
            Level::Blocker,
            "uses secret session passwords, so Java would expire those sessions",
            advice,
        );
    }
}
