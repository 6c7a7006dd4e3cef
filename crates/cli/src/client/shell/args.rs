//! Splits a command line into words, and words into options and arguments.

use super::failure::{ShellError, ShellResult};

/// The characters that separate words: Java's `\s`. Other spaces, such as U+00A0, are part of a word.
pub(super) const SEPARATORS: [char; 6] = [' ', '\t', '\n', '\x0b', '\x0c', '\r'];

/// Splits a line as zkCli.sh does: at [`SEPARATORS`], except that a word which starts with a quote ends at
/// the next such quote. There is no escape character.
pub(super) fn split(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start_matches(SEPARATORS);
    while let Some(first) = rest.chars().next() {
        let quoted = matches!(first, '"' | '\'')
            .then(|| rest[1..].split_once(first))
            .flatten();
        let (word, tail) = match quoted {
            Some((word, tail)) => (word, tail),
            None => rest.split_at(rest.find(SEPARATORS).unwrap_or(rest.len())),
        };
        words.push(word.to_owned());
        rest = tail.trim_start_matches(SEPARATORS);
    }
    words
}

/// Makes `path` absolute and removes `.`, `..` and repeated slashes. Without a `cwd`, a relative path is
/// returned unchanged, for the client to reject.
pub(super) fn resolve_path(path: &str, cwd: Option<&str>, keep_trailing_slash: bool) -> String {
    let base = match cwd {
        _ if path.starts_with('/') => "",
        Some(cwd) if !path.is_empty() => cwd,
        _ => return path.to_owned(),
    };
    let mut names = Vec::new();
    for name in base.split('/').chain(path.split('/')) {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    if keep_trailing_slash && matches!(path.rsplit('/').next(), Some("" | "." | "..")) {
        names.push("");
    }
    format!("/{}", names.join("/"))
}

/// The options and arguments of a command. As in zkCli.sh, they can be in any order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Args {
    flags: Vec<String>,
    values: Vec<(String, String)>,
    /// The arguments.
    pub(super) plain: Vec<String>,
    /// The number of arguments before `--`.
    separator: Option<usize>,
}

impl Args {
    /// `options` lists the option names, with a trailing colon on those that take a value. One-letter options
    /// can be combined (`-sw`, `-v3`). Longer ones take one or two dashes, and their value after a space or `=`.
    pub(super) fn parse(words: &[String], options: &str) -> Result<Args, String> {
        let takes_value = |name: &str| {
            let mut known = options.split_whitespace();
            known.find_map(|option| match option.strip_suffix(':') {
                Some(option) => (option == name).then_some(true),
                None => (option == name).then_some(false),
            })
        };
        let mut args = Args::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let Some(letters) = word.strip_prefix('-') else {
                args.plain.push(word.clone());
                continue;
            };
            if letters == "-" {
                args.separator = Some(args.plain.len());
                args.plain.extend(words.by_ref().cloned());
                break;
            }
            // A negative number is data; zkCli.sh rejects it.
            let is_number = letters.starts_with(|c: char| c.is_ascii_digit());
            if letters.is_empty() || is_number && takes_value(&letters[..1]).is_none() {
                args.plain.push(word.clone());
                continue;
            }
            let missing = || format!("option {word} needs a value");
            let long = letters.strip_prefix('-').unwrap_or(letters);
            let (name, value) = match long.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (long, None),
            };
            match takes_value(name) {
                Some(true) => {
                    let value = value.or_else(|| words.next().cloned());
                    let value = value.ok_or_else(missing)?;
                    args.values.push((name.to_owned(), value));
                    continue;
                }
                Some(false) if value.is_none() => {
                    args.flags.push(name.to_owned());
                    continue;
                }
                _ => {}
            }
            for (at, letter) in letters.char_indices() {
                let name = letter.to_string();
                match takes_value(&name) {
                    Some(false) => args.flags.push(name),
                    Some(true) => {
                        let value = match &letters[at + letter.len_utf8()..] {
                            "" => words.next().cloned(),
                            rest => Some(rest.to_owned()),
                        };
                        args.values.push((name, value.ok_or_else(missing)?));
                        break;
                    }
                    None => return Err(format!("unknown option {word}")),
                }
            }
        }
        Ok(args)
    }

    /// Returns `true` if the argument at `index` is `-` and does not follow `--`.
    pub(super) fn is_bare_dash(&self, index: usize) -> bool {
        self.plain.get(index).is_some_and(|word| word == "-")
            && self.separator.is_none_or(|separator| index < separator)
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|given| given == flag)
    }

    /// Returns the last value of an option.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        let mut found = self.values.iter().rev();
        let value = found.find_map(|(given, value)| (given == name).then_some(value));
        value.map(String::as_str)
    }

    pub(super) fn number<N: std::str::FromStr>(&self, name: &str) -> ShellResult<Option<N>> {
        let invalid = |text| ShellError::Usage(format!("option -{name}: {text} is not a number"));
        let parse = |text: &str| text.parse().map_err(|_| invalid(text.to_owned()));
        self.value(name).map(parse).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &[&str]) -> Vec<String> {
        text.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn lines_split_as_in_zkcli() {
        assert_eq!(
            split("  set /a \"two words\" 'it is' "),
            ["set", "/a", "two words", "it is"]
        );
        assert_eq!(split("set /a b\"c d"), ["set", "/a", "b\"c", "d"]);
        assert_eq!(split("set /a \"\""), ["set", "/a", ""]);
        assert_eq!(split("set /a \"x"), ["set", "/a", "\"x"]);
        assert_eq!(split("set /a 'x'y"), ["set", "/a", "x", "y"]);
        assert!(split(" \t").is_empty());
    }

    #[test]
    fn options_and_arguments_mix() {
        let args = Args::parse(&words(&["/a", "x", "-s", "-v", "3"]), "s v:").unwrap();
        assert!(args.has("s") && !args.has("w"));
        assert_eq!(args.number::<i32>("v").unwrap(), Some(3));
        assert_eq!(args.plain, ["/a", "x"]);
        let args = Args::parse(&words(&["-sev7", "-5", "-", "--", "-s"]), "s e v:").unwrap();
        assert_eq!(args.value("v"), Some("7"));
        assert_eq!(args.plain, ["-5", "-", "-s"]);
        let args = words(&["-name", "x", "--larger=1k", "--json", "/a"]);
        let args = Args::parse(&args, "name: larger: json").unwrap();
        assert_eq!(
            (args.value("name"), args.value("larger")),
            (Some("x"), Some("1k"))
        );
        assert!(args.has("json") && args.plain == ["/a"]);
    }

    #[test]
    fn errors_name_the_option() {
        let error = |text: &[&str]| Args::parse(&words(text), "s v: json").unwrap_err();
        assert_eq!(error(&["-q", "/a"]), "unknown option -q");
        assert_eq!(error(&["/a", "-v"]), "option -v needs a value");
        assert_eq!(error(&["--json=x"]), "unknown option --json=x");
    }

    #[test]
    fn paths_resolve_against_the_working_node() {
        for (path, cwd, expected, with_slash) in [
            ("b", Some("/a"), "/a/b", "/a/b"),
            ("../c/", Some("/a/b"), "/a/c", "/a/c/"),
            (".", Some("/a"), "/a", "/a/"),
            ("../..", Some("/a"), "/", "/"),
            ("/x//y/", None, "/x/y", "/x/y/"),
            ("b", None, "b", "b"),
            ("", Some("/a"), "", ""),
        ] {
            assert_eq!(resolve_path(path, cwd, false), expected);
            assert_eq!(resolve_path(path, cwd, true), with_slash);
        }
    }
}
