# Generated from the OpenAPI description by `cargo xtask docs`. Do not edit.
"""The responses of the API, and the dictionaries that requests contain, whose names end in `Param`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field
from datetime import datetime
from typing import Any, Literal, NotRequired, TypedDict

from .._codec import Model, StatResult

# ruff: noqa: UP013

class AccessChange(Model):
    """What a commit did to roles or users."""
    sentences: list[str]

class AccountAuthorization(Model):
    """The page at which a person gives consent."""
    state: str
    url: str

class AccountProvider(Model):
    """A provider at which people have accounts."""
    configured: bool
    name: str
    scheme: str
    scopes: list[str]
    title: str

class ActivityPage(Model):
    """One page of sessions."""
    next: str | None = None
    revision: int
    sessions: list[SessionSummary]

class Agent(Model):
    """An agent that belongs to a user."""
    capabilities: list[str]
    created: datetime
    description: str
    name: str
    owner: str
    seen: datetime | None = None
    state: Literal["offline", "idle", "busy", "suspended"]
    title: str

class Approval(Model):
    """A workflow execution's request for a person's approval."""
    approvers: list[str]
    expires: datetime
    files: list[ApprovalFile]
    id: str
    message: str
    requested: datetime
    run: int
    step: str
    workflow: str

class ApprovalFile(Model):
    """A file or directory that an approval covers."""
    etag: str | None = None
    path: str

class ApprovalPage(Model):
    """A page of approvals."""
    approvals: list[Approval]
    next: str | None = None

class BackupInfo(Model):
    """A finished backup."""
    added_bytes: int
    created: datetime
    destination: str
    id: int
    metadata_only: bool
    problems: list[str]
    zones: int

class BackupStatus(Model):
    """The backup status of a node."""
    bucket_problem: str | None = None
    error: str | None = None
    every_seconds: int | None = None
    is_copy: bool | None = None
    last: BackupInfo | None = None
    zones_in_old_buckets: list[ZoneBucket]

class BatchChanged(Model):
    """The result of a batch."""
    changes: list[Changed]

class BinaryDiff(Model):
    """A byte-level comparison of two contents that are not compared as text."""
    common_prefix: int | None = None
    common_suffix: int | None = None

class BlameBlock(Model):
    """Consecutive lines that one save wrote."""
    line: int
    origin: int
    origin_line: int
    text: str

class BlameCut(Model):
    """Why history could not be followed further."""
    cause: str
    message: str

class BuiltContext(Model):
    """An assembled context."""
    included: list[ContextPart]
    left_out: list[ContextPart]
    revision: int
    text: str
    tokens: int

class Change(Model):
    """One change within a commit."""
    etag: str | None = None
    file_kind: Literal["file", "directory", "symlink"]
    ino: int
    kind: str
    lease: EndedLease | None = None
    old_parent: int | None = None
    old_path: str | None = None
    parent: int
    path: str
    sequence: int
    size: int
    subject: str | None = None
    version: int

class Changed(Model):
    """The result of a change."""
    replication: Literal["local", "quorum", "all"] | None = None
    revision: int
    stat: Stat | None = None
    warnings: list[str] = field(default_factory=list)

class ChangedFile(Model):
    """The net effect of a session on one path."""
    after: int
    before: int
    file_kind: Literal["file", "directory", "symlink"]
    interleaved: bool
    kind: Literal["added", "modified", "removed", "renamed"]
    old_path: str | None = None
    path: str
    size: int

class ChangedValue(Model):
    """A custom metadata value that a merge changes. A value that is not UTF-8 is `0x` and hexadecimal digits."""
    after: str | None = None
    before: str | None = None
    key: str

class ChosenNode(Model):
    """The result of choosing a node."""
    acts_as: list[str]

class ClusterInfo(Model):
    """The members of a cluster and their state. It is displayed as a table."""
    committed: int
    leader: str | None
    members: list[ClusterMember]
    term: int
    zones_behind: int

class ClusterMember(Model):
    """One member of a cluster."""
    address: str
    answers: bool
    behind: int | None
    damaged_zones: list[str]
    drained: bool
    has_current_key: bool
    id: str
    role: str

class CommandDirectories(Model):
    """The directories in which workflows may have `run` steps."""
    directories: list[str]

class CompactReport(Model):
    """What retention removed, or would remove in a dry run."""
    dry_run: bool
    oldest_readable: int
    rows: int
    snapshots: int
    versions: int

class CompletedTask(Model):
    """The result of completing a task."""
    changes: list[Changed]
    revision: int
    task: Task

class ConflictPage(Model):
    """One page of conflicts, in no particular order."""
    conflicts: list[SiteConflict]
    next: str | None = None

class Consolidation(Model):
    """The result of consolidating memories."""
    groups: list[MemoryGroup]
    missing: list[str]
    revision: int

class ContextPart(Model):
    """One file, passage, memory or literal text in a context."""
    path: str | None = None
    source: str
    tokens: int
    why: str | None = None

class CopyStatus(Model):
    """One copy of a zone."""
    behind: int | None = None
    here: bool
    lag_ms: int | None = None
    name: str
    problem: str | None = None
    role: str

class Credential(Model):
    """A stored credential for a bucket. The secret is never returned."""
    changed: datetime
    name: str
    sealed_by: str

class CurrentRevision(Model):
    """A response that contains only a revision."""
    revision: int

class DecidedProposal(Model):
    """A decision, and what it has left of the proposal."""
    decision: ProposalDecision
    proposal: Proposal

class Deletion(Model):
    """A deleted file or directory. To bring it back, restore `path` at `before` with `only_deleted`."""
    actor: str
    before: int
    kind: Literal["file", "directory", "symlink"]
    path: str
    revision: int
    session: str | None = None
    time: datetime

class DeletionPage(Model):
    """One page of deleted files and directories. It may be empty although more pages follow."""
    deletions: list[Deletion]
    next: str | None = None

class Delivery(Model):
    """An event that was sent to a webhook."""
    attempts: list[DeliveryAttempt]
    id: str
    kind: str
    next: datetime | None = None
    path: str
    revision: int
    state: Literal["retrying", "delivered", "dead"]

class DeliveryAttempt(Model):
    """One attempt to deliver an event to a webhook."""
    answer: str
    status: int | None = None
    time: datetime

class DeliveryPage(Model):
    """A page of deliveries."""
    deliveries: list[Delivery]
    next: str | None = None

class DirEntry(Model):
    """One entry of a directory listing."""
    ino: int
    kind: Literal["file", "directory", "symlink"]
    path: str
    stat: Stat | None = None

class Duplicates(Model):
    """A set of files with identical content."""
    etag: str
    paths: list[str]
    size: int

class EditDifference(Model):
    """A difference between the text that an edit quotes and the text in the file."""
    found: str
    line: int
    quoted: str

class EditMatch(Model):
    """Where and how one edit matched the file."""
    already_at: int | None = None
    applied: bool
    differences: list[EditDifference]
    edit_index: int
    line_end: int
    line_start: int
    lines: list[int]
    match_count: int
    original_text: str
    problem: str | None = None
    similarity: float
    strategy: str

    def __bool__(self) -> bool:
        return self.applied

class Edited(Model):
    """The result of editing a file, or of a preview."""
    applied: bool
    diff: str
    matches: list[EditMatch]
    problem: str | None = None
    replication: Literal["local", "quorum", "all"] | None = None
    revision: int | None = None
    stat: Stat
    warnings: list[str] = field(default_factory=list)

    def __bool__(self) -> bool:
        return self.applied

class EndedLease(Model):
    """A lease that was taken from its holder."""
    holder: str
    token: int

class EntryPage(Model):
    """A page of entries."""
    entries: list[DirEntry]
    next: str | None = None
    unreachable: list[str] = field(default_factory=list)

class EntryState(Model):
    """The state of an entry before or after a merge."""
    etag: str | None = None
    gid: int
    kind: Literal["file", "directory", "symlink"]
    link: str | None = None
    links: int
    mode: int
    size: int
    uid: int

class EraseReport(Model):
    """What an erasure removed or would remove, and what it leaves. Each list holds at most 1,000 paths."""
    bytes: int
    copies: list[str]
    dry_run: bool
    files: int
    out_of_reach: list[str]
    paths: list[str]
    tasks: int
    unfinished: list[str]
    versions: int
    workflow_runs: list[int]

class Event(Model):
    """One change in the zone."""
    actor: str
    conflict: bool | None = None
    etag: str | None = None
    old_path: str | None = None
    on_behalf_of: str | None = None
    path: str
    revision: int
    sequence: int
    session: str | None = None
    size: int
    subject: str | None = None
    time: datetime
    type: str
    version: int
    zone: str

class EventPage(Model):
    """A page of events, with the position from which to continue."""
    events: list[Event]
    next: str

class ExporterList(Model):
    """The exporters of a zone."""
    exporters: list[Subscription]

class FeedCursor(Model):
    """The stored position of a consumer of the change feed."""
    created: datetime
    moved: datetime
    name: str
    owner: str
    position: str

class FeedCursorPage(Model):
    """A page of cursors."""
    cursors: list[FeedCursor]
    next: str | None = None

class FileBlame(Model):
    """A text, and the origin of each of its lines."""
    blocks: list[BlameBlock]
    encoding_note: str | None = None
    origins: list[LineOrigin]

class FileDiff(Model):
    """The difference between two file contents."""
    added: int
    binary: BinaryDiff | None = None
    diff: str
    differs: bool
    new: Stat | None = None
    old: Stat | None = None
    readable: ReadableDiff | None = None
    removed: int

class FileText(Model):
    """The text extracted from a file."""
    encoding: str | None = None
    encoding_guessed: bool
    encoding_note: str | None = None
    format: str
    text: str

class Forced(Model):
    """The result of a forced unlock."""
    leases: list[Lease]
    revision: int

class Forgotten(Model):
    """The result of erasing a memory."""
    path: str
    related: list[str]
    revision: int
    versions: int

class Fork(Model):
    """An existing fork of a directory."""
    base: int
    created: datetime
    created_by: str
    ino: int
    origin: int
    origin_path: str | None = None
    path: str
    revision: int

class ForkPage(Model):
    """A page of forks."""
    forks: list[Fork]
    next: str | None = None

class ForkUpdate(Model):
    """What the update of a fork did, or would do."""
    base: int
    conflicts: list[MergeConflict]
    fork: str
    left_out: list[str]
    revision: int | None = None

class GcReport(Model):
    """What garbage collection removed, or would remove in a dry run."""
    blobs: int
    bytes: int
    dry_run: bool
    rows: int
    versions: int

class Grant(Model):
    """A role that was granted to a subject."""
    path: str
    role: Literal["viewer", "editor", "owner", "denied"]
    subject: str
    until: datetime | None = None

class GrepMatch(Model):
    """A line that matches a regular expression, or a notice about a document."""
    after: list[str]
    before: list[str]
    binary: bool = False
    column: int
    content: str
    line: int
    matched: str
    notice: Literal["skipped", "unreadable", "incomplete"] | None = None
    path: str
    truncated: bool

class Group(Model):
    """A named set of users, agents and groups that can be granted a role together."""
    members: list[str]
    name: str
    scim_name: str | None = None

class HardLinkAccess(Model):
    """The access to a file through one of its other hard links."""
    grants: list[Grant]
    path: str | None = None
    restricted: bool

class HealthProblem(Model):
    """Something that is wrong now, and what to do about it."""
    component: str
    fix: str
    node: str | None = None
    problem: str
    zone: str | None = None

class Hit(Model):
    """A passage that matches a search."""
    copies: list[str]
    first_line: int
    heading: str | None = None
    last_line: int
    page: int | None = None
    path: str
    score: float
    similarity: float | None = None
    text: str
    words: list[str]

class Hook(Model):
    """A handler that is called before or after operations."""
    actions: list[str]
    calls: int
    failures: int
    name: str
    on_failure: Literal["refuse", "allow"]
    order: int
    paths: list[str]
    problem: str | None = None
    secret: str | None = None
    target: str
    timeout_ms: int
    when: Literal["before", "after"]

class Identity(Model):
    """The identity and rights of the caller, as determined by its API key."""
    id: str
    key_id: str | None = None
    kind: Literal["user", "agent", "system"]
    now: datetime | None = None
    other_prefixes: list[str] = field(default_factory=list)
    prefix: str | None = None
    rights: Literal["read-only", "read-write", "admin"]
    zone: str

class Invitation(Model):
    """A new share and its invitation."""
    invitation: str
    share: ZoneShare
    url: str

class Job(Model):
    """A long-running maintenance job on a node."""
    automatic: bool
    background: bool
    dry_run: bool
    ended: datetime | None = None
    error: str | None = None
    id: str
    kind: Literal["verify", "gc", "rebuild_records", "sync_store"]
    path: str | None = None
    problems: list[str]
    progress: dict[str, int]
    resumed: int
    started: datetime
    started_by: str
    state: Literal["running", "pausing", "paused", "succeeded", "failed", "cancelled"]
    task: str
    zone: str | None = None

class Key(Model):
    """The properties of an API key. The secret is never included."""
    created: datetime
    delegated_by: str | None = None
    expires: datetime | None = None
    id: str
    key_id: str
    kind: Literal["user", "agent", "system"]
    name: str
    other_prefixes: list[str] = field(default_factory=list)
    prefix: str | None = None
    rate: KeyRate | None = None
    revoked: datetime | None = None
    rights: Literal["read-only", "read-write", "admin"]
    zone: str

class KeyPage(Model):
    """A page of keys."""
    keys: list[Key]
    next: str | None = None

class KeyRate(Model):
    """The key's own rate limit. If absent, the node's default applies."""
    burst: int
    per_second: int

class LastChange(Model):
    """The commit that last changed a file."""
    actor: str
    on_behalf_of: str | None = None
    path: str
    revision: int
    session: str | None = None
    time: datetime

class Lease(Model):
    """A lease that is currently held on a lock."""
    acquired: datetime
    expires: datetime
    holder: str
    on_behalf_of: str | None = None
    path: str | None = None
    resource: str
    session: str | None = None
    token: int
    mode: Literal["exclusive", "shared", "counting"] | None = None
    permits: int | None = None

class Lessons(Model):
    """The lessons extracted from a trajectory."""
    memories: list[Memory]

class LineMerge(Model):
    """The merge that brought lines into a file."""
    actor: str
    revision: int
    session: str | None = None
    time: datetime

class LineOrigin(Model):
    """The save that wrote some lines."""
    actor: str
    cut: BlameCut | None = None
    merge: LineMerge | None = None
    on_behalf_of: str | None = None
    operation: str | None = None
    path: str | None = None
    revision: int
    session: str | None = None
    time: datetime

class LineageEntry(Model):
    """A record that one file content was derived from another."""
    actor: str
    depth: int
    direction: Literal["ancestors", "descendants"]
    file: LineageFile
    kind: str
    revision: int
    time: datetime
    source: LineageFile | None = None
    external: str | None = None

class LineageFile(Model):
    """A version of a file, in a lineage."""
    ino: int
    path: str | None = None
    path_now: str | None = None
    version: int

class LineagePage(Model):
    """One page of a file's lineage: its sources, and the files derived from it."""
    entries: list[LineageEntry]
    file: LineageFile
    hidden: int
    next: str | None = None

class LockPage(Model):
    """A page of locks."""
    locks: list[LockState]
    next: str | None = None

class LockState(Model):
    """The holders and waiters of a lock."""
    leases: list[Lease]
    path: str | None = None
    resource: str
    waiters: list[LockWaiter]

class LockWaiter(Model):
    """A caller that is waiting for a lease."""
    holder: str
    on_behalf_of: str | None = None
    session: str | None = None
    since: datetime
    mode: Literal["exclusive", "shared", "counting"] | None = None
    permits: int | None = None

class LogPage(Model):
    """One page of the operation log."""
    next: str | None = None
    previous: str | None = None
    records: list[Record]

class LostRevisions(Model):
    """A range of acknowledged revisions that a failover lost."""
    first: int
    last: int | None = None
    leader: str
    note: str | None = None
    time: datetime | None = None

class Memory(Model):
    """A memory, which is stored as a Markdown file."""
    entities: list[str]
    etag: str | None = None
    forget_after: datetime | None = None
    importance: float
    kind: str
    mount: str | None = None
    path: str
    periods: list[MemoryPeriod]
    pinned: bool
    relations: list[MemoryRelation]
    scope: Literal["mine", "agent", "user", "zone", "global", "all"]
    score: float | None = None
    sources: list[MemorySource]
    state: Literal["active", "pending"]
    superseded_by: str | None = None
    tags: list[str]
    text: str
    valid_from: datetime
    valid_until: datetime | None = None
    weight: float

class MemoryChange(Model):
    """The replacement of some memories by one."""
    by: Memory
    merged: bool
    revision: int | None = None
    superseded: list[str]

class MemoryDirectories(Model):
    """The memory directories that you may see."""
    directories: list[MemoryDirectory]

class MemoryDirectory(Model):
    """A directory whose files are memories."""
    description: str | None = None
    name: str | None = None
    path: str

class MemoryEntity(Model):
    """An entity that memories are about."""
    memories: list[str]
    name: str

class MemoryGraph(Model):
    """A graph of at most 1,000 entities and 1,000 relations."""
    entities: list[MemoryEntity]
    relations: list[ToldRelation]
    truncated: bool

class MemoryGroup(Model):
    """Related memories, and the changes to them."""
    changes: list[MemoryChange]
    memories: list[Memory]
    problem: str | None = None

class MemoryPeriod(Model):
    """A period that a memory refers to. It consists of whole days in UTC."""
    end: datetime
    start: datetime

class MemoryRelation(Model):
    """A relation between two entities."""
    object: str
    relation: str
    subject: str

class MemorySource(Model):
    """A record of who contributed a memory."""
    by: str
    source: str | None = None
    time: datetime
    wording: str | None = None

class MergeChange(Model):
    """One change that a merge makes in the target."""
    kind: str
    old_path: str | None = None
    path: str

class MergeConflict(Model):
    """A conflict between changes in the fork and changes in the target."""
    kind: str
    path: str
    resolved: bool

class MergeEntry(Model):
    """A file, link or directory that a merge would change, or that has a conflict."""
    after: EntryState | None = None
    author: str | None = None
    before: EntryState | None = None
    carries: list[str]
    carries_more: bool
    conflicts: list[MergeConflict]
    diff: str | None = None
    digest: str
    kind: str
    metadata: list[ChangedValue]
    needs: list[str]
    not_shown: str | None = None
    notes: list[str]
    old_path: str | None = None
    path: str

class MergeReport(Model):
    """What a merge did, or would do."""
    applied: bool
    backups: list[str]
    base: int
    changes: list[MergeChange]
    conflicts: list[MergeConflict]
    copied_links: list[str] = field(default_factory=list)
    fork: str
    into: str
    merged: int
    new_readers: list[NewReaders] = field(default_factory=list)
    other_route: bool = False
    revision: int | None = None

    def __bool__(self) -> bool:
        return self.applied

class MergeReview(Model):
    """One page of what a merge would change."""
    backups: list[str]
    copied_links: list[str] = field(default_factory=list)
    entries: list[MergeEntry]
    fork: str
    hidden: int
    into: str
    new_readers: list[NewReaders] = field(default_factory=list)
    next: str | None = None
    token: str
    total: int
    unresolved: int

class MergedText(Model):
    """The result of merging two versions of a text."""
    conflicts: int
    marker_length: int
    text: str

class Metadata(Model):
    """The custom metadata of a file or directory."""
    metadata: dict[str, str | bytes]

class MountUndo(Model):
    """The part of an undo that took place in a mounted zone."""
    job: str | None = None
    operations: list[int]
    path: str
    revisions: list[int]

class NewKey(Model):
    """A newly created API key, with its secret."""
    key: Key
    secret: str

class NewReaders(Model):
    """An entry that a merge makes readable by more people."""
    path: str
    readers: list[str]

class NodeInvitation(Model):
    """An invitation with which one node may join the cluster."""
    token: str

class NodePlacement(Model):
    """One node's share of the zones."""
    address: str
    bytes: int
    domain: str
    id: str
    leads: int
    replicas: int
    requests_per_second: int
    state: str
    version: str

class NotSearched(Model):
    """The files or directories that are left out of search for one reason."""
    count: int
    paths: list[str]
    reason: str
    why: str

class Offboarding(Model):
    """The effects of a person's departure."""
    ended: list[OffboardingItem]
    omitted: int
    owned: list[OffboardingItem]
    undecided: list[OffboardingItem]
    unreached: list[OffboardingItem]

class OffboardingItem(Model):
    """One thing that a departure concerns."""
    description: str
    zone: str

class Peer(Model):
    """Another cluster whose directories this zone has joined."""
    fingerprint: str | None = None
    known_as: str | None = None
    name: str
    offers: list[str]
    problem: str | None = None
    url: str

class Placement(Model):
    """The nodes of a cluster and the zones on them. The root zone is on every node, and is not listed."""
    nodes: list[NodePlacement]
    warnings: list[str]
    zones: list[ZonePlacement]

class Playbook(Model):
    """A Markdown file of advice that is updated one entry at a time."""
    description: str
    entries: list[PlaybookEntry]
    name: str
    path: str
    version: int

class PlaybookEntry(Model):
    """One piece of advice."""
    harmful: int
    helpful: int
    id: str
    section: str
    text: str

class Playbooks(Model):
    """A list of at most 1,000 playbooks."""
    playbooks: list[Playbook]

class PluginInfo(Model):
    """A plugin that is enabled."""
    acts_as: str
    commands: list[str]
    description: str
    directory: str
    hosts: list[str]
    name: str
    problem: str | None = None
    settings: dict[str, str]
    steps: list[str]
    version: str
    write: list[str]

class PluginOutput(Model):
    """The output of a plugin command."""
    changed: list[str]
    text: str

class Proposal(Model):
    """The changes of a proposing key that no person has accepted yet."""
    author: str
    conflicts: int
    decisions: list[ProposalDecision]
    delegator: str | None = None
    files: int
    hidden: int
    id: str
    since: datetime
    state: Literal["empty", "open", "submitted", "returned"]
    title: str | None = None
    version: str
    warnings: list[str]

class ProposalDecision(Model):
    """One decision of a reviewer."""
    by: str
    comment: str | None = None
    files: int
    revision: int | None = None
    time: datetime
    verdict: Literal["accepted", "partly_accepted", "rejected", "returned"]

class ProposalPage(Model):
    """A page of proposals."""
    next: str | None = None
    proposals: list[Proposal]
    unexamined: int

class ProposalReview(Model):
    """A proposal, and what accepting it would change."""
    proposal: Proposal
    review: MergeReview

class ProposingKeys(Model):
    """The keys that can propose changes."""
    key_ids: list[str]

class PrunedBackups(Model):
    """The result of pruning backups."""
    kept: int
    objects: int
    removed: int

class PublicLink(Model):
    """A URL at which a file or directory can be read without an API key."""
    address: str | None = None
    has_password: bool
    id: str
    maker: str
    path: str
    until: datetime | None = None
    warnings: list[str] = field(default_factory=list)

class QuotaUse(Model):
    """One limit, and how much of it is used."""
    imposed: bool
    kind: Literal["files", "bytes", "storage"]
    limit: int
    path: str
    used: int

class ReadAudit(Model):
    """A directory that has a record of reads."""
    bytes: int
    inherited: bool
    keep_ms: int
    max_bytes: int
    path: str
    stopped: bool

class ReadPage(Model):
    """One page of recorded reads."""
    next: str | None = None
    reads: list[RecordedRead]

class ReadableDiff(Model):
    """A comparison of text that was extracted or decoded from two contents. It cannot be applied as a patch."""
    added: int
    diff: str
    notes: list[str]
    removed: int

class Recollection(Model):
    """The result of recalling memories."""
    left_out: int
    memories: list[Memory]
    missing: list[str]
    revision: int
    tokens: int

class Reconciled(Model):
    """What a reconciliation did and found."""
    orphans: list[str]
    problems: list[str]
    removed: int

class Record(Model):
    """One commit in the operation log."""
    about: list[int]
    actor: str
    authors: list[str] = field(default_factory=list)
    changes: list[Change]
    key_id: str | None = None
    on_behalf_of: str | None = None
    operation: str | None = None
    program: str | None = None
    request_id: str | None = None
    revision: int
    service_rows: list[ServiceRow] = field(default_factory=list)
    session: str | None = None
    time: datetime

class RecordedRead(Model):
    """One access to the content of a file, or of all files in a directory."""
    action: str
    actor: str
    key_id: str | None = None
    on_behalf_of: str | None = None
    other_path: str | None = None
    path: str
    program: str | None = None
    session: str | None = None
    time: datetime
    version: int | None = None

class RecordsStatus(Model):
    """The state and progress of the SQL tables."""
    dialect: str
    lag_ms: int
    newest: int
    problem: str | None
    revision: int | None
    state: str

class Refusal(Model):
    """A request that was denied because authentication or a permission check failed."""
    actor: str | None = None
    key_id: str | None = None
    operation: str
    reason: str
    request_id: str | None = None
    time: datetime

class RelationChange(Model):
    """A relationship that was written or deleted."""
    actor: str
    deleted: bool
    relationship: str
    revision: int

class RelationChanges(Model):
    """A sequence of changes to relationships."""
    changes: list[RelationChange]
    revision: int

class RelationExpansion(Model):
    """The composition of a permission on an object."""
    expression: str

class RelationPage(Model):
    """A page of relationships, objects or subjects."""
    conditional: list[str]
    except_: list[str]
    items: list[str]
    next: str | None = None

class RelationSchema(Model):
    """The schema that defines the object types for relationships."""
    built_in: str
    definitions: str

class Remembered(Model):
    """The result of storing a memory."""
    memory: Memory
    outcome: Literal["stored", "merged", "recalled", "replaced"]

class ReplicaInvitation(Model):
    """An invitation to keep a copy of a zone."""
    expires: datetime
    id: str
    invitation: str
    notes: list[str]
    url: str

class Replicated(Model):
    """How far the changes up to a revision have been replicated."""
    copies: int
    level: Literal["local", "quorum", "all"]
    reached: int
    revision: int

class RestoreReport(Model):
    """The result of restoring one zone, or of checking that it can be restored."""
    problems: list[str]
    revision: int
    secrets: bool
    site: str | None = None
    zone: str

class RetentionPolicy(Model):
    """A policy that limits how much history is kept for the files that match a pattern."""
    actor: str
    keep: RetentionPolicyKeep | None = None
    max_age_ms: int | None = None
    max_versions: int | None = None
    pattern: str
    time: datetime

class RetentionPolicyKeep(Model):
    """The rules that thin out the history within those limits."""
    daily: int | None = None
    hourly: int | None = None
    last: int | None = None
    monthly: int | None = None
    weekly: int | None = None
    within_ms: int | None = None
    yearly: int | None = None

class RevokedAccount(Model):
    """An account that the zone no longer has."""
    account: StoreAccount
    revoked_at_provider: bool

class RunFailure(Model):
    """A failed attempt to run a step."""
    error: str
    step: str
    time: datetime

class RunPage(Model):
    """A page of workflow executions."""
    next: str | None = None
    runs: list[WorkflowRun]

class RunStep(Model):
    """A finished step of a workflow execution."""
    ended: datetime
    name: str
    output: Any
    state: Literal["done", "skipped", "failed", "planned"]

class S3Credential(Model):
    """A new S3 credential. Its access key id and secret are not stored, and are returned only this once."""
    access_key_id: str
    expires: datetime | None = None
    key_id: str
    secret_access_key: str
    session: str

class Save(Model):
    """One save of a file. To get its content, read `path` at `revision`."""
    author: str
    created: datetime
    current: bool
    etag: str
    merged_by: str | None = None
    path: str | None = None
    program: str | None = None
    revision: int
    size: int
    version: int | None = None

class SearchAnswer(Model):
    """The results of a search."""
    hits: list[Hit]
    missing: list[str]
    quotes_ignored: bool = False
    rerank_error: str | None = None
    revision: int

class SearchStatus(Model):
    """The progress of the search index, for the files that you may read. It includes mounted zones, but the revisions
    and the model are those of the zone that has the path."""
    dimension: int | None = None
    files: int
    incomplete: list[Unreadable]
    missing: list[str]
    model: str | None = None
    newest: int
    not_searched: list[NotSearched]
    outdated: int
    passages: int
    revision: int
    unreadable: list[Unreadable]
    waiting: int
    without_text: int
    without_vectors: int

class ServiceRow(Model):
    """A record of a service, such as an API key, that a commit changed."""
    name: str
    removed: bool

class SessionDiff(Model):
    """The changes that a session made to the content of one file."""
    diffs: list[FileDiff]
    incomplete: str | None = None

class SessionReview(Model):
    """The net effect of a session."""
    files: list[ChangedFile]
    summary: SessionSummary

class SessionSummary(Model):
    """The work of one session, as far as the caller may see it."""
    actor: str
    added: int
    bytes: int
    directory: str
    ended: datetime
    first_revision: int
    last_revision: int
    modified: int
    on_behalf_of: str | None = None
    operation: str | None = None
    operations: int
    other_actors: list[str]
    paths: list[str]
    program: str | None = None
    removed: int
    renamed: int
    session: str | None = None
    started: datetime
    truncated: bool
    undone: int

class Sharing(Model):
    """The access rules that apply to a file or directory."""
    grants: list[Grant]
    hard_links: list[HardLinkAccess] = field(default_factory=list)
    origin_restricted: bool | None = None
    path: str
    restricted_at: str | None
    revision: int

class SiteApproval(Model):
    """A hook, webhook or workflow that this site has approved."""
    name: str
    secret: str | None = None
    target: str

class SiteConflict(Model):
    """A version of a file that lost against a concurrent change."""
    author: str
    etag: str
    path: str
    site: str
    size: int
    time: datetime
    version: int | None = None
    winner_author: str
    winner_is_directory: bool
    winner_site: str

class Skill(Model):
    """A skill, which is a directory that contains a `SKILL.md`."""
    dependencies: list[str]
    description: str
    files: list[SkillFile]
    front_matter: Any
    name: str
    path: str
    problems: list[str]
    tier: Literal["workspace", "shared", "system"] | None = None
    warnings: list[str]

class SkillArchive(Model):
    """An archive of exported skills."""
    warnings: list[str] = field(default_factory=list)
    zip: str | bytes

class SkillFile(Model):
    """A file of a skill."""
    path: str
    sha256: str
    size: int

class SkillList(Model):
    """A list of skills."""
    skills: list[Skill]

class SkillProposal(Model):
    """A proposal to add a skill to the shared tier."""
    by: str
    comment: str | None = None
    decided_by: str | None = None
    id: str
    name: str
    path: str
    reason: str | None = None
    status: str
    warnings: list[str] = field(default_factory=list)

class SkillProposals(Model):
    """A list of at most 1,000 skill proposals."""
    proposals: list[SkillProposal]

class Snapshot(Model):
    """A named revision of a directory."""
    actor: str
    description: str
    directory: int
    expires: datetime | None = None
    name: str
    number: int
    path: str
    pinned: bool
    revision: int
    tags: list[str]
    time: datetime

class SnapshotPage(Model):
    """A page of snapshots."""
    next: str | None = None
    snapshots: list[Snapshot]

class SqlAnswer(Model):
    """The result of a SQL query."""
    columns: list[str]
    revision: int
    rows: list[list[int | float | str | None]]
    truncated: bool

class SqlColumn(Model):
    """A column of a table."""
    about: str
    kind: str
    name: str

class SqlSchema(Model):
    """The schema that SQL queries can use."""
    dialect: str
    tables: list[SqlTable]

class SqlTable(Model):
    """A table that SQL queries can use."""
    about: str
    columns: list[SqlColumn]
    name: str

class Stat(StatResult):
    """The attributes of a file, directory or link."""
    accessed: datetime
    changed: datetime
    created: datetime
    etag: str | None = None
    external: bool = False
    gid: int
    ino: int
    kind: Literal["file", "directory", "symlink"]
    links: int
    mode: str
    modified: datetime
    mount: bool = False
    owner: str
    revision: int
    size: int
    special: Literal["pipe", "socket"] | None = None
    target: str | None = None
    uid: int
    version: int

class StorageEntry(Model):
    """The bytes that a zone stores for one file or directory tree. Shared content counts for the oldest file that has
    it."""
    bytes: int
    history_bytes: int
    path: str

class StoragePart(Model):
    """The bytes that a zone stores for one purpose."""
    advice: str
    bytes: int
    name: str

class StorageUsage(Model):
    """What a zone stores."""
    bytes: int
    estimated: bool
    largest: list[StorageEntry]
    parts: list[StoragePart]
    quotas: list[QuotaUse]

class StoreAccount(Model):
    """A connected account. Its tokens are never returned."""
    connected: datetime
    email: str
    expired: bool
    owner: str
    provider: str

class StoreMount(Model):
    """An external bucket or folder that is attached as a directory."""
    caveats: list[str] = field(default_factory=list)
    fresh_ms: int
    path: str
    problem: str | None = None
    problem_since: datetime | None = None
    read_only: bool
    store: str

class StoreSync(Model):
    """The external changes that a scan of an attached store found."""
    added: int
    changed: int
    directories: list[str] = field(default_factory=list)
    hidden: int
    names: int
    removed: int

class SubmittedTasks(Model):
    """The result of submitting several tasks."""
    ids: list[str]

class Subscription(Model):
    """A webhook or an exporter."""
    actor: str | None = None
    kinds: list[str]
    name: str
    owner: str
    paths: list[str]
    problem: str | None = None
    retrying: int
    revision: int
    secret: str | None = None
    url: str

class Tags(Model):
    """The tags of a file or directory."""
    tags: list[str]

class TakenTask(Model):
    """The result of asking for a task."""
    task: Task | None = None

class Task(Model):
    """A task in a work queue."""
    attempts: int
    capabilities: list[str]
    created: datetime
    due: datetime | None = None
    ended: datetime | None = None
    error: str | None = None
    expires: datetime | None = None
    id: str
    lease_ms: int
    max_attempts: int
    payload: Any
    priority: int
    queue: str
    result: Any | None = None
    state: Literal["waiting", "running", "done", "failed", "cancelled"]
    submitter: str
    token: int
    worker: str | None = None

class TaskPage(Model):
    """One page of the tasks of a queue."""
    next: str | None = None
    queue: TaskQueue
    tasks: list[Task]

class TaskQueue(Model):
    """A work queue, and the number of its tasks in each state."""
    cancelled: int
    creator: str
    done: int
    failed: int
    path: str
    running: int
    submitters: list[str]
    waiting: int
    workers: list[str]

class TaskQueuePage(Model):
    """One page of work queues."""
    next: str | None = None
    queues: list[TaskQueue]

class ToldRelation(Model):
    """A relation, with the memory that states it."""
    memory: str
    relation: MemoryRelation

class Trajectories(Model):
    """A list of trajectories."""
    trajectories: list[Trajectory]

class Trajectory(Model):
    """The record of what an agent did for one task, stored as a JSON Lines file."""
    by: str
    events: list[TrajectoryEvent]
    id: str
    kind: str | None = None
    needs_relearning: bool
    path: str
    score: float | None = None
    status: str
    task: str

class TrajectoryEvent(Model):
    """One event in a trajectory, stored as one line of its file."""
    by: str | None = None
    data: Any | None = None
    kind: Literal["step", "start", "end", "feedback", "relearn", "reflected"]
    label: str | None = None
    score: float | None = None
    text: str | None = None
    time: datetime | None = None

class TreeChange(Model):
    """One difference between two trees."""
    attributes: bool
    below: int
    content: bool
    kind: Literal["removed", "added", "modified", "renamed"]
    metadata: bool
    new: Stat | None = None
    old: Stat | None = None
    old_path: str | None = None
    path: str

class TreeDiffPage(Model):
    """One page of the differences between two trees."""
    changes: list[TreeChange]
    from_: int
    next: str | None = None
    to: int
    total: int

class TreeEvent(Model):
    """One event of a watch across mounts. The first event has only a cursor."""
    cursor: str
    mount: str
    problem: str | None = None
    record: Record | None = None

class UndoConflict(Model):
    """A file that cannot be reverted, because later work by someone else depends on it or because its earlier state is
    no longer available."""
    actor: str | None = None
    can_force: bool
    collected: bool
    message: str | None = None
    path: str
    revision: int | None = None

class UndoDiff(Model):
    """How an undo changes the content at one path."""
    diff: FileDiff | None = None
    omitted: str | None = None
    path: str

class UndoEffect(Model):
    """The effect of an undo or a restore on one file or directory."""
    from_: str | None = None
    kind: Literal["remove", "bring_back", "rename_back", "restore_content", "attributes", "metadata", "unknown"]
    path: str

class UndoJob(Model):
    """A job that makes an undo or a restore in several commits."""
    error_kind: str | None = None
    job: Job
    report: UndoReport | None = None

class UndoLines(Model):
    """A range of lines in a text file, numbered as they were before the undo."""
    count: int
    first: int

class UndoMerged(Model):
    """A text file that others also changed, and into which the undo was merged."""
    odds: list[UndoLines]
    path: str

class UndoRemainder(Model):
    """Selected work that an undo leaves in effect."""
    cause: str
    message: str
    path: str | None = None

class UndoReport(Model):
    """What an undo or a restore did, or would do."""
    actors: list[str]
    backups: list[str]
    conflicts: list[UndoConflict]
    diffs: list[UndoDiff] = field(default_factory=list)
    effects: list[UndoEffect]
    job: str | None = None
    kept: list[str]
    merged: list[UndoMerged]
    mounts: list[MountUndo] = field(default_factory=list)
    operations: list[int]
    remaining: list[UndoRemainder]
    replication: Literal["local", "quorum", "all"] | None = None
    revisions: list[int]
    zone_path: str

class UnfinishedUpload(Model):
    """A resumable upload whose file has not been written yet."""
    expires: datetime
    id: int
    key_id: str | None = None
    owner: str | None = None
    path: str | None = None
    received: int
    size: int

class Unreadable(Model):
    """A file that could not be indexed, in whole or in part."""
    path: str
    why: str

class UploadPage(Model):
    """One page of unfinished uploads."""
    next: str | None = None
    uploads: list[UnfinishedUpload]

class Usage(Model):
    """The number and size of the files in a subtree."""
    bytes: int
    directories: int
    files: int
    inodes: int
    symlinks: int
    versions: int

class User(Model):
    """A person with an account."""
    created: datetime
    deleted: datetime | None = None
    disabled: bool
    email: str | None = None
    has_password: bool
    name: str
    rights: Literal["read-only", "read-write", "admin"]
    scim_name: str | None = None
    subject: str | None = None

class Verdict(Model):
    """The result of a permission check, with its reasons."""
    allowed: bool
    reasons: list[str]

    def __bool__(self) -> bool:
        return self.allowed

class VerifyProgress(Model):
    """A progress report from a verification, which may describe a problem that was just found."""
    checked_blobs: int
    checked_bytes: int
    checked_files: int
    checked_metadata_bytes: int
    done: bool
    problem: str | None = None

class Version(Model):
    """One version of a file's content."""
    author: str
    created: datetime
    current: bool
    etag: str
    revision: int
    size: int
    version: int

class Workflow(Model):
    """A workflow, which is defined by a file in `.nexus/workflows`."""
    address: str | None = None
    description: str | None = None
    enabled_by: str | None = None
    name: str
    next: datetime | None = None
    path: str
    problem: str | None = None
    signing_secret: str | None = None
    state: Literal["disabled", "enabled", "edited", "halted"]
    triggers: list[str]
    warnings: list[str] = field(default_factory=list)

class WorkflowRun(Model):
    """One execution of a workflow. A caller whose only access is having started it sees just its state and outputs."""
    approval: str | None = None
    causes: list[str]
    created: datetime
    due: datetime | None = None
    ended: datetime | None = None
    event: Any
    failures: list[RunFailure]
    id: int
    inputs: Any
    outputs: Any
    reason: str | None = None
    state: Literal["waiting", "queued", "running", "succeeded", "failed", "cancelled", "refused"]
    steps: list[RunStep]
    workflow: str

class Workspace(Model):
    """A directory that is registered as a workspace."""
    created: datetime
    created_by: str
    description: str | None = None
    expires: datetime | None = None
    ino: int
    metadata: dict[str, str]
    name: str | None = None
    path: str
    session: str | None = None
    tags: list[str]

class WorkspacePage(Model):
    """A page of workspaces."""
    next: str | None = None
    workspaces: list[Workspace]

class ZoneBucket(Model):
    """A zone, and the bucket that holds its file contents."""
    bucket: str
    zone: str

class ZoneInfo(Model):
    """A zone. It has its own files, keys, users and history."""
    bytes: int | None = None
    created: datetime
    description: str
    files: int | None = None
    name: str
    quota: ZoneInfoQuota
    storage: int | None = None
    storage_quota: int | None = None

class ZoneInfoQuota(Model):
    """The limits of the zone."""
    bytes: int | None = None
    files: int | None = None
    requests_per_second: int | None = None

class ZoneLocation(Model):
    """Where peers are sent to find a zone."""
    fingerprint: str | None = None
    url: str | None = None

class ZoneMount(Model):
    """A directory of a zone that appears in another tree."""
    path: str
    problem: str | None = None
    read_only: bool
    root_of: str | None = None
    source: str
    via: list[int]

class ZonePlacement(Model):
    """Where one zone is. Nodes are given by id."""
    bytes: int
    leader: str
    moving_to: list[str]
    name: str
    pinned_to: list[str]
    replicas: list[str]
    requests_per_second: int

class ZoneShare(Model):
    """A directory of this zone that another zone or a peer mounts, or is invited to mount."""
    created_by: str
    expires: datetime | None = None
    holder: str | None = None
    id: str
    path: str | None = None
    read_only: bool

class ZoneSplit(Model):
    """The result of a split."""
    entries: int
    key: NewKey
    mount: ZoneMount
    warnings: list[str]

class ZoneStatus(Model):
    """The replication of a zone, as one site sees it."""
    changing_to: Literal["strong", "async", "eventual"] | None = None
    copies: list[CopyStatus]
    invitations: list[str]
    lost: list[LostRevisions]
    mode: Literal["strong", "async", "eventual"]
    notes: list[str]
    problems: list[str]
    zone: str

BackupInfoParam = TypedDict("BackupInfoParam", {"added_bytes": int, "created": datetime, "destination": str, "id": int,
    "metadata_only": bool, "problems": Sequence[str], "zones": int})

WriteStepParam = TypedDict("WriteStepParam", {"content": str | bytes, "if_match": NotRequired[str | None],
    "if_none_match": NotRequired[str | None], "metadata": NotRequired[Mapping[str, str | bytes]],
    "mode": NotRequired[str | None], "op": Literal["write"], "parents": NotRequired[bool], "path": str,
    "source": NotRequired[str | None]})

RemoveStepParam = TypedDict("RemoveStepParam", {"if_match": NotRequired[str | None], "op": Literal["remove"],
    "path": str, "recursive": NotRequired[bool]})

RenameStepParam = TypedDict("RenameStepParam", {"from": str, "op": Literal["rename"], "parents": NotRequired[bool],
    "replace": NotRequired[Literal["allow", "refuse", "exchange"]], "to": str})

MkdirStepParam = TypedDict("MkdirStepParam", {"exist_ok": NotRequired[bool], "mode": NotRequired[str | None],
    "op": Literal["mkdir"], "parents": NotRequired[bool], "path": str})

CopyStepParam = TypedDict("CopyStepParam", {"from": str, "op": Literal["copy"], "parents": NotRequired[bool],
    "replace": NotRequired[Literal["allow", "refuse", "exchange"]], "to": str})

ContextSourceParam = TypedDict("ContextSourceParam", {"at": NotRequired[str], "glob": NotRequired[str | None],
    "limit": NotRequired[int | None], "memories": NotRequired[str | None], "name": NotRequired[str | None],
    "path": NotRequired[str | None], "search": NotRequired[str | None], "text": NotRequired[str | None],
    "tokens": NotRequired[int | None]})

EditParam = TypedDict("EditParam", {"all": NotRequired[bool], "hint_line": NotRequired[int | None], "new": str,
    "old": str})

LimitKeyRateParam = TypedDict("LimitKeyRateParam", {"burst": int, "per_second": int})

MemoryRelationParam = TypedDict("MemoryRelationParam", {"object": str, "relation": str, "subject": str})

SelectedEntryParam = TypedDict("SelectedEntryParam", {"digest": NotRequired[str | None], "path": str})

MergeResolutionParam = TypedDict("MergeResolutionParam", {"content": NotRequired[str | None],
    "if_match": NotRequired[str | None], "path": str, "take": Literal["into", "fork", "content"]})

UpdatePlaybookDeltasParam = TypedDict("UpdatePlaybookDeltasParam", {"ids": NotRequired[Sequence[str]],
    "kind": NotRequired[Literal["add", "update", "merge", "delete", "helpful", "harmful"]],
    "section": NotRequired[str | None], "text": NotRequired[str | None]})

SetRetentionKeepParam = TypedDict("SetRetentionKeepParam", {"daily": NotRequired[int | None],
    "hourly": NotRequired[int | None], "last": NotRequired[int | None], "monthly": NotRequired[int | None],
    "weekly": NotRequired[int | None], "within_ms": NotRequired[int | None], "yearly": NotRequired[int | None]})

SubmitTaskParam = TypedDict("SubmitTaskParam", {"capabilities": NotRequired[Sequence[str]],
    "delay_ms": NotRequired[int | None], "idempotency_key": NotRequired[str | None],
    "max_attempts": NotRequired[int | None], "not_before": NotRequired[str | None], "payload": Any,
    "priority": NotRequired[int], "queue": str, "retry_delay_ms": NotRequired[int | None]})

AddToTrajectoryEventParam = TypedDict("AddToTrajectoryEventParam", {"by": NotRequired[str | None],
    "data": NotRequired[Any], "kind": NotRequired[Literal["step", "start", "end", "feedback", "relearn", "reflected"]],
    "label": NotRequired[str | None], "score": NotRequired[float | None], "text": NotRequired[str | None],
    "time": NotRequired[datetime | None]})

CreateZoneQuotaParam = TypedDict("CreateZoneQuotaParam", {"bytes": NotRequired[int | None],
    "files": NotRequired[int | None], "requests_per_second": NotRequired[int | None]})

UpdateZoneQuotaParam = TypedDict("UpdateZoneQuotaParam", {"bytes": NotRequired[int | None],
    "files": NotRequired[int | None], "requests_per_second": NotRequired[int | None]})

__all__ = ["AccessChange", "AccountAuthorization", "AccountProvider", "ActivityPage", "AddToTrajectoryEventParam",
    "Agent", "Approval", "ApprovalFile", "ApprovalPage", "BackupInfo", "BackupInfoParam", "BackupStatus",
    "BatchChanged", "BinaryDiff", "BlameBlock", "BlameCut", "BuiltContext", "Change", "Changed", "ChangedFile",
    "ChangedValue", "ChosenNode", "ClusterInfo", "ClusterMember", "CommandDirectories", "CompactReport",
    "CompletedTask", "ConflictPage", "Consolidation", "ContextPart", "ContextSourceParam", "CopyStatus",
    "CopyStepParam", "CreateZoneQuotaParam", "Credential", "CurrentRevision", "DecidedProposal", "Deletion",
    "DeletionPage", "Delivery", "DeliveryAttempt", "DeliveryPage", "DirEntry", "Duplicates", "EditDifference",
    "EditMatch", "EditParam", "Edited", "EndedLease", "EntryPage", "EntryState", "EraseReport", "Event", "EventPage",
    "ExporterList", "FeedCursor", "FeedCursorPage", "FileBlame", "FileDiff", "FileText", "Forced", "Forgotten", "Fork",
    "ForkPage", "ForkUpdate", "GcReport", "Grant", "GrepMatch", "Group", "HardLinkAccess", "HealthProblem", "Hit",
    "Hook", "Identity", "Invitation", "Job", "Key", "KeyPage", "KeyRate", "LastChange", "Lease", "Lessons",
    "LimitKeyRateParam", "LineMerge", "LineOrigin", "LineageEntry", "LineageFile", "LineagePage", "LockPage",
    "LockState", "LockWaiter", "LogPage", "LostRevisions", "Memory", "MemoryChange", "MemoryDirectories",
    "MemoryDirectory", "MemoryEntity", "MemoryGraph", "MemoryGroup", "MemoryPeriod", "MemoryRelation",
    "MemoryRelationParam", "MemorySource", "MergeChange", "MergeConflict", "MergeEntry", "MergeReport",
    "MergeResolutionParam", "MergeReview", "MergedText", "Metadata", "MkdirStepParam", "MountUndo", "NewKey",
    "NewReaders", "NodeInvitation", "NodePlacement", "NotSearched", "Offboarding", "OffboardingItem", "Peer",
    "Placement", "Playbook", "PlaybookEntry", "Playbooks", "PluginInfo", "PluginOutput", "Proposal",
    "ProposalDecision", "ProposalPage", "ProposalReview", "ProposingKeys", "PrunedBackups", "PublicLink", "QuotaUse",
    "ReadAudit", "ReadPage", "ReadableDiff", "Recollection", "Reconciled", "Record", "RecordedRead", "RecordsStatus",
    "Refusal", "RelationChange", "RelationChanges", "RelationExpansion", "RelationPage", "RelationSchema",
    "Remembered", "RemoveStepParam", "RenameStepParam", "ReplicaInvitation", "Replicated", "RestoreReport",
    "RetentionPolicy", "RetentionPolicyKeep", "RevokedAccount", "RunFailure", "RunPage", "RunStep", "S3Credential",
    "Save", "SearchAnswer", "SearchStatus", "SelectedEntryParam", "ServiceRow", "SessionDiff", "SessionReview",
    "SessionSummary", "SetRetentionKeepParam", "Sharing", "SiteApproval", "SiteConflict", "Skill", "SkillArchive",
    "SkillFile", "SkillList", "SkillProposal", "SkillProposals", "Snapshot", "SnapshotPage", "SqlAnswer", "SqlColumn",
    "SqlSchema", "SqlTable", "Stat", "StorageEntry", "StoragePart", "StorageUsage", "StoreAccount", "StoreMount",
    "StoreSync", "SubmitTaskParam", "SubmittedTasks", "Subscription", "Tags", "TakenTask", "Task", "TaskPage",
    "TaskQueue", "TaskQueuePage", "ToldRelation", "Trajectories", "Trajectory", "TrajectoryEvent", "TreeChange",
    "TreeDiffPage", "TreeEvent", "UndoConflict", "UndoDiff", "UndoEffect", "UndoJob", "UndoLines", "UndoMerged",
    "UndoRemainder", "UndoReport", "UnfinishedUpload", "Unreadable", "UpdatePlaybookDeltasParam",
    "UpdateZoneQuotaParam", "UploadPage", "Usage", "User", "Verdict", "VerifyProgress", "Version", "Workflow",
    "WorkflowRun", "Workspace", "WorkspacePage", "WriteStepParam", "ZoneBucket", "ZoneInfo", "ZoneInfoQuota",
    "ZoneLocation", "ZoneMount", "ZonePlacement", "ZoneShare", "ZoneSplit", "ZoneStatus"]
