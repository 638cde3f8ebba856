//! Writes the benchmark report, with a chart for each table.

use std::path::Path;

use leasehold_harness::Trouble;

use crate::benchmarks::{Picture, Table};
use crate::charts::draw;

/// The text before the results. `METHOD` follows them.
const HEAD: &str = "\
# Speed

How fast locks are taken and given back: by Leasehold, by others, and by a bare socket. All run
side by side, in turns, since a figure of another day or machine says nothing: **compare only inside a table**.

Written by `cargo xtask bench`. Why an aim is not reached, and what it would take, stands in
[design/engine.md](../design/engine.md#known-performance-limits). What `leasehold run` adds to a command is measured by
`cargo xtask prove overhead`.
";
const METHOD: &str = "\
## How it is measured

- Whoever is measured is a process of its own that takes locks and gives them back for a second (three, where one lock of
  another store than Redis is waited for), then waits while the others do. There are five such rounds after one to get warm; each figure is the median of its five.
  In the first three tables each lap is run in four parts, in turns.
- A *bare socket* has as many commands under way as others have tasks, all written beforehand, and only counts the replies.
- *Our scripts* are recorded from our own client while it takes one lock, and said again without it, lock by lock. A busy
  client of ours has many locks share a script, which is how it can be faster than a bare socket that does not.
- Processor time is read from the kernel, for all threads of a process. It says more than seconds where the machine has
  other work.
- A Redis is emptied after each lap, so nobody pays for dropping our tombstones, which outlive a lock by 10 s.
- A *wake-up* is counted whenever the kernel puts a thread of the client on a processor.
- What is said to PostgreSQL by hand goes over the same kind of connection as ours, and is prepared like ours.
- All clients are optimised for speed (`--profile quick`), and on the same machine as the server, over TCP.
";

/// Writes the report into `folder`.
///
/// # Errors
///
/// Returns an error if a file cannot be written.
pub fn write(folder: &Path, about: &str, tables: &[Table]) -> Result<(), Trouble> {
    std::fs::create_dir_all(folder)?;
    let mut page =
        format!("{HEAD}\n{about}\n\n## What is aimed at\n\n| | aim | now | |\n|---|---|---:|---|\n");
    for aim in tables.iter().flat_map(|table| &table.aims) {
        page.push_str(&format!("{aim}\n"));
    }
    for table in tables {
        let picture = format!("{}.svg", table.file);
        draw(&folder.join(&picture), &table.picture)?;
        let (Picture::Bars(what, _) | Picture::Flames(what, _)) = &table.picture;
        page.push_str(&format!("\n{}\n![{what}]({picture})\n", table.markdown()));
    }
    Ok(std::fs::write(folder.join("README.md"), format!("{page}\n{METHOD}"))?)
}
