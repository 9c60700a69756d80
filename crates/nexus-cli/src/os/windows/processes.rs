//! What Windows tells about processes, which Linux has in `/proc`.
#![expect(
    unsafe_code,
    reason = "the standard library cannot inspect other processes"
)]

use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};

use windows_sys::Win32::Foundation::{FILETIME, HANDLE, INVALID_HANDLE_VALUE};
use windows_sys::Win32::System::Diagnostics::ToolHelp::{
    CreateToolhelp32Snapshot, PROCESSENTRY32W, Process32FirstW, Process32NextW, TH32CS_SNAPPROCESS,
};
use windows_sys::Win32::System::Threading::{
    GetProcessTimes, OpenProcess, PROCESS_QUERY_LIMITED_INFORMATION,
};

use crate::os::Process;

pub(crate) fn parent_id() -> Option<u32> {
    entry(std::process::id()).map(|own| own.th32ParentProcessID)
}

pub(crate) fn process(pid: u32) -> Option<Process> {
    let (entry, mut times) = (entry(pid)?, [FILETIME::default(); 4]);
    let [start, end, kernel, user] = &mut times;
    // SAFETY: The handle is new, and the call writes only the four times.
    unsafe {
        let process = owned(OpenProcess(PROCESS_QUERY_LIMITED_INFORMATION, 0, pid))?;
        if GetProcessTimes(process.as_raw_handle(), start, end, kernel, user) == 0 {
            return None;
        }
    }
    let name = entry.szExeFile.split(|unit| *unit == 0).next()?;
    let name = String::from_utf16_lossy(name).to_lowercase();
    Some(Process {
        name: name.trim_end_matches(".exe").to_owned(),
        parent: entry.th32ParentProcessID,
        start: format!("{}.{}", start.dwHighDateTime, start.dwLowDateTime),
    })
}

fn entry(pid: u32) -> Option<PROCESSENTRY32W> {
    let mut entry = PROCESSENTRY32W {
        dwSize: size_of::<PROCESSENTRY32W>() as u32,
        ..PROCESSENTRY32W::default()
    };
    // SAFETY: The handle is new, and the calls write only `entry`, which states its size.
    unsafe {
        let all = owned(CreateToolhelp32Snapshot(TH32CS_SNAPPROCESS, 0))?;
        let mut found = Process32FirstW(all.as_raw_handle(), &raw mut entry);
        while found != 0 && entry.th32ProcessID != pid {
            found = Process32NextW(all.as_raw_handle(), &raw mut entry);
        }
        (found != 0).then_some(entry)
    }
}

/// # Safety
///
/// Nothing else may own the handle.
unsafe fn owned(handle: HANDLE) -> Option<OwnedHandle> {
    let is_open = !handle.is_null() && handle != INVALID_HANDLE_VALUE;
    // SAFETY: The handle is open, and the caller gives it up.
    is_open.then(|| unsafe { OwnedHandle::from_raw_handle(handle) })
}
