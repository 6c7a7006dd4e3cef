//! Renders the variable tables of the manual.

use std::fmt::Write as _;

use super::{Image, ImageVariable, VariableEffect};

/// The markers around the generated tables in `docs/reference/containers.md`.
const BEGIN: &str =
    "<!-- Generated from the table in crates/config/src/container/images.rs; do not edit. -->\n";
const END: &str = "<!-- End of generated tables. -->\n";

/// Returns the page with regenerated tables, or `None` if the markers are missing.
pub fn fill_page(page: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}{}{END}{after}", render_variables()))
}

/// The tables, one for each image.
pub fn render_variables() -> String {
    let mut page = String::new();
    for (image, name) in Image::ALL {
        let title = match image {
            Image::Official => "The official image",
            Image::Bitnami => "Bitnami's image",
            Image::Confluent => "Confluent's image",
        };
        let _ = write!(page, "\n### {title} (`{name}`)\n\n");
        page.push_str("| variable | default | what it sets |\n|---|---|---|\n");
        for row in image.table() {
            let (name, default) = (code(row.name), code(row.default));
            let name = if name.is_empty() {
                "always".to_owned()
            } else {
                name
            };
            let _ = writeln!(page, "| {name} | {default} | {} |", effect(row));
        }
    }
    page.push('\n');
    page
}

fn code(text: &str) -> String {
    match text {
        "" => String::new(),
        text => format!("`{text}`"),
    }
}

fn effect(row: &ImageVariable) -> String {
    match row.effect {
        VariableEffect::Key(key) => code(key),
        VariableEffect::KeyOfMembers(members, default, key) => {
            format!("`{key}`; `{default}` if `{members}` is set")
        }
        VariableEffect::Fixed(key) => format!("`{key}`, always the default"),
        VariableEffect::YesNo(key) => format!("`{key}`: `yes` or `no`"),
        VariableEffect::Switch(keys) => {
            let keys: Vec<String> = keys
                .iter()
                .map(|(key, value)| format!("`{key}={value}`"))
                .collect();
            format!("`yes`: {}", keys.join(", "))
        }
        VariableEffect::If(switch, key) => format!("`{key}`, with `{switch}`"),
        VariableEffect::Needed(switch, key) => format!("`{key}`, needed with `{switch}`"),
        VariableEffect::Lines | VariableEffect::Servers(_) => {
            "lines of `zoo.cfg`, separated by spaces".to_owned()
        }
        VariableEffect::Members => {
            "`server.N` for each `HOST:2888:3888` or `HOST:2888:3888::N`, separated by commas"
                .to_owned()
        }
        VariableEffect::Numbered(family) => {
            format!("`{family}.1`, `{family}.2` and so on, separated by semicolons")
        }
        VariableEffect::Family => "the key named by the suffix, with `_` for `.`".to_owned(),
        VariableEffect::MyId => "the `myid` file, unless it exists".to_owned(),
        VariableEffect::Users(switch, ..) => format!("accepted users, with `{switch}`"),
        VariableEffect::Account(switch, ..) => format!("this member's user name, with `{switch}`"),
        VariableEffect::Password(users) => format!("passwords for `{users}`"),
        VariableEffect::ShellLogin => {
            "the credentials of `zkCli.sh`, with `ZOO_ENABLE_AUTH`".to_owned()
        }
        VariableEffect::LegacyPort => {
            "`clientPort`, as in the 3.4 image, unless `ZOO_SERVERS` has client ports".to_owned()
        }
        VariableEffect::Flags => "system properties, as in `JVMFLAGS`".to_owned(),
        VariableEffect::LogLevel => "the log level".to_owned(),
        VariableEffect::Anonymous(switch) => {
            format!("a warning is logged if neither this nor `{switch}` is `yes`")
        }
        VariableEffect::Nothing(why) => format!("nothing: {why}"),
    }
}
