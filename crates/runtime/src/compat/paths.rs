//! Re-exports the modules that have moved or were renamed, under their released paths.

pub(crate) mod at_root {
    pub use crate::ensemble::config_files;
    pub use crate::net::foreign_protocols as strangers;
    pub use crate::platform::clock;
    pub use crate::platform::systemd;
    pub use crate::resources::descriptors;
    pub use crate::resources::memory_limit as memory;
    pub use crate::security::admin_token;
    pub use crate::security::audit;
    pub use crate::security::logins;
    pub use crate::security::visibility;
    pub use crate::settings::log_level;
    pub use crate::settings::reload;
    pub use crate::startup::admission;
    pub use crate::startup::build;
    pub use crate::startup::claim;
    pub use crate::startup::initial_acls as owners;
    pub use crate::startup::joining;
    pub use crate::startup::open;
    pub use crate::startup::run;
    pub use crate::state::error;
    pub use crate::state::testing;
    pub use crate::storage::disk;
    pub use crate::storage::purge;
    pub use crate::storage::snapshots;
    pub use crate::storage::space;
    pub use crate::tasks::inbox;
    pub use crate::tasks::local_client as operator;
    pub use crate::tasks::peer_connection as link;
}

pub(crate) mod in_admin {
    pub use crate::admin::context as ask;
    pub use crate::admin::peer_queries as others;
    pub use crate::admin::state_dump as quit;
    pub use crate::admin::zooid_metrics as own;
}

pub(crate) mod in_ensemble {
    pub use crate::ensemble::listeners as members;
    pub use crate::ensemble::peer_auth as entrance;
    pub use crate::ensemble::peer_network as net;
    pub use crate::ensemble::sasl_credentials as logins;
    pub use crate::ensemble::unreachable_peers as unreached;
    pub use crate::ensemble::warning_limiter as remarks;
}

pub(crate) mod in_net {
    pub use crate::clients;
    pub use crate::net::connection_limits as places;
    pub use crate::net::filtered_socket as wire;
    pub use crate::net::memory_budget as room;
    pub use crate::net::rejection_log as refusals;
    pub use crate::net::resolver as names;
    pub use crate::net::tls_accept as greet;
}

pub(crate) mod in_security {
    pub use crate::security::certificates::TlsContexts as Security;
    pub use crate::security::certificates::{
        TlsContexts, leave_no_core_dumps, settings, tls_configs, tls_ports, weak_certificates,
    };
}
