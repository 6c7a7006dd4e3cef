//! `zooid restore` and `zooid recover` with real servers, and their effect on links.

#[path = "restore/accidents.rs"]
mod accidents;
#[path = "restore/advice.rs"]
mod advice;
#[path = "restore/backups.rs"]
mod backups;
#[path = "restore/directory.rs"]
mod directory;
#[path = "restore/door.rs"]
mod door;
#[path = "restore/into.rs"]
mod into;
#[path = "restore/links.rs"]
mod links;
#[path = "restore/members.rs"]
mod members;
#[path = "restore/recover.rs"]
mod recover;
#[path = "support/server.rs"]
mod server;
#[path = "restore/servers.rs"]
mod servers;
#[path = "restore/sites.rs"]
mod sites;
