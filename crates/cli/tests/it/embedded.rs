//! Tests an embedded server on the data of the `zooid` binary.

use std::time::{Duration, Instant};

use zooid_client::Security;
use zooid_config::{Config, ConfigSources};
use zooid_probe::Prober;

use crate::server::{Server, zooid};

const DEADLINE: Duration = Duration::from_secs(120);

/// Otherwise it would always lag the other members.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_reloading_reports_its_policy_version() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::alone(dir.path(), &[]);
    let reload = ["reload", "--set", "maxCnxns=101", "--data-dir"];
    let output = zooid()
        .args(reload)
        .arg(dir.path())
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    drop(server);

    let address = zooid_ports::free_address([127, 0, 0, 1]);
    let text = format!(
        "dataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false",
        dir.path().display(),
        address.port()
    );
    let sources = ConfigSources {
        text: Some(text.into_bytes()),
        ..ConfigSources::default()
    };
    let config = Config::load(sources).expect("it is valid").config;
    let mut prober =
        Prober::new(Some(&address.to_string()), None, 0, Security::default()).expect("an address");
    let (sender, version) = tokio::sync::oneshot::channel();
    let probe = async move {
        let start = Instant::now();
        while start.elapsed() < DEADLINE {
            let survey = prober.survey().await;
            if let Some(access) = survey.reports().find_map(|(_, it)| it.access.as_ref()) {
                return sender.send(access.version).expect("the test waits");
            }
        }
    };
    zooid_server::serve(config, probe).await.expect("it starts");
    assert!(version.await.expect("a report") > 0);
}
