//! Tab completion of commands, options, node paths and file names.

use std::time::Duration;

use rustyline::completion::{Completer, FilenameCompleter};
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::{Context, Helper, hint::Hinter, validate::Validator};
use tokio::runtime::Handle;
use zooid_client::Client;

use super::args::SEPARATORS;
use super::args::resolve_path;
use super::commands::{self, COMMANDS};
use super::screen::SharedEditLine;

/// The longest time that the Tab key waits for the server.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The fixed values of a command's first argument, or of one of its options.
const WORDS: [(&str, &str, &[&str]); 4] = [
    ("printwatches", "", &["on", "off"]),
    ("addWatch", "-m", &["PERSISTENT", "PERSISTENT_RECURSIVE"]),
    ("watch", "-m", &["PERSISTENT", "PERSISTENT_RECURSIVE"]),
    ("addauth", "", &["digest"]),
];

/// The commands with a file argument, and its position.
const FILES: [(&str, usize); 2] = [("import", 1), ("export", 2)];

/// Completes words, and keeps the screen's copy of the edited line current.
pub(super) struct Completion {
    pub(super) client: Client,
    pub(super) cwd: Option<String>,
    pub(super) runtime: Handle,
    pub(super) screen: SharedEditLine,
}

/// The word at the cursor, with its start offset, its opening quote and the preceding words.
struct Word<'a> {
    start: usize,
    quote: Option<char>,
    text: &'a str,
    before: Vec<&'a str>,
}

impl<'a> Word<'a> {
    /// Splits words as [`split`](super::args::split) does.
    fn last(typed: &'a str) -> Word<'a> {
        let mut before = Vec::new();
        let mut rest = typed.trim_start_matches(SEPARATORS);
        loop {
            let start = typed.len() - rest.len();
            let quote = rest
                .chars()
                .next()
                .filter(|first| matches!(first, '"' | '\''));
            let inner = &rest[quote.map_or(0, char::len_utf8)..];
            let end = match quote {
                Some(quote) => inner.find(quote),
                None => inner.find(SEPARATORS),
            };
            let Some(end) = end else {
                return Word {
                    start,
                    quote,
                    text: inner,
                    before,
                };
            };
            before.push(&inner[..end]);
            let after = &inner[end + quote.map_or(0, char::len_utf8)..];
            rest = after.trim_start_matches(SEPARATORS);
        }
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        context: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let word = Word::last(&line[..at]);
        let is_file = word.before.first().is_some_and(|name| {
            let plain = word.before.iter().filter(|word| !word.starts_with('-'));
            FILES.contains(&(*name, plain.count()))
                || matches!(word.before.last(), Some(&("-file" | "--file")))
        });
        if is_file {
            let files = FilenameCompleter::new().complete(line, at, context)?;
            let names = files.1.into_iter().map(|pair| pair.replacement);
            return Ok((files.0, names.collect()));
        }
        let command = word.before.first().and_then(|name| commands::find(name));
        let takes_path = command.is_some_and(|command| match command.name {
            "cd" => true,
            _ => self.cwd.is_some() && !command.arguments.is_empty(),
        });
        let mut found = words(&word.before, word.text);
        if !found.is_empty() || !(word.text.starts_with('/') || takes_path) {
            return Ok((word.start, found));
        }
        let paths = async { tokio::time::timeout(TIMEOUT, self.paths(word.text)).await };
        found = self
            .runtime
            .block_on(paths)
            .ok()
            .flatten()
            .unwrap_or_default();
        let is_complete = matches!(&found[..], [path] if !path.ends_with('/'));
        for path in &mut found {
            if let Some(quote) = word
                .quote
                .or(path.contains(char::is_whitespace).then_some('"'))
            {
                path.insert(0, quote);
                path.extend(is_complete.then_some(quote));
            }
        }
        Ok((word.start, found))
    }
}

impl Completion {
    /// Returns the paths that start with `word`. A single match ends in `/` if it has children.
    async fn paths(&self, word: &str) -> Option<Vec<String>> {
        let resolve = |path: &str| resolve_path(path, self.cwd.as_deref().or(Some("/")), false);
        let (directory, prefix) = word.split_at(word.rfind('/').map_or(0, |slash| slash + 1));
        let parent = resolve(&format!("{directory}."));
        let (mut names, _) = self.client.get_children(&parent).await.ok()?;
        names.retain(|name| name.starts_with(prefix));
        names.sort();
        let mut paths: Vec<_> = names
            .iter()
            .map(|name| format!("{directory}{name}"))
            .collect();
        if let [path] = &mut paths[..]
            && let Ok(Some(stat)) = self.client.exists(&resolve(path)).await
            && stat.num_children > 0
        {
            path.push('/');
        }
        Some(paths)
    }
}

/// Completes commands, options and fixed values.
fn words(before: &[&str], start: &str) -> Vec<String> {
    let all: Vec<String> = match before {
        [] | ["help"] => COMMANDS
            .iter()
            .map(|command| format!("{} ", command.name))
            .collect(),
        [name, .., last] | [name @ last] => {
            let known = WORDS.iter().find(|(command, option, _)| {
                command == name && (option == last || (option.is_empty() && before.len() == 1))
            });
            match (commands::find(name), known) {
                (Some(command), _) if start.starts_with('-') => {
                    let options = command.options.split_whitespace().chain(["-json"]);
                    let options =
                        options.map(|option| format!("-{} ", option.trim_end_matches(':')));
                    options.collect()
                }
                (_, Some((_, _, words))) => words.iter().map(|word| format!("{word} ")).collect(),
                _ => Vec::new(),
            }
        }
    };
    all.into_iter()
        .filter(|word| word.starts_with(start))
        .collect()
}

impl Helper for Completion {}
impl Highlighter for Completion {
    /// Highlights nothing. rustyline calls this after each key, so it sees every state of the line.
    fn highlight_char(&self, line: &str, at: usize, _: CmdKind) -> bool {
        self.screen.set_line(line, at);
        false
    }
}
impl Validator for Completion {}
impl Hinter for Completion {
    type Hint = String;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_options_and_words_complete() {
        assert_eq!(words(&[], "getA"), ["getAcl ", "getAllChildrenNumber "]);
        assert_eq!(words(&["help"], "mv"), ["mv "]);
        assert_eq!(words(&[], "zzz"), Vec::<String>::new());
        assert_eq!(words(&["find"], "-ne"), ["-newer "]);
        assert_eq!(words(&["ls", "/"], "--j"), ["--json "]);
        assert_eq!(words(&["printwatches"], "o"), ["on ", "off "]);
        assert_eq!(
            words(&["watch", "-m"], "PERSISTENT_"),
            ["PERSISTENT_RECURSIVE "]
        );
    }

    #[test]
    fn the_word_under_the_cursor_is_found_as_words_are_split() {
        for (typed, start, quote, text, before) in [
            ("", 0, None, "", 0),
            ("get /a", 4, None, "/a", 1),
            ("get \"/a b/c", 4, Some('"'), "/a b/c", 1),
            ("set \"/a b\" '/x ", 11, Some('\''), "/x ", 2),
            ("get /a\"b ", 9, None, "", 2),
        ] {
            let word = Word::last(typed);
            let found = (word.start, word.quote, word.text, word.before.len());
            assert_eq!(found, (start, quote, text, before), "{typed}");
        }
    }
}
