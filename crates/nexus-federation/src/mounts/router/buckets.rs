//! S3 requests on keys below a mount inside a bucket. The mounted directory serves them as if it were
//! a bucket itself.

use std::collections::BTreeMap;

use nexus_api::At;
use nexus_dispatch::requests::{InBucket, RemoveDirectory};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use nexus_types::objects::*;

use super::Router;
use super::merging::is_closed;

#[nexus_macros::declare_send]
impl Router {
    /// Makes each key of a request relative to the mount that it is in.
    pub(super) async fn descend_keys(&self, who: &Context, request: &mut AnyRequest) -> Result<()> {
        for (bucket, key) in keys_of(request).unwrap_or_default() {
            self.descend(who, bucket, key).await?;
        }
        if let Some((bucket, source)) = streamed_copy(request)
            && let Some(path) = &source.path
        {
            let from = self.mount_on(who, path, false).await?;
            let to = self.mount_on(who, bucket, true).await?;
            if from.map(|it| it.0.mount.ino) != to.map(|it| it.0.mount.ino) {
                source.path = None;
            }
        }
        Ok(())
    }

    async fn descend(&self, who: &Context, bucket: &mut String, key: &mut String) -> Result<()> {
        let path = nexus_api::path::join(bucket, key);
        // The mount point is not a prefix of the path if a link leads to it. Keys follow no links.
        if let Some((point, _)) = self.mount_on(who, &path, false).await?
            && point.path.len() > bucket.len()
            && let Some(rest) = path
                .strip_prefix(&point.path)
                .and_then(|it| it.strip_prefix('/'))
        {
            (*bucket, *key) = (point.path, rest.to_owned());
        }
        Ok(())
    }

    pub(super) async fn list_objects(
        &self,
        caller: &Caller,
        sent: InBucket<ListObjects>,
    ) -> Result<ObjectPage> {
        let (bucket, request) = (sent.bucket.clone(), sent.request.clone());
        let mut page = self.in_one_zone(caller, sent).await?;
        for base in std::mem::take(&mut page.mounts) {
            if page.is_truncated && page.entries.last().is_some_and(|last| last.0 < base) {
                break;
            }
            let name = base
                .strip_prefix(&request.base)
                .unwrap_or_default()
                .trim_end_matches('/');
            let inner = InBucket {
                bucket: nexus_api::path::join(&bucket, name),
                request: ListObjects {
                    base: base.clone(),
                    ..request.clone()
                },
            };
            let mut inner = match self.in_one_zone(caller, inner).await {
                Err(error) if is_closed(&error) => continue,
                listed => listed?,
            };
            // A peer must not add keys outside its mount.
            inner.entries.retain(|entry| entry.0.starts_with(&base));
            page.entries.append(&mut inner.entries);
            page.entries.sort_by(|a, b| a.0.cmp(&b.0));
            page.is_truncated |= inner.is_truncated || page.entries.len() > request.limit;
            page.entries.truncate(request.limit);
        }
        Ok(page)
    }

    /// Sends one request to each zone. A mounted zone that fails does so only for its own keys.
    pub(super) async fn delete_objects(
        &self,
        caller: &Caller,
        sent: InBucket<DeleteObjects>,
    ) -> Result<DeletedObjects> {
        let mut groups = BTreeMap::<String, (Vec<usize>, Vec<_>)>::new();
        let mut results = Vec::new();
        for (mut name, condition) in sent.request.0 {
            let mut bucket = sent.bucket.clone();
            self.descend(&caller.context, &mut bucket, &mut name.key)
                .await?;
            let group = groups.entry(bucket).or_default();
            group.0.push(results.len());
            group.1.push((name, condition));
            results.push(Err(Error::unavailable(
                "the mounted zone gave no result; try again",
            )));
        }
        let (is_alone, mut commit) = (groups.len() == 1, Commit::default());
        for (bucket, (positions, deletions)) in groups {
            let answered = match self
                .in_one_zone(
                    caller,
                    InBucket {
                        bucket,
                        request: DeleteObjects(deletions),
                    },
                )
                .await
            {
                Err(error) if !is_alone => positions
                    .iter()
                    .map(|_| Err(error.to_not_applied()))
                    .collect(),
                answer => {
                    let DeletedObjects(answered, of_zone) = answer?;
                    commit.revision = of_zone.revision.filter(|_| is_alone);
                    commit.replication = commit.replication.or(of_zone.replication);
                    answered
                }
            };
            for (at, result) in positions.into_iter().zip(answered) {
                results[at] = result;
            }
        }
        Ok(DeletedObjects(results, commit))
    }

    /// Removes a bucket that is a subzone like a directory, once it has no versions left.
    pub(super) async fn delete_bucket(
        &self,
        caller: &Caller,
        sent: InBucket<DeleteBucket>,
    ) -> Result<()> {
        let found = self.mount_on(&caller.context, &sent.bucket, true).await?;
        if !found.is_some_and(|(point, rest)| rest == "/" && point.mount.is_subzone()) {
            return self.in_one_zone(caller, sent).await;
        }
        let first = InBucket {
            bucket: sent.bucket.clone(),
            request: ListObjects {
                versions: true,
                limit: 1,
                ..ListObjects::default()
            },
        };
        if !self.in_one_zone(caller, first).await?.entries.is_empty() {
            return Err(Error::not_empty(
                "the bucket is not empty; delete its objects and versions first",
            ));
        }
        let (path, recursive) = (sent.bucket, false);
        self.in_one_zone(caller, RemoveDirectory { path, recursive })
            .await
            .map(drop)
    }

    pub(super) async fn list_multiparts(
        &self,
        caller: &Caller,
        sent: InBucket<ListMultiparts>,
    ) -> Result<Vec<(UploadName, Multipart)>> {
        let (top, points) = self
            .below(&caller.context, &sent.bucket, &At::latest())
            .await?;
        let mut all = self.in_one_zone(caller, sent).await?;
        for point in points {
            let base = point
                .path
                .strip_prefix(&top)
                .unwrap_or_default()
                .trim_start_matches('/');
            let inner = InBucket {
                bucket: point.path.clone(),
                request: ListMultiparts,
            };
            let uploads = match self.in_one_zone(caller, inner).await {
                Err(error) if is_closed(&error) => continue,
                listed => listed?,
            };
            for (mut name, upload) in uploads {
                name.key = format!("{base}/{}", name.key);
                all.push((name, upload));
            }
        }
        Ok(all)
    }
}

/// Returns the paths of the objects that a request names.
pub(crate) fn object_paths(request: &mut AnyRequest) -> Vec<String> {
    use nexus_api::path::join;
    if let Some(sent) = request.get::<InBucket<DeleteObjects>>() {
        let names = sent.request.0.iter();
        return names.map(|it| join(&sent.bucket, &it.0.key)).collect();
    }
    let keys = keys_of(request).unwrap_or_default().into_iter();
    keys.map(|(bucket, key)| join(bucket, key)).collect()
}

/// Returns the keys of a request on single objects, each with the path of its bucket.
fn keys_of(request: &mut AnyRequest) -> Option<Vec<(&mut String, &mut String)>> {
    macro_rules! one_key {
        (|$r:ident| $($type:ty => $key:expr;)*) => {$(
            if request.get::<InBucket<$type>>().is_some() {
                let InBucket { bucket, request: $r } = request.get_mut::<InBucket<$type>>()?;
                return Some(vec![(bucket, &mut $key)]);
            }
        )*};
    }
    one_key! { |r|
        ReadObject => r.0.key;
        TagObject => r.0.key;
        BeginMultipart => r.key;
        GetMultipart => r.name.key;
        PutPart => r.name.key;
        CompleteMultipart => r.name.key;
        AbortMultipart => r.0.key;
    }
    let InBucket {
        bucket,
        request: put,
    } = request.get_mut::<InBucket<PutObject>>()?;
    let mut keys = vec![(bucket, &mut put.key)];
    if let ObjectContent::Shared(bucket, name, _) = &mut put.content {
        keys.push((bucket, &mut name.key));
    }
    Some(keys)
}

/// Returns the bucket and the source of a copy that does not share its content.
fn streamed_copy(request: &mut AnyRequest) -> Option<(&str, &mut CopiedFrom)> {
    if request.get::<InBucket<PutPart>>().is_some() {
        let put = request.get_mut::<InBucket<PutPart>>()?;
        return Some((&put.bucket, put.request.copied_from.as_mut()?));
    }
    let put = request.get_mut::<InBucket<PutObject>>()?;
    Some((&put.bucket, put.request.copied_from.as_mut()?))
}
