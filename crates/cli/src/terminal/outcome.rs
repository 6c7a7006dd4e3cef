//! Prints the result of an administrative command as text, or as a JSON object with the key `changed`.

use std::io;

use clap::Args;
use serde_json::Value;

use super::output::{print, print_json};

#[derive(Args, Clone, Copy)]
#[command(about = None, long_about = None)]
pub(crate) struct OutputFormat {
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub(crate) json: bool,
}

impl OutputFormat {
    /// Prints `text`, or else the object `details` with `changed`.
    pub(crate) fn print(self, changed: bool, details: Value, text: &str) -> io::Result<()> {
        match self.json {
            true => print_json(&with_changed(details, changed)),
            false => print(text),
        }
    }
}

pub(crate) fn with_changed(mut object: Value, changed: bool) -> Value {
    object["changed"] = changed.into();
    object
}
