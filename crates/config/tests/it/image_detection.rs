//! Tests image detection for every pair of an active image and one that left stray state.

use std::path::Path;

use tempfile::TempDir;
use zooid_config::container::{DetectedImage, Image, Volumes, detect, read_variables};

type Variable = (&'static str, &'static str);

/// What a container that was set up for an image looks like.
struct Setup {
    image: Image,
    /// A variable that only this image has, and that is harmless to ignore.
    variable: Variable,
    members: &'static [Variable],
    security: &'static [Variable],
    data_dir: &'static str,
    log_dir: &'static str,
    file: Option<&'static str>,
}

static SETUPS: [Setup; 3] = [
    Setup {
        image: Image::Official,
        variable: ("ZOO_MY_ID", "1"),
        members: &[
            ("ZOO_SERVERS", "server.1=a:1:2;3 server.2=b:1:2;3"),
            ("ZOO_CFG_EXTRA", "server.1=a:1:2;3 server.2=b:1:2;3"),
            ("ZOO_CFG_EXTRA", "dynamicConfigFile=/conf/members"),
        ],
        security: &[
            ("ZOO_CFG_EXTRA", "secureClientPort=2281"),
            ("ZOO_CFG_EXTRA", "sessionRequireClientSASLAuth=true"),
        ],
        data_dir: "/data",
        log_dir: "/datalog",
        file: Some("/conf/zoo.cfg"),
    },
    Setup {
        image: Image::Bitnami,
        variable: ("ALLOW_ANONYMOUS_LOGIN", "yes"),
        members: &[
            ("ZOO_SERVERS", "a:1:2,b:1:2"),
            ("ZOO_CFG_server_2", "b:1:2"),
        ],
        security: &[
            ("ZOO_ENABLE_AUTH", "yes"),
            ("ZOO_ENABLE_AUTH", "on"),
            ("ZOO_ENABLE_QUORUM_AUTH", "yes"),
            ("ZOO_TLS_CLIENT_ENABLE", "true"),
            ("ZOO_TLS_QUORUM_ENABLE", "true"),
            ("ZOO_CFG_enforce_auth_enabled", "true"),
        ],
        data_dir: "/bitnami/zookeeper/data",
        log_dir: "/bitnami/zookeeper/data",
        file: Some("/opt/bitnami/zookeeper/conf/zoo.cfg"),
    },
    Setup {
        image: Image::Confluent,
        variable: ("ZOOKEEPER_CLIENT_PORT", "2181"),
        members: &[("ZOOKEEPER_SERVERS", "a:1:2;b:1:2")],
        security: &[
            ("ZOOKEEPER_SECURE_CLIENT_PORT", "2281"),
            ("ZOOKEEPER_SSL_QUORUM", "true"),
            (
                "ZOOKEEPER_AUTH_PROVIDER_SASL",
                "a.SASLAuthenticationProvider",
            ),
            ("ZOOKEEPER_CLIENT_PORT_ADDRESS", "127.0.0.1"),
        ],
        data_dir: "/var/lib/zookeeper/data",
        log_dir: "/var/lib/zookeeper/log",
        file: None,
    },
];

fn pairs() -> impl Iterator<Item = (&'static Setup, &'static Setup)> {
    let all = SETUPS
        .iter()
        .flat_map(|own| SETUPS.iter().map(move |other| (own, other)));
    all.filter(|(own, other)| own.image != other.image)
}

fn environment(variables: &[Variable]) -> Vec<(String, String)> {
    let variables = variables.iter();
    variables
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}

struct Container(TempDir);

impl Container {
    fn new() -> Container {
        Container(tempfile::tempdir().unwrap())
    }

    fn with_file(self, path: &str, text: &str) -> Container {
        let path = self.0.path().join(&path[1..]);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
        self
    }

    fn with_log(self, setup: &Setup) -> Container {
        self.with_file(&format!("{}/version-2/log.1", setup.log_dir), "")
    }

    fn with_database(self, setup: &Setup) -> Container {
        let snapshot = format!("{}/version-2/snapshot.0", setup.data_dir);
        self.with_log(setup).with_file(&snapshot, "")
    }

    fn detect(&self, variables: &[Variable]) -> Result<DetectedImage, String> {
        let volumes = Volumes {
            root: self.0.path(),
            has_data_dir_option: false,
        };
        detect(&environment(variables), true, Some(volumes)).map_err(|problem| problem.to_string())
    }

    #[track_caller]
    fn selects(&self, variables: &[Variable], image: Image) {
        let selected = self.detect(variables).map(|detected| detected.image);
        assert_eq!(selected, Ok(Some(image)), "{variables:?}");
    }

    #[track_caller]
    fn refuses(&self, variables: &[Variable], signals: [&str; 2]) {
        let result = self.detect(variables);
        let is_named = |text: &str| result.as_ref().is_err_and(|error| error.contains(text));
        assert!(
            signals.into_iter().all(is_named) && is_named("ZOOID_IMAGE"),
            "{variables:?}: expected {signals:?}, got {result:?}"
        );
    }
}

#[test]
fn a_database_outranks_the_variables_of_another_image() {
    for (own, other) in pairs() {
        // ZooKeeper 3.4 may leave a log without any snapshot.
        for container in [
            Container::new().with_database(own),
            Container::new().with_log(own),
        ] {
            container.selects(&[own.variable, other.variable], own.image);
            match own.image {
                Image::Confluent => {
                    container.refuses(&[other.variable], ["/var/lib/zookeeper/", own.variable.0])
                }
                image => container.selects(&[other.variable], image),
            }
        }
    }
}

#[test]
fn two_databases_stop_the_start() {
    for (own, other) in pairs() {
        let container = Container::new().with_database(own).with_database(other);
        container.refuses(&[own.variable], [own.data_dir, other.data_dir]);
        container.selects(&[("ZOOID_IMAGE", own.image.name())], own.image);
    }
}

#[test]
fn variables_of_two_images_stop_a_first_start() {
    for (own, other) in pairs() {
        Container::new().refuses(
            &[own.variable, other.variable],
            [own.variable.0, other.variable.0],
        );
        Container::new().selects(&[own.variable], own.image);
    }
}

#[test]
fn member_lists_and_security_settings_are_never_dropped() {
    for (own, other) in pairs() {
        for &critical in own.members.iter().chain(own.security) {
            let variables = [critical, own.variable, other.variable];
            Container::new().selects(&variables, own.image);
            Container::new()
                .with_database(own)
                .selects(&variables, own.image);
            let container = Container::new().with_database(other);
            container.refuses(&variables, [critical.0, other.data_dir]);
            if let Some(file) = other.file {
                Container::new()
                    .with_file(file, "")
                    .refuses(&variables, [critical.0, file]);
            }
            let rivals = other.members.iter().chain(other.security);
            for &rival in rivals.filter(|rival| rival.0 != critical.0) {
                Container::new().refuses(&[critical, rival], [critical.0, rival.0]);
            }
        }
    }
}

#[test]
fn naming_an_image_does_not_drop_the_security_settings_of_another() {
    for (own, other) in pairs() {
        for &variable in other.security {
            let problems = read_variables(&environment(&[variable]), own.image).problems;
            let is_named =
                |problem: &zooid_config::Problem| problem.to_string().starts_with(variable.0);
            assert!(problems.iter().any(is_named), "{variable:?}: {problems:?}");
        }
    }
}

#[test]
fn a_mounted_file_is_never_ignored() {
    for (own, other) in pairs() {
        let Some(file) = own.file else { continue };
        let mounted =
            |data_dir: &str| Container::new().with_file(file, &format!("dataDir={data_dir}\n"));
        let uses_file = |container: Container| {
            let detected = container.detect(&[other.variable]).unwrap();
            assert_eq!(detected.file, Some(container.0.path().join(&file[1..])));
        };
        uses_file(mounted(own.data_dir));
        uses_file(mounted(own.data_dir).with_database(own));
        uses_file(mounted(other.data_dir).with_database(other));
        let container = mounted(own.data_dir).with_database(other);
        container.refuses(&[other.variable], [file, other.data_dir]);
        if let Some(second) = other.file {
            let container = mounted(own.data_dir).with_file(second, "dataDir=/srv\n");
            container.refuses(&[own.variable], [file, second]);
        }
    }
}

#[test]
fn directories_that_variables_name_are_examined() {
    let [official, bitnami, confluent] = &SETUPS;
    let moved = ("ZOO_DATA_DIR", "/srv");
    let container = Container::new().with_file("/srv/version-2/snapshot.0", "");
    container.selects(&[moved, confluent.variable], Image::Official);
    let container = Container::new().with_database(official);
    container.refuses(&[moved, bitnami.variable], ["/data", "ZOO_DATA_DIR"]);
    // One directory may be the location of two images, or the log directory of another.
    let container = Container::new().with_database(confluent);
    container.selects(&[("ZOO_DATA_DIR", confluent.data_dir)], Image::Official);
    let container = Container::new()
        .with_database(bitnami)
        .with_file("/data/version-2/log.1", "");
    container.selects(&[("ZOO_DATA_LOG_DIR", "/data")], Image::Bitnami);
}

#[test]
fn an_unreadable_directory_is_not_taken_for_empty() {
    let container = Container::new().with_file("/data/myid", "1");
    // A loop of links is unreadable for root, too.
    let files = container.0.path().join("data/version-2");
    std::os::unix::fs::symlink(Path::new("version-2"), files).unwrap();
    container.selects(&[SETUPS[1].variable], Image::Official);
}

#[test]
fn the_data_dir_option_makes_databases_irrelevant() {
    let container = Container::new().with_database(&SETUPS[0]);
    let volumes = Volumes {
        root: container.0.path(),
        has_data_dir_option: true,
    };
    let detected = detect(&environment(&[SETUPS[1].variable]), true, Some(volumes));
    assert_eq!(detected.unwrap().image, Some(Image::Bitnami));
}

#[test]
fn a_variable_without_effect_only_breaks_a_tie() {
    let (hint, container) = (("ZOO_HEAP_SIZE", "512"), Container::new());
    container.selects(&[hint, ("ZOO_TICK_TIME", "500")], Image::Bitnami);
    container.selects(&[hint, SETUPS[0].variable], Image::Official);
    container.selects(&[hint, SETUPS[2].variable], Image::Confluent);
    container.selects(&[("ZOO_PORT", "2181"), SETUPS[1].variable], Image::Bitnami);
    container.selects(&[("ZOO_PORT", "2181")], Image::Official);
    container.selects(
        &[("ZOO_ENABLE_AUTH", "no"), SETUPS[0].members[0]],
        Image::Official,
    );
}

#[test]
fn a_mounted_file_that_cannot_be_read_is_not_taken_for_absent() {
    // Docker creates a directory for a mistyped source of a mount.
    let directory = Container::new().with_file("/conf/zoo.cfg/other", "");
    let dangling = Container::new().with_file("/conf/other", "");
    std::os::unix::fs::symlink("missing", dangling.0.path().join("conf/zoo.cfg")).unwrap();
    for container in [directory, dangling] {
        for variables in [&[][..], &[("ZOOID_IMAGE", "official")]] {
            let file = container.detect(variables).unwrap().file;
            assert_eq!(file, Some(container.0.path().join("conf/zoo.cfg")));
        }
    }
}

#[test]
fn a_database_that_a_named_image_passes_over_is_reported() {
    for (own, other) in pairs() {
        let container = Container::new().with_database(own);
        let volumes = Volumes {
            root: container.0.path(),
            has_data_dir_option: false,
        };
        let env = environment(&[own.variable, other.variable]);
        assert_eq!(volumes.bypassed_database(&env, own.image), None);
        let text = volumes.bypassed_database(&env, other.image).unwrap();
        assert!(text.contains(own.data_dir), "{text}");
    }
}
