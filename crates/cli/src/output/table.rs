//! Table output for the read-only commands.

use comfy_table::{CellAlignment, ContentArrangement, Table, presets};

use crate::output::format::sanitize;

/// Numeric columns, which are right-aligned.
const NUMERIC_COLUMNS: [&str; 3] = ["WAIT", "TOKEN", "WAITED"];

/// Formats a table without trailing spaces. Returns an empty string if there are no rows.
pub(crate) fn columns<const N: usize>(header: [&str; N], rows: Vec<[String; N]>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(header);
    for row in rows {
        table.add_row(row.map(|cell| sanitize(&cell)));
    }
    for (at, title) in header.iter().enumerate() {
        if let Some(column) = table.column_mut(at) {
            column.set_padding((0, 2));
            if NUMERIC_COLUMNS.contains(title) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
    }
    let text = table.to_string();
    text.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}
