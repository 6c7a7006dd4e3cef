//! Finds the names in an ACL under which no client is likely to log in.

use std::collections::BTreeSet;

use zooid_proto::records::Id;

use crate::access::limit_preview::attributes;
use crate::administrator::Administrator;

/// The attribute types that a client's subject has by name. It has all others as numbers.
const NAMED_ATTRIBUTES: [&str; 9] = ["CN", "C", "L", "ST", "STREET", "O", "OU", "DC", "UID"];

/// Returns a warning for each unknown user, and each subject in a form that no client presents.
pub(super) async fn warnings(admin: &Administrator, ids: &[Id<'_>]) -> Vec<String> {
    let names = |scheme| {
        let named = ids.iter().filter(|id| id.scheme() == scheme);
        BTreeSet::from_iter(named.map(Id::name))
    };
    let mut warnings = Vec::from_iter(names("x509").into_iter().filter_map(check_subject));
    let named = names("sasl");
    if !named.is_empty()
        && let Ok((users, _)) = crate::reload::users(admin).await
    {
        // A Kerberos principal is not a user, so an unknown name is no error.
        let unknown = (named.into_iter())
            .filter(|name| !users.contains_key(*name) && (!users.is_empty() || name.contains('*')));
        warnings.extend(unknown.map(|name| {
            format!("there is no user {name}; unless it logs in with Kerberos, correct the name or run `zooid user add`")
        }));
    }
    warnings
}

/// Servers compare a subject with the text of RFC 2253, as Java does.
fn check_subject(subject: &str) -> Option<String> {
    let parts = attributes(subject);
    let is_presented = |part: &String| {
        part.split_once('=').is_some_and(|(kind, value)| {
            NAMED_ATTRIBUTES.contains(&kind) && !value.replace("\\;", "").contains(';')
                || kind.starts_with(|it: char| it.is_ascii_digit()) && value.starts_with('#')
        })
    };
    let guess = match (parts.iter().all(is_presented), parts.join(",")) {
        (true, canonical) if canonical == subject => return None,
        (true, canonical) => format!(", probably x509:{canonical}"),
        (false, _) => String::new(),
    };
    Some(format!(
        "no client can match x509:{subject}: a subject must have the form of RFC 2253{guess}. \
         `zooid session list` shows the subjects of the connected clients"
    ))
}

#[cfg(test)]
mod tests {
    use super::check_subject;

    #[test]
    fn only_the_form_of_the_servers_passes() {
        for subject in [
            "CN=a,O=Example",
            r"CN=*.example.com,O=A\, B\; C",
            "1.2.840.113549.1.9.1=#1603614062,CN=a+UID=7",
        ] {
            assert_eq!(check_subject(subject), None);
        }
        for subject in ["CN=a, O=Example", "O = Example, CN = a", "cn=a,o=Example"] {
            let warning = check_subject(subject).unwrap();
            assert!(
                warning.contains("probably x509:CN=a,O=Example."),
                "{warning}"
            );
        }
        for subject in ["EMAILADDRESS=a@b,CN=a", "CN=a;O=Example"] {
            assert!(!check_subject(subject).unwrap().contains("probably"));
        }
    }
}
