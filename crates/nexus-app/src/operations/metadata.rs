//! Handlers for the operations on custom metadata and tags.

use nexus_api::{
    Find, FindByMetadata, FindByTag, GetMetadata, GetTags, Metadata, SetMetadata, SetTags, Tags,
};
use nexus_fs::At;
use nexus_kernel::Error;

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: GetMetadata| async move {
        let pairs = call
            .files
            .metadata(&request.path, At::try_from(&request.at)?)
            .await?;
        Ok(Metadata {
            metadata: pairs.into_iter().collect(),
        })
    });
    table.change(|call, request: SetMetadata| async move {
        let set = request
            .set
            .into_iter()
            .map(|(key, value)| (key, Some(value)));
        let gone = request.remove.into_iter().map(|key| (key, None));
        let pairs = set.chain(gone).collect();
        let changed = call
            .files
            .set_metadata(&request.path, pairs, request.durability);
        changed.await.map(Into::into)
    });
    table.serve(|call, request: GetTags| async move {
        let tags = call
            .files
            .tags(&request.path, At::try_from(&request.at)?)
            .await?;
        Ok(Tags { tags })
    });
    table.change(|call, request: SetTags| async move {
        let changed = call.files.set_tags(
            &request.path,
            &request.add,
            &request.remove,
            request.durability,
        );
        changed.await.map(Into::into)
    });
    table.serve_json(|call, request: Find| async move {
        let (limit, cursor) = (page_limit(request.limit)?, request.cursor.as_deref());
        let page = match (request.tag, request.key, request.value) {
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
    table.serve_message(|call, request: FindByTag| async move {
        let limit = page_limit(request.limit)?;
        let found = call
            .files
            .find_by_tag(&request.tag, limit, request.cursor.as_deref());
        found.await.map(Into::into)
    });
    table.serve_message(|call, request: FindByMetadata| async move {
        let (limit, cursor) = (page_limit(request.limit)?, request.cursor.as_deref());
        let value = request.value.as_deref();
        let found = call
            .files
            .find_by_metadata(&request.key, value, limit, cursor);
        found.await.map(Into::into)
    });
}
