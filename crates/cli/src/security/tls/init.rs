//! `zooid tls init`: creates a CA, issues member and client certificates, and prints how to use them.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use jiff::Timestamp;
use serde_json::json;

use crate::terminal::outcome::OutputFormat;
use zooid_ops::pki::names::{client, member};
use zooid_ops::pki::{CLIENT_PORT, CertificateSubject, GeneratedFiles, InitOptions, KeyKind};

/// Create a CA and issue certificates for members and clients.
///
/// Later runs issue more certificates from the same CA. Existing files are never overwritten.
#[derive(Args)]
pub(super) struct InitArgs {
    /// Members, each as its host name followed by any other names and addresses: zk1.example,10.0.0.1
    #[arg(long, value_name = "NAME[,NAME...]", num_args = 1.., value_parser = member)]
    #[arg(required_unless_present = "client")]
    member: Vec<CertificateSubject>,
    /// Client names, which become their identities in ACLs.
    #[arg(long, value_name = "NAME", num_args = 1.., value_parser = client)]
    client: Vec<CertificateSubject>,
    /// Directory for the CA, the certificates and the keys.
    #[arg(long, value_name = "DIR", default_value = "tls")]
    dir: PathBuf,
    /// Also write a complete configuration file for each member: DIR/1.cfg, DIR/2.cfg and so on.
    ///
    /// Repeat a host to run several members on it, each with its own ports.
    #[arg(long, value_name = "DIR", requires = "member")]
    ensemble: Option<PathBuf>,
    /// Validity period of the certificates.
    #[arg(long, value_name = "DAYS", default_value_t = zooid_ops::pki::DEFAULT_VALIDITY_DAYS)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
    /// Generate RSA keys, for clients that do not support elliptic curves.
    #[arg(long)]
    rsa: bool,
    /// Reissue existing certificates from the CA in --dir. They keep their names, and the old files get a numeric suffix.
    #[arg(long)]
    renew: bool,
    /// With --renew, drop the names that --member omits.
    #[arg(long, requires = "renew")]
    replace_names: bool,
    #[command(flatten)]
    format: OutputFormat,
}

pub(super) fn run(args: &InitArgs) -> Result<ExitCode> {
    let mut members = args.member.clone();
    for member in members.iter_mut().filter(|_| args.renew) {
        let CertificateSubject::Member(names) = member else {
            continue;
        };
        match (
            zooid_ops::pki::omitted_names(&args.dir, names),
            args.replace_names,
        ) {
            (omitted, false) => names.extend(omitted?),
            (Ok(omitted), true) if !omitted.is_empty() => {
                crate::terminal::output::print_error(&format!(
                    "zooid: warning: the new certificate of {} drops {}",
                    names[0],
                    omitted.join(", ")
                ))
            }
            _ => {}
        }
    }
    let outcome = zooid_ops::pki::init(&InitOptions {
        dir: args.dir.clone(),
        members,
        clients: args.client.clone(),
        ensemble: args.ensemble.clone(),
        days: args.days,
        key_kind: if args.rsa { KeyKind::Rsa } else { KeyKind::Ec },
        renew: args.renew,
    })?;
    let (dir, changed) = (&outcome.dir, !outcome.issued.is_empty());
    let issued = Vec::from_iter(
        outcome
            .issued
            .iter()
            .map(|(_, file, _)| format!("{file}.pem")),
    );
    let text = match changed {
        true => describe(&outcome, args.renew)?,
        false => format!(
            "Nothing to do: {} has these certificates. --renew issues them again.\n",
            dir.display()
        ),
    };
    args.format.print(
        changed,
        json!({"dir": dir.to_string_lossy(), "issued": issued}),
        &text,
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Lists the new files, and the settings and commands that use them.
fn describe(outcome: &GeneratedFiles, is_renewal: bool) -> Result<String> {
    let GeneratedFiles { dir, issued, .. } = outcome;
    let path = |name: &str| dir.join(name).display().to_string();
    let ca = path("ca.pem");
    let serve = |config: &PathBuf| {
        format!(
            "zooid serve --config {}\n",
            quoted(&config.display().to_string())
        )
    };
    let start: Option<String> = outcome
        .configs
        .as_ref()
        .map(|configs| configs.iter().map(serve).collect());
    let mut text = format!(
        "Files in {}, readable only by this user:\n  \
         ca.pem, ca.p12: the CA certificate, which every member and client must trust\n  \
         ca.key: the CA's private key; do not copy it to the servers\n  \
         password: the password of the .p12 files, for programs that cannot read PEM\n",
        path("").trim_end_matches('/')
    );
    for (holder, file, new) in issued {
        let until = Timestamp::try_from(new.until)?.strftime("%Y-%m-%d");
        write!(text, "  {file}.pem, {file}.p12: ")?;
        match holder {
            CertificateSubject::Member(names) => {
                writeln!(text, "member {}, until {until}", names.join(", "))?
            }
            CertificateSubject::Client(name) => {
                let subject = zooid_tls::subject(&new.der[..].into())?;
                writeln!(text, "client {name}, until {until}; in ACLs x509:{subject}")?;
            }
        }
    }
    if let Some(start) = &start {
        write!(text, "\nto start the members:\n{start}")?;
    }
    if is_renewal {
        return Ok(
            text + "\nCopy each new file over the one in use. Servers load it within seconds, without a restart.\n"
        );
    }
    let server = match outcome.member_host.clone() {
        Some(host) if host.contains(':') => format!("[{host}]:{CLIENT_PORT}"),
        host => format!("{}:{CLIENT_PORT}", host.as_deref().unwrap_or("HOST")),
    };
    for (holder, file, _) in issued {
        let own = path(&format!("{file}.pem"));
        match holder {
            CertificateSubject::Member(_) if start.is_some() => {}
            CertificateSubject::Member(names) => {
                let settings = zooid_ops::pki::settings(CLIENT_PORT, &own, &ca);
                write!(text, "\nzoo.cfg of {}:\n{settings}", names[0])?;
            }
            CertificateSubject::Client(name) => write!(
                text,
                "\nclient {name}:\n\
                 zooid cli --tls-ca {} --cert {} -server {server}\n\
                 KazooClient(\"{server}\", use_ssl=True, ca=\"{ca}\", certfile=\"{own}\", \
                 keyfile=\"{own}\")\n\
                 export CLIENT_JVMFLAGS=\"-Dzookeeper.client.secure=true \
                 -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty \
                 -Dzookeeper.ssl.keyStore.location={own} -Dzookeeper.ssl.trustStore.location={ca}\"\n",
                quoted(&ca),
                quoted(&own),
            )?,
        }
    }
    let has_members = issued
        .iter()
        .any(|(holder, ..)| matches!(holder, CertificateSubject::Member(_)));
    if has_members && start.is_none() {
        text += "\nTo enable TLS on a running ensemble, do three rolling restarts, one member at a \
                 time:\n\
                 1. with portUnification=true instead of sslQuorum=true\n\
                 2. with both\n\
                 3. without portUnification=true\n";
    }
    Ok(text)
}

/// Quotes a path for the shell, if necessary.
fn quoted(path: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/.-_@".contains(letter);
    match path.chars().all(is_plain) {
        true => path.to_owned(),
        false => format!("'{}'", path.replace('\'', "'\\''")),
    }
}
