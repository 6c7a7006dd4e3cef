//! Tracks the busiest paths and clients in bounded memory with the Space-Saving algorithm. Requests
//! are sampled to keep the cost low on a busy server.

use crate::metrics::windows::Windows;
use std::hash::BuildHasher;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of keys tracked at a time. Any key with more than `1 / MAX_TRACKED` of the requests is
/// among them. With more keys than this, those within the error bound are not reported.
const MAX_TRACKED: usize = 64;

/// The maximum length of a tracked path, in bytes. Longer paths are truncated.
const MAX_PATH_BYTES: usize = 256;

/// The suffix of a truncated path.
const CUT: &str = "…";

/// The average number of requests per sample on a busy connection.
const SAMPLE_INTERVAL: u32 = 256;

/// The number of requests per second and connection that are all sampled.
const FULLY_SAMPLED: u32 = 32;

/// Selects the requests of a connection to sample: all of them at a low rate, and one in 256 at a
/// high rate.
#[derive(Debug)]
pub(crate) struct Sampler {
    left: u32,
    weight: u32,
    seen: u32,
    second_ms: i64,
    random: u32,
    is_off: bool,
}

impl Sampler {
    /// `seed` need not be random, but must differ between connections.
    pub(crate) fn new(seed: u64) -> Sampler {
        Sampler {
            left: 1,
            weight: 1,
            seen: 0,
            second_ms: 0,
            random: seed as u32,
            is_off: false,
        }
    }

    /// Creates a sampler that selects nothing.
    pub(crate) fn off() -> Sampler {
        Sampler {
            left: u32::MAX,
            is_off: true,
            ..Sampler::new(0)
        }
    }

    /// Whether [`Sampler::next`] may select the next request.
    #[inline]
    pub(crate) fn is_due(&self) -> bool {
        self.left == 1
    }

    /// If this request is sampled, returns its weight: the number of requests that it represents.
    #[inline]
    pub(crate) fn next(&mut self, now_ms: i64) -> Option<u32> {
        self.left -= 1;
        if self.left > 0 {
            return None;
        }
        self.take_sample(now_ms)
    }

    #[inline(never)]
    fn take_sample(&mut self, now_ms: i64) -> Option<u32> {
        if self.is_off {
            self.left = u32::MAX;
            return None;
        }
        if now_ms - self.second_ms >= 1000 {
            self.second_ms = now_ms;
            self.seen = 0;
        }
        self.seen += 1;
        let next = if self.seen < FULLY_SAMPLED {
            1
        } else {
            // A random interval avoids aliasing with a client that repeats a fixed sequence.
            self.random = self.random.wrapping_mul(747_796_405).wrapping_add(1);
            let random = u64::from(self.random >> 8) * u64::from(2 * SAMPLE_INTERVAL - 1);
            1 + (random >> 24) as u32
        };
        self.left = next;
        Some(std::mem::replace(&mut self.weight, next))
    }
}

/// Whether a request reads or writes its path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// A read.
    Read,
    /// A write.
    Write,
}

/// The busiest paths and clients.
#[derive(Debug)]
pub struct HotspotTracker {
    /// The number of entries to report. 0 disables tracking.
    shown: AtomicUsize,
    windows: Windows<SamplingWindow>,
}

#[derive(Debug, Default, Clone)]
struct SamplingWindow {
    reads: TopKCounter,
    writes: TopKCounter,
    clients: TopKCounter,
}

/// A busy path or client with its rates.
#[derive(Debug, Clone, PartialEq)]
pub struct Hotspot<K> {
    /// Path or client.
    pub key: K,
    /// Requests per second.
    pub requests: f64,
    /// Bytes per second, counting write requests and read replies.
    pub bytes: f64,
}

/// A report from [`HotspotTracker`], with the busiest entries first.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HotspotReport {
    /// Paths that are read.
    pub reads: Vec<Hotspot<String>>,
    /// Paths that are written.
    pub writes: Vec<Hotspot<String>>,
    /// Addresses of clients.
    pub clients: Vec<Hotspot<IpAddr>>,
}

/// The default number of entries to report.
pub const SHOWN: usize = 10;

impl Default for HotspotTracker {
    fn default() -> HotspotTracker {
        HotspotTracker {
            shown: AtomicUsize::new(SHOWN),
            windows: Windows::default(),
        }
    }
}

impl HotspotTracker {
    /// Sets the number of entries to report in each list. 0 disables tracking.
    pub fn show(&self, count: usize) {
        self.shown.store(count.min(MAX_TRACKED), Ordering::Relaxed);
    }

    /// The number of entries reported in each list.
    pub fn shown(&self) -> usize {
        self.shown.load(Ordering::Relaxed)
    }

    /// Records a sampled request with its weight, and its path if it has one.
    pub(crate) fn note(
        &self,
        access: Access,
        path: Option<&str>,
        client: IpAddr,
        (weight, bytes): (u32, usize),
        now_ms: i64,
    ) {
        if self.shown() == 0 {
            return;
        }
        let count = TrafficCount {
            requests: weight.into(),
            bytes: u64::from(weight) * bytes as u64,
        };
        let mut window = self.windows.current(now_ms);
        window.clients.add(&octets(client), count);
        if let Some(path) = path {
            window.add_path(access, path, count);
        }
    }

    /// Records an additional path of the same request.
    pub(crate) fn note_path(&self, access: Access, path: &str, weight: u32, now_ms: i64) {
        if self.shown() == 0 {
            return;
        }
        let count = TrafficCount {
            requests: weight.into(),
            bytes: 0,
        };
        self.windows.current(now_ms).add_path(access, path, count);
    }

    /// Reports the busiest paths and clients of the last 10 to 20 seconds.
    pub fn view(&self, now_ms: i64) -> HotspotReport {
        let shown = self.shown();
        let (windows, seconds) = self.windows.recent(now_ms);
        let both = |of: fn(&SamplingWindow) -> &TopKCounter| {
            let [before, current] = windows.each_ref().map(of);
            let mut all = before.entries.clone();
            for entry in &current.entries {
                match all.iter_mut().find(|other| other.key == entry.key) {
                    Some(other) => {
                        other.count.add(entry.count);
                        other.inherited += entry.inherited;
                    }
                    None => all.push(entry.clone()),
                }
            }
            let missed = before.missed() + current.missed();
            all.retain(|entry| entry.own() > missed);
            all
        };
        let (reads, writes) = (both(|window| &window.reads), both(|window| &window.writes));
        let clients = both(|window| &window.clients);
        let path = |key: Vec<u8>| String::from_utf8_lossy(&key).into_owned();
        HotspotReport {
            reads: top(reads, shown, seconds, path),
            writes: top(writes, shown, seconds, path),
            clients: top(clients, shown, seconds, address),
        }
    }
}

fn octets(client: IpAddr) -> [u8; 16] {
    match client {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

fn address(octets: Vec<u8>) -> IpAddr {
    let octets = <[u8; 16]>::try_from(octets).expect("an address key has 16 bytes");
    Ipv6Addr::from(octets).to_canonical()
}

fn top<K>(
    mut all: Vec<TopKEntry>,
    shown: usize,
    seconds: f64,
    key: impl Fn(Vec<u8>) -> K,
) -> Vec<Hotspot<K>> {
    all.sort_unstable_by(|a, b| (b.own(), &a.key).cmp(&(a.own(), &b.key)));
    let first = all.into_iter().take(shown).map(|entry| Hotspot {
        requests: entry.own() as f64 / seconds,
        bytes: entry.count.bytes as f64 / seconds,
        key: key(entry.key),
    });
    first.collect()
}

impl SamplingWindow {
    fn add_path(&mut self, access: Access, path: &str, count: TrafficCount) {
        let paths = match access {
            Access::Read => &mut self.reads,
            Access::Write => &mut self.writes,
        };
        if path.len() <= MAX_PATH_BYTES {
            paths.add(path.as_bytes(), count);
        } else {
            let mut ends = (0..=MAX_PATH_BYTES).rev();
            let end = ends.find(|end| path.is_char_boundary(*end)).unwrap_or(0);
            paths.add(format!("{}{CUT}", &path[..end]).as_bytes(), count);
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct TrafficCount {
    requests: u64,
    bytes: u64,
}

impl TrafficCount {
    fn add(&mut self, more: TrafficCount) {
        self.requests += more.requests;
        self.bytes += more.bytes;
    }
}

#[derive(Debug, Default, Clone)]
struct TopKCounter {
    entries: Vec<TopKEntry>,
}

#[derive(Debug, Clone)]
struct TopKEntry {
    hash: u64,
    count: TrafficCount,
    /// The part of the count inherited from evicted keys, which bounds the overestimate.
    inherited: u64,
    key: Vec<u8>,
}

impl TopKEntry {
    /// A lower bound on the requests for this key.
    fn own(&self) -> u64 {
        self.count.requests - self.inherited
    }
}

impl TopKCounter {
    fn add(&mut self, key: &[u8], count: TrafficCount) {
        let hash = foldhash::fast::FixedState::default().hash_one(key);
        let same = |entry: &&mut TopKEntry| entry.hash == hash && entry.key == key;
        if let Some(entry) = self.entries.iter_mut().find(same) {
            return entry.count.add(count);
        }
        if self.entries.len() < MAX_TRACKED {
            return self.entries.push(TopKEntry {
                hash,
                count,
                inherited: 0,
                key: key.to_vec(),
            });
        }
        // Evict the least frequent key and inherit its count: the new key may have been evicted
        // before.
        let rarest = self.entries.iter_mut().min_by_key(|e| e.count.requests);
        let rarest = rarest.expect("the list is full");
        rarest.hash = hash;
        rarest.key.clear();
        rarest.key.extend_from_slice(key);
        rarest.inherited = rarest.count.requests;
        rarest.count.requests += count.requests;
        rarest.count.bytes = count.bytes;
    }

    /// An upper bound on the requests for any key that is not tracked.
    fn missed(&self) -> u64 {
        let inherited = self.entries.iter().map(|entry| entry.inherited);
        inherited.max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[test]
    fn hot_paths_are_found_among_many_cold_ones() {
        let hottest = HotspotTracker::default();
        for round in 0..10_000 {
            let path = match round % 10 {
                0 | 1 => "/hot".to_owned(),
                2 => "/warm".to_owned(),
                _ => format!("/cold-{round}"),
            };
            let now_ms = round / 10;
            hottest.note(Access::Read, Some(&path), CLIENT, (1, 10), now_ms);
        }
        let view = hottest.view(1000);
        let first: Vec<_> = view.reads.iter().map(|hot| &*hot.key).collect();
        assert_eq!(first, ["/hot", "/warm"]);
        assert_eq!(
            (view.reads[0].requests, view.reads[0].bytes),
            (2000.0, 20_000.0)
        );
        assert_eq!(
            (view.clients.len(), view.clients[0].requests),
            (1, 10_000.0)
        );
        assert_eq!((view.clients[0].key, view.writes.len()), (CLIENT, 0));
        assert!(hottest.windows.current(1000).reads.entries.len() <= MAX_TRACKED);
    }

    #[test]
    fn uniform_load_reports_no_hot_path() {
        let (hottest, mut sampler) = (HotspotTracker::default(), Sampler::new(7));
        let mut note = |round: i64, path: &str| {
            let now_ms = round / 10;
            if let Some(weight) = sampler.next(now_ms) {
                hottest.note(Access::Read, Some(path), CLIENT, (weight, 0), now_ms);
            }
        };
        for round in 0..200_000 {
            note(round, &format!("/{}", round * 7919 % 1009));
        }
        assert_eq!(hottest.view(20_000).reads, []);
        for round in 200_000..400_000 {
            match round % 10 {
                0 => note(round, "/late"),
                _ => note(round, &format!("/{}", round * 7919 % 1009)),
            }
        }
        let reads = hottest.view(40_000).reads;
        assert_eq!((reads.len(), &*reads[0].key), (1, "/late"));
        assert!((800.0..1300.0).contains(&reads[0].requests), "{reads:?}");
    }

    #[test]
    fn old_windows_expire() {
        let hottest = HotspotTracker::default();
        let note = |path, now_ms| hottest.note(Access::Write, Some(path), CLIENT, (1, 0), now_ms);
        let paths = |now_ms| {
            let view = hottest.view(now_ms);
            let paths = view.writes.into_iter().map(|hot| hot.key);
            paths.collect::<Vec<_>>()
        };
        note("/a", 1);
        note("/b", 10_001);
        assert_eq!(paths(10_002), ["/a", "/b"]);
        assert_eq!(paths(20_001), ["/b"]);
        note("/c", 20_002);
        assert_eq!(paths(90_000).len(), 0);
        hottest.show(0);
        note("/d", 90_001);
        assert_eq!(paths(90_002).len(), 0);
    }

    #[test]
    fn long_paths_are_truncated_at_a_char_boundary() {
        let hottest = HotspotTracker::default();
        let path = format!("/{}", "é".repeat(1000));
        hottest.note(Access::Read, Some(&path), CLIENT, (1, 0), 0);
        let shown = &hottest.view(0).reads[0].key;
        assert!(
            shown.ends_with("é…") && shown.len() <= MAX_PATH_BYTES + CUT.len(),
            "{shown}"
        );
    }

    #[test]
    fn low_rates_are_fully_sampled_and_high_rates_are_weighted() {
        let mut sampler = Sampler::new(7);
        for second in 1..100 {
            for _ in 0..FULLY_SAMPLED {
                assert_eq!(sampler.next(second * 1000), Some(1));
            }
            // Skip the rest of the current sampling interval.
            while sampler.left > 1 {
                assert_eq!(sampler.next(second * 1000), None);
            }
            sampler.weight = 1;
        }
        let seen: Vec<u32> = (0..1_000_000)
            .filter_map(|_| sampler.next(200_000))
            .collect();
        let all: u32 = seen.iter().sum();
        assert!((999_000..=1_000_000).contains(&all), "{all}");
        assert!((3500..4500).contains(&seen.len()), "{}", seen.len());
    }
}
