//! Tests configurations that left Apache ZooKeeper insecure, listed in `docs/internals/past-bugs.md`.

use zooid_config::{Config, ConfigSources};

#[test]
fn cve_2026_59969_names_of_members_are_checked_in_fips_mode_too() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "1").unwrap();
    for fips in ["", "fips-mode=true\n", "fips-mode=false\n"] {
        let text = format!(
            "{fips}sslQuorum=true\nssl.quorum.keyStore.location=/a.pem\nssl.quorum.trustStore.location=/b.pem\n\
             dataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n",
            dir.path().display()
        );
        let loaded = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let tls = loaded.unwrap().config.ensemble.unwrap().tls.unwrap().tls;
        assert!(tls.check_server_name && tls.check_client_name, "{fips}");
    }
}
