//! The smallest server that replicates and syncs each write before it replies. It has no tree,
//! sessions or checksums, so it shows what a machine allows, and what each design of the write path
//! costs.
//!
//! `limit [--buffered] [--hand-back | --finish] [--wait | --overlap] DIR PORT...` runs one
//! process per loopback port. The last one leads. Only `zooid bench set` and `create` get meaningful replies.

#[cfg(target_os = "linux")]
mod log;
#[cfg(target_os = "linux")]
mod replica;
#[cfg(target_os = "linux")]
mod server;

fn main() -> anyhow::Result<()> {
    #[cfg(target_os = "linux")]
    return server::main();
    #[cfg(not(target_os = "linux"))]
    anyhow::bail!("the minimal server needs Linux")
}
