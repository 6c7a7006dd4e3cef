//! Classifies Kafka errors as transient or permanent, and explains connection failures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};

/// A known cause of a connection failure.
struct Cause {
    /// Text in librdkafka's message.
    text: &'static str,
    advice: &'static str,
    is_permanent: bool,
}

const fn cause(text: &'static str, is_permanent: bool, advice: &'static str) -> Cause {
    Cause {
        text,
        advice,
        is_permanent,
    }
}

const NEEDS_CERTIFICATE: &str =
    "the broker requires a trusted client certificate: pass one with --kafka-cert";

/// The first match applies. A broker that shuts down also closes connections, so those causes are transient.
const CAUSES: [Cause; 11] = [
    cause(
        "Authentication failed",
        true,
        "check --kafka-user, its password and --kafka-sasl",
    ),
    cause(
        "Unsupported SASL mechanism",
        true,
        "choose one of these with --kafka-sasl",
    ),
    cause(
        "not valid in current SASL state",
        true,
        "this listener does not use SASL: omit --kafka-user",
    ),
    cause(
        "certificate verify failed",
        true,
        "pass the brokers' CA with --kafka-ca, and use a host name that their certificates contain",
    ),
    cause("alert bad certificate", true, NEEDS_CERTIFICATE),
    cause("alert certificate", true, NEEDS_CERTIFICATE),
    cause("alert unknown ca", true, NEEDS_CERTIFICATE),
    cause(
        "SSL handshake failed",
        false,
        "if this listener does not use TLS, omit --kafka-tls, --kafka-ca and --kafka-cert",
    ),
    cause(
        "Invalid response size",
        false,
        "if this listener uses TLS, pass --kafka-tls or --kafka-ca",
    ),
    cause(
        "in state APIVERSION_QUERY",
        false,
        "if this listener uses TLS, pass --kafka-tls or --kafka-ca; if it requires a client certificate, pass one with --kafka-cert",
    ),
    cause(
        "in state UP",
        false,
        "if this listener requires SASL, pass --kafka-user",
    ),
];

/// A failed request or connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}{}", advice.map(|advice| format!("; {advice}")).unwrap_or_default())]
pub(crate) struct Failure {
    reason: String,
    pub(crate) advice: Option<&'static str>,
    pub(crate) is_permanent: bool,
}

impl Failure {
    fn of_connection(message: &str) -> Failure {
        let cause = CAUSES.iter().find(|cause| message.contains(cause.text));
        Failure {
            reason: message.to_owned(),
            advice: cause.map(|cause| cause.advice),
            is_permanent: cause.is_some_and(|cause| cause.is_permanent),
        }
    }
}

impl From<Code> for Failure {
    fn from(code: Code) -> Failure {
        Failure {
            reason: code.to_string(),
            advice: match code {
                Code::InvalidConfig | Code::PolicyViolation => Some("check --topic-config"),
                Code::InvalidReplicationFactor => {
                    Some("--replication cannot exceed the number of running brokers")
                }
                _ => None,
            },
            is_permanent: !is_transient(code),
        }
    }
}

impl From<KafkaError> for Failure {
    fn from(error: KafkaError) -> Failure {
        match error {
            KafkaError::AdminOp(code)
            | KafkaError::MetadataFetch(code)
            | KafkaError::MessageConsumption(code) => code.into(),
            error => Failure {
                reason: error.to_string(),
                advice: None,
                is_permanent: true,
            },
        }
    }
}

/// Any other error is permanent. After some of them, such as a corrupt batch, librdkafka skips messages.
fn is_transient(code: Code) -> bool {
    matches!(
        code,
        Code::AllBrokersDown
            | Code::BrokerTransportFailure
            | Code::Resolve
            | Code::OperationTimedOut
            | Code::TimedOutQueue
            | Code::RequestTimedOut
            | Code::NetworkException
            | Code::BrokerDestroy
            | Code::DestroyBroker
            | Code::RebootstrapRequired
            | Code::Retry
            | Code::WaitCache
            | Code::Outdated
            | Code::Partial
            // `ConnectionLog` decides about these two, because a broker that shuts down can cause them.
            | Code::SSL
            | Code::Authentication
            // A new topic, a leader election or a broker restart.
            | Code::UnknownTopic
            | Code::UnknownPartition
            | Code::UnknownTopicOrPartition
            | Code::UnknownTopicId
            | Code::InconsistentTopicId
            | Code::UnknownBroker
            | Code::BrokerNotAvailable
            | Code::LeaderNotAvailable
            | Code::ReplicaNotAvailable
            | Code::OffsetNotAvailable
            | Code::ListenerNotFound
            | Code::NotLeaderForPartition
            | Code::NotController
            | Code::FencedLeaderEpoch
            | Code::UnknownLeaderEpoch
            | Code::KafkaStorageError
            | Code::ThrottlingQuotaExceeded
            | Code::WaitingForCoordinator
            | Code::CoordinatorLoadInProgress
            | Code::CoordinatorNotAvailable
            | Code::NotCoordinator
    )
}

/// Receives the log of one client, and keeps the last connection failure of each broker. A request itself only
/// reports a timeout, whatever the cause.
///
/// One broker can reject a client while the others serve it. A connection failure is therefore permanent only at
/// startup, once all bootstrap brokers have failed.
#[derive(Clone, Default)]
pub(crate) struct ConnectionLog {
    state: Arc<Mutex<Connections>>,
}

#[derive(Default)]
struct Connections {
    failures: BTreeMap<String, Failure>,
    /// The number of bootstrap brokers, until the cluster has answered a request.
    bootstrap_brokers: Option<usize>,
}

impl ConnectionLog {
    /// Creates the log of the first client, which connects to these comma-separated addresses.
    pub(crate) fn for_bootstrap(addresses: &str) -> ConnectionLog {
        let brokers: BTreeSet<&str> = addresses.split(',').filter(|one| !one.is_empty()).collect();
        let log = ConnectionLog::default();
        log.lock().bootstrap_brokers = Some(brokers.len());
        log
    }

    /// Returns the most specific connection failure since the last call of [`ConnectionLog::clear`].
    pub(crate) fn failure(&self) -> Option<Failure> {
        let Connections {
            failures,
            bootstrap_brokers,
        } = &*self.lock();
        let rank = |failure: &&Failure| (failure.is_permanent, failure.advice.is_some());
        let mut failure = failures.values().max_by_key(rank)?.clone();
        failure.is_permanent &= bootstrap_brokers.is_some_and(|count| failures.len() >= count);
        Some(failure)
    }

    /// Replaces a transient failure with the connection failure that probably caused it.
    pub(crate) fn explain(&self, failure: Failure) -> Failure {
        let cause = self.failure().filter(|_| !failure.is_permanent);
        cause.unwrap_or(failure)
    }

    /// Records that a request has succeeded.
    pub(crate) fn clear(&self) {
        *self.lock() = Connections::default();
    }

    fn record(&self, message: &str) {
        let broker = message.split(": ").next().unwrap_or_default();
        let failure = Failure::of_connection(message);
        self.lock().failures.insert(broker.to_owned(), failure);
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientContext for ConnectionLog {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        match (level, facility) {
            // These only occur with `-X debug`.
            (RDKafkaLogLevel::Debug, _) => tracing::info!(facility, "{message}"),
            (_, "FAIL") => {
                // The message starts with "[thrd:NAME]: ".
                self.record(message.split_once("]: ").map_or(message, |(_, rest)| rest));
                tracing::debug!(facility, "{message}");
            }
            _ => tracing::debug!(facility, "{message}"),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!(%error, reason, "Kafka client error");
    }
}

impl ConsumerContext for ConnectionLog {}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(log: &ConnectionLog, broker: &str, reason: &str) {
        let message = format!("[thrd:{broker}]: {broker}: {reason}");
        log.log(RDKafkaLogLevel::Error, "FAIL", &message);
    }

    #[test]
    fn a_rejected_login_is_not_hidden_by_an_unreachable_broker() {
        let log = ConnectionLog::for_bootstrap("k1:9092,k2:9092");
        let timeout = || Failure::from(Code::OperationTimedOut);
        assert_eq!(log.explain(timeout()), timeout());
        fail(&log, "k1:9092/1", "Authentication failed: invalid password");
        fail(&log, "k2:9092/2", "Connection refused");
        let failure = log.explain(timeout());
        assert!(failure.is_permanent && failure.to_string().contains("--kafka-user"));

        fail(&log, "k1:9092/1", "Connection refused");
        assert!(!log.explain(timeout()).is_permanent);
    }

    #[test]
    fn one_rejecting_broker_is_transient_while_others_may_serve() {
        let connected = ConnectionLog::for_bootstrap("k1:9092");
        connected.clear();
        let starting = ConnectionLog::for_bootstrap("k1:9092,k2:9092");
        for log in [connected, starting, ConnectionLog::default()] {
            fail(&log, "k1:9092/1", "certificate verify failed");
            let failure = log.explain(Code::SSL.into());
            assert!(!failure.is_permanent && failure.to_string().contains("--kafka-ca"));
        }
    }

    #[test]
    fn a_disconnect_during_the_login_is_transient() {
        let log = ConnectionLog::for_bootstrap("k1:9092");
        let reason = "SASL authentication error: SaslAuthenticateRequest failed: Local: Broker transport failure";
        fail(&log, "k1:9092/1", reason);
        assert!(!log.explain(Code::Authentication.into()).is_permanent);
    }

    #[test]
    fn errors_that_skip_messages_are_permanent() {
        let log = ConnectionLog::default();
        fail(&log, "k1:9092/1", "Connection refused");
        for code in [Code::BadMessage, Code::BadCompression, Code::NotImplemented] {
            let failure = log.explain(KafkaError::MessageConsumption(code).into());
            assert!(failure.is_permanent, "{failure}");
        }
    }
}
