//! Describes the changes of accounts for the operation log.

use nexus_kernel::{Kind, Result, Revision};
use nexus_macros::compile_once;

use super::People;
use super::roster::Account;
use crate::register::{Register, Registered};

#[compile_once]
impl People {
    /// Says what the commit `revision` did to an account. It checks no permissions.
    #[doc(hidden)]
    pub async fn describe_change(&self, name: &str, revision: Revision) -> Result<String> {
        let previous = Revision(revision.0.saturating_sub(1));
        let changes = match self.account_at(name, previous).await {
            Ok(before) => changes(
                before,
                &self.account_at(name, revision).await?.unwrap_or_default(),
            ),
            // Retention has removed the earlier state.
            Err(error) if error.kind() == Kind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        Ok(match changes.is_empty() {
            true => format!("the account of user:{name} was saved"),
            false => format!("user:{name} {}", changes.join(" and ")),
        })
    }

    async fn account_at(&self, name: &str, at: Revision) -> Result<Option<Account>> {
        let Some(rows) = self.parts().settings.rows(Account::SERVICE) else {
            return Ok(None);
        };
        rows.get_at(name, at)
            .await?
            .as_ref()
            .map(Register::read)
            .transpose()
    }
}

fn changes(old: Option<Account>, new: &Account) -> Vec<String> {
    let (is_created, old) = (old.is_none(), old.unwrap_or_default());
    let state = match (old.ceiling(), new.ceiling()) {
        _ if new.deleted > old.deleted => Some("was deleted"),
        _ if new.deletions > old.deletions => Some("was offboarded"),
        (Some(_), None) => Some("was disabled"),
        (None, Some(_)) => Some("was enabled"),
        _ => None,
    };
    let rights = new.rights.as_str();
    let mut changes = Vec::new();
    if is_created {
        changes.push(format!("got an account with {rights} rights"));
    } else if new.rights != old.rights {
        changes.push(format!(
            "got {rights} rights instead of {}",
            old.rights.as_str()
        ));
    }
    changes.extend(state.map(str::to_owned));
    for (what, before, after) in [
        ("password", &old.password, &new.password),
        ("email address", &old.email, &new.email),
        ("OpenID Connect subject", &old.subject, &new.subject),
    ] {
        match after {
            _ if is_created || before == after => {}
            Some(_) => changes.push(format!("got a new {what}")),
            None => changes.push(format!("lost their {what}")),
        }
    }
    if changes.is_empty() && old.profile != new.profile {
        changes.push("had their directory entry changed".to_owned());
    }
    changes
}
