//! Prints above the line that is being edited, and asks for confirmation.
//!
//! rustyline 17 has an external printer, but with it pasted text is delayed until the next key.

use std::io::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustyline::error::ReadlineError;
use rustyline::{Behavior, Config, DefaultEditor};
use unicode_width::UnicodeWidthChar as _;

use crate::terminal::output::print_error;
use crate::terminal::progress::columns;

/// Asks a yes-or-no question on the terminal, even if standard output is redirected.
pub(super) fn confirm(mut question: &str) -> Result<bool, ReadlineError> {
    let config = Config::builder().behavior(Behavior::PreferTerm).build();
    let mut editor = DefaultEditor::with_config(config)?;
    if is_dumb_terminal() {
        // rustyline would write the question to standard output.
        print_error(std::mem::take(&mut question));
    }
    match editor.readline(question) {
        Ok(answer) => Ok(matches!(&*answer.trim().to_ascii_lowercase(), "y" | "yes")),
        Err(ReadlineError::Interrupted | ReadlineError::Eof) => Ok(false),
        Err(error) => Err(error),
    }
}

fn is_dumb_terminal() -> bool {
    std::env::var("TERM").is_ok_and(|term| term == "dumb")
}

#[derive(Debug, Default)]
struct EditedLine {
    /// `None` while a command runs.
    prompt: Option<String>,
    text: String,
    /// A byte offset in `text`.
    cursor: usize,
}

/// A shared copy of the line that is being edited.
#[derive(Clone, Default)]
pub(super) struct SharedEditLine(Arc<Mutex<EditedLine>>);

impl SharedEditLine {
    fn lock(&self) -> MutexGuard<'_, EditedLine> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_prompt(&self, prompt: Option<&str>) {
        // A terminal without cursor control cannot redraw the line.
        let prompt = prompt.filter(|_| !is_dumb_terminal()).map(str::to_owned);
        *self.lock() = EditedLine {
            prompt,
            ..EditedLine::default()
        };
    }

    pub(super) fn set_line(&self, text: &str, cursor: usize) {
        let mut line = self.lock();
        (line.text, line.cursor) = (text.to_owned(), cursor);
    }

    pub(super) fn print(&self, text: &str) {
        let line = self.lock();
        let text = match &line.prompt {
            None => text.to_owned(),
            Some(prompt) => line.insert_above(prompt, text, columns()),
        };
        let mut stdout = io::stdout().lock();
        let _ = stdout
            .write_all(text.as_bytes())
            .and_then(|()| stdout.flush());
    }
}

impl EditedLine {
    /// Returns the output that replaces the line with `text`, and redraws the line below it.
    fn insert_above(&self, prompt: &str, text: &str, columns: usize) -> String {
        // The terminal is in raw mode.
        let text = text.replace('\n', "\r\n");
        let (row, column) = end_position(&[prompt, &self.text[..self.cursor]], columns);
        let (last_row, last_column) = end_position(&[prompt, &self.text], columns);
        let up = |rows: usize| match rows {
            0 => String::new(),
            rows => format!("\x1b[{rows}A"),
        };
        let mut out = format!("{}\r\x1b[J{text}{prompt}{}", up(row), self.text);
        // A terminal wraps only when the next character is written.
        if last_column == 0 && last_row > 0 {
            out += "\r\n";
        }
        if self.cursor < self.text.len() {
            out += &format!("{}\r", up(last_row - row));
            if column > 0 {
                out += &format!("\x1b[{column}C");
            }
        }
        out
    }
}

/// Returns the row and column after text that wraps at `columns`.
fn end_position(parts: &[&str], columns: usize) -> (usize, usize) {
    let (mut row, mut column) = (0, 0);
    for c in parts.iter().flat_map(|part| part.chars()) {
        let width = c.width().unwrap_or(0);
        if column + width > columns {
            (row, column) = (row + 1, 0);
        }
        column += width;
    }
    match column >= columns {
        true => (row + 1, 0),
        false => (row, column),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_edited_line_is_redrawn_below_an_event() {
        for (text, cursor, columns, expected) in [
            ("get /ü", 7, 80, "\r\x1b[Ja\r\n> get /ü"),
            ("get /ü", 4, 80, "\r\x1b[Ja\r\n> get /ü\r\x1b[6C"),
            ("0123456789", 10, 5, "\x1b[2A\r\x1b[Ja\r\n> 0123456789"),
            // The cursor is in the second of three rows.
            (
                "0123456789",
                5,
                5,
                "\x1b[1A\r\x1b[Ja\r\n> 0123456789\x1b[1A\r\x1b[2C",
            ),
            // The text ends in the last column.
            ("01234567", 8, 5, "\x1b[2A\r\x1b[Ja\r\n> 01234567\r\n"),
        ] {
            let screen = SharedEditLine::default();
            screen.set_line(text, cursor);
            assert_eq!(screen.lock().insert_above("> ", "a\n", columns), expected);
        }
        assert_eq!(end_position(&["中中中"], 5), (1, 2));
    }
}
