//! The file tree that all packages share.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::target::Target;
use super::{CLI, Packager, notices, sh};
use crate::shell::output;
use crate::{Result, book, sys};

/// Ends the copyright file of a package that has the HTML manual.
const BOOK_NOTICE: &str = "
The scripts, styles, icons and fonts in html/ come with mdBook (MPL-2.0),
whose source is at https://github.com/rust-lang/mdBook. Its third-party files
name their licences in their headers, and in html/fonts/.
";

/// The directory layout: `/usr` for distribution packages, `/usr/local` otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Vendor,
    Local,
}

/// A staging directory.
pub(super) struct Tree<'a> {
    packager: &'a Packager,
    root: PathBuf,
}

impl<'a> Tree<'a> {
    /// Creates the tree with the binary and its documentation.
    pub(super) fn new(
        packager: &'a Packager,
        root: &Path,
        layout: Layout,
        program: &Path,
        target: Target,
    ) -> Result<Self> {
        let tree = Self { packager, root: root.to_owned() };
        let binary = tree.prepare_path("bin/leasehold")?;
        std::fs::copy(program, &binary)?;
        // The linker has stripped the binaries of other targets.
        if target == packager.host {
            output(
                Command::new("strip").args(["--strip-unneeded", "--remove-section=.comment"]).arg(&binary),
            )?;
        }
        sys::set_mode(&binary, 0o755)?;
        let emulator = target.emulator(packager.host).map_or("env", |emulator| emulator.tool);
        let run = |args: &[&str]| output(Command::new(emulator).arg(&binary).args(args));

        let manual = tree.prepare_path("share/man/man1/leasehold.1")?;
        let manual = manual.parent().ok_or("the man page has no parent directory")?;
        run(&["man", "--quiet", "--dir", &manual.to_string_lossy()])?;
        sh("gzip -9n *.1", manual, &[])?;
        let zsh = match layout {
            Layout::Vendor => "share/zsh/vendor-completions/_leasehold",
            Layout::Local => "share/zsh/site-functions/_leasehold",
        };
        for (name, path) in [
            ("bash", "share/bash-completion/completions/leasehold"),
            ("zsh", zsh),
            ("fish", "share/fish/vendor_completions.d/leasehold.fish"),
        ] {
            tree.write(path, &(run(&["completions", name])? + "\n"))?;
        }

        tree.add_manual()?;
        // Ship only an example: a file in /etc would select a store before the user chose one.
        tree.copy("crates/leasehold/src/config/example.toml", "share/doc/leasehold/examples/config.toml")?;
        let mut copyright = notices::all(packager, &[CLI], &[target])?;
        if packager.mdbook.is_some() {
            copyright.push_str(BOOK_NOTICE);
        }
        tree.write("share/doc/leasehold/copyright", &copyright)?;
        Ok(tree)
    }

    /// Adds the README and the other pages, as Markdown and as a book.
    fn add_manual(&self) -> Result<()> {
        let directory = self.root.join("share/doc/leasehold");
        book::pages::export(self.packager.root(), &directory, str::to_owned)?;
        if let Some(mdbook) = &self.packager.mdbook {
            book::build(mdbook, self.packager.root(), &directory.join("html"))?;
        }
        for file in book::files_below(&directory)? {
            sys::set_mode(&directory.join(file), 0o644)?;
        }
        Ok(())
    }

    /// Returns a path in the tree and creates its parent directories.
    fn prepare_path(&self, path: &str) -> Result<PathBuf> {
        let path = self.root.join(path);
        std::fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
        Ok(path)
    }

    pub(super) fn write(&self, path: &str, text: &str) -> Result<()> {
        let path = self.prepare_path(path)?;
        std::fs::write(&path, text)?;
        Ok(sys::set_mode(&path, 0o644)?)
    }

    /// Copies a repository file into the tree.
    pub(super) fn copy(&self, from: &str, path: &str) -> Result<()> {
        self.write(path, &std::fs::read_to_string(self.packager.root().join(from))?)
    }
}
