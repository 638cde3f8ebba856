//! Repository rules that the compiler and Clippy cannot check. Each module returns one message per violation.

mod budgets;
mod contract;
mod cycles;
mod features;
mod files;
mod fuzz_lock;
mod imports;
mod jobs;
mod layers;
mod links;
mod store_calls;
mod summary;

use cargo_metadata::{DependencyKind, Package};

use crate::Result;
use crate::sources::{self, Files};
use crate::workspace::Workspace;

pub(crate) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let files = sources::read(&workspace.workspace_root)?;
    let libraries = libraries(workspace)?;
    let names = libraries.iter().map(|package| package.name.replace('-', "_"));
    let stores: Vec<String> = names.filter(|name| name != "leasehold" && name != "leasehold_core").collect();
    let problems = [
        imports::check(workspace)?,
        features::check(workspace, &libraries)?,
        fuzz_lock::check(workspace, &files)?,
        layers::check(&files)?,
        cycles::check(&files)?,
        jobs::check(&files)?,
        store_calls::check(&files, &stores)?,
        files::check(&files),
        contract::check(&files)?,
        summary::check(&files)?,
        budgets::check(&files)?,
        links::check(&workspace.workspace_root, &files)?,
    ];
    Ok(problems.concat())
}

/// Returns the text of a file that a rule depends on.
fn required<'a>(files: &'a Files, path: &str) -> Result<&'a str> {
    Ok(files.get(path).ok_or(format!("{path} is missing"))?)
}

/// Returns the names of a package's normal dependencies.
fn dependencies(package: &Package) -> impl Iterator<Item = &str> {
    let normal = package.dependencies.iter().filter(|dependency| dependency.kind == DependencyKind::Normal);
    normal.map(|dependency| dependency.name.as_str())
}

/// Returns `leasehold`, the core and the stores.
fn libraries(workspace: &Workspace) -> Result<Vec<&Package>> {
    let leasehold = workspace.member("leasehold").ok_or("the package leasehold is missing")?;
    let names = dependencies(leasehold).filter(|name| *name != "leasehold-fence");
    Ok(names.filter_map(|name| workspace.member(name)).chain([leasehold]).collect())
}
