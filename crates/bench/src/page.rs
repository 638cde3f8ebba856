//! The page that tells of a run, with a picture for each table.

use std::path::Path;

use leasehold_harness::puppet::Trouble;
use plotters::prelude::*;

use crate::figures::short;
use crate::parts::Table;

/// Before and after what was measured.
const HEAD: &str = "\
# Speed

How fast locks are taken and given back: by Leasehold, by others, and by a bare socket, which no client can beat. All run
side by side, in turns, since a figure of another day or machine says nothing: **compare only inside a table**.

Written by `cargo xtask bench`. Why an aim is not reached, and what it would take, stands in
[design/speed.md](../design/speed.md#what-is-not-reached). What `leasehold run` adds to a command is measured by
`cargo xtask prove overhead`.
";
const METHOD: &str = "\
## How it is measured

- Whoever is measured is a process of its own that takes locks and gives them back for a second (three, where one lock of
  another store than Redis is waited for), then waits while the others do. There are five such rounds after one to get warm; each figure is the median of its five.
- A *bare socket* has as many commands under way as others have tasks, all written beforehand, and only counts the replies.
- *Our scripts* are recorded from our own client while it takes one lock, and said again without it.
- Processor time is read from the kernel, for all threads of a process. It says more than seconds where the machine has
  other work.
- A Redis is emptied before each lap, so nobody pays for dropping our tombstones, which outlive a lock by 10 s.
- A *wake-up* is counted whenever the kernel puts a thread of the client on a processor.
- All clients are optimised for speed (`--profile quick`), and on the same machine as the server, over TCP.
";

/// Writes it into this folder.
///
/// # Errors
///
/// When a file cannot be written.
pub fn write(folder: &Path, about: &str, tables: &[Table]) -> Result<(), Trouble> {
    std::fs::create_dir_all(folder)?;
    let mut page =
        format!("{HEAD}\n{about}\n\n## What is aimed at\n\n| | aim | now | |\n|---|---|---:|---|\n");
    for aim in tables.iter().flat_map(|table| &table.aims) {
        page.push_str(&format!("{aim}\n"));
    }
    for table in tables {
        let picture = format!("{}.svg", table.file);
        draw(&folder.join(&picture), table)?;
        page.push_str(&format!("\n{}\n![{}]({picture})\n", table.markdown(), table.bars.0));
    }
    Ok(std::fs::write(folder.join("README.md"), format!("{page}\n{METHOD}"))?)
}

const WIDTH: u32 = 800;
/// Where the names end and the bars begin.
const NAMES: i32 = 330;
const ROW: i32 = 26;

/// A bar for each, the longest as long as there is room.
fn draw(path: &Path, table: &Table) -> Result<(), Trouble> {
    let (what, bars) = &table.bars;
    let height = u32::try_from(bars.len())? * ROW.unsigned_abs() + 40;
    let failed = |error| -> Trouble { format!("{}: {error}", path.display()).into() };
    let area = SVGBackend::new(path, (WIDTH, height)).into_drawing_area();
    area.fill(&WHITE).map_err(failed)?;
    let text = |text: String, at| Text::new(text, at, ("sans-serif", 14).into_font());
    area.draw(&text((*what).to_owned(), (10, 10))).map_err(failed)?;
    let most = bars.iter().map(|(_, figure)| *figure).fold(f64::MIN_POSITIVE, f64::max);
    let room = f64::from(WIDTH) - f64::from(NAMES) - 80.0;
    for (row, (name, figure)) in (1..).zip(bars) {
        let top = 10 + row * ROW;
        // Within the picture: nothing is cut off that matters.
        let end = NAMES + (room * figure / most) as i32;
        let colour =
            if name.contains("Leasehold") { RGBColor(30, 110, 190) } else { RGBColor(170, 180, 190) };
        area.draw(&text(name.replace(['*', '`'], ""), (10, top))).map_err(failed)?;
        area.draw(&Rectangle::new([(NAMES, top - 2), (end, top + 16)], colour.filled())).map_err(failed)?;
        area.draw(&text(short(*figure), (end + 6, top))).map_err(failed)?;
    }
    area.present().map_err(failed)
}
