//! Private files and durable folders on Windows. The command line uses these functions too.
//!
//! A private file's access control list names only the user, the system and the administrators, and
//! inherits nothing from its folder.
#![expect(
    unsafe_code,
    reason = "the standard library has no access control lists"
)]

use std::ffi::c_void;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::Path;
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{ERROR_INVALID_FUNCTION, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, GetSecurityInfo,
    SDDL_REVISION_1, SE_FILE_OBJECT,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, DACL_SECURITY_INFORMATION, GetAce, GetTokenInformation,
    PROTECTED_DACL_SECURITY_INFORMATION, PSID, SetKernelObjectSecurity, TOKEN_QUERY, TOKEN_USER,
    TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_BACKUP_SEMANTICS, READ_CONTROL, WRITE_DAC,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

/// The system and the administrators, who can take any file anyway.
const TRUSTED: [&str; 2] = ["S-1-5-18", "S-1-5-32-544"];
/// The types of the entries that allow and deny access.
const ALLOWS: u8 = 0;
const DENIES: u8 = 1;

/// Creates a folder and its missing ancestors, which only their owner can access.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    path.parent().map(create_private_folder).transpose()?;
    match fs::create_dir(path) {
        Err(_) if path.is_dir() => Ok(()),
        made => made.and_then(|()| restrict(path, "OICI")),
    }
}

/// Opens a file with `options`. If it is missing, it is created so that only its owner can access it.
pub fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    match create_private(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => options.open(path),
    }
}

/// Creates an empty file that only its owner can access. Fails if the name is taken.
pub fn create_private(path: &Path) -> io::Result<()> {
    // Nobody can open the contents while this handle is open.
    let mut options = File::options();
    let unshared = options.write(true).create_new(true).share_mode(0);
    let file = unshared.open(path)?;
    let restricted = restrict(path, "");
    drop(file);
    restricted.inspect_err(|_| _ = fs::remove_file(path))
}

/// Takes all access to the file at `path`, which is open as `file`, from other users.
pub fn make_private(_file: &File, path: &Path) -> io::Result<()> {
    restrict(path, "")
}

/// Returns whether no other user can access the file.
pub fn is_private(file: &File) -> io::Result<bool> {
    let (mut list, mut descriptor) = (null_mut(), Local(null_mut()));
    // SAFETY: The handle is open, and the call writes only the two pointers.
    let status = unsafe {
        GetSecurityInfo(
            file.as_raw_handle(),
            SE_FILE_OBJECT,
            DACL_SECURITY_INFORMATION,
            null_mut(),
            null_mut(),
            &raw mut list,
            null_mut(),
            &raw mut descriptor.0,
        )
    };
    if status != 0 {
        return Err(io::Error::from_raw_os_error(status.cast_signed()));
    }
    // Without a list, everybody has access.
    if list.is_null() {
        return Ok(false);
    }
    let user = user()?;
    // SAFETY: The list and its entries lie in `descriptor`, and an entry's type says its layout.
    unsafe {
        for index in 0..(*list).AceCount {
            let mut entry = null_mut();
            checked(GetAce(list, index.into(), &raw mut entry))?;
            let holder = match (*entry.cast::<ACE_HEADER>()).AceType {
                ALLOWS => {
                    text_of((&raw mut (*entry.cast::<ACCESS_ALLOWED_ACE>()).SidStart).cast())?
                }
                DENIES => continue,
                _ => return Ok(false),
            };
            if holder != user && !TRUSTED.contains(&holder.as_str()) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Makes the entries of a folder durable.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    match options.open(path)?.sync_all() {
        // File servers have no such request.
        Err(error) if error.raw_os_error() == Some(ERROR_INVALID_FUNCTION.cast_signed()) => Ok(()),
        synced => synced,
    }
}

/// Replaces an access control list with the private one. `inheritance` has the flags of its entries.
fn restrict(path: &Path, inheritance: &str) -> io::Result<()> {
    let mut options = File::options();
    options.access_mode(READ_CONTROL | WRITE_DAC);
    let file = options
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(path)?;
    let entries =
        [&*user()?, TRUSTED[0], TRUSTED[1]].map(|it| format!("(A;{inheritance};FA;;;{it})"));
    let text = Vec::from_iter(format!("D:P{}\0", entries.concat()).encode_utf16());
    let mut descriptor = Local(null_mut());
    // SAFETY: The text ends with a zero, the handle is open, and the first call fills `descriptor`.
    unsafe {
        checked(ConvertStringSecurityDescriptorToSecurityDescriptorW(
            text.as_ptr(),
            SDDL_REVISION_1,
            &raw mut descriptor.0,
            null_mut(),
        ))?;
        let parts = DACL_SECURITY_INFORMATION | PROTECTED_DACL_SECURITY_INFORMATION;
        checked(SetKernelObjectSecurity(
            file.as_raw_handle(),
            parts,
            descriptor.0,
        ))
    }
}

/// Returns the security identifier of this process's user.
fn user() -> io::Result<String> {
    // A `TOKEN_USER`, and the identifier that it points to, which has at most 68 bytes.
    let (mut token, mut answer, mut length) = (null_mut(), [0_u64; 16], 0);
    // SAFETY: The token is a new handle, and `answer` is aligned and has the size that is passed.
    unsafe {
        checked(OpenProcessToken(
            GetCurrentProcess(),
            TOKEN_QUERY,
            &raw mut token,
        ))?;
        let token = OwnedHandle::from_raw_handle(token);
        let (size, start) = (size_of_val(&answer) as u32, answer.as_mut_ptr());
        checked(GetTokenInformation(
            token.as_raw_handle(),
            TokenUser,
            start.cast(),
            size,
            &raw mut length,
        ))?;
        text_of((*start.cast::<TOKEN_USER>()).User.Sid)
    }
}

/// # Safety
///
/// `identifier` must point to a security identifier.
unsafe fn text_of(identifier: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: The call allocates a text that ends with a zero.
    unsafe {
        checked(ConvertSidToStringSidW(identifier, &raw mut text))?;
        let _allocated = Local(text.cast());
        let units = (0..).map(|at| *text.add(at)).take_while(|unit| *unit != 0);
        Ok(String::from_utf16_lossy(&Vec::from_iter(units)))
    }
}

fn checked(succeeded: i32) -> io::Result<()> {
    match succeeded {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Memory that Windows has allocated for the caller, or null.
struct Local(*mut c_void);

impl Drop for Local {
    fn drop(&mut self) {
        // SAFETY: Nothing else frees the memory, and null is ignored.
        unsafe { LocalFree(self.0) };
    }
}
