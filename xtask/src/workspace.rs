//! The workspace and its packages, from `cargo metadata`.

use std::path::{Path, PathBuf};

use cargo_metadata::{CargoOpt, MetadataCommand, Package, PackageId};

use crate::Result;

#[derive(Debug)]
pub(crate) struct Workspace {
    pub(crate) packages: Vec<Package>,
    members: Vec<PackageId>,
    pub(crate) workspace_root: PathBuf,
    pub(crate) target_directory: PathBuf,
}

impl Workspace {
    /// Loads the workspace that contains xtask. Listing dependencies may download them.
    pub(crate) fn load(with_dependencies: bool) -> Result<Self> {
        let mut command = MetadataCommand::new();
        command.current_dir(env!("CARGO_MANIFEST_DIR")).features(CargoOpt::AllFeatures);
        if !with_dependencies {
            command.no_deps();
        }
        let metadata = command.exec()?;
        Ok(Self {
            packages: metadata.packages,
            members: metadata.workspace_members,
            workspace_root: metadata.workspace_root.into(),
            target_directory: metadata.target_directory.into(),
        })
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Package> {
        self.packages.iter().filter(|package| self.members.contains(&package.id))
    }

    pub(crate) fn member(&self, name: &str) -> Option<&Package> {
        self.members().find(|package| package.name == name)
    }

    /// Returns `path` relative to the workspace root, if it is inside.
    pub(crate) fn short<'a>(&self, path: &'a Path) -> &'a Path {
        path.strip_prefix(&self.workspace_root).unwrap_or(path)
    }
}
