//! Encrypts what a joining server needs, and defines the token with which it fetches that.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use anyhow::bail;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zooid_runtime::control::export_settings::SettingsTemplate;
use zooid_runtime::ensemble::invitations::{InvitationId, fetch};
use zooid_runtime::startup::admission::Admission;

/// How long each member may take to send the invitation.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The secret has 128 random bits, so it needs no stretching.
const SCRYPT_LOG_N: u8 = 1;

#[derive(Serialize, Deserialize)]
pub(super) struct Invitation {
    pub(super) server_id: i64,
    /// The committed membership.
    pub(super) membership: String,
    /// Set unless the membership already lists the server.
    pub(super) admission: Option<Admission>,
    pub(super) has_moved: bool,
    pub(super) template: SettingsTemplate,
    pub(super) certificate: Option<Certificate>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Certificate {
    /// The private key and the chain.
    pub(super) pem: String,
    /// The `keyStore.location` settings that it applies to.
    pub(super) settings: Vec<String>,
}

/// The value of `--join`: election addresses and a secret, as in `zk1:3888,zk2:3888/SECRET`.
#[derive(Clone)]
pub struct JoinToken {
    pub(super) contacts: Vec<String>,
    secret: String,
}

impl JoinToken {
    pub(super) fn generate() -> anyhow::Result<JoinToken> {
        let secret = crate::access::credentials::generate()?.reveal();
        Ok(JoinToken {
            contacts: Vec::new(),
            secret,
        })
    }

    pub(super) fn id(&self) -> InvitationId {
        Sha256::digest(&self.secret).into()
    }

    pub(super) fn encrypt(&self, invitation: &Invitation) -> anyhow::Result<String> {
        let mut key = age::scrypt::Recipient::new(self.secret.clone().into());
        key.set_work_factor(SCRYPT_LOG_N);
        Ok(BASE64_STANDARD.encode(age::encrypt(&key, &serde_json::to_vec(invitation)?)?))
    }

    /// Fetches the invitation from the first member that has it. Decryption authenticates it.
    pub(super) async fn redeem(&self) -> anyhow::Result<Invitation> {
        let mut key = age::scrypt::Identity::new(self.secret.clone().into());
        key.set_max_work_factor(SCRYPT_LOG_N);
        let decrypt = |content| age::decrypt(&key, &BASE64_STANDARD.decode(content).ok()?).ok();
        let mut failures = Vec::new();
        for contact in &self.contacts {
            match fetch(contact, &self.id(), FETCH_TIMEOUT).await.map(decrypt) {
                Ok(Some(json)) => return Ok(serde_json::from_slice(&json)?),
                Ok(None) => failures.push(format!("{contact}: expired, used or withdrawn")),
                Err(error) => failures.push(format!("{contact}: {error}")),
            }
        }
        bail!(
            "cannot fetch the invitation ({}): repeat the `zooid member` command for a new one",
            failures.join("; ")
        )
    }
}

impl FromStr for JoinToken {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<JoinToken, Self::Err> {
        let (contacts, secret) = (text.trim().split_once('/'))
            .filter(|(_, secret)| secret.len() == 32)
            .ok_or("expected the whole token that `zooid member add` has printed")?;
        Ok(JoinToken {
            contacts: contacts.split(',').map(str::to_owned).collect(),
            secret: secret.to_owned(),
        })
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.contacts.join(","), self.secret)
    }
}
