//! Asks the operator for a confirmation.

use std::io::{IsTerminal as _, stderr, stdin};

use crate::terminal::output::print_error;

/// Returns the answer to a yes-or-no question, or `None` if nobody could see and answer it, as in a script.
pub(crate) fn ask(question: &str) -> Option<bool> {
    if !stdin().is_terminal() || !stderr().is_terminal() {
        return None;
    }
    print_error(&format!("{question} [y/N]"));
    let mut answer = String::new();
    let _ = stdin().read_line(&mut answer);
    Some(matches!(&*answer.trim().to_lowercase(), "y" | "yes"))
}
