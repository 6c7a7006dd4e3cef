//! Serves registered services as a DNS zone by computing the response to each query.
//!
//! | name | records |
//! |---|---|
//! | the zone | SOA, NS |
//! | `SERVICE` | A and AAAA of all instances, SRV, TXT; CNAME if all instances have host names |
//! | `_SERVICE._tcp` | SRV, TXT |
//! | `ID.SERVICE` | the same as `SERVICE` for one instance |
//! | `10-0-0-5.SERVICE` | the instances at that address; used as the target of SRV records |
//!
//! - `names`: the mapping from node names to DNS labels
//! - `services`: the registered instances
//! - `order`: the load-balancing strategies
//! - `zone`: record lookup
//! - `answer`: query decoding and response encoding

mod answer;
mod load_balancing;
mod names;
mod query;
pub mod server;
mod services;
mod zone;

pub use answer::MAX_UDP_BYTES;
pub use hickory_proto::rr::Name;
pub use load_balancing::Strategy;
pub use names::{domain, label};
pub use query::{QueryContext, QueryTransport};
pub use services::{Host, Instance, Services};
pub use zone::Zone;
