//! Text for terminals: what users wrote cannot command them, and columns line up.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};
pub(crate) use zooid_model::terminal::escape as shown;

/// Columns that a text takes.
/// Removes the slash at the end of a node path other than the root.
pub(crate) fn without_trailing_slash(path: &str) -> &str {
    let trimmed = path.strip_suffix('/');
    trimmed.filter(|rest| !rest.is_empty()).unwrap_or(path)
}

/// Parses the argument of `--set`.
pub(crate) fn key_value(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

#[cfg(test)]
pub(crate) fn width(text: &str) -> usize {
    text.width()
}

/// The text in exactly so many columns: what is too long loses its middle, since a path is known by its
/// beginning and its end.
pub(crate) fn fit(text: &str, columns: usize) -> String {
    let long = text.width();
    if long <= columns {
        return format!("{text}{}", " ".repeat(columns - long));
    }
    let Some(room) = columns.checked_sub(1) else {
        return String::new();
    };
    let head = take_columns(text.chars(), room.div_ceil(2));
    let tail = take_columns(text.chars().rev(), room - head.width());
    let tail: String = tail.chars().rev().collect();
    let cut = format!("{head}…{tail}");
    let left = columns - cut.width();
    format!("{cut}{}", " ".repeat(left))
}

/// The first letters that have room.
fn take_columns(letters: impl Iterator<Item = char>, columns: usize) -> String {
    let mut left = columns;
    letters
        .take_while(|letter| {
            let wide = letter.width().unwrap_or(0);
            let fits = wide <= left;
            left = left.saturating_sub(wide);
            fits
        })
        .collect()
}

/// The alignment of a table column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnAlignment {
    /// Text, which is cut where the line has no room.
    Text(&'static str),
    /// A number, or a word as short.
    Number(&'static str),
}

/// Lines of at most `columns`, the names of the columns first. The first column of text gives way.
pub(crate) fn table<const N: usize>(
    head: [ColumnAlignment; N],
    rows: &[[String; N]],
    columns: usize,
) -> Vec<String> {
    const BETWEEN: usize = 2;
    let names =
        head.map(|(ColumnAlignment::Text(name) | ColumnAlignment::Number(name))| name.to_owned());
    let mut widths = [0; N];
    for row in rows.iter().chain([&names]) {
        for (wide, cell) in widths.iter_mut().zip(row) {
            *wide = (*wide).max(cell.width());
        }
    }
    let all = widths.iter().sum::<usize>() + BETWEEN * N.saturating_sub(1);
    let gives = head
        .iter()
        .position(|one| matches!(one, ColumnAlignment::Text(_)));
    if let Some(at) = gives.filter(|_| all > columns) {
        widths[at] = widths[at].saturating_sub(all - columns).max(8);
    }
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths).zip(head).map(|((cell, wide), how)| {
            let left = wide.saturating_sub(cell.width());
            match how {
                ColumnAlignment::Text(_) => fit(cell, wide),
                ColumnAlignment::Number(_) => format!("{}{cell}", " ".repeat(left)),
            }
        });
        let cells: Vec<String> = cells.collect();
        cells.join("  ").trim_end().to_owned()
    };
    [&names].into_iter().chain(rows).map(line).collect()
}

/// A number of bytes with three digits.
pub(crate) fn bytes(number: u64) -> String {
    short(number as f64, &["B", "kB", "MB", "GB", "TB", "PB"], " ")
}

/// A number with three digits.
pub(crate) fn count(number: f64) -> String {
    short(number, &["", "k", "M", "G", "T", "P"], "")
}

fn short(number: f64, units: &[&str], between: &str) -> String {
    let mut left = number;
    let mut at = 0;
    while left >= 999.5 && at + 1 < units.len() {
        left /= 1000.0;
        at += 1;
    }
    let digits = usize::from(at > 0 && left < 9.95);
    format!("{left:.digits$}{between}{}", units[at])
}

/// Returns the number with its noun, which must have a regular plural.
pub(crate) fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_obeys_no_user() {
        assert_eq!(shown("/a b\\n\u{1b}[2J\n"), "/a b\\n\\u{1b}[2J\\n");
        assert_eq!(shown("/\u{202e}x\u{9b}/中"), "/\\u{202e}x\\u{9b}/中");
        assert_eq!(shown("/e\u{301}/हिन्दी"), "/e\u{301}/हिन्दी");
    }

    #[test]
    fn texts_fit_their_columns() {
        assert_eq!(fit("abc", 5), "abc  ");
        assert_eq!(fit("/first/middle/last", 9), "/fir…last");
        for columns in 0..12 {
            assert_eq!(fit("/中文/很長的路徑/尾", columns).width(), columns);
        }
    }

    #[test]
    fn tables_give_way_in_the_first_text() {
        let head = [
            ColumnAlignment::Number("n"),
            ColumnAlignment::Text("path"),
            ColumnAlignment::Number("size"),
        ];
        let row = ["7", "/a/path/that/is/long", "12 kB"].map(str::to_owned);
        assert_eq!(
            table(head, &[row], 22),
            ["n  path           size", "7  /a/pat…/long  12 kB"].map(|line| line.to_owned())
        );
    }

    #[test]
    fn sizes_have_three_digits() {
        let shown = [0, 999, 1000, 9949, 9950, 64_000_000, 999_600_000].map(bytes);
        assert_eq!(
            shown,
            [
                "0 B", "999 B", "1.0 kB", "9.9 kB", "10 kB", "64 MB", "1.0 GB"
            ]
        );
        assert_eq!(count(1234.0), "1.2k");
    }
}
