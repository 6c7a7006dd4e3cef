//! Streams the top-level values of a JSON file. It parses whole lines from memory, which is several times as fast as parsing
//! from a reader.

use std::io::{BufRead as _, BufReader, Read};

use serde::de::DeserializeOwned;

/// The maximum size of one top-level JSON value.
pub(super) const MAX_VALUE_BYTES: u64 = 256 << 20;
const CHUNK_BYTES: usize = 64 << 10;

/// The values of a UTF-8 file.
pub(super) struct JsonValues<R> {
    input: BufReader<R>,
    /// The text that has been read but not parsed.
    text: Vec<u8>,
    /// The number of line breaks before it.
    lines: usize,
}

impl<R: Read> JsonValues<R> {
    pub(super) fn new(input: R) -> JsonValues<R> {
        JsonValues {
            input: BufReader::with_capacity(CHUNK_BYTES, input),
            text: Vec::new(),
            lines: 0,
        }
    }

    /// Returns the next values, or none at the end.
    pub(super) fn next<T: DeserializeOwned>(&mut self) -> Result<Vec<T>, String> {
        loop {
            let has_ended = !self.read_lines()?;
            let (mut values, mut parsed) = (Vec::new(), 0);
            let mut stream = serde_json::Deserializer::from_slice(&self.text).into_iter();
            while let Some(value) = stream.next() {
                match value {
                    Ok(value) => values.push(value),
                    // The caller finds the errors of earlier values first.
                    Err(error) if error.is_eof() && !has_ended || !values.is_empty() => break,
                    Err(error) => return Err(self.describe(&error)),
                }
                parsed = stream.byte_offset();
            }
            self.lines += self.text[..parsed]
                .iter()
                .filter(|byte| **byte == b'\n')
                .count();
            self.text.drain(..parsed);
            if has_ended || !values.is_empty() {
                return Ok(values);
            }
        }
    }

    /// Appends whole lines, and returns whether there were any. Doubling the text keeps the parses of a long value linear.
    fn read_lines(&mut self) -> Result<bool, String> {
        let before = self.text.len();
        if before as u64 >= MAX_VALUE_BYTES {
            return Err(format!(
                "a value exceeds {MAX_VALUE_BYTES} bytes: write one object per line"
            ));
        }
        let mut input = (&mut self.input).take(MAX_VALUE_BYTES - before as u64);
        let read = (&mut input)
            .take(before.max(CHUNK_BYTES) as u64)
            .read_to_end(&mut self.text);
        read.and_then(|_| input.read_until(b'\n', &mut self.text))
            .map_err(|error| error.to_string())?;
        Ok(self.text.len() > before)
    }

    fn describe(&self, error: &serde_json::Error) -> String {
        let place = |line| format!(" at line {line} column {}", error.column());
        let text = error
            .to_string()
            .replace(&place(error.line()), &place(self.lines + error.line()));
        if text.starts_with("invalid unicode code point") {
            format!("{text}: save the file as UTF-8")
        } else if error.is_syntax() || error.is_eof() {
            format!("invalid JSON: {text}")
        } else {
            text
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Vec<u32>>, String> {
        let (mut values, mut all) = (JsonValues::new(text.as_bytes()), Vec::new());
        loop {
            match values.next()? {
                more if more.is_empty() => return Ok(all),
                more => all.extend(more),
            }
        }
    }

    #[test]
    fn values_and_line_numbers_span_chunks() {
        let text = format!(
            "{}[{}3]\n \n",
            "[1,\n2]\n".repeat(30_000),
            "3,\n".repeat(99_999)
        );
        let values = read(&text).unwrap();
        assert_eq!(
            (values.len(), &values[29_999][..], values[30_000].len()),
            (30_001, &[1, 2][..], 100_000)
        );
        assert!(
            read(&format!("{text}[x]"))
                .unwrap_err()
                .ends_with("at line 160002 column 2")
        );
        assert!(
            read(&format!("{text}[1,"))
                .unwrap_err()
                .starts_with("invalid JSON: EOF")
        );
    }
}
