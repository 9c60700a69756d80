//! The tuple API for relationships, for applications that store the permissions of their own
//! objects in Nexus.

use nexus_api::{
    CheckRelations, ExpandRelation, LookUpRelations, ReadRelations, RelationExpansion,
    RelationPage, RelationSchema, SetRelationSchema, Verdict, WriteRelations,
};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_relations::{
    Change, Decision, EVERYONE, Expansion, FILES_SCHEMA, Facts, Filter, Paging, Question,
    SubjectsQuestion, Tuple,
};
use nexus_service_api::Context;

use super::shares::Shares;

const QUESTIONS_MAX: usize = 100;

/// These methods return `PermissionDenied` if the caller may not administer the zone,
/// `InvalidArgument` for input that is malformed or that the schema does not allow, and
/// `LimitExceeded` for a query that takes too many steps.
#[compile_once]
impl Shares {
    /// Returns the built-in schema and the zone's own definitions.
    pub async fn schema(&self, who: &Context) -> Result<RelationSchema> {
        self.administer(who).await?;
        Ok(RelationSchema {
            built_in: FILES_SCHEMA.into(),
            definitions: self.relation_store.index()?.definitions().into(),
        })
    }

    /// Replaces the zone's own definitions.
    pub async fn set_schema(&self, who: &Context, ask: SetRelationSchema) -> Result<Revision> {
        let lock = self.relation_store.lock_for_write(who).await;
        self.administer(who).await?;
        lock.define(ask.definitions.trim_start_matches('\u{feff}').to_owned())
            .await
    }

    /// Writes and deletes relationships.
    pub async fn write(&self, who: &Context, ask: WriteRelations) -> Result<Revision> {
        let lock = self.relation_store.lock_for_write(who).await;
        self.administer(who).await?;
        let written = ask.write.iter().map(|text| match text.parse::<Tuple>()? {
            tuple if tuple.object.kind == "file" => Err(Error::invalid(
                "roles on files must be given by path; use `nexus share`",
            )),
            tuple => Ok(Change::Write(tuple)),
        });
        let deleted = ask
            .delete
            .iter()
            .map(|text| text.parse().map(Change::Delete));
        let changes = deleted.chain(written).collect::<Result<_>>()?;
        lock.change(changes).await
    }

    /// Returns stored relationships, without evaluating permissions.
    pub async fn read(&self, who: &Context, ask: ReadRelations) -> Result<RelationPage> {
        self.administer(who).await?;
        let [(object_kind, object_id), (subject_kind, subject_id)] = [&ask.object, &ask.subject]
            .map(|name| {
                let mut parts = name.iter().flat_map(|name| name.splitn(2, ':'));
                (parts.next(), parts.next())
            });
        let filter = Filter {
            object_kind,
            object_id,
            subject_kind,
            subject_id,
            ..Filter::default()
        };
        let page = self
            .relation_store
            .index()?
            .engine()
            .read(&filter, paging(ask.limit, ask.cursor.as_deref()))?;
        Ok(RelationPage {
            items: page
                .items
                .iter()
                .map(|(tuple, _)| tuple.to_string())
                .collect(),
            next: page.next,
            ..RelationPage::default()
        })
    }

    /// Evaluates permission checks, all against the same state.
    pub async fn check(&self, who: &Context, ask: CheckRelations) -> Result<Vec<Verdict>> {
        self.administer(who).await?;
        if ask.questions.len() > QUESTIONS_MAX {
            return Err(
                Error::limit("too many checks in one request; split the request")
                    .with("most", QUESTIONS_MAX),
            );
        }
        let (facts, now, index) = (
            facts(ask.facts)?,
            self.clock.now(),
            self.relation_store.index()?,
        );
        let verdicts = ask.questions.iter().map(|text| {
            let Tuple {
                object,
                relation,
                subject,
                ..
            } = text.parse()?;
            let question = Question {
                facts: facts.clone(),
                ..Question::new(object, relation, subject, now)
            };
            let found = index.engine().explain(&question)?;
            let mut reasons: Vec<_> = found.proof.iter().map(ToString::to_string).collect();
            reasons.extend(found.obstacles.iter().map(ToString::to_string));
            if let Decision::Conditional { missing } = &found.decision {
                reasons.push(format!("facts are missing: {}", missing.join(", ")));
            }
            Ok(Verdict {
                allowed: found.decision == Decision::Yes,
                reasons,
            })
        });
        verdicts.collect()
    }

    /// Expands a permission on an object into the subjects and subject sets that it consists of.
    pub async fn expand(&self, who: &Context, ask: ExpandRelation) -> Result<RelationExpansion> {
        self.administer(who).await?;
        let parts = ask.question.split_once('#');
        let (object, permission) = parts.ok_or_else(|| {
            Error::invalid("expected an object and a permission, such as report:plan#read")
        })?;
        let tree = self.relation_store.index()?.engine().expand(
            &object.parse()?,
            permission,
            self.clock.now(),
        )?;
        Ok(RelationExpansion {
            expression: spelled(&tree),
        })
    }

    /// Waits until this process has changed a relationship after a revision.
    pub async fn changed(&self, after: Revision) {
        // This cannot fail, because the relationship store holds the sender and outlives this call.
        _ = self
            .relation_store
            .changed
            .subscribe()
            .wait_for(|last| *last > after)
            .await;
    }

    /// Lists the objects or the subjects for which a check succeeds or is conditional.
    pub async fn look_up(&self, who: &Context, ask: LookUpRelations) -> Result<RelationPage> {
        self.administer(who).await?;
        let parts = ask
            .question
            .split_once('#')
            .and_then(|(object, rest)| Some((object, rest.split_once('@')?)));
        let (object, (permission, subject)) = parts
            .filter(|(object, (_, subject))| object.contains(':') != subject.contains(':'))
            .ok_or_else(|| {
                Error::invalid(
                    "omit the id on exactly one side, as in report#read@user:ann or \
                     report:plan#read@user",
                )
            })?;
        let (facts, now, index) = (
            &facts(ask.facts)?,
            self.clock.now(),
            self.relation_store.index()?,
        );
        let paging = paging(ask.limit, ask.cursor.as_deref());
        let mut page = RelationPage::default();
        let mut add = |name: String, decision| match decision {
            Decision::Yes => page.items.push(name),
            Decision::Conditional { .. } => page.conditional.push(name),
            Decision::No => {}
        };
        if subject.contains(':') {
            let found = index
                .engine()
                .asker(&subject.parse()?, now, facts)?
                .list_objects(object, permission, paging)?;
            for (object, decision) in found.items {
                add(object.to_string(), decision);
            }
            page.next = found.next;
        } else {
            let question = SubjectsQuestion {
                object: &object.parse()?,
                permission,
                subjects: subject,
                now,
                facts,
            };
            let found = index.engine().list_subjects(&question, paging)?;
            if paging.after.is_none() {
                add(format!("{subject}:{EVERYONE}"), found.everyone);
            }
            for (subject, decision) in found.items {
                add(subject.to_string(), decision);
            }
            page.except = found.except.iter().map(ToString::to_string).collect();
            page.next = found.next;
        }
        Ok(page)
    }
}

fn spelled(tree: &Expansion) -> String {
    let joined = |parts: &[Expansion], sign| match parts {
        [] => "nil".to_owned(),
        [one] => spelled(one),
        _ => format!(
            "({})",
            parts.iter().map(spelled).collect::<Vec<_>>().join(sign)
        ),
    };
    match tree {
        Expansion::Union(parts) => joined(parts, " + "),
        Expansion::Intersection(parts) => joined(parts, " & "),
        Expansion::Exclusion(from, what) => format!("({} - {})", spelled(from), spelled(what)),
        Expansion::Leaf { subject, through } => {
            match through.as_ref().and_then(|tuple| tuple.condition.as_ref()) {
                Some(condition) => format!("{subject}[{}]", condition.caveat),
                None => subject.to_string(),
            }
        }
    }
}

pub(super) fn paging(limit: Option<usize>, after: Option<&str>) -> Paging<'_> {
    Paging {
        after,
        limit: limit.unwrap_or(1_000),
    }
}

fn facts(text: Option<String>) -> Result<Facts> {
    let facts = text.map_or_else(|| Ok(Facts::new()), |text| text.parse());
    facts.map_err(|why| {
        Error::invalid("facts must be a JSON object, such as {\"day\":\"friday\"}")
            .with("problem", why)
    })
}
