//! Draws the comparisons as an SVG bar chart with a logarithmic axis.

use super::row::{Row, Table};
use crate::metrics::format_number;

const WIDTH: f64 = 860.0;
/// The left and right ends of the axis. The labels are left of it.
const AXIS: (f64, f64) = (400.0, 830.0);
const LINE: f64 = 19.0;

/// The chart has its own background, because the page's theme can differ from the system's.
const STYLE: &str = "\
svg{font:13px sans-serif;--back:#fff;--text:#1f2328;--grid:#d1d9e0;--win:#0969da;--loss:#bc4c00}
@media(prefers-color-scheme:dark){svg{--back:#0d1117;--text:#e6edf3;--grid:#3d444d;--win:#4493f8;--loss:#f0883e}}
text{fill:var(--text,#1f2328)}line{stroke:var(--grid,#d1d9e0)}.one{stroke:var(--text,#1f2328)}
.back{fill:var(--back,#fff)}.win{fill:var(--win,#0969da)}.loss{fill:var(--loss,#bc4c00)}
.head{font-weight:bold}.end{text-anchor:end}.middle{text-anchor:middle}";

/// Returns the chart, or `None` if no row is a comparison.
pub(super) fn draw(rows: &[&Row]) -> Option<String> {
    let powers = || rows.iter().filter_map(|row| row.speedup).map(f64::log2);
    // Leave room for the number at the end of a bar.
    let low = powers().reduce(f64::min)?.min(0.0) - 0.9;
    let high = powers().reduce(f64::max)?.max(0.0) + 0.7;
    let x = |power: f64| (AXIS.0 + (AXIS.1 - AXIS.0) * (power - low) / (high - low)).round();
    let mut bars = String::new();
    let mut y = 2.0 * LINE;
    for table in Table::ALL {
        let own = rows.iter().filter(|row| row.table == table);
        for (index, (row, speedup)) in own.filter_map(|row| Some((row, row.speedup?))).enumerate() {
            if index == 0 {
                y += LINE + 6.0;
                bars.push_str(&text("head", 12.0, y, table.head().0.trim_end_matches(", in µs")));
            }
            y += LINE;
            bars.push_str(&text("", 24.0, y, &format!("{} / {}", row.cells[0], row.cells[1])));
            bars.push_str(&bar(speedup, x(0.0), x(speedup.log2()), y));
        }
    }
    let mut grid = text("head", 12.0, LINE + 2.0, "Leasehold's speed as a multiple of the peer's");
    for power in low.ceil() as i32..=high.floor() as i32 {
        let at = x(power.into());
        let top = 2.0 * LINE + 12.0;
        let bottom = y + 6.0;
        let class = if power == 0 { "one" } else { "" };
        grid.push_str(&format!(
            "<line class=\"{class}\" x1=\"{at}\" x2=\"{at}\" y1=\"{top}\" y2=\"{bottom}\"/>\n"
        ));
        let label = if power < 0 { format!("1/{}", 1 << -power) } else { format!("{}×", 1 << power) };
        grid.push_str(&text("middle", at, top - 6.0, &label));
    }
    let height = y + LINE;
    Some(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" viewBox=\"0 0 {WIDTH} {height}\">\n\
         <style>{STYLE}</style>\n<rect class=\"back\" width=\"100%\" height=\"100%\"/>\n{grid}{bars}</svg>\n"
    ))
}

fn bar(speedup: f64, from: f64, to: f64, y: f64) -> String {
    let (class, anchor, gap) = if speedup < 1.0 { ("loss", "end", -5.0) } else { ("win", "", 5.0) };
    let left = from.min(to);
    let width = (to - from).abs();
    let top = y - 11.0;
    let number = text(anchor, to + gap, y, &format_number(speedup));
    format!("<rect class=\"{class}\" x=\"{left}\" y=\"{top}\" width=\"{width}\" height=\"13\"/>\n{number}")
}

fn text(class: &str, x: f64, y: f64, markdown: &str) -> String {
    let text = markdown.replace('`', "").replace('&', "&amp;").replace('<', "&lt;");
    format!("<text class=\"{class}\" x=\"{x}\" y=\"{y}\">{text}</text>\n")
}
