//! `zooid tls check`: diagnoses TLS failures and reports certificate expiry.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use zooid_proto::Secret;
use zooid_tls::{ClientAuth, Context, Settings, StoreFile, read_password};

use crate::shared::server_config::Properties;
use zooid_ops::pki::Report;
use zooid_ops::pki::check::{address, file, is_configuration, server};
use zooid_options::context::ContextFile;
use zooid_options::{TlsFileArgs, context_file_path};

/// Diagnose TLS failures and report when certificates expire.
///
/// The exit code is 0 if all checks pass, and 1 otherwise.
#[derive(Args)]
pub(super) struct CheckArgs {
    /// Servers (HOST:PORT) or files to check: a zoo.cfg, a key store or a trust store.
    ///
    /// If a zoo.cfg enables quorum TLS, the check also connects to the other members.
    #[arg(required_unless_present_any = ["config", "context"], value_name = "TARGET")]
    targets: Vec<String>,
    /// A zoo.cfg to check, as a further target.
    #[arg(short, long, value_name = "FILE")]
    config: Option<String>,
    #[command(flatten)]
    stores: TlsFileArgs,
    /// Use the certificates of a context, and by default check its servers [env: ZOOID_CONTEXT].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Read the password of the stores from the first line of this file.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Host name to verify the certificate against, if not HOST.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Fail if a certificate expires within this many days.
    #[arg(long, value_name = "DAYS", default_value_t = 0)]
    days: u32,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    properties: Properties,
}

pub(super) fn run(args: &CheckArgs) -> Result<ExitCode> {
    let password = args
        .password_file
        .as_deref()
        .map(read_password)
        .transpose()?;
    let stores = args.stores.resolve(args.context.as_deref())?;
    let mut report = Report::new(args.days);
    let mut context = None;
    let mut targets = Vec::from_iter(args.targets.iter().chain(&args.config).cloned());
    if let Some(name) = args.context.as_deref().filter(|_| targets.is_empty()) {
        let file = ContextFile::load_or_default(&context_file_path()?)?;
        targets = zooid_client::servers(&file.get(name)?.server)?;
    }
    for target in &targets {
        let path = Path::new(target);
        if path.exists() {
            if is_configuration(path) {
                let (sources, _) = args.properties.sources(Some(path.to_owned()));
                zooid_ops::pki::check_config(path, sources, &mut report);
            } else {
                file(path, password.clone(), &mut report);
            }
        } else if let Some((host, port)) = address(target) {
            let context = match &context {
                Some(context) => context,
                None => context.insert(Context::load(settings(&stores, password.as_ref()))?),
            };
            let name = args.name.as_deref().unwrap_or(host);
            let context = (context, stores.trust().is_none());
            server(context, target, (host, port), name, &mut report);
        } else {
            report.fail(target, "no such file; to check a server, use HOST:PORT");
        }
    }
    match args.json {
        true => crate::terminal::output::print_json(&report)?,
        false => crate::terminal::output::print(report.text())?,
    }
    Ok(ExitCode::from(u8::from(report.has_failed())))
}

/// Returns the client's TLS settings.
fn settings(stores: &TlsFileArgs, password: Option<&Secret>) -> Settings {
    let opened = |store: StoreFile| StoreFile {
        password: password.cloned(),
        ..store
    };
    Settings {
        keys: stores.keys().map(opened),
        trust: stores.trust().map(opened),
        client_auth: ClientAuth::None,
        ..Settings::default()
    }
}
