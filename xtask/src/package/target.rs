//! The systems that packages are built for, and their names in each kind of package.

use std::process::Command;

use crate::Result;
use crate::servers::Requirement;
use crate::shell::output;

/// The oldest glibc that packages run on: that of manylinux2014.
pub(crate) const GLIBC: &str = "2.17";
/// The oldest major version of macOS that packages are built for.
pub(crate) const MACOS: &str = "11";

pub(crate) const QEMU_X86: Requirement =
    Requirement { tool: "qemu-x86_64", package: "qemu-user", purpose: "runs x86-64 programs" };
pub(crate) const QEMU_ARM: Requirement =
    Requirement { tool: "qemu-aarch64", package: "qemu-user", purpose: "runs Arm programs" };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    Glibc,
    Musl,
    Mac,
    Windows,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) triple: &'static str,
    pub(crate) system: System,
}

pub(crate) const LINUX_X86: Target = Target { triple: "x86_64-unknown-linux-gnu", system: System::Glibc };
pub(crate) const LINUX_ARM: Target = Target { triple: "aarch64-unknown-linux-gnu", system: System::Glibc };
pub(crate) const MUSL_X86: Target = Target { triple: "x86_64-unknown-linux-musl", system: System::Musl };
pub(crate) const MUSL_ARM: Target = Target { triple: "aarch64-unknown-linux-musl", system: System::Musl };
pub(crate) const MAC_X86: Target = Target { triple: "x86_64-apple-darwin", system: System::Mac };
pub(crate) const MAC_ARM: Target = Target { triple: "aarch64-apple-darwin", system: System::Mac };
pub(crate) const WINDOWS: Target = Target { triple: "x86_64-pc-windows-gnu", system: System::Windows };

pub(super) const TARGETS: [Target; 7] = [LINUX_X86, LINUX_ARM, MUSL_X86, MUSL_ARM, MAC_X86, MAC_ARM, WINDOWS];

impl Target {
    pub(super) fn named(triple: &str) -> Result<Self, String> {
        TARGETS.into_iter().find(|target| target.triple == triple).ok_or(format!("unknown target {triple}"))
    }

    /// The target of this machine, if it can build packages.
    pub(crate) fn host() -> Result<Self> {
        let triple = output(Command::new("rustc").args(["--print", "host-tuple"]))?;
        let host =
            Self::named(&triple).ok().filter(|host| matches!(host.system, System::Glibc | System::Musl));
        Ok(host.ok_or(format!("packages are built on x86-64 or Arm Linux, not on {triple}"))?)
    }

    pub(crate) fn architecture(self) -> &'static str {
        self.triple.split('-').next().unwrap_or_default()
    }

    /// What `host` needs to run a Linux program of this target.
    pub(super) fn emulator(self, host: Self) -> Option<&'static Requirement> {
        let qemu = if self.architecture() == "aarch64" { &QEMU_ARM } else { &QEMU_X86 };
        (self.architecture() != host.architecture()).then_some(qemu)
    }

    pub(super) fn has_cli(self) -> bool {
        self.system != System::Windows
    }

    /// The file that Cargo builds for a package with a dynamic library.
    pub(super) fn library(self, package: &str) -> String {
        let name = package.replace('-', "_");
        match self.system {
            System::Glibc | System::Musl => format!("lib{name}.so"),
            System::Mac => format!("lib{name}.dylib"),
            System::Windows => format!("{name}.dll"),
        }
    }

    pub(super) fn wheel_platforms(self) -> Vec<String> {
        let architecture = self.architecture();
        match self.system {
            System::Glibc => vec![
                format!("manylinux2014_{architecture}"),
                format!("manylinux_{}_{architecture}", GLIBC.replace('.', "_")),
            ],
            System::Musl => vec![format!("musllinux_1_2_{architecture}")],
            System::Mac => vec![format!("macosx_{MACOS}_0_{}", architecture.replace("aarch64", "arm64"))],
            System::Windows => vec!["win_amd64".to_owned()],
        }
    }

    pub(super) fn npm_cpu(self) -> &'static str {
        if self.architecture() == "aarch64" { "arm64" } else { "x64" }
    }

    /// The npm package with this target's library. `addon.ts` derives the same name.
    pub(crate) fn npm_package(self) -> String {
        let cpu = self.npm_cpu();
        match self.system {
            System::Glibc => format!("leasehold-linux-{cpu}-gnu"),
            System::Musl => format!("leasehold-linux-{cpu}-musl"),
            System::Mac => format!("leasehold-darwin-{cpu}"),
            System::Windows => format!("leasehold-win32-{cpu}"),
        }
    }

    /// The folder in which the jar's `NativeLibrary` looks.
    pub(super) fn jar_folder(self) -> String {
        let system = match self.system {
            System::Glibc => "linux",
            System::Musl => "linux-musl",
            System::Mac => "macos",
            System::Windows => "windows",
        };
        format!("{system}-{}", self.architecture())
    }
}
