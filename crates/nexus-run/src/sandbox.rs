//! Starts a command in new user, mount, PID and IPC namespaces, with the view as its root
//! directory.
//!
//! Three processes take part. This process stays outside and serves the view. It executes its own
//! program again as the *launcher*, which is single-threaded and can therefore enter a new user
//! namespace, where it mounts the view. The launcher's child is *process 1* of the sandbox: it
//! assembles the mounts, drops its capabilities and starts the command. Process 1 exits when the
//! command does or when the channel to the outside closes. The kernel then kills the remaining
//! processes and removes the mounts.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use nexus_kernel::{Error, Result};

use crate::failure::Context;

mod channel;
mod inside;
pub(crate) mod layout;
mod mounts;

use channel::{Channel, Message};
pub use inside::become_sandbox;
use layout::Layout;
pub(crate) use mounts::PROGRAM_INSIDE;

/// The program name (`argv[0]`) under which the launcher is started.
const LAUNCHER: &str = "nexus-run-sandbox";

pub(crate) struct Sandbox {
    launcher: Child,
    channel: Channel,
}

/// Forwards signals to all processes in a sandbox.
pub(crate) struct Signaller(Channel);

impl Sandbox {
    /// Creates the namespaces and mounts the view. Returns the FUSE device; the command starts once
    /// that device is being served.
    pub(crate) fn make(
        layout: Layout,
        command: &[OsString],
        environment: Vec<(&str, OsString)>,
        streams: [OwnedFd; 3],
    ) -> Result<(Self, OwnedFd)> {
        let (channel, theirs) = Channel::pair().could_not("start the sandbox", LAUNCHER)?;
        // Withhold the API key, with which a command could change a node's files directly.
        let launcher = Command::new("/proc/self/exe")
            .arg0(LAUNCHER)
            .args(command)
            .envs(environment)
            .env_remove("NEXUS_API_KEY")
            .stdin(theirs)
            .spawn();
        let sandbox = Self {
            launcher: launcher.could_not("start the sandbox", "/proc/self/exe")?,
            channel,
        };
        sandbox.send(
            &Message::Layout(layout),
            &streams.each_ref().map(AsFd::as_fd),
        )?;
        sandbox.receive()?;
        map_owners(sandbox.launcher.id())
            .map_err(|error| Error::unavailable(inside::forbidden(&error)))?;
        sandbox.send(&Message::Done, &[])?;
        let device = sandbox.receive()?.pop().ok_or_else(ended_early)?;
        Ok((sandbox, device))
    }

    fn send(&self, message: &Message, files: &[std::os::fd::BorrowedFd<'_>]) -> Result<()> {
        self.channel
            .send(message, files)
            .could_not("communicate with the sandbox", LAUNCHER)
    }

    /// Waits until the sandbox has completed its next step.
    fn receive(&self) -> Result<Vec<OwnedFd>> {
        match self
            .channel
            .receive()
            .could_not("communicate with the sandbox", LAUNCHER)?
        {
            Some((Message::Done, files)) => Ok(files),
            Some((Message::Failed(why), _)) => Err(Error::unavailable(why)),
            Some((Message::NoProgram(why), _)) => Err(Error::not_found(why)),
            _ => Err(ended_early()),
        }
    }

    pub(crate) fn signaller(&self) -> Result<Signaller> {
        self.channel
            .try_clone()
            .map(Signaller)
            .could_not("communicate with the sandbox", LAUNCHER)
    }

    /// Waits for the command and returns its exit status, as a shell would report it.
    pub(crate) fn wait(mut self) -> Result<u8> {
        self.receive()?;
        let status = self
            .launcher
            .wait()
            .could_not("wait for the command", LAUNCHER)?;
        Ok(status.code().unwrap_or(128 + libc::SIGKILL) as u8)
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.channel.close();
        let _ = self.launcher.kill().and_then(|()| self.launcher.wait());
    }
}

impl Signaller {
    pub(crate) fn send(&self, signal: i32) {
        // Sending fails if all processes have exited.
        let _ = self.0.send(&Message::Signal(signal), &[]);
    }
}

fn ended_early() -> Error {
    Error::unavailable("the sandbox exited before its command started; it may have been killed")
}

/// Maps user and group ids to themselves in the sandbox. Root maps all ids; any other user can map
/// only their own.
fn map_owners(launcher: u32) -> io::Result<()> {
    let (uid, gid) = (rustix::process::geteuid(), rustix::process::getegid());
    if !uid.is_root() {
        fs::write(format!("/proc/{launcher}/setgroups"), "deny")?;
    }
    for (map, own) in [("uid_map", uid.as_raw()), ("gid_map", gid.as_raw())] {
        let known = match uid.is_root() {
            true => fs::read_to_string(format!("/proc/self/{map}"))?,
            false => format!("{own} {own} 1"),
        };
        let ranges =
            known.lines().filter_map(
                |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
                    [first, _, count] => Some(format!("{first} {first} {count}\n")),
                    _ => None,
                },
            );
        fs::write(
            format!("/proc/{launcher}/{map}"),
            ranges.collect::<String>(),
        )?;
    }
    Ok(())
}
