//! Handlers for the operations on custom metadata and tags.

use bytes::Bytes;
use nexus_api::{
    Find, FindByMetadata, FindByTag, GetMetadata, GetTags, Metadata, SetMetadata, SetTags, Tags,
    ask,
};
use nexus_dispatch::AnyRequest;
use nexus_fs::At;
use nexus_kernel::{Error, Result};

use super::{Table, from_json};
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
    table.catalog.add_json::<Find>(decode_find, |_| None);
    table.serve_message(|call, request: FindByTag| async move {
        let limit = page_limit(request.limit)?;
        let found = call.files.find_by_tag_below(
            request.path_prefix.as_deref().unwrap_or("/"),
            &request.tag,
            limit,
            request.cursor.as_deref(),
        );
        found.await.map(Into::into)
    });
    table.serve_message(|call, request: FindByMetadata| async move {
        let (limit, cursor) = (page_limit(request.limit)?, request.cursor.as_deref());
        let value = request.value.as_deref();
        let found = call.files.find_by_metadata_below(
            request.path_prefix.as_deref().unwrap_or("/"),
            &request.key,
            value,
            limit,
            cursor,
        );
        found.await.map(Into::into)
    });
}

/// Translates REST's one route into one of the two operations.
fn decode_find(bytes: Bytes) -> Result<AnyRequest> {
    let Find {
        tag,
        key,
        value,
        limit,
        cursor,
        path_prefix,
        ..
    } = from_json(&bytes)?;
    match (tag, key, value.map(Bytes::from)) {
        (Some(tag), None, None) => Ok(AnyRequest::new(ask!(FindByTag {
            tag,
            limit,
            cursor,
            path_prefix
        }))),
        (None, Some(key), value) => Ok(AnyRequest::new(ask!(FindByMetadata {
            key,
            value,
            limit,
            cursor,
            path_prefix
        }))),
        _ => Err(Error::invalid(
            "specify either `tag`, or `key` with an optional `value`",
        )),
    }
}
