# Generated from the OpenAPI description by `cargo xtask docs`. Do not edit.
# mypy: disable-error-code="empty-body"
from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, Literal

from .._codec import Point
from .._operation import operation, stream
from .._pure_path import PathArg
from . import models as m


class Operations:
    """The operations of the API. The decorators make each a method of both clients."""

    @operation("GET", "access-change")
    def describe_access_change(self, revision: int) -> m.AccessChange:
        """Describe in sentences a commit of the operation log that changed roles or users. Requires admin rights."""

    @operation("GET", "activity")
    def list_activity(self, *, actor: str | None = None, cursor: str | None = None, limit: int | None = None,
            path_prefix: PathArg | None = None, since: int | None = None) -> m.ActivityPage:
        """List the sessions that changed files, most recently active first. Work without a session is grouped by actor,
        until the actor pauses for ten minutes or works in a named session. Each summary covers all of its session's
        work below `path_prefix`. A page may be short or empty and still have a `next`, and a later page may repeat a
        session."""

    @operation("GET", "activity/changes")
    def review_session(self, *, actor: str | None = None, from_: int | None = None, path_prefix: PathArg | None = None,
            session: str | None = None, to: int | None = None) -> m.SessionReview:
        """List the files that a session changed, with the net effect on each. Give either `session`, or `actor` with
        `from` and `to`. The request fails with `not_found` if you may see no such change. A session's work in subzones
        is included. Revisions select work in the zone that `path_prefix` leads to."""

    @operation("GET", "activity/diff")
    def diff_session(self, path: PathArg, after: int, before: int, *, actor: str | None = None,
            kind: Literal["added", "modified", "removed", "renamed"] | None = None,
            mode: Literal["unified", "words", "summary"] | None = None, old_path: str | None = None,
            session: str | None = None) -> m.SessionDiff:
        """Show the changes that a session made to one file, without those of others. Give either `session` or `actor`,
        and the fields of one of the files that `review_session` lists."""

    @operation("GET", "agents")
    def list_agents(self) -> list[m.Agent]:
        """List your agents. Administrators see all agents."""

    @operation("POST", "agents", body=True)
    def register_agent(self, name: str, *, capabilities: Sequence[str] | None = None, description: str | None = None,
            owner: str | None = None, title: str | None = None) -> m.Agent:
        """Register an agent that you own, or update the registration of one."""

    @operation("DELETE", "agents/{name}")
    def remove_agent(self, name: str) -> m.Agent:
        """Remove an agent and revoke its keys."""

    @operation("POST", "agents/{name}/suspend", body=True)
    def suspend_agent(self, name: str, *, lift: bool = False) -> m.Agent:
        """Suspend an agent, so that its keys are rejected from its next request, or lift a suspension."""

    @operation("GET", "audit/directories")
    def list_read_audits(self, *, path: PathArg | None = None) -> list[m.ReadAudit]:
        """List the directories that have a record of reads. Requires admin rights."""

    @operation("PUT", "audit/directories", body=True)
    def set_read_audit(self, path: PathArg, *, keep_ms: int | None = None, max_bytes: int | None = None,
            stop: bool = False) -> m.ReadAudit:
        """Start, change or stop the record of reads of a directory and everything below it. Requires admin rights."""

    @operation("GET", "audit/reads")
    def list_reads(self, *, path: PathArg | None = None, actor: str | None = None, cursor: str | None = None,
            limit: int | None = None, session: str | None = None) -> m.ReadPage:
        """List recorded reads, newest first. Requires admin rights."""

    @operation("POST", "automation/approve", body=True)
    def approve_automation(self, name: str, *, if_match: str | None = None,
            kind: Literal["hook", "webhook", "workflow"] | None = None) -> m.SiteApproval:
        """Let this site run a hook, webhook or workflow of a zone that has several sites. Requires admin rights."""

    @operation("GET", "backups")
    def list_backups(self, *, destination: str | None = None) -> list[m.BackupInfo]:
        """List the backups in a bucket, oldest first. Requires admin rights."""

    @operation("POST", "backups", body=True)
    def create_backup(self, *, destination: str | None = None) -> m.BackupInfo:
        """Back up all zones to a bucket. Only data that is not yet in the bucket is uploaded. The request returns when
        the backup has finished. Requires admin rights."""

    @operation("POST", "backups/check", body=True)
    def check_backup(self, *, destination: str | None = None, id: int | None = None) -> list[m.RestoreReport]:
        """Restore each zone of a backup into a scratch folder on the node, and verify it there. Requires admin
        rights."""

    @operation("POST", "backups/prune", body=True)
    def prune_backups(self, *, destination: str | None = None, keep: int | None = None) -> m.PrunedBackups:
        """Remove old backups from a bucket, with the data that only they need. Requires admin rights."""

    @operation("POST", "backups/restore", body=True)
    def restore_zone(self, name: str, *, destination: str | None = None, foreign: bool = False, id: int | None = None,
            replace: bool = False) -> m.RestoreReport:
        """Restore one zone from a backup in a bucket. The other zones are not touched. Requires admin rights."""

    @operation("GET", "backups/status")
    def backup_status(self, *, check_bucket: bool = False) -> m.BackupStatus:
        """Show when the node was last backed up. Requires admin rights."""

    @operation("POST", "backups/status", body=True)
    def record_backup(self, backup: m.BackupInfoParam) -> m.BackupStatus:
        """Record a backup that a client made, so that the node's status and metrics show it. Requires admin rights."""

    @operation("POST", "batch", body=True, retry="with_key")
    def batch(self,
            steps: Sequence[m.WriteStepParam | m.RemoveStepParam | m.RenameStepParam | m.MkdirStepParam | m.CopyStepParam],
            *, durability: Literal["sync", "relaxed"] | None = None) -> m.BatchChanged:
        """Apply several changes in one commit. If one fails, none is applied."""

    @operation("GET", "blame")
    def blame(self, path: PathArg, *, at: Point | None = None, limit: int | None = None) -> m.FileBlame:
        """Show who wrote each line of a file, and in which session. Lines are followed through saves, renames and
        merges. A document is blamed by its text, as a diff shows it. The text can have at most 4 MiB and 100,000
        lines."""

    @operation("GET", "cluster")
    def cluster_status(self) -> m.ClusterInfo:
        """Show the members of the cluster, its leader and each member's progress. Requires admin rights."""

    @operation("POST", "cluster/drain", body=True)
    def drain_node(self, node: str) -> m.ClusterInfo:
        """Prepare a member to be stopped. It hands over the zones that it leads, and accepts no new clients until it is
        restarted. Requires admin rights."""

    @operation("POST", "cluster/invite", body=True)
    def invite_node(self, *, valid_seconds: int | None = None) -> m.NodeInvitation:
        """Create a token with which one more node may join the cluster. A member receives all data of all zones, so
        treat the token like an admin key. Requires admin rights."""

    @operation("POST", "cluster/move", body=True)
    def move_zone(self, name: str, to: Sequence[str], *, recover: bool = False) -> m.ZonePlacement:
        """Move a zone to other nodes while it is in use, and keep it there. The response is sent when the move is
        complete. Requires admin rights."""

    @operation("GET", "cluster/placement")
    def zone_placement(self) -> m.Placement:
        """Show which nodes store and lead each zone. Requires admin rights."""

    @operation("POST", "cluster/remove", body=True)
    def remove_node(self, node: str) -> m.ClusterInfo:
        """Remove a member from the cluster permanently, and revoke its key. Requires admin rights."""

    @operation("POST", "cluster/rotate", body=True)
    def rotate_cluster_keys(self) -> m.ClusterInfo:
        """Replace the keys with which the members authenticate to each other. Earlier copies of data folders and unused
        invitations no longer give access afterwards. Requires admin rights."""

    @operation("POST", "cluster/transfer", body=True)
    def transfer_leadership(self, node: str) -> m.ClusterInfo:
        """Make a member the leader of the cluster. Requires admin rights."""

    @operation("GET", "conflicts")
    def list_conflicts(self, path: PathArg, *, cursor: str | None = None, limit: int | None = None) -> m.ConflictPage:
        """List the versions that lost against a concurrent change at another site. The list covers the zone that the
        path leads to, and only the files that the caller may read. It is empty unless that zone is in eventual mode."""

    @operation("POST", "conflicts/resolve", body=True)
    def resolve_conflict(self, path: PathArg, *, etag: str | None = None,
            restore_to: str | None = None) -> m.CurrentRevision:
        """Remove a conflict from the list at all sites, and optionally bring the losing content back."""

    @operation("POST", "context", body=True, retry="always")
    def build_context(self, *, at: Point | None = None, sources: Sequence[m.ContextSourceParam] | None = None,
            tokens: int | None = None) -> m.BuiltContext:
        """Assemble files, passages and memories into one text that fits a token budget. Earlier sources appear first
        and have priority in the budget. The same files always produce the same text."""

    @operation("POST", "copy", body=True, retry="with_key")
    def copy(self, from_: PathArg, to: PathArg, *, durability: Literal["sync", "relaxed"] | None = None,
            if_match: str | None = None, parents: bool = False,
            replace: Literal["allow", "refuse", "exchange"] | None = None) -> m.Changed:
        """Copy a file or a whole tree. The copy shares its stored content with the original."""

    @operation("GET", "credentials")
    def list_credentials(self) -> list[m.Credential]:
        """List the stored bucket credentials. Requires admin rights."""

    @operation("DELETE", "credentials/{name}")
    def remove_credential(self, name: str) -> m.Credential:
        """Remove a stored bucket credential. Requires admin rights."""

    @operation("PUT", "credentials/{name}", body=True)
    def set_credential(self, name: str, secret: str) -> m.Credential:
        """Store an encrypted credential for a bucket. Attached stores use it from their next request. Requires admin
        rights."""

    @operation("DELETE", "cursor")
    def delete_cursor(self, name: str) -> None:
        """Delete a change feed cursor."""

    @operation("GET", "cursor")
    def get_cursor(self, name: str) -> m.FeedCursor:
        """Show the position of a change feed cursor."""

    @operation("POST", "cursor/acknowledge", body=True)
    def acknowledge(self, name: str, position: str, *,
            durability: Literal["sync", "relaxed"] | None = None) -> m.FeedCursor:
        """Advance a cursor to record that all changes up to a position have been handled. The request fails with
        `conflict` if the cursor is already past that position."""

    @operation("POST", "cursor/rewind", body=True)
    def rewind_cursor(self, name: str, position: str, *,
            durability: Literal["sync", "relaxed"] | None = None) -> m.FeedCursor:
        """Move a cursor backwards or forwards to any position whose changes are still retained."""

    @operation("GET", "cursors")
    def list_cursors(self, *, all: bool = False, cursor: str | None = None, limit: int | None = None,
            owner: str | None = None) -> m.FeedCursorPage:
        """List your change feed cursors, or those of other principals."""

    @operation("POST", "cursors", body=True)
    def create_cursor(self, name: str, *, position: str | None = None) -> m.FeedCursor:
        """Create a cursor that stores a position in the change feed."""

    @operation("GET", "delegations")
    def list_delegations(self) -> m.KeyPage:
        """List the keys that you delegated, directly or indirectly. Administrators see all delegations."""

    @operation("POST", "delegations", body=True)
    def delegate(self, agent: str, rights: Literal["read-only", "read-write", "admin"], path: PathArg, until: datetime,
            *, propose: bool = False) -> m.NewKey:
        """Create a temporary API key that gives an agent a subset of your rights. Within the given limits, the agent
        may do whatever you may do at the time of each request, and it may delegate a subset in turn. Revoking either
        its key or yours ends the delegation."""

    @operation("GET", "deleted")
    def list_deleted(self, path: PathArg, *, cursor: str | None = None, limit: int | None = None) -> m.DeletionPage:
        """List what was deleted at or below a path and is still missing, newest first. A directory that was deleted
        with its contents is one entry. Temporary files, and files that an editor replaced, are left out. The list
        covers the zone that the path leads to, and its subzones."""

    @operation("GET", "diff")
    def diff(self, path: PathArg, from_: Point, *, mode: Literal["unified", "words", "summary"] | None = None,
            to: Point | None = None, to_path: PathArg | None = None) -> m.FileDiff:
        """Compare two versions of a file, or two files."""

    @operation("GET", "diff/tree")
    def diff_tree(self, path: PathArg, from_: Point, *, cursor: str | None = None, expand: bool = False,
            limit: int | None = None, to: Point | None = None, to_path: PathArg | None = None) -> m.TreeDiffPage:
        """Compare a directory at two points in time, or two directories. The time taken is proportional to the number
        of changes. A moved directory counts as one change. So does an added or removed directory, unless `expand` is
        set. If the path is a file, only that file is compared. A comparison of one directory at two times or snapshots
        includes its subzones."""

    @operation("GET", "duplicates")
    def duplicates(self, path: PathArg, *, limit: int | None = None, min_bytes: int = 0) -> list[m.Duplicates]:
        """Find sets of files with identical content."""

    @operation("POST", "edit", body=True, retry="with_key")
    def edit(self, path: PathArg, edits: Sequence[m.EditParam], *,
            durability: Literal["sync", "relaxed"] | None = None, fuzzy_threshold: float | None = None,
            if_match: str | None = None, preview: bool = False) -> m.Edited:
        """Replace passages of a text file. Either all edits are applied or none is."""

    @operation("POST", "erase", body=True)
    def erase(self, path: PathArg, *, confirm: str | None = None, cross_mounts: bool = False,
            dry_run: bool = False) -> m.EraseReport:
        """Erase a file or directory with every version. This cannot be undone. The data is removed from history,
        snapshots, forks, the search index, the SQL tables, workflow executions and the free space of the stores. The
        path may already have been deleted. Requires admin rights."""

    @operation("GET", "events")
    def events(self, *, pattern: str | None = None, kind: str | None = None, actor: str | None = None,
            session: str | None = None, zone: str | None = None, after: str | None = None, cursor: str | None = None,
            durable: bool | None = None, wait: str | None = None, limit: int | None = None,
            ticket: str | None = None) -> m.EventPage:
        """Follow the changes in the zone: one event per change, in order and without gaps. By default, returns a page
        of the events after a position, and waits up to `wait` for the first event. To continue, pass the page's `next`
        as `after`. With `Accept: text/event-stream`, streams server-sent events. An event's id is its position, so a
        browser that reconnects resumes where it stopped. With `Accept: application/x-ndjson`, streams one event per
        line, and an empty line as a keep-alive."""

    @operation("GET", "exporters")
    def list_exporters(self) -> m.ExporterList:
        """List the exporters of the zone. Requires admin rights."""

    @operation("POST", "exporters", body=True)
    def create_exporter(self, name: str, url: str, *, actor: str | None = None, after: int | None = None,
            kinds: Sequence[str] | None = None, paths: Sequence[str] | None = None) -> m.Subscription:
        """Create an exporter that publishes the zone's changes to a message broker. Requires admin rights."""

    @operation("DELETE", "exporters/{name}")
    def remove_exporter(self, name: str) -> m.Subscription:
        """Remove an exporter. Requires admin rights."""

    @operation("PATCH", "files/{path}", body=True, retry="with_key")
    def set_attributes(self, path: PathArg, *, durability: Literal["sync", "relaxed"] | None = None,
            gid: int | None = None, if_match: str | None = None, mode: str | None = None,
            modified: datetime | None = None, size: int | None = None, uid: int | None = None) -> m.Changed:
        """Change the permission bits, owner, modification time or size."""

    @operation("GET", "find")
    def find(self, *, cursor: str | None = None, key: str | None = None, limit: int | None = None,
            path_prefix: PathArg | None = None, tag: str | None = None, value: str | None = None) -> m.EntryPage:
        """Find files and directories by tag or by custom metadata."""

    @operation("GET", "forks")
    def list_forks(self, *, cursor: str | None = None, limit: int | None = None,
            of: PathArg | None = None) -> m.ForkPage:
        """List the forks that you may see."""

    @operation("POST", "forks", body=True)
    def fork(self, from_: PathArg, to: PathArg, *, at: Point | None = None,
            durability: Literal["sync", "relaxed"] | None = None, parents: bool = False) -> m.Changed:
        """Fork a directory. The fork starts with the directory's current contents, and later changes to either one do
        not affect the other. No content is copied, so the cost does not depend on the size of the directory."""

    @operation("POST", "forks/update", body=True)
    def update_fork(self, fork: PathArg, *, discard: bool = False, dry_run: bool = False,
            durability: Literal["sync", "relaxed"] | None = None,
            strategy: Literal["report", "markers", "ours", "theirs"] | None = None) -> m.ForkUpdate:
        """Update a fork from its origin. The fork gets what has changed in the directory that was forked, and keeps its
        own changes."""

    @operation("POST", "gc")
    def gc(self, *, dry_run: bool = False) -> m.GcReport:
        """Remove history that retention policies no longer keep, and content that is no longer referenced. Requires
        admin rights."""

    @stream("GET", "glob")
    def glob(self, pattern: str, *, path: PathArg | None = None, at: Point | None = None,
            ignore: bool = False) -> Iterator[m.DirEntry]:
        """Find the paths that match a glob. The response streams the results as they are found, one JSON object per
        line."""

    @stream("GET", "grep")
    def grep(self, pattern: str, *, path: PathArg | None = None, after: int = 0, at: Point | None = None,
            before: int = 0, documents: bool = False, file_bytes_max: int | None = None,
            file_pattern: str | None = None, ignore: bool = False, ignore_case: bool = False, literal: bool = False,
            max_per_file: int | None = None, max_results: int | None = None, multi_line: bool = False,
            notices: bool = False, text: bool = False) -> Iterator[m.GrepMatch]:
        """Find the lines that match a regular expression. The response streams the results as they are found, one JSON
        object per line. If some files cannot be searched, the search continues, and the last line is an error that
        states how many were skipped. Without `documents` and `notices`, the header `x-nexus-skipped-documents` counts
        the documents whose text was not searched. If it ends with `+`, the search was still running, and a trailer of
        the same name has the final count."""

    @operation("GET", "groups")
    def list_groups(self) -> list[m.Group]:
        """List the groups and their members. Requires admin rights."""

    @operation("POST", "groups", body=True)
    def change_group(self, name: str, *, add: Sequence[str] | None = None,
            remove: Sequence[str] | None = None) -> m.Group:
        """Add members to a group, or remove them. A group exists as long as it has members. Requires admin rights."""

    @operation("POST", "hard-link", body=True, retry="with_key")
    def hard_link(self, existing: PathArg, path: PathArg, *,
            durability: Literal["sync", "relaxed"] | None = None) -> m.Changed:
        """Create a hard link to a file."""

    @operation("POST", "heartbeat", body=True)
    def heartbeat(self, *, busy: bool = False) -> m.Agent:
        """Report that the calling agent is alive. Send a heartbeat every 30 seconds."""

    @operation("GET", "hooks")
    def list_hooks(self) -> list[m.Hook]:
        """List the hooks of the zone, in the order in which they are called. Requires admin rights."""

    @operation("POST", "hooks", body=True)
    def add_hook(self, name: str, *, actions: Sequence[str] | None = None,
            on_failure: Literal["refuse", "allow"] | None = None, order: int = 0, paths: Sequence[str] | None = None,
            program: str | None = None, timeout_ms: int | None = None, url: str | None = None,
            when: Literal["before", "after"] | None = None) -> m.Hook:
        """Add a hook that calls a URL or a program before or after operations. Requires admin rights."""

    @operation("DELETE", "hooks/{name}")
    def remove_hook(self, name: str) -> m.Hook:
        """Remove a hook. Requires admin rights."""

    @operation("GET", "jobs")
    def list_jobs(self) -> list[m.Job]:
        """List all unfinished jobs and the last 100 finished ones, newest first. Requires admin rights."""

    @operation("POST", "jobs", body=True)
    def start_job(self, kind: Literal["verify", "gc", "rebuild_records", "sync_store"], *, dry_run: bool = False,
            path: PathArg | None = None) -> m.Job:
        """Start a background job: gc, verify, rebuild_records or sync_store. The job is stored. After a restart or a
        failover, it resumes from its last checkpoint. Requires admin rights."""

    @operation("POST", "jobs/import", body=True)
    def start_import(self, name: str, *, destination: str | None = None, foreign: bool = False, id: int | None = None,
            replace: bool = False) -> m.Job:
        """Start a background job that restores one zone from a backup in a bucket. Only administrators of the root zone
        may send this request. The job belongs to the root zone. Requires admin rights."""

    @operation("GET", "jobs/{id}")
    def job(self, id: str, *, wait_ms: int | None = None) -> m.Job:
        """Show the progress or result of a job. Requires admin rights."""

    @operation("POST", "jobs/{id}/cancel")
    def cancel_job(self, id: str) -> m.Job:
        """Cancel a job. Work that it has completed is not reverted. Requires admin rights."""

    @operation("POST", "jobs/{id}/pause")
    def pause_job(self, id: str) -> m.Job:
        """Pause a job as soon as it holds no resources that other work needs. Requires admin rights."""

    @operation("POST", "jobs/{id}/resume")
    def resume_job(self, id: str) -> m.Job:
        """Resume a paused job. Requires admin rights."""

    @operation("GET", "keys")
    def list_keys(self, *, cursor: str | None = None, limit: int | None = None) -> m.KeyPage:
        """List API keys, including revoked and expired ones. Requires admin rights."""

    @operation("POST", "keys", body=True)
    def create_key(self, name: str, id: str, rights: Literal["read-only", "read-write", "admin"], *,
            expires: datetime | None = None, kind: Literal["user", "agent", "system"] | None = None,
            other_prefixes: Sequence[str] | None = None, prefix: PathArg | None = None, propose: bool = False,
            zone: str | None = None) -> m.NewKey:
        """Create an API key. Requires admin rights."""

    @operation("DELETE", "keys/{key_id}")
    def revoke_key(self, key_id: str) -> m.Key:
        """Revoke an API key, with immediate effect."""

    @operation("GET", "keys/{key_id}")
    def get_key(self, key_id: str) -> m.Key:
        """Show the properties of an API key. Requires admin rights."""

    @operation("PATCH", "keys/{key_id}", body=True)
    def update_key(self, key_id: str, *, expires: datetime | None = ..., name: str | None = None,
            rights: Literal["read-only", "read-write", "admin"] | None = None) -> m.Key:
        """Change the name, rights or expiry of an API key. Omitted fields are left unchanged. Requires admin rights."""

    @operation("PUT", "keys/{key_id}/rate", body=True)
    def limit_key(self, key_id: str, *, rate: m.LimitKeyRateParam | None = None) -> m.Key:
        """Set the rate limit of an API key. Requires admin rights."""

    @operation("POST", "last-changes", body=True, retry="always")
    def last_changes(self, paths: Sequence[str], *, at: Point | None = None) -> list[m.LastChange]:
        """Show who last changed each of several files. A path is left out if it is missing or hidden, or if you cannot
        see its last commit in the log. Adding or removing an entry does not count as a change of its directory."""

    @operation("GET", "lineage")
    def lineage(self, path: PathArg, *, at: Point | None = None, cursor: str | None = None, depth: int | None = None,
            direction: str | None = None, limit: int | None = None) -> m.LineagePage:
        """Trace the sources of a file, and the files derived from it. The trace follows copies, edits, rollbacks,
        restores, merges and imports, even where files were renamed."""

    @operation("GET", "list")
    def list_directory(self, path: PathArg, *, at: Point | None = None, cursor: str | None = None,
            details: bool = False, limit: int | None = None, recursive: bool = False) -> m.EntryPage:
        """List a directory or a whole subtree, one page at a time."""

    @operation("GET", "locks")
    def list_locks(self, *, cursor: str | None = None, holder: str | None = None, limit: int | None = None,
            path_prefix: PathArg | None = None) -> m.LockPage:
        """List the locks that have holders or waiters."""

    @operation("POST", "locks", body=True)
    def acquire_lock(self, resource: str, ttl_ms: int, *, durability: Literal["sync", "relaxed"] | None = None,
            mode: str | None = None, permits: int | None = None, wait_ms: int = 0) -> m.Lease:
        """Acquire a lease on a lock. Waiters are served in order of arrival, and a cancelled request leaves the queue.
        To fence a change, send it with the header `x-nexus-fence: TOKEN RESOURCE`, percent-encoded, for up to 8 leases.
        The change fails with `conflict` unless all those leases are held when it is committed."""

    @operation("POST", "locks/extend", body=True)
    def extend_lock(self, resource: str, token: int, ttl_ms: int, *,
            durability: Literal["sync", "relaxed"] | None = None) -> m.Lease:
        """Extend a lease."""

    @operation("POST", "locks/force-unlock", body=True)
    def force_unlock(self, resource: str, *, token: int | None = None) -> m.Forced:
        """End the leases on a lock, regardless of who holds them. Ending another principal's lease requires admin
        rights. The unlock is recorded in the operation log."""

    @operation("POST", "locks/release", body=True)
    def release_lock(self, resource: str, token: int, *,
            durability: Literal["sync", "relaxed"] | None = None) -> m.CurrentRevision:
        """Release a lease."""

    @operation("GET", "locks/state")
    def inspect_lock(self, resource: str) -> m.LockState:
        """Show the holders and waiters of a lock."""

    @operation("GET", "log")
    def log(self, *, actor: str | None = None, cursor: str | None = None, in_parts: bool = False,
            key_id: str | None = None, kind: str | None = None, limit: int | None = None, newest_first: bool = False,
            on_behalf_of: str | None = None, operation: str | None = None, path_prefix: PathArg | None = None,
            program: str | None = None, request_id: str | None = None, session: str | None = None,
            since: Point | None = None, until: Point | None = None) -> m.LogPage:
        """List the commits in the zone's operation log, optionally filtered. The response is one page. If the request
        accepts `application/x-ndjson`, all matching commits are streamed, one per line."""

    @operation("DELETE", "memories")
    def forget(self, path: PathArg) -> m.Forgotten:
        """Erase a memory permanently, including from history, snapshots and forks. This cannot be undone."""

    @operation("PATCH", "memories", body=True)
    def update_memory(self, path: PathArg, *, if_match: str | None = None, importance: float | None = None,
            pinned: bool | None = None, state: Literal["active", "pending"] | None = None) -> m.Memory:
        """Change the approval state, pin or importance of a memory. An agent cannot approve a memory from its own chain
        of delegation."""

    @operation("POST", "memories", body=True)
    def remember(self, text: str, *, directory: PathArg | None = None, entities: Sequence[str] | None = None,
            forget_after: datetime | None = None, importance: float | None = None, kind: str | None = None,
            name: str | None = None, pending: bool = False, pinned: bool = False,
            relations: Sequence[m.MemoryRelationParam] | None = None,
            scope: Literal["mine", "agent", "user", "zone", "global", "all"] | None = None, source: str | None = None,
            supersedes: str | None = None, tags: Sequence[str] | None = None,
            valid_from: datetime | None = None) -> m.Remembered:
        """Store a memory for later tasks. If an equivalent memory already exists, the two are merged."""

    @operation("POST", "memories/consolidate", body=True)
    def consolidate_memories(self, query: str | None = None, *, directory: PathArg | None = None,
            dry_run: bool = False, keep: str | None = None, limit: int | None = None,
            paths: Sequence[str] | None = None,
            scope: Literal["mine", "agent", "user", "zone", "global", "all"] | None = None,
            similarity: float | None = None, state: Literal["active", "pending"] | None = None,
            text: str | None = None, unchanged_since: int | None = None, use_model: bool = False,
            wait_ms: int | None = None) -> m.Consolidation:
        """Find groups of related memories, merge them, or supersede those that are outdated. Without `text`, `keep` or
        `use_model`, nothing changes. Each change is one commit, which can be undone, and keeps the old memories as
        superseded."""

    @operation("DELETE", "memories/directories")
    def unregister_memories(self, path: PathArg) -> m.MemoryDirectories:
        """Unregister a memory directory, so that its files become ordinary files again. Requires admin rights."""

    @operation("GET", "memories/directories")
    def list_memory_directories(self) -> m.MemoryDirectories:
        """List the registered memory directories."""

    @operation("POST", "memories/directories", body=True)
    def register_memories(self, path: PathArg, *, description: str | None = None,
            name: str | None = None) -> m.MemoryDirectories:
        """Register a directory so that its files are treated as memories, like those below `/memories`. Anyone who may
        delete such a file can then also erase its history. Requires admin rights."""

    @operation("GET", "memories/graph")
    def memory_graph(self, *, at: datetime | None = None, depth: int | None = None, entity: str | None = None,
            scope: Literal["mine", "agent", "user", "zone", "global", "all"] | None = None) -> m.MemoryGraph:
        """Show the entities that memories are about, and the relations between them."""

    @operation("POST", "memories/recall", body=True, retry="always")
    def recall(self, query: str | None = None, *, at: datetime | None = None, directory: PathArg | None = None,
            entity: str | None = None, kind: str | None = None, limit: int | None = None,
            mode: Literal["both", "words", "meaning"] | None = None,
            scope: Literal["mine", "agent", "user", "zone", "global", "all"] | None = None,
            state: Literal["active", "pending"] | None = None, tags: Sequence[str] | None = None,
            tokens: int | None = None, wait_ms: int | None = None) -> m.Recollection:
        """Recall the memories that match a query, or the newest memories if there is no query."""

    @operation("POST", "merge", body=True)
    def merge(self, fork: PathArg, *, dry_run: bool = False, durability: Literal["sync", "relaxed"] | None = None,
            into: PathArg | None = None, only: Sequence[m.SelectedEntryParam] | None = None,
            resolutions: Sequence[m.MergeResolutionParam] | None = None, reviewed: str | None = None,
            strategy: Literal["report", "markers", "ours", "theirs"] | None = None) -> m.MergeReport:
        """Merge a fork. The changes made in the fork since it was created or last merged are applied to the directory
        that was forked. The merge is one atomic commit."""

    @operation("POST", "merge/review", body=True)
    def review_merge(self, fork: PathArg, *, cursor: str | None = None, diffs: bool = False,
            into: PathArg | None = None, limit: int | None = None, paths: Sequence[str] | None = None,
            resolutions: Sequence[m.MergeResolutionParam] | None = None,
            strategy: Literal["report", "markers", "ours", "theirs"] | None = None) -> m.MergeReview:
        """Show what a merge would change, without changing anything. Pass the `token`, or the `digest` of each chosen
        entry, to the merge. It then commits exactly what was shown, or nothing."""

    @operation("POST", "merge/texts", body=True, retry="always")
    def merge_texts(self, base: str, ours: str, theirs: str) -> m.MergedText:
        """Merge two versions of a text line by line, without changing any file. Each text may have at most 4 MiB."""

    @operation("GET", "metadata")
    def metadata(self, path: PathArg, *, at: Point | None = None) -> m.Metadata:
        """Show the custom metadata of a file or directory."""

    @operation("POST", "metadata", body=True, retry="with_key")
    def set_metadata(self, path: PathArg, *, durability: Literal["sync", "relaxed"] | None = None,
            remove: Sequence[str] | None = None, set: Mapping[str, str | bytes] | None = None) -> m.Changed:
        """Set and remove custom metadata, in one commit."""

    @operation("POST", "mkdir", body=True, retry="with_key")
    def mkdir(self, path: PathArg, *, durability: Literal["sync", "relaxed"] | None = None, exist_ok: bool = False,
            mode: str | None = None, parents: bool = False) -> m.Changed:
        """Create a directory."""

    @operation("DELETE", "mounts")
    def unmount_zone(self, path: PathArg, *, root_of: str | None = None) -> m.ZoneMount:
        """Remove a mount point. The mounted files are not affected."""

    @operation("GET", "mounts")
    def list_mounts(self, *, path: PathArg | None = None,
            only: Literal["all", "subzones", "borders", "earlier_splits"] | None = None,
            unchecked: bool = False) -> list[m.ZoneMount]:
        """List the mounts that you can see, including those inside mounted zones."""

    @operation("POST", "mounts", body=True)
    def mount_zone(self, source: str, path: PathArg, *, read_only: bool = False,
            root_of: str | None = None) -> m.ZoneMount:
        """Mount a directory of another zone, or one that a peer has offered. Mounting a zone requires an administrator
        of the root zone, and mounting a peer's directory requires an operator. The administrators of the mounting zone
        receive a role in a mounted zone; everybody else starts with none."""

    @operation("POST", "mounts/adopt", body=True)
    def adopt_zone(self, path: PathArg) -> m.ZoneMount:
        """Turn a zone that was split off into a subzone, which follows the roles and other rules above it. Whoever has
        a role above the directory then has it inside, unless the directory is restricted. Requires admin rights."""

    @operation("POST", "mounts/reconcile")
    def reconcile_mounts(self) -> m.Reconciled:
        """Finish interrupted mounts and unmounts in all zones, and report the zones that nothing mounts. Requires admin
        rights."""

    @operation("GET", "mounts/roots")
    def list_roots(self) -> list[m.ZoneMount]:
        """List the mounts that make up the composed roots of users and agents. Requires admin rights."""

    @operation("POST", "mounts/split", body=True)
    def split_zone(self, path: PathArg, *, independent: bool = False, name: str | None = None) -> m.ZoneSplit:
        """Turn a directory into a zone of its own, and mount that zone in its place. Paths stay the same, and earlier
        states remain readable by revision or time. The zone is a subzone, which keeps following the roles and other
        rules above it. Requires admin rights."""

    @stream("GET", "mounts/watch")
    def watch_tree(self, *, path: PathArg | None = None, actor: str | None = None, after: int | None = None,
            cursor: str | None = None, durable: bool = False, kind: str | None = None, pattern: str | None = None,
            session: str | None = None, subzones_only: bool = False) -> Iterator[m.TreeEvent]:
        """Watch the changes below a directory, including those in mounted zones. The response is an endless stream. The
        events of one zone arrive in order; there is no order between zones."""

    @operation("DELETE", "peers")
    def forget_peer(self, peer: str) -> list[m.ZoneShare]:
        """Forget a peer: end everything that is shared with it, and remove the roles of its guests. The request is
        refused while one of the peer's directories is mounted here."""

    @operation("GET", "peers")
    def list_peers(self) -> list[m.Peer]:
        """List the clusters whose directories this zone has joined, and ask each what it offers."""

    @operation("POST", "peers/choose", body=True)
    def choose_node(self, node: str) -> m.ChosenNode:
        """Choose between two nodes that act as the same site or peer, because one is a copy of the other. The other
        node is refused from then on. Requires admin rights."""

    @operation("POST", "peers/join", body=True)
    def join_zone(self, invitation: str, path: PathArg, peer: str, *, known_as: str | None = None,
            read_only: bool = False) -> m.ZoneMount:
        """Accept an invitation from another cluster, and mount the directory that it shares. The caller must be an
        operator."""

    @operation("POST", "peers/moved", body=True)
    def announce_move(self, *, fingerprint: str | None = None, url: str | None = None) -> m.ZoneLocation:
        """Tell peers that this zone has moved to another cluster. They follow at their next request. Requires admin
        rights."""

    @operation("DELETE", "peers/shares")
    def unshare_zone(self, share: str, *, peer: str | None = None) -> list[m.ZoneShare]:
        """End shares and invitations. The other side is refused from its next request."""

    @operation("GET", "peers/shares")
    def list_zone_shares(self) -> list[m.ZoneShare]:
        """List the directories of this zone that other zones and peers mount, and the open invitations."""

    @operation("POST", "peers/shares", body=True)
    def share_zone(self, path: PathArg, *, everyone: bool = False, expires: datetime | None = None,
            fingerprint: str | None = None, peer: str | None = None, read_only: bool = False,
            role: Literal["viewer", "editor", "owner", "denied"] | None = None, url: str | None = None) -> m.Invitation:
        """Share a directory with another cluster, and return a one-time invitation. The caller must be an operator who
        owns the directory."""

    @operation("GET", "playbooks")
    def list_playbooks(self) -> m.Playbooks:
        """List all playbooks."""

    @operation("GET", "playbooks/{name}")
    def playbook(self, name: str) -> m.Playbook:
        """Show a playbook with its entries."""

    @operation("POST", "playbooks/{name}", body=True)
    def update_playbook(self, name: str, *, deltas: Sequence[m.UpdatePlaybookDeltasParam] | None = None,
            description: str | None = None) -> m.Playbook:
        """Apply changes to a playbook atomically, and create the playbook if it does not exist. Concurrent changes by
        others are preserved."""

    @operation("GET", "plugins")
    def list_plugins(self) -> list[m.PluginInfo]:
        """List the enabled plugins."""

    @operation("POST", "plugins", body=True)
    def enable_plugin(self, directory: PathArg, *, hosts: Sequence[str] | None = None, key_id: str | None = None,
            settings: Mapping[str, str] | None = None, write: Sequence[str] | None = None) -> m.PluginInfo:
        """Enable the plugin in a directory of the zone, using its current files. Requires admin rights."""

    @operation("DELETE", "plugins/{name}")
    def disable_plugin(self, name: str) -> m.PluginInfo:
        """Disable a plugin. Requires admin rights."""

    @operation("POST", "plugins/{name}/call", body=True)
    def call_plugin(self, name: str, command: str, *, arguments: Sequence[str] | None = None) -> m.PluginOutput:
        """Run a plugin command. It can use only files that both you and the plugin may use."""

    @operation("GET", "problems")
    def list_problems(self, *, check: bool = False) -> list[m.HealthProblem]:
        """List what is wrong with the zone. In the root zone, the list also covers the node, the other members of its
        cluster, and the zones that they have had open. Requires admin rights."""

    @operation("GET", "proposals")
    def list_proposals(self, *, cursor: str | None = None, limit: int | None = None) -> m.ProposalPage:
        """List the proposals that wait for a review. The list is for people. It has the proposals with at least one
        change that you may make yourself."""

    @operation("POST", "proposals/accept", body=True)
    def accept_proposal(self, id: str, *, comment: str | None = None,
            only: Sequence[m.SelectedEntryParam] | None = None,
            resolutions: Sequence[m.MergeResolutionParam] | None = None, reviewed: str | None = None,
            strategy: Literal["report", "markers", "ours", "theirs"] | None = None) -> m.DecidedProposal:
        """Accept the changes of a proposal that you have reviewed. Only a person can accept, and only changes that they
        may make themselves. The request fails with `conflict` if the result is no longer the one that was reviewed."""

    @operation("GET", "proposals/own")
    def get_own_proposal(self) -> m.Proposal:
        """Show the proposal of your key, with the verdicts and comments of its reviewers."""

    @operation("POST", "proposals/reject", body=True)
    def reject_proposal(self, id: str, version: str, *, comment: str | None = None) -> m.DecidedProposal:
        """Reject a proposal, and drop its changes. Only a person who may make all its changes can reject it."""

    @operation("POST", "proposals/return", body=True)
    def return_proposal(self, id: str, comment: str) -> m.DecidedProposal:
        """Send a proposal back to its author with a comment. Its changes are kept."""

    @operation("POST", "proposals/review", body=True, retry="always")
    def review_proposal(self, id: str, *, cursor: str | None = None, diffs: bool = False, limit: int | None = None,
            paths: Sequence[str] | None = None, resolutions: Sequence[m.MergeResolutionParam] | None = None,
            strategy: Literal["report", "markers", "ours", "theirs"] | None = None) -> m.ProposalReview:
        """Show what accepting a proposal would change."""

    @operation("POST", "proposals/submit", body=True)
    def submit_proposal(self, title: str) -> m.Proposal:
        """Ask for a review of the changes that your key has proposed."""

    @operation("GET", "proposing-keys")
    def list_proposing_keys(self) -> m.ProposingKeys:
        """List the read-only keys that can also propose changes: yours, and those that you delegated. Administrators
        see all."""

    @operation("GET", "public-links")
    def list_public_links(self) -> list[m.PublicLink]:
        """List the public links that you created. Administrators see all links."""

    @operation("POST", "public-links", body=True)
    def create_public_link(self, path: PathArg, *, password: str | None = None,
            until: datetime | None = None) -> m.PublicLink:
        """Create a URL at which a file or directory can be read without an API key. Only its owners may do this. The
        link shows whatever you may read at that path at the time of each request."""

    @operation("DELETE", "public-links/{id}")
    def revoke_public_link(self, id: str) -> m.PublicLink:
        """Revoke a public link, with immediate effect. Its creator and the owners of the shared path may do this."""

    @operation("GET", "queues")
    def list_queues(self, *, cursor: str | None = None, limit: int | None = None,
            path_prefix: PathArg | None = None) -> m.TaskQueuePage:
        """List the work queues that the caller may use in one zone."""

    @operation("POST", "queues/clear", body=True)
    def clear_queue(self, queue: PathArg, *,
            state: Literal["waiting", "running", "done", "failed", "cancelled"] | None = None) -> m.TaskQueue:
        """Delete the tasks of a work queue permanently."""

    @operation("POST", "queues/share", body=True)
    def share_queue(self, queue: PathArg, submitters: Sequence[str], workers: Sequence[str]) -> m.TaskQueue:
        """Set who may use a work queue, besides its creator and administrators. Both lists are replaced. A name is
        `user:NAME`, `agent:NAME` or `everyone`. Each principal also needs the right to write to the directory."""

    @operation("GET", "quotas")
    def list_quotas(self, *, path: PathArg | None = None) -> list[m.QuotaUse]:
        """List the quotas that apply to a path, and how much of each is used. An administrator also gets the quotas of
        the directories below the path."""

    @operation("PATCH", "quotas", body=True)
    def set_quota(self, path: PathArg, *, bytes: int | None = None, files: int | None = None,
            storage: int | None = None) -> list[m.QuotaUse]:
        """Change the quota of a directory, or with the path `/` of the whole zone. An omitted limit stays as it is, and
        0 removes a limit. Data that already exceeds a new limit is kept but cannot grow. Returns the quotas that now
        apply to the directory. Requires admin rights."""

    @operation("GET", "quotas/check")
    def check_space(self, path: PathArg, size: int, *, append: bool = False) -> list[m.QuotaUse]:
        """Check that a content of a given size would fit into the quotas, without sending it. Fails with the error that
        the write would get, and otherwise returns the quotas that apply. No space is reserved."""

    @operation("GET", "records")
    def records_status(self) -> m.RecordsStatus:
        """Show how up to date the SQL tables are. Requires admin rights."""

    @operation("POST", "records/rebuild")
    def rebuild_records(self) -> m.RecordsStatus:
        """Rebuild the SQL tables from the zone, in the background. Requires admin rights."""

    @operation("GET", "records/wait")
    def wait_for_records(self, *, revision: int | None = None, timeout_ms: int | None = None) -> m.RecordsStatus:
        """Wait until the SQL tables include a revision. Requires admin rights."""

    @operation("GET", "refusals")
    def list_refusals(self, *, actor: str | None = None, limit: int | None = None) -> list[m.Refusal]:
        """List denied requests, newest first. Requires admin rights."""

    @operation("GET", "relations")
    def read_relations(self, *, cursor: str | None = None, limit: int | None = None, object: str | None = None,
            subject: str | None = None) -> m.RelationPage:
        """List the stored relationships, without evaluating permissions. Requires admin rights."""

    @operation("POST", "relations", body=True)
    def write_relations(self, *, delete: Sequence[str] | None = None,
            write: Sequence[str] | None = None) -> m.CurrentRevision:
        """Write and delete relationships, such as `report:plan#reader@user:ann`, in one commit. Requires admin
        rights."""

    @operation("GET", "relations/changes")
    def watch_relations(self, *, after: int | None = None) -> m.RelationChanges:
        """List the changes to relationships, roles and groups after a revision. The request waits up to 30 seconds for
        a change. Requires admin rights."""

    @operation("POST", "relations/check", body=True)
    def check_relations(self, questions: Sequence[str], *, facts: str | None = None) -> list[m.Verdict]:
        """Check whether subjects have permissions, and return the reasons for each result. Requires admin rights."""

    @operation("GET", "relations/expand")
    def expand_relation(self, question: str) -> m.RelationExpansion:
        """Expand a permission on an object by one level, to show how it is composed. Requires admin rights."""

    @operation("GET", "relations/lookup")
    def look_up_relations(self, question: str, *, cursor: str | None = None, facts: str | None = None,
            limit: int | None = None) -> m.RelationPage:
        """List the objects on which a subject has a permission, or the subjects that have a permission on an object.
        Requires admin rights."""

    @operation("GET", "relations/schema")
    def get_relation_schema(self) -> m.RelationSchema:
        """Show the schema that defines the object types for relationships. Requires admin rights."""

    @operation("PUT", "relations/schema", body=True)
    def set_relation_schema(self, definitions: str) -> m.CurrentRevision:
        """Replace the zone's own type definitions. The request fails if an existing relationship does not fit the new
        schema. Requires admin rights."""

    @operation("POST", "rename", body=True, retry="with_key")
    def rename(self, from_: PathArg, to: PathArg, *, durability: Literal["sync", "relaxed"] | None = None,
            if_match: str | None = None, parents: bool = False,
            replace: Literal["allow", "refuse", "exchange"] | None = None) -> m.Changed:
        """Rename a file or a whole tree, in one commit."""

    @operation("POST", "restore", body=True)
    def restore(self, path: PathArg, at: Point, *, allow_job: bool = False, cross_mounts: bool = False,
            dry_run: bool = False, durability: Literal["sync", "relaxed"] | None = None, only_deleted: bool = False,
            paths: Sequence[str] | None = None, restore_times: bool = False) -> m.UndoReport:
        """Restore a directory, selected paths in it, or a file to an earlier state. Entries added since then are
        removed, deleted entries are restored, and moved entries get their old names back. The restore is one operation,
        which can be undone."""

    @operation("DELETE", "retention")
    def remove_retention(self, pattern: str) -> list[m.RetentionPolicy]:
        """Remove a retention policy. History that was already deleted is not restored. Requires admin rights."""

    @operation("GET", "retention")
    def list_retention(self) -> list[m.RetentionPolicy]:
        """List the retention policies. Requires admin rights."""

    @operation("PUT", "retention", body=True)
    def set_retention(self, pattern: str, *, keep: m.SetRetentionKeepParam | None = None,
            max_age_ms: int | None = None, max_versions: int | None = None) -> m.RetentionPolicy:
        """Set how much history is kept for the paths that match a pattern. A policy without limits or thinning keeps
        everything. If several policies match a path, the most specific one applies. If none matches, everything is
        kept. Requires admin rights."""

    @operation("POST", "retention/run")
    def run_retention(self, *, dry_run: bool = False) -> m.CompactReport:
        """Apply the retention policies now, and delete the history that they no longer keep. Requires admin rights."""

    @operation("GET", "revision")
    def revision(self) -> m.CurrentRevision:
        """Show the latest revision of the zone."""

    @operation("POST", "rollback", body=True)
    def rollback(self, path: PathArg, version: int, *,
            durability: Literal["sync", "relaxed"] | None = None) -> m.Changed:
        """Restore an earlier version of a file as its newest version."""

    @operation("POST", "s3/credentials", body=True)
    def create_s3_credential(self, *, expires: datetime | None = None, host: str | None = None,
            session: str | None = None) -> m.S3Credential:
        """Create a credential with which S3 clients act as your API key. The credential ends when your key does. It is
        listed among your delegations, and can be revoked like a key."""

    @operation("GET", "saves")
    def saves(self, path: PathArg, *, before: int | None = None, limit: int | None = None) -> list[m.Save]:
        """List the saves of a file, newest first. A save is one change of the file's content, however many operations a
        program needed for it. The list follows the file through renames, and through editors that replace it with a new
        file."""

    @operation("POST", "scim-tokens", body=True)
    def create_scim_token(self, *, expires: datetime | None = None) -> m.NewKey:
        """Create a token with which an external directory manages users and groups at `/scim/v2`. The token is accepted
        nowhere else. It is listed and revoked like an API key. Requires admin rights."""

    @operation("POST", "search", body=True, retry="always")
    def search(self, query: str, *, at: Point | None = None, include: Sequence[str] | None = None,
            limit: int | None = None, mode: Literal["both", "words", "meaning"] | None = None,
            one_per_file: bool = False, path: PathArg | None = None, rerank: bool = False,
            wait_ms: int | None = None) -> m.SearchAnswer:
        """Search files and documents for passages, by keywords and by meaning. Only files that you may read are
        searched, and other files do not affect the ranking."""

    @operation("GET", "search/status")
    def search_status(self, *, path: PathArg | None = None, wait_ms: int | None = None) -> m.SearchStatus:
        """Show the progress of the search index, and which of your files are not searched."""

    @operation("POST", "sessions", body=True)
    def sign_in(self, user: str, password: str) -> m.NewKey:
        """Sign in with a password. The request needs no API key, and returns one that is valid for 12 hours."""

    @operation("DELETE", "shares")
    def unshare(self, path: PathArg, with_: str) -> m.Sharing:
        """Revoke the role that a subject was granted on a file or directory."""

    @operation("GET", "shares")
    def who(self, path: PathArg, *, origin: bool = False) -> m.Sharing:
        """Show who has which role on a file or directory, and where each role was granted."""

    @operation("POST", "shares", body=True)
    def share(self, path: PathArg, with_: str, *, role: Literal["viewer", "editor", "owner", "denied"] | None = None,
            until: datetime | None = None) -> m.Sharing:
        """Grant a role on a file or directory, replacing the subject's existing role there. Only owners may share. The
        role applies from the next request, and follows the file through renames."""

    @operation("POST", "shares/restrict", body=True)
    def restrict(self, path: PathArg, *, lift: bool = False) -> m.Sharing:
        """Restrict a directory, so that it is visible only to administrators and to those it is shared with. Roles
        granted on its parent directories do not apply inside it. The caller remains an owner."""

    @operation("GET", "shares/why")
    def why(self, path: PathArg, subject: str, *,
            role: Literal["viewer", "editor", "owner", "denied"] | None = None) -> m.Verdict:
        """Explain why a subject does or does not have a role on a file or directory. Anyone may check their own access.
        Owners may also check the access of others."""

    @operation("DELETE", "sites")
    def remove_site(self, zone: str, *, force: bool = False, site: str | None = None) -> m.ZoneStatus:
        """Remove a site from a zone, leave the zone, or withdraw an invitation. The site keeps its copy as an
        independent zone. The caller must administer the root zone. Requires admin rights."""

    @operation("GET", "sites")
    def get_zone_status(self, zone: str) -> m.ZoneStatus:
        """Show the consistency mode of a zone, its copies and their lag. Requires admin rights."""

    @operation("PUT", "sites/consistency", body=True)
    def set_consistency(self, zone: str, mode: Literal["strong", "async", "eventual"]) -> m.ZoneStatus:
        """Change the consistency mode of a zone, at all of its sites. The zone stays in use. The caller must administer
        the root zone. Requires admin rights."""

    @operation("POST", "sites/invitations", body=True)
    def share_replica(self, path: PathArg, *, expires: datetime | None = None, fingerprint: str | None = None,
            known_as: str | None = None, peer: str | None = None, url: str | None = None) -> m.ReplicaInvitation:
        """Invite another site to keep a full copy of a zone, as an equal. That site will hold all of the zone's bytes,
        whatever the roles say, and must be trusted with them. The caller must administer the root zone. Requires admin
        rights."""

    @operation("POST", "sites/join", body=True)
    def join_replica(self, invitation: str, *, fingerprint: str | None = None, known_as: str | None = None,
            path: PathArg | None = None, url: str | None = None, witness: bool = False) -> m.ZoneStatus:
        """Accept an invitation to keep a copy of a zone, and mount that copy. The caller must administer the root zone.
        Repeat the request to finish an interrupted join. Requires admin rights."""

    @operation("GET", "sites/wait")
    def wait_for_replication(self, path: PathArg, *, level: Literal["local", "quorum", "all"] | None = None,
            revision: int | None = None, wait_ms: int | None = None) -> m.Replicated:
        """Wait until the changes in a zone have reached more of its copies."""

    @operation("GET", "skills")
    def list_skills(self, query: str | None = None, *, tier: Literal["workspace", "shared", "system"] | None = None,
            workspace: str | None = None) -> m.SkillList:
        """List the skills that you can use, or search for those that fit a task."""

    @operation("GET", "skills/export")
    def export_skill(self, name: str, *, dependencies: bool = False, workspace: str | None = None) -> m.SkillArchive:
        """Export a skill as a zip archive."""

    @operation("POST", "skills/import", body=True)
    def import_skills(self, zip: str | bytes, *, dry_run: bool = False, replace: bool = False,
            tier: Literal["workspace", "shared", "system"] | None = None, workspace: str | None = None) -> m.SkillList:
        """Install the skills in a zip archive. Either all are installed or none is."""

    @operation("POST", "skills/install", body=True)
    def install_skill(self, name: str, *, rename: str | None = None, replace: bool = False,
            tier: Literal["workspace", "shared", "system"] | None = None, workspace: str | None = None) -> m.SkillList:
        """Install a skill by copying it into a tier, together with any missing dependencies."""

    @operation("GET", "skills/one")
    def skill(self, name: str, *, tier: Literal["workspace", "shared", "system"] | None = None,
            workspace: str | None = None) -> m.Skill:
        """Show a skill with its files and any problems."""

    @operation("GET", "skills/proposals")
    def list_skill_proposals(self) -> m.SkillProposals:
        """List the skill proposals and their status."""

    @operation("POST", "skills/proposals", body=True)
    def publish_skill(self, name: str, *, comment: str | None = None, workspace: str | None = None) -> m.SkillProposal:
        """Propose a skill for the shared tier. It is installed there once someone else approves it."""

    @operation("POST", "skills/proposals/{id}", body=True)
    def decide_skill(self, id: str, *, approve: bool = False, reason: str | None = None) -> m.SkillProposal:
        """Approve or reject a proposed skill. This requires admin rights or write access to `/skills/shared`. An agent
        cannot approve a skill from its own chain of delegation, and only administrators may approve their own
        proposals."""

    @operation("GET", "snapshots")
    def list_snapshots(self, *, path: PathArg | None = None, cursor: str | None = None, limit: int | None = None,
            tag: str | None = None) -> m.SnapshotPage:
        """List snapshots, ordered by name."""

    @operation("POST", "snapshots", body=True)
    def create_snapshot(self, path: PathArg, *, cross_mounts: bool = False, description: str | None = None,
            expires: datetime | None = None, name: str | None = None, pinned: bool = False,
            tags: Sequence[str] | None = None) -> m.Snapshot:
        """Create a snapshot of a directory. A snapshot copies nothing, so its cost does not depend on the number of
        files. Its name is accepted wherever a request takes `at`."""

    @operation("DELETE", "snapshots/{name}")
    def delete_snapshot(self, name: str, *, path: PathArg | None = None) -> m.Snapshot:
        """Delete a snapshot, which must not be pinned."""

    @operation("GET", "snapshots/{name}")
    def get_snapshot(self, name: str, *, path: PathArg | None = None) -> m.Snapshot:
        """Show a snapshot."""

    @operation("PATCH", "snapshots/{name}", body=True)
    def update_snapshot(self, name: str, *, description: str | None = None, expires: datetime | None = ...,
            path: PathArg | None = None, pinned: bool | None = None, tags: Sequence[str] | None = None) -> m.Snapshot:
        """Change the description, tags, pin or expiry of a snapshot. Omitted fields are left unchanged."""

    @operation("POST", "sql", body=True)
    def sql(self, sql: str, *, cross_mounts: bool = False, limit: int | None = None, no_mounts: bool = False,
            stale: bool = False, timeout_ms: int | None = None) -> m.SqlAnswer:
        """Run a SQL query over files, metadata, tags, operations, versions and snapshots. The query must be a single
        SELECT, and cannot change anything. `sql_schema` returns the tables and the SQL dialect. The result reflects
        every change that was acknowledged before the request. Requires admin rights."""

    @operation("GET", "sql/schema")
    def sql_schema(self) -> m.SqlSchema:
        """List the tables and columns that SQL queries can use. Requires admin rights."""

    @operation("GET", "stat")
    def stat(self, path: PathArg, *, at: Point | None = None, no_follow: bool = False) -> m.Stat:
        """Show the attributes of a file, directory or link."""

    @operation("GET", "storage")
    def storage_usage(self, *, path: PathArg | None = None) -> m.StorageUsage:
        """Show what takes the zone's storage, and what would free it. This reads all metadata of the zone, so its
        duration grows with the zone. Requires admin rights."""

    @operation("DELETE", "store-accounts")
    def revoke_account(self, email: str, provider: str) -> m.RevokedAccount:
        """Delete a connected account's token, and revoke it at the provider."""

    @operation("GET", "store-accounts")
    def list_accounts(self) -> list[m.StoreAccount]:
        """List your connected accounts. An administrator sees everyone's."""

    @operation("POST", "store-accounts", body=True)
    def connect_account(self, provider: str, redirect_uri: str, code: str, state: str) -> m.StoreAccount:
        """Finish connecting your account, or renew it. The zone's administrators can then attach its folders."""

    @operation("POST", "store-accounts/authorize", body=True)
    def authorize_account(self, provider: str, redirect_uri: str) -> m.AccountAuthorization:
        """Begin to connect your account at Google, Microsoft or Dropbox."""

    @operation("POST", "store-accounts/check", body=True)
    def check_account(self, provider: str, email: str) -> m.StoreAccount:
        """Check that a connected account works, by renewing its access token."""

    @operation("GET", "store-accounts/providers")
    def list_account_providers(self) -> list[m.AccountProvider]:
        """List the providers whose accounts can be connected for attached stores."""

    @operation("DELETE", "stores")
    def unmount_store(self, path: PathArg) -> m.StoreMount:
        """Detach a store from the tree. Nothing is deleted from the store. Requires admin rights."""

    @operation("GET", "stores")
    def list_stores(self, *, check: bool = False) -> list[m.StoreMount]:
        """List the attached stores. Requires admin rights."""

    @operation("POST", "stores", body=True)
    def mount_store(self, path: PathArg, store: str, *, fresh_ms: int | None = None,
            read_only: bool = False) -> m.StoreMount:
        """Attach an external bucket or folder as a directory, keeping its own layout. Its objects appear as files under
        their own names, and other programs can continue to use it. Writes below the directory go to the store. External
        changes become visible within `fresh_ms`. Requires admin rights."""

    @operation("POST", "stores/sync", body=True)
    def sync_store(self, path: PathArg, *, shallow: bool = False) -> m.StoreSync:
        """Scan an attached store, or a directory in it, for changes made by other programs. Requires admin rights."""

    @operation("POST", "symlink", body=True, retry="with_key")
    def symlink(self, target: str, path: PathArg, *, durability: Literal["sync", "relaxed"] | None = None) -> m.Changed:
        """Create a symbolic link."""

    @operation("POST", "sync")
    def sync(self) -> m.CurrentRevision:
        """Make all changes acknowledged so far durable."""

    @operation("GET", "tags")
    def tags(self, path: PathArg, *, at: Point | None = None) -> m.Tags:
        """Show the tags of a file or directory."""

    @operation("POST", "tags", body=True, retry="with_key")
    def set_tags(self, path: PathArg, *, add: Sequence[str] | None = None,
            durability: Literal["sync", "relaxed"] | None = None, remove: Sequence[str] | None = None) -> m.Changed:
        """Add and remove tags, in one commit."""

    @operation("GET", "tasks")
    def list_tasks(self, queue: PathArg, *, cursor: str | None = None, limit: int | None = None,
            state: Literal["waiting", "running", "done", "failed", "cancelled"] | None = None) -> m.TaskPage:
        """List the tasks of a work queue, grouped by state. A caller who may only submit sees only its own tasks."""

    @operation("POST", "tasks", body=True, retry="with_key")
    def submit_task(self, queue: PathArg, payload: Any, *, capabilities: Sequence[str] | None = None,
            delay_ms: int | None = None, idempotency_key: str | None = None, max_attempts: int | None = None,
            not_before: str | None = None, priority: int = 0, retry_delay_ms: int | None = None) -> m.Task:
        """Submit a task to the work queue of a directory."""

    @operation("POST", "tasks/batch", body=True, retry="with_key")
    def submit_tasks(self, tasks: Sequence[m.SubmitTaskParam]) -> m.SubmittedTasks:
        """Submit several tasks to one work queue, in one commit."""

    @operation("POST", "tasks/cancel", body=True)
    def cancel_task(self, queue: PathArg, id: str) -> m.Task:
        """Cancel a waiting or running task."""

    @operation("POST", "tasks/complete", body=True, retry="with_key")
    def complete_task(self, queue: PathArg, id: str, token: int, *, result: Any | None = None,
            steps: Sequence[m.WriteStepParam | m.RemoveStepParam | m.RenameStepParam | m.MkdirStepParam | m.CopyStepParam] | None = None) -> m.CompletedTask:
        """Complete a leased task, and write its files in the same commit. Nothing changes unless the lease is still
        held. Repeating the request changes nothing."""

    @operation("POST", "tasks/fail", body=True, retry="with_key")
    def fail_task(self, queue: PathArg, id: str, token: int, error: str, *, hand_back: bool = False,
            permanent: bool = False) -> m.Task:
        """Report that an attempt at a leased task has failed. The task is tried again after a pause, or set aside if
        this was its last attempt."""

    @operation("POST", "tasks/heartbeat", body=True, retry="with_key")
    def heartbeat_task(self, queue: PathArg, id: str, token: int, *, lease_ms: int | None = None) -> m.Task:
        """Extend the lease of a task. A conflict means that the lease has ended, and that the work should stop."""

    @operation("POST", "tasks/next", body=True, retry="with_key")
    def next_task(self, queue: PathArg, *, capabilities: Sequence[str] | None = None, lease_ms: int | None = None,
            wait_ms: int = 0) -> m.TakenTask:
        """Take the next task from a work queue, and lease it. Before the lease expires, call `heartbeat_task`,
        `complete_task` or `fail_task` with the task's `id` and `token`."""

    @operation("POST", "tasks/retry", body=True)
    def retry_task(self, queue: PathArg, id: str) -> m.Task:
        """Put a failed or cancelled task back in its queue, with all its attempts."""

    @operation("GET", "tasks/state")
    def get_task(self, queue: PathArg, id: str, *, wait_ms: int = 0) -> m.Task:
        """Get the state and result of a task."""

    @operation("GET", "text")
    def read_text(self, path: PathArg, *, at: Point | None = None) -> m.FileText:
        """Read the text of a document: PDF, Word, Excel, PowerPoint, HTML, e-mail, a notebook, or text in any
        encoding."""

    @operation("GET", "trajectories")
    def list_trajectories(self, *, by: str | None = None, kind: str | None = None, limit: int | None = None,
            needs_relearning: bool = False, status: str | None = None) -> m.Trajectories:
        """List the newest trajectories, without their steps."""

    @operation("POST", "trajectories", body=True)
    def start_trajectory(self, task: str, *, kind: str | None = None) -> m.Trajectory:
        """Start a trajectory, which records what you do for a task."""

    @operation("GET", "trajectories/{id}")
    def trajectory(self, id: str) -> m.Trajectory:
        """Show a trajectory with all of its events."""

    @operation("POST", "trajectories/{id}", body=True)
    def add_to_trajectory(self, id: str, event: m.AddToTrajectoryEventParam) -> m.Trajectory:
        """Add a step, an end event or feedback to a trajectory."""

    @operation("POST", "trajectories/{id}/reflect")
    def reflect(self, id: str) -> m.Lessons:
        """Extract lessons from a trajectory with the node's language model. The lessons are stored as memories that
        await approval."""

    @operation("POST", "undo", body=True)
    def undo(self, *, actor: str | None = None, allow_job: bool = False, diff: bool = False,
            discard: Sequence[str] | None = None, dry_run: bool = False,
            durability: Literal["sync", "relaxed"] | None = None, from_: int | None = None,
            on_conflict: Literal["abort", "skip", "force"] | None = None, operation: int | None = None,
            path_prefix: PathArg | None = None, paths: Sequence[str] | None = None, restore_times: bool = False,
            save: int | None = None, session: str | None = None, since: Point | None = None,
            sub_agents: Sequence[str] | None = None, to: int | None = None, until: Point | None = None) -> m.UndoReport:
        """Undo operations. The operations are reverted by a new operation, which can itself be undone. Select them with
        one of `operation`, `save`, `from` and `to`, `session` or `actor`. The request fails with `already_exists` if
        the operation is already undone, with `not_found` if there is nothing to undo, and with `conflict` if later work
        by others depends on it and `on_conflict` is `abort`."""

    @operation("GET", "undo/jobs/{id}")
    def undo_job(self, id: str, *, path: PathArg | None = None, wait_ms: int | None = None) -> m.UndoJob:
        """Show the progress or result of a large undo or restore. Only the key that started the job, and the
        administrators of its zone, can see it."""

    @operation("GET", "uploads")
    def list_uploads(self, *, all: bool = False, cursor: str | None = None, limit: int | None = None) -> m.UploadPage:
        """List the unfinished uploads of your API key, or of the whole zone."""

    @operation("POST", "uploads/{id}/cancel")
    def cancel_upload(self, id: int) -> m.UnfinishedUpload:
        """Cancel an unfinished upload, and delete the data that it has received. Cancelling the upload of another API
        key requires admin rights."""

    @operation("GET", "usage")
    def usage(self, path: PathArg, *, at: Point | None = None) -> m.Usage:
        """Count the files and bytes in a subtree. Use `/` for the whole zone."""

    @operation("GET", "users")
    def list_users(self) -> list[m.User]:
        """List user accounts, including deleted ones. Requires admin rights."""

    @operation("POST", "users", body=True)
    def create_user(self, name: str, *, email: str | None = None,
            rights: Literal["read-only", "read-write", "admin"] | None = None, subject: str | None = None) -> m.User:
        """Create a user account. Existing keys for this user name become keys of the account. Requires admin rights."""

    @operation("DELETE", "users/{name}")
    def delete_user(self, name: str) -> m.User:
        """Delete a user account, and end its keys, shares with other nodes, locks and tasks. The user's files remain,
        and the name cannot be reused. Requires admin rights."""

    @operation("PATCH", "users/{name}", body=True)
    def update_user(self, name: str, *, disabled: bool | None = None, email: str | None = None,
            rights: Literal["read-only", "read-write", "admin"] | None = None, scim_name: str | None = None,
            subject: str | None = None) -> m.User:
        """Change a user account. The change applies from the user's next request. Requires admin rights."""

    @operation("POST", "users/{name}/offboard", body=True)
    def offboard_user(self, name: str, *, dry_run: bool = False, successor: str | None = None) -> m.Offboarding:
        """End all access of a person who leaves, in every zone, and hand over what they owned. The account is disabled,
        and none of its credentials ever works again. Repeat the request until `unreached` is empty. Requires admin
        rights."""

    @operation("PUT", "users/{name}/password", body=True)
    def set_password(self, name: str, password: str, *, current: str | None = None) -> m.User:
        """Set a user's password, and end that user's logins."""

    @stream("POST", "verify")
    def verify(self) -> Iterator[m.VerifyProgress]:
        """Read all stored data and check it against its hashes. The response streams progress reports, one JSON object
        per line. Requires admin rights."""

    @operation("GET", "versions")
    def versions(self, path: PathArg, *, before: int | None = None, limit: int | None = None) -> list[m.Version]:
        """List the versions of a file, newest first."""

    @operation("GET", "webhooks")
    def list_webhooks(self) -> list[m.Subscription]:
        """List your webhooks. Administrators see all webhooks."""

    @operation("POST", "webhooks", body=True)
    def create_webhook(self, name: str, url: str, *, actor: str | None = None, after: int | None = None,
            kinds: Sequence[str] | None = None, paths: Sequence[str] | None = None) -> m.Subscription:
        """Create a webhook that sends the changes that you may see to a URL, in signed requests."""

    @operation("DELETE", "webhooks/{name}")
    def remove_webhook(self, name: str) -> m.Subscription:
        """Remove a webhook and its delivery history."""

    @operation("GET", "webhooks/{name}/deliveries")
    def list_deliveries(self, name: str, *, cursor: str | None = None, limit: int | None = None,
            state: Literal["retrying", "delivered", "dead"] | None = None) -> m.DeliveryPage:
        """List the deliveries of a webhook, with the responses."""

    @operation("POST", "webhooks/{name}/replay", body=True)
    def replay_webhook(self, name: str, *, after: int | None = None, dead: bool = False) -> m.Subscription:
        """Resume a webhook that was disabled, and resend events."""

    @operation("POST", "webhooks/{name}/rotate", body=True)
    def rotate_webhook_secret(self, name: str, *, overlap_seconds: int | None = None) -> m.Subscription:
        """Generate a new signing secret for a webhook."""

    @operation("GET", "whoami")
    def whoami(self) -> m.Identity:
        """Show the identity and rights of your API key."""

    @operation("GET", "workflows")
    def list_workflows(self, *, path: PathArg | None = None) -> list[m.Workflow]:
        """List the workflows below a directory, whether or not they are enabled."""

    @operation("GET", "workflows/approvals")
    def list_approvals(self, *, cursor: str | None = None, limit: int | None = None) -> m.ApprovalPage:
        """List the approvals that workflow executions are waiting for and that are addressed to you."""

    @operation("POST", "workflows/approvals/decide", body=True)
    def decide_approval(self, id: str, approve: bool, *, comment: str | None = None) -> m.Approval:
        """Approve or reject a step of a workflow execution. Only a person can do this."""

    @operation("POST", "workflows/cancel", body=True)
    def cancel_workflow_run(self, id: int) -> m.WorkflowRun:
        """Cancel a workflow execution. The effects of its finished steps are not reverted."""

    @operation("POST", "workflows/commands", body=True)
    def allow_commands(self, *, directory: PathArg | None = None, forbid: bool = False) -> m.CommandDirectories:
        """Allow or forbid `run` steps in the workflows of a directory. Requires admin rights."""

    @operation("POST", "workflows/disable", body=True)
    def disable_workflow(self, workflow: str) -> m.Workflow:
        """Disable a workflow, and cancel its executions."""

    @operation("POST", "workflows/enable", body=True)
    def enable_workflow(self, path: PathArg, *, if_match: str | None = None) -> m.Workflow:
        """Enable the current version of a workflow file. The workflow runs with the rights of your key."""

    @operation("POST", "workflows/retry", body=True)
    def retry_workflow_run(self, id: int) -> m.WorkflowRun:
        """Resume a failed or cancelled workflow execution after its last finished step."""

    @operation("GET", "workflows/runs")
    def list_workflow_runs(self, *, cursor: str | None = None, limit: int | None = None,
            state: Literal["waiting", "queued", "running", "succeeded", "failed", "cancelled", "refused"] | None = None,
            workflow: str | None = None) -> m.RunPage:
        """List workflow executions, newest first."""

    @operation("POST", "workflows/runs", body=True)
    def run_workflow(self, workflow: str, *, at: datetime | None = None, inputs: Any | None = None,
            key: str | None = None, priority: int | None = None, wait_ms: int = 0) -> m.WorkflowRun:
        """Start a workflow manually, now or at a later time."""

    @operation("DELETE", "workflows/runs/{id}")
    def delete_workflow_run(self, id: int) -> m.WorkflowRun:
        """Delete the record of a finished workflow execution, including the outputs of its steps. The effects of the
        steps are not reverted."""

    @operation("GET", "workflows/runs/{id}")
    def get_workflow_run(self, id: int, *, wait_ms: int = 0) -> m.WorkflowRun:
        """Show a workflow execution with its steps."""

    @operation("POST", "workflows/test", body=True, retry="always")
    def test_workflow(self, workflow: str, *, inputs: Any | None = None, revision: int | None = None) -> m.WorkflowRun:
        """Simulate the current version of a workflow file, and report what it would do. Nothing is changed or sent."""

    @operation("GET", "workspaces")
    def list_workspaces(self, *, cursor: str | None = None, limit: int | None = None) -> m.WorkspacePage:
        """List the workspaces that you may see."""

    @operation("POST", "workspaces", body=True)
    def register_workspace(self, path: PathArg, *, description: str | None = None,
            metadata: Mapping[str, str] | None = None, name: str | None = None, session: str | None = None,
            tags: Sequence[str] | None = None, ttl_ms: int | None = None) -> m.Workspace:
        """Register a directory as a workspace."""

    @operation("GET", "workspaces/info")
    def get_workspace(self, path: PathArg) -> m.Workspace:
        """Show the registration of a workspace."""

    @operation("POST", "workspaces/unregister", body=True)
    def unregister_workspace(self, path: PathArg) -> m.Workspace:
        """Unregister a workspace. The directory itself is not changed."""

    @stream("GET", "zip")
    def download_zip(self, path: PathArg, *, at: Point | None = None) -> Iterator[bytes]:
        """Download a directory as a ZIP file. The file is streamed without compression, and contains what you may read,
        as of one revision. If zones are mounted below the directory, no revision covers them all, and each file is read
        as `at` selects it at that moment. A backslash in a name becomes `%5C`."""

    @stream("GET", "zone/archive")
    def archive(self, *, secrets: bool | None = None) -> Iterator[bytes]:
        """Export the whole zone, with its history, as an archive. If the download is interrupted, `nexus zones export
        --resume` completes the archive, and `nexus zones verify` detects that it is incomplete. Requires admin
        rights."""

    @operation("GET", "zones")
    def list_zones(self) -> list[m.ZoneInfo]:
        """List all zones except the root zone. Requires admin rights."""

    @operation("POST", "zones", body=True)
    def create_zone(self, name: str, *, at: Point | None = None, description: str | None = None,
            quota: m.CreateZoneQuotaParam | None = None, storage_quota: int | None = None) -> m.NewKey:
        """Create a zone, and return the API key of its first administrator. Requires admin rights."""

    @operation("DELETE", "zones/{name}")
    def destroy_zone(self, name: str, confirm: str) -> m.ZoneInfo:
        """Destroy a zone with all its files, history and keys. This cannot be undone. The request is refused while the
        zone is mounted anywhere or shared with a peer. Requires admin rights."""

    @operation("GET", "zones/{name}")
    def describe_zone(self, name: str) -> m.ZoneInfo:
        """Show a zone with its quota and usage. The zone's own administrators may also do this. Requires admin
        rights."""

    @operation("PATCH", "zones/{name}", body=True)
    def update_zone(self, name: str, *, description: str | None = None, quota: m.UpdateZoneQuotaParam | None = None,
            storage_quota: int | None = None) -> m.ZoneInfo:
        """Change the description or the quota of a zone. If the zone already exceeds a new limit, its data is kept but
        cannot grow. Requires admin rights."""
