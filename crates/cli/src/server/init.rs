//! `zooid init`: writes the files of a new ensemble, and adds its administrator's context.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Args;
use serde_json::json;
use zooid_ops::init::NewEnsemble;
use zooid_ops::shell::quote;
use zooid_options::context::{Context, ContextFile};

use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::print_error;

/// The directories of the Debian package.
const CONFIG_DIR: &str = "/etc/zooid";
const DATA_DIR: &str = "/var/lib/zooid";

/// Write the configuration of a new ensemble.
///
/// Creates a directory for each host, ready to copy and start, and an administrator with a context. It contacts no host
/// and overwrites no file. `zooid initialize` is a different command: like zkServer-initialize.sh, it only creates the
/// data directories of one server that already has a configuration.
#[derive(Args)]
#[command(after_help = "Examples:\n  zooid init zk1 zk2 zk3 --name prod --tls")]
pub(crate) struct InitArgs {
    /// Hosts of the members. With --tls, further names for a host's certificate may follow: zk1.example,10.0.0.1
    #[arg(required = true, value_name = "HOST")]
    hosts: Vec<String>,
    /// Name of the new context.
    #[arg(long, default_value = "ensemble")]
    name: String,
    /// Directory to create [default: the name].
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Create a CA, and require TLS with certificates from clients and members.
    #[arg(long)]
    tls: bool,
    /// Make the members authenticate each other with a generated password.
    #[arg(long)]
    quorum_sasl: bool,
    /// Listen for members on all addresses, for hosts that do not have the address of their name.
    ///
    /// A clone of a member's machine can then join the ensemble.
    #[arg(long)]
    behind_nat: bool,
    /// Configuration directory on each host.
    #[arg(long, value_name = "DIR", default_value = CONFIG_DIR)]
    config_dir: PathBuf,
    /// Data directory on each host.
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    data_dir: PathBuf,
    #[command(flatten)]
    format: OutputFormat,
}

pub(crate) fn run(args: &InitArgs) -> Result<ExitCode> {
    ensure!(
        args.tls || !args.hosts.iter().any(|host| host.contains(',')),
        "separate hosts with spaces: a comma adds a name to one host's certificate, and needs --tls"
    );
    let mut ensemble = NewEnsemble::new(&args.hosts, &args.config_dir, &args.data_dir)?;
    (ensemble.tls, ensemble.quorum_sasl) = (args.tls, args.quorum_sasl);
    ensemble.is_behind_nat = args.behind_nat;
    let name = &args.name;
    let dir = args.dir.as_deref().unwrap_or(Path::new(name));
    ensemble.create(dir, |files| {
        let context = Context::new(name, ensemble.servers()).with_http_server(ensemble.http_servers()).with_admin_file(files.secret);
        let context = match files.tls {
            Some((ca, certificate)) => context.with_tls_ca(ca).with_certificate(certificate, None),
            None => context,
        };
        ContextFile::update(&zooid_options::context_file_path()?, |contexts| {
            ensure!(
                contexts.get(name).is_err(),
                "context {name:?} already exists: choose another --name, or run `zooid context remove {name}`"
            );
            contexts.add(context, false)
        })
    })?;
    let details =
        json!({"context": name, "dir": dir.to_string_lossy(), "server": ensemble.servers()});
    args.format
        .print(true, details, &describe(args, &ensemble, dir))?;
    match args.hosts.len() {
        1 if args.hosts[0].contains(',') => print_error(
            "zooid: warning: this is one member with several names, and it tolerates no failure; separate hosts with spaces",
        ),
        1 => print_error(
            "zooid: warning: one member tolerates no failure; `zooid member add` adds more",
        ),
        count if count % 2 == 0 => print_error(&format!(
            "zooid: warning: {count} members tolerate no more failures than {}; prefer an odd number",
            count - 1
        )),
        _ => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// Lists the new files, and the commands that install them.
fn describe(args: &InitArgs, ensemble: &NewEnsemble, dir: &Path) -> String {
    let mut text = format!("Created {}, readable only by this user:\n", dir.display());
    for (id, host) in (1..).zip(ensemble.hosts()) {
        text += &format!("  {host}/: the files of server.{id}\n");
    }
    text += "  admin.token: the administrator's secret; keep it here\n";
    if args.tls {
        text += "  tls/: the CA and all certificates; keep it here\n";
    }
    let (conf, data) = (args.config_dir.display(), args.data_dir.display());
    text += "\nCopy each host's directory to that host. In the copy, run";
    text += &if args.config_dir == Path::new(CONFIG_DIR) && args.data_dir == Path::new(DATA_DIR) {
        format!(
            " as root (Debian package):\n  \
             install -g zooid -m 640 conf/* {conf}\n  \
             install -o zooid -g zooid -m 640 data/* {data}\n  \
             systemctl enable zooid && systemctl restart zooid\n"
        )
    } else {
        format!(
            " as the server's user:\n  \
             mkdir -p {conf} && cp conf/* {conf}\n  \
             mkdir -p -m 750 {data} && cp data/* {data}\n  \
             zooid serve --config {}\n",
            args.config_dir.join("zoo.cfg").display()
        )
    };
    text + &format!(
        "\nThen, on this machine:\n  zooid context use {}\n  zooid status\n\nClients connect to {}\n",
        quote(&args.name),
        ensemble.servers()
    )
}
