//! What differs between operating systems.
#![expect(unsafe_code, reason = "std cannot keep a library loaded")]

/// Any address in this library.
static ANCHOR: u8 = 0;

/// Keeps the library mapped when the JVM unloads it with its class loader, since its threads may still be ending.
#[cfg(unix)]
pub(crate) fn stay_loaded() {
    let mut found = std::mem::MaybeUninit::<libc::Dl_info>::uninit();
    // SAFETY: `dladdr` fills in `found` if it succeeds, and the name in it lives as long as the library.
    unsafe {
        if libc::dladdr((&raw const ANCHOR).cast(), found.as_mut_ptr()) != 0 {
            // This reference is never closed.
            libc::dlopen(found.assume_init().dli_fname, libc::RTLD_LAZY | libc::RTLD_NOLOAD);
        }
    }
}

/// Keeps the library mapped when the JVM unloads it with its class loader, since its threads may still be ending.
#[cfg(windows)]
pub(crate) fn stay_loaded() {
    use std::ffi::c_void;

    const PIN: u32 = 0x1;
    const FROM_ADDRESS: u32 = 0x4;
    #[link(name = "kernel32")]
    unsafe extern "system" {
        fn GetModuleHandleExW(flags: u32, name: *const c_void, module: *mut *mut c_void) -> i32;
    }
    let mut module = std::ptr::null_mut();
    // SAFETY: with `FROM_ADDRESS`, the name is an address that is not read. `module` is valid for a write.
    unsafe { GetModuleHandleExW(PIN | FROM_ADDRESS, (&raw const ANCHOR).cast(), &raw mut module) };
}
