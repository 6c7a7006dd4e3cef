//! Stores users' password hashes, which are read from a file or computed at startup.
//!
//! Each line of a file is one hash. `zooid passwd` writes them:
//!
//! ```text
//! alice:SCRAM-SHA-256$4096:SALT$KEY:KEY      as Postgres keeps it
//! alice:zk-sasl-md5:HASH                     as htdigest keeps it, for DIGEST-MD5
//! alice:old:SCRAM-SHA-256$...:HASH           both hashes of an old password that still works
//! ```

use std::collections::BTreeMap;

use zooid_proto::Secret;

use crate::scram::{self, Keys};
use crate::service::Service;
use crate::text::one_line;
use crate::{SaslError, digest_md5};
use zooid_proto::text::{NOT_UTF8, decode_lossy, is_garbled};

/// A server's random seed, from which it derives decoy credentials for unknown users.
pub type Seed = [u8; 32];

/// The users of a server.
#[derive(Clone)]
pub struct Users {
    users: BTreeMap<String, User>,
    /// The keys used to respond to unknown users as if they existed.
    decoy: Keys,
}

#[derive(Clone, Default)]
struct User {
    /// Hashes for DIGEST-MD5 by realm.
    digests: BTreeMap<String, [u8; 16]>,
    scram: Option<Keys>,
    old: Option<PasswordHashes>,
}

/// The hashes of one password, for clients.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct PasswordHashes {
    pub(crate) scram: Option<Keys>,
    pub(crate) digest: Option<[u8; 16]>,
}

/// Follows the name in the line of an old password.
pub(crate) const OLD: &str = "old:";

/// An invalid line in a users file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {}", one_line(problem))]
pub struct UsersError {
    /// The 1-based line number.
    pub line: usize,
    /// The problem and how to fix it. It never contains a hash.
    pub problem: String,
}

impl Users {
    /// Creates an empty set of users. `seed` must be random.
    pub fn new(seed: Seed) -> Users {
        Users {
            users: BTreeMap::new(),
            decoy: Keys {
                salt: Vec::new(),
                iterations: scram::DEFAULT_ITERATIONS,
                stored: seed,
                server: seed,
            },
        }
    }

    /// Adds a user or changes a user's password. Only hashes of the password are stored.
    pub fn add(&mut self, service: Service, name: &str, password: &Secret) {
        let keys = Keys::new(password, &self.salt(name), self.decoy.iterations);
        let digest = digest_md5::hash(name, service.realm, password);
        let user = self.users.entry(name.to_owned()).or_default();
        user.digests.insert(service.realm.to_owned(), digest);
        user.scram = Some(keys);
    }

    /// Parses a users file.
    pub fn read(bytes: &[u8], seed: Seed) -> Result<Users, UsersError> {
        let mut users = Users::new(seed);
        for (at, line) in lines(&decode_lossy(bytes)).enumerate() {
            let line = line.trim();
            if !line.is_empty() && !line.starts_with('#') {
                let failed = |problem| UsersError {
                    line: at + 1,
                    problem,
                };
                if is_garbled(line) {
                    return Err(failed(NOT_UTF8.to_owned()));
                }
                users.read_line(line).map_err(failed)?;
            }
        }
        Ok(users)
    }

    fn read_line(&mut self, line: &str) -> Result<(), String> {
        // Without a colon, any part of the line may be a secret, so the error repeats none of it.
        let (name, hash) = line.split_once(':').unwrap_or(("NAME", ""));
        let (name, hash) = (name.trim(), hash.trim());
        // In a line without its name, the first colon is part of the hash.
        let shown = if name.contains('$') { "NAME" } else { name };
        let command = || format!("make the line with `zooid passwd FILE {shown}`");
        if hash.starts_with(scram::PREFIX) {
            let keys = hash
                .parse()
                .map_err(|error| format!("{error}: {}", command()))?;
            if name.is_empty() {
                self.decoy = keys;
            } else if self.user(name).scram.replace(keys).is_some() {
                return Err(format!(
                    "duplicate {}... entry for {name}: remove one",
                    scram::PREFIX
                ));
            }
            return Ok(());
        }
        let digest = hash.rsplit_once(':').and_then(|(realm, digest)| {
            let byte = |at: usize| u8::from_str_radix(digest.get(at..at + 2)?, 16).ok();
            let plain = digest.len() == 32 && digest.bytes().all(|c| c.is_ascii_hexdigit());
            let bytes: Vec<u8> = (0..32).step_by(2).map_while(byte).collect();
            Some((realm, <[u8; 16]>::try_from(bytes).ok().filter(|_| plain)?))
        });
        match digest {
            Some((realm, digest)) if !name.is_empty() && realm.starts_with(OLD) => {
                let keys = Some(&realm[OLD.len()..]).filter(|keys| !keys.is_empty());
                let old = PasswordHashes {
                    scram: (keys.map(str::parse).transpose())
                        .map_err(|error| format!("{error}: {}", command()))?,
                    digest: Some(digest).filter(|digest| *digest != [0; 16]),
                };
                match self.user(name).old.replace(old) {
                    Some(_) => Err(format!("duplicate old password for {name}: remove one")),
                    None => Ok(()),
                }
            }
            Some((realm, digest)) if !name.is_empty() => {
                let digests = &mut self.user(name).digests;
                match digests.insert(realm.to_owned(), digest) {
                    Some(_) => Err(format!("duplicate hash for {name} in {realm}: remove one")),
                    None => Ok(()),
                }
            }
            _ => Err(format!("unrecognised password hash: {}", command())),
        }
    }

    fn user(&mut self, name: &str) -> &mut User {
        self.users.entry(name.to_owned()).or_default()
    }

    /// Returns whether there are no users.
    pub fn is_empty(&self) -> bool {
        self.users.is_empty()
    }

    /// Returns all user names, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    pub(crate) fn digest(&self, name: &str, realm: &str) -> Option<[u8; 16]> {
        self.users.get(name)?.digests.get(realm).copied()
    }

    /// Returns the hashes of a user's current password.
    pub(crate) fn current(&self, name: &str) -> PasswordHashes {
        PasswordHashes {
            scram: self.users.get(name).and_then(|user| user.scram.clone()),
            digest: self.digest(name, Service::CLIENTS.realm),
        }
    }

    /// Returns the hashes of the old password that a user has kept.
    pub(crate) fn old(&self, name: &str) -> Option<&PasswordHashes> {
        self.users.get(name)?.old.as_ref()
    }

    /// Returns a decoy DIGEST-MD5 hash that matches no password.
    pub(crate) fn decoy(&self, name: &str) -> [u8; 16] {
        *self
            .derived("digest", name)
            .first_chunk()
            .expect("32 bytes")
    }

    /// Returns a user's keys, or decoy keys as `Err`. The decoy matches no password and is the same
    /// on every attempt for that name.
    pub(crate) fn scram(&self, name: &str) -> Result<Keys, Keys> {
        let keys = self.users.get(name).and_then(|user| user.scram.clone());
        keys.ok_or_else(|| Keys {
            salt: self.salt(name),
            ..self.decoy.clone()
        })
    }

    fn salt(&self, name: &str) -> Vec<u8> {
        self.derived("salt", name)[..16].to_vec()
    }

    fn derived(&self, what: &str, name: &str) -> [u8; 32] {
        scram::hmac(&self.decoy.server, format!("{what}:{name}").as_bytes())
    }

    /// Describes an authentication failure for the log. The client is never given the reason.
    pub(crate) fn refusal(&self, name: &str, known: bool, mechanism: &str) -> SaslError {
        SaslError::new(if known {
            format!("wrong password for user {name}")
        } else if self.users.contains_key(name) {
            format!(
                "user {name} has no hash for {mechanism}: set the password again with `zooid passwd`"
            )
        } else {
            format!("unknown user {name}")
        })
    }
}

/// Whether a line of a users file belongs to the user `name`.
pub(crate) fn is_line_of(line: &str, name: &str) -> bool {
    let line = line.trim_start();
    let owner = line.split_once(':').map_or("", |(owner, _)| owner.trim());
    owner == name && !line.starts_with('#')
}

/// Returns the lines of a password: its SCRAM keys, and a DIGEST-MD5 hash for each of `services`.
pub(crate) fn hash_lines(
    name: &str,
    password: &Secret,
    keys: &Keys,
    services: &[Service],
) -> Vec<String> {
    let digests = services.iter().map(|Service { realm, .. }| {
        let digest = hex::encode(digest_md5::hash(name, realm, password));
        format!("{name}:{realm}:{digest}")
    });
    [format!("{name}:{keys}")]
        .into_iter()
        .chain(digests)
        .collect()
}

pub(crate) fn lines(text: &str) -> impl Iterator<Item = &str> {
    // LF, CR and CRLF each count as one line break.
    text.split('\n')
        .flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'))
}

/// Returns the users file `text` with a new password for `name`, or without that user if `password`
/// is `None`. Other lines are preserved.
///
/// Salts are derived from `random`. The user also gets a DIGEST-MD5 hash for each of `services`.
pub fn edit(
    text: &[u8],
    name: &str,
    password: Option<&Secret>,
    services: &[Service],
    random: &Seed,
) -> String {
    let text = decode_lossy(text);
    let mut kept: Vec<String> = lines(&text)
        .filter(|line| !is_line_of(line, name))
        .map(str::to_owned)
        .collect();
    while kept.last().is_some_and(|line| line.trim().is_empty()) {
        kept.pop();
    }
    if kept.is_empty() {
        kept.push("# Users and hashes of their passwords: zooid passwd FILE NAME".to_owned());
    }
    let salt = |what: &str| scram::hmac(random, what.as_bytes());
    let answers_unknown = |line: &String| line.trim_start().starts_with(':');
    if !kept.iter().any(answers_unknown) {
        let keys = Keys {
            salt: salt("decoy salt")[..16].to_vec(),
            iterations: scram::DEFAULT_ITERATIONS,
            stored: salt("decoy stored"),
            server: salt("decoy server"),
        };
        kept.push(
            "# From the next line unknown names are answered as if they were known.".to_owned(),
        );
        kept.push(format!(":{keys}"));
    }
    if let Some(password) = password {
        let keys = Keys::new(password, &salt("salt")[..16], scram::DEFAULT_ITERATIONS);
        kept.extend(hash_lines(name, password, &keys, services));
    }
    kept.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICES: [Service; 2] = [Service::CLIENTS, Service::MEMBERS];

    #[test]
    fn what_is_written_is_read_in_every_encoding() {
        let text = edit(b"", "zo\u{e9}", Some(&"pw".into()), &SERVICES, &[1; 32]);
        assert_eq!(text.lines().count(), 6, "{text}");
        let utf16: Vec<u8> = format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [
            text.clone().into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            text.replace('\n', " \n\n").into_bytes(),
            format!("\u{feff}{text}").into_bytes(),
            utf16,
        ] {
            let users = Users::read(&bytes, [0; 32]).unwrap();
            assert_eq!(users.names().collect::<Vec<_>>(), ["zo\u{e9}"]);
            assert!(users.scram("zo\u{e9}").is_ok());
            for service in SERVICES {
                let hash = digest_md5::hash("zo\u{e9}", service.realm, &"pw".into());
                assert_eq!(users.digest("zo\u{e9}", service.realm), Some(hash));
            }
        }
    }

    #[test]
    fn a_user_is_changed_and_removed_alone() {
        let file = "# mine\nann:r:900150983cd24fb0d6963f7d28e17f72\n\n bob : r : 900150983cd24fb0d6963f7d28e17f72\n";
        let changed = edit(file.as_bytes(), "bob", Some(&"pw".into()), &[], &[1; 32]);
        let users = Users::read(changed.as_bytes(), [0; 32]).unwrap();
        assert!(users.digest("ann", "r").is_some() && users.digest("bob", "r").is_none());
        assert!(users.scram("bob").is_ok());
        assert!(changed.starts_with("# mine\nann:r:"));
        let removed = edit(changed.as_bytes(), "bob", None, &[], &[2; 32]);
        assert!(!removed.contains("bob"));
        // The decoy for unknown users survives edits.
        let decoy = |text: &str| Users::read(text.as_bytes(), [0; 32]).unwrap().decoy("eve");
        assert_eq!(decoy(&removed), decoy(&changed));
    }

    #[test]
    fn a_wrong_line_is_named_and_its_secret_is_not() {
        let hash = "r:900150983cd24fb0d6963f7d28e17f72";
        for (line, problem) in [
            (
                "bob:wonderland".to_owned(),
                "unrecognised password hash: make the line with `zooid passwd FILE bob`",
            ),
            ("bob wonderland".to_owned(), "unrecognised password hash"),
            (format!("bob:{}", &hash[..30]), "unrecognised password hash"),
            (format!(":{hash}"), "unrecognised password hash"),
            (
                "bob:r:+00150983cd24fb0d6963f7d28e17f72".to_owned(),
                "unrecognised password hash",
            ),
            (
                "bob:SCRAM-SHA-256$wonderland".to_owned(),
                "expected SCRAM-SHA-256$ITERATIONS",
            ),
            (
                format!("ann:{hash}\nann:{hash}"),
                "duplicate hash for ann in r",
            ),
        ] {
            let error = Users::read(format!("# users\n\n{line}").as_bytes(), [0; 32])
                .err()
                .unwrap();
            let text = error.to_string();
            assert!(
                text.starts_with("line ") && text.contains(problem),
                "{text}"
            );
            assert!(
                error.line == 3 + line.matches('\n').count() && !text.contains("wonder"),
                "{text}"
            );
        }
    }
}
