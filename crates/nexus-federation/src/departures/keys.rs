//! Finds the keys that a person created for others, and whose secrets they have therefore seen.
//!
//! A key does not record its creator. The log does, for as long as retention keeps that commit.

use std::collections::BTreeSet;

use nexus_fs::{At, LogQuery};
use nexus_kernel::{Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::{Context, KeyInfo, Service};

use super::report::Report;
use crate::site::Site;

/// The rows in which the identity service stores keys, by id.
const KEYS: Service = Service {
    name: "keys",
    secret: true,
};
const PAGE: usize = 100;

#[compile_once]
impl Site {
    /// Such a key stays valid, because a colleague or a service may depend on it.
    pub(super) async fn name_keys_created_by(
        &self,
        who: &Context,
        actors: &BTreeSet<String>,
        report: &mut Report,
    ) {
        // The person's own access has ended, so this must not make the zone count as unreached.
        if let Err(error) = self.search_keys(who, actors, report).await {
            report.undecided(format!(
                "the keys that they created for others could not be listed: {error}"
            ));
        }
    }

    async fn search_keys(
        &self,
        who: &Context,
        actors: &BTreeSet<String>,
        report: &mut Report,
    ) -> Result<()> {
        let (zone, mut cursor) = (&self.state.name, None::<String>);
        loop {
            let page = self.state.keys.list(who, PAGE, cursor.as_deref()).await?;
            for key in &page.keys {
                let holder = format!("{}:{}", key.kind.as_str(), key.id);
                if actors.contains(&holder) || !self.works_by_itself(key) {
                    continue;
                }
                let (id, name, rights) = (&key.key_id, &key.name, key.rights.as_str());
                match self.creator_of_key(who, id).await {
                    Ok(Some(creator)) if actors.contains(&creator) => report.undecided(format!(
                        "they created the {rights} key {id} ({name}) of {holder}, which still works; \
                         to end it, run `nexus --zone {zone} keys revoke {id}`"
                    )),
                    // Retention has removed the key's first commit.
                    Err(error) if error.kind() == Kind::NotFound => {}
                    other => drop(other?),
                }
            }
            cursor = page.next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns whether a key is valid, and was not delegated by another.
    fn works_by_itself(&self, key: &KeyInfo) -> bool {
        let now = self.state.clock.now();
        key.delegated_by.is_none()
            && key.revoked.is_none()
            && key.expires.is_none_or(|expires| expires > now)
            && self.state.keys.rights_max(key.kind, &key.id).is_some()
    }

    /// Follows the key's row back to its first commit, which is cheaper than a search of the log.
    async fn creator_of_key(&self, who: &Context, id: &str) -> Result<Option<String>> {
        let Some(rows) = self.state.zone.settings().rows(KEYS) else {
            return Ok(None);
        };
        let Some(row) = rows.get(id).await? else {
            return Ok(None);
        };
        let before = |revision: Revision| Revision(revision.0.saturating_sub(1));
        let mut first = row.revision;
        while let Some(earlier) = rows.get_at(id, before(first)).await?
            && earlier.revision < first
        {
            first = earlier.revision;
        }
        let query = LogQuery {
            operation: Some(KEYS.name.to_owned()),
            since: Some(At::Revision(before(first))),
            until: Some(At::Revision(first)),
            ..LogQuery::default()
        };
        let files = self.state.files(who);
        let mut page = files.log(query).await?;
        Ok(page.records.pop().map(|record| record.actor))
    }
}
