//! Builds a configuration from the environment variables of common Apache ZooKeeper images, so that
//! a container set up for one of them starts with the same settings.

mod detect;
mod images;
mod manual;

pub use detect::{DetectedImage, Volumes, detect};
pub use manual::{fill_page, render_variables};

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use crate::os;
use crate::parsing::rewrite::escaped;
use crate::problem::{Problem, ValueOrigin, Warning, WarningSeverity};

/// The variable that selects the image: an image name, `auto` or `none`.
pub const CHOICE: &str = "ZOOID_IMAGE";

/// The client port in the official image of ZooKeeper 3.4.
const LEGACY_PORT: &str = "ZOO_PORT";

/// Parts of the keys, in lower case, that set up TLS or authentication or restrict where clients can connect.
const SECURITY_KEYS: [&str; 6] = [
    "ssl",
    "secure",
    "auth",
    "sasl",
    "portunification",
    "clientportaddress",
];

/// An image whose variables are understood.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Image {
    /// The `zookeeper` image on Docker Hub.
    Official,
    /// Bitnami's image.
    Bitnami,
    /// Confluent's image.
    Confluent,
}

/// One variable of an image.
#[derive(Debug)]
struct ImageVariable {
    /// Empty for a setting that the image always applies.
    name: &'static str,
    default: &'static str,
    effect: VariableEffect,
}

/// Why a variable must not be ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VariableCategory {
    /// It makes the server a member of an ensemble.
    Members,
    /// It restricts access.
    Security,
}

/// The effect of a variable. Variable names in the fields refer to other variables, usually the
/// switch that enables this one.
#[derive(Debug)]
enum VariableEffect {
    /// Sets a key to the value.
    Key(&'static str),
    /// Like `Key`, with a default that applies only if the first-named variable lists members.
    KeyOfMembers(&'static str, &'static str, &'static str),
    /// Sets the key to the default, regardless of the value.
    Fixed(&'static str),
    /// Sets the key to `true` for yes and `false` otherwise.
    YesNo(&'static str),
    /// Sets these keys if the value is yes.
    Switch(&'static [(&'static str, &'static str)]),
    /// Like `Key`, but only if the switch is on.
    If(&'static str, &'static str),
    /// Like `If`, but the value is then required.
    Needed(&'static str, &'static str),
    /// Supplies whitespace-separated `zoo.cfg` lines.
    Lines,
    /// Like `Lines`. If unset, the server runs standalone with the server ID from the named
    /// variable.
    Servers(&'static str),
    /// Lists members as `HOST:PORT:PORT`. The server ID follows `::`, or is the list position.
    Members,
    /// Supplies semicolon-separated values for `NAME.1`, `NAME.2` and so on.
    Numbered(&'static str),
    /// Sets the key given by the rest of the variable's name, with `_` replaced by `.`.
    Family,
    /// Sets the server ID.
    MyId,
    /// Lists the users of a JAAS section. The second named variable holds their passwords.
    Users(&'static str, &'static str, &'static str),
    /// Supplies the single user name and password of a JAAS section.
    Account(&'static str, &'static str, &'static str),
    /// Supplies the passwords for the users in the named variable.
    Password(&'static str),
    /// The user or the password that `zkCli.sh` authenticates with.
    ShellLogin,
    /// The client port, unless the member list has one.
    LegacyPort,
    /// Supplies JVM flags.
    Flags,
    /// Sets the log level.
    LogLevel,
    /// Confirms that clients need no password while the named switch is off.
    Anonymous(&'static str),
    /// Has no effect, for the given reason.
    Nothing(&'static str),
}

/// A configuration entry and the variable that supplied it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The key of `zoo.cfg`.
    pub key: String,
    /// Its value.
    pub value: String,
    /// The variable; empty for a setting that the image always applies.
    pub variable: String,
}

/// The configuration derived from an image's variables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImageConfig {
    /// The configuration, each key once.
    pub settings: Vec<Setting>,
    /// The server ID, for a data directory without `myid`.
    pub my_id: Option<i64>,
    /// The image's default server ID, if no variable sets one.
    pub default_id: Option<i64>,
    /// The text of a JAAS file. It holds passwords.
    pub logins: Option<String>,
    /// The SASL users to whom server 1 grants the whole tree of a new database.
    pub owners: Vec<String>,
    /// The JVM flags.
    pub flags: String,
    /// The log level.
    pub log_level: Option<String>,
    /// Errors that prevent startup.
    pub problems: Vec<Problem>,
    /// Warnings that do not prevent startup.
    pub warnings: Vec<Warning>,
}

impl Image {
    /// All images with their [`CHOICE`] values.
    pub const ALL: [(Image, &'static str); 3] = [
        (Image::Official, "official"),
        (Image::Bitnami, "bitnami"),
        (Image::Confluent, "confluent"),
    ];

    /// Detects the image that the environment was written for. Without [`CHOICE`], detection runs
    /// only in a container's first process (`is_first`), because elsewhere the variables may belong
    /// to another program.
    ///
    /// # Errors
    ///
    /// [`CHOICE`] is invalid, or the variables point to different images.
    pub fn find(env: &[(String, String)], is_first: bool) -> Result<Option<Image>, Problem> {
        detect(env, is_first, None).map(|detected| detected.image)
    }

    /// The value of [`CHOICE`] that selects this image.
    pub fn name(self) -> &'static str {
        Image::ALL[self as usize].1
    }

    /// Returns the image's configuration file. `None` for Confluent's image, which regenerates the
    /// file at every start.
    pub fn config_file(self, env: &[(String, String)]) -> Option<PathBuf> {
        let dir = match self {
            Image::Official => raw(env, "ZOO_CONF_DIR").unwrap_or("/conf"),
            Image::Bitnami => "/opt/bitnami/zookeeper/conf",
            Image::Confluent => return None,
        };
        Some(Path::new(dir).join("zoo.cfg"))
    }

    /// The directory that the image uses for `key`, which is `dataDir` or `dataLogDir`.
    fn directory(self, env: &[(String, String)], key: &str) -> Option<PathBuf> {
        let mut settings = VariableReader::read(env, self).result.settings.into_iter();
        let setting = settings.find(|setting| setting.key == key)?;
        Some(setting.value.into())
    }

    fn table(self) -> &'static [ImageVariable] {
        match self {
            Image::Official => images::OFFICIAL,
            Image::Bitnami => images::BITNAMI,
            Image::Confluent => images::CONFLUENT,
        }
    }

    fn row(self, name: &str) -> Option<&'static ImageVariable> {
        self.table().iter().find(|row| match row.effect {
            VariableEffect::Family => {
                name.starts_with(row.name.trim_end_matches('*')) && name != "ZOO_CFG_EXTRA"
            }
            _ => row.name == name,
        })
    }
}

/// Returns the set variables that apply only in containers, for a server that runs outside one.
pub fn without_effect(env: &[(String, String)]) -> Vec<&str> {
    let names = env.iter().map(|(name, _)| name.as_str());
    let sets = |name: &&str| {
        let rows = Image::ALL.iter().filter_map(|(image, _)| image.row(name));
        raw(env, name).is_some() && { rows }.any(|row| {
            !matches!(
                row.effect,
                VariableEffect::Nothing(_) | VariableEffect::ShellLogin | VariableEffect::Flags
            )
        })
    };
    names.filter(sets).collect()
}

/// Interprets the environment as the variables of `image`.
pub fn read_variables(env: &[(String, String)], image: Image) -> ImageConfig {
    let mut reader = VariableReader::read(env, image);
    reader.report_foreign_variables();
    reader.result
}

/// Warnings for the security settings of `image` that the configuration file `file` replaces.
pub fn replaced_by_file(env: &[(String, String)], image: Image, file: &Path) -> Vec<Warning> {
    let critical = critical_variables(env, image).into_iter();
    let security = critical.filter(|(_, role)| *role == VariableCategory::Security);
    let warning = |(name, _)| Warning {
        level: WarningSeverity::Warning,
        origin: Some(ValueOrigin::Variable(name)),
        key: None,
        text: format!(
            "has no effect, as in the {} image: {} replaces the variables",
            image.name(),
            file.display()
        ),
    };
    security.map(warning).collect()
}

/// The JAAS file that `zkCli.sh` authenticates with in Bitnami's image. It contains a password.
pub fn shell_login(env: &[(String, String)]) -> Option<String> {
    let mut reader = VariableReader::new(env, Image::Bitnami);
    let user = reader.value("ZOO_CLIENT_USER")?;
    let password = reader.value("ZOO_CLIENT_PASSWORD")?;
    if reader.is_on("ZOO_ENABLE_AUTH") {
        reader.account("Client", &user, &password);
    }
    reader.result.logins
}

impl ImageConfig {
    /// Renders the settings as a configuration file.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for Setting { key, value, .. } in &self.settings {
            let _ = writeln!(text, "{key}={}", escaped(value));
        }
        text
    }
}

/// The variables in `env` that list members or restrict access in `image`.
fn critical_variables(env: &[(String, String)], image: Image) -> Vec<(String, VariableCategory)> {
    let mut critical = Vec::new();
    for setting in VariableReader::read(env, image).result.settings {
        let key = setting.key.to_ascii_lowercase();
        let is_security = SECURITY_KEYS.iter().any(|part| key.contains(part));
        let role = if key.starts_with("server.") || key == "dynamicconfigfile" {
            VariableCategory::Members
        } else if is_security && !setting.value.eq_ignore_ascii_case("false") {
            VariableCategory::Security
        } else {
            continue;
        };
        let is_set = value_of(env, &setting.variable) != Ok(None);
        let found = (setting.variable, role);
        if is_set && !critical.contains(&found) {
            critical.push(found);
        }
    }
    // A switch that is invalid or unreadable produces no setting, but was meant to.
    for row in image.table() {
        let VariableEffect::Switch(keys) = row.effect else {
            continue;
        };
        let is_security = keys
            .iter()
            .any(|(key, _)| !key.starts_with("metricsProvider"));
        let value = value_of(env, row.name).map(|value| is_yes(&value.unwrap_or_default()));
        if is_security && !matches!(value, Ok(Some(_))) {
            critical.push((row.name.to_owned(), VariableCategory::Security));
        }
    }
    critical
}

struct VariableReader<'a> {
    env: &'a [(String, String)],
    image: Image,
    result: ImageConfig,
}

impl<'a> VariableReader<'a> {
    fn new(env: &'a [(String, String)], image: Image) -> VariableReader<'a> {
        let result = ImageConfig::default();
        VariableReader { env, image, result }
    }

    /// Applies the variables of `image`, and looks at no others.
    fn read(env: &'a [(String, String)], image: Image) -> VariableReader<'a> {
        let mut reader = VariableReader::new(env, image);
        for row in image.table() {
            reader.take(row);
        }
        reader
    }

    fn take(&mut self, row: &'static ImageVariable) {
        let ImageVariable {
            name,
            default,
            effect,
        } = row;
        let said = self.value(name);
        let value = said.clone().unwrap_or_else(|| (*default).to_owned());
        match effect {
            VariableEffect::Key(key) => self.set(key, value, name),
            VariableEffect::KeyOfMembers(members, default, key) => {
                match (said, self.value(members)) {
                    (Some(value), _) => self.set(key, value, name),
                    (None, Some(_)) => self.set(key, (*default).to_owned(), name),
                    (None, None) => {}
                }
            }
            VariableEffect::Fixed(key) => {
                self.set(key, (*default).to_owned(), name);
                if said.is_some_and(|said| said != *default) {
                    self.warn(
                        name,
                        format!("has no effect, as in that image: {key} is {default}"),
                    );
                }
            }
            VariableEffect::YesNo(key) => {
                let is_on = self.is_yes(name, &value);
                self.set(key, is_on.to_string(), name);
            }
            VariableEffect::Switch(keys) => {
                if self.is_yes(name, &value) {
                    for (key, value) in *keys {
                        self.set(key, (*value).to_owned(), name);
                    }
                }
            }
            VariableEffect::If(switch, key) | VariableEffect::Needed(switch, key) => {
                if !self.is_on(switch) {
                    return;
                }
                if value.is_empty() && matches!(effect, VariableEffect::Needed(..)) {
                    let text = format!("must be set, since {switch} is on");
                    self.result.problems.push(problem(name, "", &text));
                }
                self.set(key, value, name);
            }
            VariableEffect::Lines => self.lines(name, &value),
            VariableEffect::Servers(own) => {
                let own = self.value(own).filter(|own| own.parse::<i64>().is_ok());
                match own {
                    Some(own) if said.is_none() => {
                        self.lines(name, &value.replace("server.1=", &format!("server.{own}=")))
                    }
                    _ => self.lines(name, &value),
                }
            }
            VariableEffect::Members => self.members(name, &value),
            VariableEffect::Numbered(family) => {
                let values = value.split(';').enumerate();
                for (index, value) in values.map(|(index, value)| (index + 1, value.trim())) {
                    // A trailing separator does not add an entry.
                    if !value.is_empty() {
                        self.set(&format!("{family}.{index}"), value.to_owned(), name);
                    }
                }
            }
            VariableEffect::Family => self.family(name.trim_end_matches('*')),
            VariableEffect::MyId => match value.parse() {
                Ok(id) if said.is_none() => self.result.default_id = Some(id),
                Ok(id) => self.result.my_id = Some(id),
                Err(_) if value.is_empty() => {}
                Err(_) => {
                    let text = "expected the ID of this server";
                    self.result.problems.push(problem(name, &value, text));
                }
            },
            VariableEffect::Users(switch, section, passwords) => {
                if self.is_on(switch) {
                    self.users(name, section, passwords);
                }
            }
            VariableEffect::Account(switch, section, password) => {
                if !self.is_on(switch) {
                    return;
                }
                let password = self.value(password).unwrap_or_default();
                if value.is_empty() || password.is_empty() {
                    let text = format!("name and password must be set, since {switch} is on");
                    return self.result.problems.push(problem(name, &value, &text));
                }
                self.account(section, &value, &password);
            }
            VariableEffect::LegacyPort => self.legacy_port(name, said),
            VariableEffect::Flags => self.result.flags = value,
            VariableEffect::LogLevel => {
                let level = value.to_ascii_lowercase();
                let level = match level.as_str() {
                    "fatal" | "off" => "error".to_owned(),
                    "all" => "trace".to_owned(),
                    _ => level,
                };
                self.result.log_level = said.map(|_| level);
            }
            VariableEffect::Anonymous(switch) => {
                if !self.is_yes(name, &value) && !self.is_on(switch) {
                    let text = format!(
                        "is not yes, and neither is {switch}: that image would refuse to start, but Zooid starts \
                         and accepts clients without a password"
                    );
                    self.warn(name, text);
                }
            }
            VariableEffect::Password(_)
            | VariableEffect::ShellLogin
            | VariableEffect::Nothing(_) => {}
        }
    }

    /// The value of a variable, or of the file that `NAME_FILE` names.
    fn value(&mut self, name: &str) -> Option<String> {
        match value_of(self.env, name) {
            Ok(value) => value,
            Err(wrong) => {
                if !self.result.problems.contains(&wrong) {
                    self.result.problems.push(wrong);
                }
                None
            }
        }
    }

    fn is_on(&mut self, switch: &str) -> bool {
        let value = self.value(switch).unwrap_or_default();
        is_yes(&value) == Some(true)
    }

    fn is_yes(&mut self, name: &str, value: &str) -> bool {
        is_yes(value).unwrap_or_else(|| {
            self.result
                .problems
                .push(problem(name, value, "expected yes or no"));
            false
        })
    }

    /// Sets a key, replacing any earlier value. An empty value is ignored.
    fn set(&mut self, key: &str, value: String, variable: &str) {
        if value.is_empty() {
            return;
        }
        let setting = Setting {
            key: key.to_owned(),
            value,
            variable: variable.to_owned(),
        };
        let settings = &mut self.result.settings;
        match settings.iter_mut().find(|own| own.key == key) {
            Some(own) => *own = setting,
            None => settings.push(setting),
        }
    }

    fn warn(&mut self, variable: &str, text: String) {
        self.result.warnings.push(Warning {
            level: WarningSeverity::Warning,
            origin: Some(ValueOrigin::Variable(variable.to_owned())),
            key: None,
            text,
        });
    }

    fn lines(&mut self, name: &str, value: &str) {
        for line in value.split_whitespace() {
            match line.split_once('=') {
                Some((key, value)) if !key.is_empty() => self.set(key, value.to_owned(), name),
                _ => {
                    let text = "expected lines of zoo.cfg separated by spaces, as in \
                                server.1=zk1:2888:3888;2181 server.2=zk2:2888:3888;2181";
                    return self.result.problems.push(problem(name, line, text));
                }
            }
        }
    }

    /// Since 3.5 the official image takes the client port from the member list and ignores this variable.
    fn legacy_port(&mut self, name: &str, port: Option<String>) {
        let port = port.filter(|port| port.parse::<u16>().is_ok());
        let has_default_list = self.value("ZOO_SERVERS").is_none();
        let settings = &mut self.result.settings;
        if port.is_some() && has_default_list {
            let default = settings
                .iter_mut()
                .filter(|line| line.variable == "ZOO_SERVERS");
            for line in default {
                line.value
                    .truncate(line.value.find(';').unwrap_or(line.value.len()));
            }
        }
        let sets_port = |line: &&Setting| match line.key.as_str() {
            "clientPort" | "dynamicConfigFile" => true,
            "secureClientPort" => port.is_none(),
            key => key.starts_with("server.") && line.value.contains(';'),
        };
        let other = settings
            .iter()
            .find(sets_port)
            .map(|line| line.variable.clone());
        match (port, other) {
            (Some(port), None) => self.set("clientPort", port, name),
            (Some(_), Some(other)) => {
                self.warn(name, format!("has no effect: {other} sets the client port"));
            }
            (None, None) => self.warn(
                "ZOO_SERVERS",
                format!("has no client port: append ;2181 to each member, or set {name}=2181"),
            ),
            (None, Some(_)) => {}
        }
    }

    fn members(&mut self, name: &str, value: &str) {
        let members: Vec<&str> = list(value).collect();
        let port = self
            .value("ZOO_PORT_NUMBER")
            .unwrap_or_else(|| zooid_proto::defaults::CLIENT_PORT.to_string());
        let are_numbered = value.contains("::");
        for (index, member) in members.iter().enumerate() {
            let (place, id) = match member.split_once("::") {
                Some((place, id)) if are_numbered => (place, id.parse().ok()),
                _ => (*member, (!are_numbered).then_some(index + 1)),
            };
            let parts: Vec<&str> = place.split(':').collect();
            let is_place = matches!(parts[..], [host, quorum, election, ref role @ ..]
                if !host.is_empty()
                    && [quorum, election].iter().all(|port| port.parse::<u16>().is_ok())
                    && matches!(role, [] | ["observer" | "participant"]));
            let valid_id = if is_place { id } else { None };
            let Some(id) = valid_id else {
                let text = "expected HOST:2888:3888 for each server, with a ::NUMBER suffix on all of them or none";
                return self.result.problems.push(problem(name, member, text));
            };
            // A single server runs standalone, without a `server.N` line.
            if members.len() > 1 {
                self.set(&format!("server.{id}"), format!("{place};{port}"), name);
            }
        }
    }

    fn family(&mut self, prefix: &str) {
        let mut names: Vec<&str> = self.env.iter().map(|(name, _)| name.as_str()).collect();
        names.sort_unstable();
        for name in names {
            let Some(key) = name.strip_prefix(prefix) else {
                continue;
            };
            let key = key.replace('_', ".");
            // `ZOO_CFG_EXTRA` belongs to the official image.
            if key != "EXTRA" && !key.is_empty() {
                let value = raw(self.env, name).unwrap_or_default().to_owned();
                self.set(&key, value, name);
            }
        }
    }

    fn users(&mut self, name: &str, section: &str, passwords: &str) {
        let (users, secrets) = (self.value(name), self.value(passwords));
        let users = users.unwrap_or_default();
        let secrets = secrets.unwrap_or_default();
        let (users, secrets): (Vec<&str>, Vec<&str>) =
            (list(&users).collect(), list(&secrets).collect());
        if users.len() != secrets.len() || users.is_empty() {
            let text = format!(
                "{} users, but {} passwords in {passwords}: expected one for each, and at least one",
                users.len(),
                secrets.len()
            );
            return self
                .result
                .problems
                .push(problem(name, &users.join(","), &text));
        }
        let all = users.iter().zip(secrets);
        let all = all.map(|(user, secret)| format!("user_{user}={}", quoted(secret)));
        let all = all.collect::<Vec<_>>().join(" ");
        if section == "Server" {
            self.result.owners = users.iter().map(|user| (*user).to_owned()).collect();
        }
        self.section(section, &all);
    }

    fn account(&mut self, section: &str, user: &str, password: &str) {
        let account = format!("username={} password={}", quoted(user), quoted(password));
        self.section(section, &account);
    }

    fn section(&mut self, name: &str, options: &str) {
        let logins = self.result.logins.get_or_insert_default();
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
        let _ = writeln!(logins, "{name} {{ {module} required {options}; }};");
    }

    /// Reports variables that look like settings but do not belong to this image.
    fn report_foreign_variables(&mut self) {
        let own = self.image.name();
        let mut refused = Vec::new();
        for (image, other) in Image::ALL {
            for (name, role) in critical_variables(self.env, image) {
                if role == VariableCategory::Security && self.image.row(&name).is_none() {
                    let text = format!(
                        "is a security setting of the image {other}, but {CHOICE} is {own}: set {CHOICE}={other}, \
                         or remove this variable"
                    );
                    // Lines of zoo.cfg may contain passwords.
                    let value = raw(self.env, &name).filter(|value| is_yes(value).is_some());
                    let value = value.unwrap_or(crate::keys::secrets::HIDDEN);
                    self.result.problems.push(problem(&name, value, &text));
                    refused.push(name);
                }
            }
        }
        let is_other = |name: &str| {
            let base = name.strip_suffix("_FILE").unwrap_or(name);
            let named = ["ZOO_", "ZOOKEEPER_"]
                .iter()
                .any(|prefix| name.starts_with(prefix));
            // Kubernetes injects these variables for a service with a matching name.
            let is_link = ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT_", "_TCP"]
                .iter()
                .any(|part| name.contains(part))
                || name == "ZOOKEEPER_PORT";
            named && !is_link && self.image.row(name).is_none() && self.image.row(base).is_none()
        };
        let names = self.env.iter().map(|(name, _)| name.as_str());
        let mut names: Vec<&str> = names.filter(|name| is_other(name)).collect();
        names.sort_unstable();
        names.dedup();
        for name in names {
            let is_refused = refused.iter().any(|own| own == name);
            if is_refused
                || raw(self.env, name).is_none()
                || name == "ZOO_DATADIR_AUTOCREATE_DISABLE"
            {
                continue;
            }
            let other = Image::ALL
                .iter()
                .find(|(image, _)| image.row(name).is_some());
            let near = self.image.table().iter().map(|row| row.name);
            let near = near.filter(|near| near.len().abs_diff(name.len()) < 4 && name.len() < 100);
            let near = near
                .map(|near| (strsim::osa_distance(near, name), near))
                .min();
            let why = match (other, near) {
                (Some((_, other)), _) => {
                    format!(
                        "it belongs to the image {other}, and this container runs as the {own} image"
                    )
                }
                (None, Some((..=3, near))) => format!("did you mean {near}?"),
                _ => format!("not a variable of the image {own}"),
            };
            self.warn(name, format!("has no effect: {why}"));
        }
    }
}

/// Returns a variable's trimmed value. Kubernetes service links are ignored, because those of a
/// service named `zookeeper-client` collide with the names of settings.
fn raw<'a>(env: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let (_, value) = env.iter().rev().find(|(own, _)| own == name)?;
    let value = value.trim();
    let is_link = value.starts_with("tcp://") || value.starts_with("udp://");
    (!value.is_empty() && !is_link).then_some(value)
}

fn value_of(env: &[(String, String)], name: &str) -> Result<Option<String>, Problem> {
    let file_name = format!("{name}_FILE");
    // Key store variables end in `_FILE` without being an indirection.
    let is_own = Image::ALL
        .iter()
        .any(|(image, _)| image.row(&file_name).is_some());
    let may_be_indirect = !is_own && !name.is_empty();
    let file = if may_be_indirect {
        raw(env, &file_name)
    } else {
        None
    };
    let Some(file) = file else {
        return Ok(raw(env, name).map(str::to_owned));
    };
    let bytes = os::read(Path::new(file));
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).map_err(std::io::Error::other));
    match text {
        Ok(text) => Ok(
            Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|text| !text.is_empty())
        ),
        Err(error) => {
            let text = format!("cannot be read, and holds the value of {name}: {error}");
            Err(problem(&file_name, file, &text))
        }
    }
}

fn is_yes(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "yes" | "true" | "1" => Some(true),
        "no" | "false" | "0" | "" => Some(false),
        _ => None,
    }
}

fn list(value: &str) -> impl Iterator<Item = &str> {
    value
        .split([';', ',', ' ', '\n'])
        .map(str::trim)
        .filter(|part| !part.is_empty())
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn problem(variable: &str, value: &str, text: &str) -> Problem {
    let is_secret = variable.contains("PASSWORD");
    let value = if is_secret {
        crate::keys::secrets::HIDDEN
    } else {
        value
    };
    Problem {
        origin: None,
        setting: Some((variable.to_owned(), value.to_owned())),
        text: text.to_owned(),
        exit_code: 2,
    }
}
