//! Runs the echo server. `echo [SIZE [LOG_DIR REPLICAS]]` prints its address and serves until standard input closes.

use std::io::{Read, Write};
use tokio::net::TcpSocket;
use zooid_bench::echo::{EchoLog, serve_with_log};

/// The backlog must absorb a connection storm.
const BACKLOG: u32 = 4096;

fn main() -> anyhow::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let size = args.first().map_or(Ok(100), |size| size.parse())?;
    let log = match &args[..] {
        [] | [_] => None,
        [_, dir, replicas] => Some(EchoLog::create(dir.as_ref(), replicas.parse()?)?),
        _ => anyhow::bail!("usage: echo [SIZE [LOG_DIR REPLICAS]]"),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let listener = runtime.block_on(async {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        socket.listen(BACKLOG)
    })?;
    println!("{}", listener.local_addr()?);
    std::io::stdout().flush()?;
    runtime.spawn(serve_with_log(listener, size, log));
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}
