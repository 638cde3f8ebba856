//! Table output for the read-only commands.

use leasehold_query::format::sanitize;
use unicode_width::UnicodeWidthStr as _;

/// Numeric columns, which are right-aligned.
const NUMERIC_COLUMNS: [&str; 3] = ["WAIT", "TOKEN", "WAITED"];

/// Formats a table without trailing spaces. Returns an empty string if there are no rows.
pub(crate) fn columns<const N: usize>(header: [&str; N], rows: Vec<[String; N]>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let rows = rows.into_iter().map(|row| row.map(|cell| sanitize(&cell)));
    let rows: Vec<_> = [header.map(str::to_owned)].into_iter().chain(rows).collect();
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].width()).max().unwrap_or(0));
    let mut text = String::new();
    for row in rows {
        for ((cell, width), title) in row.iter().zip(widths).zip(header) {
            let padding = " ".repeat(width - cell.width());
            let is_numeric = NUMERIC_COLUMNS.contains(&title);
            text.extend(if is_numeric {
                [&padding, cell.as_str(), "  "]
            } else {
                [cell.as_str(), &padding, "  "]
            });
        }
        text.truncate(text.trim_end().len());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_by_display_width() {
        let rows = [["日本語", "1", ""], ["a", "12345", "x"]].map(|row| row.map(str::to_owned));
        let table = columns(["NAME", "WAIT", "NOTE"], rows.into());
        assert_eq!(table, "NAME     WAIT  NOTE\n日本語      1\na       12345  x\n");
    }
}
