//! `zooid backup`: arguments and output for taking, listing and verifying backups.

mod report;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;
use zooid_backup::{Archive, BackupError, Catalog, EncryptionKeys, Retention};
use zooid_ops::addresses::locate::{first_serving, has_live_token, local_member};
use zooid_ops::backup::{self, Server, Source};
use zooid_ops::{ListingWithKeys, gaps_between, verify_in_slices};
use zooid_options::{Connection, SessionArgs};
use zooid_store::DataDirs;

use crate::shared::executor;
use crate::shared::memory_args::MemoryArgs;
use crate::shared::target::{
    Reach, Target, read_config, report_unselected, without_current_context,
};
use crate::terminal::outcome::OutputFormat;
use crate::terminal::progress::during;
use crate::terminal::{output, text};

const DAY_MS: i64 = 86_400_000;

/// Take, list and verify backups.
///
/// Reads a data directory, also while its server runs, or downloads a snapshot from a server's HTTP port. Both work
/// with Apache ZooKeeper too. Further backups to the same location are incremental.
#[derive(Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  zooid backup --backup /mnt/backup -c zoo.cfg
  zooid backup --backup /mnt/backup --context prod
  zooid backup --backup s3://bucket/zk --key-file key.pub --data-dir /var/lib/zookeeper
  zooid backup --backup /mnt/backup zk1 --auth-file super.auth
  zooid backup list --backup s3://bucket/zk
  zooid backup verify --backup s3://bucket/zk --key-file key.txt

S3 reads AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL."
)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    create: CreateArgs,
}

#[derive(Subcommand)]
enum Command {
    /// Show a backup's restorable ranges, gaps and size.
    #[command(visible_alias = "ls")]
    List(ArchiveArgs),
    /// Replay a whole backup and check it against the digests in the log.
    ///
    /// Exit codes: 0, intact; 1, an object is damaged or missing; 2, the backup could not be read.
    Verify {
        #[command(flatten)]
        archive: ArchiveArgs,
        #[command(flatten)]
        memory: MemoryArgs,
    },
    /// Generate an encryption key, as `age-keygen` does.
    Keygen {
        /// New file for the secret key. Servers need only the public key, which is printed.
        file: PathBuf,
        #[command(flatten)]
        format: OutputFormat,
    },
}

#[derive(Args)]
struct ArchiveArgs {
    /// Backup location: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    #[arg(long, value_name = "PLACE", required = true)]
    backup: Option<String>,
    /// An age key file. Its public keys encrypt, and its secret keys decrypt.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
struct CreateArgs {
    #[command(flatten)]
    archive: ArchiveArgs,
    /// Server to download a snapshot from, which requires all permissions on / (--auth; by default the client's IP address).
    /// Of several, the first that serves. With --data-dir, the member that reports which transactions are committed.
    #[arg(value_name = "HOST[:PORT]")]
    host: Option<String>,
    /// Alternative to the positional server address.
    #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "host")]
    server: Option<String>,
    /// zoo.cfg of a member on this host, for its directories. It may be running.
    #[arg(short, long, value_name = "FILE", conflicts_with = "data_dir")]
    config: Option<PathBuf>,
    /// Data directory (dataDir). Its server may be running.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Transaction log directory (dataLogDir), if it differs.
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    log_dir: Option<PathBuf>,
    /// HTTP port of the server (admin.serverPort) [default: what the server reports, or 8080].
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,
    /// Delete what is not needed to restore any point in the last DAYS days.
    #[arg(long, value_name = "DAYS")]
    retain_days: Option<u32>,
    /// Keep at least COUNT snapshots, and delete what precedes them.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    retain_snapshots: Option<u32>,
    #[command(flatten)]
    memory: MemoryArgs,
    #[command(flatten)]
    connection: SessionArgs,
}

/// The JSON output: a result and the location that it describes.
#[derive(Serialize)]
struct BackupResultJson<'a, T> {
    backup: &'a str,
    #[serde(flatten)]
    result: &'a T,
}

impl ArchiveArgs {
    /// The option is absent only from the top-level arguments of a subcommand, which are not used.
    fn location(&self) -> &str {
        self.backup.as_deref().unwrap_or_default()
    }

    fn open(&self) -> anyhow::Result<Archive> {
        let archive = Archive::open(
            self.location(),
            EncryptionKeys::read(self.key_file.as_deref())?,
        )?;
        if let Some(warning) = archive.warning() {
            output::print_error(&format!("zooid backup: warning: {warning}"));
        }
        Ok(archive)
    }

    fn open_existing(
        &self,
        list: fn(&Archive) -> Result<Catalog, BackupError>,
    ) -> anyhow::Result<(Archive, Catalog)> {
        let archive = self.open()?;
        let catalog = during("listing", || list(&archive))?;
        if catalog.timelines.is_empty() && catalog.foreign.is_empty() {
            bail!("{} holds no backup", self.location());
        }
        Ok((archive, catalog))
    }

    fn print<T: Serialize>(
        &self,
        result: &T,
        format: fn(&str, &T) -> String,
    ) -> std::io::Result<()> {
        let backup = self.location();
        match self.json {
            true => output::print_json(&BackupResultJson { backup, result }),
            false => output::print(&format(&text::shown(backup), result)),
        }
    }
}

pub(crate) fn run(args: BackupArgs) -> anyhow::Result<ExitCode> {
    let result = match args.command {
        None => return create(&args.create),
        Some(Command::Keygen { file, format }) => {
            let key = backup::generate_key(&file)?;
            format.print(true, json!({"public_key": key}), &format!("{key}\n"))?;
            return Ok(ExitCode::SUCCESS);
        }
        Some(Command::List(args)) => list(&args),
        Some(Command::Verify { archive, memory }) => {
            let _watchdog = memory.watch(2);
            verify(&archive)
        }
    };
    Ok(result.unwrap_or_else(|error| {
        output::print_error(&format!("zooid backup: {error:#}"));
        ExitCode::from(2)
    }))
}

fn create(args: &CreateArgs) -> anyhow::Result<ExitCode> {
    let _watchdog = args.memory.watch(1);
    let address = args.host.as_deref().or(args.server.as_deref());
    let target = Target {
        config: args.config.as_deref(),
        servers: address,
        session: &args.connection,
    };
    let dirs = target
        .config
        .map(zooid_ops::storage::data_dir::from_config_file)
        .transpose()?;
    let data_dir = dirs
        .as_ref()
        .map(DataDirs::data_dir)
        .or(args.data_dir.as_deref());
    let log_dir = dirs
        .as_ref()
        .map(DataDirs::data_log_dir)
        .or(args.log_dir.as_deref());
    if data_dir.is_none() && !target.is_selected() {
        return Ok(report_unselected());
    }
    // A server from the environment or a context need not be the data directory's own.
    let is_online = address.is_some() || data_dir.is_none();
    let mut connection = is_online
        .then(|| target.resolve(Reach::AllMembers))
        .transpose()?;
    if !is_online && let Some(config) = target.config.and_then(read_config).filter(has_live_token) {
        let mut own = without_current_context(&args.connection)?;
        (own.servers, own.security) = local_member(config, own.security.tls)?;
        // Without a quorum, the member cannot tell what is committed, but its files can still be saved.
        let serving = executor::block_on(first_serving(&own.servers, own.security.tls.as_ref()))?;
        connection = serving.is_ok().then_some(own);
    }
    let mut own = None;
    if data_dir.is_none()
        && let Some(connection) = &mut connection
        && (connection.servers.contains(',') || zooid_client::internal::is_srv(&connection.servers))
    {
        let member = executor::block_on(first_serving(
            &connection.servers,
            connection.security.tls.as_ref(),
        ))??;
        own = member.own;
        connection.servers = member.sample.address;
    } else if let (
        None,
        None,
        Some(Connection {
            servers, security, ..
        }),
    ) = (data_dir, args.admin_port, &connection)
    {
        // A download needs no client port, so its failure is no error here.
        let member = executor::block_on(first_serving(servers, security.tls.as_ref()))?;
        own = member.ok().and_then(|it| it.own);
    }
    let own = own.as_ref().filter(|_| args.admin_port.is_none());
    let admin_port = args
        .admin_port
        .or(own.and_then(|it| it.http_port.or(it.https_port)));
    let server = connection.as_ref().map(|connection| Server {
        address: &connection.servers,
        tls: connection.security.tls.as_ref(),
    });
    let auth = connection
        .as_ref()
        .map(|connection| match connection.security.administrator() {
            Some(secret) => vec![("Bearer".to_owned(), secret.reveal().into_bytes())],
            None => connection.auth.clone(),
        });
    let source = match (data_dir, server, auth.as_deref().unwrap_or_default()) {
        (Some(data_dir), ..) => Source::Directory {
            data_dir,
            log_dir,
            server,
        },
        (None, Some(server), auth @ ([] | [_])) => Source::Download {
            server,
            admin_port: admin_port.unwrap_or(zooid_proto::defaults::HTTP_PORT),
            instance: own.map(|it| &*it.instance).filter(|it| !it.is_empty()),
            auth: auth.first(),
        },
        _ => bail!("a snapshot request takes one credential, with all permissions on /"),
    };
    let retention = Retention {
        age_ms: args.retain_days.map(|days| i64::from(days) * DAY_MS),
        snapshots: args.retain_snapshots.map(|count| count as usize),
    };
    if args.archive.key_file.is_none() && zooid_ops::backup::may_have_hashes(&source) {
        crate::terminal::output::print_error(
            "warning: the backup has the password hashes of any users in the policy: encrypt it with --key-file",
        );
    }
    let archive = args.archive.open()?;
    let run = || executor::block_on(backup::create(&archive, source, retention));
    let created = during("backing up", run)??;
    let (backup, format) = (
        args.archive.location(),
        OutputFormat {
            json: args.archive.json,
        },
    );
    let details = json!(BackupResultJson {
        backup,
        result: &created
    });
    format.print(
        !created.stored.is_empty(),
        details,
        &report::created(&text::shown(backup), &created),
    )?;
    match created.error {
        Some(error) => bail!("the backup is incomplete: {error}"),
        None => Ok(ExitCode::SUCCESS),
    }
}

fn list(args: &ArchiveArgs) -> anyhow::Result<ExitCode> {
    let (archive, catalog) = args.open_existing(Archive::catalog_now)?;
    let between = gaps_between(&archive, &catalog)?;
    let listing = ListingWithKeys::read(&archive, &catalog, between);
    args.print(&executor::block_on(listing)??, report::listing)?;
    Ok(ExitCode::SUCCESS)
}

fn verify(args: &ArchiveArgs) -> anyhow::Result<ExitCode> {
    let (archive, outline) = args.open_existing(zooid_backup::Archive::outline)?;
    let verification = during("verifying", || verify_in_slices(&archive, &outline))?;
    args.print(&verification, report::verification)?;
    Ok(ExitCode::from(u8::from(!verification.is_intact)))
}
