//! Merges the S3 description of an object. Each upload writes new checksums into it, which are no conflict.

use bytes::Bytes;
use serde_json::{Map, Value};

/// The details that are true of only one content.
const OF_CONTENT: [&str; 3] = ["checksum", "parts", "part_checksums"];
/// The user metadata in which rclone and s3cmd store the MD5 and the time of an upload.
const OF_UPLOAD: [&str; 3] = ["md5chksum", "mtime", "s3cmd-attrs"];

#[derive(Default)]
struct Side<'a> {
    /// The hash of the content, the S3 ETag and the details, as they are stored.
    stored: Option<[&'a str; 3]>,
    /// The headers and the user metadata that also fit another content.
    headers: Map<String, Value>,
    tags: &'a str,
}

fn parse(stored: Option<&Bytes>) -> Option<Side<'_>> {
    let Some(stored) = stored else {
        return Some(Side::default());
    };
    let mut lines = std::str::from_utf8(stored).ok()?.split('\n');
    let (hash, etag, details, tags) = (lines.next()?, lines.next()?, lines.next()?, lines.next()?);
    let mut headers: Map<String, Value> = match details {
        "" => Map::new(),
        json => serde_json::from_str(json).ok()?,
    };
    if let Some(Value::Object(metadata)) = headers.get_mut("metadata") {
        metadata.retain(|name, _| !OF_UPLOAD.contains(&name.as_str()));
    }
    headers.retain(|name, value| {
        !OF_CONTENT.contains(&name.as_str()) && !value.as_object().is_some_and(Map::is_empty)
    });
    Some(Side {
        stored: Some([hash, etag, details]),
        headers,
        tags,
    })
}

/// Returns `None` if the sides have made different changes.
fn changed<T: PartialEq>(before: T, theirs: T, ours: T) -> Option<T> {
    match theirs == before || theirs == ours {
        true => Some(ours),
        false => (ours == before).then_some(theirs),
    }
}

/// Returns the description for the content `hash`, from those of the base, the fork and the target. Returns
/// `None` if their headers or their tags conflict, or if one of them is malformed.
pub(super) fn merge(sides: [Option<&Bytes>; 3], hash: &str) -> Option<Bytes> {
    let (before, theirs, ours) = (parse(sides[0])?, parse(sides[1])?, parse(sides[2])?);
    let headers = changed(&before.headers, &theirs.headers, &ours.headers)?;
    let tags = changed(before.tags, theirs.tags, ours.tags)?;
    for side in [&ours, &theirs] {
        if let Some([described, etag, details]) = side.stored
            && described == hash
            && side.headers == *headers
        {
            return Some(Bytes::from(format!("{hash}\n{etag}\n{details}\n{tags}")));
        }
    }
    // The MD5 is not known, so the file's etag stands for it.
    let details = Value::Object(headers.clone());
    Some(Bytes::from(format!("{hash}\n{hash}\n{details}\n{tags}")))
}
