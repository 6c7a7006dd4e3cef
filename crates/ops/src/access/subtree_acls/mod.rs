//! Lists, explains and changes the subtree ACLs of an ensemble.

pub(crate) mod check;
pub(crate) mod file;
mod identities;
mod installer;
pub(crate) mod plan;

use std::collections::BTreeMap;

use anyhow::ensure;
use zooid_config::SubtreeAcl;
use zooid_model::terminal::escape;
use zooid_proto::Jute as _;
use zooid_proto::records::Acl;
use zooid_runtime::{
    AclEntry, AffectedClient, DenialView, DeniedClient, ListDenials, PolicyUpdate,
    PreviewSubtreeAcls, RulePreview, SubtreeAclView,
};

use crate::access::policy_views::PolicyViews;
use crate::administrator::{Administrator, MemberEndpoint};
pub use check::check;
pub use file::RuleFile;
pub use installer::AdministratorInstaller;
pub use plan::{RuleDiff, RulePlan, RuleRequest};

type Rules = BTreeMap<String, SubtreeAcl>;

/// The rules of an ensemble, and their effect.
pub struct RuleList {
    /// The rules, each with the denials of all members.
    pub rules: Vec<SubtreeAclView>,
    /// The connected clients that would lose access if the trials were enforced.
    pub affected: Vec<(MemberEndpoint, AffectedClient)>,
    /// A message for each member that did not answer in full.
    pub skipped: Vec<String>,
}

/// The denials of all members.
pub struct Denials {
    /// The most recent clients, the latest first.
    pub denied: Vec<(MemberEndpoint, DeniedClient)>,
    /// The denied requests of clients that the members no longer remember.
    pub other_requests: u64,
    /// The connected clients that would lose access if the trials were enforced.
    pub affected: Vec<(MemberEndpoint, AffectedClient)>,
    /// A message for each member that did not answer in full.
    pub skipped: Vec<String>,
}

/// Returns the newest rules.
///
/// # Errors
/// No member answered.
pub async fn list(admin: &Administrator) -> anyhow::Result<RuleList> {
    let views = PolicyViews::collect(admin, None).await?;
    let (rules, mut skipped, mut affected) = (merged(&views)?, views.skipped(), Vec::new());
    if rules.iter().any(|it| it.is_trial) {
        let previews = Previews::collect(admin, &views.members(), None).await;
        let unknown = previews.unknown.iter();
        skipped.extend(unknown.map(|it| format!("the connected clients of {it}")));
        affected = previews.into_clients();
    }
    Ok(RuleList {
        rules,
        affected,
        skipped,
    })
}

/// Returns the rules as the text of a [`file::RuleFile`].
///
/// # Errors
/// No member with a quorum answered. Another one may lack rules.
pub async fn export(admin: &Administrator) -> anyhow::Result<String> {
    let views = PolicyViews::collect(admin, None).await?;
    let (_, newest) = views.newest()?;
    ensure!(
        newest.is_serving,
        "the ensemble has no quorum, so its rules may be incomplete; `zooid subtree-acl list` shows the known ones"
    );
    Ok(file::format(&by_path(&newest.subtree_acls)))
}

/// Returns the clients that the rules have denied on any member.
///
/// # Errors
/// No member answered.
pub async fn denials(admin: &Administrator) -> anyhow::Result<Denials> {
    let (replies, mut skipped) = admin.gather(&ListDenials {}).await?;
    let members = Vec::from_iter(replies.iter().map(|it| it.0.clone()));
    let previews = Previews::collect(admin, &members, None).await;
    skipped.extend(
        previews
            .unknown
            .iter()
            .map(|it| format!("the connected clients of {it}")),
    );
    let other_requests = replies.iter().map(|it| it.1.other_requests).sum();
    let mut denied = Vec::from_iter(replies.into_iter().flat_map(|(member, reply)| {
        reply
            .clients
            .into_iter()
            .map(move |it| (member.clone(), it))
    }));
    denied.sort_by_key(|(_, it)| it.last.age_seconds);
    Ok(Denials {
        denied,
        other_requests,
        affected: previews.into_clients(),
        skipped,
    })
}

/// The members' previews of an update, or of the current trials.
struct Previews {
    answers: Vec<(MemberEndpoint, RulePreview)>,
    /// The members whose clients are unknown, each with the reason.
    unknown: Vec<String>,
}

impl Previews {
    async fn collect(
        admin: &Administrator,
        members: &[MemberEndpoint],
        update: Option<PolicyUpdate>,
    ) -> Previews {
        let (mut answers, mut unknown) = (Vec::new(), Vec::new());
        for (member, reply) in admin
            .call_each(members, &PreviewSubtreeAcls { update })
            .await
        {
            match reply {
                Ok(preview) => {
                    let named = preview.clients.len();
                    let rest = preview
                        .has_more_clients
                        .then(|| format!("{member}: it names only the first {named} clients"));
                    unknown.extend(rest);
                    answers.push((member, preview));
                }
                Err(error) => unknown.push(format!("{member}: {error}")),
            }
        }
        Previews { answers, unknown }
    }

    fn into_clients(self) -> Vec<(MemberEndpoint, AffectedClient)> {
        let mut clients = Vec::from_iter(self.answers.into_iter().flat_map(|(member, preview)| {
            preview
                .clients
                .into_iter()
                .map(move |it| (member.clone(), it))
        }));
        clients.sort_by(|(_, a), (_, b)| (&a.rule, a.address).cmp(&(&b.rule, b.address)));
        clients
    }
}

/// Parses the ACL of a rule.
///
/// # Errors
/// The cause, and the expected form.
pub fn parse_acl(text: &str) -> Result<Vec<Acl<'static>>, String> {
    let acl = zooid_subtree::acl::parse(text).map_err(|why| {
        format!(
            "invalid ACL: {why}. Expected entries such as sasl:kafka:cdrwa, separated by commas"
        )
    })?;
    Ok(acl.into_iter().map(Acl::into_owned).collect())
}

/// The word for a rule's mode.
pub fn mode_name(is_trial: bool) -> &'static str {
    if is_trial { "trial" } else { "enforced" }
}

/// Says how long ago a request was denied.
pub fn describe_age(denial: &DenialView) -> String {
    match denial.age_seconds {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7200 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3600),
    }
}

/// Describes a denied request in one line, for a terminal.
pub fn describe_denial(denial: &DenialView) -> String {
    let DenialView {
        operation,
        path,
        client,
        ..
    } = denial;
    escape(&format!(
        "{operation} {path} by {client}, {}",
        describe_age(denial)
    ))
}

fn by_path(listed: &[SubtreeAclView]) -> Rules {
    let mut rules = Rules::new();
    for rule in listed {
        let at = rules.entry(rule.path.clone()).or_default();
        let acl = Some(rule.acl.iter().map(AclEntry::to_acl).collect());
        match rule.is_trial {
            true => at.trial = acl,
            false => at.enforced = acl,
        }
    }
    rules
}

/// The newest rules, each with the denials of all members that have it.
fn merged(views: &PolicyViews) -> anyhow::Result<Vec<SubtreeAclView>> {
    let mut rules = views.newest()?.1.subtree_acls.clone();
    for rule in &mut rules {
        let all = views.all().flat_map(|view| &view.subtree_acls);
        let same = Vec::from_iter(all.filter(|it| {
            it.path == rule.path && it.is_trial == rule.is_trial && it.acl == rule.acl
        }));
        rule.denials = same.iter().map(|it| it.denials).sum();
        let denials = same.iter().filter_map(|it| it.last_denial.clone());
        rule.last_denial = denials.min_by_key(|it| it.age_seconds);
    }
    Ok(rules)
}
