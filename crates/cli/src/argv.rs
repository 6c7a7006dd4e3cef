//! Rewrites the command line before parsing: script names, one-dash options and the data commands.

use std::ffi::OsString;
use std::io::{IsTerminal as _, stdout};
use std::path::{Path, PathBuf};

use zooid_options::ConnectionArgs;

use crate::client::shell;
use crate::help::DATA_COMMANDS;
use crate::server::container;
use crate::storage::tools;
use crate::terminal::text::without_trailing_slash;

/// Returns the arguments in the form that the parser expects.
pub(crate) fn normalize(mut words: Vec<OsString>) -> Vec<OsString> {
    let config_dir = std::env::var_os("ZOOCFGDIR").map(PathBuf::from);
    if let Some(translated) = container::script::translate(&words, config_dir.as_deref()) {
        words = translated;
    }
    // zkCli is either the name of a link to this binary or, from bin/zkCli.sh, the first argument.
    let is_zkcli = |word: &OsString| {
        Path::new(word)
            .file_stem()
            .is_some_and(|name| name == "zkCli")
    };
    let is_script = words.get(1).is_some_and(is_zkcli);
    if is_script || words.first().is_some_and(is_zkcli) {
        let shell = std::iter::once("cli".to_owned()).chain(zooid_options::client_jvm_flags());
        words.splice(1..1 + usize::from(is_script), shell.map(OsString::from));
    }
    move_leading_options(&mut words);
    if words
        .get(1)
        .is_some_and(|word| DATA_COMMANDS.iter().any(|(name, ..)| word == name))
    {
        words = to_shell(words);
    }
    tools::translate(&mut words);
    words
}

/// Like [`ConnectionArgs::option`], and includes `-c` and `--config`.
fn target_option(word: &str) -> Option<(String, bool)> {
    match word {
        "-c" | "--config" => Some(("--config".to_owned(), true)),
        _ if word.starts_with("--config=") => Some((word.to_owned(), false)),
        _ => ConnectionArgs::option(word),
    }
}

/// `create -c` makes a container, unless an existing `.cfg` file follows that is not the node's path.
fn creates_container(words: &[OsString], next: Option<&OsString>) -> bool {
    let file = next
        .map(Path::new)
        .filter(|it| it.extension() == Some("cfg".as_ref()) && it.is_file());
    let has_path = words[2..]
        .iter()
        .any(|it| Some(it) != next && Path::new(it).has_root());
    words[1] == "create" && !(file.is_some() && has_path)
}

/// Moves connection options behind the command's name, so that `zooid --context X get /a` works as with kubectl.
fn move_leading_options(words: &mut Vec<OsString>) {
    let (mut options, mut start) = (Vec::new(), 1);
    let option_at = |index: usize| target_option(words.get(index)?.to_str()?);
    while let Some((option, has_value)) = option_at(start) {
        options.push(option.into());
        options.extend(words.get(start + 1).filter(|_| has_value).cloned());
        start += 1 + usize::from(has_value);
    }
    if options.is_empty() {
        return;
    }
    let root = crate::command();
    let (mut command, mut end) = (&root, start);
    while let Some(child) = words
        .get(end)
        .and_then(|word| command.find_subcommand(word))
    {
        (command, end) = (child, end + 1);
    }
    // A shell command counts as a name too, so that the error can point to `zooid cli`.
    let end = end.max(start + usize::from(words.get(start).is_some_and(shell::is_server_command)));
    // Without a command, the options are those of the server.
    if end > start {
        words.splice(end..end, options);
        words.drain(1..start);
    }
}

/// Replaces the first `-server` with `--server`. Returns `None` if there is none.
///
/// This is only tried after a parse error, because the word may belong to a child command, as in `lock /a java -server`.
pub(crate) fn with_long_server(words: &[OsString]) -> Option<Vec<OsString>> {
    let index = words.iter().position(|word| word == "-server")?;
    let mut words = words.to_vec();
    words[index] = "--server".into();
    Some(words)
}

/// Rewrites `zooid ls ARGS` to `zooid cli CONNECTION-OPTIONS ls OTHER-ARGS`.
fn to_shell(words: Vec<OsString>) -> Vec<OsString> {
    let (program, name) = (words[0].clone(), words[1].clone());
    let mut options = vec![program.clone(), "cli".into()];
    let mut command = vec![name.clone()];
    if name == "create" && !stdout().is_terminal() {
        command.push("--print-path".into());
    }
    let (all, mut words) = (&words, words[2..].iter().cloned().peekable());
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        // Other words with one dash are the command's own options, or its data.
        let is_candidate = text.starts_with("--")
            || text == "-server"
            || text == "-c" && !creates_container(all, words.peek());
        match target_option(text).filter(|_| is_candidate) {
            Some((option, true)) => match words.next() {
                Some(value) => options.extend([option.into(), value]),
                // The shell reports the missing value.
                None => return [options, vec![option.into()]].concat(),
            },
            Some((option, false)) => options.push(option.into()),
            None if text == "--help" || text == "-h" => return vec![program, name, word],
            None if text == "--" => command.extend(std::iter::once(word).chain(&mut words)),
            // Only listings ignore a trailing slash: `rm -r /app/$UNSET` must fail.
            None if (name == "ls" || name == "tree") && text.starts_with('/') => {
                command.push(without_trailing_slash(text).into());
            }
            None => command.push(word),
        }
    }
    [options, command].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_commands_become_shell_commands() {
        for (line, expected) in [
            ("ls /", "cli ls /"),
            (
                "rm -r /a --server h:1 --tls --json",
                "cli --server h:1 --tls rm -r /a --json",
            ),
            (
                "get -server h:1 -s /a --context=c",
                "cli --server h:1 --context=c get -s /a",
            ),
            ("set /a -- --server", "cli set /a -- --server"),
            ("set /a -key", "cli set /a -key"),
            ("ls / --server", "cli --server"),
            ("tree /a --help", "tree --help"),
            ("lock /a ls --server h:1", "lock /a ls --server h:1"),
            ("--context get get /a", "cli --context get get /a"),
            ("--tls -server h:1 cli ls /", "cli --tls --server h:1 ls /"),
            ("--context=c queue put /q x", "queue put --context=c /q x"),
            ("--context c lock /a -- ls", "lock --context c /a -- ls"),
            ("-Da=b --config zoo.cfg", "-Da=b --config zoo.cfg"),
            ("--context", "--context"),
        ] {
            let words = |line| {
                format!("zooid {line}")
                    .split(' ')
                    .map(OsString::from)
                    .collect::<Vec<_>>()
            };
            assert_eq!(normalize(words(line)), words(expected));
        }
    }
}
