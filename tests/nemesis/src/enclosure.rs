//! Creates the namespaces that contain the whole test. This program is their init process, so
//! however it exits, the kernel kills the nodes and removes their networks and disks.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, Result, ensure};

use crate::shell;

/// The folder for the nodes' disks and logs. It is visible only inside the namespaces, and is in
/// memory unless [`use_real_disk`] was called.
pub(crate) const FOLDER: &str = "/run/nemesis";

/// The equivalent of `/proc` for the process IDs inside the namespaces.
pub(crate) const PROC: &str = "/run/proc";

const REAL_DISK: &str = "target/nemesis-disk";

const UNSHARE: [&str; 6] = [
    "--net",
    "--ipc",
    "--mount",
    "--pid",
    "--fork",
    "--kill-child",
];

/// The required programs, each with a harmless argument and the Debian package that provides it.
const NEEDED: [(&str, &str, &str); 5] = [
    ("ip", "-V", "iproute2"),
    ("nft", "--version", "nftables"),
    ("unshare", "--version", "util-linux"),
    ("mount", "--version", "mount"),
    ("timeout", "--version", "coreutils"),
];

/// Runs this program again with the same arguments in new namespaces, and returns its exit status.
pub(crate) fn start_again_inside() -> Result<ExitCode> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "this command creates network namespaces and mounts; run it as root"
    );
    for (program, argument, package) in NEEDED {
        shell::output(Command::new(program).arg(argument))
            .with_context(|| format!("`{program}` is needed: apt-get install {package}"))?;
    }
    shell::output(Command::new("unshare").args(UNSHARE).arg("true"))
        .context("this machine does not allow new namespaces")?;
    let mut inside = Command::new("unshare")
        .args(UNSHARE)
        .arg(std::env::current_exe()?)
        .arg("--enclosed")
        .args(std::env::args_os().skip(1))
        .stdin(Stdio::piped())
        // Only this process may receive Ctrl-C. Nodes that it stopped would be reported as
        // failures.
        .process_group(0)
        .spawn()?;
    // Taken out, since `wait` would close it.
    let _lifeline = inside.stdin.take();
    let code = inside.wait()?.code().and_then(|code| code.try_into().ok());
    Ok(ExitCode::from(code.unwrap_or(2)))
}

/// The first thing to do inside.
pub(crate) fn move_in() -> Result<()> {
    ensure!(std::process::id() == 1, "leave --enclosed out");
    // The input ends when the process outside does, by whatever signal.
    std::thread::spawn(|| {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(2);
    });
    // Threads that wait for one that has panicked would wait for ever.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::exit(2);
    }));
    // All of it, because `ip netns` keeps its names there.
    shell::run("mount -t tmpfs nemesis /run")?;
    // PostgreSQL and libfaketime leave shared memory behind when they are killed.
    shell::run("mount -t tmpfs nemesis /dev/shm")?;
    std::fs::create_dir(PROC)?;
    shell::run(&format!("mount -t proc proc {PROC}"))?;
    Ok(std::fs::create_dir(FOLDER)?)
}

/// Puts [`FOLDER`] on the machine's disk, where flushes take time and space is plentiful.
pub(crate) fn use_real_disk() -> Result<()> {
    clear_real_disk()?;
    std::fs::create_dir_all(REAL_DISK)?;
    shell::run(&format!("mount --bind {REAL_DISK} {FOLDER}"))
}

pub(crate) fn clear_real_disk() -> Result<()> {
    if std::fs::exists(REAL_DISK)? {
        std::fs::remove_dir_all(REAL_DISK)?;
    }
    Ok(())
}

/// The id that the machine knows this process by; `/proc` is still the machine's.
pub(crate) fn process_from_outside() -> Result<String> {
    Ok(std::fs::read_link("/proc/self")?.display().to_string())
}
