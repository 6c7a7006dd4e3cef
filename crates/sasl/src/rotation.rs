//! Edits a user's lines of a users file, so that its old password works beside the new one for a while.

use zooid_proto::Secret;
use zooid_proto::text::decode_lossy;

use crate::exchange::password_id;
use crate::scram::Keys;
use crate::service::Service;
use crate::users::{OLD, PasswordHashes, Users, hash_lines, is_line_of, lines};

/// The salt and the iteration count of SCRAM keys. A server sends both to any client.
pub type Salt = (Vec<u8>, u32);

/// Returns the lines of one user in a users file.
pub fn lines_of(file: &[u8], name: &str) -> String {
    let text = decode_lossy(file);
    let own = lines(&text).filter(|line| is_line_of(line, name));
    own.flat_map(|line| [line.trim(), "\n"]).collect()
}

/// Returns the salt that a user's next password must have, if the current one is to keep working.
pub fn salt_of(name: &str, own: &str) -> Option<Salt> {
    salt(&parse(own).ok()?.current(name))
}

/// Returns the lines of a user with this password.
pub fn hash_with_salt(
    name: &str,
    password: &Secret,
    services: &[Service],
    (salt, iterations): &Salt,
) -> String {
    let keys = Keys::new(password, salt, *iterations);
    hash_lines(name, password, &keys, services).join("\n") + "\n"
}

/// Returns the lines `new`, with the password of `current` as the old one. Repeating a rotation changes nothing.
///
/// # Errors
/// A password that clients may use would be lost, or `new` does not have the salt of [`salt_of`].
pub fn with_old_password(name: &str, current: &str, new: &str) -> Result<String, String> {
    let (before, after) = (parse(current)?, parse(new)?);
    if !after.names().eq([name]) || after.old(name).is_some() {
        return Err(format!(
            "the hashes are not those of one password of {name}"
        ));
    }
    let (old, next) = (before.current(name), after.current(name));
    if salt(&old).is_some_and(|it| Some(it) != salt(&next)) {
        return Err(format!(
            "the password of {name} has just been changed, or differs between the members: run the command again, \
             or first set the current password with `zooid user passwd {name}`"
        ));
    }
    let is_same = old.scram.is_some() && old.scram == next.scram
        || old.digest.is_some() && old.digest == next.digest;
    match (is_same, before.old(name).is_some()) {
        (true, true) => Ok(current.to_owned()),
        (true, false) => Err(format!("that is already the password of {name}")),
        (false, true) => Err(format!(
            "the user {name} already has two passwords: first remove the old one with --discard-old"
        )),
        (false, false) => {
            let keys = old.scram.map(|it| it.to_string()).unwrap_or_default();
            let digest = hex::encode(old.digest.unwrap_or_default());
            Ok(format!("{new}{name}:{OLD}{keys}:{digest}\n"))
        }
    }
}

/// Whether a user's lines have an old password.
pub fn has_old_password(own: &str) -> bool {
    lines(own).any(is_old)
}

/// Returns a user's lines with only the current password.
pub fn without_old_password(own: &str) -> String {
    let kept = lines(own).filter(|line| !line.is_empty() && !is_old(line));
    kept.flat_map(|line| [line, "\n"]).collect()
}

/// Whether the lines `other` are those of the user's current password, for the same mechanisms. Keys without a DIGEST-MD5
/// hash are equal only with the salt of [`salt_of`].
pub fn is_current_password(name: &str, own: &str, other: &str) -> bool {
    let [Ok(own), Ok(other)] =
        [own, other].map(|lines| parse(lines).map(|users| users.current(name)))
    else {
        return false;
    };
    match own.digest {
        Some(_) => own.digest == other.digest && own.scram.is_some() == other.scram.is_some(),
        None => own.scram.is_some() && own == other,
    }
}

/// Returns the values of `Acceptor::password_id` after a login with the user's old password.
pub fn old_password_ids(name: &str, own: &str) -> Vec<u64> {
    let old = parse(own).ok().and_then(|users| users.old(name).cloned());
    let PasswordHashes { scram, digest } = old.unwrap_or_default();
    let ids = [
        scram.map(|keys| password_id(&keys.stored)),
        digest.map(|hash| password_id(&hash)),
    ];
    ids.into_iter().flatten().collect()
}

fn is_old(line: &str) -> bool {
    let hash = line.split_once(':').map_or("", |(_, hash)| hash);
    // Without a further colon, it is the hash for a realm named `old`.
    (hash.trim_start().strip_prefix(OLD)).is_some_and(|rest| rest.contains(':'))
}

fn salt(hashes: &PasswordHashes) -> Option<Salt> {
    let keys = hashes.scram.as_ref()?;
    Some((keys.salt.clone(), keys.iterations))
}

fn parse(own: &str) -> Result<Users, String> {
    Users::read(own.as_bytes(), [0; 32]).map_err(|error| error.problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Acceptor, AcceptorStep, PasswordAcceptor, PasswordMechanism};
    use std::sync::Arc;

    fn hashed(password: &str, services: &[Service]) -> String {
        hash_with_salt(
            "bob",
            &Secret::new(password),
            services,
            &(vec![1; 16], 4096),
        )
    }

    /// Returns the ID of the password if both sides accept the login.
    fn login(own: &str, mechanism: PasswordMechanism, password: &str) -> Option<u64> {
        let (service, nonce) = (Service::CLIENTS, Default::default());
        let mut server = PasswordAcceptor::new(service, Arc::new(parse(own).unwrap()), nonce);
        let mut client = mechanism.initiator(service, "bob", Secret::new(password), &nonce);
        let mut token = Vec::new();
        loop {
            let request = client.step(&token).unwrap().unwrap();
            match server.step(&request).ok()? {
                AcceptorStep::Continue(next) => token = next,
                AcceptorStep::Done { token, .. } => {
                    client.step(&token.unwrap()).unwrap();
                    return client.is_complete().then(|| server.password_id());
                }
            }
        }
    }

    #[test]
    fn both_passwords_work_in_every_mechanism_until_the_old_one_is_discarded() {
        let [old, new] = ["old", "new"].map(|it| hashed(it, &[Service::CLIENTS]));
        let both = with_old_password("bob", &old, &new).unwrap();
        let old_ids = old_password_ids("bob", &both);
        assert!(has_old_password(&both) && !has_old_password(&new));
        assert_eq!(without_old_password(&both), new);
        for &mechanism in PasswordMechanism::ALL {
            // A client that has logged in before the rotation uses the old password too.
            assert!(old_ids.contains(&login(&old, mechanism, "old").unwrap()));
            assert!(old_ids.contains(&login(&both, mechanism, "old").unwrap()));
            assert!(!old_ids.contains(&login(&both, mechanism, "new").unwrap()));
            assert_eq!(login(&both, mechanism, "other"), None);
            assert_eq!(login(&new, mechanism, "old"), None);
        }
    }

    #[test]
    fn each_password_keeps_only_its_own_mechanisms() {
        let md5 = PasswordMechanism::DIGEST_MD5;
        for has_digest in [[true, false], [false, true]] {
            let services = has_digest.map(|it| &[Service::CLIENTS][..usize::from(it)]);
            let both = with_old_password(
                "bob",
                &hashed("old", services[0]),
                &hashed("new", services[1]),
            );
            let works = ["old", "new"].map(|it| login(both.as_ref().unwrap(), md5, it).is_some());
            assert_eq!(works, has_digest);
        }
    }

    #[test]
    fn a_rotation_loses_no_password() {
        let [first, second, third] = ["1", "2", "3"].map(|it| hashed(it, &[]));
        let both = with_old_password("bob", &first, &second).unwrap();
        assert_eq!(with_old_password("bob", &both, &second).unwrap(), both);
        assert!(with_old_password("bob", &both, &third).is_err());
        assert!(with_old_password("bob", &first, &first).is_err());
        let other_salt = hash_with_salt("bob", &Secret::new("2"), &[], &(vec![2; 16], 4096));
        assert!(with_old_password("bob", &first, &other_salt).is_err());
    }

    #[test]
    fn the_line_of_an_old_password_keeps_its_format() {
        const HASH: &str = "0123456789abcdef0123456789abcdef";
        let new = hashed("new", &[]);
        let both = with_old_password("bob", &format!("bob:zk-sasl-md5:{HASH}"), &new).unwrap();
        assert_eq!(both, format!("{new}bob:old::{HASH}\n"));
        let both = with_old_password("bob", &hashed("old", &[]), &new).unwrap();
        let keys = hashed("old", &[]).replace("bob:", "bob:old:");
        assert_eq!(both, format!("{new}{}:{}\n", keys.trim(), "0".repeat(32)));
    }
}
