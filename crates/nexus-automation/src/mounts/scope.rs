//! Finds the mounts that some patterns reach.

use std::collections::HashSet;

use futures::FutureExt;
use futures::future::join_all;
use nexus_api::path::{is_within, join};
use nexus_api::quoting::literal_glob;
use nexus_api::{At, ListMounts, MountFilter, ZoneMount, ask};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::crossing::{is_inaccessible, promptly};
use nexus_dispatch::requests::Inspect;
use nexus_fs::{Change, PathPattern, Record, Session};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::guest::PEER;
use nexus_service_api::reviews::ProposedPath;
use serde_json::{Value, json};

use crate::context::ZoneContext;
use crate::tree::{Question, out_of_reach};

/// The paths that a webhook, an exporter or a workflow watches.
#[derive(Clone)]
pub(crate) struct Scope {
    patterns: Vec<PathPattern>,
    /// If set, no other border is crossed, even if a pattern names it.
    borders: Option<Vec<String>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Mount {
    pub path: String,
    /// The inodes of the mount points that lead to it, which a move does not change.
    pub via: Vec<u64>,
}

/// The mounts in a [`Scope`] that a caller can see.
#[derive(Default)]
pub(crate) struct Survey {
    /// The subzones, and the other mounts that a pattern names.
    pub followed: Vec<Mount>,
    pub borders: Vec<String>,
    /// The borders that a pattern names.
    pub named: Vec<String>,
    /// One of them that the scope may not cross.
    pub withheld: Option<String>,
    /// A peer's mount that a pattern names.
    pub peer: Option<String>,
    /// Why the mounts in some zone are unknown.
    pub problem: Option<Error>,
}

impl Mount {
    pub(super) fn own_zone() -> Self {
        Self {
            path: "/".to_owned(),
            via: Vec::new(),
        }
    }

    pub(crate) fn id(&self) -> String {
        id_of(&self.via)
    }

    /// Returns the `via` of the zone that has the mount point.
    pub(super) fn via_parent(&self) -> &[u64] {
        &self.via[..self.via.len().saturating_sub(1)]
    }

    /// Asks the mounted zone, wherever its mount point is now.
    #[compile_once]
    pub(super) async fn ask(&self, tree: &ZoneClient, question: Question) -> Result<Value> {
        let request = Inspect {
            path: "/".to_owned(),
            at: At::latest(),
            question: json!(question),
        };
        match promptly(tree.clone().via(self.via.clone()).call(request)).await {
            Err(why) if why.kind() == Kind::Unsupported => {
                Err(out_of_reach(&self.path).because(why))
            }
            answer => Ok(answer?.0),
        }
    }

    /// Converts a path in the mounted directory to the caller's.
    pub(crate) fn outer(&self, path: &str) -> String {
        outer(&self.path, path)
    }
}

pub(super) fn id_of(via: &[u64]) -> String {
    let inodes: Vec<_> = via.iter().map(u64::to_string).collect();
    inodes.join("-")
}

fn outer(top: &str, path: &str) -> String {
    match path.trim_start_matches('/') {
        "" => top.to_owned(),
        rest => join(top, rest),
    }
}

/// Converts the paths of a commit in the directory that is mounted at `top` to the caller's.
pub(super) fn rebase(record: &mut Record, top: &str) {
    for change in &mut record.changes {
        let paths = change.old_path.iter_mut().chain([&mut change.path]);
        for path in paths.filter(|path| path.starts_with('/')) {
            *path = outer(top, path);
        }
    }
}

fn start_of(pattern: &PathPattern) -> String {
    pattern.literal().unwrap_or_else(|| pattern.base_dir())
}

#[compile_once]
impl Scope {
    pub(crate) fn new(patterns: Vec<PathPattern>) -> Self {
        Self {
            patterns,
            borders: None,
        }
    }

    pub(crate) fn crossing_only(mut self, borders: Vec<String>) -> Self {
        self.borders = Some(borders);
        self
    }

    /// Selects one path.
    pub(crate) fn at(path: &str) -> Result<Self> {
        Ok(Self::new(vec![PathPattern::new(&literal_glob(path), "/")?]))
    }

    /// Returns the borders that a pattern names now.
    pub(crate) async fn named(
        &self,
        context: &ZoneContext,
        files: &Session,
    ) -> Result<Vec<String>> {
        match context.has_mounts() {
            true => Ok(self.survey(&context.client(files)?).await.named),
            false => Ok(Vec::new()),
        }
    }

    /// Reads globs as a feed does. No globs select everything.
    pub(crate) fn of(globs: &[String]) -> Result<Self> {
        let all = globs.is_empty().then_some("/**");
        let patterns = globs.iter().map(String::as_str).chain(all).map(|glob| {
            PathPattern::new(glob, "/")
                .or_else(|_| PathPattern::new(&literal_glob(glob), "/"))
                .map(PathPattern::with_trees)
        });
        patterns.collect::<Result<_>>().map(Self::new)
    }

    pub(crate) fn below(directory: &str) -> Result<Self> {
        Self::of(&[join(&literal_glob(directory), "**")])
    }

    pub(crate) fn selects(&self, change: &Change) -> bool {
        let mut paths = change.old_path.iter().chain([&change.path]);
        paths.any(|path| {
            self.patterns.iter().any(|glob| glob.matches(path))
                || change.kind.is_of_a_tree() && self.starts_in(path)
        })
    }

    pub(crate) fn selects_proposed(&self, proposed: &ProposedPath) -> bool {
        let path = &proposed.path;
        self.patterns.iter().any(|glob| glob.matches(path))
            || proposed.is_tree && self.reaches(path)
    }

    pub(super) fn reaches(&self, directory: &str) -> bool {
        self.patterns
            .iter()
            .any(|glob| glob.may_match_below(directory))
    }

    /// Returns whether a border at this path is crossed.
    pub(super) fn crosses(&self, border: &str) -> bool {
        let allowed = self.borders.as_ref();
        self.starts_in(border) && allowed.is_none_or(|all| all.iter().any(|it| it == border))
    }

    fn starts_in(&self, directory: &str) -> bool {
        self.patterns
            .iter()
            .any(|it| is_within(&start_of(it), directory))
    }

    pub(crate) async fn survey(&self, tree: &ZoneClient) -> Survey {
        self.survey_except(tree, &HashSet::new()).await
    }

    /// Does not enter the mounts with these ids, which are known to contain no others.
    pub(super) async fn survey_except(
        &self,
        tree: &ZoneClient,
        asleep: &HashSet<String>,
    ) -> Survey {
        let (mut survey, mut closed) = (Survey::default(), Vec::new());
        let mut level = vec![Mount::own_zone()];
        while !level.is_empty() {
            let mut asked = Vec::new();
            for zone in &level {
                asked.push(promptly(
                    mounts_in(tree.clone().via(zone.via.clone())).boxed(),
                ));
            }
            let (answers, known) = (join_all(asked).await, survey.followed.len());
            for (zone, answer) in level.iter().zip(answers) {
                match answer {
                    Ok(inside) => self.sort(zone, inside, &mut survey),
                    Err(why) if is_inaccessible(&why) => closed.push(zone.id()),
                    Err(why) => survey.problem = Some(why.with("mount", &zone.path)),
                }
            }
            level = survey.followed[known..].to_vec();
            level.retain(|it| !asleep.contains(&it.id()));
        }
        survey.followed.retain(|it| !closed.contains(&it.id()));
        survey
    }

    fn sort(&self, zone: &Mount, inside: Vec<(ZoneMount, bool)>, survey: &mut Survey) {
        for (mount, is_subzone) in inside {
            let path = zone.outer(&mount.path);
            let is_named = !is_subzone && self.starts_in(&path);
            if is_named {
                survey.named.push(path.clone());
            }
            if !self.reaches(&path) {
                continue;
            }
            if !is_subzone && !is_named {
                survey.borders.push(path);
            } else if is_named && !self.crosses(&path) {
                survey.withheld = Some(path);
            } else if mount.source.starts_with(PEER) {
                survey.peer = Some(path);
            } else {
                let via = zone.via.iter().chain(mount.via.last()).copied().collect();
                survey.followed.push(Mount { path, via });
            }
        }
    }
}

/// Returns the mounts of one zone, each with whether it is a subzone.
pub(crate) async fn mounts_in(zone: ZoneClient) -> Result<Vec<(ZoneMount, bool)>> {
    let mut request = ask!(ListMounts {
        path: Some("/".to_owned()),
        unchecked: true
    });
    let all = zone.call(request.clone()).await?;
    if all.is_empty() {
        return Ok(Vec::new());
    }
    request.only = MountFilter::Subzones;
    let subzones = zone.call(request).await?;
    let marked = all.into_iter().map(|mount| {
        let is_subzone = subzones.iter().any(|it| it.via == mount.via);
        (mount, is_subzone)
    });
    Ok(marked.collect())
}
