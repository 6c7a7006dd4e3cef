//! Forwards loopback connections through a delay.

use crate::queue::DelayQueue;
use anyhow::Context;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::thread;

pub(crate) fn serve(ports: &str) -> anyhow::Result<()> {
    let (port, target) = ports.split_once(':').context("expected PORT:TARGET_PORT")?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.parse()?))?;
    let target: u16 = target.parse()?;
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // A member that is not listening yet looks like one that closes the connection.
            if let Ok(far) = TcpStream::connect((Ipv4Addr::LOCALHOST, target)) {
                let _ = forward(&near, &far).and_then(|()| forward(&far, &near));
            }
        }
    });
    Ok(())
}

fn forward(from: &TcpStream, to: &TcpStream) -> io::Result<()> {
    let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
    to.set_nodelay(true)?;
    let queue = DelayQueue::start(move |bytes: Vec<u8>| {
        if bytes.is_empty() || to.write_all(&bytes).is_err() {
            let _ = to.shutdown(Shutdown::Both);
        }
    });
    thread::spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            queue.push(buffer[..count].to_vec());
        }
        queue.push(Vec::new());
    });
    Ok(())
}
