//! The fields of a request that are rewritten at a mount.

use nexus_kernel::{Durability, Revision};

use crate::{At, BatchStep, DiffFiles, DiffSession, StatPath, SubmitTask, VersionAt};

/// A field that holds any number of texts.
pub trait Texts {
    /// Returns the texts.
    fn texts(&mut self) -> &mut [String];

    /// Returns the path in a field that stands for the root if it is empty.
    fn or_root(&mut self) -> &mut [String] {
        let empty = self.texts().iter_mut().filter(|path| path.is_empty());
        empty.for_each(|path| path.push('/'));
        self.texts()
    }
}

impl Texts for String {
    fn texts(&mut self) -> &mut [String] {
        std::slice::from_mut(self)
    }
}

impl Texts for Option<String> {
    fn texts(&mut self) -> &mut [String] {
        self.as_mut_slice()
    }

    fn or_root(&mut self) -> &mut [String] {
        self.get_or_insert_default().or_root()
    }
}

impl Texts for Vec<String> {
    fn texts(&mut self) -> &mut [String] {
        self
    }
}

/// The fields of a request that depend on the zone that it is sent to. A declaration names the method
/// that adds each.
#[derive(Default)]
#[must_use]
pub struct Parts<'a> {
    /// Each path, and whether the operation enters a mount point or symbolic link at its end.
    pub paths: Vec<(&'a mut String, bool)>,
    /// A lock's resource, unless it is a path.
    pub resource: Option<&'a mut String>,
    /// Principals, as `kind:id`.
    pub names: Vec<&'a mut String>,
    /// The subject of a role, as the user typed it.
    pub subject: Option<&'a mut String>,
    /// Absolute globs.
    pub globs: Vec<&'a mut String>,
    /// The patterns of a rule or a subscription that stays in the caller's zone.
    pub patterns: &'a [String],
    /// The state in which the paths are resolved.
    pub at: At,
    /// The durability of a change.
    pub durability: Option<&'a mut Durability>,
}

impl<'a> Parts<'a> {
    fn add(mut self, paths: &'a mut [String], enters: bool) -> Self {
        self.paths.extend(paths.iter_mut().map(|it| (it, enters)));
        self
    }

    /// Adds paths that name what the operation works in or on.
    pub fn enters(self, paths: &'a mut dyn Texts) -> Self {
        self.add(paths.texts(), true)
    }

    /// Adds paths that name a directory entry itself.
    pub fn entries(self, paths: &'a mut dyn Texts) -> Self {
        self.add(paths.texts(), false)
    }

    /// Adds a directory that defaults to the root.
    pub fn searches(self, path: &'a mut dyn Texts) -> Self {
        self.add(path.or_root(), true)
    }

    /// Adds those of the paths that are absolute.
    pub fn absolute(self, paths: &'a mut dyn Texts) -> Self {
        let absolute = paths.texts().iter_mut().filter(|it| it.starts_with('/'));
        absolute.fold(self, |parts, path| parts.enters(path))
    }

    /// Adds the resource of a lock.
    pub fn lock(mut self, resource: &'a mut String) -> Self {
        if resource.starts_with('/') {
            return self.enters(resource);
        }
        self.resource = Some(resource);
        self
    }

    /// Adds principals.
    pub fn names(mut self, names: &'a mut dyn Texts) -> Self {
        self.names.extend(names.texts());
        self
    }

    /// Adds the subject of a role.
    pub fn subject(mut self, subject: &'a mut String) -> Self {
        self.subject = Some(subject);
        self
    }

    /// Adds those of the globs that are absolute.
    pub fn globs(mut self, globs: &'a mut dyn Texts) -> Self {
        let globs = globs.texts().iter_mut();
        self.globs.extend(globs.filter(|it| it.starts_with('/')));
        self
    }

    /// Adds globs that are relative to the root, which beyond a mount is the mounted directory.
    pub fn rooted_globs(self, globs: &'a mut dyn Texts) -> Self {
        let relative = globs.texts().iter_mut().filter(|it| !it.starts_with('/'));
        relative.for_each(|glob| glob.insert(0, '/'));
        self.globs(globs)
    }

    /// Sets the patterns of a rule or a subscription.
    pub fn patterns(mut self, patterns: &'a mut dyn Texts) -> Self {
        self.patterns = patterns.texts();
        self
    }

    /// Sets the state in which the paths are resolved.
    pub fn at(mut self, at: &mut At) -> Self {
        self.at.clone_from(at);
        self
    }

    /// Notes the durability of a change.
    pub fn durability(mut self, durability: &'a mut Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Adds the paths of one step of a batch.
    pub fn step(self, step: &'a mut BatchStep) -> Self {
        match step {
            BatchStep::Write { path, .. } | BatchStep::Mkdir { path, .. } => self.enters(path),
            BatchStep::Remove { path, .. } => self.entries(path),
            BatchStep::Rename { from, to, .. } => self.entries(from).entries(to),
            BatchStep::Copy { from, to, .. } => self.enters(from).enters(to),
        }
    }

    pub(crate) fn steps(self, steps: &'a mut [BatchStep]) -> Self {
        steps.iter_mut().fold(self, Self::step)
    }

    pub(crate) fn queues(self, tasks: &'a mut [SubmitTask]) -> Self {
        let queues = tasks.iter_mut().map(|task| &mut task.queue);
        queues.fold(self, |parts, queue| parts.enters(queue))
    }

    pub(crate) fn of_stat(stat: &'a mut StatPath) -> Self {
        let parts = Self::default().at(&mut stat.at);
        parts.add(stat.path.texts(), !stat.no_follow)
    }

    pub(crate) fn of_session_diff(diff: &'a mut DiffSession) -> Self {
        // If a split lies between the two revisions, only the subzone has both.
        let parts = Self::default().at(&mut At::revision(Revision(diff.after)));
        let parts = parts.enters(&mut diff.path).enters(&mut diff.old_path);
        parts.names(&mut diff.actor)
    }

    pub(crate) fn of_diff(diff: &'a mut DiffFiles) -> Self {
        let parts = match &mut diff.from {
            VersionAt::At(at) => Self::default().at(at),
            VersionAt::Version(_) => Self::default(),
        };
        parts.enters(&mut diff.path).enters(&mut diff.to_path)
    }
}
