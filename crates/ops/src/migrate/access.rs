//! Compares the members' access rules with those that Apache ZooKeeper would have.

use zooid_health::internal::{AccessReport, EnsembleView, IsolationReport, access_of, merge};
use zooid_health::{Finding, Level, Survey};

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
        match own.and_then(|it| access_of(it.1)) {
            Some(report) => compare(report, &mut add),
            None => add(
                Level::Risk,
                "does not report its access rules",
                "copy zooid.overrides.cfg to zoo.cfg, and give each user a JAAS entry",
            ),
        }
    }
    merge(findings)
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
    if let Some(isolation) = &report.isolation {
        compare_isolation(isolation, add);
    }
    if report.has_access_rules {
        let text = "Java ignores administrators and rate limits, and its /commands/snapshot includes the policy's password hashes";
        add(
            Level::Note,
            text,
            "restrict the ACL of / or set admin.snapshot.enabled=false, and do not set skipACL",
        );
    }
}

fn compare_isolation(report: &IsolationReport, add: &mut impl FnMut(Level, &str, &str)) {
    if report.subtree_acls > 0 {
        add(
            Level::Blocker,
            "has subtree ACLs, which Java would not enforce",
            "give the nodes ACLs of their own, and then run `zooid subtree-acl remove` for each rule",
        );
    }
    if report.wants_secret_passwords {
        add(
            Level::Blocker,
            "has session.secretPasswords, and Java cannot resume such sessions",
            "run `zooid reload --unset session.secretPasswords`, or delete its line and reload. That ends no session, but \
             any client can then take over a new one. Afterwards, restart each client once",
        );
    } else if report.secret_sessions > 0 {
        add(
            Level::Risk,
            "has sessions with secret passwords. Each expires when its client connects to Java, and loses its locks and ephemeral nodes",
            "restart those clients first: `zooid session list` shows their IDs, which have 5ec2 after the server ID",
        );
    }
}
