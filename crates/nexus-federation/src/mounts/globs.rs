//! Rewrites globs for a zone that is mounted somewhere in their range.

use nexus_api::path::below;
use nexus_api::quoting::literal_glob;
use nexus_fs::PathPattern;

fn components(text: &str) -> impl Iterator<Item = &str> + Clone {
    text.split('/').filter(|name| !matches!(*name, "" | "."))
}

/// Returns the deepest path that contains everything that a pattern selects.
pub(crate) fn start_of(glob: &str) -> String {
    match PathPattern::new(glob, "/") {
        Ok(pattern) => pattern.literal().unwrap_or_else(|| pattern.base_dir()),
        // The zone reads a malformed glob as a path.
        Err(_) => glob.to_owned(),
    }
}

/// Returns whether the patterns of a hook or a watch may select something below a directory.
pub(crate) fn may_reach(globs: &[String], directory: &str) -> bool {
    let reaches = |glob: &String| match PathPattern::new(glob, "/") {
        Ok(pattern) => pattern.with_trees().may_match_below(directory),
        Err(_) => below(directory, glob).or(below(glob, directory)).is_some(),
    };
    globs.is_empty() || globs.iter().any(reaches)
}

/// Returns what is left of a glob, which is absolute or relative to `base`, below `directory`. That
/// must be a directory that the glob's first components name literally.
pub(crate) fn remainder(glob: &str, base: &str, directory: &str) -> String {
    let base = if glob.starts_with('/') { "/" } else { base };
    let named = components(below(directory, base).unwrap_or_default()).count();
    components(glob).skip(named).collect::<Vec<_>>().join("/")
}

/// Returns the absolute glob for `glob` below `directory`.
pub(crate) fn within(directory: &str, glob: &str) -> String {
    match glob.trim_start_matches('/') {
        "" => literal_glob(directory),
        glob => nexus_api::path::join(&literal_glob(directory), glob),
    }
}

/// Returns a glob that matches at least what `glob` matches below the relative path `point`, as a
/// path relative to that point.
pub(crate) fn narrowed(glob: &str, point: &str) -> String {
    let parts: Vec<&str> = components(glob).collect();
    let is_balanced = |part: &&str| part.matches('{').count() == part.matches('}').count();
    let depth = components(point).count();
    let spans_several = |part: &&str| part.contains("**");
    match parts.split_last() {
        _ if !parts.iter().all(is_balanced) => "**".to_owned(),
        _ if parts.len() > depth && !parts[..depth].iter().any(spans_several) => {
            parts[depth..].join("/")
        }
        Some((last, _)) if !spans_several(last) => format!("**/{last}"),
        _ => "**".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrowed_glob_misses_nothing_below_the_mount_point() {
        let globs = [
            "**",
            "**/*.md",
            "*/*/*.md",
            "a/*/docs/**",
            "*/**/docs/*",
            "{a/b,c}/x.md",
            "a/{b/docs,c}/*",
            "**/b/x.md",
            "[ab]/b/?.md",
        ];
        let mut matches = 0;
        for glob in globs {
            let whole = PathPattern::new(glob, "/").expect("a valid glob");
            let part = PathPattern::new(&narrowed(glob, "a/b"), "/").expect("a valid glob");
            for inner in ["/x.md", "/docs/y.md", "/docs/deep/z.txt", "/b/x.md"] {
                if whole.matches(&format!("/a/b{inner}")) {
                    assert!(part.matches(inner), "{glob} {inner}");
                    matches += 1;
                }
            }
        }
        assert!(matches > globs.len());
    }

    #[test]
    fn the_literal_start_of_a_glob_is_replaced() {
        assert_eq!(remainder("/a/b/*.md", "/ignored", "/a/b"), "*.md");
        assert_eq!(remainder("./b/c/**", "/a", "/a/b"), "c/**");
        assert_eq!(within("/[id]", "*.md"), r"/\[id\]/*.md");
        assert_eq!(within("/", ""), "/");
    }
}
