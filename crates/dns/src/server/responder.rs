//! Answers queries from the current services, within the rate limits.

use crate::server::instance;
use crate::server::limits::{RateLimiter, subnet};
use crate::server::metrics::QueryCounters;
use crate::{Instance, Name, QueryContext, QueryTransport, Services, Zone};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Larger UDP responses need EDNS, and amplify forged queries most. Such clients can also use TCP.
const LARGE_RESPONSE_BYTES: usize = 512;

/// A network gets one large response per this many queries that an address may send.
const QUERIES_PER_LARGE_RESPONSE: u32 = 50;

/// The state that all sockets answer from.
#[derive(Debug)]
pub(super) struct Responder {
    zone: Zone,
    /// The domain appended to host names without a dot.
    default_domain: Option<Name>,
    services: RwLock<Services>,
    /// Whether the services are loaded and not too stale to serve.
    is_loaded: AtomicBool,
    random_state: AtomicU64,
    rate: RateLimiter,
    large: RateLimiter,
    pub(super) counts: QueryCounters,
}

impl Responder {
    pub(super) fn new(
        zone: Zone,
        default_domain: Option<Name>,
        rate: u32,
    ) -> anyhow::Result<Responder> {
        Ok(Responder {
            zone,
            default_domain,
            services: RwLock::default(),
            is_loaded: AtomicBool::new(false),
            random_state: AtomicU64::new(getrandom::u64()?),
            rate: RateLimiter::new(rate),
            // Rounds up, so that only 0 means unlimited.
            large: RateLimiter::new(rate.div_ceil(QUERIES_PER_LARGE_RESPONSE)),
            counts: QueryCounters::default(),
        })
    }

    pub(super) fn set_loaded(&self, known: bool) {
        self.is_loaded.store(known, Ordering::Relaxed);
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Relaxed)
    }

    pub(super) fn origin(&self) -> &Name {
        &self.zone.origin
    }

    pub(super) fn services(&self) -> RwLockReadGuard<'_, Services> {
        self.services.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn services_mut(&self) -> RwLockWriteGuard<'_, Services> {
        self.services
            .write()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_incomplete(&self, is_incomplete: bool) {
        self.services_mut().is_incomplete = is_incomplete;
    }

    /// Reads the data of an instance.
    pub(super) fn read(&self, data: &[u8]) -> Result<Option<Instance>, String> {
        instance::read(data, self.default_domain.as_ref())
    }

    /// Adds, replaces or removes an instance; see [`Services::set`].
    pub(super) fn set(&self, service: &str, id: &str, instance: Option<Instance>) -> bool {
        self.services_mut().set(service, id, instance)
    }

    /// Records the age of a service; see [`Services::set_created`].
    pub(super) fn set_created(
        &self,
        service: &str,
        czxid: Option<i64>,
    ) -> Option<(String, String)> {
        self.services_mut().set_created(service, czxid)
    }

    /// Answers a UDP packet, whose source may be forged. Over the limit, a truncated response sends the client to TCP.
    pub(super) fn answer_packet(&self, client: IpAddr, query: &[u8], to: &mut Vec<u8>) -> bool {
        let is_answered = self.rate.allows(client)
            && self.answer(QueryTransport::Udp, client, query, to)
            && (to.len() <= LARGE_RESPONSE_BYTES || self.large.allows(subnet(client)));
        if is_answered {
            self.counts.answered(to);
        } else if self.answer(QueryTransport::UdpTooOften, client, query, to) {
            self.counts.limited();
        } else {
            return false;
        }
        true
    }

    pub(super) fn answer(
        &self,
        carrier: QueryTransport,
        client: IpAddr,
        query: &[u8],
        to: &mut Vec<u8>,
    ) -> bool {
        let asked = QueryContext {
            carrier,
            client: client.to_canonical(),
            // An odd increment visits every value.
            chance: self
                .random_state
                .fetch_add(0xd134_2543_de82_ef95, Ordering::Relaxed),
        };
        let services = self.services();
        let known = self.is_loaded().then_some(&*services);
        self.zone.answer(known, &asked, query, to)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Strategy, domain};

    use super::*;

    /// The client advertises a UDP payload size of 4,096 bytes.
    const QUERY: &[u8] = b"\0\x07\x01\0\0\x01\0\0\0\0\0\x01\
        \x03web\x03svc\x07example\x03org\0\0\x01\0\x01\
        \0\0\x29\x10\0\0\0\0\0\0\0";

    #[test]
    fn forged_queries_send_few_large_responses_to_a_network() {
        let zone = Zone {
            origin: domain("svc.example.org").unwrap(),
            ttl: 5,
            strategy: Strategy::RoundRobin,
            name_servers: Vec::new(),
            addresses: Vec::new(),
        };
        for (rate, limit) in [(1000, 20), (1, 1), (0, 250)] {
            let answers = Responder::new(zone.clone(), None, rate).unwrap();
            answers.set_loaded(true);
            for last in 0..60 {
                let id = last.to_string();
                let data = format!(r#"{{"name":"web","id":"{id}","address":"10.0.0.{last}"}}"#);
                let instance = answers.read(data.as_bytes()).unwrap();
                assert!(answers.set("web", &id, instance));
            }
            let started = std::time::Instant::now();
            let mut answer = Vec::new();
            let mut large = 0;
            for last in 0..250 {
                let client = IpAddr::from([192, 0, 2, last]);
                assert!(answers.answer_packet(client, QUERY, &mut answer));
                match answer.len() > LARGE_RESPONSE_BYTES {
                    true => large += 1,
                    // The response is truncated, and no longer than the query.
                    false => assert!(answer[2] & 0b10 != 0 && answer.len() <= QUERY.len()),
                }
            }
            // The count restarts every second.
            let seconds = started.elapsed().as_secs() + 2;
            assert!(
                large >= limit && large <= limit * seconds,
                "{large} for {rate}"
            );
        }
    }
}
