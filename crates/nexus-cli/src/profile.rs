//! The node and key that are used where none are given.

use std::path::PathBuf;

use nexus_client::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::io::io_error;
use crate::user_files;
use crate::zones::of_node;

const FILE: &str = "profile.toml";
/// Permission bits of the group and of others.
const OF_OTHERS: u32 = 0o077;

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
        let Some((text, mode)) = user_files::read(&file)? else {
            return Ok(None);
        };
        let wrong = |why| Error::invalid(why).with("file", file.display());
        if mode & OF_OTHERS != 0 {
            return Err(wrong(
                "others have access to the profile, which holds a key; take that away with `chmod 600`",
            ));
        }
        // The parser's own words would quote the key.
        let malformed = || {
            wrong(
                r#"a profile has the lines url = "..." and key = "..."; mend it, or `nexus profile remove`"#,
            )
        };
        let table: toml::Table = text.parse().map_err(|_| malformed())?;
        // An ignored `zone = "corp"` would send every command to another zone.
        if let Some(name) = table
            .keys()
            .find(|name| !["url", "key"].contains(&name.as_str()))
        {
            return Err(malformed().with("unknown_setting", name.escape_debug()));
        }
        table.try_into().map(Some).map_err(|_| malformed())
    }

    /// Its key goes to its own node only.
    pub(crate) fn key_for(self, url: &str) -> Option<String> {
        self.key.filter(|_| of_node(&self.url) == of_node(url))
    }

    pub(crate) fn save(&self) -> Result<PathBuf> {
        let text = toml::to_string(self).expect("two texts make a table");
        user_files::change(FILE, |_| Ok(text))
    }

    /// Answers whether there was one.
    pub(crate) fn remove() -> Result<bool> {
        let Some(file) = user_files::path(FILE).filter(|file| file.exists()) else {
            return Ok(false);
        };
        let failed =
            |why| io_error("could not remove the profile", &why).with("file", file.display());
        std::fs::remove_file(&file).map(|()| true).map_err(failed)
    }
}
