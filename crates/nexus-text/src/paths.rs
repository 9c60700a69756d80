//! Expansion of `~` and environment variables in the paths of settings.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

/// The reason why a path cannot be expanded. Its `Display` output says what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExpandError {
    /// The variable of this name is unset or empty.
    Unset(String),
    /// The path starts with `~NAME`, the home folder of this user.
    OtherHome(String),
    /// `${` is not followed by a name and `}`.
    Braces,
}

impl fmt::Display for ExpandError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unset(name) => write!(
                out,
                "the path uses the variable {name}, which is unset or empty; set it, or write $$ for a literal $"
            ),
            Self::OtherHome(user) => write!(
                out,
                "~{user} is not expanded; write the absolute path, or ./~{user} for a file of that name"
            ),
            Self::Braces => {
                out.write_str("write a variable as $NAME or ${NAME}, and a literal $ as $$")
            }
        }
    }
}

impl std::error::Error for ExpandError {}

/// Returns the folder in which `nexus models install` stores models and a node looks for them, or
/// `None` if the user has no home folder.
pub fn models_folder(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let folder = |name| {
        variable(name)
            .map(PathBuf::from)
            .filter(|it| it.is_absolute())
    };
    let data = folder("XDG_DATA_HOME").or_else(|| Some(folder("HOME")?.join(".local/share")))?;
    Some(data.join("nexus/models"))
}

/// Expands a path from a settings file.
///
/// A leading `~` is the variable `HOME`. `$NAME` and `${NAME}` are replaced by what `variable`
/// returns, which is not expanded again. `$$` is one `$`, and so is a `$` that no name follows.
///
/// # Errors
///
/// See [`ExpandError`]. An empty variable counts as unset, or `$EMPTY/etc` would be `/etc`.
pub fn expand_path(
    path: &str,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<OsString, ExpandError> {
    let value = |name: &str| {
        let value = variable(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| ExpandError::Unset(name.to_owned()))
    };
    let (mut expanded, mut rest) = (OsString::new(), path);
    if let Some(after) = path.strip_prefix('~') {
        if after.is_empty() || after.starts_with(std::path::is_separator) {
            expanded.push(value("HOME")?);
            rest = after;
        } else if !leading_name(after).is_empty() {
            let user = after.split('/').next().unwrap_or_default();
            return Err(ExpandError::OtherHome(user.to_owned()));
        }
    }
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push(before);
        let braced = after.strip_prefix('{');
        let name = leading_name(braced.unwrap_or(after));
        rest = match braced {
            Some(_) if name.is_empty() => return Err(ExpandError::Braces),
            Some(inner) => inner[name.len()..]
                .strip_prefix('}')
                .ok_or(ExpandError::Braces)?,
            None if name.is_empty() => after.strip_prefix('$').unwrap_or(after),
            None => &after[name.len()..],
        };
        match name {
            "" => expanded.push("$"),
            name => expanded.push(value(name)?),
        }
    }
    expanded.push(rest);
    Ok(expanded)
}

/// Returns whether a path from a flag or an environment variable still needs [`expand_path`].
///
/// A shell has usually expanded such a path already, so a `$` inside it is part of a name. One
/// that starts with `~` or `$` has not passed through a shell, as in `--data=~/x`.
#[must_use]
pub fn is_unexpanded(argument: &str) -> bool {
    argument.starts_with(['~', '$'])
}

/// Escapes a literal path so that [`expand_path`] expands it to the same file.
#[must_use]
pub fn escape_path(path: &str) -> String {
    let start = if path.starts_with('~') { "./" } else { "" };
    format!("{start}{}", path.replace('$', "$$"))
}

/// Returns the variable name at the start of `text`, or an empty string if there is none.
fn leading_name(text: &str) -> &str {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return "";
    }
    let end = text.find(|next: char| !next.is_ascii_alphanumeric() && next != '_');
    &text[..end.unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(path: &str) -> Result<OsString, ExpandError> {
        expand_path(path, |name| match name {
            "HOME" => Some("/home/ada".into()),
            "ODD_1" => Some("~$HOME".into()),
            "EMPTY" => Some(OsString::new()),
            _ => None,
        })
    }

    #[test]
    fn the_home_folder_and_variables_are_expanded_once() {
        for (path, expected) in [
            ("~", "/home/ada"),
            ("~/x", "/home/ada/x"),
            ("$HOME/private", "/home/ada/private"),
            ("${HOME}s/$ODD_1.d", "/home/adas/~$HOME.d"),
            ("a/~/b~", "a/~/b~"),
            ("./~bob", "./~bob"),
            ("~$*", "~$*"),
            ("$$HOME/$5/ü$", "$HOME/$5/ü$"),
            ("$$$HOME", "$/home/ada"),
            ("", ""),
        ] {
            assert_eq!(expand(path), Ok(expected.into()), "{path}");
        }
    }

    #[test]
    fn a_path_that_cannot_be_expanded_is_an_error_that_names_the_cause() {
        for (path, words) in [
            ("$MISSING/x", "variable MISSING"),
            ("a/${EMPTY}/x", "variable EMPTY"),
            ("~bob/x", "~bob is not"),
            ("${HOME", "${NAME}"),
            ("${}", "${NAME}"),
            ("${HOME:-/x}", "${NAME}"),
        ] {
            let message = expand(path).unwrap_err().to_string();
            assert!(message.contains(words), "{path}: {message}");
        }
    }

    #[test]
    fn an_escaped_path_expands_to_itself() {
        for path in ["/a/$HOME", "/$$/${x}/$", "plain"] {
            assert_eq!(expand(&escape_path(path)), Ok(path.into()));
        }
        assert_eq!(expand(&escape_path("~/x")), Ok("./~/x".into()));
    }
}
