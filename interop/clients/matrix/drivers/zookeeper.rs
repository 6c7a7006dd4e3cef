//! Drives the crate `zookeeper`, which has no multi. ../driver.py defines the protocol.

use std::time::Duration;
use std::{env, io, panic, process, thread};

use zookeeper::{Acl, CreateMode, WatchedEvent, ZkResult, ZooKeeper};

fn call(zk: &ZooKeeper, op: &str, path: &str, data: Vec<u8>) -> ZkResult<String> {
    let acl = Acl::open_unsafe().clone();
    match op {
        "ephemeral" => zk.create(&format!("{path}/e"), data, acl, CreateMode::Ephemeral),
        "create" => zk.create(
            &format!("{path}/n"),
            data,
            acl,
            CreateMode::PersistentSequential,
        ),
        "set" => Ok(zk.set_data(path, data, None)?.data_length.to_string()),
        _ => Ok(String::from_utf8_lossy(&zk.get_data(path, false)?.0).into_owned()),
    }
}

fn main() {
    // The client is unusable after a panic of its I/O thread.
    panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        process::exit(101);
    }));
    let args: Vec<String> = env::args().collect();
    let timeout = Duration::from_millis(args[2].parse().unwrap());
    let zk = &ZooKeeper::connect(&args[1], timeout, |_: WatchedEvent| {}).unwrap();
    // `connect` does not wait for the session.
    while zk.exists("/", false).is_err() {
        thread::sleep(Duration::from_millis(100));
    }
    println!("ready");
    thread::scope(|calls| {
        for line in io::stdin().lines().map(Result::unwrap) {
            calls.spawn(move || {
                let words: Vec<&str> = line.split(' ').collect();
                let (path, data) = (words[1], vec![0; words[2].parse().unwrap()]);
                match call(zk, words[0], path, data) {
                    Ok(value) => println!("{path} ok {value}"),
                    Err(error) => println!("{path} error {}", error as i32),
                }
            });
        }
    });
}
