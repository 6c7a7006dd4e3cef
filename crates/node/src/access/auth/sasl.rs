//! SASL identities (`SASLAuthenticationProvider` in Java).

use super::{SUPER, identity};
use crate::Settings;
use zooid_proto::records::Id;
use zooid_sasl::{Acceptor, SaslError};

/// Starts SASL exchanges, using the server's users and keys. Starting an exchange, and each step of
/// it, may block.
pub trait SaslAcceptorFactory: Send + Sync {
    /// Creates the acceptor for the mechanism that the client's first token selects. The caller
    /// then passes the same token to the acceptor.
    fn begin(&self, first: &[u8]) -> Result<Box<dyn Acceptor>, SaslError>;

    /// Whether any credentials are configured.
    fn is_enabled(&self) -> bool {
        true
    }

    /// Reads the credentials again, from the files that `_config` names. A factory without files
    /// ignores this.
    fn reload(&self, _config: &zooid_config::SaslConfig) -> Result<(), String> {
        Ok(())
    }
}

/// Whether `id` is valid in an ACL. Kerberos principal syntax applies to every mechanism. A name
/// without a realm may contain any character.
pub(super) fn accepts(id: &str) -> bool {
    match id.split_once('@') {
        None => true,
        Some((name, realm)) => name.matches('/').count() < 2 && !realm.contains(['/', '@']),
    }
}

/// Returns the identities of a client that authenticated as `id`.
pub(crate) fn identities(settings: &Settings, id: String) -> Vec<Id<'static>> {
    let is_super = !id.is_empty() && settings.auth.sasl_super_users.contains(&id);
    let above = is_super.then(|| identity(SUPER, String::new()));
    above.into_iter().chain([identity("sasl", id)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_kerberos() {
        for id in ["bob", "", "a/b/c", "bob@HOME", "zk/host@HOME", "@", "/@"] {
            assert!(accepts(id), "{id}");
        }
        for id in ["bob@HOME@AWAY", "a/b/c@HOME", "bob@HO/ME"] {
            assert!(!accepts(id), "{id}");
        }
    }

    #[test]
    fn super_users_are_named_exactly() {
        let mut settings = Settings::default();
        settings.auth.sasl_super_users = vec!["root".to_owned()];
        let schemes = |id: &str| -> Vec<String> {
            let ids = identities(&settings, id.to_owned());
            ids.iter().map(|id| id.scheme().to_owned()).collect()
        };
        assert_eq!(schemes("root"), ["super", "sasl"]);
        assert_eq!(schemes("Root"), ["sasl"]);
    }
}
