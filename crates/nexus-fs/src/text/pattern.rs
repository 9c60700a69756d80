//! Glob patterns that match paths, and that tell a search which directories it can skip.

mod literal;
mod parse;

use nexus_kernel::{Error, Result};
use regex::{Regex, RegexBuilder};

use crate::path;
use parse::{Part, Token, components, regex_text};

/// A glob, absolute or relative to a base directory.
///
/// `*` and `?` stay within a path component. `**` as a whole component matches any number of
/// components. `[a-z]` and `[!a-z]` match one character, `{a,b/c}` matches any of its alternatives,
/// and `\` makes the next character literal. A name with brackets or braces also matches itself:
/// `app/[id]/*.tsx` matches files in the directory `[id]` as well as in `i` and `d`.
///
/// `?` and `[..]` match characters, not bytes, and never a `/`. For that reason, and to prune by
/// component, globs are compiled here and not by a crate that works on bytes.
#[derive(Clone, Debug)]
pub struct PathPattern {
    /// The directory that the components are relative to. It is empty for the root.
    base: String,
    whole: Regex,
    /// The prefix that every match has. Checking it is much faster than running the regex.
    beginning: String,
    components: Vec<Component>,
    /// The pattern's text, read as a literal path.
    path: String,
    /// Whether everything below `path` also matches.
    with_trees: bool,
}

#[derive(Clone, Debug)]
enum Component {
    Literal(String),
    Glob(Regex),
    /// A component with `**`, or with alternatives that contain a `/`. It can span many components.
    Any,
}

/// The maximum memory of a compiled glob, in bytes.
const COMPILED_BYTES_MAX: usize = 10 << 20;

impl PathPattern {
    /// The maximum length of a glob, in bytes.
    pub const BYTES_MAX: usize = 4_096;

    /// Compiles `glob`, relative to the directory `base` unless it begins with a `/`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, with the reason, if the glob is malformed, and `LimitExceeded` if it is
    /// too long.
    pub fn new(glob: &str, base: &str) -> Result<Self> {
        let base = if glob.starts_with('/') {
            ""
        } else {
            base.trim_end_matches('/')
        };
        Self::compile(glob, base, false)
    }

    /// As [`new`](Self::new), but a glob without a `/` matches the name of a file at any depth
    /// below `base`, as in `.gitignore`.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new).
    pub fn for_names(glob: &str, base: &str) -> Result<Self> {
        match glob.contains('/') {
            true => Self::new(glob, base),
            false => Self::compile(glob, base.trim_end_matches('/'), true),
        }
    }

    /// Returns a pattern that matches exactly this path, whatever characters it contains.
    pub(crate) fn of_path(path: &str) -> Result<Self> {
        let below_root: Vec<_> = path.chars().skip(1).map(Token::Literal).collect();
        let names = path::names(path).map(str::to_owned);
        Ok(Self {
            base: String::new(),
            whole: compiled(&below_root)?,
            beginning: path.to_owned(),
            components: names.map(Component::Literal).collect(),
            path: path.to_owned(),
            with_trees: false,
        })
    }

    /// Makes the pattern also match everything below the path that its text names literally.
    /// `/repo` then selects the file or the whole directory of that name.
    #[must_use]
    pub fn with_trees(mut self) -> Self {
        self.with_trees = true;
        self
    }

    fn compile(glob: &str, base: &str, at_any_depth: bool) -> Result<Self> {
        let refused = |error: Error| error.with("pattern", path::shown(glob));
        if glob.len() > Self::BYTES_MAX {
            let error = Error::limit("the glob is too long; split it into several");
            return Err(refused(error.with("bytes_max", Self::BYTES_MAX)));
        }
        let parts = components(glob).map_err(refused)?;
        let path = parts
            .iter()
            .fold(base.to_owned(), |path, part| path + "/" + &part.name);
        let mut wanted: Vec<_> = parts.into_iter().map(Part::wanted).collect();
        if at_any_depth {
            wanted.insert(0, vec![Token::Star, Token::Star]);
        }
        if wanted.is_empty() {
            let error = Error::invalid("the glob is empty; use ** to match everything");
            return Err(refused(error));
        }
        let components = wanted.iter().map(|part| component(part));
        let mut pattern = Self {
            base: base.to_owned(),
            beginning: String::new(),
            whole: compiled(&wanted.join(&Token::Slash)).map_err(refused)?,
            components: components.collect::<Result<_>>().map_err(refused)?,
            path,
            with_trees: false,
        };
        pattern.beginning = pattern.base_dir();
        Ok(pattern)
    }

    /// Returns whether an absolute, normalised path matches.
    #[must_use]
    pub fn matches(&self, path: &str) -> bool {
        let fits = |below: &str| !below.is_empty() && self.whole.is_match(below);
        path.starts_with(&self.beginning) && self.relative(path).is_some_and(fits)
            || self.is_in_tree(path)
    }

    /// Returns whether the directory `path` contains the pattern's base directory or its literal
    /// path.
    pub(crate) fn is_held_by(&self, path: &str) -> bool {
        path::is_within(&self.base_dir(), path) || path::is_within(&self.path, path)
    }

    fn is_in_tree(&self, path: &str) -> bool {
        self.with_trees && path::is_within(path, &self.path)
    }

    /// Returns the only path that can match, if the glob has no wildcards.
    #[must_use]
    pub fn literal(&self) -> Option<String> {
        let is_name = |component: &Component| matches!(component, Component::Literal(_));
        self.components
            .iter()
            .all(is_name)
            .then(|| self.path.clone())
    }

    /// Returns the deepest directory that contains every match.
    #[must_use]
    pub fn base_dir(&self) -> String {
        let mut dir = self.base.clone();
        let parents = self.components.len().saturating_sub(1);
        for component in &self.components[..parents] {
            let Component::Literal(name) = component else {
                break;
            };
            dir.push('/');
            dir.push_str(name);
        }
        if dir.is_empty() { "/".to_owned() } else { dir }
    }

    /// Returns whether anything below the directory `dir` can match. `false` is certain; `true` is
    /// not.
    #[must_use]
    pub fn may_match_below(&self, dir: &str) -> bool {
        let dir = dir.trim_end_matches('/');
        if self.with_trees && (path::is_within(&self.path, dir) || self.is_in_tree(dir)) {
            return true;
        }
        let Some(below) = self.relative(dir) else {
            return dir.len() <= self.base.len() && path::is_within(&self.base, dir);
        };
        let mut components = self.components.iter();
        for name in below.split('/').filter(|name| !name.is_empty()) {
            match components.next() {
                Some(Component::Any) => return true,
                Some(component) if component.matches(name) => {}
                _ => return false,
            }
        }
        components.next().is_some()
    }

    /// Returns `path` relative to the base, or `None` if it is not below the base.
    fn relative<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix(self.base.as_str())?.strip_prefix('/')
    }
}

impl Component {
    fn matches(&self, name: &str) -> bool {
        match self {
            Self::Literal(literal) => literal == name,
            Self::Glob(regex) => regex.is_match(name),
            Self::Any => true,
        }
    }
}

fn component(tokens: &[Token]) -> Result<Component> {
    let crosses = tokens
        .windows(2)
        .any(|pair| pair == [Token::Star, Token::Star]);
    if crosses || tokens.contains(&Token::Slash) {
        return Ok(Component::Any);
    }
    let literal: Option<String> = tokens
        .iter()
        .map(|token| match token {
            Token::Literal(c) => Some(*c),
            _ => None,
        })
        .collect();
    match literal {
        Some(name) => Ok(Component::Literal(name)),
        None => compiled(tokens).map(Component::Glob),
    }
}

fn compiled(tokens: &[Token]) -> Result<Regex> {
    RegexBuilder::new(&regex_text(tokens))
        .size_limit(COMPILED_BYTES_MAX)
        .build()
        .map_err(|error| {
            Error::invalid("the glob is too complex; use fewer wildcards and braces").because(error)
        })
}

#[cfg(test)]
mod tests;
