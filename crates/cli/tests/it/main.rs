//! The integration tests of `zooid-cli`.

mod backup;
mod bounds;
mod certificates;
mod embedded;
mod history;
mod passwd;
mod restore;
mod serve;
mod server;
mod tls;
