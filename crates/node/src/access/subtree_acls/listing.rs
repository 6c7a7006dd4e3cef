//! Encodes the enforced rules for the virtual node that copies and links read.

use super::SharedSubtreeAcls;
use crate::Settings;
use crate::access::acl::masked;
use crate::access::auth::is_administrator;
use zooid_proto::records::{Id, perms};
use zooid_proto::rule_list::{ListedRule, RuleList};
use zooid_proto::{Jute, Writer};

/// Every client accepts a reply of this size.
const MAX_LIST_BYTES: usize = 1_000_000;

/// Returns the rules as `ids` may see them. As in `/v1/subtree-acl`, paths are public, and entries need READ.
/// Only an administrator sees password hashes, without which a copy cannot install a rule.
/// A caller to whom a rule denies the list's own path sees only the rules that grant it a permission.
#[cold]
pub(crate) fn encode_rule_list(
    acls: &SharedSubtreeAcls,
    settings: &Settings,
    ids: &[Id<'_>],
    is_denied: bool,
) -> Vec<u8> {
    let acls = acls.get();
    let enforced = (acls.iter().flat_map(|acls| acls.rules())).filter(|rule| !rule.is_trial);
    let all = [
        perms::READ,
        perms::WRITE,
        perms::CREATE,
        perms::DELETE,
        perms::ADMIN,
    ];
    let listed =
        enforced.filter(|rule| !is_denied || all.iter().any(|it| rule.grants(settings, *it, ids)));
    let mut bytes = 0;
    let rules = listed.map(|rule| {
        let may_read = rule.grants(settings, perms::READ, ids);
        let listed = ListedRule {
            path: rule.path.as_str().into(),
            acl: may_read.then(|| match is_administrator(ids) {
                true => rule.acl.to_vec(),
                false => masked(&rule.acl),
            }),
        };
        bytes += encode(&listed).len();
        (bytes <= MAX_LIST_BYTES).then_some(listed)
    });
    encode(&RuleList {
        rules: rules.collect(),
    })
}

fn encode<'a>(record: &impl Jute<'a>) -> Vec<u8> {
    let mut data = Vec::new();
    record.write(&mut Writer::for_network(&mut data));
    data
}
