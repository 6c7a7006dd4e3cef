//! Reads and writes subtree ACLs as a text file, with one rule per line.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail, ensure};
use zooid_config::SubtreeAcl;
use zooid_model::terminal::{escape, json_line};
use zooid_node::validate_rule_syntax;
use zooid_proto::records::Acl;
use zooid_subtree::acl;

use super::{Rules, mode_name};

const FORMAT_LINE: &str = "format=1";

const EXPECTED: &str = "Expected PATH ACL [trial], as `zooid subtree-acl list --export` prints";

/// The valid rules of a file.
pub struct RuleFile(pub(super) Rules);

impl RuleFile {
    /// Parses a file. `name` is for messages.
    ///
    /// # Errors
    /// A line is invalid, or the file has neither a rule nor its format.
    pub fn parse(name: &str, text: &str) -> anyhow::Result<RuleFile> {
        let (mut rules, mut lines, mut has_format) = (Rules::new(), BTreeMap::new(), false);
        for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).zip(1..) {
            let invalid = |why: String| anyhow!(escape(&format!("{name}, line {number}: {why}")));
            let fields = fields(line).map_err(invalid)?;
            if fields.is_empty() || is_format(&fields).map_err(invalid)? {
                has_format |= !fields.is_empty();
                continue;
            }
            let (path, is_trial, acl) = rule(&fields).map_err(invalid)?;
            if let Some(first) = lines.insert((path.to_owned(), is_trial), number) {
                bail!(invalid(format!(
                    "line {first} already has the {} rule for {path}. Join the entries with commas on one line",
                    mode_name(is_trial)
                )));
            }
            let at: &mut SubtreeAcl = rules.entry(path.to_owned()).or_default();
            match is_trial {
                true => at.trial = Some(acl),
                false => at.enforced = Some(acl),
            }
        }
        // A failed export leaves an empty pipe, which must not remove every rule.
        ensure!(
            has_format || !rules.is_empty(),
            "{} has no rules. If that is intended, give it the line {FORMAT_LINE}",
            escape(name)
        );
        Ok(RuleFile(rules))
    }
}

/// Returns the text that [`RuleFile::parse`] reads. Columns are not aligned, so a new rule changes no other line.
pub(super) fn format(rules: &Rules) -> String {
    let mut text =
        format!("# Subtree ACLs for `zooid subtree-acl apply`: PATH ACL [trial]\n{FORMAT_LINE}\n");
    for (path, at) in rules {
        for (acl, mode) in [(&at.enforced, ""), (&at.trial, " trial")] {
            if let Some(acl) = acl {
                text += &format!("{} {}{mode}\n", quoted(path), quoted(&acl::format(acl)));
            }
        }
    }
    text
}

fn quoted(field: &str) -> String {
    match field.contains(char::is_whitespace) || escape(field) != field {
        true => json_line(field),
        false => field.to_owned(),
    }
}

/// Splits a line at white space, up to a comment. A field that starts with a double quote is a JSON string.
fn fields(line: &str) -> Result<Vec<String>, String> {
    // Concatenated files have a byte order mark in the middle.
    let (mut rest, mut fields) = (line.trim_start_matches('\u{feff}').trim(), Vec::new());
    while !rest.is_empty() && !rest.starts_with('#') {
        let mut end = rest.find(char::is_whitespace).unwrap_or(rest.len());
        if rest.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(rest).into_iter();
            let field = strings.next().and_then(Result::ok);
            end = strings.byte_offset();
            let is_separate = rest[end..].chars().next().is_none_or(char::is_whitespace);
            fields.push(field.filter(|_| is_separate).ok_or(
                r#"a quoted field must end with " before white space, and have \" for a quote and \\ for a backslash"#,
            )?);
        } else {
            fields.push(rest[..end].to_owned());
        }
        rest = rest[end..].trim_start();
    }
    Ok(fields)
}

fn is_format(fields: &[String]) -> Result<bool, String> {
    let line = fields.concat().to_lowercase();
    match line.starts_with("format=") {
        true if line != FORMAT_LINE => Err(format!("this release reads only {FORMAT_LINE}")),
        is_format => Ok(is_format),
    }
}

fn rule(fields: &[String]) -> Result<(&str, bool, Vec<Acl<'static>>), String> {
    let path = fields[0].as_str();
    if !path.starts_with('/') {
        return Err(format!(
            "it starts with \"{path:.40}\" instead of a path such as /app. {EXPECTED}"
        ));
    }
    let [_, entries, rest @ ..] = fields else {
        return Err(format!("there is no ACL after the path. {EXPECTED}"));
    };
    let is_trial = match rest {
        [] => false,
        [mode] if mode.eq_ignore_ascii_case(mode_name(false)) => false,
        [mode] if mode.eq_ignore_ascii_case(mode_name(true)) => true,
        _ => {
            return Err(format!(
                "only trial or enforced may follow the ACL. Separate its entries by commas without spaces, and put a path \
                 or an ACL with spaces in double quotes. {EXPECTED}"
            ));
        }
    };
    let acl = super::parse_acl(entries)?;
    let path = path
        .strip_suffix('/')
        .filter(|it| !it.is_empty())
        .unwrap_or(path);
    validate_rule_syntax(path, &acl)?;
    Ok((path, is_trial, acl))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &str = r#"# Subtree ACLs for `zooid subtree-acl apply`: PATH ACL [trial]
format=1
/ world:anyone:r
/a#b digest:bob:lK75jTNcA+U9vtVEw5vB51mj/w4=:r,ip:::1:w
/billing sasl:billing:cdrwa
/billing sasl:billing:cdrwa,sasl:monitor:r trial
"/my app" "x509:CN=a,O=A\\, B:cdrwa"
"/right\u202eleft" x509:CN=a\+b:
"#;

    fn parse(text: &str) -> Result<String, String> {
        let file = RuleFile::parse("acls", text).map_err(|error| error.to_string())?;
        Ok(format(&file.0))
    }

    #[test]
    fn format_1_is_read_and_written() {
        assert_eq!(parse(FORMAT_1).unwrap(), FORMAT_1);
        let rules = RuleFile::parse("acls", FORMAT_1).unwrap().0;
        assert_eq!(
            rules["/my app"].enforced.as_ref().unwrap()[0].id.name(),
            r"CN=a,O=A\, B"
        );
        assert!(rules["/billing"].trial.is_some() && rules["/"].trial.is_none());
        assert!(
            RuleFile::parse("acls", &format(&Rules::new()))
                .unwrap()
                .0
                .is_empty()
        );
    }

    #[test]
    fn typed_files_give_the_same_rules() {
        let expected = parse("/a sasl:a:r\n/b sasl:b:rw trial\n").unwrap();
        for text in [
            "/b sasl:b:wr trial\n/a sasl:a:r",
            "\u{feff}# tenants\r\n\r\n  /a/\tsasl:a:r enforced # ours\r\n/b\u{a0}\"sasl:b:rw\"  TRIAL \r\n",
            "format = 1\r/a sasl:a:r\r\u{feff}format=1\r/b sasl:b:rw trial\r",
        ] {
            assert_eq!(parse(text).unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn an_invalid_line_is_named_with_its_cause() {
        for (line, cause) in [
            ("format=2", "only format=1"),
            ("[", "--export"),
            ("a\u{1b} sasl:a:r", r#""a\u{1b}" instead of a path"#),
            ("/a", "no ACL"),
            ("/a sasl:a:r, sasl:b:r", "without spaces"),
            ("/my app sasl:a:r", "double quotes"),
            ("/a sasl:a:r trail", "only trial or enforced"),
            ("\"/a sasl:a:r", "quoted field"),
            ("\"/a\"b sasl:a:r", "quoted field"),
            (r#"/a "x509:CN=a\, b:r""#, "backslash"),
            ("/a sasl:a:x", "invalid ACL"),
            ("/a ldap:a:r", "unknown"),
            ("/a//b sasl:a:r", "invalid path"),
            ("/first/ sasl:b:r", "line 1 already has the enforced rule"),
        ] {
            let why = parse(&format!("/first sasl:a:r\r\n\r\n{line}\r\n")).unwrap_err();
            assert!(
                why.starts_with("acls, line 3: ") && why.contains(cause),
                "{why}"
            );
        }
        for empty in ["", "# nothing\n"] {
            assert!(parse(empty).unwrap_err().contains("has no rules"));
        }
    }
}
