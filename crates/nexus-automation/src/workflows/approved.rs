//! Keeps the steps after an approval from using any other content than the approved one.
//!
//! An execution holds a fingerprint for each approved path. Each step's record says how the step has
//! changed that set, so the fingerprints follow a file that the execution moves or rewrites.

use nexus_api::StepState;
use nexus_api::path::{is_within, join};
use nexus_fs::{Fingerprint, Fingerprints, ProgressEdits};
use nexus_kernel::{Durability, Result};
use serde_json::Value;

use super::actions::Attempt;
use super::fingerprints::{fingerprint, normal};

impl Attempt<'_> {
    /// Returns the approved paths at, above and below `path`.
    fn approved_around(&self, path: &str) -> Fingerprints {
        let path = normal(path);
        let all = self
            .recorded
            .iter()
            .flat_map(|it| it.1.approved.files.iter());
        all.filter(|(other, _)| is_within(other, path) || is_within(path, other))
            .map(|(other, approved)| (other.clone(), approved.clone()))
            .collect()
    }

    fn rebind(&self, path: &str, fingerprint: Option<Fingerprint>) {
        if let Some((_, entry)) = self.recorded {
            let mut changes = entry.approved.changes.lock();
            changes.insert(path.to_owned(), fingerprint);
        }
    }

    /// Checks the approved paths at, above and below `path`, and returns their present state.
    pub(super) async fn check_approved(&self, path: &str) -> Result<Fingerprints> {
        let mut around = self.approved_around(path);
        for (path, approved) in &mut around {
            let present = fingerprint(self.context, &self.files, path).await?;
            present.check_is(approved.digest(), path)?;
            *approved = present;
        }
        Ok(around)
    }

    /// Checks that nothing was written since `before`, even if that was reverted.
    pub(super) async fn check_untouched(&self, before: &Fingerprints) -> Result<()> {
        for (path, before) in before {
            if fingerprint(self.context, &self.files, path).await? != *before {
                return Err(Fingerprint::changed(path));
            }
        }
        Ok(())
    }

    /// Works like [`check_approved`](Self::check_approved), for a path that the step changes. The
    /// approval then no longer covers the returned paths.
    pub(super) async fn release(&self, path: &str) -> Result<Fingerprints> {
        let around = self.check_approved(path).await?;
        for path in around.keys() {
            self.rebind(path, None);
        }
        Ok(around)
    }

    /// Extends the approval to what the step wrote to an approved file. The etag is known only after
    /// the commit, so a crash before this call leaves the old fingerprint, which refuses later steps.
    pub(super) async fn approve_written(
        &self,
        path: &str,
        etag: Option<String>,
        output: &Value,
    ) -> Result<()> {
        let (_, entry) = self.recorded()?;
        self.rebind(
            path,
            Some(etag.map(Fingerprint::of_file).unwrap_or_default()),
        );
        let value = entry.value(StepState::Done, output.clone(), self.context.now())?;
        let mut edits = ProgressEdits::default();
        edits.put(&entry.name, value);
        let journal = self.context.zone.journal();
        journal.commit(edits, Durability::Sync).await?;
        Ok(())
    }

    /// Prepares a write. Returns the state of the file if an approval covers it.
    pub(super) async fn prepare_write(&self, path: &str) -> Result<Option<Fingerprint>> {
        let own = self.release(path).await?.remove(path);
        if own.is_some() {
            self.rebind(path, own.clone());
        }
        Ok(own)
    }

    /// Extends the approval to what a command made of the approved files in its fork.
    pub(super) async fn approve_fork(&self, fork: &str) -> Result<()> {
        let directory = self.workflow.directory.as_str();
        for path in self.approved_around(directory).into_keys() {
            let made = match path.strip_prefix(directory) {
                Some(below) => {
                    let in_fork = join(fork, below.trim_start_matches('/'));
                    Some(fingerprint(self.context, &self.files, &in_fork).await?)
                }
                None => None,
            };
            self.rebind(&path, made);
        }
        Ok(())
    }

    /// Prepares a move or a copy. If an approval covers the source, returns the `if_match` that the
    /// request needs, and extends the approval to the destination.
    pub(super) async fn prepare_transfer(
        &self,
        from: &str,
        to: &str,
        is_move: bool,
    ) -> Result<Option<String>> {
        let (from, to) = (normal(from), normal(to));
        self.release(to).await?;
        let approved = self.approved_around(from);
        if approved.is_empty() {
            return Ok(None);
        }
        let source = fingerprint(self.context, &self.files, from).await?;
        // If an interrupted attempt has moved the source, the request only repeats its result.
        if source.exists() {
            self.check_approved(from).await?;
            let before = Fingerprints::from([(from.to_owned(), source.clone())]);
            self.check_untouched(&before).await?;
            self.rebind(to, Some(source.clone()));
        }
        for (path, content) in approved {
            if is_move {
                self.rebind(&path, None);
            }
            if let Some(below) = path.strip_prefix(from) {
                self.rebind(&format!("{to}{below}"), Some(content));
            }
        }
        Ok(Some(source.digest().to_owned()))
    }
}
