//! Writing memories, each thing once.

use std::time::Duration;

use nexus_api::{
    Memory, MemoryScope, MemoryState, Recall, Remember, RememberOutcome, Remembered, ask,
};
use nexus_fs::time::format_rfc3339;
use nexus_fs::{At, BatchStep, Session, Stat};
use nexus_kernel::{Durability, Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_ranking::{Query, Wanted};
use serde_json::{Value, json};

use super::{Roots, memory, read, scope_at};
use crate::files::{if_there, lost_race, over};
use crate::index::Patience;
use crate::note::{self, Facts, Note};
use crate::personal::check_no_link;
use crate::wording::{gist, one_line};
use crate::{Asker, Knowledge, check_share};

const TEXT_BYTES_MAX: usize = 32 << 10;
const FRONT_BYTES_MAX: usize = 24 << 10;
const SOURCES_MAX: usize = 20;
const WORDING_BYTES_MAX: usize = 1_000;
/// So many of the most similar memories are compared with a new one.
const COMPARED: usize = 8;
const INDEXED_WITHIN: Patience = Patience::Words(Duration::from_secs(10));
/// So many lines of a text may be recalled ones.
const CITED_MAX: usize = 200;
const LABELS_MAX: usize = 500;
const ATTEMPTS_MAX: usize = 16;

/// A file as it is, and as it is to be.
struct Draft {
    path: String,
    before: Option<Stat>,
    note: Note,
    /// It is for more readers than the telling was.
    is_fixed: bool,
}

impl Draft {
    fn new(path: &str, before: Option<Stat>) -> Self {
        Self {
            path: path.to_owned(),
            before,
            note: Note::default(),
            is_fixed: false,
        }
    }
}

#[compile_once]
impl Knowledge {
    /// See [`Remember`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a text without a word, `LimitExceeded` for a long one; as a write.
    pub async fn remember(&self, asker: &Asker, mut ask: Remember) -> Result<Remembered> {
        let files = &asker.files;
        check(&ask, files)?;
        let roots = self.roots(files).await?;
        let (text, recalled) = without_recalled(files, &roots, &ask.text).await?;
        let Some(query) = Query::new(&text) else {
            let recalled = recalled.map(|memory| Remembered {
                memory,
                outcome: RememberOutcome::Recalled,
            });
            return recalled
                .ok_or_else(|| Error::invalid("there is no word in what is to be remembered"));
        };
        ask.text = text;
        let name = ask
            .name
            .clone()
            .unwrap_or_else(|| format!("{:012x}", self.index.means.entropy.id() >> 80));
        let path = Self::place_of_memory(asker, ask.scope, ask.directory.as_deref(), &name)?;
        let within = roots.check(&path)?;
        if !matches!(ask.scope, MemoryScope::Zone | MemoryScope::Global) {
            let directory = ask.directory.as_deref();
            if let Some(inner) = directory.filter(|it| roots.within(it) != Some("")) {
                return Err(Error::invalid(
                    "a personal memory would not be private there; name /memories or a registered directory, or use the scope zone",
                )
                .with("directory", inner.escape_debug()));
            }
            let inside = within.splitn(3, '/').last().unwrap_or_default();
            check_no_link(files, &path[..path.len() - inside.len() - 1]).await?;
        }
        let _alone = self.remembering.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let (draft, outcome) = match &ask.name {
                Some(_) => named(files, &path).await?,
                None => self.unnamed(asker, &ask, &path, query.clone()).await?,
            };
            match write(files, &roots, &ask, draft, outcome).await {
                Err(error) if lost_race(&error) => {}
                written => return written.map(|memory| Remembered { memory, outcome }),
            }
        }
        Err(Error::conflict(
            "others kept changing the same memory first; try again",
        ))
    }

    /// The memory that says it already, for the same readers or more; else a new one.
    async fn unnamed(
        &self,
        asker: &Asker,
        ask: &Remember,
        path: &str,
        query: Query,
    ) -> Result<(Draft, RememberOutcome)> {
        let mut choice = self
            .choice(
                asker,
                ask!(Recall {
                    directory: ask.directory.clone()
                }),
            )
            .await?;
        choice.in_any_state = true;
        let sight = self.sight_for(asker, &choice, INDEXED_WITHIN).await?;
        let wanted = Wanted {
            words: Some(query),
            meaning: None,
            limit: COMPARED,
            one_per_file: true,
        };
        let (similar, _, _, choice) = self.choose(sight, choice, Some(wanted), COMPARED).await?;
        let reach = |path: &str| match scope_at(choice.roots.within(path).unwrap_or_default()).0 {
            MemoryScope::Agent => 0,
            MemoryScope::User => 1,
            MemoryScope::Zone => 2,
            _ => 3,
        };
        // Nothing of a narrower scope is written to a wider one, so there it must be all that is to be said.
        let says_more = ask.pinned
            || ask.importance.is_some()
            || ask.forget_after.is_some()
            || ask.supersedes.is_some()
            || ask.tags.len() + ask.entities.len() + ask.relations.len() > 0;
        for other in similar.into_iter().map(|other| other.path) {
            let is_fixed = reach(&other) > reach(path);
            let is_fit = if is_fixed {
                !says_more
            } else {
                reach(&other) == reach(path) && Some(&other) != ask.supersedes.as_ref()
            };
            if is_fit
                && let Some((note, stat)) = short_memory(&asker.files, &other).await?
                && gist(&note.body) == gist(&ask.text)
                && !(is_fixed && Facts::of(&note.front)?.state == MemoryState::Pending)
            {
                let draft = Draft {
                    path: other,
                    before: Some(stat),
                    note,
                    is_fixed,
                };
                return Ok((draft, RememberOutcome::Merged));
            }
        }
        Ok((Draft::new(path, None), RememberOutcome::Stored))
    }
}

fn check(ask: &Remember, files: &Session) -> Result<()> {
    check_share("importance", ask.importance)?;
    if ask.text.len() > TEXT_BYTES_MAX {
        return Err(Error::limit(
            "a memory has at most 32 KiB; write the rest to a file, and remember where it is",
        )
        .with("bytes", ask.text.len()));
    }
    if ask.tags.len() + ask.entities.len() + ask.relations.len() > LABELS_MAX {
        return Err(Error::limit(
            "a memory has at most 500 tags, entities and relations",
        ));
    }
    match ask.forget_after.is_some_and(|end| end <= files.now()) {
        true => Err(Error::invalid(
            "the time at which it is to be forgotten has passed",
        )),
        false => Ok(()),
    }
}

/// Takes out lines as [`Memory::cited`] makes them, and answers the memory of one.
async fn without_recalled(
    files: &Session,
    roots: &Roots,
    text: &str,
) -> Result<(String, Option<Memory>)> {
    let (mut rest, mut recalled) = (String::new(), None);
    for (number, line) in text.split_inclusive('\n').enumerate() {
        let cited = line
            .trim_end()
            .strip_suffix(']')
            .and_then(|line| line.rsplit_once(" [/"));
        if let Some((said, path)) = cited
            .filter(|_| number < CITED_MAX)
            .map(|(said, path)| (said, format!("/{path}")))
            && roots.within(&path).is_some()
            && let Some((note, stat)) = short_memory(files, &path).await?
            && is_as_recalled(said, &note.body)
        {
            recalled = Some(memory(roots, &path, &note, files.now(), stat.modified)?);
        } else {
            rest += line;
        }
    }
    Ok((rest.trim().to_owned(), recalled))
}

/// The whole text, or a passage that is marked as one. With a word more or less it is a correction.
fn is_as_recalled(said: &str, known: &str) -> bool {
    match said
        .trim_start_matches(['-', '*', ' '])
        .strip_suffix(" […]")
    {
        Some(passage) => one_line(known).contains(&one_line(passage)),
        None => [
            said,
            said.trim_start_matches("- "),
            said.trim_start_matches("* "),
        ]
        .map(gist)
        .contains(&gist(known)),
    }
}

/// None if that is no memory as this writes them.
async fn short_memory(files: &Session, path: &str) -> Result<Option<(Note, Stat)>> {
    let read = async {
        let is_short = files.stat(path, At::Latest).await?.size
            <= (TEXT_BYTES_MAX + 2 * FRONT_BYTES_MAX) as u64;
        Result::<_>::Ok(if is_short && path.ends_with(".md") {
            Some(read(files, path).await?)
        } else {
            None
        })
    };
    match read.await {
        Err(error) if error.kind() == Kind::InvalidArgument => Ok(None),
        found => Ok(if_there(found)?.flatten()),
    }
}

async fn named(files: &Session, path: &str) -> Result<(Draft, RememberOutcome)> {
    let before = if_there(files.stat(path, At::Latest).await)?;
    let outcome = if before.is_some() {
        RememberOutcome::Replaced
    } else {
        RememberOutcome::Stored
    };
    Ok((Draft::new(path, before), outcome))
}

/// With the end of what it supersedes, in one commit.
async fn write(
    files: &Session,
    roots: &Roots,
    ask: &Remember,
    mut draft: Draft,
    outcome: RememberOutcome,
) -> Result<Memory> {
    let (now, was) = (files.now(), draft.note.front.clone());
    if outcome != RememberOutcome::Merged {
        draft.note.body.clone_from(&ask.text);
        draft
            .note
            .set_time("valid_from", Some(ask.valid_from.unwrap_or(now)));
        draft.note.set("kind", ask.kind.clone());
        draft.note.set("state", ask.pending.then_some("pending"));
        draft.note.set_time("forget_after", ask.forget_after);
    }
    if !draft.is_fixed {
        add(&mut draft.note, ask, files)?;
    }
    let mut drafts = Vec::new();
    if let Some(path) = &ask.supersedes {
        drafts.push(superseded(files, roots, path, ask, &mut draft, now).await?);
    }
    let step = |draft: &Draft| BatchStep::Write {
        path: draft.path.clone(),
        content: draft.note.written().into(),
        options: over(draft.before.as_ref()),
    };
    let steps: Vec<_> = drafts
        .iter()
        .chain(Some(&draft).filter(|draft| draft.note.front != was))
        .map(step)
        .collect();
    if Value::from(draft.note.front.clone()).to_string().len() > FRONT_BYTES_MAX {
        return Err(Error::limit(
            "tags, entities, relations and sources of a memory have at most 24 KiB together",
        ));
    }
    match files.batch(steps, Durability::Sync).await {
        // It is known, though not this caller's to add to.
        Err(error)
            if error.kind() == Kind::PermissionDenied
                && outcome == RememberOutcome::Merged
                && drafts.is_empty() =>
        {
            draft.note.front = was;
        }
        written => drop(written?),
    }
    memory(
        roots,
        &draft.path,
        &draft.note,
        now,
        draft.before.map_or(now, |stat| stat.modified),
    )
}

/// What a telling adds. The same teller again adds no source, so that a loop keeps nothing fresh.
fn add(note: &mut Note, ask: &Remember, files: &Session) -> Result<()> {
    let facts = Facts::of(&note.front)?;
    let relations = ask
        .relations
        .iter()
        .map(|it| json!([it.subject, it.relation, it.object]))
        .collect();
    let words = |words: &[String]| words.iter().map(|word| json!(word)).collect::<Vec<_>>();
    for (name, more) in [
        ("tags", words(&ask.tags)),
        ("entities", words(&ask.entities)),
        ("relations", relations),
    ] {
        let mut all = if name == "relations" {
            note.list(name).to_vec()
        } else {
            words(&note::words(note.front.get(name)))
        };
        for one in more {
            all.extend((!all.contains(&one)).then_some(one));
        }
        note.set(name, all);
    }
    let importance = note.front.get("importance").and_then(Value::as_f64);
    note.set(
        "importance",
        [importance, ask.importance]
            .into_iter()
            .flatten()
            .reduce(f64::max),
    );
    note.set("pinned", facts.pinned || ask.pinned);
    // Who alone has told it may give it an end. Else it lasts as long as anybody asked.
    let by = files.context().principal.actor();
    let is_own = note.list("sources").iter().all(|source| source["by"] == by);
    let longest = facts
        .forget_after()
        .zip(ask.forget_after)
        .map(|(one, other)| one.max(other));
    note.set_time(
        "forget_after",
        if is_own {
            ask.forget_after.or(facts.forget_after())
        } else {
            longest
        },
    );
    if !ask.pending {
        note.set("state", Value::Null);
    }
    let mut sources = note.list("sources").to_vec();
    if !sources
        .iter()
        .any(|known| known["by"] == by && known["source"].as_str() == ask.source.as_deref())
    {
        let wording =
            Some(&ask.text).filter(|text| **text != note.body && text.len() <= WORDING_BYTES_MAX);
        let mut source = Note::default();
        [
            ("by", Some(&by)),
            ("source", ask.source.as_ref()),
            ("wording", wording),
        ]
        .into_iter()
        .for_each(|(name, value)| source.set(name, value.cloned()));
        source.set("time", format_rfc3339(files.now()));
        sources.push(source.front.into());
        sources.drain(1..sources.len().saturating_sub(SOURCES_MAX - 1).max(1));
        note.set("sources", sources);
    }
    Ok(())
}

async fn superseded(
    files: &Session,
    roots: &Roots,
    path: &str,
    ask: &Remember,
    new: &mut Draft,
    now: Timestamp,
) -> Result<Draft> {
    roots.check(path)?;
    let (mut note, stat) = read(files, path).await?;
    let (facts, end) = (Facts::of(&note.front)?, ask.valid_from.unwrap_or(now));
    let refusal = match note.front.get("superseded_by") {
        Some(other) => Error::conflict("it is superseded already; supersede the later one")
            .with("by", other.as_str().unwrap_or_default()),
        None if path == new.path || ask.pending => {
            Error::invalid("only another memory, and one that needs no approval, can supersede it")
        }
        None if end < facts.valid_from(stat.modified) => {
            Error::invalid("it would cease to hold before it began to; name a later time")
        }
        None => {
            note.set_time("valid_from", Some(facts.valid_from(stat.modified)));
            note.set_time("valid_until", Some(end));
            note.set("superseded_by", new.path.clone());
            new.note.set("supersedes", path);
            return Ok(Draft {
                path: path.to_owned(),
                before: Some(stat),
                note,
                is_fixed: false,
            });
        }
    };
    Err(refusal.with("path", path))
}
