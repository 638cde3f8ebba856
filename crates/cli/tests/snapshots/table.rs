//! Normalizes tables whose cells vary in width: parses the columns, which must be aligned, and lays them out
//! again.

/// Prefixes of table header lines.
const HEADERS: [&str; 2] = ["NAME  ", "STARTED  "];
/// Prefixes of lines that follow a table and are not part of it.
const FOOTERS: [&str; 4] = ["took ", "leasehold: ", "exit ", "$ "];

/// Applies `normalize` to each line of text and to each table cell, keeping the columns aligned.
pub(crate) fn aligned(text: &str, normalize: impl Fn(&str) -> String) -> String {
    let mut lines = text.lines().peekable();
    let mut result = String::new();
    while let Some(line) = lines.next() {
        if HEADERS.iter().any(|header| line.starts_with(header)) {
            let mut table = vec![line];
            while let Some(row) = lines.next_if(|line| !FOOTERS.iter().any(|footer| line.starts_with(footer)))
            {
                table.push(row);
            }
            result.push_str(&relayout(&table, &normalize));
        } else {
            result.push_str(&normalize(line));
            result.push('\n');
        }
    }
    result
}

fn relayout(rows: &[&str], normalize: &impl Fn(&str) -> String) -> String {
    let rows: Vec<Vec<char>> = rows.iter().map(|row| row.chars().collect()).collect();
    let width = rows.iter().map(Vec::len).max().unwrap_or(0);
    let is_gap = |at: usize| rows.iter().all(|row| row.get(at).is_none_or(|c| *c == ' '));
    // A column ends where all rows have two spaces. Single spaces separate words.
    let mut columns: Vec<(usize, usize)> = Vec::new();
    for at in (0..width).filter(|at| !is_gap(*at)) {
        match columns.last_mut() {
            Some((_, end)) if at < *end + 2 => *end = at + 1,
            _ => columns.push((at, at + 1)),
        }
    }
    let mut lines = vec![String::new(); rows.len()];
    for (start, end) in columns {
        let cell = |row: &Vec<char>| row.iter().skip(start).take(end - start).collect::<String>();
        let cells: Vec<String> = rows.iter().map(cell).collect();
        let is_right = cells.iter().any(|cell| cell.starts_with(' ') && !cell.trim().is_empty());
        assert!(
            !is_right
                || cells.iter().all(|cell| cell.trim().is_empty() || cell.chars().count() == end - start),
            "column is neither left- nor right-aligned: {cells:?}"
        );
        let cells: Vec<String> = cells.iter().map(|cell| normalize(cell.trim())).collect();
        let width = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(cells) {
            line.push_str(&if is_right { format!("{cell:>width$}  ") } else { format!("{cell:width$}  ") });
        }
    }
    lines.iter().map(|line| format!("{}\n", line.trim_end())).collect()
}

#[test]
fn columns_stay_aligned() {
    let digits = |cell: &str| if cell.starts_with('9') { "[N]".to_owned() } else { cell.to_owned() };
    let text = "a\nNAME     TOKEN  LAST OK\nx     99999999  1 day ago\nyy           -\ntook 9\n";
    assert_eq!(
        aligned(text, digits),
        "a\nNAME  TOKEN  LAST OK\nx       [N]  1 day ago\nyy        -\ntook 9\n"
    );
}
