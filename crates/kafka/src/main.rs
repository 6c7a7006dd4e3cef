//! `zooid-kafka` replicates an ensemble through Kafka topics. `zooid link to-kafka` and `zooid link from-kafka` run it.
//!
//! - [`args`]: the commands; [`brokers`] and [`settings`]: the options for connecting to Kafka
//! - [`client`], [`reader`] and [`failure`]: requests, fetches and errors of librdkafka
//! - [`to_kafka`]: source to topic, with [`sender`], [`node_cache`] and [`parent_counters`]
//! - [`from_kafka`]: topics to target, with [`merge`] and [`topic_tree`]
//! - [`message`]: the message format; [`topic`]: topic metadata and reads

mod args;
mod brokers;
mod client;
mod failure;
mod from_kafka;
mod merge;
mod message;
mod node_cache;
mod parent_counters;
mod reader;
mod sender;
mod settings;
mod to_kafka;
mod topic;
mod topic_tree;

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tracing_subscriber::EnvFilter;

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Replicate an ensemble to Kafka topics, and from there to another ensemble.
#[derive(Parser)]
#[command(name = "zooid-kafka", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    ToKafka(Box<args::ToKafkaArgs>),
    FromKafka(Box<args::FromKafkaArgs>),
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    // This disables OpenSSL's exit handler, which would free memory that librdkafka's threads still use.
    openssl_sys::init();
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false)
        .init();
    let result = match cli.command {
        Command::ToKafka(args) => args.run(),
        Command::FromKafka(args) => args.run(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        }
    }
}
