//! Checks that the library compiles in programs that already link SQLite, each with its own lock file.

use std::fs;

use crate::Result;
use crate::command::CommandLine;
use crate::context::Session;

/// The other dependency of each program. sqlx 0.8 selects the oldest supported rusqlite.
const NEIGHBOURS: [&str; 2] =
    [r#"sqlx = { version = "0.8", features = ["sqlite"] }"#, r#"rusqlite = "0.37""#];

pub(super) fn run(session: &mut Session<'_>) -> Result<()> {
    let library = session.context.root().join("crates/leasehold");
    let dir = session.context.target().join("dependents");
    for (index, neighbour) in NEIGHBOURS.into_iter().enumerate() {
        let program = dir.join(index.to_string());
        fs::create_dir_all(program.join("src"))?;
        fs::write(program.join("src/lib.rs"), "pub use leasehold::Leasehold;\n")?;
        let manifest = format!(
            "[package]\nname = 'dependent'\nedition = '2024'\n[workspace]\n\
             [dependencies]\nleasehold = {{ path = {library:?} }}\n{neighbour}\n"
        );
        fs::write(program.join("Cargo.toml"), manifest)?;
        let check = CommandLine::new("cargo").args(["check", "--target-dir", "../target"]);
        session.run_checked(&check.current_dir(&program))?;
    }
    Ok(())
}
