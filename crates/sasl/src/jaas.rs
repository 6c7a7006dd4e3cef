//! Parses JAAS configuration files (`java.security.auth.login.config`), compatible with
//! Java's `ConfigFile`:
//!
//! ```text
//! Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_alice="wonderland";
//! };
//! ```
//!
//! Unlike Java, the parser also accepts `#` comments, unquoted values with special characters, and
//! the common editor encodings.

mod tokens;

use zooid_proto::Secret;

use crate::text::one_line;
use tokens::{Token, Tokens};
use zooid_proto::text::{NOT_UTF8, decode_lossy, is_garbled};

/// The prefix of an option that sets a user's password.
const USER: &str = "user_";

/// The system's default keytab.
const KEYTAB: &str = "/etc/krb5.keytab";

/// A parsed JAAS configuration.
#[derive(Debug, Clone, Default)]
pub struct Jaas {
    sections: Vec<Section>,
}

/// `Name { ... };`
#[derive(Debug, Clone)]
pub struct Section {
    /// The login context name, such as `Server`, `Client`, `QuorumServer` or `QuorumLearner`.
    pub name: String,
    /// The login modules, in file order.
    pub modules: Vec<Module>,
    /// The 1-based line number of the name.
    pub line: usize,
}

/// A login module: `Class flag option="value" ...;`
#[derive(Debug, Clone)]
pub struct Module {
    /// The Java class name.
    pub class: String,
    /// The 1-based line number of the name.
    pub line: usize,
    /// All values are secrets, because any of them can be a password.
    options: Vec<(String, Secret)>,
}

/// The options of `Krb5LoginModule`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Krb5LoginOptions {
    /// The principal to log in as, such as `zookeeper/host@REALM`.
    pub principal: Option<String>,
    /// The keytab path. Without one, the tickets from `kinit` are used.
    pub keytab: Option<String>,
    /// Whether to use the ticket cache that `kinit` fills.
    pub ticket_cache: bool,
    /// The ticket cache path, if it is not the system default.
    pub ticket_cache_file: Option<String>,
}

/// An error in a JAAS file. The message is a single line and never contains an option value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {}", one_line(problem))]
pub struct JaasError {
    /// The 1-based line number.
    pub line: usize,
    /// The problem and how to fix it.
    pub problem: String,
}

type PropertyLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Jaas {
    /// Parses a file. `property` looks up Java system properties to expand `${name}` in values.
    pub fn parse(bytes: &[u8], property: PropertyLookup<'_>) -> Result<Jaas, JaasError> {
        let text = decode_lossy(bytes);
        let mut parser = Parser {
            tokens: Tokens::new(&text),
            property,
        };
        let mut jaas = Jaas::default();
        let parsed = loop {
            match parser.section() {
                Ok(Some(section)) => match jaas.section(&section.name) {
                    Some(first) => {
                        let problem = format!(
                            "duplicate section {}: the first one begins in line {}",
                            section.name, first.line
                        );
                        break Err(JaasError {
                            line: section.line,
                            problem,
                        });
                    }
                    None => jaas.sections.push(section),
                },
                Ok(None) => break Ok(jaas),
                Err(error) => break Err(error),
            }
        };
        // As in Java, an unterminated quote ends at the end of its line, so parsing fails only
        // later. Report the quote as the cause.
        parsed.map_err(|error| match parser.tokens.open_quote {
            _ if text.contains('\0') => JaasError {
                line: error.line,
                problem: NOT_UTF8.to_owned(),
            },
            Some(line) => JaasError {
                line,
                problem: "the quotation mark that ends the value is missing".to_owned(),
            },
            None => error,
        })
    }

    /// The section of this name.
    pub fn section(&self, name: &str) -> Option<&Section> {
        self.sections.iter().find(|section| section.name == name)
    }

    /// Returns all section names, for the error message about a missing section.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.sections.iter().map(|section| &section.name[..])
    }
}

impl Section {
    /// Returns the accepted users and their passwords: `user_NAME="PASSWORD"`.
    pub fn users(&self) -> impl Iterator<Item = (&str, &Secret)> {
        let options = self.modules.iter().flat_map(|module| &module.options);
        options.filter_map(|(name, value)| Some((name.strip_prefix(USER)?, value)))
    }

    /// Returns the credentials for outgoing connections: `username="NAME" password="PASSWORD"`.
    pub fn account(&self) -> Result<Option<(&str, &Secret)>, JaasError> {
        for module in &self.modules {
            if let Some(name) = module.option("username") {
                let password = module.option("password").ok_or_else(|| JaasError {
                    line: module.line,
                    problem: format!("{} has a username and no password", module.class),
                })?;
                return Ok(Some((name.reveal(), password)));
            }
        }
        Ok(None)
    }

    /// Returns the Kerberos options, if the section has a `Krb5LoginModule`.
    pub fn kerberos(&self) -> Option<Krb5LoginOptions> {
        let module = self.modules.iter().find(|module| module.is_kerberos())?;
        let text = |name| module.option(name).map(|value| value.reveal().to_owned());
        let is_true = |name| text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let file = |name: Option<String>| {
            name.map(|name| strip_file_scheme(&name).unwrap_or(&name).to_owned())
        };
        let keytab = || file(text("keyTab")).unwrap_or_else(|| KEYTAB.to_owned());
        Some(Krb5LoginOptions {
            principal: text("principal").filter(|name| name != "*"),
            keytab: is_true("useKeyTab").then(keytab),
            ticket_cache: is_true("useTicketCache"),
            ticket_cache_file: file(text("ticketCache")),
        })
    }

    /// Rejects unsupported login modules, because ignoring one would lock out its users.
    pub fn check(&self) -> Result<(), JaasError> {
        let known = |module: &&Module| module.is_kerberos() || module.holds_passwords();
        match self.modules.iter().find(|module| !known(module)) {
            Some(module) => Err(JaasError {
                line: module.line,
                problem: format!(
                    "section {} uses {}, which is written in Java: Zooid supports Krb5LoginModule, and \
                     for passwords DigestLoginModule, PlainLoginModule and ScramLoginModule",
                    self.name, module.class
                ),
            }),
            None => Ok(()),
        }
    }
}

impl Module {
    /// Returns the value of an option. Names are case-insensitive, and the last duplicate wins.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        let mut named = self.options.iter().rev();
        let found = named.find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value)
    }

    fn is_kerberos(&self) -> bool {
        self.is("Krb5LoginModule")
    }

    /// These modules only carry options: ZooKeeper's own, and Kafka's two. ZooKeeper uses DIGEST-MD5 with all of them.
    fn holds_passwords(&self) -> bool {
        let classes = ["DigestLoginModule", "PlainLoginModule", "ScramLoginModule"];
        classes.iter().any(|class| self.is(class))
    }

    fn is(&self, class: &str) -> bool {
        self.class.rsplit('.').next() == Some(class)
    }
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    property: PropertyLookup<'a>,
}

impl Parser<'_> {
    fn section(&mut self) -> Result<Option<Section>, JaasError> {
        let name = match self.tokens.next() {
            Token::End => return Ok(None),
            Token::Text(name) => name,
            other => return Err(self.expected("the name of a section", &other)),
        };
        let line = self.tokens.line;
        self.sign('{', "after the name of a section")?;
        let mut modules = Vec::new();
        loop {
            match self.tokens.next() {
                Token::Sign('}') => break,
                Token::Text(class) => modules.push(self.module(class)?),
                other => return Err(self.expected("the class of a module or }", &other)),
            }
        }
        self.sign(';', "after } of a section")?;
        Ok(Some(Section {
            name,
            modules,
            line,
        }))
    }

    fn module(&mut self, class: String) -> Result<Module, JaasError> {
        const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
        let line = self.tokens.line;
        let flag = self.tokens.next();
        // The flag makes no difference to ZooKeeper, which uses one module per section.
        let known = |flag: &str| FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag));
        if !matches!(&flag, Token::Text(flag) if known(flag)) {
            return Err(self.expected(&format!("{} after {class}", FLAGS.join(", ")), &flag));
        }
        let mut options = Vec::new();
        loop {
            let name = match self.tokens.next() {
                Token::Sign(';') => break,
                Token::Text(name) => name,
                other => return Err(self.expected("an option or ; after the last one", &other)),
            };
            self.sign('=', &format!("after {name}"))?;
            match self.tokens.value() {
                Token::Text(value) if is_garbled(&name) || is_garbled(&value) => {
                    return Err(self.error(NOT_UTF8.to_owned()));
                }
                Token::Text(value) => {
                    let value = expand(&value, self.property).map_err(|why| self.error(why))?;
                    options.push((name, value.into()));
                }
                other => return Err(self.expected(&format!("the value of {name}"), &other)),
            }
        }
        Ok(Module {
            class,
            line,
            options,
        })
    }

    fn sign(&mut self, sign: char, place: &str) -> Result<(), JaasError> {
        match self.tokens.next() {
            Token::Sign(found) if found == sign => Ok(()),
            other => Err(self.expected(&format!("{sign} {place}"), &other)),
        }
    }

    /// Builds a syntax error. It omits the text of the unexpected token, which could be a password.
    fn expected(&self, what: &str, found: &Token) -> JaasError {
        let found = match found {
            Token::End => "the end of the file".to_owned(),
            Token::Sign('\0' | char::REPLACEMENT_CHARACTER) => {
                return self.error(NOT_UTF8.to_owned());
            }
            Token::Text(_) => "a word".to_owned(),
            Token::Sign(sign @ ('\u{201c}' | '\u{201d}' | '\u{201e}')) => {
                format!("{sign}, which must be a plain \"")
            }
            Token::Sign(sign) => format!("{}", sign.escape_debug()),
        };
        self.error(format!("expected {what}, found {found}"))
    }

    fn error(&self, problem: String) -> JaasError {
        JaasError {
            line: self.tokens.line,
            problem,
        }
    }
}

/// Returns the path that a value of `java.security.auth.login.config` names.
///
/// As in Java, the value is a path or a `file:` URL, can contain `${property}`, and can begin with `=`.
///
/// # Errors
/// A property is not defined, or the URL does not name a local file.
pub fn locate(value: &str, property: PropertyLookup<'_>) -> Result<String, String> {
    // `=` makes the file replace those of `java.security`, which Zooid does not read.
    let location = expand(value.strip_prefix('=').unwrap_or(value), property)?;
    let remote = || "only a path or a file: URL without a host is supported".to_owned();
    let Some(path) = strip_file_scheme(&location) else {
        let is_url = ["http:", "https:", "ftp:", "jar:"]
            .iter()
            .any(|scheme| location.starts_with(scheme));
        return if is_url { Err(remote()) } else { Ok(location) };
    };
    let path = match path.strip_prefix("//") {
        Some(rest) => Some(rest.strip_prefix("localhost").unwrap_or(rest))
            .filter(|path| path.starts_with('/'))
            .ok_or_else(remote)?,
        None => path,
    };
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8();
    (decoded.map(String::from)).map_err(|_| "the % escapes of the URL are not UTF-8".to_owned())
}

fn strip_file_scheme(location: &str) -> Option<&str> {
    let (scheme, rest) = location.split_once(':')?;
    scheme.eq_ignore_ascii_case("file").then_some(rest)
}

/// Expands `${name}` and `${/}`, and leaves `${{...}}` unchanged.
fn expand(value: &str, property: PropertyLookup<'_>) -> Result<String, String> {
    let mut expanded = String::new();
    let mut rest = value;
    while let Some(begin) = rest.find("${") {
        let (before, inside) = (&rest[..begin], &rest[begin + 2..]);
        let end = if inside.starts_with('{') { "}}" } else { "}" };
        let Some(length) = inside.find(end) else {
            break;
        };
        expanded += before;
        let behind = &inside[length + end.len()..];
        match &inside[..length] {
            _ if end == "}}" => expanded += &rest[begin..rest.len() - behind.len()],
            "/" => expanded.push('/'),
            name => {
                expanded += &property(name).ok_or_else(|| {
                    format!("${{{name}}}: there is no such system property (-D{name}=...)")
                })?;
            }
        }
        rest = behind;
    }
    expanded += rest;
    if expanded.is_empty() && !value.is_empty() {
        return Err("the system property of a value is empty".to_owned());
    }
    Ok(expanded)
}

#[cfg(test)]
mod tests;
