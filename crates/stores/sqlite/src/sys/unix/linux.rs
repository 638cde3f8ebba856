//! What identifies a Linux host: its boot, its clock and its file systems.

use std::ffi::c_void;
use std::io;
use std::path::Path;

pub(super) use libc::{F_OFD_GETLK, F_OFD_SETLK};

pub(crate) const BOOT_ID_SOURCE: &str = "/proc/sys/kernel/random/boot_id";

/// Reads and trims a small system file.
fn read(path: &str) -> io::Result<String> {
    Ok(std::fs::read_to_string(path)?.trim().to_owned())
}

pub(crate) fn boot_id() -> io::Result<String> {
    read(BOOT_ID_SOURCE)
}

pub(crate) fn machine_id() -> Option<String> {
    read("/etc/machine-id").ok()
}

/// Returns how far the boot clock of this time namespace is ahead of the kernel's, in nanoseconds. Two containers that
/// share a database may have boot clocks hours apart. Returns `None` if the process is between two namespaces.
pub(crate) fn clock_offset() -> io::Result<Option<i64>> {
    // The kernel reports the offsets that a child would get. They are also this process's offsets, except
    // between `unshare` and the following `fork` or `exec`.
    let link = |name: &str| std::fs::read_link(format!("/proc/self/ns/{name}")).ok();
    if link("time") != link("time_for_children") {
        return Ok(None);
    }
    match read("/proc/self/timens_offsets") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Some(0)),
        text => Ok(Some(parse_offset(&text?).unwrap_or(0))),
    }
}

fn parse_offset(text: &str) -> Option<i64> {
    let line = text.lines().find_map(|line| line.strip_prefix("boottime"))?;
    let mut numbers = line.split_whitespace();
    let seconds: i64 = numbers.next()?.parse().ok()?;
    let nanos: i64 = numbers.next()?.parse().ok()?;
    seconds.checked_mul(1_000_000_000)?.checked_add(nanos)
}

/// Returns the name of the file system if other kernels may share it, or if its shared memory or file locks
/// are unreliable.
pub(crate) fn shared_file_system(directory: &Path) -> io::Result<Option<String>> {
    let magic = rustix::fs::statfs(directory)?.f_type as u64 & 0xffff_ffff;
    Ok(shared_name(magic).map(str::to_owned))
}

fn shared_name(magic: u64) -> Option<&'static str> {
    Some(match magic {
        0x6969 => "NFS",
        0x517b => "SMB",
        0xff53_4d42 | 0xfe53_4d42 => "CIFS",
        0x0102_1997 => "9p",
        // virtiofs also reports this value.
        0x6573_5546 => "FUSE",
        0x5346_414f | 0x6b41_4653 => "AFS",
        0x7375_7245 => "Coda",
        0x00c3_6400 => "Ceph",
        0x0bd0_0bd0 => "Lustre",
        0x0116_1970 => "GFS2",
        0x7461_636f => "OCFS2",
        0x4750_4653 => "GPFS",
        0x1983_0326 => "BeeGFS",
        0x2003_0528 => "OrangeFS",
        0xaad7_aaea => "PanFS",
        0x564c => "NCP",
        0x786f_4256 => "a VirtualBox shared folder",
        0xbacb_acbc => "a VMware shared folder",
        0x7c7c_6673 => "a Parallels shared folder",
        _ => return None,
    })
}

/// Linux tells this since version 5.8.
pub(crate) fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
        .is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Leaves a mapping out of forked children, because it keeps the OFD locks of its descriptor.
///
/// # Safety
///
/// The range must be a whole mapping that no child uses.
#[expect(unsafe_code, reason = "std has no madvise")]
pub(super) unsafe fn keep_from_children(address: *mut c_void, length: usize) {
    // SAFETY: see above.
    unsafe { libc::madvise(address, length, libc::MADV_DONTFORK) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_file_systems_are_detected() {
        for (magic, name) in
            [(0x6969, "NFS"), (0xfe53_4d42, "CIFS"), (0x6573_5546, "FUSE"), (0x0102_1997, "9p")]
        {
            assert_eq!(shared_name(magic), Some(name));
        }
        // ext4, xfs, btrfs, tmpfs, overlayfs, zfs, f2fs
        for magic in [0xef53, 0x5846_5342, 0x9123_683e, 0x0102_1994, 0x794c_7630, 0x2fc1_2fc1, 0xf2f5_2010] {
            assert_eq!(shared_name(magic), None, "{magic:x}");
        }
    }

    #[test]
    fn time_namespace_offset_is_parsed_with_its_sign() {
        let text = "monotonic           0         0\nboottime       86400  250000000\n";
        assert_eq!(parse_offset(text), Some(86_400_250_000_000));
        assert_eq!(parse_offset("boottime -2 500000000"), Some(-1_500_000_000));
        assert_eq!(parse_offset(""), None);
    }
}
