//! Starts ensemble members for the restore tests.

use std::fs;
use std::path::{Path, PathBuf};

use zooid_ports::free_ports;

use crate::restore::servers::{Server, run, zooid};

/// Members on free ports, with their directories.
pub(crate) struct Ensemble {
    dir: PathBuf,
    /// Each member's quorum, election and client port.
    ports: Vec<[u16; 3]>,
}

impl Ensemble {
    pub(crate) fn new(dir: &Path, count: usize) -> Ensemble {
        let ensemble = Ensemble {
            dir: dir.to_owned(),
            ports: (0..count).map(|_| free_ports()).collect(),
        };
        for id in 1..=count {
            let data = ensemble.data(id);
            fs::create_dir_all(&data).expect("room");
            fs::write(data.join("myid"), id.to_string()).expect("room");
            ensemble.configure(id, &(1..=count).collect::<Vec<_>>());
        }
        ensemble
    }

    pub(crate) fn data(&self, id: usize) -> PathBuf {
        self.dir.join(format!("data{id}"))
    }

    pub(crate) fn config(&self, id: usize) -> PathBuf {
        self.dir.join(format!("zoo{id}.cfg"))
    }

    /// Writes a member's configuration with the given membership.
    pub(crate) fn configure(&self, id: usize, members: &[usize]) {
        let client = self.ports[id - 1][2];
        let mut text = format!(
            "tickTime=200\nmaxSessionTimeout=60000\ninitLimit=50\nsyncLimit=25\nadmin.enableServer=false\nclientPort={client}\ndataDir={}\n",
            self.data(id).display()
        );
        for member in members {
            let [quorum, election, _] = self.ports[member - 1];
            text += &format!("server.{member}=127.0.0.1:{quorum}:{election}\n");
        }
        fs::write(self.config(id), text).expect("room");
    }

    /// Appends lines to a member's configuration. They override earlier ones.
    pub(crate) fn add_settings(&self, id: usize, lines: &str) {
        let text = fs::read_to_string(self.config(id)).expect("readable");
        fs::write(self.config(id), format!("{text}{lines}\n")).expect("room");
    }

    /// Adds the client ports to the membership, so that commands can query the other members.
    pub(crate) fn list_client_ports(&self) {
        for (member, [quorum, election, client]) in (1..).zip(&self.ports) {
            let line = format!("server.{member}=127.0.0.1:{quorum}:{election};{client}");
            (1..=self.ports.len()).for_each(|id| self.add_settings(id, &line));
        }
    }

    /// Makes every client port require TLS and a client certificate, and lists the ports in the membership.
    pub(crate) fn require_tls(&self) {
        let init = ["tls", "init", "--member", "127.0.0.1"];
        let (code, said) = run(zooid().args(init).current_dir(&self.dir));
        assert_eq!(code, Some(0), "{said}");
        let dir = self.dir.display();
        let mut lines = format!(
            "ssl.keyStore.location={dir}/tls/127.0.0.1.pem\nssl.trustStore.location={dir}/tls/ca.pem\n"
        );
        for (member, [quorum, election, client]) in (1..).zip(&self.ports) {
            lines += &format!("server.{member}=127.0.0.1:{quorum}:{election};;{client}\n");
        }
        for id in 1..=self.ports.len() {
            let text = fs::read_to_string(self.config(id)).expect("readable");
            let text = text.replace("clientPort=", "secureClientPort=");
            fs::write(self.config(id), text + &lines).expect("room");
        }
    }

    /// Starts an empty member that may found the ensemble without all voters.
    pub(crate) fn found(&self, id: usize) -> Server {
        fs::write(self.data(id).join("initialize"), "").expect("room");
        self.start(id)
    }

    pub(crate) fn start(&self, id: usize) -> Server {
        let mut server = Server::launch(zooid().arg("serve").arg("-c").arg(self.config(id)));
        server.port = self.ports[id - 1][2];
        server
    }
}
