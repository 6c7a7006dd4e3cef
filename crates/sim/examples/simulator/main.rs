//! The simulator. Each command's module describes its options. They share one program, because
//! linking takes a minute.

mod compare;
mod crash_points;
mod detecting_seeds;
mod ensemble;
mod failover;
mod known_failures;
#[cfg(feature = "mutations")]
mod model;
mod mutations;
mod parallel;
mod parity;
#[cfg(feature = "mutations")]
mod protocol;
#[cfg(feature = "mutations")]
mod repair_mutations;
mod storage;

use std::process::ExitCode;

/// A run allocates for each packet.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    match args.next().as_deref() {
        Some("ensemble") => ensemble::main(args, false),
        Some("defaults") => ensemble::main(args, true),
        Some("failover") => failover::main(args),
        Some("storage") => storage::main(args),
        Some("compare") => compare::main(args),
        #[cfg(feature = "mutations")]
        Some("model") => model::main(args),
        #[cfg(feature = "mutations")]
        Some("protocol") => protocol::main(args),
        Some("parity") => parity::main(args),
        Some("mutations") => mutations::main(args),
        Some("crash-points") => crash_points::main(args),
        _ => {
            eprintln!(
                "simulator ensemble|defaults|storage|failover|parity|compare|mutations|model|protocol|crash-points"
            );
            ExitCode::from(2)
        }
    }
}
