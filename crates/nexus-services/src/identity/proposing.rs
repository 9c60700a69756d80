//! Keys that can only propose changes. Such a key is stored with the right to read and a mark, which an
//! earlier release ignores.

use nexus_kernel::{Error, Result};
use nexus_service_api::{Principal, Rights};

use super::delegation::{chain, is_from};
use super::store::{KeyStore, Stored, Table};

/// Returns the rights with which a proposing key is stored.
pub(super) fn stored_rights(asked: Rights) -> Result<Rights> {
    match asked {
        Rights::Admin => Err(Error::invalid(
            "a key that proposes cannot have admin rights; ask for one or the other",
        )),
        _ => Ok(Rights::ReadOnly),
    }
}

impl KeyStore {
    /// Returns the id of the proposal that a key writes to, which is that of the first proposing key in
    /// its chain. A key only reads while an account or another key in its chain does.
    pub(super) fn proposal_of<'t>(&self, table: &'t Table, key: &'t Stored) -> Option<&'t str> {
        if !key.record.proposes || self.ceiling(table, key)? == Rights::ReadOnly {
            return None;
        }
        let mut first = key;
        for link in chain(table, key) {
            if link.record.proposes {
                first = link;
            } else if link.record.info.rights == Rights::ReadOnly {
                return None;
            }
        }
        Some(first.record.info.key_id.as_str())
    }

    /// Returns the ids of the proposing keys that a caller may know of.
    pub(super) fn proposing_keys(&self, who: &Principal) -> Vec<String> {
        let table = self.table.load_full();
        let is_known = |id: &String, key: &Stored| {
            who.rights == Rights::Admin
                || who.key_id.as_ref() == Some(id)
                || is_from(&table, key, who)
        };
        let keys = table.iter();
        keys.filter(|(id, key)| self.proposal_of(&table, key).is_some() && is_known(id, key))
            .map(|(id, _)| id.clone())
            .collect()
    }
}
