//! Merges a zone's own schema definitions with the built-in ones.

use std::sync::Arc;

use nexus_kernel::Result;

use super::compile::compile;
use super::written::error_at;
use super::{RuleId, Schema, read};

impl Schema {
    /// Compiles both texts into one schema. Its source is `own`, and error positions refer to
    /// `own`. The permissions of the built-in type `chained` depend on parents that are not stored
    /// as tuples, so nothing in `own` may depend on those permissions.
    pub(crate) fn with_built_in(built_in: &str, chained: &str, own: &str) -> Result<Self> {
        let (mut whole, added) = (read(built_in)?, read(own)?);
        let first_own = whole.definitions.len();
        for definition in added.definitions {
            let name = &definition.name;
            let mut built_in = whole.definitions[..first_own].iter();
            if built_in.all(|other| other.name.text != name.text) {
                whole.definitions.push(definition);
            } else if !definition.members.is_empty() {
                let message = format!(
                    "`{}` is built in and cannot be changed; give your type another name",
                    name.text
                );
                return Err(error_at(own, name.at, message));
            }
        }
        whole.caveats.extend(added.caveats);
        let mut compiled = compile(own, &whole)?;
        let members = compiled.kinds[compiled.kind_ids[chained].index()]
            .members
            .values();
        let is_permission = |rule: &RuleId| compiled.rules[rule.index()].allowed.is_empty();
        compiled.chained = members.copied().filter(is_permission).collect();
        let schema = Self(Arc::new(compiled));
        schema.check_unchained(first_own)?;
        Ok(schema)
    }

    /// Returns whether this permission needs a file's chain of ancestors as well as tuples.
    pub(crate) fn needs_chain(&self, rule: RuleId) -> bool {
        self.0.chained.contains(&rule)
    }

    fn check_unchained(&self, first_own: usize) -> Result<()> {
        let rules = (0..=u16::MAX).map(RuleId).zip(&self.0.rules);
        for (id, rule) in rules.filter(|(_, rule)| rule.kind.index() >= first_own) {
            if self.parts(id).iter().any(|part| self.needs_chain(*part)) {
                let message = "a definition cannot use a file permission, which depends on the file's \
                     location; use one of the file's relations, or a group";
                return Err(error_at(self.source(), rule.at, message));
            }
        }
        Ok(())
    }
}
