//! Implements SCRAM-SHA-256 (RFC 5802, RFC 7677) without channel binding.
//!
//! The server stores [`Keys`], which are not sufficient to log in. Names and passwords are used
//! verbatim, without SASLprep.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use zooid_proto::Secret;

use crate::directives::MAX_TOKEN_BYTES;
use crate::exchange::{
    ClientExchangeState, ClientMechanism, ServerExchangeState, ServerMechanism, password_id,
    step_client, step_server,
};
use crate::{Acceptor, AcceptorStep, Initiator, SaslError, Users};

/// The default iteration count, which is the minimum in RFC 7677. A users file can override it.
pub const DEFAULT_ITERATIONS: u32 = 4096;

/// The highest iteration count that a client accepts: about one second of CPU time.
const MAX_ITERATIONS: u32 = 2_000_000;

/// The prefix of serialised keys, as in PostgreSQL.
pub const PREFIX: &str = "SCRAM-SHA-256$";

type Key = [u8; 32];

/// The password verifier that a server stores.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    pub(crate) salt: Vec<u8>,
    pub(crate) iterations: u32,
    pub(crate) stored: Key,
    pub(crate) server: Key,
}

impl Keys {
    /// Derives the keys from a password. Each user needs a unique `salt`, ideally 16 random bytes.
    pub fn new(password: &Secret, salt: &[u8], iterations: u32) -> Keys {
        let salted = salted(password, salt, iterations);
        Keys {
            salt: salt.to_vec(),
            iterations,
            stored: Sha256::digest(hmac(&salted, b"Client Key")).into(),
            server: hmac(&salted, b"Server Key"),
        }
    }
}

/// `SCRAM-SHA-256$ITERATIONS:SALT$STORED:SERVER`, as Postgres writes it.
impl Display for Keys {
    fn fmt(&self, to: &mut Formatter<'_>) -> fmt::Result {
        let [salt, stored, server] =
            [&self.salt[..], &self.stored, &self.server].map(|bytes| STANDARD.encode(bytes));
        write!(to, "{PREFIX}{}:{salt}${stored}:{server}", self.iterations)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, to: &mut Formatter<'_>) -> fmt::Result {
        to.write_str("***")
    }
}

/// An error parsing [`Keys`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected {PREFIX}ITERATIONS:SALT$KEY:KEY")]
pub struct MalformedKeys;

impl FromStr for Keys {
    type Err = MalformedKeys;

    fn from_str(text: &str) -> Result<Keys, MalformedKeys> {
        let parts = || {
            let (head, keys) = text.strip_prefix(PREFIX)?.split_once('$')?;
            let (iterations, salt) = head.split_once(':')?;
            let (stored, server) = keys.split_once(':')?;
            let iterations = iterations.parse().ok()?;
            let key = |text: &str| STANDARD.decode(text).ok()?.try_into().ok();
            let keys = Keys {
                salt: STANDARD.decode(salt).ok()?,
                iterations,
                stored: key(stored)?,
                server: key(server)?,
            };
            (iterations > 0 && !keys.salt.is_empty()).then_some(keys)
        };
        parts().ok_or(MalformedKeys)
    }
}

fn salted(password: &Secret, salt: &[u8], iterations: u32) -> Key {
    let mut salted = Key::default();
    pbkdf2::pbkdf2_hmac::<Sha256>(password.reveal().as_bytes(), salt, iterations, &mut salted);
    salted
}

pub(crate) fn hmac(key: &[u8], text: &[u8]) -> Key {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("a key of any length fits");
    mac.update(text);
    mac.finalize().into_bytes().into()
}

fn xor(left: Key, right: Key) -> Key {
    std::array::from_fn(|at| left[at] ^ right[at])
}

/// Returns whether a client's first token starts a SCRAM exchange.
pub fn begins(token: &[u8]) -> bool {
    [&b"n,"[..], b"y,", b"p="]
        .iter()
        .any(|head| token.starts_with(head))
}

fn malformed(what: impl Display) -> SaslError {
    SaslError::new(format!("malformed SCRAM message: {what}"))
}

fn text(token: &[u8]) -> Result<&str, SaslError> {
    match std::str::from_utf8(token) {
        Ok(text) if token.len() <= MAX_TOKEN_BYTES => Ok(text),
        Ok(_) => Err(malformed("it is too long")),
        Err(_) => Err(malformed("it is not UTF-8")),
    }
}

/// Consumes the attribute `name=value` at the start of `rest` and returns its value.
fn take<'a>(rest: &mut &'a str, name: &str) -> Result<&'a str, SaslError> {
    let (first, behind) = rest.split_once(',').unwrap_or((rest, ""));
    let value = first
        .strip_prefix(name)
        .and_then(|text| text.strip_prefix('='));
    *rest = behind;
    value.ok_or_else(|| malformed(format!("expected {name}=")))
}

/// Escapes commas and equals signs in a user name.
fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Result<String, SaslError> {
    let mut parts = name.split('=');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (sign, rest) = match part.as_bytes() {
            [b'2', b'C', ..] => (',', &part[2..]),
            [b'3', b'D', ..] => ('=', &part[2..]),
            _ => return Err(malformed("a name has an unknown escape")),
        };
        plain.push(sign);
        plain += rest;
    }
    Ok(plain)
}

/// The server side of an exchange.
pub struct Server {
    users: Arc<Users>,
    nonce: String,
    state: ServerExchangeState<ChallengeState>,
    password_id: u64,
}

/// The server's state between the challenge and the client's proof.
pub(crate) struct ChallengeState {
    name: String,
    /// The client's GS2 header, which has the channel binding flag, in Base64.
    binding: String,
    nonce: String,
    /// The messages so far, which form the start of the signed `AuthMessage`.
    transcript: String,
}

impl Server {
    /// Starts an exchange. `nonce` must be random and must never be reused.
    pub fn new(users: Arc<Users>, nonce: &[u8]) -> Server {
        Server {
            users,
            nonce: STANDARD.encode(nonce),
            state: ServerExchangeState::Begin,
            password_id: 0,
        }
    }
}

impl ServerMechanism for Server {
    type Begun = ChallengeState;

    fn state(&mut self) -> &mut ServerExchangeState<ChallengeState> {
        &mut self.state
    }

    fn challenge(&self, first: &[u8]) -> Result<(ChallengeState, Vec<u8>), SaslError> {
        let first = text(first)?;
        let (binding, rest) = first.split_once(',').ok_or_else(|| malformed("no comma"))?;
        if !matches!(binding, "n" | "y") {
            return Err(malformed("channel binding is not supported"));
        }
        let (other, bare) = rest.split_once(',').ok_or_else(|| malformed("no name"))?;
        if !other.is_empty() && !other.starts_with("a=") {
            return Err(malformed("expected a="));
        }
        let mut rest = bare;
        let name = unescape(take(&mut rest, "n")?)?;
        let requested = other.strip_prefix("a=").map(unescape).transpose()?;
        crate::authorize(&name, requested.as_deref().map(str::as_bytes))?;
        let nonce = take(&mut rest, "r")?;
        if nonce.is_empty() {
            return Err(malformed("the nonce is empty"));
        }
        let nonce = format!("{nonce}{}", self.nonce);
        // An unknown user gets a decoy salt, so the challenge does not reveal whether the user
        // exists.
        let keys = self.users.scram(&name).unwrap_or_else(|decoy| decoy);
        let salt = STANDARD.encode(&keys.salt);
        let reply = format!("r={nonce},s={salt},i={}", keys.iterations);
        let begun = ChallengeState {
            name,
            binding: STANDARD.encode(&first[..first.len() - bare.len()]),
            nonce,
            transcript: format!("{bare},{reply}"),
        };
        Ok((begun, reply.into_bytes()))
    }

    fn verify_response(
        &mut self,
        begun: ChallengeState,
        last: &[u8],
    ) -> Result<AcceptorStep, SaslError> {
        let (unproved, proof) = text(last)?
            .rsplit_once(",p=")
            .ok_or_else(|| malformed("no proof"))?;
        let mut rest = unproved;
        if take(&mut rest, "c")? != begun.binding {
            return Err(malformed(
                "the channel binding differs from the first message",
            ));
        }
        if take(&mut rest, "r")? != begun.nonce {
            return Err(SaslError::new(
                "the client's response does not match the server's challenge",
            ));
        }
        let proof = STANDARD
            .decode(proof)
            .ok()
            .and_then(|proof| proof.try_into().ok());
        let proof: Key = proof.ok_or_else(|| malformed("the proof is not 32 bytes in Base64"))?;
        let (keys, known) = match self.users.scram(&begun.name) {
            Ok(keys) => (keys, true),
            Err(decoy) => (decoy, false),
        };
        let said = format!("{},{unproved}", begun.transcript);
        let is_right = |keys: &Keys| {
            let key = xor(proof, hmac(&keys.stored, said.as_bytes()));
            bool::from(Sha256::digest(key)[..].ct_eq(&keys.stored))
        };
        // The challenge had only one salt, so an old password has the same one. Every user takes two checks.
        let old = (self.users.old(&begun.name)).and_then(|old| old.scram.as_ref());
        let candidates = [&keys, old.unwrap_or(&keys)].map(|it| is_right(it).then_some(it));
        let Some(keys) = candidates.into_iter().flatten().next().filter(|_| known) else {
            return Err(self.users.refusal(&begun.name, known, "SCRAM-SHA-256"));
        };
        self.password_id = password_id(&keys.stored);
        let proof = STANDARD.encode(hmac(&keys.server, said.as_bytes()));
        Ok(AcceptorStep::Done {
            token: Some(format!("v={proof}").into_bytes()),
            id: begun.name,
        })
    }
}

impl Acceptor for Server {
    fn step(&mut self, token: &[u8]) -> Result<AcceptorStep, SaslError> {
        step_server(self, token)
    }

    fn password_id(&self) -> u64 {
        self.password_id
    }
}

/// The client side of an exchange.
pub struct Client {
    user: String,
    password: Secret,
    nonce: String,
    state: ClientExchangeState,
}

impl Client {
    /// Starts an exchange. `nonce` must be random and must never be reused.
    pub fn new(user: impl Into<String>, password: Secret, nonce: &[u8]) -> Client {
        Client {
            user: user.into(),
            password,
            nonce: STANDARD.encode(nonce),
            state: ClientExchangeState::Begin,
        }
    }

    fn first(&self) -> String {
        format!("n={},r={}", escape(&self.user), self.nonce)
    }
}

impl ClientMechanism for Client {
    fn state(&mut self) -> &mut ClientExchangeState {
        &mut self.state
    }

    fn begin(&self) -> Vec<u8> {
        format!("n,,{}", self.first()).into_bytes()
    }

    fn respond(&self, challenge: &[u8]) -> Result<(Vec<u8>, Vec<u8>), SaslError> {
        let challenge = text(challenge)?;
        let mut rest = challenge;
        let nonce = take(&mut rest, "r")?;
        let salt = STANDARD.decode(take(&mut rest, "s")?);
        let salt = salt.map_err(|_| malformed("the salt is not Base64"))?;
        let iterations = take(&mut rest, "i")?;
        let fits = |count: &u32| (DEFAULT_ITERATIONS..=MAX_ITERATIONS).contains(count);
        let Some(iterations) = iterations.parse().ok().filter(fits) else {
            let why = format!(
                "the server asks to hash the password {iterations} times, \
                 expected from {DEFAULT_ITERATIONS} to {MAX_ITERATIONS}"
            );
            return Err(SaslError::new(why));
        };
        if nonce.len() <= self.nonce.len() || !nonce.starts_with(&self.nonce) {
            return Err(SaslError::new(
                "the server's nonce does not match the client's",
            ));
        }
        let unproved = format!("c=biws,r={nonce}");
        let said = format!("{},{challenge},{unproved}", self.first());
        let salted = salted(&self.password, &salt, iterations);
        let key = hmac(&salted, b"Client Key");
        let signature = hmac(&Sha256::digest(key), said.as_bytes());
        let proof = STANDARD.encode(xor(key, signature));
        let server = hmac(&hmac(&salted, b"Server Key"), said.as_bytes());
        Ok((
            format!("{unproved},p={proof}").into_bytes(),
            server.to_vec(),
        ))
    }

    fn server_proof(last: &[u8]) -> Result<Vec<u8>, SaslError> {
        let proof = STANDARD.decode(take(&mut text(last)?, "v")?);
        Ok(proof.unwrap_or_default())
    }
}

impl Initiator for Client {
    fn step(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        step_client(self, token)
    }

    fn is_complete(&self) -> bool {
        matches!(self.state, ClientExchangeState::Complete)
    }
}

#[cfg(test)]
mod tests;
