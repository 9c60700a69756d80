//! The user's profile: the saved URL and API key that commands use by default.

use std::path::PathBuf;

use nexus_client::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::io::io_error;
use crate::os::HOW_TO_RESTRICT;
use crate::user_files;
use crate::zones::of_node;

const FILE: &str = "profile.toml";

#[derive(Deserialize, Serialize)]
pub(crate) struct Profile {
    pub(crate) url: String,
    pub(crate) key: Option<String>,
}

impl Profile {
    pub(crate) fn load() -> Result<Option<Self>> {
        let Some(file) = user_files::path(FILE) else {
            return Ok(None);
        };
        let Some((text, is_private)) = user_files::read(&file)? else {
            return Ok(None);
        };
        let wrong = |why| Error::invalid(why).with("file", file.display());
        if !is_private {
            let message = format!(
                "other users can access the profile, which holds an API key; {HOW_TO_RESTRICT}"
            );
            return Err(Error::invalid(message).with("file", file.display()));
        }
        // Do not pass on the parser's message, which could quote the key.
        let malformed = || {
            wrong(
                r#"the profile may contain only url = "..." and key = "..."; fix it, or run `nexus profile remove`"#,
            )
        };
        let table: toml::Table = text.parse().map_err(|_| malformed())?;
        // Reject unknown settings. If `zone = "corp"` were ignored, every command would go to the
        // wrong zone.
        if let Some(name) = table
            .keys()
            .find(|name| !["url", "key"].contains(&name.as_str()))
        {
            return Err(malformed().with("unknown_setting", name.escape_debug()));
        }
        table.try_into().map(Some).map_err(|_| malformed())
    }

    /// Returns the key only if `url` names the profile's own node.
    pub(crate) fn key_for(self, url: &str) -> Option<String> {
        self.key.filter(|_| of_node(&self.url) == of_node(url))
    }

    pub(crate) fn save(&self) -> Result<PathBuf> {
        let text = toml::to_string(self).expect("two strings always serialise to TOML");
        user_files::change(FILE, |_| Ok(text))
    }

    /// Deletes the profile, and returns whether it existed.
    pub(crate) fn remove() -> Result<bool> {
        let Some(file) = user_files::path(FILE).filter(|file| file.exists()) else {
            return Ok(false);
        };
        let failed =
            |why| io_error("could not remove the profile", &why).with("file", file.display());
        std::fs::remove_file(&file).map(|()| true).map_err(failed)
    }
}
