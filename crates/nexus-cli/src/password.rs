//! Reads passwords from the terminal without echo, or as lines of standard input. A password is
//! never an argument, because other users can see a process's arguments.

use std::io::{IsTerminal, stdin};

use nexus_client::{Error, Result};

use crate::io::io_error;

pub(crate) fn read(prompt: &str) -> Result<String> {
    let line = match stdin().is_terminal() {
        true => Some(rpassword::prompt_password(format!("{prompt}: "))),
        false => stdin().lines().next(),
    };
    let line = line.ok_or_else(|| {
        Error::invalid(
            "standard input ended before a password was read; give each password on its own \
             line",
        )
        .with("missing", prompt)
    })?;
    let line = line.map_err(|why| io_error("could not read the password", &why))?;
    Ok(line.trim_start_matches('\u{feff}').to_owned())
}

/// Reads a new password. On a terminal, the user must type it twice.
pub(crate) fn read_new() -> Result<String> {
    let password = read("New password")?;
    if stdin().is_terminal() && read("Repeat the password")? != password {
        return Err(Error::invalid("the passwords do not match; try again"));
    }
    Ok(password)
}
