//! Compiles a parsed schema: resolves its names and builds its rules.

use hashbrown::HashMap;
use nexus_kernel::{Error, Result};

use super::rules::{Allowed, Arrow, CaveatId, KindId, Rule, RuleBody, RuleId, SubjectForm, Union};
use super::written::{self, Expression, Member, SchemaAst, Word, error_at};
use super::{Compiled, Kind, flatten_unions, strata};
use crate::caveat::Caveat;

pub(super) fn compile(source: &str, written: &SchemaAst) -> Result<Compiled> {
    let mut compiler = Compiler {
        source,
        kinds: Vec::new(),
        kind_ids: HashMap::new(),
        rules: Vec::new(),
        caveats: Vec::new(),
    };
    compiler.name_everything(written)?;
    compiler.caveats(written)?;
    compiler.subjects(written)?;
    compiler.values(written)?;
    flatten_unions::unions(&mut compiler.rules);
    strata::check(source, &compiler.rules)?;
    Ok(Compiled {
        source: source.to_owned(),
        kinds: compiler.kinds,
        kind_ids: compiler.kind_ids,
        rules: compiler.rules,
        caveats: compiler.caveats,
        chained: Vec::new(),
    })
}

struct Compiler<'a> {
    source: &'a str,
    kinds: Vec<Kind>,
    kind_ids: HashMap<String, KindId>,
    rules: Vec<Rule>,
    caveats: Vec<Caveat>,
}

impl Compiler<'_> {
    fn error(&self, at: usize, message: impl Into<String>) -> Error {
        error_at(self.source, at, message)
    }

    fn name_everything(&mut self, written: &SchemaAst) -> Result<()> {
        for definition in &written.definitions {
            let name = &definition.name;
            let kind = u16::try_from(self.kinds.len()).map(KindId);
            let kind = kind
                .map_err(|_| self.error(name.at, "a schema may have at most 65,535 definitions"))?;
            if self.kind_ids.insert(name.text.clone(), kind).is_some() {
                return Err(self.error(
                    name.at,
                    format!("`{}` is defined twice; remove or rename one", name.text),
                ));
            }
            let mut members = HashMap::new();
            for member in &definition.members {
                let name = &member.name;
                let rule = self.add(kind, name, RuleBody::Union(Union::default()))?;
                if members.insert(name.text.clone(), rule).is_some() {
                    let message = format!(
                        "`{}` is defined twice in this definition; remove or rename one",
                        name.text
                    );
                    return Err(self.error(name.at, message));
                }
            }
            let name = name.text.clone();
            self.kinds.push(Kind { name, members });
        }
        Ok(())
    }

    fn add(&mut self, kind: KindId, name: &Word, how: RuleBody) -> Result<RuleId> {
        let id = u16::try_from(self.rules.len() + 1).map(|count| RuleId(count - 1));
        let id = id.map_err(|_| {
            self.error(
                name.at,
                "a schema may have at most 65,535 relations, permissions and subexpressions",
            )
        })?;
        self.rules.push(Rule {
            kind,
            name: name.text.clone(),
            at: name.at,
            allowed: Vec::new(),
            spelled: how.clone(),
            how,
        });
        Ok(id)
    }

    fn caveats(&mut self, written: &SchemaAst) -> Result<()> {
        for caveat in &written.caveats {
            let name = &caveat.name;
            if self.caveats.iter().any(|other| other.name == name.text) {
                return Err(self.error(
                    name.at,
                    format!("`{}` is defined twice; remove or rename one", name.text),
                ));
            }
            if self.caveats.len() == usize::from(u16::MAX) {
                return Err(self.error(name.at, "a schema may have at most 65,535 caveats"));
            }
            self.caveats.push(Caveat::new(self.source, caveat)?);
        }
        Ok(())
    }

    /// Resolves the subject types that each relation allows. Compiling arrows depends on them.
    fn subjects(&mut self, written: &SchemaAst) -> Result<()> {
        for (kind, member) in members(written) {
            let allowed: Result<Vec<Allowed>> = member
                .allowed
                .iter()
                .map(|allowed| self.allowed(allowed))
                .collect();
            let id = self.kinds[kind.index()].members[&member.name.text];
            let rule = &mut self.rules[id.index()];
            rule.allowed = allowed?;
            if matches!(member.value, Expression::Direct) {
                let direct = vec![id];
                rule.how = RuleBody::Union(Union {
                    direct,
                    ..Union::default()
                });
            }
        }
        Ok(())
    }

    fn values(&mut self, written: &SchemaAst) -> Result<()> {
        for (kind, member) in members(written) {
            let id = self.kinds[kind.index()].members[&member.name.text];
            let how = self.how(kind, id, &member.name, &member.value)?;
            let rule = &mut self.rules[id.index()];
            (rule.spelled, rule.how) = (how.clone(), how);
        }
        Ok(())
    }

    fn allowed(&self, allowed: &written::Allowed) -> Result<Allowed> {
        let kind = self.kind(&allowed.kind)?;
        let who = match &allowed.who {
            written::SubjectForm::One => SubjectForm::One,
            written::SubjectForm::Everyone => SubjectForm::Everyone,
            written::SubjectForm::HoldersOf(name) => {
                SubjectForm::HoldersOf(self.rule_of(kind, name)?)
            }
        };
        let caveat = allowed
            .caveat
            .as_ref()
            .map(|name| self.caveat(name))
            .transpose()?;
        let expires = allowed.expires;
        Ok(Allowed {
            kind,
            who,
            caveat,
            expires,
        })
    }

    fn caveat(&self, name: &Word) -> Result<CaveatId> {
        let known = (0..)
            .map(CaveatId)
            .zip(&self.caveats)
            .find(|(_, caveat)| caveat.name == name.text);
        known.map(|(id, _)| id).ok_or_else(|| {
            self.error(
                name.at,
                format!(
                    "no caveat is named `{}`; add one, or correct the name",
                    name.text
                ),
            )
        })
    }

    fn kind(&self, name: &Word) -> Result<KindId> {
        let known = self.kind_ids.get(&name.text).copied();
        known.ok_or_else(|| {
            let message = format!(
                "no definition is named `{}`; add one, or correct the name",
                name.text
            );
            self.error(name.at, message)
        })
    }

    fn rule_of(&self, kind: KindId, name: &Word) -> Result<RuleId> {
        let kind = &self.kinds[kind.index()];
        kind.members.get(&name.text).copied().ok_or_else(|| {
            let message = format!(
                "`{}` has no relation or permission `{}`; add one, or correct the name",
                kind.name, name.text
            );
            self.error(name.at, message)
        })
    }

    fn how(
        &mut self,
        kind: KindId,
        id: RuleId,
        name: &Word,
        value: &Expression,
    ) -> Result<RuleBody> {
        Ok(match value {
            Expression::Intersection(parts) => {
                let parts: Result<Vec<RuleId>> = parts
                    .iter()
                    .map(|part| self.part(kind, id, name, part))
                    .collect();
                RuleBody::Intersection(parts?)
            }
            Expression::Exclusion(from, what) => RuleBody::Exclusion(
                self.part(kind, id, name, from)?,
                self.part(kind, id, name, what)?,
            ),
            Expression::Arrow {
                over,
                target,
                all: true,
            } => RuleBody::Each(self.arrow(kind, over, target)?),
            value => {
                let mut union = Union::default();
                self.add_to(&mut union, kind, id, name, value)?;
                RuleBody::Union(union)
            }
        })
    }

    fn add_to(
        &mut self,
        union: &mut Union,
        kind: KindId,
        id: RuleId,
        name: &Word,
        value: &Expression,
    ) -> Result<()> {
        match value {
            Expression::Nobody => {}
            Expression::Itself => union.itself = true,
            Expression::Direct => union.direct.push(id),
            Expression::Named(other) => union.others.push(self.rule_of(kind, other)?),
            Expression::Arrow {
                over,
                target,
                all: false,
            } => union.arrows.push(self.arrow(kind, over, target)?),
            Expression::Union(parts) => {
                for part in parts {
                    self.add_to(union, kind, id, name, part)?;
                }
            }
            other => union.others.push(self.part(kind, id, name, other)?),
        }
        Ok(())
    }

    /// Returns a rule for a subexpression of `id`, creating an anonymous rule if necessary.
    fn part(
        &mut self,
        kind: KindId,
        id: RuleId,
        name: &Word,
        value: &Expression,
    ) -> Result<RuleId> {
        if let Expression::Named(other) = value {
            return self.rule_of(kind, other);
        }
        let how = self.how(kind, id, name, value)?;
        let text = String::new();
        self.add(kind, &Word { text, at: name.at }, how)
    }

    fn arrow(&self, kind: KindId, over: &Word, target: &Word) -> Result<Arrow> {
        let over_id = self.rule_of(kind, over)?;
        let rule = &self.rules[over_id.index()];
        if !matches!(&rule.how, RuleBody::Union(union) if union.is_relation(over_id)) {
            let message = format!(
                "an arrow must follow a stored relation, but `{}` is computed; put a \
                 relation before the arrow",
                over.text
            );
            return Err(self.error(over.at, message));
        }
        if rule
            .allowed
            .iter()
            .any(|allowed| allowed.who == SubjectForm::Everyone)
        {
            let message = format!(
                "an arrow cannot follow `{}`, which allows a wildcard; remove `:*` from \
                 that relation",
                over.text
            );
            return Err(self.error(over.at, message));
        }
        let mut targets = Vec::new();
        for allowed in &rule.allowed {
            let target = self.kinds[allowed.kind.index()].members.get(&target.text);
            let target = target.map(|rule| (allowed.kind, *rule));
            targets.extend(target.filter(|target| !targets.contains(target)));
        }
        if targets.is_empty() {
            let message = format!(
                "no subject type of `{}` has a relation or permission `{}`; add it to one \
                 of them, or correct the name",
                over.text, target.text
            );
            return Err(self.error(target.at, message));
        }
        Ok(Arrow {
            over: over_id,
            targets,
        })
    }
}

fn members(written: &SchemaAst) -> impl Iterator<Item = (KindId, &Member)> {
    let kinds = (0..).map(KindId).zip(&written.definitions);
    kinds.flat_map(|(kind, definition)| definition.members.iter().map(move |member| (kind, member)))
}
