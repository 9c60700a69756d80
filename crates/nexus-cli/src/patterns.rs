//! Normalises glob patterns from the command line, and explains why a pattern matches nothing.

use nexus_client::{At, Client, FileKind, Kind};

use crate::location::MARK;

/// Removes the optional `nx:` prefix from a pattern.
pub(crate) fn pattern(text: &str) -> String {
    text.strip_prefix(MARK).unwrap_or(text).to_owned()
}

/// Returns the reason why a pattern cannot currently match, if there is one: its fixed part does
/// not exist, or it names a symbolic link.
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
    is_missing.then(|| format!("{fixed} does not exist"))
}

/// Returns the directory before the first wildcard of an absolute pattern, or the whole pattern if
/// it has no wildcard.
pub(crate) fn fixed_part(pattern: &str) -> &str {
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
