//! Finds the process that listens on a TCP address.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use super::processes::{other_processes, process};
use super::resources::TICKS_PER_SECOND;
use crate::platform::ListeningProcess;

/// The state `TCP_LISTEN` in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// Returns the process that accepts connections to a local address, if the current user may inspect it.
pub fn listening_process(address: SocketAddr) -> Option<ListeningProcess> {
    let read = |table| fs::read_to_string(table).unwrap_or_default();
    let table = ["/proc/net/tcp", "/proc/net/tcp6"].map(read).concat();
    let mut sockets = table.lines().filter_map(parse_listener);
    let (_, inode) = sockets.find(|(bound, _)| {
        bound.port() == address.port()
            && (bound.ip().is_unspecified() || bound.ip() == address.ip())
    })?;
    let socket = PathBuf::from(format!("socket:[{inode}]"));
    let id = other_processes().into_iter().find(|id| {
        let descriptors = fs::read_dir(format!("/proc/{id}/fd")).into_iter();
        let mut descriptors = descriptors.flatten().flatten();
        descriptors.any(|one| fs::read_link(one.path()).is_ok_and(|target| target == socket))
    })?;
    let environment = fs::read(format!("/proc/{id}/environ")).ok()?;
    let environment = String::from_utf8_lossy(&environment);
    let variables = environment
        .split('\0')
        .filter_map(|one| one.split_once('='));
    Some(ListeningProcess {
        id,
        environment: variables
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        started: start_time(id)?,
    })
}

/// Returns the address and the inode of a listening socket.
fn parse_listener(line: &str) -> Option<(SocketAddr, &str)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = fields[..] else {
        return None;
    };
    let (ip, port) = local.split_once(':')?;
    // The kernel prints the address as 32-bit words in host byte order.
    let mut bytes = Vec::new();
    for at in (0..ip.len()).step_by(8) {
        bytes.extend(
            u32::from_str_radix(ip.get(at..at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        );
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(v6) => IpAddr::from(<[u8; 16]>::try_from(v6).ok()?).to_canonical(),
    };
    Some((
        SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?),
        inode,
    ))
}

fn start_time(id: u32) -> Option<SystemTime> {
    let started = process(id.try_into().ok()?)?.started as f64 / TICKS_PER_SECOND;
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let uptime: f64 = uptime.split(' ').next()?.parse().ok()?;
    SystemTime::now().checked_sub(Duration::try_from_secs_f64(uptime - started).ok()?)
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn only_listening_sockets_are_parsed() {
        for (ip, state, expected) in [
            ("0100007F", LISTEN, Some("127.0.0.1:2181 77")),
            (
                "0000000000000000FFFF00000400007F",
                LISTEN,
                Some("127.0.0.4:2181 77"),
            ),
            (
                "00000000000000000000000001000000",
                LISTEN,
                Some("[::1]:2181 77"),
            ),
            ("0100007F", "01", None),
        ] {
            let line = format!(" 0: {ip}:0885 00000000:0000 {state} 0:0 0:0 0 1000 0 77 1");
            let found = parse_listener(&line).map(|(address, inode)| format!("{address} {inode}"));
            assert_eq!(found.as_deref(), expected);
        }
    }
}
