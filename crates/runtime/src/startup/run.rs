//! Runs a server's lifecycle: bind the ports, [`open`] the data, [`build`] the components and
//! serve.

use crate::Server;
use crate::admin;
use crate::backup;
use crate::clients::spawn_accept;
use crate::ensemble::listeners::{self, BoundPorts};
use crate::net::filtered_socket::Filters;
use crate::net::listen::BoundPort;
use crate::platform::clock::Clock;
use crate::platform::systemd;
use crate::resources::descriptors;
use crate::security::admin_token;
use crate::security::audit::AuditLog;
use crate::security::certificates::leave_no_core_dumps;
use crate::session_history;
use crate::settings::preflight::preflight;
use crate::settings::reload::refresh_blocking;
use crate::settings::storage_options::directories;
use crate::startup::build::{AssembledServer, ReservedPorts, build};
use crate::startup::claim;
use crate::startup::initial_acls;
use crate::startup::joining;
use crate::startup::open::{StartupContext, open};
use crate::state::error::StartError;
use crate::storage::purge;
use crate::storage::space;
use crate::tasks::inbox::CoreMessage;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use zooid_config::Config;
use zooid_store::{DataDirs, OsFileSystem};

/// How long shutdown waits for connections to pick up their last replies.
const REPLY_DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// Serves until `stop` completes or the log cannot be written. On return, all acknowledged writes
/// are on disk, and sessions resume on the next start.
///
/// `application` starts before the first client is accepted. Its result is dropped at shutdown.
pub async fn serve<A: Future>(
    config: Config,
    filters: Filters,
    stop: impl Future<Output = ()>,
    application: impl FnOnce(Arc<Server>) -> A,
) -> Result<(), StartError> {
    let clock = Clock::start();
    descriptors::raise();
    descriptors::handle_sigxfsz()?;
    let dirs = directories(&config);
    let mode = match &config.ensemble {
        None => "standalone",
        Some(_) => "ensemble",
    };
    tracing::info!(
        %mode,
        version = crate::VERSION,
        compatible = crate::COMPATIBLE_VERSION,
        data_dir = %dirs.data_dir().display(),
        data_log_dir = %dirs.data_log_dir().display(),
        member = config.ensemble.as_ref().map(|member| member.sid),
        "starting Zooid"
    );
    let audit = AuditLog::open(&config)?;
    let ended = serve_audited(
        config,
        filters,
        stop,
        application,
        dirs,
        clock,
        audit.clone(),
    )
    .await;
    if let Some(audit) = audit {
        audit.end(ended.is_err());
    }
    ended
}

async fn serve_audited<A: Future>(
    config: Config,
    filters: Filters,
    stop: impl Future<Output = ()>,
    application: impl FnOnce(Arc<Server>) -> A,
    dirs: DataDirs,
    clock: Clock,
    audit: Option<Arc<AuditLog>>,
) -> Result<(), StartError> {
    let compact_command = purge::compact_command(&config);
    let security = preflight(&config, &OsFileSystem);
    let security = security.map_err(|error| explain(error, &dirs, &compact_command))?;
    let setup = StartupContext {
        config,
        security,
        dirs: dirs.clone(),
        files: Arc::new(OsFileSystem),
        clock,
        filters,
    };
    let ended = async {
        tokio::pin!(stop);
        let ready = async {
            // Bind first: a server that is already running holds the ports, and its data must stay
            // untouched.
            let mut ports = take_ports(&setup).await?;
            let opened = tokio::select! {
                opened = open(&setup) => opened?,
                never = ports.clients.announce_start() => match never {},
                never = ports.secure.announce_start() => match never {},
            };
            Ok::<_, StartError>((opened, ports))
        };
        let (opened, ports) = tokio::select! {
            () = &mut stop => {
                tracing::info!("shut down before startup completed");
                return Ok(());
            }
            ready = ready => ready?,
        };
        if let Some(audit) = audit.clone() {
            let _ = opened.shared.auditor.set(audit);
        }
        let (built, pause) = build(setup, opened, ports)?;
        if let Some(audit) = audit {
            audit.started();
        }
        let application = |server: Arc<Server>| {
            let starting = application(server.clone());
            // A member's first vote must report its access rules, or it could help to start one that has missed them.
            let _ = refresh_blocking(&server);
            drop(pause);
            starting
        };
        run(built, stop, application).await
    };
    ended
        .await
        .map_err(|error| explain(error, &dirs, &compact_command))
}

/// Adds the cause to an error that comes from a full disk.
fn explain(error: StartError, dirs: &DataDirs, compact_command: &str) -> StartError {
    let mut error = space::explained(error, dirs);
    if let StartError::DiskFull { why, .. } = &mut error {
        *why += &format!(
            ". To keep only the current data, run `{compact_command}`, where DIR is on another disk with room for \
             one snapshot"
        );
        // The next start may need this space in order to purge.
        space::release_reserve(dirs);
    }
    error
}

/// Binds all ports. Checks first that no other server uses the data, because retrying the member
/// ports would then be pointless.
async fn take_ports(setup: &StartupContext) -> Result<ReservedPorts, StartError> {
    let config = &setup.config;
    let clients = match config.client_port {
        Some(port) => {
            bind(
                setup,
                port,
                config.client_port_address.as_deref(),
                CLIENT_PORT,
            )
            .await?
        }
        None => BoundPort::empty(),
    };
    let tls = config.clients_tls.as_ref();
    let secure = match tls.and_then(|tls| Some((tls.port?, tls.address.as_deref()))) {
        Some((port, host)) => bind(setup, port, host, "secureClientPort").await?,
        None => BoundPort::empty(),
    };
    let members = match (&config.ensemble, &config.membership) {
        (Some(own), Some(members)) => {
            claim::check(&setup.dirs, &*setup.files)?;
            listeners::bind(members, own).await?
        }
        _ => BoundPorts::new(),
    };
    Ok(ReservedPorts {
        clients,
        secure,
        members,
    })
}

/// The settings that select the client port, for error messages.
const CLIENT_PORT: &str = "--client-port or clientPort";

/// Binds a client port. `key` names its setting in error messages.
async fn bind(
    setup: &StartupContext,
    port: u16,
    host: Option<&str>,
    key: &str,
) -> Result<BoundPort, StartError> {
    let bound = BoundPort::new(host, port).await;
    if bound.is_ok() {
        // Container tests wait for this Apache ZooKeeper log line before they connect.
        let host = host.unwrap_or("0.0.0.0");
        tracing::info!("binding to port {host}/{host}:{port}");
    }
    bound.map_err(|source| {
        let hint = match source.kind() {
            io::ErrorKind::AddrInUse => match claim::find_writer(&setup.dirs, &*setup.files) {
                Ok(Some(writer)) => format!(
                    "; {writer}: a server already runs on this data directory, stop it first"
                ),
                _ => format!("; another server uses the port: choose one with {key}"),
            },
            io::ErrorKind::PermissionDenied => "; ports below 1024 need privileges".to_owned(),
            _ => String::new(),
        };
        let address = zooid_proto::address::join(host.unwrap_or("*"), port);
        StartError::Listen {
            address,
            source,
            hint,
        }
    })
}

/// Serves clients until `stop` completes or the core exits.
async fn run<A: Future>(
    built: AssembledServer,
    stop: impl Future<Output = ()>,
    application: impl FnOnce(Arc<Server>) -> A,
) -> Result<(), StartError> {
    let AssembledServer {
        server,
        clients,
        running,
        locks: _locks,
    } = built;
    let config = server.config();
    let member = config.ensemble.as_ref();
    let knows_passwords = server.shared.exchanges.get().is_some()
        || member.is_some_and(|member| member.sasl.is_some());
    if knows_passwords || server.security.has_keys() {
        leave_no_core_dumps();
    }
    admin::state_dump::listen(server.clone())?;
    admin_token::configure(&server);
    admin_token::publish(&server);
    tokio::spawn(admin_token::watch(Arc::downgrade(&server)));
    crate::storage::earlier_formats::restrict_overrides(&server.config());
    let address = *server.client_address.read();
    tracing::info!(
        address = address.map(tracing::field::display),
        tls_address = server.tls_address().map(tracing::field::display),
        ms = server.clock.now().mono_ms,
        "{}",
        match (address.or(server.tls_address()), server.member()) {
            (None, _) => "running without a client port: clientPort is not set",
            (Some(_), None) => "serving clients",
            (Some(_), Some(_)) =>
                "client port is open; requests are served once a leader is elected",
        }
    );
    session_history::start(&server);
    let _application = application(server.clone()).await;
    crate::settings::policy_task::start(&server);
    let _metrics = admin::scrape::serve(&server).await;
    if server.member().is_some() && server.config().settings.reconfig {
        tokio::spawn(joining::watch(server.clone()));
        tokio::spawn(joining::prune(server.clone()));
    }
    if server.member().is_some() {
        tokio::spawn(super::wait_monitor::run(Arc::downgrade(&server)));
        tokio::spawn(crate::startup::used_invitation::report(Arc::downgrade(
            &server,
        )));
    }
    if !server.config().owners.is_empty() {
        tokio::spawn(initial_acls::protect(
            server.clone(),
            server.config().owners.clone(),
        ));
    }
    let backup = backup::start(&server);
    let accepting = spawn_accept(clients, server.clone());
    systemd::ready(server.member_state().map(|seen| seen.status.role));
    let stop = async {
        stop.await;
        joining::finish_scale_down(&server).await;
    };
    tokio::pin!(stop, running);
    let ended = tokio::select! {
        () = &mut stop => {
            tracing::info!("shutting down: no new requests are accepted, and sessions stay valid");
            systemd::stopping();
            accepting.abort();
            server.shared.stop_serving();
            let _ = server.core.send(CoreMessage::Stop);
            let ended = running.await;
            send_last_replies(&server).await;
            ended
        }
        ended = &mut running => ended,
    };
    accepting.abort();
    admin_token::remove(&server);
    session_history::stop(&server).await;
    if let Some(backup) = backup {
        backup.end().await;
    }
    ended.map_err(|error| StartError::Io(io::Error::other(error)))?
}

/// Gives connections a short time to send their last replies.
async fn send_last_replies(server: &Server) {
    let deadline = Instant::now() + REPLY_DRAIN_TIMEOUT;
    let waits = || {
        server
            .shared
            .handles
            .read()
            .values()
            .any(|handle| handle.has_pending_output())
    };
    while waits() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
