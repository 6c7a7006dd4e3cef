//! Tells a busy leader from a deadlocked one, in an ensemble with real threads and sockets.
//!
//! The watchdog sees every thread of its process, so this binary has only one test.
#![cfg(target_os = "linux")]

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use zooid_config::{Config, ConfigSources};
use zooid_runtime::Server;
use zooid_runtime::net::filtered_socket::Filters;
use zooid_zab::Role;

/// Half of `syncLimit`, so only the failure detector can replace a leader in time.
const TIMEOUT: Duration = Duration::from_secs(60);

fn start(dir: &Path, sid: usize, ports: &[u16]) -> (Runtime, Arc<Server>) {
    std::fs::write(dir.join("myid"), sid.to_string()).unwrap();
    let mut text = format!(
        "dataDir={}\ntickTime=2000\ninitLimit=10\nsyncLimit=60\n",
        dir.display()
    );
    for (sid, ports) in (1..).zip(ports.chunks(3)) {
        text += &format!(
            "server.{sid}=127.0.0.1:{}:{};127.0.0.1:{}\n",
            ports[0], ports[1], ports[2]
        );
    }
    let sources = ConfigSources {
        text: Some(text.into_bytes()),
        ..ConfigSources::default()
    };
    let config = Config::load(sources)
        .unwrap_or_else(|error| panic!("{error}"))
        .config;
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let (started, server) = mpsc::channel();
    let application = |server| async move { started.send(server).unwrap() };
    runtime.spawn(zooid_runtime::startup::run::serve(
        config,
        Filters::default(),
        std::future::pending(),
        application,
    ));
    (runtime, server.recv_timeout(TIMEOUT).unwrap())
}

fn wait_for<T>(mut find: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(start.elapsed() < TIMEOUT, "no leader was elected");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_busy_leader_stays_and_a_deadlocked_one_is_replaced() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let ports = zooid_ports::free_ports::<9>();
    let members = [1, 2, 3].map(|sid| start(dirs[sid - 1].path(), sid, &ports));
    let servers = members.each_ref().map(|member| &member.1);
    let roles = || servers.map(|server| server.member_state().unwrap().status.role);
    let leads = |role: &Role| matches!(role, Role::Leading { serving: true, .. });
    let serves = |role: &Role| leads(role) || matches!(role, Role::Following { serving: true, .. });
    let before = wait_for(|| Some(roles()).filter(|roles| roles.iter().all(serves)));
    let leader = servers[before.iter().position(leads).unwrap()];

    // This blocks the core, and with it the only worker.
    let _tree = leader.shared.tree.write();
    let start = Instant::now();
    while start.elapsed() < Duration::from_millis(1500) {
        std::hint::spin_loop();
    }
    assert_eq!(roles(), before);

    let start = Instant::now();
    wait_for(|| (roles().into_iter().filter(leads).count() == 2).then_some(()));
    println!("replaced after {:?}", start.elapsed());
}
