//! Assembles the mounts of a sandbox and makes the view its root directory.
//!
//! All host paths are first cloned as detached mounts. They are attached only after the view has
//! become the root, so that a symbolic link left by an earlier command cannot redirect a mount
//! outside the sandbox.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;
use rustix::fs::CWD;
use rustix::mount::{
    self, FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MountPropagationFlags,
    MoveMountFlags, OpenTreeFlags, UnmountFlags,
};

use super::layout::{Layout, Source};
use crate::failure::Context;
use crate::files::real;
use crate::paths::{moved, parent};

/// The path of the `nexus` program inside a run.
pub(crate) const PROGRAM_INSIDE: &str = "/dev/nexus/bin/nexus";

/// The devices that a command gets, in addition to NVIDIA's. They include no disks.
const DEVICES: [&str; 8] = [
    "null", "zero", "full", "random", "urandom", "tty", "dri", "kfd",
];

const READ_ONLY: u64 = libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NOSUID;
const WRITABLE: u64 = libc::MOUNT_ATTR_NODEV | libc::MOUNT_ATTR_NOSUID;

/// Mounts the view. Its FUSE device is not being served yet.
pub(super) fn mount_view(root: &Path, device: &File) -> io::Result<()> {
    mount::mount_change(
        "/",
        MountPropagationFlags::PRIVATE | MountPropagationFlags::REC,
    )?;
    let (uid, gid) = (
        rustix::process::geteuid().as_raw(),
        rustix::process::getegid().as_raw(),
    );
    let options = format!(
        "fd={},rootmode=40000,user_id={uid},group_id={gid},default_permissions,allow_other",
        device.as_raw_fd()
    );
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOATIME;
    Ok(mount::mount(
        "nexus-run",
        root,
        "fuse",
        flags,
        std::ffi::CString::new(options)?.as_c_str(),
    )?)
}

/// Makes the view the root directory of this process, which must be process 1 of its namespace.
pub(super) fn enter(layout: &Layout) -> Result<()> {
    let root = layout.root.0.as_path();
    let mut trees = vec![(
        PathBuf::from("/proc"),
        new_proc().could_not(NO_PROC, "/proc")?,
    )];
    let mut take = |place: &Path, source: &Path, attributes| -> Result<()> {
        trees.push((
            place.to_owned(),
            copy_of(source, attributes).could_not("clone a mount for the sandbox", source)?,
        ));
        Ok(())
    };
    let mut is_root_writable = false;
    for (place, source) in &layout.mounts {
        let place = place.0.as_path();
        match source {
            Source::View if place.parent().is_none() => is_root_writable = true,
            Source::View => take(place, &moved(place, Path::new("/"), root), WRITABLE)?,
            Source::System => take(place, place, READ_ONLY)?,
            Source::Own(source) => take(place, &source.0, WRITABLE)?,
        }
    }
    // A read-only mount still allows writing to a device, but not changing its mode.
    let names = real::names(Path::new("/dev")).could_not("list the devices", "/dev")?;
    let is_given = |name: &&str| DEVICES.contains(name) || name.starts_with("nvidia");
    let devices = names
        .iter()
        .filter_map(|name| name.to_str())
        .filter(is_given)
        .map(|name| Path::new("/dev").join(name));
    for same in devices.chain(Some(PathBuf::from("/sys")).filter(|sys| sys.is_dir())) {
        take(&same, &same, READ_ONLY)?;
    }
    let program = std::env::current_exe().could_not("find this program", "/proc/self/exe")?;
    take(Path::new(PROGRAM_INSIDE), &program, READ_ONLY)?;
    for (place, source) in &layout.files {
        take(&place.0, &source.0, READ_ONLY)?;
    }
    if let Some(terminal) = &layout.terminal {
        take(Path::new("/dev/console"), &terminal.0, READ_ONLY)?;
    }

    change_root(root, is_root_writable).could_not("change the sandbox's root directory", root)?;
    make_dev().could_not("create the sandbox's devices", "/dev")?;
    for (place, tree) in trees {
        attach(&tree, &place).could_not("attach a mount in the sandbox", &place)?;
    }
    if rustix::process::geteuid().is_root() {
        protect_proc().could_not("protect the kernel's settings", "/proc")?;
    }
    Ok(())
}

const NO_PROC: &str = "mount /proc in the sandbox (start a container with --security-opt systempaths=unconfined \
     to allow this)";

fn new_proc() -> io::Result<OwnedFd> {
    let proc = mount::fsopen("proc", FsOpenFlags::FSOPEN_CLOEXEC)?;
    mount::fsconfig_create(&proc)?;
    let plain = MountAttrFlags::MOUNT_ATTR_NOSUID
        | MountAttrFlags::MOUNT_ATTR_NODEV
        | MountAttrFlags::MOUNT_ATTR_NOEXEC;
    Ok(mount::fsmount(&proc, FsMountFlags::FSMOUNT_CLOEXEC, plain)?)
}

/// Clones a path and all mounts below it as a detached mount with the given attributes.
fn copy_of(source: &Path, attributes: u64) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_RECURSIVE
        | OpenTreeFlags::AT_EMPTY_PATH;
    let tree = mount::open_tree(real::handle(source)?, "", flags)?;
    restrict(&tree, attributes)?;
    Ok(tree)
}

#[expect(unsafe_code, reason = "no dependency wraps mount_setattr(2)")]
fn restrict(tree: &impl AsRawFd, attributes: u64) -> io::Result<()> {
    let set = libc::mount_attr {
        attr_set: attributes,
        attr_clr: 0,
        propagation: 0,
        userns_fd: 0,
    };
    let flags = libc::AT_EMPTY_PATH | libc::AT_RECURSIVE;
    // SAFETY: the call reads the empty string and `set`, of the size given; both outlive it.
    let answer = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            tree.as_raw_fd(),
            c"".as_ptr(),
            flags,
            &raw const set,
            size_of_val(&set),
        )
    };
    if answer == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Changes the root as `pivot_root(2)` describes: the old root is stacked on the new one and then
/// detached.
fn change_root(root: &Path, is_writable: bool) -> io::Result<()> {
    if !is_writable {
        restrict(&real::handle(root)?, READ_ONLY)?;
    }
    std::env::set_current_dir(root)?;
    rustix::process::pivot_root(".", ".")?;
    mount::unmount(".", UnmountFlags::DETACH)?;
    std::env::set_current_dir("/")
}

fn make_dev() -> io::Result<()> {
    let in_memory = |place: &Path, mode| {
        mount::mount(
            "tmpfs",
            place,
            "tmpfs",
            MountFlags::NOSUID | MountFlags::NODEV,
            mode,
        )
    };
    in_memory(Path::new("/dev"), c"mode=755")?;
    fs::create_dir("/dev/shm")?;
    in_memory(Path::new("/dev/shm"), c"mode=1777")?;
    fs::create_dir("/dev/pts")?;
    mount::mount(
        "devpts",
        "/dev/pts",
        "devpts",
        MountFlags::NOSUID | MountFlags::NOEXEC,
        c"newinstance,ptmxmode=666,mode=620",
    )?;
    symlink("pts/ptmx", "/dev/ptmx")?;
    symlink("/proc/self/fd", "/dev/fd")?;
    for (number, name) in ["stdin", "stdout", "stderr"].into_iter().enumerate() {
        symlink(
            format!("/proc/self/fd/{number}"),
            Path::new("/dev").join(name),
        )?;
    }
    let runtime = PathBuf::from(format!("/run/user/{}", rustix::process::geteuid().as_raw()));
    if runtime.is_dir() {
        in_memory(&runtime, c"mode=700")?;
    }
    Ok(())
}

fn attach(tree: &OwnedFd, place: &Path) -> io::Result<()> {
    if place.symlink_metadata().is_err() {
        fs::create_dir_all(parent(place))?;
        match rustix::fs::FileType::from_raw_mode(rustix::fs::fstat(tree)?.st_mode).is_dir() {
            true => fs::create_dir(place)?,
            false => drop(File::create(place)?),
        }
    }
    Ok(mount::move_mount(
        tree,
        "",
        CWD,
        place,
        MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH,
    )?)
}

/// Makes the global parts of `/proc` read-only. Many of them check only for user id 0 and ignore
/// the namespace, so root could use `core_pattern` to run a program outside the sandbox.
fn protect_proc() -> io::Result<()> {
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let is_process = entry
            .file_name()
            .as_encoded_bytes()
            .iter()
            .all(u8::is_ascii_digit);
        if !is_process && !entry.file_type()?.is_symlink() {
            attach(&copy_of(&entry.path(), READ_ONLY)?, &entry.path())?;
        }
    }
    Ok(())
}
