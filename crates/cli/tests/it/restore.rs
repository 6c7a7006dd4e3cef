//! `zooid restore` and `zooid recover` with real servers, and their effect on links.

mod accidents;
mod advice;
mod backups;
mod digests;
mod directory;
mod door;
mod forks;
mod into;
mod links;
mod members;
mod recover;
mod reset;
mod servers;
mod sites;
