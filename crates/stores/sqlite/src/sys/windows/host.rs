//! What identifies a Windows host: its boot and its installation.
#![expect(unsafe_code, reason = "std has no boot time and no registry")]

use std::{io, ptr};

use windows_sys::Wdk::System::SystemInformation::{NtQuerySystemInformation, SystemTimeOfDayInformation};
use windows_sys::Win32::System::Registry::{
    HKEY_LOCAL_MACHINE, RRF_RT_REG_SZ, RRF_SUBKEY_WOW6464KEY, RegGetValueW,
};
use windows_sys::w;

pub(crate) const BOOT_ID_SOURCE: &str = "the boot time";

/// `SYSTEM_TIMEOFDAY_INFORMATION`, which the SDK declares as 48 opaque bytes.
#[repr(C)]
#[derive(Default)]
struct TimeOfDay {
    boot_time: i64,
    _time_and_zone: [i64; 3],
    boot_time_bias: i64,
    _sleep_time_bias: i64,
}

/// Returns the time that the wall clock showed at boot. Setting the clock moves the kernel's boot time, but adds the same
/// amount to its bias, so their difference never changes.
pub(crate) fn boot_id() -> io::Result<String> {
    let mut last = first_boot_time()?;
    // The clock may be set between the kernel's reads of the two values.
    loop {
        let next = first_boot_time()?;
        if std::mem::replace(&mut last, next) == next {
            return Ok(format!("{next:016x}"));
        }
    }
}

fn first_boot_time() -> io::Result<i64> {
    let mut found = TimeOfDay::default();
    let size = size_of::<TimeOfDay>() as u32;
    // SAFETY: the structure has `size` bytes of integers, and the returned length is optional.
    let status = unsafe {
        NtQuerySystemInformation(SystemTimeOfDayInformation, (&raw mut found).cast(), size, ptr::null_mut())
    };
    if status < 0 {
        return Err(io::Error::other(format!("NTSTATUS {status:#x}")));
    }
    Ok(found.boot_time.wrapping_sub(found.boot_time_bias))
}

pub(crate) fn machine_id() -> Option<String> {
    let mut text = [0_u16; 64];
    let mut size = size_of_val(&text) as u32;
    // SAFETY: both names end with a zero, the type is optional, and the buffer has `size` bytes.
    let status = unsafe {
        RegGetValueW(
            HKEY_LOCAL_MACHINE,
            w!(r"SOFTWARE\Microsoft\Cryptography"),
            w!("MachineGuid"),
            RRF_RT_REG_SZ | RRF_SUBKEY_WOW6464KEY,
            ptr::null_mut(),
            text.as_mut_ptr().cast(),
            &raw mut size,
        )
    };
    (status == 0).then(|| String::from_utf16_lossy(&text).trim_end_matches('\0').to_owned())
}

/// All processes have the same clock.
pub(crate) fn clock_offset() -> io::Result<Option<i64>> {
    Ok(Some(0))
}
