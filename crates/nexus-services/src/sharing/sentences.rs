//! Describes the changes of roles and groups for the operation log.

use nexus_api::Role;
use nexus_api::time::format_rfc3339;
use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;
use nexus_relations::Object;

use super::files::STOP;
use super::names::{MEMBER, shown};
use super::relation_store::{SCHEMA, tuple_of};
use super::shares::Shares;
use super::subzones::is_placeholder;

#[compile_once]
impl Shares {
    /// Says what the commit `revision` did to the row `name`. It checks no permissions.
    #[doc(hidden)]
    pub async fn describe_change(&self, name: &str, revision: Revision) -> Result<String> {
        if name == SCHEMA {
            return Ok("the schema of relationships was changed".to_owned());
        }
        let row = self.relation_store.rows.get_at(name, revision).await?;
        let is = if row.is_some() {
            "is now"
        } else {
            "is no longer"
        };
        let tuple = tuple_of(name, &row.map(|it| it.value).unwrap_or_default())?;
        let object = self.describe_object(&tuple.object).await?;
        let mut holder = shown(&tuple.subject.object);
        if let Some(relation) = tuple.subject.relation.filter(|it| it != MEMBER) {
            holder = format!("every {relation} of {holder}");
        }
        let fact = match tuple.relation.as_str() {
            STOP => format!("{object} {is} restricted"),
            role if role == Role::Denied.as_str() => {
                format!("{holder} {is} denied access to {object}")
            }
            role if role.starts_with(['a', 'e', 'i', 'o']) => {
                format!("{holder} {is} an {role} of {object}")
            }
            role => format!("{holder} {is} a {role} of {object}"),
        };
        let condition = tuple.condition.map_or("", |_| ", under a condition");
        let until = tuple
            .expires
            .map(|end| format!(", until {}", format_rfc3339(end)));
        Ok(format!("{fact}{condition}{}", until.unwrap_or_default()))
    }

    async fn describe_object(&self, object: &Object) -> Result<String> {
        let Some(inode) = object.inode() else {
            return Ok(shown(object));
        };
        Ok(match self.way_to_grant(inode).await? {
            Some((path, _)) if is_placeholder(inode) => format!("something inside {path}"),
            Some((path, _)) => path,
            None => format!("a file or directory that has since been removed (inode {inode})"),
        })
    }
}
