//! Creates Kafka clients, and runs metadata and admin requests with retries.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::config::FromClientConfigAndContext;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::RDKafkaErrorCode as Code;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::failure::{ConnectionLog, Failure};

pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A connection failure is only reported after this time, because librdkafka retries until then.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Admin requests use a new connection, and wait for the controller.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);

/// How to create a missing topic.
#[derive(Debug, Clone)]
pub(crate) struct TopicSettings {
    pub(crate) partitions: i32,
    /// The replication factor, or -1 for that of the brokers.
    pub(crate) replicas: i16,
    /// A later entry overrides an earlier one.
    pub(crate) config: Vec<(String, String)>,
}

/// A handle to a Kafka cluster.
#[derive(Clone)]
pub(crate) struct Kafka(Arc<Cluster>);

/// Its methods block, as librdkafka's requests do.
struct Cluster {
    config: ClientConfig,
    /// Only used for metadata and offsets.
    client: BaseConsumer<ConnectionLog>,
}

impl Kafka {
    /// Connects, and retries while no broker is reachable.
    pub(crate) async fn connect(config: ClientConfig, topic: &str) -> anyhow::Result<Kafka> {
        let addresses = config.get("bootstrap.servers").unwrap_or_default();
        let what = format!("connect to {addresses}");
        let log = ConnectionLog::for_bootstrap(addresses);
        // Without a group, the client does not look for a coordinator.
        let client = create(config.clone().remove("group.id"), log)?;
        let kafka = Kafka(Arc::new(Cluster { config, client }));
        let request = |cluster: &Cluster, topic: &str| {
            let client = &cluster.client;
            Ok(client
                .fetch_metadata(Some(topic), REQUEST_TIMEOUT)
                .map(drop)?)
        };
        kafka.retry(&what, topic, request).await?;
        Ok(kafka)
    }

    /// Returns the configuration for a new client.
    pub(crate) fn config(&self) -> ClientConfig {
        self.0.config.clone()
    }

    /// Returns the number of partitions, or `None` if the topic does not exist.
    pub(crate) async fn partitions(&self, topic: &str) -> anyhow::Result<Option<i32>> {
        let what = format!("describe the topic {topic}");
        let leaders = self.retry(&what, topic, Cluster::leaders).await?;
        Ok(leaders.map(|leaders| i32::try_from(leaders.len()).unwrap_or(i32::MAX)))
    }

    /// Returns the first and the next offset of each partition.
    pub(crate) async fn offsets(
        &self,
        topic: &str,
        partitions: i32,
    ) -> anyhow::Result<Vec<(i64, i64)>> {
        let request = move |cluster: &Cluster, topic: &str| {
            // This refreshes the cached leaders, to which the following requests go.
            cluster.leaders(topic)?.ok_or(Code::UnknownTopic)?;
            let offsets = |partition| cluster.offsets(topic, partition);
            (0..partitions).map(offsets).collect()
        };
        let what = format!("list the offsets of {topic}");
        self.retry(&what, topic, request).await
    }

    /// Creates a topic, unless it exists.
    pub(crate) async fn create_topic(
        &self,
        topic: &str,
        settings: TopicSettings,
    ) -> anyhow::Result<()> {
        let request = move |cluster: &Cluster, topic: &str| cluster.create_topic(topic, &settings);
        let what = format!("create the topic {topic}");
        self.retry(&what, topic, request).await
    }

    /// Returns the settings of a topic. There are none without the DescribeConfigs permission.
    pub(crate) async fn topic_config(
        &self,
        topic: &str,
    ) -> anyhow::Result<HashMap<String, String>> {
        let what = format!("read the settings of {topic}");
        self.retry(&what, topic, Cluster::topic_config).await
    }

    /// Retries a request until it succeeds or fails permanently.
    async fn retry<T: Send + 'static>(
        &self,
        what: &str,
        topic: &str,
        request: impl Fn(&Cluster, &str) -> Result<T, Failure> + Send + Sync + 'static,
    ) -> anyhow::Result<T> {
        let (request, mut retries) = (Arc::new(request), RetryLog::default());
        loop {
            let (cluster, topic, request) = (self.0.clone(), topic.to_owned(), request.clone());
            match spawn_blocking(move || cluster.diagnose(request(&cluster, &topic))).await? {
                Ok(response) => return Ok(response),
                Err(failure) => retries.report(what, &failure)?,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

impl Cluster {
    /// Adds the cause to a failed request.
    fn diagnose<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        // Polling delivers the queued log messages. It returns early for each error event, which repeats one of them.
        while self.client.poll(Duration::from_millis(5)).is_some() {}
        let log = self.client.context();
        if result.is_ok() {
            log.clear();
        }
        result.map_err(|failure| log.explain(failure))
    }

    /// Returns the leader of each partition, or `None` if the topic does not exist.
    fn leaders(&self, topic: &str) -> Result<Option<HashMap<i32, i32>>, Failure> {
        let metadata = self.client.fetch_metadata(Some(topic), REQUEST_TIMEOUT)?;
        let found = metadata.topics().first().ok_or(Code::Partial)?;
        match found.error().map(Code::from) {
            Some(Code::UnknownTopicOrPartition) => Ok(None),
            Some(code) => Err(code.into()),
            None if found.partitions().is_empty() => Err(Code::LeaderNotAvailable.into()),
            None => {
                let partitions = found.partitions().iter();
                Ok(Some(partitions.map(|it| (it.id(), it.leader())).collect()))
            }
        }
    }

    fn offsets(&self, topic: &str, partition: i32) -> Result<(i64, i64), Failure> {
        let client = &self.client;
        Ok(client.fetch_watermarks(topic, partition, REQUEST_TIMEOUT)?)
    }

    /// An admin client's log cannot be polled and would grow, so each request gets its own client.
    fn admin(&self) -> Result<(AdminClient<ConnectionLog>, AdminOptions), Failure> {
        let admin = self.config.create_with_context(ConnectionLog::default())?;
        let options = AdminOptions::new().request_timeout(Some(ADMIN_TIMEOUT));
        Ok((admin, options))
    }

    fn create_topic(&self, topic: &str, settings: &TopicSettings) -> Result<(), Failure> {
        let replication = TopicReplication::Fixed(settings.replicas.into());
        let mut new = NewTopic::new(topic, settings.partitions, replication);
        let config = settings.config.iter();
        let config: HashMap<&str, &str> = config.map(|(key, value)| (&**key, &**value)).collect();
        new.config = config.into_iter().collect();
        let (admin, options) = self.admin()?;
        let results = Handle::current().block_on(admin.create_topics([&new], &options))?;
        match results.into_iter().next().ok_or(Code::Partial)? {
            Ok(_) | Err((_, Code::TopicAlreadyExists)) => Ok(()),
            Err((_, code)) => Err(code.into()),
        }
    }

    fn topic_config(&self, topic: &str) -> Result<HashMap<String, String>, Failure> {
        // rdkafka turns any error of the topic into an empty list. A broker that has served the topic's offsets knows
        // the topic, so an empty list from that broker means a missing permission.
        let leaders = self.leaders(topic)?.ok_or(Code::UnknownTopic)?;
        let leader = leaders.get(&0).filter(|leader| **leader >= 0);
        let leader = *leader.ok_or(Code::LeaderNotAvailable)?;
        self.offsets(topic, 0)?;
        let (admin, options) = self.admin()?;
        let resource = ResourceSpecifier::Topic(topic);
        let options = options.broker_id(leader);
        let results = Handle::current().block_on(admin.describe_configs([&resource], &options))?;
        let entries = results.into_iter().next().ok_or(Code::Partial)??.entries;
        let entries = entries.into_iter();
        Ok(entries
            .filter_map(|it| Some((it.name, it.value?)))
            .collect())
    }
}

/// Creates a client. This does not wait for a connection.
pub(crate) fn create<T: FromClientConfigAndContext<ConnectionLog>>(
    config: &ClientConfig,
    log: ConnectionLog,
) -> anyhow::Result<T> {
    let client = config.create_with_context(log);
    client.map_err(|error| anyhow!("invalid Kafka settings: {error}"))
}

/// Logs the failures of one operation without repeating them.
#[derive(Default)]
pub(crate) struct RetryLog {
    /// The advice of the last logged failure.
    logged: Option<Option<&'static str>>,
}

impl RetryLog {
    /// Logs a transient failure, and returns a permanent one as an error.
    pub(crate) fn report(&mut self, what: &str, failure: &Failure) -> anyhow::Result<()> {
        if failure.is_permanent {
            bail!("Kafka: cannot {what}: {failure}");
        }
        // A failure is logged again if its advice changes, as when a broker returns with another listener.
        if self.logged.replace(failure.advice) != Some(failure.advice) {
            let error = failure.to_string();
            tracing::warn!(request = what, error, "Kafka request failed, retrying");
        }
        Ok(())
    }
}
