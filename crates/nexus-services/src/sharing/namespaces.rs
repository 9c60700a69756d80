//! Namespaces, which are the JSON descriptions of object types that clients of the Python Nexus
//! use.
//!
//! Each namespace is stored as a definition in the zone's schema, below a comment that holds its
//! original JSON. If the definition is edited later, it becomes an ordinary definition and is no
//! longer a namespace.

use std::fmt::Write;

use nexus_api::path::shown;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::entities::Namespace;
use serde_json::{Map, Value, json};

use super::shares::Shares;

const MARK: &str = "// namespace ";
const BUILT_IN: [&str; 4] = ["agent", "file", "group", "user"];
/// The subject types that every relation allows, because these clients do not specify any.
const SUBJECTS: &str = "user | agent | group#member | user:* | agent:* |
        user with expiration | agent with expiration | group#member with expiration |
        user:* with expiration | agent:* with expiration";

/// Converts a namespace to schema text.
fn text_of(namespace: &Namespace) -> Result<String> {
    let kind = name(&namespace.object_type)?;
    let mut text = format!("use expiration\n{MARK}{}\n", json!(namespace));
    _ = writeln!(text, "definition {kind} {{");
    for (part, members) in &namespace.config {
        let members = members.as_object();
        let members = members.filter(|_| ["relations", "permissions"].contains(&&**part));
        let members = members.ok_or_else(|| {
            Error::invalid(
                "a namespace may contain only `relations` and `permissions`, and each \
                 must be an object",
            )
            .with("found", shown(part))
        })?;
        for (member, rule) in members {
            let member = name(member)?;
            _ = match expression(rule).map_err(|error| error.with("name", member))? {
                Some(value) => writeln!(text, "    permission {member} = {value}"),
                None => writeln!(text, "    relation {member}: {SUBJECTS}"),
            };
        }
    }
    Ok(text + "}\n")
}

/// Both methods return `PermissionDenied` if the caller may not administer the zone.
#[compile_once]
impl Shares {
    /// Returns the built-in namespaces for files and groups, and the namespaces that were set.
    pub async fn namespaces(&self, who: &Context) -> Result<Vec<Namespace>> {
        self.administer(who).await?;
        let index = self.relation_store.index()?;
        let own = found_in(index.definitions()).map(|(namespace, _)| namespace);
        Ok(built_in().chain(own).collect())
    }

    /// Creates or replaces a namespace, or removes it if `config` is `None`. Returns whether it
    /// existed.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a malformed or built-in namespace. `Unsupported` for rules that only a
    /// schema can express. The errors of [`set_schema`](Self::set_schema) if stored relationships
    /// would become invalid.
    pub async fn set_namespace(
        &self,
        who: &Context,
        object_type: &str,
        config: Option<Map<String, Value>>,
    ) -> Result<bool> {
        let lock = self.relation_store.lock_for_write(who).await;
        self.administer(who).await?;
        let of_it = |error: Error| error.with("namespace", shown(object_type));
        if BUILT_IN.contains(&object_type) {
            let message =
                "this type is built in and cannot be changed; give your type another name";
            return Err(of_it(Error::invalid(message)));
        }
        let namespace = config.map(|config| Namespace {
            object_type: object_type.to_owned(),
            config,
        });
        let text = namespace.as_ref().map(text_of).transpose();
        let text = text.map_err(of_it)?.unwrap_or_default();
        let before = self.relation_store.index()?.definitions().to_owned();
        let old = found_in(&before).find(|(old, _)| old.object_type == object_type);
        let now = match &old {
            Some((_, old)) => before.replacen(old, &text, 1),
            None if text.is_empty() => return Ok(false),
            None if is_of_openfga(&before) => {
                return Err(of_it(Error::unsupported(
                    "the zone's schema is an OpenFGA model; add the type to that model \
                     with `nexus relations schema`",
                )));
            }
            None => format!("{}\n\n{text}", before.trim_end()),
        };
        if now != before {
            lock.define(now).await.map_err(of_it)?;
        }
        Ok(old.is_some())
    }
}

/// Returns the namespaces in a schema, each with its schema text.
fn found_in(definitions: &str) -> impl Iterator<Item = (Namespace, String)> {
    definitions.lines().filter_map(|line| {
        let namespace: Namespace = serde_json::from_str(line.strip_prefix(MARK)?).ok()?;
        let text = text_of(&namespace).ok()?;
        definitions.contains(&text).then_some((namespace, text))
    })
}

fn is_of_openfga(definitions: &str) -> bool {
    let mut lines = definitions.lines().map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    first.is_some_and(|line| line.starts_with("model"))
}

/// Returns the built-in types, in the vocabulary of the Python clients.
fn built_in() -> impl Iterator<Item = Namespace> {
    let file = json!({
        "relations": { "direct_owner": {}, "direct_editor": {}, "direct_viewer": {}, "denied": {} },
        "permissions": {
            "read": ["direct_viewer", "direct_editor", "direct_owner"],
            "write": ["direct_editor", "direct_owner"],
            "execute": ["direct_owner"],
        },
    });
    let group = json!({ "relations": { "member": {} }, "permissions": {} });
    let both = [("file", file), ("group", group)].into_iter();
    both.map(|(kind, config)| Namespace {
        object_type: kind.to_owned(),
        config: config.as_object().cloned().unwrap_or_default(),
    })
}

/// Converts a rule to a schema expression. Returns `None` for a stored relation.
fn expression(rule: &Value) -> Result<Option<String>> {
    let unknown = || {
        Error::unsupported(
            "a namespace rule must be {}, a list of names, or a `union` or `intersection` \
             of names; define other rules with `nexus relations schema`",
        )
    };
    let (parts, sign) = match rule {
        Value::Object(rule) => match Vec::from_iter(rule)[..] {
            [] => return Ok(None),
            [(how, parts)] if how == "union" => (parts, " + "),
            [(how, parts)] if how == "intersection" => (parts, " & "),
            _ => return Err(unknown()),
        },
        parts => (parts, " + "),
    };
    let parts = parts.as_array().ok_or_else(unknown)?.iter();
    let parts = parts.map(|part| name(part.as_str().ok_or_else(unknown)?));
    let parts: Vec<_> = parts.collect::<Result<_>>()?;
    Ok(Some(match parts.is_empty() {
        true => "nil".to_owned(),
        false => parts.join(sign),
    }))
}

/// Validates a name, so that the schema parser cannot read it as anything else.
fn name(word: &str) -> Result<&str> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    if word.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && word.chars().all(is_plain)
        && !["nil", "self"].contains(&word)
    {
        return Ok(word);
    }
    let message = "a name in a namespace must begin with a letter, contain only letters, digits and \
         `_`, and not be `nil` or `self`";
    Err(Error::invalid(message).with("found", shown(word)))
}
