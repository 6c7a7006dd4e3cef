//! `zooid register` and `zooid members`: group membership and service discovery.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::timeout;
use zooid_client::Client;
use zooid_client::internal::final_error;
use zooid_model::api::{Encoding, RawJson};
use zooid_model::id::HexId;
use zooid_recipes::{
    CacheStatus, Discovery, Group, Instance, Member, Membership, NamingConvention, Registration,
    ServiceHealthCheck,
};
use zooid_subtree::display::json_line;

use super::child::{self, ChildCommand, Termination};
use super::connect::{self, CommandLifetime, RecipeConnectionArgs, host_name};
use super::signals::Signals;
use crate::shared::retry::{outlast, outlast_unless_over_quota};
use crate::terminal::output::{print, print_error};
use crate::terminal::text::shown;

/// Register a group member or a service instance.
///
/// The registration lasts while COMMAND runs, or until a signal if there is no COMMAND. It is restored after each
/// outage. With --port, it uses the format of Curator's service discovery, which Spring Cloud also reads.
#[derive(Args)]
#[command(after_help = super::help("\
  zooid register /groups/workers -- worker            join under the host name
  zooid register /services/web --port 80 --check-http http://localhost/health -- web-server
                                                      register while it is healthy"))]
pub(crate) struct RegisterArgs {
    /// Path of the group or the service.
    path: String,
    /// Member or instance ID. An instance replaces one with the same ID at once. A member waits for the other to leave,
    /// unless --names is kazoo or both [default: the host name, or ADDRESS:PORT for a service].
    #[arg(long, value_name = "NAME")]
    id: Option<String>,
    /// Data of the member, or payload of the instance (text or JSON). Ignored for a member if --names is kazoo or both.
    #[arg(long, value_name = "TEXT")]
    data: Option<String>,
    /// Port of the service.
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// TLS port of the service.
    #[arg(long, value_name = "PORT")]
    tls_port: Option<u16>,
    /// Address of the service [default: the host name].
    #[arg(long, value_name = "HOST")]
    address: Option<String>,
    /// Register the instance only while a GET of this URL succeeds.
    #[arg(long, value_name = "URL", group = "check")]
    check_http: Option<String>,
    /// Register the instance only while this address accepts connections.
    #[arg(long, value_name = "HOST:PORT", group = "check")]
    check_tcp: Option<String>,
    /// Register the instance only while this shell command succeeds.
    #[arg(long, value_name = "LINE", group = "check")]
    check_command: Option<String>,
    /// The command and its arguments.
    #[arg(value_name = "COMMAND", trailing_var_arg = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

/// A registration that takes longer than this is probably waiting for a duplicate ID.
const SLOW_REGISTRATION_THRESHOLD: Duration = Duration::from_secs(2);

/// A registration, which ends when it is dropped.
enum ActiveRegistration {
    Member(Membership),
    Service(Registration),
}

impl RegisterArgs {
    fn is_service(&self) -> bool {
        self.port.is_some() || self.tls_port.is_some()
    }

    fn health(&self) -> anyhow::Result<Option<ServiceHealthCheck>> {
        Ok(
            match (&self.check_http, &self.check_tcp, &self.check_command) {
                (Some(address), ..) => Some(ServiceHealthCheck::http(address)?),
                (_, Some(address), _) => Some(ServiceHealthCheck::tcp(address)),
                (.., Some(line)) => Some(ServiceHealthCheck::command(["sh", "-c", line])),
                _ => None,
            },
        )
    }

    async fn list(&self, client: &Client) -> anyhow::Result<ActiveRegistration> {
        let host = host_name();
        let health = self.health()?;
        if !self.is_service() {
            if health.is_some() || self.address.is_some() {
                bail!("--address and health checks apply only to a service: add --port");
            }
            let data = self.data.as_deref().unwrap_or_default();
            let setup = self.server.setup(Some(data));
            if !data.is_empty()
                && let Some(names @ (NamingConvention::Kazoo | NamingConvention::Both)) =
                    setup.names
            {
                print_error(&format!(
                    "zooid: ignoring --data: with --names {names}, kazoo expects a member's data to be its name"
                ));
            }
            let group = Group::with(client, &self.path, setup);
            let id = self.id.as_deref().unwrap_or(&host);
            return Ok(ActiveRegistration::Member(group.join(id).await?));
        }
        let (services, name) = self
            .path
            .rsplit_once('/')
            .context("the path must start with a slash")?;
        let mut service = Instance::new(name).address(self.address.as_deref().unwrap_or(&host));
        service.port = self.port;
        service.ssl_port = self.tls_port;
        service.id = self.id.clone().unwrap_or_else(|| service.endpoint());
        if let Some(data) = &self.data {
            // White space around a value is no part of JSON, so ` 1` is text. Scripts end an object with a line break.
            service = match serde_json::from_str::<&RawValue>(data) {
                Ok(json) if json.get() == data || json.get().starts_with(['{', '[']) => {
                    service.payload(&json)
                }
                _ => service.payload(data),
            };
        }
        let services = if services.is_empty() { "/" } else { services };
        let discovery = Discovery::with(client, services, self.server.setup(None));
        let listed = match health {
            Some(health) => discovery.register_while(service, health).await?,
            None => discovery.register(service).await?,
        };
        Ok(ActiveRegistration::Service(listed))
    }
}

pub(super) fn register(args: &RegisterArgs) -> anyhow::Result<Termination> {
    connect::run_with_connection(
        &args.server,
        CommandLifetime::Daemon,
        async |connection, client, signals| {
            let attempt = async || {
                let mut listing = pin!(args.list(client));
                if let Ok(listed) = timeout(SLOW_REGISTRATION_THRESHOLD, &mut listing).await {
                    return listed;
                }
                print_error(
                    "zooid: not registered yet: waiting for another session with this ID to close or expire. Use \
                     --id to choose a different ID",
                );
                listing.await
            };
            let listing = outlast_unless_over_quota(connection, None, attempt);
            let listed = signals.interruptible(listing).await??;
            let ended = match args.command.is_empty() {
                true => match signals.interruptible(final_error(client)).await {
                    Ok(error) => Err(error.into()),
                    Err(signal) => Err(signal.into()),
                },
                false => {
                    let work = ChildCommand {
                        command: &args.command,
                        ..ChildCommand::default()
                    };
                    // A service may still be useful without its registration, so it is not stopped.
                    let report = async {
                        let error = final_error(client).await;
                        print_error(&format!(
                            "zooid: {error}: the command continues, but is no longer registered"
                        ));
                        pending().await
                    };
                    tokio::select! {
                        ended = child::run(work, None, signals) => ended,
                        never = report => never,
                    }
                }
            };
            let leave = async {
                match listed {
                    ActiveRegistration::Member(member) => member.leave().await,
                    ActiveRegistration::Service(service) => service.unregister().await,
                }
            };
            // If this fails, session expiry removes the node.
            let _ = signals.cleanup(leave).await;
            ended
        },
    )
}

/// List the members of a group, one per line.
///
/// For a service, each line is the address of an instance that is enabled, and that Spring Cloud has not drained.
#[derive(Args)]
#[command(after_help = "Examples:
  for host in $(zooid members /groups/workers); do ssh $host uptime; done
  zooid members --watch /services/web | while read -r sign address; do echo \"$sign $address\"; done")]
pub(crate) struct MembersArgs {
    /// Path of the group or the service.
    path: String,
    /// Print a JSON array with all details.
    #[arg(long)]
    json: bool,
    /// Keep running, and print a line when a member joins (+) or leaves (-). With --json, each line is the full list.
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

pub(super) fn members(args: &MembersArgs) -> anyhow::Result<Termination> {
    let lifetime = if args.watch {
        CommandLifetime::Daemon
    } else {
        CommandLifetime::OneShot
    };
    connect::run(&args.server, lifetime, async |client, signals| {
        let group = Group::with(client, &args.path, args.server.setup(None));
        if !args.watch {
            let members = signals.interruptible(group.members()).await??;
            print(&match args.json {
                true => serde_json::to_string_pretty(&json(&members))? + "\n",
                false => lines("", names(&members).iter()),
            })?;
            return Ok(Termination::Exited(0));
        }
        follow(args, client, &group, signals).await
    })
}

async fn follow(
    args: &MembersArgs,
    client: &Client,
    group: &Group,
    signals: &mut Signals,
) -> anyhow::Result<Termination> {
    let mut changes = group.watch();
    let mut before = BTreeSet::new();
    let mut next = async || match (changes.next().await, changes.freshness()) {
        (None, CacheStatus::Refused(error)) => Err(error),
        (members, _) => Ok(members),
    };
    while let Some(members) = signals.interruptible(outlast(None, &mut next)).await?? {
        let now = names(&members);
        let text = match args.json {
            true => json_line(&json(&members)) + "\n",
            false => lines("- ", before.difference(&now)) + &lines("+ ", now.difference(&before)),
        };
        if !super::write_stdout(text.as_bytes())? {
            return Ok(Termination::Exited(0));
        }
        before = now;
    }
    signals.interruptible(client.renew_session()).await??;
    Ok(Termination::Exited(0))
}

/// Returns the ID of each member, or its endpoint if it is a serving instance.
fn names(members: &[Member]) -> BTreeSet<String> {
    let name = |member: &Member| match Instance::from_json(&member.data) {
        Ok(instance) => instance.is_serving().then(|| instance.endpoint()),
        Err(_) => Some(member.id.clone()),
    };
    members.iter().filter_map(name).collect()
}

fn lines<'a>(sign: &str, names: impl Iterator<Item = &'a String>) -> String {
    names
        .map(|name| format!("{sign}{}\n", shown(name)))
        .collect()
}

/// An entry of `members --json`.
#[derive(Serialize)]
struct GroupMemberJson {
    data: String,
    encoding: Encoding,
    id: String,
    node: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    serves: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<RawJson>,
    session: HexId,
    since: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    uri: Option<String>,
}

fn json(members: &[Member]) -> Vec<GroupMemberJson> {
    let listing = |member: &Member| {
        let instance = Instance::from_json(&member.data).ok();
        let record = instance
            .as_ref()
            .and_then(|it| RawValue::from_string(it.to_json()).ok());
        let (data, encoding) = Encoding::encode(&member.data);
        GroupMemberJson {
            data: data.into(),
            encoding,
            id: member.id.clone(),
            node: member.path.clone(),
            serves: instance.as_ref().map(Instance::is_serving),
            service: record.as_deref().map(RawJson::from),
            session: member.session.into(),
            since: super::format_time(member.since_ms),
            uri: instance.as_ref().map(Instance::uri),
        }
    };
    members.iter().map(listing).collect()
}
