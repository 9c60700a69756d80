//! Handlers for the operations on custom metadata and tags.

use nexus_api::{
    Find, FindByMetadata, FindByTag, GetMetadata, GetTags, Metadata, SetMetadata, SetTags, Tags,
};
use nexus_fs::At;
use nexus_kernel::Error;

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: GetMetadata| async move {
        let pairs = call
            .files
            .metadata(&ask.path, At::try_from(&ask.at)?)
            .await?;
        Ok(Metadata {
            metadata: pairs.into_iter().collect(),
        })
    });
    table.change(|call, ask: SetMetadata| async move {
        let set = ask.set.into_iter().map(|(key, value)| (key, Some(value)));
        let gone = ask.remove.into_iter().map(|key| (key, None));
        let pairs = set.chain(gone).collect();
        let changed = call.files.set_metadata(&ask.path, pairs, ask.durability);
        changed.await.map(Into::into)
    });
    table.serve(|call, ask: GetTags| async move {
        let tags = call.files.tags(&ask.path, At::try_from(&ask.at)?).await?;
        Ok(Tags { tags })
    });
    table.change(|call, ask: SetTags| async move {
        let changed = call
            .files
            .set_tags(&ask.path, &ask.add, &ask.remove, ask.durability);
        changed.await.map(Into::into)
    });
    table.serve_json(|call, ask: Find| async move {
        let (limit, cursor) = (page_limit(ask.limit)?, ask.cursor.as_deref());
        let page = match (ask.tag, ask.key, ask.value) {
            (Some(tag), None, None) => call.files.find_by_tag(&tag, limit, cursor).await?,
            (None, Some(key), value) => {
                let value = value.as_ref().map(String::as_bytes);
                let found = call.files.find_by_metadata(&key, value, limit, cursor);
                found.await?
            }
            _ => {
                return Err(Error::invalid(
                    "specify either `tag`, or `key` with an optional `value`",
                ));
            }
        };
        Ok(page.into())
    });
    table.serve_message(|call, ask: FindByTag| async move {
        let limit = page_limit(ask.limit)?;
        let found = call
            .files
            .find_by_tag(&ask.tag, limit, ask.cursor.as_deref());
        found.await.map(Into::into)
    });
    table.serve_message(|call, ask: FindByMetadata| async move {
        let (limit, cursor) = (page_limit(ask.limit)?, ask.cursor.as_deref());
        let value = ask.value.as_deref();
        let found = call.files.find_by_metadata(&ask.key, value, limit, cursor);
        found.await.map(Into::into)
    });
}
