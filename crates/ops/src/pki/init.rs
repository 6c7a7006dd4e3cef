//! Creates a CA and issues certificates into a directory.

use crate::pki::ca::{CertificateAuthority, CertificateSubject, IssuedCertificate, KeyKind};
use crate::pki::directory::PrivateDirectory;
use crate::pki::ensemble::{Ensemble, MemberKeyFile};
use anyhow::{Context, Result, bail};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use zooid_proto::Secret;
use zooid_tls::CertificateSummary;

/// The CA certificate, its key, and a trust store for Java.
const CA_FILES: [&str; 3] = ["ca.pem", "ca.key", "ca.p12"];

/// The file with the password of the PKCS#12 files.
const PASSWORD: &str = "password";

/// The usual validity of member and client certificates.
pub const DEFAULT_VALIDITY_DAYS: u32 = 730;

/// What to issue.
#[derive(Debug, Clone)]
pub struct InitOptions {
    /// The directory of the CA and the certificates.
    pub dir: PathBuf,
    /// The members. A repeated host gets one certificate.
    pub members: Vec<CertificateSubject>,
    /// The clients.
    pub clients: Vec<CertificateSubject>,
    /// Where to write the configuration files of a new ensemble of these members.
    pub ensemble: Option<PathBuf>,
    /// The validity in days.
    pub days: u32,
    /// The type of all new keys.
    pub key_kind: KeyKind,
    /// Whether to replace existing certificates. The old files get a numeric suffix.
    pub renew: bool,
}

/// The files that [`init`] wrote.
pub struct GeneratedFiles {
    /// The absolute path of the directory.
    pub dir: PathBuf,
    /// Each new certificate, with the stem of its file names.
    pub issued: Vec<(CertificateSubject, String, IssuedCertificate)>,
    /// The configuration files of the new ensemble, if requested.
    pub configs: Option<Vec<PathBuf>>,
    /// The host of a member that has a certificate here, from this call or an earlier one.
    pub member_host: Option<String>,
}

/// Issues the missing certificates, and creates the CA first if the directory has none. No file is ever overwritten.
///
/// # Errors
/// A different certificate exists and `renew` is not set, `renew` finds nothing to renew, the CA is incomplete or expired, or a
/// file cannot be written.
pub fn init(request: &InitOptions) -> Result<GeneratedFiles> {
    if request.renew {
        check_renewal(request)?;
    }
    let directory = PrivateDirectory::open(&request.dir)?;
    let mut holders: Vec<&CertificateSubject> = Vec::new();
    for holder in request.members.iter().chain(&request.clients) {
        if !holders.contains(&holder) {
            holders.push(holder);
        }
    }
    let is_repeatable = !request.renew && request.ensemble.is_none();
    holders.retain(|holder| !(is_repeatable && is_issued(&directory, holder, request)));
    let files: Vec<String> = holders.iter().map(|holder| file_name(holder)).collect();
    check_conflicts(&directory, &files, request.renew)?;
    let member = |holder| MemberKeyFile {
        host: CertificateSubject::name(holder),
        keys: path_of(&directory, &format!("{}.pem", file_name(holder))),
    };
    let members = request.members.iter().map(member).collect();
    let ensemble = request.ensemble.as_ref();
    let ensemble = ensemble.map(|path| Ensemble::new(path, members));
    let ensemble = ensemble.transpose()?;

    let kind = request.key_kind;
    let now = SystemTime::now();
    let password = password(&directory)?;
    let authority = load_or_create_ca(&directory, kind, now, &password)?;
    let mut issued = Vec::new();
    for (holder, file) in holders.into_iter().zip(files) {
        let new = authority.issue(holder, kind, request.days, now, &password)?;
        for (name, bytes) in [
            (format!("{file}.pem"), new.pem.as_bytes()),
            (format!("{file}.p12"), &new.pkcs12),
        ] {
            match directory.has(&name) {
                true => directory.replace(&name, bytes)?,
                false => directory.add(&name, bytes)?,
            }
        }
        issued.push((holder.clone(), file, new));
    }
    let configs = ensemble.map(|ensemble| ensemble.write(&path_of(&directory, CA_FILES[0])));
    Ok(GeneratedFiles {
        dir: directory.path(""),
        issued,
        configs: configs.transpose()?,
        member_host: known_member(&directory),
    })
}

/// Whether the directory has both files of a valid certificate with exactly the holder's names, and the requested key and lifetime.
fn is_issued(
    directory: &PrivateDirectory,
    holder: &CertificateSubject,
    request: &InitOptions,
) -> bool {
    let file = file_name(holder);
    let read = |name: &str| directory.read(name).ok().flatten().unwrap_or_default();
    let pem = read(&format!("{file}.pem"));
    let (Some(about), Ok(key)) = (summary_of(pem.as_bytes()), rcgen::KeyPair::from_pem(&pem))
    else {
        return false;
    };
    let days = about
        .until
        .duration_since(about.from)
        .unwrap_or_default()
        .as_secs()
        / 86_400;
    let ends_with_ca =
        summary_of(read("ca.pem").as_bytes()).is_some_and(|ca| ca.until == about.until);
    let is_as_requested = (key.algorithm() == &rcgen::PKCS_RSA_SHA256)
        == (request.key_kind == KeyKind::Rsa)
        && (days == u64::from(request.days) || ends_with_ca && days < u64::from(request.days));
    let lowercase =
        |names: &[String]| BTreeSet::from_iter(names.iter().map(|it| it.to_ascii_lowercase()));
    let has_names = match holder {
        CertificateSubject::Member(names) => lowercase(names) == lowercase(&about.names),
        CertificateSubject::Client(name) => {
            about.names.is_empty() && about.subject == format!("CN={name}")
        }
    };
    has_names
        && is_as_requested
        && about.until > SystemTime::now()
        && directory.has(&format!("{file}.p12"))
}

/// Rejects a renewal in the wrong directory, whose certificates would come from a CA that no member trusts.
fn check_renewal(request: &InitOptions) -> Result<()> {
    let dir = std::path::absolute(&request.dir)?;
    // An unreadable directory is reported when it is opened.
    let has = |name: &str| dir.join(name).try_exists().unwrap_or(true);
    let [certificate, key, _] = CA_FILES;
    if !has(certificate) && !has(key) {
        bail!(
            "nothing to renew: {} has no CA; name the directory that has {key} with --dir",
            dir.display()
        );
    }
    let mut files = request
        .members
        .iter()
        .chain(&request.clients)
        .map(file_name);
    if !files.any(|file| has(&format!("{file}.pem")) || has(&format!("{file}.p12"))) {
        bail!(
            "nothing to renew: {} has no certificate for these names; check them and --dir, or omit --renew to issue \
             new certificates from this CA",
            dir.display()
        );
    }
    Ok(())
}

/// Rejects conflicts before anything is written.
fn check_conflicts(directory: &PrivateDirectory, files: &[String], renew: bool) -> Result<()> {
    for (at, file) in files.iter().enumerate() {
        if file == "ca" || files[..at].contains(file) {
            bail!("two certificates would be written to {file}.pem: use another name");
        }
        let there = [format!("{file}.pem"), format!("{file}.p12")];
        if let Some(name) = there
            .iter()
            .find(|name| directory.has(name))
            .filter(|_| !renew)
        {
            bail!(
                "{} already exists; --renew replaces it and keeps the old one as {name}.1",
                directory.path(name).display()
            );
        }
    }
    Ok(())
}

fn path_of(directory: &PrivateDirectory, name: &str) -> String {
    directory.path(name).display().to_string()
}

/// The file name stem, without characters that are special to shells and file systems.
fn file_name(holder: &CertificateSubject) -> String {
    let name = holder.name().chars();
    let safe = name.map(|letter| match letter {
        letter if letter.is_alphanumeric() || ".-_@".contains(letter) => letter,
        _ => '_',
    });
    safe.collect()
}

fn password(directory: &PrivateDirectory) -> Result<Secret> {
    if let Some(password) = directory.read(PASSWORD)? {
        return Ok(Secret::new(password.trim_end()));
    }
    let password = format!("{:032x}", p12_keystore::rand::random::<u128>());
    directory.add(PASSWORD, password.as_bytes())?;
    Ok(Secret::new(password))
}

/// Loads the directory's CA, or creates one.
fn load_or_create_ca(
    directory: &PrivateDirectory,
    kind: KeyKind,
    now: SystemTime,
    password: &Secret,
) -> Result<CertificateAuthority> {
    let [certificate, key, pkcs12] = CA_FILES;
    let path = |name| directory.path(name).display().to_string();
    match (directory.read(certificate)?, directory.read(key)?) {
        (Some(text), Some(secret)) => {
            CertificateAuthority::read(text.as_bytes(), &secret).with_context(|| path(certificate))
        }
        (None, None) => {
            let (authority, text, secret) = CertificateAuthority::new(kind, now)?;
            directory.add(key, secret.as_bytes())?;
            directory.add(pkcs12, &authority.pkcs12(password)?)?;
            directory.add(certificate, text.as_bytes())?;
            Ok(authority)
        }
        (Some(_), None) => bail!(
            "{} is missing: the CA cannot issue without its key; restore it, or use another \
             directory (--dir)",
            path(key)
        ),
        (None, Some(_)) => bail!(
            "{} is missing, but its key exists: restore it, or use another directory (--dir)",
            path(certificate)
        ),
    }
}

/// A member for which this directory has a certificate, from this call or an earlier one.
fn known_member(directory: &PrivateDirectory) -> Option<String> {
    let names = directory.names().into_iter();
    let mut others = names.filter(|name| name.ends_with(".pem") && name != CA_FILES[0]);
    others.find_map(|name| {
        let text = directory.read(&name).ok()??;
        let names = names_in(text.as_bytes())?;
        names.into_iter().find(|name| !name.contains('*'))
    })
}

/// Returns the names that a member's certificate in `dir` has besides `names`.
///
/// # Errors
/// The certificate exists, but cannot be read.
pub fn omitted_names(dir: &Path, names: &[String]) -> Result<Vec<String>> {
    let path = dir.join(file_name(&CertificateSubject::Member(names.to_vec())) + ".pem");
    let context = || {
        format!(
            "cannot read the names in {}: --replace-names ignores them",
            path.display()
        )
    };
    let mut old = match std::fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        pem => names_in(&pem.with_context(context)?).with_context(context)?,
    };
    old.retain(|old| !names.iter().any(|name| name.eq_ignore_ascii_case(old)));
    Ok(old)
}

fn names_in(pem: &[u8]) -> Option<Vec<String>> {
    Some(summary_of(pem)?.names)
}

fn summary_of(pem: &[u8]) -> Option<CertificateSummary> {
    let chain = zooid_tls::stores::trusted(pem, &Secret::default()).ok()?;
    CertificateSummary::of(chain.first()?)
}
