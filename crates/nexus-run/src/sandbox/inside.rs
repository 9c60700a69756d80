//! The maker of a sandbox, and its process 1.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, stdin};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Command, ExitCode, Stdio};

use nexus_kernel::{Error, Kind, Result};
use rustix::process::{self, DumpableBehavior, Pid, Signal, WaitOptions};
use rustix::thread::{self, CapabilitySet, CapabilitySets, UnshareFlags};

use super::channel::{Channel, Message};
use super::layout::Layout;
use super::{MAKER, mounts};
use crate::failure::Context;

/// What root keeps, for the files of the view and its own processes. It mounts nothing, makes no
/// devices and traces nobody.
const ROOT_KEEPS: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID)
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::SETUID)
    .union(CapabilitySet::SETGID);

/// A program that starts a [`Session`](crate::Session) calls this first, before it has threads. If it
/// was started to be the sandbox of one, this is that, and answers how the program is to end.
#[must_use]
pub fn become_sandbox() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    arguments.next().filter(|name| name == MAKER)?;
    let Ok(channel) = stdin().as_fd().try_clone_to_owned().map(Channel) else {
        return Some(ExitCode::FAILURE);
    };
    Some(
        make(&channel, &arguments.collect::<Vec<_>>()).unwrap_or_else(|error| {
            let message = match error.kind() {
                Kind::NotFound => Message::NoProgram(error.to_string()),
                _ => Message::Failed(error.to_string()),
            };
            let _ = channel.send(&message, &[]);
            ExitCode::FAILURE
        }),
    )
}

pub(super) fn forbidden(reason: &io::Error) -> String {
    format!(
        "this system does not let a run have namespaces of its own ({reason}). In a container, start it \
         with --device /dev/fuse and --security-opt seccomp=unconfined, apparmor=unconfined and \
         systempaths=unconfined; on Ubuntu, load the AppArmor profile deploy/apparmor/nexus; else see the \
         settings user.max_user_namespaces and kernel.unprivileged_userns_clone"
    )
}

fn make(channel: &Channel, command: &[OsString]) -> Result<ExitCode> {
    let talk = "talk to `nexus run`";
    let Some((Message::Layout(layout), streams)) = channel.receive().could_not(talk, MAKER)? else {
        return Ok(ExitCode::FAILURE);
    };
    let refused = |error| Error::unavailable(forbidden(&error));
    withhold_descriptors().could_not("list the open files", "/proc/self/fd")?;
    leave_namespaces().map_err(refused)?;
    channel
        .send(&Message::Done, &[])
        .and_then(|()| channel.receive())
        .could_not(talk, MAKER)?;
    // The kernel wants the device opened in the user namespace that mounts.
    let device = File::options().read(true).write(true).open("/dev/fuse").could_not(
        "open the device of FUSE: load its module (modprobe fuse), let this user use it (package \
         fuse3), or give it to the container (--device /dev/fuse)",
        "/dev/fuse",
    )?;
    mounts::mount_view(&layout.root.0, &device).map_err(refused)?;
    channel
        .send(&Message::Done, &[device.as_fd()])
        .could_not(talk, MAKER)?;
    drop(device);
    let child = match fork().could_not("start the sandbox", MAKER)? {
        Some(first) => {
            drop(streams);
            first
        }
        None => start(channel, &layout, command, streams)?,
    };
    wait_for(child).could_not("wait for the command", MAKER)
}

/// Of the descriptors that were inherited only pipes reach the command, as in `<(...)`: a file could be
/// written through its descriptor, and a directory would be a way out.
#[expect(unsafe_code, reason = "these descriptors have no owner here")]
fn withhold_descriptors() -> io::Result<()> {
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let entry = entry?;
        let is_pipe = entry
            .path()
            .read_link()?
            .as_os_str()
            .as_encoded_bytes()
            .starts_with(b"pipe:");
        if let Ok(descriptor @ 3..) = entry.file_name().to_string_lossy().parse::<i32>()
            // SAFETY: this only marks it, to end with the next program.
            && !is_pipe && unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) } != 0
        {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

#[expect(unsafe_code, reason = "namespaces have no safe call")]
fn leave_namespaces() -> io::Result<()> {
    // Away from the user's terminal, and its signals.
    process::setsid()?;
    let own =
        UnshareFlags::NEWUSER | UnshareFlags::NEWNS | UnshareFlags::NEWPID | UnshareFlags::NEWIPC;
    // SAFETY: the table of descriptors is not among what is unshared.
    Ok(unsafe { thread::unshare_unsafe(own) }?)
}

/// The child's number in the parent, and none in the child.
#[expect(
    unsafe_code,
    reason = "a new program would lose the rights in the namespace"
)]
fn fork() -> io::Result<Option<Pid>> {
    // SAFETY: there is one thread, or the user namespace would have been refused.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        child => Ok(Pid::from_raw(child)),
    }
}

/// As process 1: starts the command, and passes signals on to all.
fn start(
    channel: &Channel,
    layout: &Layout,
    command: &[OsString],
    streams: Vec<OwnedFd>,
) -> Result<Pid> {
    mounts::enter(layout)?;
    process::setsid().could_not("start the sandbox", MAKER)?;
    if let (Some(terminal), Some(input)) = (&layout.terminal, streams.first()) {
        process::ioctl_tiocsctty(input).could_not("give the command its terminal", &terminal.0)?;
    }
    give_up_rights().could_not("give up the sandbox's rights", MAKER)?;
    let directory = &layout.directory.0;
    std::env::set_current_dir(directory).could_not("enter the command's directory", directory)?;
    let mut streams = streams.into_iter().map(stream);
    let mut next = || streams.next().unwrap_or_else(Stdio::null);
    let (program, arguments) = command
        .split_first()
        .ok_or_else(|| Error::invalid("name a command"))?;
    let child = Command::new(program)
        .args(arguments)
        .stdin(next())
        .stdout(next())
        .stderr(next())
        .spawn();
    let child = match child {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let message = "there is no such program, or a rule hides it";
            return Err(Error::not_found(message).with("program", program.display()));
        }
        child => child.could_not("start the command", program)?,
    };
    let outside = channel
        .try_clone()
        .could_not("talk to `nexus run`", MAKER)?;
    outside
        .send(&Message::Done, &[])
        .could_not("talk to `nexus run`", MAKER)?;
    std::thread::spawn(move || {
        while let Ok(Some((Message::Signal(signal), _))) = outside.receive() {
            // The group of process 1 is -1 to kill(2), which means all others.
            let _ = Signal::from_named_raw(signal)
                .map(|signal| process::kill_process_group(Pid::INIT, signal));
        }
        std::process::exit(128 + libc::SIGKILL);
    });
    Ok(Pid::from_child(&child))
}

/// The machine's own `/dev/null` could be given another mode through its descriptor.
fn stream(file: OwnedFd) -> Stdio {
    let device = |stat: rustix::io::Result<rustix::fs::Stat>| stat.ok().map(|stat| stat.st_rdev);
    match device(rustix::fs::fstat(&file)) == device(rustix::fs::stat("/dev/null")) {
        true => Stdio::null(),
        false => file.into(),
    }
}

fn give_up_rights() -> io::Result<()> {
    let kept = if process::geteuid().is_root() {
        ROOT_KEEPS
    } else {
        CapabilitySet::empty()
    };
    for right in (0..64)
        .map(|bit| CapabilitySet::from_bits_retain(1 << bit))
        .filter(|right| !kept.contains(*right))
    {
        match thread::remove_capability_from_bounding_set(right) {
            // One that this kernel does not have.
            Ok(()) | Err(rustix::io::Errno::INVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
    thread::set_capabilities(
        None,
        CapabilitySets {
            effective: kept,
            permitted: kept,
            inheritable: CapabilitySet::empty(),
        },
    )?;
    thread::set_no_new_privs(true)?;
    // Nobody inside gets at the descriptors or the program of this process through `/proc/1`.
    Ok(process::set_dumpable_behavior(
        DumpableBehavior::NotDumpable,
    )?)
}

/// Takes the status of every child that ends, and answers that of one, as a shell has it.
fn wait_for(child: Pid) -> io::Result<ExitCode> {
    loop {
        if let Some((ended, status)) =
            rustix::io::retry_on_intr(|| process::wait(WaitOptions::empty()))?
            && ended == child
        {
            let by_signal = || 128 + status.terminating_signal().unwrap_or(0);
            return Ok(ExitCode::from(
                status.exit_status().unwrap_or_else(by_signal) as u8,
            ));
        }
    }
}
