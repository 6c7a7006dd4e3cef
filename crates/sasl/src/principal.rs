//! Maps Kerberos principals to ACL names by `auth_to_local` rules and host and realm removal.
//!
//! A rule is `DEFAULT` or `RULE:[N:FORMAT](MATCH)s/FROM/TO/g`, as in Hadoop and MIT Kerberos.

use regex_lite::{Captures, Regex};

use crate::SaslError;

/// The parts of `first/host@REALM`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Principal<'a> {
    /// A user or a service.
    pub first: &'a str,
    /// The host of a service.
    pub host: Option<&'a str>,
    /// The Kerberos realm.
    pub realm: Option<&'a str>,
}

impl Principal<'_> {
    /// Splits a principal. A name without a realm is a single component, even if it contains `/`.
    pub fn parse(name: &str) -> Result<Principal<'_>, SaslError> {
        let Some((local, realm)) = name.split_once('@') else {
            return Ok(Principal {
                first: name,
                host: None,
                realm: None,
            });
        };
        let (first, host) = match local.split_once('/') {
            Some((first, host)) => (first, Some(host)),
            None => (local, None),
        };
        if realm.contains(['/', '@']) || host.is_some_and(|host| host.contains('/')) {
            return Err(SaslError::new(format!(
                "{name} is not a principal: expected NAME@REALM or NAME/HOST@REALM"
            )));
        }
        Ok(Principal {
            first,
            host,
            realm: Some(realm),
        })
    }
}

/// Returns the host in an ensemble member's principal, which must be `NAME/HOST@REALM`.
///
/// All three parts are required. Otherwise a principal without a host would bypass the host check
/// (CVE-2023-44981).
pub fn member_host(principal: &str) -> Result<&str, SaslError> {
    match Principal::parse(principal)? {
        // A backslash can escape a separator, which would make the split incorrect.
        Principal {
            first,
            host: Some(host),
            realm: Some(realm),
        } if !first.is_empty()
            && !host.is_empty()
            && !realm.is_empty()
            && !principal.contains('\\') =>
        {
            Ok(host)
        }
        _ => Err(SaslError::new(format!(
            "{principal} is not a member: expected a principal NAME/HOST@REALM"
        ))),
    }
}

/// The settings that map principals to ACL names.
#[derive(Debug, Clone)]
pub struct PrincipalMapper {
    /// `zookeeper.security.auth_to_local`.
    pub rules: Rules,
    /// The realm that the `DEFAULT` rule applies to. See [`default_realm`].
    pub default_realm: Option<String>,
    /// `kerberos.removeHostFromPrincipal`.
    pub remove_host: bool,
    /// `kerberos.removeRealmFromPrincipal`.
    pub remove_realm: bool,
}

impl PrincipalMapper {
    /// Returns the ACL name for an authenticated ID, which can also be a DIGEST-MD5 user.
    ///
    /// A principal that matches no rule keeps its full name.
    pub fn name(&self, authenticated: &str) -> Result<String, SaslError> {
        let principal = Principal::parse(authenticated)?;
        let Some(mut name) = self.rules.apply(&principal, self.default_realm.as_deref()) else {
            return Ok(authenticated.to_owned());
        };
        if let Some(host) = principal.host.filter(|_| !self.remove_host) {
            name = name + "/" + host;
        }
        if let Some(realm) = principal.realm.filter(|_| !self.remove_realm) {
            name = name + "@" + realm;
        }
        Ok(name)
    }
}

/// Extracts the default realm from the contents of a `krb5.conf`.
pub fn default_realm(file: &str) -> Option<String> {
    let mut inside = false;
    let mut found = None;
    for line in file.lines().map(str::trim) {
        if line.starts_with('[') {
            inside = line.starts_with("[libdefaults]");
        } else if let Some((key, value)) = line.split_once('=')
            && inside
            && key.trim() == "default_realm"
        {
            // The first occurrence wins.
            found = found.or_else(|| Some(value.trim().trim_matches('"').to_owned()));
        }
    }
    found.filter(|realm| !realm.is_empty())
}

/// Rules in the order in which they are tried.
#[derive(Debug, Clone)]
pub struct Rules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    Default,
    Rewrite {
        /// The rule applies to principals with this many components before the realm.
        parts: usize,
        format: Vec<TemplatePart>,
        matches: Option<Regex>,
        change: Option<Substitution>,
    },
}

#[derive(Debug, Clone)]
struct Substitution {
    from: Regex,
    to: Vec<TemplatePart>,
    is_global: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum TemplatePart {
    Text(String),
    /// `$N`
    Number(usize),
}

/// An error parsing a rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("rule {rule}: {problem}")]
pub struct RuleError {
    /// The rule's text, up to the first whitespace.
    pub rule: String,
    /// The reason that the rule is invalid.
    pub problem: String,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules(vec![Rule::Default])
    }
}

impl Rules {
    /// Parses a sequence of rules, optionally separated by whitespace.
    pub fn parse(text: &str) -> Result<Rules, RuleError> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, behind) = Rule::parse(rest).map_err(|problem| RuleError {
                rule: rest
                    .split_whitespace()
                    .next()
                    .unwrap_or_default()
                    .to_owned(),
                problem,
            })?;
            rules.push(rule);
            rest = behind.trim_start();
        }
        Ok(Rules(rules))
    }

    fn apply(&self, principal: &Principal<'_>, default_realm: Option<&str>) -> Option<String> {
        let Some(realm) = principal.realm else {
            return Some(principal.first.to_owned());
        };
        let mut parts = vec![realm, principal.first];
        parts.extend(principal.host);
        let mut names = self
            .0
            .iter()
            .filter_map(|rule| rule.apply(&parts, default_realm));
        // A result that is not a simple name ends the search.
        names.next().filter(|name| !name.contains(['/', '@']))
    }
}

impl Rule {
    /// Parses the rule at the start of `text` and returns it with the remaining input.
    fn parse(text: &str) -> Result<(Rule, &str), String> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Rule::Default, rest));
        }
        let whole = "expected DEFAULT or RULE:[N:FORMAT](MATCH)s/FROM/TO/g";
        let inside = text.strip_prefix("RULE:[").ok_or(whole)?;
        let (head, mut rest) = inside.split_once(']').ok_or("] is missing")?;
        let (parts, format) = head.split_once(':').ok_or(whole)?;
        let parts: u8 = parts
            .parse()
            .map_err(|_| format!("\"{parts}\" is not a number of parts"))?;
        let parts = usize::from(parts);
        let mut matches = None;
        if let Some(inside) = rest.strip_prefix('(') {
            let (pattern, behind) = inside.split_once(')').ok_or(") is missing")?;
            matches = Some(regex(&format!(r"\A(?:{pattern})\z"))?);
            rest = behind;
        }
        let mut change = None;
        if let Some(inside) = rest.strip_prefix("s/") {
            let (from, behind) = inside.split_once('/').ok_or("/ is missing")?;
            let (to, behind) = behind.split_once('/').ok_or("the last / is missing")?;
            let from = regex(from)?;
            let to = parse_template(to, from.captures_len() - 1, true)?;
            let is_global = behind.starts_with('g');
            change = Some(Substitution {
                from,
                to,
                is_global,
            });
            rest = behind.strip_prefix('g').unwrap_or(behind);
        }
        let format = parse_template(format, parts, false)?;
        let rule = Rule::Rewrite {
            parts,
            format,
            matches,
            change,
        };
        Ok((rule, rest))
    }

    /// Applies the rule. `parts` contains the realm, followed by the principal's components.
    fn apply(&self, parts: &[&str], default_realm: Option<&str>) -> Option<String> {
        match self {
            Rule::Default => (default_realm == Some(parts[0])).then(|| parts[1].to_owned()),
            Rule::Rewrite {
                parts: count,
                format,
                matches,
                change,
            } => {
                if *count != parts.len() - 1 {
                    return None;
                }
                let name = join(format, |number| parts[number]);
                if !matches
                    .as_ref()
                    .is_none_or(|matches| matches.is_match(&name))
                {
                    return None;
                }
                Some(
                    change
                        .as_ref()
                        .map_or_else(|| name.clone(), |change| change.apply(&name)),
                )
            }
        }
    }
}

impl Substitution {
    fn apply(&self, name: &str) -> String {
        let to = |found: &Captures<'_>| {
            join(&self.to, |number| {
                found.get(number).map_or("", |group| group.as_str())
            })
        };
        let most = if self.is_global { 0 } else { 1 };
        self.from.replacen(name, most, to).into_owned()
    }
}

fn regex(pattern: &str) -> Result<Regex, String> {
    Regex::new(pattern).map_err(|error| format!("its pattern cannot be used: {error}"))
}

/// Splits a template into literals and `$N` references, where `N` is at most `most`.
fn parse_template(text: &str, most: usize, escapes: bool) -> Result<Vec<TemplatePart>, String> {
    let mut pieces = Vec::new();
    let mut plain = String::new();
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' if escapes => plain.extend(letters.next()),
            '$' => {
                let digit = |letter: &char| letter.to_digit(10).map(|digit| digit as usize);
                let first = letters.next().as_ref().and_then(digit);
                let mut number = first.ok_or("$ must be followed by a number")?;
                // Consume further digits only while the number remains a valid reference.
                while let Some(next) = letters.peek().and_then(digit)
                    && number * 10 + next <= most
                {
                    number = number * 10 + next;
                    letters.next();
                }
                if number > most {
                    return Err(format!(
                        "the rule refers to ${number}, but only $0 to ${most} exist"
                    ));
                }
                pieces.push(TemplatePart::Text(std::mem::take(&mut plain)));
                pieces.push(TemplatePart::Number(number));
            }
            letter => plain.push(letter),
        }
    }
    pieces.push(TemplatePart::Text(plain));
    Ok(pieces)
}

fn join<'a>(pieces: &'a [TemplatePart], number: impl Fn(usize) -> &'a str) -> String {
    let text = |piece: &'a TemplatePart| match piece {
        TemplatePart::Text(text) => &text[..],
        TemplatePart::Number(at) => number(*at),
    };
    pieces.iter().map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(rules: &str) -> PrincipalMapper {
        PrincipalMapper {
            rules: Rules::parse(rules).unwrap(),
            default_realm: Some("APACHE.ORG".to_owned()),
            remove_host: true,
            remove_realm: true,
        }
    }

    /// Each case was observed with `KerberosName` of 3.9.5.
    #[test]
    fn rules_work_as_in_java() {
        let rules = "RULE:[1:$1@$0](.*@YAHOO\\.COM)s/@.*//\n\
                     RULE:[2:$1](johndoe)s/^.*$/guest/\n\
                     RULE:[2:$1;$2](^.*;admin$)s/;admin$//\n\
                     RULE:[2:$2](root)\n\
                     DEFAULT";
        for (rules, principal, name) in [
            ("DEFAULT", "omalley@APACHE.ORG", "omalley"),
            ("DEFAULT", "hdfs/10.0.0.1@APACHE.ORG", "hdfs"),
            ("DEFAULT", "bob", "bob"),
            (rules, "omalley@YAHOO.COM", "omalley"),
            (rules, "johndoe/zoo@FOO.COM", "guest"),
            (rules, "joe/admin@FOO.COM", "joe"),
            (rules, "joe/root@FOO.COM", "root"),
            (rules, "joe@APACHE.ORG", "joe"),
            ("RULE:[1:$1]s/a/b/g", "banana@X", "bbnbnb"),
            ("RULE:[1:$1]s/a/b/", "banana@X", "bbnana"),
            ("RULE:[1:$1]s/(.)(.)/$2$1/", "ab@X", "ba"),
            ("RULE:[1:$1]s/a/\\$1/", "ab@X", "$1b"),
            (
                " RULE:[1:pre-$1-post](pre-.*)  DEFAULT ",
                "ab@X",
                "pre-ab-post",
            ),
        ] {
            assert_eq!(
                names(rules).name(principal),
                Ok(name.to_owned()),
                "{rules}: {principal}"
            );
        }
    }

    #[test]
    fn a_principal_that_matches_no_rule_keeps_its_full_name() {
        assert_eq!(names("DEFAULT").name("bob@OTHER").unwrap(), "bob@OTHER");
        assert_eq!(
            names("RULE:[1:$1@$0] DEFAULT")
                .name("bob@APACHE.ORG")
                .unwrap(),
            "bob@APACHE.ORG"
        );
        let unknown = PrincipalMapper {
            default_realm: None,
            ..names("DEFAULT")
        };
        assert_eq!(unknown.name("bob@APACHE.ORG").unwrap(), "bob@APACHE.ORG");
    }

    #[test]
    fn host_and_realm_are_removed_if_asked() {
        let name = |remove_host, remove_realm| {
            let names = PrincipalMapper {
                remove_host,
                remove_realm,
                ..names("DEFAULT")
            };
            names.name("zk/host1@APACHE.ORG").unwrap()
        };
        assert_eq!(name(false, false), "zk/host1@APACHE.ORG");
        assert_eq!(name(true, false), "zk@APACHE.ORG");
        assert_eq!(name(false, true), "zk/host1");
        assert_eq!(name(true, true), "zk");
    }

    #[test]
    fn what_is_no_principal_is_refused() {
        for name in ["a@b@c", "a/b/c@D", "a@b/c", "@@"] {
            assert!(Principal::parse(name).is_err(), "{name}");
            assert!(names("DEFAULT").name(name).is_err(), "{name}");
        }
        assert_eq!(Principal::parse("a/b").unwrap().first, "a/b");
    }

    #[test]
    fn a_member_has_a_host() {
        assert_eq!(member_host("zk/host1@R"), Ok("host1"));
        for name in [
            "zk@R",
            "zk/host1",
            "zk/@R",
            "/host1@R",
            "zk/host1@",
            "zk\\/host1@R",
            "zk",
            "",
            "zk/a/b@R",
        ] {
            assert!(member_host(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_wrong_rule_is_named() {
        for (rules, part) in [
            ("DEFAULT RULE:[x:$1]", "RULE:[x:$1]: \"x\" is not a number"),
            ("RULE:[1:$2]", "refers to $2, but only $0 to $1"),
            ("RULE:[1:$]", "$ must be followed by a number"),
            ("RULE:[1:$1](a", ") is missing"),
            ("RULE:[1:$1]([)", "cannot be used"),
            ("RULE:[1:$1]s/a/b", "the last / is missing"),
            ("RULE:[1:$1]s/a/$1/", "refers to $1, but only $0 to $0"),
            ("RULE:[1:$1]/L", "rule /L: expected DEFAULT or RULE"),
            ("ALLOW", "rule ALLOW: expected DEFAULT or RULE"),
        ] {
            let error = Rules::parse(rules).unwrap_err().to_string();
            assert!(error.contains(part), "{rules}: {error}");
        }
    }

    #[test]
    fn the_default_realm_is_in_its_section() {
        let file = "[realms]\n default_realm = NO\n[libdefaults]\n# default_realm = NO\n  default_realm = A.B\n default_realm = C\n";
        assert_eq!(default_realm(file), Some("A.B".to_owned()));
        assert_eq!(default_realm("[libdefaults]\n"), None);
    }
}
