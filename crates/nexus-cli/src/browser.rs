//! Opens a URL that contains a secret in the user's browser.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use nexus_client::Result;

use crate::format::printable;
use crate::io::io_error;
use crate::{os, report};

/// Starts the browser without waiting for it. The URL is always printed too, because a browser can
/// fail after it has started.
pub(crate) fn open(url: &str) -> Result<()> {
    match program().map(|program| launch(&program, url)) {
        Some(Ok(())) => report::note("opening your browser; if no page appears, open this URL:"),
        Some(Err(error)) => report::warn(&format!(
            "could not start a browser ({error}); open this URL:"
        )),
        None => report::note("open this URL in a browser:"),
    }
    let mut out = io::stdout().lock();
    writeln!(out, "{}", printable(url))
        .and_then(|()| out.flush())
        .map_err(|error| io_error("could not write to standard output", &error))
}

fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

fn program() -> Option<OsString> {
    let display = variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY"));
    variable("BROWSER").or_else(|| match env::consts::OS {
        "macos" => Some("open".into()),
        "windows" => Some("explorer".into()),
        _ => display.map(|_| "xdg-open".into()),
    })
}

/// Other users can read a command line, so the browser gets a private file that redirects to the URL.
fn launch(program: &OsStr, url: &str) -> io::Result<()> {
    let folder = variable("XDG_RUNTIME_DIR").map_or_else(env::temp_dir, PathBuf::from);
    let mut name = tempfile::Builder::new();
    let mut page = os::private_draft(name.prefix("nexus-open-").suffix(".html"), &folder)?;
    let url = url.replace('&', "&amp;").replace('"', "&quot;");
    writeln!(
        page,
        "<!doctype html><meta http-equiv=refresh content=\"0;url={url}\">\
         <title>Nexus</title><a href=\"{url}\">Open Nexus</a>"
    )?;
    let mut command = Command::new(program);
    // Ctrl-C in this terminal must not close the browser.
    os::detach(&mut command);
    let mut browser = command
        .arg(page.path())
        .env_remove("NEXUS_API_KEY")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    std::thread::spawn(move || browser.wait());
    // The browser may read the file after this process has ended. The secret works only once.
    page.keep()?;
    Ok(())
}
