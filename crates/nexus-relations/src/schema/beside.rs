//! A zone's own definitions beside those that are built in.

use std::sync::Arc;

use nexus_kernel::Result;

use super::compile::compile;
use super::written::error_at;
use super::{RuleId, Schema, read};

impl Schema {
    /// One schema of both texts. Its source is `own`, and errors point into that. The permissions of the built-in type
    /// `chained` rest on parents that no tuple tells, so nothing in `own` may rest on them.
    pub(crate) fn beside(built_in: &str, chained: &str, own: &str) -> Result<Self> {
        let (mut whole, added) = (read(built_in)?, read(own)?);
        let first_own = whole.definitions.len();
        for definition in added.definitions {
            let name = &definition.name;
            let mut built_in = whole.definitions[..first_own].iter();
            if built_in.all(|other| other.name.text != name.text) {
                whole.definitions.push(definition);
            } else if !definition.members.is_empty() {
                let message = format!(
                    "`{}` is built in and can't be changed; give your type another name",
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

    /// Whether tuples alone can't tell who has this permission.
    pub(crate) fn needs_chain(&self, rule: RuleId) -> bool {
        self.0.chained.contains(&rule)
    }

    fn check_unchained(&self, first_own: usize) -> Result<()> {
        let rules = (0..=u16::MAX).map(RuleId).zip(&self.0.rules);
        for (id, rule) in rules.filter(|(_, rule)| rule.kind.index() >= first_own) {
            if self.parts(id).iter().any(|part| self.needs_chain(*part)) {
                let message = "this rests on a permission of a file, which depends on where the file is; use one of its \
                               relations, or a group";
                return Err(error_at(self.source(), rule.at, message));
            }
        }
        Ok(())
    }
}
