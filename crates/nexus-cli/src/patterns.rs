//! Patterns as people type them, and what to say where nothing can match.

use nexus_client::{At, Client, FileKind, Kind};

use crate::location::MARK;

/// A pattern for the node. As a path it may begin with `nx:`.
pub(crate) fn pattern(text: &str) -> String {
    text.strip_prefix(MARK).unwrap_or(text).to_owned()
}

/// Why nothing can match a pattern now, if so: what it names, or is to be found in, is not there, or
/// is a link to somewhere else.
pub(crate) async fn cannot_match(client: &Client, base: &str, pattern: &str) -> Option<String> {
    let path = match pattern.starts_with('/') {
        true => pattern.to_owned(),
        false => nexus_api::path::join(base, pattern),
    };
    match client.lstat(&path, At::latest()).await {
        Ok(stat) if stat.kind == FileKind::Symlink => {
            let target = stat.target.unwrap_or_default();
            return Some(format!(
                "{path} is a link to {target}, and links are not followed"
            ));
        }
        Ok(_) => return None,
        Err(_) => {}
    }
    let fixed = fixed_part(&path);
    let error = client.stat(fixed, At::latest()).await.err()?;
    let is_missing = matches!(error.kind(), Kind::NotFound | Kind::WrongType);
    is_missing.then(|| format!("there is no {fixed}"))
}

/// The part of an absolute pattern before its first wildcard: a directory, or the path that it is.
fn fixed_part(pattern: &str) -> &str {
    let Some(wild) = pattern.find(['*', '?', '[', '{', '\\']) else {
        return pattern;
    };
    match pattern[..wild].rfind('/') {
        None | Some(0) => "/",
        Some(end) => &pattern[..end],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fixed_part_of_a_pattern_is_a_path() {
        for (pattern, fixed) in [
            ("/repo", "/repo"),
            ("/repo/src/*.rs", "/repo/src"),
            ("/repo/s*/a", "/repo"),
            ("/*", "/"),
            ("/app/[id]/page", "/app"),
        ] {
            assert_eq!(fixed_part(pattern), fixed, "{pattern}");
        }
    }
}
