//! `nexus mount --daemon`: starts the mount as a background process.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;

use nexus_client::Result;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::log_file::LogFile;
use crate::app::App;
use crate::exit::Exit;
use crate::io::io_error;

const STANDARD_ERROR: i32 = 2;
/// The close-on-exec flag, as it appears in `/proc/self/fdinfo`. Every descriptor that this program
/// opens has the flag, so a descriptor without it was inherited.
const CLOSES_ON_EXEC: u32 = 0o2_000_000;

/// Returns this program's arguments without `--daemon`, and without the key file, which the child
/// may be unable to read.
fn arguments_of_child() -> Vec<OsString> {
    let (mut own, mut kept) = (env::args_os().skip(1), Vec::new());
    while let Some(argument) = own.next() {
        match argument.as_encoded_bytes() {
            b"--key-file" => drop(own.next()),
            flag if flag == b"--daemon" || flag.starts_with(b"--key-file=") => {}
            _ => kept.push(argument),
        }
    }
    kept
}

/// Starts the same command without `--daemon`, and waits until it has mounted the zone. The child
/// logs to a file and inherits no descriptor that the caller might wait to see closed.
pub(super) async fn start(app: &mut App, directory: &Path) -> Result<()> {
    // Read the key first. Its file may be an inherited descriptor, as in
    // `--key-file <(pass nexus)`.
    let key = app.api_key()?;
    close_inherited_descriptors()
        .map_err(|error| io_error("could not close inherited file descriptors", &error))?;
    let log = LogFile::open(directory)?;
    let program = env::current_exe()
        .map_err(|error| io_error("could not find the path of the nexus executable", &error))?;
    let mut command = std::process::Command::new(program);
    command
        .args(arguments_of_child())
        .envs(key.map(|key| ("NEXUS_API_KEY", key)))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log.writer()?)
        // A separate process group keeps the terminal's Ctrl-C from reaching the child.
        .process_group(0);
    let child = Command::from(command).spawn();
    let mut child =
        child.map_err(|error| io_error("could not start the background process", &error))?;
    match first_line(&mut child).await? {
        Some(line) => {
            log.repeat_notes()?;
            app.out.line(&line)
        }
        None => {
            // The child failed and wrote the reason to its log.
            log.repeat()?;
            app.exit = Exit::Failure;
            let ended = child.wait().await;
            ended
                .map(drop)
                .map_err(|error| io_error("could not wait for the background process", &error))
        }
    }
}

/// Reads the line that the child prints once the zone is mounted.
async fn first_line(child: &mut Child) -> Result<Option<String>> {
    let Some(output) = child.stdout.take() else {
        return Ok(None);
    };
    let line = BufReader::new(output).lines().next_line().await;
    line.map_err(|error| {
        io_error(
            "could not read the output of the background process",
            &error,
        )
    })
}

/// Closes all inherited descriptors except the three standard streams. Another process may be
/// waiting for one of them, such as a pipe or a lock, to be closed.
fn close_inherited_descriptors() -> std::io::Result<()> {
    let mut given = Vec::new();
    for entry in fs::read_dir("/proc/self/fdinfo")? {
        let entry = entry?;
        let number = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok());
        let info = fs::read_to_string(entry.path()).unwrap_or_default();
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
        let flags = flags.and_then(|flags| u32::from_str_radix(flags.trim(), 8).ok());
        let is_given = flags.is_some_and(|flags| flags & CLOSES_ON_EXEC == 0);
        given.extend(number.filter(|&number: &i32| is_given && number > STANDARD_ERROR));
    }
    for descriptor in given {
        nix::unistd::close(descriptor)?;
    }
    Ok(())
}
