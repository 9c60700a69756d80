//! Everything about a folder that depends on the operating system.

use std::fs::{self, File, Metadata};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use tokio::process::Command;

use super::tree::Stamp;

pub(super) const IS_WINDOWS: bool = cfg!(windows);

/// Returns whether Windows refuses a name, or takes it for another name or for a device.
pub(super) fn windows_forbids(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).trim_end_matches(' ');
    let stem = stem.to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or(stem.strip_prefix("LPT"));
    name.ends_with(['.', ' '])
        || name.contains(|letter: char| letter < ' ' || r#"\:*?"<>|"#.contains(letter))
        || ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"].contains(&stem.as_str())
        || port.is_some_and(|it| it.chars().count() == 1 && "0123456789¹²³".contains(it))
}

#[cfg(unix)]
pub(super) fn stamp(metadata: &Metadata) -> Stamp {
    let nanos = |seconds: i64, rest: i64| seconds.wrapping_mul(1_000_000_000).wrapping_add(rest);
    Stamp {
        size: metadata.len(),
        inode: metadata.ino(),
        modified: nanos(metadata.mtime(), metadata.mtime_nsec()),
        changed: nanos(metadata.ctime(), metadata.ctime_nsec()),
    }
}

/// Windows shows neither an inode number nor a change time without opening the file.
#[cfg(windows)]
pub(super) fn stamp(metadata: &Metadata) -> Stamp {
    let since = metadata
        .modified()
        .ok()
        .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    let modified = since.and_then(|it| i64::try_from(it.as_nanos()).ok());
    let modified = modified.unwrap_or(i64::MAX);
    Stamp {
        size: metadata.len(),
        inode: 0,
        modified,
        changed: modified,
    }
}

#[cfg(unix)]
pub(super) fn is_executable(metadata: &Metadata) -> bool {
    metadata.mode() & 0o100 != 0
}

#[cfg(windows)]
pub(super) fn is_executable(_: &Metadata) -> bool {
    false
}

/// Gives a file the permissions of `like`, but with or without the right to execute it.
#[cfg(unix)]
pub(super) fn set_mode(place: &Path, like: &Metadata, executable: bool) -> io::Result<()> {
    let mode = match executable == is_executable(like) {
        true => like.mode(),
        false => super::names::mode_with(like.mode(), executable),
    };
    fs::set_permissions(place, fs::Permissions::from_mode(mode & 0o777))
}

#[cfg(windows)]
pub(super) fn set_mode(_: &Path, _: &Metadata, _: bool) -> io::Result<()> {
    Ok(())
}

/// Creates a file that does not exist yet. The umask applies.
#[cfg(unix)]
pub(super) fn create(place: &Path, executable: bool) -> io::Result<File> {
    let mode = if executable { 0o777 } else { 0o666 };
    File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(place)
}

#[cfg(windows)]
pub(super) fn create(place: &Path, _: bool) -> io::Result<File> {
    File::create_new(place)
}

#[cfg(unix)]
pub(super) fn symlink(target: &str, place: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, place)
}

#[cfg(windows)]
pub(super) fn symlink(_: &str, _: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Makes files and directories durable. On macOS they are durable only after the next
/// `File::sync_all`, which also empties the cache of the drive.
#[cfg(unix)]
pub(super) fn flush(places: &[PathBuf]) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if places.len() > 32 {
        return flush_filesystems(places);
    }
    for place in places {
        match rustix::fs::fsync(File::open(place)?) {
            // Some filesystems cannot flush a directory.
            Err(rustix::io::Errno::INVAL) => {}
            flushed => flushed?,
        }
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn flush_filesystems(places: &[PathBuf]) -> io::Result<()> {
    let (mut devices, mut last) = (std::collections::HashSet::new(), None);
    for place in places {
        // The files of one directory are on one filesystem.
        if last != place.parent() && devices.insert(fs::metadata(place)?.dev()) {
            rustix::fs::syncfs(File::open(place)?)?;
        }
        last = place.parent();
    }
    Ok(())
}

/// NTFS logs the changes of directories, and cannot flush one.
#[cfg(windows)]
pub(super) fn flush(places: &[PathBuf]) -> io::Result<()> {
    for place in places {
        if fs::metadata(place)?.is_file() {
            File::options().write(true).open(place)?.sync_all()?;
        }
    }
    Ok(())
}

/// Runs a command until it exits. Requests to end this process go to the command instead.
#[cfg(unix)]
pub(crate) async fn run_to_end(command: &mut Command) -> io::Result<ExitStatus> {
    use rustix::process::{Pid, Signal, kill_process};
    use tokio::signal::unix::{SignalKind, signal};

    // The terminal sends Ctrl-C to the command too.
    let _interrupts = signal(SignalKind::interrupt())?;
    let mut terminations = signal(SignalKind::terminate())?;
    let mut hangups = signal(SignalKind::hangup())?;
    let mut child = command.spawn()?;
    loop {
        let received = tokio::select! {
            status = child.wait() => return status,
            _ = terminations.recv() => Signal::TERM,
            _ = hangups.recv() => Signal::HUP,
        };
        let id = child.id().and_then(|id| i32::try_from(id).ok());
        if let Some(pid) = id.and_then(Pid::from_raw) {
            // The command may have exited already.
            let _ = kill_process(pid, received);
        }
    }
}

/// The console sends Ctrl-C and Ctrl-Break to the command too.
#[cfg(windows)]
pub(crate) async fn run_to_end(command: &mut Command) -> io::Result<ExitStatus> {
    let _interrupts = tokio::signal::windows::ctrl_c()?;
    let _breaks = tokio::signal::windows::ctrl_break()?;
    command.spawn()?.wait().await
}
