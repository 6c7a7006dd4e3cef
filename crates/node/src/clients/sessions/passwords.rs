//! Derives session passwords from the policy's secret (`session.secretPasswords`).
//!
//! A session's ID shows whether it began with a secret password. Changing the setting therefore ends no session, and a
//! member verifies both kinds whatever its own setting is.
//!
//! Apache ZooKeeper accepts only the *public* password, which follows from the ID. Clients keep the password of their last
//! handshake, so a member prepares a rollback by reconnecting them with that one. It does so only under
//! [`PasswordMode::Public`], when every member accepts it.
//!
//! Marking the ID costs 16 bits of its clock, but a list of older sessions would have to be replicated.

use super::password as public_password;
use hmac::{Hmac, KeyInit, Mac};
use parking_lot::RwLock;
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zooid_config::{PasswordMode, Policy};

/// The 16 bits after the server ID. They are the top of a clock in other IDs.
const MARKER_BITS: i64 = 0xffff << 40;

/// Marks an ID whose password is secret. Java reaches it after 12 years of a host's uptime.
const MARKER: i64 = 0x5ec2 << 40;

/// Whether this session began with a password that only the members can derive.
pub fn has_secret_password(id: i64) -> bool {
    id & MARKER_BITS == MARKER
}

/// What a member's configuration says about secret passwords.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PasswordSetting {
    /// `session.secretPasswords=true`.
    On,
    /// `session.secretPasswords=false`.
    Off,
    /// It is unset, and the ensemble has a Zooid user, a stored required login or an enforced subtree ACL.
    Secured,
    /// It is unset, and the ensemble has none of those.
    #[default]
    Unsecured,
}

/// Whether all members support secret passwords, as far as this one knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemberSupport {
    /// One of them does not, or nothing on this server finds out.
    #[default]
    Missing,
    /// They do if the policy has [`PasswordMode::Secret`].
    AsRecorded,
    /// There is no other member.
    Standalone,
}

/// The state that decides which passwords a member issues and accepts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PasswordState {
    /// This member's setting.
    pub setting: PasswordSetting,
    /// The policy's mode.
    pub mode: PasswordMode,
    /// The other members' support.
    pub support: MemberSupport,
    /// Whether the policy has a secret.
    pub has_secret: bool,
    /// Whether a new session has had to wait for secret passwords.
    pub has_waited: bool,
    /// Whether new sessions get public passwords instead of waiting.
    pub is_waived: bool,
}

impl PasswordState {
    /// Whether new sessions get secret passwords, given a secret.
    pub fn is_enabled(self) -> bool {
        match (self.setting, self.support) {
            (PasswordSetting::On, _) | (PasswordSetting::Secured, MemberSupport::Standalone) => {
                true
            }
            (PasswordSetting::Secured, MemberSupport::AsRecorded) => {
                self.mode == PasswordMode::Secret
            }
            _ => false,
        }
    }

    /// Whether every session gets the public password at its next handshake.
    pub fn issues_only_public(self) -> bool {
        self.setting == PasswordSetting::Off && self.mode == PasswordMode::Public
    }

    /// Whether a new session must wait for a commit that makes its password secret.
    pub(crate) fn delays_new_sessions(self) -> bool {
        let may_enable =
            self.setting == PasswordSetting::Secured && self.support != MemberSupport::Missing;
        (self.is_enabled() || may_enable) && !self.issues_secret() && !self.is_waived
    }

    fn issues_secret(self) -> bool {
        self.is_enabled() && self.has_secret
    }

    /// A member that has turned secret passwords off does not wait for the mode, because another may apply that first.
    fn accepts_public(self) -> bool {
        self.setting == PasswordSetting::Off || self.mode == PasswordMode::Public
    }
}

#[derive(Default)]
pub(crate) struct SessionPasswords(RwLock<Inner>);

#[derive(Default)]
struct Inner {
    state: PasswordState,
    secret: [u8; 32],
}

impl SessionPasswords {
    pub(crate) fn state(&self) -> PasswordState {
        self.0.read().state
    }

    /// The secret is zero without a policy, and in the policy of a downloaded snapshot.
    pub(crate) fn configure(&self, setting: PasswordSetting, policy: &Policy) {
        let Inner { state, secret } = &mut *self.0.write();
        let is_same_setting = state.setting == setting;
        (state.setting, state.mode) = (setting, policy.password_mode);
        (state.has_secret, *secret) = (policy.has_secret(), policy.secret);
        // A waiver ends with its cause, so that sessions wait again the next time.
        state.is_waived &= is_same_setting && !state.issues_secret();
    }

    pub(crate) fn set_support(&self, support: MemberSupport) {
        self.0.write().state.support = support;
    }

    /// Ends the wait of new sessions, if there is one.
    pub(crate) fn waive(&self) {
        let state = &mut self.0.write().state;
        state.is_waived |= state.delays_new_sessions();
    }

    /// Returns whether a new session must wait, and records that.
    pub(crate) fn delay_new_session(&self) -> bool {
        let must_wait = self.state().delays_new_sessions();
        if must_wait {
            self.0.write().state.has_waited = true;
        }
        must_wait
    }

    /// Returns the ID of a new session, given the next value of the server's counter.
    pub(super) fn new_id(&self, counter: i64) -> i64 {
        match self.state().issues_secret() {
            true => counter & !MARKER_BITS | MARKER,
            false if has_secret_password(counter) => counter ^ MARKER_BITS,
            false => counter,
        }
    }

    /// Returns the password that a session gets at a handshake, or `None` if this member is missing the secret for it.
    pub(crate) fn of(&self, id: i64) -> Option<[u8; 16]> {
        match has_secret_password(id) && !self.state().issues_only_public() {
            true => self.secret_password(id),
            false => Some(public_password(id)),
        }
    }

    fn secret_password(&self, id: i64) -> Option<[u8; 16]> {
        let secret = Some(self.0.read().secret).filter(|it| *it != [0; 32])?;
        let mut mac = Hmac::<Sha256>::new_from_slice(&secret).ok()?;
        mac.update(b"session password");
        mac.update(&id.to_be_bytes());
        mac.finalize().into_bytes().first_chunk().copied()
    }

    pub(crate) fn verify(&self, id: i64, given: &[u8]) -> bool {
        let matches = |own: [u8; 16]| bool::from(own[..].ct_eq(given));
        if !has_secret_password(id) {
            return id != 0 && matches(public_password(id));
        }
        self.secret_password(id).is_some_and(matches)
            || self.state().accepts_public() && matches(public_password(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(
        setting: PasswordSetting,
        password_mode: PasswordMode,
        secret: u8,
    ) -> SessionPasswords {
        let policy = Policy {
            secret: [secret; 32],
            password_mode,
            ..Policy::default()
        };
        let passwords = SessionPasswords::default();
        passwords.configure(setting, &policy);
        passwords
    }

    fn member(is_enabled: bool, secret: u8) -> SessionPasswords {
        let setting = match is_enabled {
            true => PasswordSetting::On,
            false => PasswordSetting::Unsecured,
        };
        configured(setting, PasswordMode::Unset, secret)
    }

    /// The members' settings can differ for long, as during a rolling restart. Each may also lag behind the policy.
    #[test]
    fn every_member_accepts_the_password_that_another_issues() {
        use PasswordSetting::{Off, On, Secured, Unsecured};
        let id = MARKER | 7;
        let all = |mode| [On, Off, Secured, Unsecured].map(|it| configured(it, mode, 1));
        for mode in [
            PasswordMode::Unset,
            PasswordMode::Secret,
            PasswordMode::Public,
        ] {
            for issuer in all(mode) {
                let password = issuer.of(id).unwrap();
                let is_rollback = issuer.state().setting == Off && mode == PasswordMode::Public;
                assert_eq!(password == public_password(id), is_rollback);
                assert!(all(mode).iter().all(|it| it.verify(id, &password)));
                // The mode changes to `Public` only once all members have the setting `Off`.
                assert!(configured(Off, PasswordMode::Secret, 1).verify(id, &password));
            }
        }
    }

    #[test]
    fn a_secured_member_issues_secret_passwords_only_if_all_support_them() {
        for (support, mode, is_secret, waits) in [
            (MemberSupport::Standalone, PasswordMode::Unset, true, false),
            (MemberSupport::AsRecorded, PasswordMode::Secret, true, false),
            (MemberSupport::AsRecorded, PasswordMode::Unset, false, true),
            (MemberSupport::Missing, PasswordMode::Secret, false, false),
        ] {
            let passwords = configured(PasswordSetting::Secured, mode, 1);
            passwords.set_support(support);
            assert_eq!(has_secret_password(passwords.new_id(7)), is_secret);
            assert_eq!(passwords.delay_new_session(), waits);
        }
    }

    #[test]
    fn the_id_decides_the_password_on_every_member() {
        let (on, off) = (member(true, 1), member(false, 1));
        for counter in [0x0100_0000_0000_0007, 0x0100_0000_0000_0007 | MARKER] {
            let (secret, public) = (on.new_id(counter), off.new_id(counter));
            assert_eq!([secret, public].map(|id| id >> 56), [1, 1]);
            assert_eq!([secret, public].map(has_secret_password), [true, false]);
            for verifier in [&on, &off] {
                assert!(verifier.verify(public, &public_password(public)));
                assert!(verifier.verify(secret, &on.of(secret).unwrap()));
                assert!(!verifier.verify(secret, &public_password(secret)));
            }
            for other in [member(true, 0), member(true, 2)] {
                for password in [on.of(secret).unwrap(), public_password(secret), [0; 16]] {
                    assert!(!other.verify(secret, &password));
                }
            }
        }
    }

    /// Members of different releases must derive the same one.
    #[test]
    fn the_derivation_is_fixed() {
        let password = member(true, 1).of(MARKER | 7).unwrap();
        assert_eq!(
            u128::from_be_bytes(password),
            0x508a_9271_2052_c3e5_9b34_3194_3ec3_0fd1
        );
    }
}
