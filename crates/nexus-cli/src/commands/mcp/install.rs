//! `nexus mcp install`: creates an API key for an agent's program, and adds `nexus mcp` to that
//! program's configuration.

use std::path::{Path, PathBuf};

use clap::Args;
use nexus_api::{
    CreateKey, Delegate, GetKey, Identity, Key, ListDelegations, MakeDirectory, NewKey, ask,
};
use nexus_client::{At, Client, Error, Kind, PrincipalKind, Result, Rights, Timestamp, Trust};
use serde_json::json;

use crate::app::App;
use crate::io::io_error;
use crate::location::{RemotePath, if_found, join};
use crate::report::{note, warn};
use crate::user_files;

mod config_file;
mod entry;
mod in_json;
mod in_toml;
mod program;

use entry::{Entry, HASH_DIGITS, KEYS};
use program::Program;

#[derive(Args, Debug)]
#[command(after_help = "\
The key is limited to one directory. It is stored in ~/.config/nexus/mcp-keys, so the program's
configuration holds no secret. The key is delegated from yours, and ends when yours does. Repeating
the command replaces the key and revokes the previous one.

Examples:
  nexus mcp install claude /project
  nexus mcp install codex /docs --read-only --name docs
  nexus mcp install cursor /project --file .cursor/mcp.json")]
pub(super) struct Install {
    /// The program to configure
    #[arg(value_enum)]
    program: Program,
    /// The directory that the agent may access; it is created unless access is read-only [default:
    /// a directory with the program's name]
    path: Option<RemotePath>,
    /// Do not let the agent change anything
    #[arg(long, requires = "path")]
    read_only: bool,
    /// When the key expires: a time, or a duration such as 12h or 30d
    #[arg(long, value_name = "WHEN", default_value = "90d")]
    expires: String,
    /// The name of the server in the program's configuration
    #[arg(long, default_value = "nexus", value_parser = server_name)]
    name: String,
    /// The configuration file to change, such as a project's [default: the file that applies to all
    /// of your projects]
    #[arg(long)]
    file: Option<PathBuf>,
}

impl Install {
    pub(super) async fn run(self, app: &mut App, profile: &str) -> Result<()> {
        let file = match &self.file {
            Some(file) => user_files::expand(file)?,
            None => self.program.user_file()?,
        };
        let target = config_file::resolve(&file)?;
        // Each entry has its own key, so installing one never changes the access of another.
        let hash = blake3::hash(target.as_os_str().as_encoded_bytes()).to_hex();
        let key_name = format!("{KEYS}/{}-{}.key", self.name, &hash.as_str()[..HASH_DIGITS]);
        // Some people keep their whole configuration folder in git.
        user_files::change(&format!("{KEYS}/.gitignore"), |_| Ok("*\n".to_owned()))?;
        let key_file = user_files::path(&key_name).expect("its folder was just written to");
        let entry = self.entry(app, profile, &key_file).await?;
        let edit = |text: &str| self.program.edit(&file, text, &entry);
        // Refuse a broken file before anything changes on the node.
        config_file::edited(&target, &edit)?;
        let used_file = entry
            .key_name_in(&config_file::read(&target)?)
            .and_then(user_files::path);
        let used = stored_key_id(used_file.as_ref().unwrap_or(&key_file))?;

        let client = app.client().await?;
        let who = client.whoami().await?;
        if who.key_id.is_some() && [&used, &stored_key_id(&key_file)?].contains(&&who.key_id) {
            return Err(Error::invalid(
                "the agent's key cannot replace itself; run this command with your own key",
            ));
        }
        if self.path.is_none() && (used_file.is_some() || key_file.exists()) {
            return Err(Error::invalid(
                "this server was installed before; to replace its key, name its directory, and \
                 repeat options such as --read-only",
            ));
        }
        let until = app.moment(&self.expires).await?;
        let made = self.create_key(&client, &who, until).await?;
        let mut previous = None;
        // The lock on the key folder also serialises concurrent installations into one file.
        let saved = user_files::change(&key_name, |key_file| {
            previous = stored_key_id(key_file)?;
            config_file::change(&target, &edit)?;
            Ok(format!("{}\n", made.secret))
        });
        if let Err(error) = saved {
            revoke(&client, &made.key.key_id).await;
            return Err(error);
        }
        if let Some(old) = find_key(&client, used).await {
            warn_if_wider(&old, &made.key);
            if old.revoked.is_none() && previous.as_ref() != Some(&old.key_id) {
                warn(&format!(
                    "this file was moved or copied, so its previous key was not revoked; if no other \
                     copy needs that key, run `nexus keys revoke {}`",
                    old.key_id
                ));
            }
        }
        if let Some(previous) = previous {
            revoke(&client, &previous).await;
        }
        if let Some(end) = made.key.expires.filter(|end| *end < until) {
            warn(&format!(
                "the agent's key expires with yours, at {}; to keep it for longer, repeat this \
                 command with a key from `nexus keys create`",
                app.out.style().time(end)
            ));
        }
        self.show(app, &made, &file, &entry)
    }

    async fn entry(&self, app: &App, profile: &str, key_file: &Path) -> Result<Entry> {
        // A program that is started from the desktop does not have the shell's PATH.
        let command = std::env::current_exe()
            .map_err(|why| io_error("could not find the path of the `nexus` program", &why))?;
        let key_file = as_text(key_file)?;
        // These are options, because variables could lose against an inherited NEXUS_API_KEY.
        let args = [
            "mcp",
            "--profile",
            profile,
            "--url",
            app.url(),
            "--key-file",
            &key_file,
        ];
        let mut args = Vec::from(args.map(str::to_owned));
        // An inherited NEXUS_ZONE would override the zone of the URL and the key.
        args.push("--zone=".to_owned());
        if let Trust::Pinned(fingerprint) = app.trust().await? {
            args.extend(["--fingerprint".to_owned(), fingerprint.to_string()]);
        }
        Ok(Entry {
            name: self.name.clone(),
            command: as_text(&command)?,
            args,
            key_file,
        })
    }

    async fn create_key(
        &self,
        client: &Client,
        who: &Identity,
        until: Timestamp,
    ) -> Result<NewKey> {
        let agent = self.program.name();
        let path = match &self.path {
            Some(path) => path.to_string(),
            None => join(who.prefix.as_deref().unwrap_or("/"), &agent),
        };
        let rights = match self.read_only {
            true => Rights::ReadOnly,
            false => Rights::ReadWrite,
        };
        let found = client.stat(&path, At::latest()).await;
        if self.read_only {
            found?;
        } else if if_found(found)?.is_none() {
            let create = ask!(MakeDirectory {
                path: path.clone(),
                parents: true,
                exist_ok: true
            });
            client.call(create).await?;
        }
        let delegate = ask!(Delegate {
            agent: agent.clone(),
            rights,
            path: path.clone(),
            until
        });
        match client.call(delegate).await {
            // In other zones, the root zone's administrators have no key to delegate from.
            Err(error) if error.kind() == Kind::PermissionDenied && who.rights == Rights::Admin => {
            }
            delegated => return delegated,
        }
        let create = ask!(CreateKey {
            name: agent.clone(),
            kind: PrincipalKind::Agent,
            id: agent,
            rights,
            prefix: Some(path),
            expires: Some(until),
        });
        client.call(create).await
    }

    fn show(&self, app: &mut App, made: &NewKey, file: &Path, entry: &Entry) -> Result<()> {
        let (name, file, key) = (&self.name, file.display().to_string(), &made.key);
        app.out.show(
            || json!({"name": name, "file": file, "key_file": entry.key_file, "key": crate::json::of(key)}),
            |style| {
                let key = crate::commands::keys::line(key, style);
                format!("installed the server {name} in {file}, with this key:\n{key}")
            },
        )?;
        app.out.flush()?;
        if !app.out.is_json() {
            note(&format!(
                "restart {} to use the server",
                self.program.name()
            ));
            if matches!(self.program, Program::Codex) && !self.read_only {
                note(&format!(
                    "Codex asks before each change through this server, and `codex exec` refuses it; to allow them, add \
                     default_tools_approval_mode = \"approve\" under [mcp_servers.{name}]"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the public id of the key in a file. A key has the form `sk-ID-SECRET`.
fn stored_key_id(file: &Path) -> Result<Option<String>> {
    let (key, _) = user_files::read(file)?.unwrap_or_default();
    Ok(key.split('-').nth(1).map(str::to_owned))
}

/// Returns `None` if the key belongs to another node or user.
async fn find_key(client: &Client, key_id: Option<String>) -> Option<Key> {
    let key_id = key_id?;
    let delegated = client.call(ListDelegations::default()).await.ok()?.keys;
    match delegated.into_iter().find(|key| key.key_id == key_id) {
        None => client.call(ask!(GetKey { key_id })).await.ok(),
        found => found,
    }
}

fn warn_if_wider(old: &Key, new: &Key) {
    let [before, now] = [old, new].map(|key| key.prefix.as_deref().unwrap_or("/"));
    if new.rights > old.rights || !Path::new(now).starts_with(before) {
        warn(&format!(
            "the agent gains access: it had {} on {before}, and now has {} on {now}; if you did not \
             intend this, repeat the command with the earlier directory and options",
            old.rights.as_str(),
            new.rights.as_str()
        ));
    }
}

/// Revokes a key that no entry uses. This fails if the key belongs to another node or user.
async fn revoke(client: &Client, key_id: &str) {
    if let Err(error) = client.revoke_key(key_id).await {
        warn(&format!(
            "an unused key may still be valid; run `nexus keys revoke {key_id}` in the zone that \
             issued it: {error}"
        ));
    }
}

fn as_text(path: &Path) -> Result<String> {
    path.to_str().map(str::to_owned).ok_or_else(|| {
        Error::invalid("a configuration file cannot name a path that is not UTF-8; rename it")
            .with("path", path.display())
    })
}

fn server_name(name: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    match !name.is_empty() && name.bytes().all(is_allowed) {
        true => Ok(name.to_owned()),
        false => Err("use only ASCII letters, digits, - and _"),
    }
}
