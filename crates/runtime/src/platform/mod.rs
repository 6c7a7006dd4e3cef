//! Wraps the operating system, with its clocks and its service manager, for the server, `zooid-ops` and the `zooid` binary.
//!
//! `linux` and `portable` export the same items. `portable` serves macOS, and is also compiled on Linux for its tests.

pub mod clock;
pub(crate) mod file_stamp;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(target_os = "linux", allow(dead_code, unreachable_pub))]
mod portable;
pub mod systemd;

#[cfg(target_os = "linux")]
pub use linux::{files::*, listener::*, processes::*, resources::*, system::*, writeback::*};
#[cfg(not(target_os = "linux"))]
pub use portable::*;

/// An entry of the process table.
#[derive(Debug, PartialEq, Eq)]
pub struct Process {
    /// The PID.
    pub id: i32,
    /// The parent's PID.
    pub parent: i32,
    /// The process group ID.
    pub group: i32,
    /// The session ID.
    pub session: i32,
    /// The start of the program's name, if the system lists it.
    pub name: Option<String>,
    /// An opaque value that is derived from the start time, to detect PID reuse.
    pub started: u64,
    /// Whether the process is a zombie.
    pub has_ended: bool,
}

/// The process that owns a listening socket.
#[non_exhaustive]
pub struct ListeningProcess {
    /// The PID.
    pub id: u32,
    /// The environment variables that it started with.
    pub environment: Vec<(String, String)>,
    /// When it started.
    pub started: std::time::SystemTime,
}

/// A thread of this process.
#[derive(Debug)]
pub struct Thread {
    /// The kernel's thread ID.
    pub id: String,
    /// The thread's name.
    pub name: String,
    /// R for running, S for sleeping, D for waiting for I/O.
    pub state: Option<String>,
    /// The kernel function in which the thread is blocked.
    pub waits_in: String,
}

/// The memory that this process can still allocate, under the tightest limit of the machine and its cgroups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FreeMemory {
    pub(crate) limit: u64,
    /// Includes the cache that the kernel can reclaim.
    pub(crate) free: u64,
}

/// The size of this process. Values that the operating system does not report are absent.
#[derive(Debug, Default)]
pub struct ProcessSize {
    /// Resident memory.
    pub resident_bytes: Option<f64>,
    /// Virtual memory.
    pub virtual_bytes: Option<f64>,
    /// The number of threads.
    pub threads: Option<f64>,
}
