//! Runs the benchmark in its own network, mount and process namespaces.
//!
//! The only network there is loopback, so no peer can reach another machine or be reached from
//! outside. However the benchmark ends, the kernel kills its processes and removes its mounts.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, ExitStatus, Stdio};

use anyhow::{Context, Result, ensure};

use crate::process::output;

const UNSHARE: [&str; 5] = ["--net", "--mount-proc", "--pid", "--fork", "--kill-child"];

/// The role of a copy of this program inside the namespaces.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum Stage {
    /// Process 1. It opens no file on a mount, so a mount that hangs cannot delay its exit.
    Init,
    Measure,
}

/// Checks that the namespaces can be created.
pub(crate) fn check() -> Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "this command creates namespaces and FUSE mounts; run it as root"
    );
    for (program, package) in [("ip", "iproute2"), ("unshare", "util-linux")] {
        output(Command::new(program).arg("-V"))
            .with_context(|| format!("`{program}` is needed: apt-get install {package}"))?;
    }
    output(Command::new("unshare").args(UNSHARE).arg("true"))
        .context("could not create namespaces; in a container, add the capability SYS_ADMIN")?;
    Ok(())
}

/// Runs this program again in new namespaces, and returns its exit code.
pub(crate) fn enter() -> Result<ExitCode> {
    let mut inside = Command::new("unshare")
        .args(UNSHARE)
        .arg(std::env::current_exe()?)
        .arg("--stage=init")
        .args(std::env::args_os().skip(1))
        .stdin(Stdio::piped())
        .process_group(0)
        .spawn()
        .context("could not start unshare")?;
    // This pipe closes when this process ends, by whatever signal. `wait` would close it at once.
    let _lifeline = inside.stdin.take();
    Ok(exit_code(inside.wait()?))
}

/// Runs the measurements in a child process, until they end or the process outside does.
pub(crate) fn supervise() -> Result<ExitCode> {
    ensure!(std::process::id() == 1, "--stage is internal; leave it out");
    std::thread::spawn(|| {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(1);
    });
    output(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    let status = Command::new(std::env::current_exe()?)
        .arg("--stage=measure")
        .args(std::env::args_os().skip(2))
        .stdin(Stdio::null())
        .status();
    Ok(exit_code(status.context("could not start to measure")?))
}

fn exit_code(status: ExitStatus) -> ExitCode {
    ExitCode::from(u8::from(!status.success()))
}
