//! Provides test certificates and in-memory TLS endpoints.
#![allow(dead_code, reason = "the tests of `zooid-server` use only a part")]

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use tempfile::TempDir;
use zooid_proto::filter::Filter;
use zooid_tls::{Context, Settings, StoreFile};

/// A CA with a directory for the files that it issues.
pub(crate) struct Authority {
    pub(crate) issuer: CertifiedIssuer<'static, KeyPair>,
    pub(crate) dir: TempDir,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Authority {
        let mut params = named(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let dir = TempDir::new().unwrap();
        fs::write(dir.path().join("ca.pem"), issuer.pem()).unwrap();
        Authority { issuer, dir }
    }

    /// Returns a trust store that contains this CA.
    pub(crate) fn trust(&self) -> Option<StoreFile> {
        Some(StoreFile::at(self.dir.path().join("ca.pem")))
    }

    /// Writes a key with its certificate.
    pub(crate) fn issue(&self, params: &CertificateParams) -> Option<StoreFile> {
        self.issue_for(params, &KeyPair::generate().unwrap())
    }

    pub(crate) fn issue_for(&self, params: &CertificateParams, key: &KeyPair) -> Option<StoreFile> {
        let certificate = params.signed_by(key, &self.issuer).unwrap();
        Some(self.write(&(key.serialize_pem() + &certificate.pem())))
    }

    /// Writes a file with a unique name.
    pub(crate) fn write(&self, text: &str) -> StoreFile {
        let number = fs::read_dir(self.dir.path()).unwrap().count();
        let file = self.dir.path().join(format!("{number}.pem"));
        fs::write(&file, text).unwrap();
        StoreFile::at(file)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}

/// Returns certificate parameters for both roles, with this common name and alternative names.
pub(crate) fn named(common: &str, names: &[&str]) -> CertificateParams {
    let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common);
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params
}

pub(crate) fn load(settings: Settings) -> Context {
    Context::load(settings).unwrap()
}

/// A deterministic pseudo-random number generator.
pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % limit as u64) as usize
    }
}

/// One end of a connection.
pub(crate) struct End {
    pub(crate) filter: Box<dyn Filter>,
    /// The plaintext received from the peer.
    pub(crate) heard: Vec<u8>,
    /// The error that ended this side of the connection.
    pub(crate) error: Option<String>,
    is_told: bool,
}

impl End {
    pub(crate) fn new(filter: Box<dyn Filter>) -> End {
        End {
            filter,
            heard: Vec::new(),
            error: None,
            is_told: false,
        }
    }

    /// Returns the pending TLS output, including the encrypted `plain`.
    pub(crate) fn say(&mut self, plain: &[u8]) -> Vec<u8> {
        let mut wire = Vec::new();
        if let Err(error) = self.filter.send(plain, &mut wire) {
            self.error.get_or_insert(error.to_string());
        }
        wire
    }

    /// Feeds `wire` to the filter in chunks of random size.
    pub(crate) fn hear(&mut self, mut wire: &[u8], dice: &mut Dice) {
        while !wire.is_empty() && self.error.is_none() {
            let most = if dice.below(2) == 0 { 10 } else { 70_000 };
            let (now, later) = wire.split_at(1 + dice.below(wire.len().min(most)));
            self.hear_whole(now);
            wire = later;
        }
    }

    pub(crate) fn hear_whole(&mut self, wire: &[u8]) {
        let heard = &mut self.heard;
        let taken = (self.filter).receive(wire, &mut |plain| heard.extend_from_slice(plain));
        if let Err(error) = taken {
            self.error.get_or_insert(error.to_string());
        }
    }
}

/// Exchanges data until both ends are idle. An end that fails sends its alert and disconnects.
pub(crate) fn shake(accepted: &mut End, dialed: &mut End, dice: &mut Dice) {
    loop {
        let mut is_quiet = true;
        for turn in 0..2 {
            let (from, to) = match turn {
                0 => (&mut *dialed, &mut *accepted),
                _ => (&mut *accepted, &mut *dialed),
            };
            if from.is_told {
                continue;
            }
            let gives_up = from.error.is_some();
            let wire = from.say(&[]);
            is_quiet &= wire.is_empty() && !gives_up;
            to.hear(&wire, dice);
            if gives_up && to.error.is_none() {
                to.hear_whole(&[]);
            }
            from.is_told = gives_up;
        }
        if is_quiet {
            return;
        }
    }
}

/// Runs a handshake and returns the server's and the client's error, if any.
pub(crate) fn refusals(
    server: Settings,
    client: Settings,
    host: &str,
) -> (Option<String>, Option<String>) {
    let mut accepted = End::new(load(server).accept());
    let mut dialed = End::new(load(client).connect(host));
    shake(&mut accepted, &mut dialed, &mut Dice(7));
    if accepted.error.is_none() && dialed.error.is_none() {
        assert!(!accepted.filter.is_handshaking() && !dialed.filter.is_handshaking());
    }
    (accepted.error, dialed.error)
}

pub(crate) fn store(path: &Path) -> Option<StoreFile> {
    Some(StoreFile::at(path))
}
