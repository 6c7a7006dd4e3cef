//! Implements DIGEST-MD5 (RFC 2831) with `qop=auth` and no security layer, compatible with Java's
//! `DigestMD5Server` and `DigestMD5Client`.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use subtle::ConstantTimeEq;
use zooid_proto::Secret;

use crate::directives::{Directives, quote};
use crate::exchange::{
    ClientExchangeState, ClientMechanism, ServerExchangeState, ServerMechanism, password_id,
    step_client, step_server,
};
use crate::service::Service;
use crate::{Acceptor, AcceptorStep, Initiator, SaslError, Users};
use zooid_proto::properties::latin1;

/// The nonce count. Each nonce is used only once.
const COUNT: &[u8] = b"00000001";

/// Computes H(user:realm:password), which a server stores instead of the password.
///
/// Each part is encoded as ISO 8859-1 if possible, and as UTF-8 otherwise.
pub fn hash(user: &str, realm: &str, password: &Secret) -> [u8; 16] {
    hash_as(user, realm, password, true)
}

fn hash_as(user: &str, realm: &str, password: &Secret, unicode: bool) -> [u8; 16] {
    let parts = [user, realm, password.reveal()].map(|part| narrow(part, unicode));
    md5(&parts.each_ref().map(|part| &part[..]))
}

/// Encodes `text` as ISO 8859-1 if possible. Otherwise uses UTF-8 if `unicode` is set, or replaces
/// each unmappable character with `?`.
fn narrow(text: &str, unicode: bool) -> Vec<u8> {
    if unicode && text.chars().any(|letter| u32::from(letter) > 0xff) {
        return text.as_bytes().to_vec();
    }
    text.chars()
        .map(|letter| u8::try_from(letter).unwrap_or(b'?'))
        .collect()
}

/// Hashes the parts, joined with colons.
fn md5(parts: &[&[u8]]) -> [u8; 16] {
    Md5::digest(parts.join(&b':')).into()
}

/// Decodes a name from a peer. RFC 2831 has both encodings, and clients do not reliably declare which one they use.
pub(crate) fn utf8_or_latin1(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| latin1(bytes).into(), Into::into)
}

fn hex(bytes: [u8; 16]) -> Vec<u8> {
    hex::encode(bytes).into_bytes()
}

/// The inputs from which the client and the server compute their response digests.
struct DigestInputs<'a> {
    hash: [u8; 16],
    nonce: &'a [u8],
    cnonce: &'a [u8],
    authzid: Option<&'a [u8]>,
    uri: &'a [u8],
}

impl DigestInputs<'_> {
    /// `who` is `AUTHENTICATE` for the client and empty for the server.
    fn response(&self, who: &[u8]) -> Vec<u8> {
        let mut session = vec![&self.hash[..], self.nonce, self.cnonce];
        session.extend(self.authzid);
        let (session, action) = (hex(md5(&session)), hex(md5(&[who, self.uri])));
        let parts = [
            &session[..],
            self.nonce,
            COUNT,
            self.cnonce,
            b"auth",
            &action,
        ];
        hex(md5(&parts))
    }
}

/// The server side of an exchange.
pub struct Server {
    service: Service,
    users: Arc<Users>,
    nonce: Vec<u8>,
    state: ServerExchangeState<()>,
    password_id: u64,
}

impl Server {
    /// Starts an exchange. `nonce` must be random and must never be reused.
    pub fn new(service: Service, users: Arc<Users>, nonce: &[u8]) -> Server {
        Server {
            service,
            users,
            nonce: STANDARD.encode(nonce).into_bytes(),
            state: ServerExchangeState::Begin,
            password_id: 0,
        }
    }
}

impl ServerMechanism for Server {
    type Begun = ();

    fn state(&mut self) -> &mut ServerExchangeState<()> {
        &mut self.state
    }

    /// Ignores the client's initial token and always sends a challenge.
    fn challenge(&self, _: &[u8]) -> Result<((), Vec<u8>), SaslError> {
        let mut text = Vec::new();
        quote(&mut text, "realm", self.service.realm.as_bytes());
        quote(&mut text, "nonce", &self.nonce);
        text.extend_from_slice(b"charset=utf-8,algorithm=md5-sess");
        Ok(((), text))
    }

    fn verify_response(&mut self, (): (), answer: &[u8]) -> Result<AcceptorStep, SaslError> {
        let answer = Directives::parse(answer)?;
        let other = |name: &str, given: Option<&[u8]>, expected: &str| {
            let given = utf8_or_latin1(given.unwrap_or_default());
            let why =
                format!("the client answers with {name} \"{given}\" instead of \"{expected}\"");
            Err(SaslError::new(why))
        };
        let expect = |name: &str, given: Option<&[u8]>, expected: &str| match given {
            Some(given) if given.eq_ignore_ascii_case(expected.as_bytes()) => Ok(()),
            _ => other(name, given, expected),
        };
        let Service {
            protocol,
            server,
            realm,
        } = self.service;
        if let charset @ Some(_) = answer.one("charset")? {
            expect("charset", charset, "utf-8")?;
        }
        match answer.one("realm")? {
            Some(given) if given == realm.as_bytes() => {}
            given => other("realm", given, realm)?,
        }
        if answer.need("nonce")? != self.nonce {
            return Err(SaslError::new(
                "the client's response does not match the server's challenge",
            ));
        }
        expect("qop", answer.one("qop")?.or(Some(b"auth")), "auth")?;
        let uri = answer.one("digest-uri")?;
        expect("digest-uri", uri, &format!("{protocol}/{server}"))?;
        let name = utf8_or_latin1(answer.need("username")?);
        let old = self.users.old(&name).and_then(|old| old.digest);
        let hashes = [self.users.digest(&name, realm), old];
        let (cnonce, authzid) = (answer.need("cnonce")?, answer.one("authzid")?);
        let response = answer.need("response")?;
        // A missing hash is replaced by a decoy, so an unknown user takes the same steps as a wrong
        // password.
        let proofs = hashes.map(|hash| {
            let proof = DigestInputs {
                hash: hash.unwrap_or_else(|| self.users.decoy(&name)),
                nonce: &self.nonce,
                cnonce,
                authzid,
                uri: uri.unwrap_or_default(),
            };
            let is_right = bool::from(proof.response(b"AUTHENTICATE").ct_eq(response));
            (is_right && hash.is_some()).then_some(proof)
        });
        let Some(proof) = proofs.into_iter().flatten().next() else {
            let is_known = hashes.iter().any(Option::is_some);
            return Err(self.users.refusal(&name, is_known, "DIGEST-MD5"));
        };
        crate::authorize(&name, authzid)?;
        self.password_id = password_id(&proof.hash);
        let token = [b"rspauth=", &proof.response(b"")[..]].concat();
        Ok(AcceptorStep::Done {
            token: Some(token),
            id: name.into_owned(),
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
    service: Service,
    user: String,
    password: Secret,
    cnonce: Vec<u8>,
    state: ClientExchangeState,
}

impl Client {
    /// Starts an exchange. `nonce` must be random and must never be reused.
    pub fn new(
        service: Service,
        user: impl Into<String>,
        password: Secret,
        nonce: &[u8],
    ) -> Client {
        Client {
            service,
            user: user.into(),
            password,
            cnonce: STANDARD.encode(nonce).into_bytes(),
            state: ClientExchangeState::Begin,
        }
    }
}

impl ClientMechanism for Client {
    fn state(&mut self) -> &mut ClientExchangeState {
        &mut self.state
    }

    fn begin(&self) -> Vec<u8> {
        Vec::new()
    }

    fn respond(&self, challenge: &[u8]) -> Result<(Vec<u8>, Vec<u8>), SaslError> {
        let challenge = Directives::parse(challenge)?;
        let expect = |name: &str, given: &[u8], expected: &str| {
            let mut choices = given.split(|&byte| byte == b',').map(<[u8]>::trim_ascii);
            if choices.any(|choice| choice.eq_ignore_ascii_case(expected.as_bytes())) {
                return Ok(());
            }
            let given = utf8_or_latin1(given);
            let why =
                format!("the server asks for {name} \"{given}\", Zooid knows only \"{expected}\"");
            Err(SaslError::new(why))
        };
        let charset = challenge.one("charset")?;
        expect("charset", charset.unwrap_or(b"utf-8"), "utf-8")?;
        expect("algorithm", challenge.need("algorithm")?, "md5-sess")?;
        expect("qop", challenge.first("qop").unwrap_or(b"auth"), "auth")?;
        let unicode = charset.is_some();
        let nonce = challenge.need("nonce")?;
        let realm = utf8_or_latin1(challenge.first("realm").unwrap_or_default());
        let Service {
            protocol, server, ..
        } = self.service;
        let uri = format!("{protocol}/{server}").into_bytes();
        let proof = DigestInputs {
            hash: hash_as(&self.user, &realm, &self.password, unicode),
            nonce,
            cnonce: &self.cnonce,
            authzid: None,
            uri: &uri,
        };
        let mut text = Vec::new();
        if unicode {
            text.extend_from_slice(b"charset=utf-8,");
        }
        let name = match unicode {
            true => self.user.as_bytes().to_vec(),
            false => narrow(&self.user, false),
        };
        quote(&mut text, "username", &name);
        if let Some(realm) = challenge.first("realm") {
            quote(&mut text, "realm", realm);
        }
        quote(&mut text, "nonce", nonce);
        text.extend_from_slice(b"nc=");
        text.extend_from_slice(COUNT);
        text.push(b',');
        quote(&mut text, "cnonce", &self.cnonce);
        quote(&mut text, "digest-uri", &uri);
        text.extend_from_slice(b"response=");
        text.extend_from_slice(&proof.response(b"AUTHENTICATE"));
        text.extend_from_slice(b",qop=auth");
        Ok((text, proof.response(b"")))
    }

    fn server_proof(last: &[u8]) -> Result<Vec<u8>, SaslError> {
        Ok(Directives::parse(last)?.need("rspauth")?.to_vec())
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
