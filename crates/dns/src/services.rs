//! Tracks the registered services and their instances.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use hickory_proto::rr::Name;

use crate::names::{address_label, domain, label};

/// The host of an instance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// An IP address.
    Address(IpAddr),
    /// A host name that the client must resolve.
    Name(Name),
}

impl Host {
    /// Parses an IP address or a host name. `ending` is appended to a name without a dot.
    ///
    /// # Errors
    /// The name is invalid or too long.
    pub fn parse(text: &str, ending: Option<&Name>) -> Result<Host, String> {
        let text = text.trim();
        let bare = text
            .strip_prefix('[')
            .and_then(|text| text.strip_suffix(']'));
        if let Ok(address) = bare.unwrap_or(text).parse() {
            return Ok(Host::Address(address));
        }
        let name = domain(text)?;
        match ending {
            Some(ending) if !text.contains('.') => {
                let longer = name.append_name(ending);
                let longer = longer.map_err(|_| format!("{text:?} is too long in {ending}"));
                longer.map(Host::Name)
            }
            _ => Ok(Host::Name(name)),
        }
    }
}

/// A service instance that accepts requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    /// The instance's host.
    pub host: Host,
    /// The instance's port. Without one, it has no SRV record.
    pub port: Option<u16>,
    /// The SRV priority. Clients use the reachable instances with the lowest value.
    pub priority: u16,
    /// The instance's relative share of the clients.
    pub weight: u16,
    /// The strings of the TXT record. Strings longer than 255 bytes are omitted.
    pub text: Vec<String>,
}

impl Instance {
    /// Creates an instance with the default priority and weight.
    pub fn new(host: Host) -> Instance {
        Instance {
            host,
            port: None,
            priority: 0,
            weight: 1,
            text: Vec::new(),
        }
    }
}

/// An instance with its DNS labels.
#[derive(Debug)]
pub(crate) struct LabeledInstance {
    pub(crate) id: String,
    pub(crate) instance: Instance,
    /// The label for the instance ID, if the ID can be converted to one.
    label: Option<String>,
    /// The label for the instance's IP address.
    pub(crate) address_label: Option<String>,
}

impl LabeledInstance {
    pub(crate) fn new(id: &str, instance: Instance) -> LabeledInstance {
        let address_label = match instance.host {
            Host::Address(address) => Some(address_label(address)),
            Host::Name(_) => None,
        };
        LabeledInstance {
            id: id.to_owned(),
            instance,
            label: label(id),
            address_label,
        }
    }
}

/// The instances of one node.
#[derive(Debug, Default)]
pub(crate) struct Service {
    pub(crate) instances: BTreeMap<String, LabeledInstance>,
    /// Round-robin counters, one per record type. Clients alternate A and AAAA queries, so with a
    /// shared counter each type would skip instances.
    turns: [AtomicUsize; 4],
}

impl Service {
    pub(crate) fn all(&self) -> Vec<&LabeledInstance> {
        self.instances.values().collect()
    }

    /// Returns the instances with this label. Address labels take precedence over instance IDs,
    /// because SRV records point to them.
    pub(crate) fn called(&self, label: &str) -> Vec<&LabeledInstance> {
        let those = |of: fn(&LabeledInstance) -> &Option<String>| -> Vec<&LabeledInstance> {
            let all = self.instances.values();
            all.filter(|one| of(one).as_deref() == Some(label))
                .collect()
        };
        let there = those(|one| &one.address_label);
        match there.is_empty() {
            true => those(|one| &one.label),
            false => there,
        }
    }

    /// Increments the response counter for a record type and returns its previous value.
    pub(crate) fn next_response_index(&self, kind: usize) -> usize {
        self.turns[kind % self.turns.len()].fetch_add(1, Ordering::Relaxed)
    }
}

/// The current services. A service without instances does not exist in the zone.
#[derive(Debug, Default)]
pub struct Services {
    /// The services by label and then by node name, because several nodes can map to one label.
    pub(crate) labels: BTreeMap<String, BTreeMap<String, Service>>,
    /// The `czxid` of each service node, with or without instances, in the same layout.
    created: BTreeMap<String, BTreeMap<String, i64>>,
    /// A change counter, which is the SOA serial.
    pub(crate) serial: u32,
    /// Whether services may exist that could not be read.
    pub is_incomplete: bool,
}

impl Services {
    /// Adds or updates an instance. `None` removes one that is deleted or not accepting requests.
    ///
    /// Returns `false` and ignores the service if its name cannot be converted to a label.
    pub fn set(&mut self, service: &str, id: &str, instance: Option<Instance>) -> bool {
        let Some(label) = label(service) else {
            return false;
        };
        self.serial = self.serial.wrapping_add(1);
        if let Some(instance) = instance {
            let nodes = self.labels.entry(label).or_default();
            let node = nodes.entry(service.to_owned()).or_default();
            node.instances
                .insert(id.to_owned(), LabeledInstance::new(id, instance));
            return true;
        }
        if let Some(nodes) = self.labels.get_mut(&label) {
            if let Some(node) = nodes.get_mut(service) {
                node.instances.remove(id);
                if node.instances.is_empty() {
                    nodes.remove(service);
                }
            }
            if nodes.is_empty() {
                self.labels.remove(&label);
            }
        }
        true
    }

    /// Records the `czxid` of a service node, or its deletion if `czxid` is `None`.
    ///
    /// If several nodes map to one label, the oldest owns it, even while it has no instances.
    /// Returns the owner and the node that it shadows, if this node is one of the two.
    pub fn set_created(&mut self, service: &str, czxid: Option<i64>) -> Option<(String, String)> {
        let label = label(service)?;
        self.serial = self.serial.wrapping_add(1);
        let Some(czxid) = czxid else {
            let nodes = self.created.get_mut(&label)?;
            nodes.remove(service);
            if nodes.is_empty() {
                self.created.remove(&label);
            }
            return None;
        };
        let before = self.owner(&label).map(str::to_owned);
        let nodes = self.created.entry(label.clone()).or_default();
        if nodes.insert(service.to_owned(), czxid) == Some(czxid) {
            return None;
        }
        let before = before?;
        let owner = self.owner(&label)?.to_owned();
        let hidden = if owner == service { &before } else { service };
        (owner != hidden).then(|| (owner, hidden.to_owned()))
    }

    /// Returns the oldest node with this label. On a tie, the node whose name equals the label
    /// wins.
    fn owner(&self, label: &str) -> Option<&str> {
        let nodes = self.created.get(label)?.iter();
        let oldest = nodes.min_by_key(|(name, czxid)| (**czxid, *name != label));
        oldest.map(|(name, _)| &**name)
    }

    /// Returns the number of services.
    pub fn len(&self) -> usize {
        self.labels.values().map(BTreeMap::len).sum()
    }

    /// Returns whether there are no services.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    /// Returns the service of the oldest node with this label. If no `czxid` is known, it prefers
    /// the node whose name equals the label, and then the first by name.
    pub(crate) fn get(&self, label: &str) -> Option<&Service> {
        let nodes = self.labels.get(label)?;
        match self.owner(label) {
            Some(owner) => nodes.get(owner),
            None => nodes.get(label).or_else(|| nodes.values().next()),
        }
    }

    /// Whether removing this instance would remove its service.
    pub fn is_only_instance(&self, service: &str, id: &str) -> bool {
        let found = label(service).and_then(|it| self.labels.get(&it)?.get(service));
        found.is_some_and(|it| it.instances.keys().eq([id]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_addresses_or_names() {
        let ending = domain("example.org").unwrap();
        let parse = |text: &str| Host::parse(text, Some(&ending));
        let address = |text: &str| Ok(Host::Address(text.parse().unwrap()));
        let name = |text: &str| Ok(Host::Name(domain(text).unwrap()));
        assert_eq!(parse("10.0.0.5 "), address("10.0.0.5"));
        assert_eq!(parse("[fd00::5]"), address("fd00::5"));
        assert_eq!(parse("web1"), name("web1.example.org"));
        assert_eq!(parse("web1."), name("web1"));
        assert_eq!(parse("web1.other.org"), name("web1.other.org"));
        assert!(parse("web1:80").is_err());
        assert_eq!(Host::parse("web1", None), name("web1"));
    }

    #[test]
    fn the_oldest_node_keeps_its_name() {
        let at = |last| Some(Instance::new(Host::Address([10, 0, 0, last].into())));
        let first = |services: &Services| Some(services.get("web")?.all()[0].id.clone());
        let conflict = Some(("Web".to_owned(), "web".to_owned()));
        for nodes in [[("Web", 1), ("web", 2)], [("web", 2), ("Web", 1)]] {
            let mut services = Services::default();
            let said = nodes.map(|(node, czxid)| services.set_created(node, Some(czxid)));
            assert_eq!(said, [None, conflict.clone()]);
            assert_eq!(services.set_created("web", Some(2)), None, "said once");
            services.set("web", "newer", at(2));
            assert_eq!(first(&services), None);
            services.set("Web", "older", at(1));
            assert_eq!(first(&services).as_deref(), Some("older"));
            services.set("Web", "older", None);
            services.set_created("Web", None);
            assert_eq!(first(&services).as_deref(), Some("newer"));
        }
    }

    #[test]
    fn who_is_written_like_its_label_has_it() {
        let mut services = Services::default();
        let at = |last| Some(Instance::new(Host::Address([10, 0, 0, last].into())));
        let first = |services: &Services| Some(services.get("a-b")?.all()[0].id.clone());
        assert!(services.set("a.b", "dot", at(1)));
        assert!(services.set("a:b", "colon", at(2)));
        assert_eq!(first(&services).as_deref(), Some("dot"));
        assert!(services.set("a-b", "hyphen", at(3)));
        assert_eq!(first(&services).as_deref(), Some("hyphen"));
        assert_eq!(services.len(), 3);
        for (node, id) in [("a-b", "hyphen"), ("a.b", "dot"), ("a:b", "colon")] {
            assert!(services.set(node, id, None));
        }
        assert_eq!(first(&services), None);
        assert!(services.is_empty());
        assert!(!services.set("", "a", at(4)));
    }
}
