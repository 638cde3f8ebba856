//! `cargo xtask package`: builds archives, wheels, the jar, npm tarballs, source packages, the Debian package and the image.

mod archive;
mod compile;
mod debian;
mod frameworks;
mod jar;
mod node;
mod notices;
mod python;
pub(crate) mod target;
mod tools;
mod tree;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use target::{System, TARGETS, Target};

use crate::servers::Requirement;
use crate::shell::{self, output};
use crate::workspace::Workspace;
use crate::{Result, book};

const CLI: &str = "leasehold-cli";
const PYTHON: &str = "leasehold-python";
const JAVA: &str = "leasehold-java";
const NODE: &str = "leasehold-node";

const HELP_FOOTER: &str = "\
Packages are built on Linux and written to target/package, with their checksums in SHA256SUMS. Zig, maturin, mdBook and the \
source of Rust's standard library are downloaded to target/ when needed. docs/install.md says how to install the packages.";

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    /// Static archives with musl, wheels, the sdist, the jar, the npm tarballs and the crates
    All,
    /// An archive with a statically linked binary, for any Linux
    Static,
    /// A Python wheel, which includes the command except on Windows
    Wheel,
    /// The Python source distribution
    Sdist,
    /// One jar with the native library of each target
    Jar,
    /// The npm package, and one package with the native library of each target
    Node,
    /// The crates, as `cargo publish` would upload them
    Crates,
    /// A package for Debian and its derivatives, for this machine
    Debian,
    /// The image of Containerfile, built by podman, docker or buildah
    Image,
}

/// Builds packages in target/package.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP_FOOTER)]
pub(crate) struct Args {
    /// Which packages to build
    #[arg(value_name = "KIND", required = true)]
    kinds: Vec<Kind>,
    /// The system to build for; may be repeated [default: all with `all`, otherwise this machine's]
    #[arg(long = "target", value_name = "TRIPLE",
        value_parser = PossibleValuesParser::new(TARGETS.map(|target| target.triple)).try_map(|triple| Target::named(&triple)))]
    targets: Vec<Target>,
    /// Uses the development profile instead of `dist`, and writes to target/package/dev
    #[arg(long)]
    dev: bool,
    /// Leaves the HTML manual out of `static` and `debian`, so that mdBook is not needed
    #[arg(long)]
    no_book: bool,
}

/// One package to build.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Job {
    Static(Target),
    Wheel(Target),
    Jar(Vec<Target>),
    Node(Vec<Target>),
    Sdist,
    Crates,
    Debian,
    Image,
}

impl Job {
    /// The arguments of `cargo xtask package` that build it.
    pub(crate) fn args(&self) -> Vec<&'static str> {
        let (kind, targets) = match self {
            Self::Static(target) => ("static", std::slice::from_ref(target)),
            Self::Wheel(target) => ("wheel", std::slice::from_ref(target)),
            Self::Jar(targets) => ("jar", &targets[..]),
            Self::Node(targets) => ("node", &targets[..]),
            Self::Sdist => ("sdist", &[][..]),
            Self::Crates => ("crates", &[][..]),
            Self::Debian => ("debian", &[][..]),
            Self::Image => ("image", &[][..]),
        };
        [kind].into_iter().chain(targets.iter().flat_map(|target| ["--target", target.triple])).collect()
    }

    /// The programs that must be installed.
    pub(crate) fn requirements(&self, host: Target) -> Vec<&'static Requirement> {
        match self {
            Self::Static(target) if *target == host => Vec::new(),
            Self::Static(target) => tools::linkers(*target).chain(target.emulator(host)).collect(),
            Self::Wheel(target) => tools::linkers(*target).collect(),
            Self::Jar(targets) => {
                targets.iter().copied().flat_map(tools::linkers).chain(&jar::TOOLS).collect()
            }
            Self::Node(targets) => {
                targets.iter().copied().flat_map(tools::linkers).chain([&node::NPM]).collect()
            }
            Self::Sdist => vec![&tools::PYTHON],
            Self::Crates | Self::Debian | Self::Image => Vec::new(),
        }
    }
}

/// Lists the packages that the arguments ask for.
fn plan(kinds: &[Kind], targets: &[Target], host: Target) -> Result<Vec<Job>> {
    let targets = match targets {
        [] if kinds.contains(&Kind::All) => &TARGETS[..],
        [] => &[host],
        named => named,
    };
    let mut jobs = Vec::new();
    let each = targets.iter().copied();
    for kind in kinds {
        match kind {
            Kind::All => {
                jobs.extend(each.clone().filter(|target| target.system == System::Musl).map(Job::Static));
                jobs.extend(each.clone().map(Job::Wheel));
                jobs.extend([
                    Job::Jar(targets.to_vec()),
                    Job::Node(targets.to_vec()),
                    Job::Sdist,
                    Job::Crates,
                ]);
            }
            Kind::Static => {
                if let Some(other) =
                    each.clone().find(|target| target.system != System::Musl && *target != host)
                {
                    let triple = other.triple;
                    return Err(format!("no static binary for {triple}: name a musl target, or none").into());
                }
                jobs.extend(each.clone().map(Job::Static));
            }
            Kind::Wheel => jobs.extend(each.clone().map(Job::Wheel)),
            Kind::Jar => jobs.push(Job::Jar(targets.to_vec())),
            Kind::Node => jobs.push(Job::Node(targets.to_vec())),
            Kind::Sdist => jobs.push(Job::Sdist),
            Kind::Crates => jobs.push(Job::Crates),
            Kind::Debian => jobs.push(Job::Debian),
            Kind::Image => jobs.push(Job::Image),
        }
    }
    Ok(jobs)
}

/// Lists the Cargo packages to compile for each target. `wheel` and `jar` share one selection, and so one build.
fn crates_to_compile(jobs: &[Job]) -> Vec<&'static str> {
    let mut crates = Vec::new();
    if jobs.iter().any(|job| matches!(job, Job::Wheel(_) | Job::Jar(_))) {
        crates.extend([PYTHON, JAVA, CLI]);
    } else if jobs.iter().any(|job| matches!(job, Job::Static(_))) {
        crates.push(CLI);
    }
    if jobs.iter().any(|job| matches!(job, Job::Node(_))) {
        crates.push(NODE);
    }
    crates
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let host = Target::host()?;
    let jobs = plan(&args.kinds, &args.targets, host)?;
    let missing = Requirement::missing(jobs.iter().flat_map(|job| job.requirements(host)));
    if !missing.is_empty() {
        return Err(missing.join("\n       ").into());
    }
    let mut packager = Packager::new(host, args.dev, crates_to_compile(&jobs))?;
    // Reports a missing mdBook before the long compilation.
    if !args.no_book && jobs.iter().any(|job| matches!(job, Job::Static(_) | Job::Debian)) {
        let mdbook = book::provide_mdbook(packager.target_dir());
        packager.mdbook =
            Some(mdbook.map_err(|error| format!("{error}\n--no-book leaves out the HTML manual"))?);
    }
    for job in &jobs {
        let packages = match job {
            Job::Static(target) => vec![archive::build(&packager, *target)?],
            Job::Wheel(target) => vec![python::wheel(&packager, *target)?],
            Job::Jar(targets) => vec![jar::build(&packager, targets)?],
            Job::Node(targets) => node::build(&packager, targets)?,
            Job::Sdist => vec![python::sdist(&packager)?],
            Job::Crates => crates(&packager)?,
            Job::Debian => vec![debian::build(&packager)?],
            Job::Image => {
                println!("built {}", image(&packager)?);
                continue;
            }
        };
        for package in packages {
            let size = std::fs::metadata(&package)?.len() as f64 / f64::from(1 << 20);
            println!("built {} ({size:.2} MiB)", packager.workspace.short(&package).display());
        }
        write_checksums(&packager.out)?;
    }
    Ok(true)
}

/// Lists every package in the directory, also those of earlier runs.
fn write_checksums(dir: &Path) -> Result<()> {
    let script = "find . -maxdepth 2 -path ./dev -prune -o -type f -name 'leasehold*' -printf '%P\\0' \
                  | LC_ALL=C sort -z | xargs -0r sha256sum > SHA256SUMS";
    sh(script, dir, &[]).map(drop)
}

fn crates(packager: &Packager) -> Result<Vec<PathBuf>> {
    let published = packager.workspace.members().filter(|package| package.publish.is_none());
    let published: Vec<_> = published.collect();
    let mut cargo = shell::cargo("package --locked --allow-dirty");
    // Verifying compiles each crate from its package.
    cargo.args(packager.is_dev.then_some("--no-verify"));
    cargo.args(published.iter().flat_map(|package| ["--package", package.name.as_str()]));
    let dir = packager.staging_dir("crates")?;
    shell::run(cargo.arg("--target-dir").arg(&dir).current_dir(packager.root()))?;
    let names = published.iter().map(|package| format!("{}-{}.crate", package.name, package.version));
    names.map(|name| packager.publish(&dir.join("package").join(name))).collect()
}

fn image(packager: &Packager) -> Result<String> {
    let is_installed = |engine: &&str| output(Command::new(engine).arg("--version")).is_ok();
    let engine = ["podman", "docker", "buildah"].into_iter().find(is_installed);
    let engine = engine.ok_or("install podman, docker or buildah")?;
    let tag = format!("leasehold:{}", packager.version);
    let build = ["build", "--file", "Containerfile", "--tag", &tag, "."];
    shell::run(Command::new(engine).args(build).current_dir(packager.root()))?;
    Ok(format!("{tag}, with {engine}"))
}

/// The inputs that all kinds of package share.
struct Packager {
    workspace: Workspace,
    host: Target,
    is_dev: bool,
    /// The Cargo packages that a build for a target compiles.
    crates: Vec<&'static str>,
    version: String,
    /// The Unix time that all files get, so that the same sources give the same package.
    date: String,
    /// The directory of the finished packages.
    out: PathBuf,
    /// The program that builds the HTML manual, if the packages include it.
    mdbook: Option<PathBuf>,
}

impl Packager {
    fn new(host: Target, is_dev: bool, crates: Vec<&'static str>) -> Result<Self> {
        let workspace = Workspace::load(true)?;
        let version = workspace.member(CLI).ok_or("the CLI package is missing")?.version.to_string();
        let date = std::env::var("SOURCE_DATE_EPOCH").or_else(|_| {
            sh("git log -1 --format=%ct", &workspace.workspace_root, &[])
                .map_err(|error| format!("{error}\nwithout git, set SOURCE_DATE_EPOCH"))
        })?;
        let out = workspace.target_directory.join(if is_dev { "package/dev" } else { "package" });
        std::fs::create_dir_all(&out)?;
        Ok(Self { workspace, host, is_dev, crates, version, date, out, mdbook: None })
    }

    fn root(&self) -> &Path {
        &self.workspace.workspace_root
    }

    fn target_dir(&self) -> &Path {
        &self.workspace.target_directory
    }

    /// Returns an empty directory in which to put a package together.
    fn staging_dir(&self, kind: &str) -> Result<PathBuf> {
        let dir = self.target_dir().join("staging").join(kind);
        if dir.exists() {
            std::fs::remove_dir_all(&dir)?;
        }
        std::fs::create_dir_all(&dir)?;
        Ok(dir)
    }

    /// Moves a finished package to the others, and returns its new path.
    fn publish(&self, package: &Path) -> Result<PathBuf> {
        let path = self.out.join(package.file_name().unwrap_or_default());
        std::fs::rename(package, &path).map_err(|error| format!("{}: {error}", package.display()))?;
        Ok(path)
    }
}

/// Runs a shell script in a directory, with `args` as `$1` and so on.
fn sh(script: &str, dir: &Path, args: &[&OsStr]) -> Result<String> {
    output(Command::new("sh").args(["-euc", script, "sh"]).args(args).current_dir(dir))
}

#[cfg(test)]
mod tests {
    use super::target::{LINUX_ARM, LINUX_X86, MUSL_ARM, MUSL_X86, WINDOWS};
    use super::*;

    #[test]
    fn kinds_and_targets_select_packages() {
        let plan = |kind, targets: &[Target]| plan(&[kind], targets, LINUX_X86);
        let all = plan(Kind::All, &[]).unwrap();
        assert_eq!(all[..2], [Job::Static(MUSL_X86), Job::Static(MUSL_ARM)]);
        assert_eq!(all[2..9], TARGETS.map(Job::Wheel));
        assert_eq!(
            all[9..],
            [Job::Jar(TARGETS.to_vec()), Job::Node(TARGETS.to_vec()), Job::Sdist, Job::Crates]
        );
        assert_eq!(plan(Kind::All, &[WINDOWS]).unwrap()[..2], [Job::Wheel(WINDOWS), Job::Jar(vec![WINDOWS])]);
        assert_eq!(plan(Kind::Static, &[]).unwrap(), [Job::Static(LINUX_X86)]);
        assert!(plan(Kind::Static, &[LINUX_ARM]).unwrap_err().to_string().contains("name a musl target"));
    }

    #[test]
    fn native_libraries_are_compiled_only_on_request() {
        let crates = |kind| crates_to_compile(&plan(&[kind], &[], LINUX_X86).unwrap());
        assert_eq!(crates(Kind::Static), [CLI]);
        assert_eq!(crates(Kind::Node), [NODE]);
        assert_eq!(crates(Kind::Wheel), [PYTHON, JAVA, CLI]);
        assert_eq!(crates(Kind::All), [PYTHON, JAVA, CLI, NODE]);
    }

    #[test]
    fn only_foreign_targets_need_mingw_or_qemu() {
        let tools =
            |job: Job| job.requirements(LINUX_X86).iter().map(|needed| needed.tool).collect::<Vec<_>>();
        assert_eq!(tools(Job::Static(LINUX_X86)), [""; 0]);
        assert_eq!(tools(Job::Static(MUSL_X86)), ["python3"]);
        assert_eq!(tools(Job::Static(MUSL_ARM)), ["python3", "qemu-aarch64"]);
        assert_eq!(tools(Job::Wheel(WINDOWS)), ["python3", "x86_64-w64-mingw32-gcc"]);
    }
}
