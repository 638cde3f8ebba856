//! Reads who may use a file from its owner and access list.
#![expect(unsafe_code, reason = "std does not read access lists")]

use std::fs::File;
use std::io;
use std::os::windows::io::AsRawHandle as _;
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{GENERIC_ALL, GENERIC_READ, GENERIC_WRITE, HANDLE, LocalFree};
use windows_sys::Win32::Security::Authorization::{GetSecurityInfo, SE_FILE_OBJECT};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, ACL, DACL_SECURITY_INFORMATION, EqualSid, GetAce, GetTokenInformation,
    INHERIT_ONLY_ACE, IsWellKnownSid, OWNER_SECURITY_INFORMATION, PSID, TOKEN_USER, TokenUser,
    WELL_KNOWN_SID_TYPE, WinAuthenticatedUserSid, WinBuiltinAdministratorsSid, WinBuiltinUsersSid,
    WinCreatorOwnerRightsSid, WinInteractiveSid, WinLocalSystemSid, WinWorldSid,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_APPEND_DATA, FILE_READ_DATA, FILE_WRITE_DATA, WRITE_DAC, WRITE_OWNER,
};
use windows_sys::Win32::System::SystemServices::{ACCESS_ALLOWED_ACE_TYPE, ACCESS_ALLOWED_CALLBACK_ACE_TYPE};

use crate::sys::Access;

const READ: u32 = FILE_READ_DATA | GENERIC_READ | GENERIC_ALL;
const CHANGE: u32 =
    FILE_WRITE_DATA | FILE_APPEND_DATA | WRITE_DAC | WRITE_OWNER | GENERIC_WRITE | GENERIC_ALL;
/// The last one stands for the file's owner, who is checked separately.
const TRUSTED: [WELL_KNOWN_SID_TYPE; 3] =
    [WinLocalSystemSid, WinBuiltinAdministratorsSid, WinCreatorOwnerRightsSid];
const WORLD: [WELL_KNOWN_SID_TYPE; 4] =
    [WinWorldSid, WinAuthenticatedUserSid, WinBuiltinUsersSid, WinInteractiveSid];
/// The value of the inline function `GetCurrentProcessToken`.
const PROCESS_TOKEN: HANDLE = -4_isize as HANDLE;

pub(crate) fn access(file: &File) -> io::Result<Access> {
    // A `TOKEN_USER`, followed by the SID that it points to, which has at most 68 bytes.
    let mut token = [0_u64; 16];
    let mut size = 0;
    // SAFETY: the buffer has this size.
    if unsafe { GetTokenInformation(PROCESS_TOKEN, TokenUser, token.as_mut_ptr().cast(), 128, &raw mut size) }
        == 0
    {
        return Err(io::Error::last_os_error());
    }
    let mut owner = null_mut();
    let mut list = null_mut();
    let mut descriptor = null_mut();
    // SAFETY: the handle is open, and the pointers are valid for a write.
    let code = unsafe {
        GetSecurityInfo(
            file.as_raw_handle(),
            SE_FILE_OBJECT,
            OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION,
            &raw mut owner,
            null_mut(),
            &raw mut list,
            null_mut(),
            &raw mut descriptor,
        )
    };
    if code != 0 {
        // A pipe, or a volume without access lists. Nothing is known about other users.
        return Ok(Access { is_trusted: false, is_world_readable: false });
    }
    // SAFETY: the user's SID is in `token`. The owner and the list are in the descriptor, which is freed after their use.
    unsafe {
        let access = evaluate((*token.as_ptr().cast::<TOKEN_USER>()).User.Sid, owner, list);
        LocalFree(descriptor);
        Ok(access)
    }
}

/// Entries that deny a right are ignored, so a file may seem more open than it is, but never less.
///
/// # Safety
///
/// `user` must be valid. `owner` and `list` must be valid or null.
unsafe fn evaluate(user: PSID, owner: PSID, list: *const ACL) -> Access {
    // Without a list, everybody has every right.
    if list.is_null() {
        return Access { is_trusted: false, is_world_readable: true };
    }
    // SAFETY: each SID is the caller's, or part of the list. An entry is read as the type that its header names.
    unsafe {
        let is_any =
            |sid, kinds: &[WELL_KNOWN_SID_TYPE]| kinds.iter().any(|kind| IsWellKnownSid(sid, *kind) != 0);
        let is_trusted = |sid| EqualSid(sid, user) != 0 || is_any(sid, &TRUSTED);
        let mut access =
            Access { is_trusted: !owner.is_null() && is_trusted(owner), is_world_readable: false };
        let mut index = 0;
        let mut entry = null_mut();
        while GetAce(list, index, &raw mut entry) != 0 {
            index += 1;
            let header = *entry.cast::<ACE_HEADER>();
            let allows =
                [ACCESS_ALLOWED_ACE_TYPE, ACCESS_ALLOWED_CALLBACK_ACE_TYPE].contains(&header.AceType.into());
            if allows && u32::from(header.AceFlags) & INHERIT_ONLY_ACE == 0 {
                let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
                let rights: u32 = (*entry).Mask;
                let sid: PSID = (&raw mut (*entry).SidStart).cast();
                access.is_trusted &= rights & CHANGE == 0 || is_trusted(sid);
                access.is_world_readable |= rights & READ != 0 && is_any(sid, &WORLD);
            }
        }
        access
    }
}

#[cfg(test)]
mod tests {
    use windows_sys::Win32::Security::Authorization::{
        ConvertStringSecurityDescriptorToSecurityDescriptorW, ConvertStringSidToSidW, SDDL_REVISION_1,
    };
    use windows_sys::Win32::Security::{GetSecurityDescriptorDacl, GetSecurityDescriptorOwner};

    use super::*;

    /// Evaluates a security descriptor in SDDL, where `ME` and `OTHER` are users. Returns its two answers.
    fn evaluated(text: &str) -> (bool, bool) {
        let wide = |text: &str| {
            let text = text.replace("ME", "S-1-5-21-1-2-3-1001").replace("OTHER", "S-1-5-21-1-2-3-1002");
            text.encode_utf16().chain([0]).collect::<Vec<_>>()
        };
        let mut user = null_mut();
        let mut descriptor = null_mut();
        let mut owner = null_mut();
        let mut list = null_mut();
        let mut is_present = 0;
        let mut is_default = 0;
        // SAFETY: the strings end with a zero, the pointers are valid for a write, and nothing is freed.
        let access = unsafe {
            assert_ne!(ConvertStringSidToSidW(wide("ME").as_ptr(), &raw mut user), 0);
            let parse = ConvertStringSecurityDescriptorToSecurityDescriptorW;
            assert_ne!(
                parse(wide(text).as_ptr(), SDDL_REVISION_1, &raw mut descriptor, null_mut()),
                0,
                "{text}"
            );
            GetSecurityDescriptorOwner(descriptor, &raw mut owner, &raw mut is_default);
            GetSecurityDescriptorDacl(descriptor, &raw mut is_present, &raw mut list, &raw mut is_default);
            evaluate(user, owner, list)
        };
        (access.is_trusted, access.is_world_readable)
    }

    #[test]
    fn only_a_file_of_this_user_or_the_administrators_is_trusted() {
        for (text, expected) in [
            ("O:MED:(A;;FA;;;SY)(A;;FA;;;BA)(A;;FA;;;ME)", (true, false)),
            ("O:BAD:(A;;FA;;;BA)(A;;FR;;;BU)", (true, true)),
            ("O:MED:(A;;FA;;;ME)(A;;FR;;;OTHER)(A;IO;FA;;;WD)(D;;FW;;;WD)", (true, false)),
            ("O:OTHERD:(A;;FA;;;ME)", (false, false)),
            ("O:MED:(A;;FA;;;ME)(A;;FW;;;OTHER)", (false, false)),
            ("O:MED:(A;;FA;;;AU)", (false, true)),
            ("O:ME", (false, true)),
        ] {
            assert_eq!(evaluated(text), expected, "{text}");
        }
    }

    #[test]
    fn own_new_file_is_trusted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(access(&File::open(file.path()).unwrap()).unwrap().is_trusted);
    }
}
