//! Parses the options of both commands, and starts them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use zooid_link::location::SourceGuard;
use zooid_link::metrics::{LinkProbe, Metrics};
use zooid_link::supervisor::Shutdown;
use zooid_link::{SourceEndpoints, SourceNodeClient};
use zooid_ops::access::subtree_acls::AdministratorInstaller;
use zooid_options::link::{ListenArgs, PreviousSourceArgs, ReplicationArgs};
use zooid_options::{SessionArgs, SourceArgs};

use crate::brokers::{BrokerArgs, parse_setting};
use crate::client::{Kafka, TopicSettings};
use crate::from_kafka;
use crate::to_kafka::KafkaExporter;
use crate::topic::TopicProperties;

/// The time that Kafka gets to acknowledge the last changes after a signal.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Write each committed change of an ensemble to a topic, once and in order.
///
/// An empty topic first receives the whole tree. After a restart, the command resumes after the last change in the topic. If
/// several instances run, one is active and the others are standbys.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid link to-kafka --from zk1:8080,zk2:8080 --kafka k1:9092 --map /=zookeeper
  zooid link to-kafka --from zk1:8080 --from-user super --kafka k1:9092 --map /app=app --map /jobs=jobs
  zooid link to-kafka --from zk1:8080 --kafka k1:9093 --kafka-config-file kafka.conf -X compression.type=zstd --map /=zookeeper")]
pub(crate) struct ToKafkaArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    moved: PreviousSourceArgs,
    #[command(flatten)]
    brokers: BrokerArgs,
    /// A subtree and its topic. Repeatable; several subtrees can share a topic.
    #[arg(long, value_name = "PATH=TOPIC", required = true)]
    map: Vec<String>,
    /// Number of partitions of a new topic.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Replication factor of a new topic [default: that of the brokers].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication: Option<i16>,
    /// A setting of a new topic, such as min.insync.replicas=2. Repeatable.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    topic_config: Vec<(String, String)>,
    #[command(flatten)]
    listen: ListenArgs,
}

/// Apply the changes in topics to an ensemble, in the order of their source.
///
/// The first start makes the target equal to the tree in the topics. The checkpoint is the node /zooid/links/NAME in the target,
/// so the link can resume on any host.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid link from-kafka --kafka k1:9092 --topic zookeeper --to zk9:2181
  zooid link from-kafka --kafka k1:9092 --topic app --to zk9:2181 --map /app=/copy/app --acl world:anyone:r")]
pub(crate) struct FromKafkaArgs {
    #[command(flatten)]
    brokers: BrokerArgs,
    /// Topics that `zooid link to-kafka` writes, all from the same source.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',', required = true)]
    topic: Vec<String>,
    /// Client addresses of the target ensemble.
    #[arg(long, value_name = "HOST:PORT,...")]
    to: String,
    /// Name of the link [default: that of the first topic].
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// A subtree to replicate, and its path in the target if that differs. Repeatable [default: all subtrees of the topics].
    #[arg(long, value_name = "/A[=/B]")]
    map: Vec<String>,
    #[command(flatten)]
    replication: ReplicationArgs,
    #[command(flatten)]
    listen: ListenArgs,
    #[command(flatten)]
    session: SessionArgs,
}

impl ToKafkaArgs {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let topics = topics(&self.map)?;
        let members: Arc<SourceEndpoints> = Arc::new(self.source.resolve()?.into());
        let (brokers, nodes) = (
            self.brokers.resolve()?,
            Arc::new(SourceNodeClient::new(&members)?),
        );
        let settings = TopicSettings {
            partitions: self.partitions,
            replicas: self.replication.unwrap_or(-1),
            config: self.topic_config,
        };
        block_on(async |shutdown| {
            let first = topics.keys().next().context("--map names no topic")?;
            let connect = async {
                let (kafka, ensemble) = (Kafka::connect(brokers, first).await?, nodes.id().await?);
                let guard = SourceGuard::discover(&members, &nodes, &self.moved.previous_source);
                anyhow::Ok((kafka, ensemble, guard.await?))
            };
            let (kafka, ensemble, guard) = tokio::select! {
                connected = connect => connected?,
                () = shutdown.requested() => return Ok(()),
            };
            let (mut running, mut metrics) = (JoinSet::new(), Vec::new());
            for (topic, prefixes) in topics {
                let link = KafkaExporter {
                    kafka: kafka.clone(),
                    members: members.clone(),
                    nodes: nodes.clone(),
                    ensemble: ensemble.clone().into(),
                    guard: guard.clone(),
                    topic,
                    prefixes,
                    settings: settings.clone(),
                    layout: TopicProperties::default(),
                    metrics: Metrics::default(),
                };
                metrics.push((link.topic.clone(), link.metrics.clone()));
                running.spawn(link.run(shutdown.clone()));
            }
            let _http = self.listen.serve(&LinkProbe::named(metrics))?;
            let finished = async {
                while let Some(result) = running.join_next().await {
                    result??;
                }
                Ok(())
            };
            let timed_out = async {
                shutdown.requested().await;
                tokio::time::sleep(SHUTDOWN_TIMEOUT).await;
            };
            tokio::select! {
                result = finished => result,
                () = timed_out => bail!("Kafka has not acknowledged the last changes: the next start sends them again"),
            }
        })
    }
}

impl FromKafkaArgs {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let name = self.name.as_ref().unwrap_or(&self.topic[0]);
        let target = self.session.resolve(Some(&self.to))?;
        let installer = AdministratorInstaller::Remote(
            target.servers.clone(),
            target.security.clone(),
            target.auth.clone(),
        );
        let supervisor = self
            .replication
            .supervisor(name, target, Arc::new(installer))?;
        let brokers = self.brokers.resolve()?;
        block_on(async |shutdown| {
            let probe = LinkProbe::named(vec![(name.clone(), supervisor.metrics.clone())]);
            let _http = self.listen.serve(&probe)?;
            let kafka = tokio::select! {
                kafka = Kafka::connect(brokers, &self.topic[0]) => kafka?,
                () = shutdown.requested() => return Ok(()),
            };
            from_kafka::run(kafka, &self.topic, &self.map, supervisor, &shutdown).await
        })
    }
}

/// Runs `work` with a shutdown request that SIGTERM and SIGINT trigger.
fn block_on(work: impl AsyncFnOnce(Shutdown) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let (stop, shutdown) = Shutdown::channel();
        tokio::spawn(async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            stop.send_replace(true);
        });
        work(shutdown).await
    });
    // Tasks that still wait for Kafka must not delay the exit.
    runtime.shutdown_background();
    result
}

/// Returns the sorted subtrees of each topic.
fn topics(map: &[String]) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
    let mut topics: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for pair in map {
        let (path, topic) = pair
            .trim()
            .rsplit_once('=')
            .filter(|(path, topic)| path.starts_with('/') && !topic.is_empty())
            .with_context(|| format!("invalid --map {pair:?}: expected /PATH=TOPIC"))?;
        let path = match path.trim_end_matches('/') {
            "" => "/",
            path => path,
        };
        let prefixes = topics.entry(topic.to_owned()).or_default();
        prefixes.push(path.to_owned());
        prefixes.sort();
        prefixes.dedup();
    }
    Ok(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_subtrees_can_share_a_topic() {
        let map = ["/b/=one", " /a=one", "/=two", "/x=y=three"].map(str::to_owned);
        let parsed = topics(&map).unwrap();
        assert_eq!(parsed["one"], ["/a", "/b"]);
        assert_eq!(parsed["two"], ["/"]);
        assert_eq!(parsed["three"], ["/x=y"]);
        assert!(topics(&["a=b".to_owned()]).is_err());
    }
}
