//! Table output for the read-only commands.

use leasehold_query::format::sanitize;
use unicode_width::UnicodeWidthStr as _;

/// Numeric columns, which are right-aligned.
const NUMERIC_COLUMNS: [&str; 3] = ["WAIT", "TOKEN", "WAITED"];

/// What precedes a cell that is shown below its row.
const INDENT: &str = "    ";
const GAP: &str = "  ";

/// A way to make a table narrower.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Shrink {
    /// Leaves out the column with this title.
    Hide(&'static str),
    /// Leaves out the column with this title if it has no values, however wide the terminal is.
    HideIfEmpty(&'static str),
    /// Moves the cells of the column with this title below their rows, after this label.
    Below(&'static str, &'static str),
}

struct Column<'a> {
    title: &'a str,
    /// Its position in each row.
    index: usize,
    width: usize,
}

/// Formats a table without trailing spaces. Returns an empty string if there are no rows.
#[cfg(any(feature = "top", test))]
pub(crate) fn columns<const N: usize>(header: [&str; N], rows: Vec<[String; N]>) -> String {
    within(usize::MAX, header, rows, &[])
}

/// Formats a table, with as many of `steps` as the terminal's width needs. A pipe or a file gets the whole table.
pub(crate) fn fitted<const N: usize>(header: [&str; N], rows: Vec<[String; N]>, steps: &[Shrink]) -> String {
    match rustix::termios::tcgetwinsize(std::io::stdout()) {
        Ok(size) if size.ws_col > 0 => within(size.ws_col.into(), header, rows, steps),
        _ => within(usize::MAX, header, rows, steps),
    }
}

fn within<const N: usize>(
    limit: usize,
    header: [&str; N],
    rows: Vec<[String; N]>,
    steps: &[Shrink],
) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let rows: Vec<_> = rows.into_iter().map(|row| row.map(|cell| sanitize(&cell))).collect();
    let mut shown = Vec::new();
    for (index, title) in header.into_iter().enumerate() {
        let width = rows.iter().map(|row| row[index].width()).fold(title.width(), usize::max);
        shown.push(Column { title, index, width });
    }
    let mut below = Vec::new();
    for step in steps {
        let (Shrink::Hide(title) | Shrink::HideIfEmpty(title) | Shrink::Below(title, _)) = *step;
        let Some(position) = shown.iter().position(|column| column.title == title) else { continue };
        let is_needed = if let Shrink::HideIfEmpty(_) = step {
            !rows.iter().any(|row| has_value(&row[shown[position].index]))
        } else {
            let width: usize = shown.iter().map(|column| column.width + GAP.len()).sum();
            width.saturating_sub(GAP.len()) > limit
        };
        if !is_needed {
            continue;
        }
        let column = shown.remove(position);
        if let Shrink::Below(_, label) = *step {
            below.push((column.index, label));
        }
    }
    let mut text = line(&shown, &header.map(str::to_owned));
    for row in &rows {
        text.push_str(&line(&shown, row));
        for (index, label) in &below {
            let cell = &row[*index];
            if has_value(cell) {
                text.push_str(&wrapped(&format!("{label}{cell}"), limit));
            }
        }
    }
    text
}

fn has_value(cell: &str) -> bool {
    !cell.is_empty() && cell != "-"
}

fn line(columns: &[Column<'_>], row: &[String]) -> String {
    let mut text = String::new();
    for Column { title, index, width } in columns {
        let cell = row[*index].as_str();
        let padding = " ".repeat(width - cell.width());
        if NUMERIC_COLUMNS.contains(title) {
            text.extend([padding.as_str(), cell, GAP]);
        } else {
            text.extend([cell, padding.as_str(), GAP]);
        }
    }
    format!("{}\n", text.trim_end())
}

/// Breaks text at its spaces into indented lines.
fn wrapped(text: &str, limit: usize) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.width() + word.width() < limit => line.extend([" ", word]),
            _ => lines.push(format!("{INDENT}{word}")),
        }
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_shrinks_only_as_far_as_it_must() {
        let table = |limit| {
            let rows = [["a", "17", "one two"], ["b", "18", ""]].map(|row| row.map(str::to_owned));
            let steps = [Shrink::Below("NOTE", "> "), Shrink::Hide("TOKEN")];
            within(limit, ["NAME", "TOKEN", "NOTE"], rows.into(), &steps)
        };
        assert_eq!(table(20), "NAME  TOKEN  NOTE\na        17  one two\nb        18\n");
        assert_eq!(table(19), "NAME  TOKEN\na        17\n    > one two\nb        18\n");
        assert_eq!(table(10), "NAME\na\n    > one\n    two\nb\n");
    }

    #[test]
    fn columns_are_aligned_by_display_width() {
        let rows = [["日本語", "1", ""], ["a", "12345", "x"]].map(|row| row.map(str::to_owned));
        let table = columns(["NAME", "WAIT", "NOTE"], rows.into());
        assert_eq!(table, "NAME     WAIT  NOTE\n日本語      1\na       12345  x\n");
    }
}
