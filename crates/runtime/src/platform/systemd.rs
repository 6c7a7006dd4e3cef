//! Reports the server's status to systemd when it runs in a `Type=notify` unit.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use zooid_zab::Role;

/// The environment variable that names systemd's notification socket.
const SOCKET: &str = "NOTIFY_SOCKET";

/// Reports that clients can connect, which starts the units ordered after this one.
pub fn ready(role: Option<Role>) {
    // If this message were dropped, systemd would wait forever.
    let may_wait = true;
    notify(&format!("READY=1\nSTATUS={}", describe(role)), may_wait);
}

/// Reports a member's new role.
pub fn changed(role: Role) {
    notify(&format!("STATUS={}", describe(Some(role))), false);
}

/// Reports that the server is stopping.
pub fn stopping() {
    notify("STOPPING=1\nSTATUS=Stopping", false);
}

/// Returns the text for `systemctl status`. A standalone server has no role.
fn describe(role: Option<Role>) -> String {
    match role {
        None => "Serving clients".to_owned(),
        Some(Role::Looking) => "Looking for a leader".to_owned(),
        Some(Role::Leading { serving, .. }) => match serving {
            true => "Leading, serving clients".to_owned(),
            false => "Leading, waiting for a quorum".to_owned(),
        },
        Some(Role::Following {
            leader, serving, ..
        }) => learner("Following", leader, serving),
        Some(Role::Observing {
            leader, serving, ..
        }) => learner("Observing", leader, serving),
    }
}

fn learner(does: &str, leader: i64, serving: bool) -> String {
    let what = match serving {
        true => "serving clients",
        false => "synchronising",
    };
    format!("{does} server {leader}, {what}")
}

/// Sends a notification. A failure is only logged, because the server does not depend on systemd.
fn notify(state: &str, may_wait: bool) {
    let Some(socket) = std::env::var_os(SOCKET).filter(|socket| !socket.is_empty()) else {
        return;
    };
    if let Err(error) = send(&socket, state, may_wait) {
        let socket = socket.display();
        tracing::warn!(state, %socket, %error, "cannot notify systemd through {SOCKET}");
    }
}

/// Sends one datagram. A name that starts with `@` is in the abstract socket namespace.
fn send(socket: &OsStr, state: &str, may_wait: bool) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => crate::platform::abstract_address(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(!may_wait)?;
    sender.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    fn receive(listener: &UnixDatagram) -> String {
        let mut buffer = [0; 100];
        let length = listener.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn notifications_reach_path_and_abstract_sockets() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("notify");
        let listener = UnixDatagram::bind(&file).unwrap();
        send(file.as_os_str(), "READY=1", true).unwrap();
        assert_eq!(receive(&listener), "READY=1");

        let name = format!("zooid-test-{}", std::process::id());
        let address = crate::platform::abstract_address(name.as_bytes()).unwrap();
        let listener = UnixDatagram::bind_addr(&address).unwrap();
        send(OsStr::new(&format!("@{name}")), "STOPPING=1", false).unwrap();
        assert_eq!(receive(&listener), "STOPPING=1");
    }

    #[test]
    fn a_socket_that_is_gone_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert!(send(dir.path().join("none").as_os_str(), "READY=1", true).is_err());
    }

    #[test]
    fn a_member_tells_whom_it_follows() {
        let role = |serving| Role::Following {
            leader: 3,
            epoch: 1,
            serving,
        };
        assert_eq!(
            describe(Some(role(true))),
            "Following server 3, serving clients"
        );
        assert_eq!(
            describe(Some(role(false))),
            "Following server 3, synchronising"
        );
    }
}
