// Generated from the OpenAPI description by `cargo xtask docs`. Do not edit.
import { type CallOptions, request } from "../request.js";
import type { Transport } from "../transport.js";
import type * as t from "./types.js";

export abstract class Operations {
  protected abstract readonly transport: Transport;
  /** Describe in sentences a commit of the operation log that changed roles or users. */
  async describeAccessChange(args: { revision: number }, options?: CallOptions): Promise<t.AccessChange> { return this.transport.json(request(["GET","access-change","always"], args, options)); }
  /** List the sessions that changed files, most recently active first. */
  async listActivity(args: { actor?: string | null; cursor?: string | null; limit?: number | null; path_prefix?: string | null; since?: number | null } = {}, options?: CallOptions): Promise<t.ActivityPage> { return this.transport.json(request(["GET","activity","always"], args, options)); }
  /** List the files that a session changed, with the net effect on each. */
  async reviewSession(args: { actor?: string | null; from?: number | null; path_prefix?: string | null; session?: string | null; to?: number | null } = {}, options?: CallOptions): Promise<t.SessionReview> { return this.transport.json(request(["GET","activity/changes","always"], args, options)); }
  /** Show the changes that a session made to one file, without those of others. */
  async diffSession(args: { actor?: string | null; after: number; before: number; kind?: "added" | "modified" | "removed" | "renamed" | null; mode?: "unified" | "words" | "summary"; old_path?: string | null; path: string; session?: string | null }, options?: CallOptions): Promise<t.SessionDiff> { return this.transport.json(request(["GET","activity/diff","always"], args, options)); }
  /** List your agents. Administrators see all agents. */
  async listAgents(options?: CallOptions): Promise<t.Agent[]> { return this.transport.json(request(["GET","agents","always"], {}, options)); }
  /** Register an agent that you own, or update the registration of one. */
  async registerAgent(args: t.RegisterAgent, options?: CallOptions): Promise<t.Agent> { return this.transport.json(request(["POST","agents","never","body"], args, options)); }
  /** Remove an agent and revoke its keys. */
  async removeAgent(args: { name: string }, options?: CallOptions): Promise<t.Agent> { return this.transport.json(request(["DELETE","agents/{name}","never"], args, options)); }
  /** Suspend an agent, so that its keys are rejected from its next request, or lift a suspension. */
  async suspendAgent(args: { name: string } & { lift?: boolean }, options?: CallOptions): Promise<t.Agent> { return this.transport.json(request(["POST","agents/{name}/suspend","never","body"], args, options)); }
  /** List the directories that have a record of reads. */
  async listReadAudits(args: { path?: string | null } = {}, options?: CallOptions): Promise<t.ReadAudit[]> { return this.transport.json(request(["GET","audit/directories","always"], args, options)); }
  /** Start, change or stop the record of reads of a directory and everything below it. */
  async setReadAudit(args: t.SetReadAudit, options?: CallOptions): Promise<t.ReadAudit> { return this.transport.json(request(["PUT","audit/directories","never","body"], args, options)); }
  /** List recorded reads, newest first. */
  async listReads(args: { actor?: string | null; cursor?: string | null; limit?: number | null; path?: string | null; session?: string | null } = {}, options?: CallOptions): Promise<t.ReadPage> { return this.transport.json(request(["GET","audit/reads","always"], args, options)); }
  /** Let this site run a hook, webhook or workflow of a zone that has several sites. */
  async approveAutomation(args: t.ApproveAutomation, options?: CallOptions): Promise<t.SiteApproval> { return this.transport.json(request(["POST","automation/approve","never","body"], args, options)); }
  /** List the backups in a bucket, oldest first. */
  async listBackups(args: { destination?: string | null } = {}, options?: CallOptions): Promise<t.BackupInfo[]> { return this.transport.json(request(["GET","backups","always"], args, options)); }
  /** Back up all zones to a bucket. */
  async createBackup(args: t.CreateBackup = {}, options?: CallOptions): Promise<t.BackupInfo> { return this.transport.json(request(["POST","backups","never","body"], args, options)); }
  /** Restore each zone of a backup into a scratch folder on the node, and verify it there. */
  async checkBackup(args: t.CheckBackup = {}, options?: CallOptions): Promise<t.RestoreReport[]> { return this.transport.json(request(["POST","backups/check","never","body"], args, options)); }
  /** Remove old backups from a bucket, with the data that only they need. */
  async pruneBackups(args: t.PruneBackups = {}, options?: CallOptions): Promise<t.PrunedBackups> { return this.transport.json(request(["POST","backups/prune","never","body"], args, options)); }
  /** Restore one zone from a backup in a bucket. The other zones are not touched. */
  async restoreZone(args: t.RestoreZone, options?: CallOptions): Promise<t.RestoreReport> { return this.transport.json(request(["POST","backups/restore","never","body"], args, options)); }
  /** Show when the node was last backed up. */
  async backupStatus(args: { check_bucket?: boolean } = {}, options?: CallOptions): Promise<t.BackupStatus> { return this.transport.json(request(["GET","backups/status","always"], args, options)); }
  /** Record a backup that a client made, so that the node's status and metrics show it. */
  async recordBackup(args: t.RecordBackup, options?: CallOptions): Promise<t.BackupStatus> { return this.transport.json(request(["POST","backups/status","never","body"], args, options)); }
  /** Apply several changes in one commit. If one fails, none is applied. */
  async batch(args: t.Batch, options?: CallOptions): Promise<t.BatchChanged> { return this.transport.json(request(["POST","batch","with_key","body"], args, options)); }
  /** Show who wrote each line of a file, and in which session. */
  async blame(args: { at?: string; limit?: number | null; path: string }, options?: CallOptions): Promise<t.FileBlame> { return this.transport.json(request(["GET","blame","always"], args, options)); }
  /** Show the members of the cluster, its leader and each member's progress. */
  async clusterStatus(options?: CallOptions): Promise<t.ClusterInfo> { return this.transport.json(request(["GET","cluster","always"], {}, options)); }
  /** Prepare a member to be stopped. */
  async drainNode(args: t.DrainNode, options?: CallOptions): Promise<t.ClusterInfo> { return this.transport.json(request(["POST","cluster/drain","never","body"], args, options)); }
  /** Create a token with which one more node may join the cluster. */
  async inviteNode(args: t.InviteNode = {}, options?: CallOptions): Promise<t.NodeInvitation> { return this.transport.json(request(["POST","cluster/invite","never","body"], args, options)); }
  /** Move a zone to other nodes while it is in use, and keep it there. */
  async moveZone(args: t.MoveZone, options?: CallOptions): Promise<t.ZonePlacement> { return this.transport.json(request(["POST","cluster/move","never","body"], args, options)); }
  /** Show which nodes store and lead each zone. */
  async zonePlacement(options?: CallOptions): Promise<t.Placement> { return this.transport.json(request(["GET","cluster/placement","always"], {}, options)); }
  /** Remove a member from the cluster permanently, and revoke its key. */
  async removeNode(args: t.RemoveNode, options?: CallOptions): Promise<t.ClusterInfo> { return this.transport.json(request(["POST","cluster/remove","never","body"], args, options)); }
  /** Replace the keys with which the members authenticate to each other. */
  async rotateClusterKeys(args: t.RotateClusterKeys = {}, options?: CallOptions): Promise<t.ClusterInfo> { return this.transport.json(request(["POST","cluster/rotate","never","body"], args, options)); }
  /** Make a member the leader of the cluster. */
  async transferLeadership(args: t.TransferLeadership, options?: CallOptions): Promise<t.ClusterInfo> { return this.transport.json(request(["POST","cluster/transfer","never","body"], args, options)); }
  /** List the versions that lost against a concurrent change at another site. */
  async listConflicts(args: { cursor?: string | null; limit?: number | null; path: string }, options?: CallOptions): Promise<t.ConflictPage> { return this.transport.json(request(["GET","conflicts","always"], args, options)); }
  /** Remove a conflict from the list at all sites, and optionally bring the losing content back. */
  async resolveConflict(args: t.ResolveConflict, options?: CallOptions): Promise<t.CurrentRevision> { return this.transport.json(request(["POST","conflicts/resolve","never","body"], args, options)); }
  /** Assemble files, passages and memories into one text that fits a token budget. */
  async buildContext(args: t.BuildContext = {}, options?: CallOptions): Promise<t.BuiltContext> { return this.transport.json(request(["POST","context","always","body"], args, options)); }
  /** Copy a file or a whole tree. The copy shares its stored content with the original. */
  async copy(args: t.Copy, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","copy","with_key","body"], args, options)); }
  /** List the stored bucket credentials. */
  async listCredentials(options?: CallOptions): Promise<t.Credential[]> { return this.transport.json(request(["GET","credentials","always"], {}, options)); }
  /** Remove a stored bucket credential. */
  async removeCredential(args: { name: string }, options?: CallOptions): Promise<t.Credential> { return this.transport.json(request(["DELETE","credentials/{name}","never"], args, options)); }
  /** Store an encrypted credential for a bucket. Attached stores use it from their next request. */
  async setCredential(args: { name: string } & { secret: string }, options?: CallOptions): Promise<t.Credential> { return this.transport.json(request(["PUT","credentials/{name}","never","body"], args, options)); }
  /** Delete a change feed cursor. */
  async deleteCursor(args: { name: string }, options?: CallOptions): Promise<void> { return this.transport.json(request(["DELETE","cursor","never"], args, options)); }
  /** Show the position of a change feed cursor. */
  async getCursor(args: { name: string }, options?: CallOptions): Promise<t.FeedCursor> { return this.transport.json(request(["GET","cursor","always"], args, options)); }
  /** Advance a cursor to record that all changes up to a position have been handled. */
  async acknowledge(args: t.AcknowledgeCursor, options?: CallOptions): Promise<t.FeedCursor> { return this.transport.json(request(["POST","cursor/acknowledge","never","body"], args, options)); }
  /** Move a cursor backwards or forwards to any position whose changes are still retained. */
  async rewindCursor(args: t.RewindCursor, options?: CallOptions): Promise<t.FeedCursor> { return this.transport.json(request(["POST","cursor/rewind","never","body"], args, options)); }
  /** List your change feed cursors, or those of other principals. */
  async listCursors(args: { all?: boolean; cursor?: string | null; limit?: number | null; owner?: string | null } = {}, options?: CallOptions): Promise<t.FeedCursorPage> { return this.transport.json(request(["GET","cursors","always"], args, options)); }
  /** Create a cursor that stores a position in the change feed. */
  async createCursor(args: t.CreateCursor, options?: CallOptions): Promise<t.FeedCursor> { return this.transport.json(request(["POST","cursors","never","body"], args, options)); }
  /** List the keys that you delegated, directly or indirectly. Administrators see all delegations. */
  async listDelegations(options?: CallOptions): Promise<t.KeyPage> { return this.transport.json(request(["GET","delegations","always"], {}, options)); }
  /** Create a temporary API key that gives an agent a subset of your rights. */
  async delegate(args: t.Delegate, options?: CallOptions): Promise<t.NewKey> { return this.transport.json(request(["POST","delegations","never","body"], args, options)); }
  /** List what was deleted at or below a path and is still missing, newest first. */
  async listDeleted(args: { cursor?: string | null; limit?: number | null; path: string }, options?: CallOptions): Promise<t.DeletionPage> { return this.transport.json(request(["GET","deleted","always"], args, options)); }
  /** Compare two versions of a file, or two files. */
  async diff(args: { from: string; mode?: "unified" | "words" | "summary"; path: string; to?: string | null; to_path?: string | null }, options?: CallOptions): Promise<t.FileDiff> { return this.transport.json(request(["GET","diff","always"], args, options)); }
  /** Compare a directory at two points in time, or two directories. */
  async diffTree(args: { cursor?: string | null; expand?: boolean; from: string; limit?: number | null; path: string; to?: string; to_path?: string | null }, options?: CallOptions): Promise<t.TreeDiffPage> { return this.transport.json(request(["GET","diff/tree","always"], args, options)); }
  /** Find sets of files with identical content. */
  async duplicates(args: { limit?: number | null; min_bytes?: number; path: string }, options?: CallOptions): Promise<t.Duplicates[]> { return this.transport.json(request(["GET","duplicates","always"], args, options)); }
  /** Replace passages of a text file. */
  async edit(args: t.EditFile, options?: CallOptions): Promise<t.Edited> { return this.transport.json(request(["POST","edit","with_key","body"], args, options)); }
  /** Erase a file or directory with every version. This cannot be undone. */
  async erase(args: t.ErasePath, options?: CallOptions): Promise<t.EraseReport> { return this.transport.json(request(["POST","erase","never","body"], args, options)); }
  /** Follow the changes in the zone: one event per change, in order and without gaps. */
  async events(args: { actor?: string; after?: string; cursor?: string; durable?: boolean; kind?: string; limit?: number; pattern?: string; session?: string; ticket?: string; wait?: string; zone?: string } = {}, options?: CallOptions): Promise<t.EventPage> { return this.transport.json(request(["GET","events","always"], args, options)); }
  /** List the exporters of the zone. */
  async listExporters(options?: CallOptions): Promise<t.ExporterList> { return this.transport.json(request(["GET","exporters","always"], {}, options)); }
  /** Create an exporter that publishes the zone's changes to a message broker. */
  async createExporter(args: t.CreateExporter, options?: CallOptions): Promise<t.Subscription> { return this.transport.json(request(["POST","exporters","never","body"], args, options)); }
  /** Remove an exporter. */
  async removeExporter(args: { name: string }, options?: CallOptions): Promise<t.Subscription> { return this.transport.json(request(["DELETE","exporters/{name}","never"], args, options)); }
  /** Change the permission bits, owner, modification time or size. */
  async setAttributes(args: { path: string } & t.SetAttributes, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["PATCH","files/{path}","with_key","body"], args, options)); }
  /** Find files and directories by tag or by custom metadata. */
  async find(args: { cursor?: string | null; key?: string | null; limit?: number | null; path_prefix?: string | null; tag?: string | null; value?: string | null } = {}, options?: CallOptions): Promise<t.EntryPage> { return this.transport.json(request(["GET","find","always"], args, options)); }
  /** List the forks that you may see. */
  async listForks(args: { cursor?: string | null; limit?: number | null; of?: string | null } = {}, options?: CallOptions): Promise<t.ForkPage> { return this.transport.json(request(["GET","forks","always"], args, options)); }
  /** Fork a directory. */
  async fork(args: t.MakeFork, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","forks","never","body"], args, options)); }
  /** Update a fork from its origin. */
  async updateFork(args: t.UpdateFork, options?: CallOptions): Promise<t.ForkUpdate> { return this.transport.json(request(["POST","forks/update","never","body"], args, options)); }
  /** Remove history that retention policies no longer keep, and content that is no longer referenced. */
  async gc(args: { dry_run?: boolean } = {}, options?: CallOptions): Promise<t.GcReport> { return this.transport.json(request(["POST","gc","never"], args, options)); }
  /** Find the paths that match a glob. */
  glob(args: { at?: string; ignore?: boolean; path?: string; pattern: string }, options?: CallOptions): AsyncGenerator<t.DirEntry> { return this.transport.lines(request(["GET","glob","always"], args, options)); }
  /** Find the lines that match a regular expression. */
  grep(args: { after?: number; at?: string; before?: number; documents?: boolean; file_bytes_max?: number | null; file_pattern?: string | null; ignore?: boolean; ignore_case?: boolean; literal?: boolean; max_per_file?: number | null; max_results?: number | null; multi_line?: boolean; notices?: boolean; path?: string; pattern: string; text?: boolean }, options?: CallOptions): AsyncGenerator<t.GrepMatch> { return this.transport.lines(request(["GET","grep","always"], args, options)); }
  /** List the groups and their members. */
  async listGroups(options?: CallOptions): Promise<t.Group[]> { return this.transport.json(request(["GET","groups","always"], {}, options)); }
  /** Add members to a group, or remove them. A group exists as long as it has members. */
  async changeGroup(args: t.ChangeGroup, options?: CallOptions): Promise<t.Group> { return this.transport.json(request(["POST","groups","never","body"], args, options)); }
  /** Create a hard link to a file. */
  async hardLink(args: t.MakeHardLink, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","hard-link","with_key","body"], args, options)); }
  /** Report that the calling agent is alive. Send a heartbeat every 30 seconds. */
  async heartbeat(args: t.Heartbeat = {}, options?: CallOptions): Promise<t.Agent> { return this.transport.json(request(["POST","heartbeat","never","body"], args, options)); }
  /** List the hooks of the zone, in the order in which they are called. */
  async listHooks(options?: CallOptions): Promise<t.Hook[]> { return this.transport.json(request(["GET","hooks","always"], {}, options)); }
  /** Add a hook that calls a URL or a program before or after operations. */
  async addHook(args: t.AddHook, options?: CallOptions): Promise<t.Hook> { return this.transport.json(request(["POST","hooks","never","body"], args, options)); }
  /** Remove a hook. */
  async removeHook(args: { name: string }, options?: CallOptions): Promise<t.Hook> { return this.transport.json(request(["DELETE","hooks/{name}","never"], args, options)); }
  /** List all unfinished jobs and the last 100 finished ones, newest first. */
  async listJobs(options?: CallOptions): Promise<t.Job[]> { return this.transport.json(request(["GET","jobs","always"], {}, options)); }
  /** Start a background job: gc, verify, rebuild_records or sync_store. */
  async startJob(args: t.StartJob, options?: CallOptions): Promise<t.Job> { return this.transport.json(request(["POST","jobs","never","body"], args, options)); }
  /** Start a background job that restores one zone from a backup in a bucket. */
  async startImport(args: t.StartImport, options?: CallOptions): Promise<t.Job> { return this.transport.json(request(["POST","jobs/import","never","body"], args, options)); }
  /** Show the progress or result of a job. */
  async job(args: { id: string; wait_ms?: number | null }, options?: CallOptions): Promise<t.Job> { return this.transport.json(request(["GET","jobs/{id}","always"], args, options)); }
  /** Cancel a job. Work that it has completed is not reverted. */
  async cancelJob(args: { id: string }, options?: CallOptions): Promise<t.Job> { return this.transport.json(request(["POST","jobs/{id}/cancel","never"], args, options)); }
  /** Pause a job as soon as it holds no resources that other work needs. */
  async pauseJob(args: { id: string }, options?: CallOptions): Promise<t.Job> { return this.transport.json(request(["POST","jobs/{id}/pause","never"], args, options)); }
  /** Resume a paused job. */
  async resumeJob(args: { id: string }, options?: CallOptions): Promise<t.Job> { return this.transport.json(request(["POST","jobs/{id}/resume","never"], args, options)); }
  /** List API keys, including revoked and expired ones. */
  async listKeys(args: { cursor?: string | null; limit?: number | null } = {}, options?: CallOptions): Promise<t.KeyPage> { return this.transport.json(request(["GET","keys","always"], args, options)); }
  /** Create an API key. */
  async createKey(args: t.CreateKey, options?: CallOptions): Promise<t.NewKey> { return this.transport.json(request(["POST","keys","never","body"], args, options)); }
  /** Revoke an API key, with immediate effect. */
  async revokeKey(args: { key_id: string }, options?: CallOptions): Promise<t.Key> { return this.transport.json(request(["DELETE","keys/{key_id}","never"], args, options)); }
  /** Show the properties of an API key. */
  async getKey(args: { key_id: string }, options?: CallOptions): Promise<t.Key> { return this.transport.json(request(["GET","keys/{key_id}","always"], args, options)); }
  /** Change the name, rights or expiry of an API key. */
  async updateKey(args: { key_id: string } & { expires?: string | null; name?: string | null; rights?: "read-only" | "read-write" | "admin" | null }, options?: CallOptions): Promise<t.Key> { return this.transport.json(request(["PATCH","keys/{key_id}","never","body"], args, options)); }
  /** Set the rate limit of an API key. */
  async limitKey(args: { key_id: string } & { rate?: { burst: number; per_second: number } }, options?: CallOptions): Promise<t.Key> { return this.transport.json(request(["PUT","keys/{key_id}/rate","never","body"], args, options)); }
  /** Show who last changed each of several files. */
  async lastChanges(args: t.ListLastChanges, options?: CallOptions): Promise<t.LastChange[]> { return this.transport.json(request(["POST","last-changes","always","body"], args, options)); }
  /** Trace the sources of a file, and the files derived from it. */
  async lineage(args: { at?: string; cursor?: string | null; depth?: number | null; direction?: string | null; limit?: number | null; path: string }, options?: CallOptions): Promise<t.LineagePage> { return this.transport.json(request(["GET","lineage","always"], args, options)); }
  /** List a directory or a whole subtree, one page at a time. */
  async list(args: { at?: string; cursor?: string | null; details?: boolean; limit?: number | null; path: string; recursive?: boolean }, options?: CallOptions): Promise<t.EntryPage> { return this.transport.json(request(["GET","list","always"], args, options)); }
  /** List the locks that have holders or waiters. */
  async listLocks(args: { cursor?: string | null; holder?: string | null; limit?: number | null; path_prefix?: string | null } = {}, options?: CallOptions): Promise<t.LockPage> { return this.transport.json(request(["GET","locks","always"], args, options)); }
  /** Acquire a lease on a lock. */
  async acquireLock(args: t.AcquireLock, options?: CallOptions): Promise<t.Lease> { return this.transport.json(request(["POST","locks","never","body"], args, options)); }
  /** Extend a lease. */
  async extendLock(args: t.ExtendLock, options?: CallOptions): Promise<t.Lease> { return this.transport.json(request(["POST","locks/extend","never","body"], args, options)); }
  /** End the leases on a lock, regardless of who holds them. */
  async forceUnlock(args: t.ForceUnlock, options?: CallOptions): Promise<t.Forced> { return this.transport.json(request(["POST","locks/force-unlock","never","body"], args, options)); }
  /** Release a lease. */
  async releaseLock(args: t.ReleaseLock, options?: CallOptions): Promise<t.CurrentRevision> { return this.transport.json(request(["POST","locks/release","never","body"], args, options)); }
  /** Show the holders and waiters of a lock. */
  async inspectLock(args: { resource: string }, options?: CallOptions): Promise<t.LockState> { return this.transport.json(request(["GET","locks/state","always"], args, options)); }
  /** List the commits in the zone's operation log, optionally filtered. */
  async log(args: { actor?: string | null; cursor?: string | null; in_parts?: boolean; key_id?: string | null; kind?: string; limit?: number | null; newest_first?: boolean; on_behalf_of?: string | null; operation?: string | null; path_prefix?: string | null; program?: string | null; request_id?: string | null; session?: string | null; since?: string | null; until?: string | null } = {}, options?: CallOptions): Promise<t.LogPage> { return this.transport.json(request(["GET","log","always"], args, options)); }
  /** Erase a memory permanently, including from history, snapshots and forks. This cannot be undone. */
  async forget(args: { path: string }, options?: CallOptions): Promise<t.Forgotten> { return this.transport.json(request(["DELETE","memories","never"], args, options)); }
  /** Change the approval state, pin or importance of a memory. An agent cannot approve a memory from its own chain of delegation. */
  async updateMemory(args: t.UpdateMemory, options?: CallOptions): Promise<t.Memory> { return this.transport.json(request(["PATCH","memories","never","body"], args, options)); }
  /** Store a memory for later tasks. */
  async remember(args: t.Remember, options?: CallOptions): Promise<t.Remembered> { return this.transport.json(request(["POST","memories","never","body"], args, options)); }
  /** Find groups of related memories, merge them, or supersede those that are outdated. */
  async consolidateMemories(args: t.ConsolidateMemories = {}, options?: CallOptions): Promise<t.Consolidation> { return this.transport.json(request(["POST","memories/consolidate","never","body"], args, options)); }
  /** Unregister a memory directory, so that its files become ordinary files again. */
  async unregisterMemories(args: { path: string }, options?: CallOptions): Promise<t.MemoryDirectories> { return this.transport.json(request(["DELETE","memories/directories","never"], args, options)); }
  /** List the registered memory directories. */
  async listMemoryDirectories(options?: CallOptions): Promise<t.MemoryDirectories> { return this.transport.json(request(["GET","memories/directories","always"], {}, options)); }
  /** Register a directory so that its files are treated as memories, like those below `/memories`. */
  async registerMemories(args: t.RegisterMemories, options?: CallOptions): Promise<t.MemoryDirectories> { return this.transport.json(request(["POST","memories/directories","never","body"], args, options)); }
  /** Show the entities that memories are about, and the relations between them. */
  async memoryGraph(args: { at?: string | null; depth?: number | null; entity?: string | null; scope?: "mine" | "agent" | "user" | "zone" | "global" | "all" } = {}, options?: CallOptions): Promise<t.MemoryGraph> { return this.transport.json(request(["GET","memories/graph","always"], args, options)); }
  /** Recall the memories that match a query, or the newest memories if there is no query. */
  async recall(args: t.Recall = {}, options?: CallOptions): Promise<t.Recollection> { return this.transport.json(request(["POST","memories/recall","always","body"], args, options)); }
  /** Merge a fork. */
  async merge(args: t.Merge, options?: CallOptions): Promise<t.MergeReport> { return this.transport.json(request(["POST","merge","never","body"], args, options)); }
  /** Show what a merge would change, without changing anything. */
  async reviewMerge(args: t.ReviewMerge, options?: CallOptions): Promise<t.MergeReview> { return this.transport.json(request(["POST","merge/review","never","body"], args, options)); }
  /** Merge two versions of a text line by line, without changing any file. */
  async mergeTexts(args: t.MergeTexts, options?: CallOptions): Promise<t.MergedText> { return this.transport.json(request(["POST","merge/texts","always","body"], args, options)); }
  /** Show the custom metadata of a file or directory. */
  async metadata(args: { at?: string; path: string }, options?: CallOptions): Promise<t.Metadata> { return this.transport.json(request(["GET","metadata","always"], args, options)); }
  /** Set and remove custom metadata, in one commit. */
  async setMetadata(args: t.SetMetadata, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","metadata","with_key","body"], args, options)); }
  /** Create a directory. */
  async mkdir(args: t.MakeDirectory, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","mkdir","with_key","body"], args, options)); }
  /** Remove a mount point. The mounted files are not affected. */
  async unmountZone(args: { path: string; root_of?: string | null }, options?: CallOptions): Promise<t.ZoneMount> { return this.transport.json(request(["DELETE","mounts","never"], args, options)); }
  /** List the mounts that you can see, including those inside mounted zones. */
  async listMounts(args: { only?: "all" | "subzones" | "borders" | "earlier_splits"; path?: string | null; unchecked?: boolean } = {}, options?: CallOptions): Promise<t.ZoneMount[]> { return this.transport.json(request(["GET","mounts","always"], args, options)); }
  /** Mount a directory of another zone, or one that a peer has offered. */
  async mountZone(args: t.MountZone, options?: CallOptions): Promise<t.ZoneMount> { return this.transport.json(request(["POST","mounts","never","body"], args, options)); }
  /** Turn a zone that was split off into a subzone, which follows the roles and other rules above it. */
  async adoptZone(args: t.AdoptZone, options?: CallOptions): Promise<t.ZoneMount> { return this.transport.json(request(["POST","mounts/adopt","never","body"], args, options)); }
  /** Finish interrupted mounts and unmounts in all zones, and report the zones that nothing mounts. */
  async reconcileMounts(options?: CallOptions): Promise<t.Reconciled> { return this.transport.json(request(["POST","mounts/reconcile","never"], {}, options)); }
  /** List the mounts that make up the composed roots of users and agents. */
  async listRoots(options?: CallOptions): Promise<t.ZoneMount[]> { return this.transport.json(request(["GET","mounts/roots","always"], {}, options)); }
  /** Turn a directory into a zone of its own, and mount that zone in its place. */
  async splitZone(args: t.SplitZone, options?: CallOptions): Promise<t.ZoneSplit> { return this.transport.json(request(["POST","mounts/split","never","body"], args, options)); }
  /** Watch the changes below a directory, including those in mounted zones. */
  watchTree(args: { actor?: string | null; after?: number | null; cursor?: string | null; durable?: boolean; kind?: string; path?: string | null; pattern?: string; session?: string | null; subzones_only?: boolean } = {}, options?: CallOptions): AsyncGenerator<t.TreeEvent> { return this.transport.lines(request(["GET","mounts/watch","always"], args, options)); }
  /** Forget a peer: end everything that is shared with it, and remove the roles of its guests. */
  async forgetPeer(args: { peer: string }, options?: CallOptions): Promise<t.ZoneShare[]> { return this.transport.json(request(["DELETE","peers","never"], args, options)); }
  /** List the clusters whose directories this zone has joined, and ask each what it offers. */
  async listPeers(options?: CallOptions): Promise<t.Peer[]> { return this.transport.json(request(["GET","peers","always"], {}, options)); }
  /** Choose between two nodes that act as the same site or peer, because one is a copy of the other. */
  async chooseNode(args: t.ChooseNode, options?: CallOptions): Promise<t.ChosenNode> { return this.transport.json(request(["POST","peers/choose","never","body"], args, options)); }
  /** Accept an invitation from another cluster, and mount the directory that it shares. */
  async joinZone(args: t.JoinZone, options?: CallOptions): Promise<t.ZoneMount> { return this.transport.json(request(["POST","peers/join","never","body"], args, options)); }
  /** Tell peers that this zone has moved to another cluster. They follow at their next request. */
  async announceMove(args: t.AnnounceMove = {}, options?: CallOptions): Promise<t.ZoneLocation> { return this.transport.json(request(["POST","peers/moved","never","body"], args, options)); }
  /** End shares and invitations. The other side is refused from its next request. */
  async unshareZone(args: { peer?: string | null; share: string }, options?: CallOptions): Promise<t.ZoneShare[]> { return this.transport.json(request(["DELETE","peers/shares","never"], args, options)); }
  /** List the directories of this zone that other zones and peers mount, and the open invitations. */
  async listZoneShares(options?: CallOptions): Promise<t.ZoneShare[]> { return this.transport.json(request(["GET","peers/shares","always"], {}, options)); }
  /** Share a directory with another cluster, and return a one-time invitation. */
  async shareZone(args: t.ShareZone, options?: CallOptions): Promise<t.Invitation> { return this.transport.json(request(["POST","peers/shares","never","body"], args, options)); }
  /** List all playbooks. */
  async listPlaybooks(options?: CallOptions): Promise<t.Playbooks> { return this.transport.json(request(["GET","playbooks","always"], {}, options)); }
  /** Show a playbook with its entries. */
  async playbook(args: { name: string }, options?: CallOptions): Promise<t.Playbook> { return this.transport.json(request(["GET","playbooks/{name}","always"], args, options)); }
  /** Apply changes to a playbook atomically, and create the playbook if it does not exist. */
  async updatePlaybook(args: { name: string } & { deltas?: ({ ids?: string[]; kind?: "add" | "update" | "merge" | "delete" | "helpful" | "harmful"; section?: string | null; text?: string | null })[]; description?: string | null }, options?: CallOptions): Promise<t.Playbook> { return this.transport.json(request(["POST","playbooks/{name}","never","body"], args, options)); }
  /** List the enabled plugins. */
  async listPlugins(options?: CallOptions): Promise<t.PluginInfo[]> { return this.transport.json(request(["GET","plugins","always"], {}, options)); }
  /** Enable the plugin in a directory of the zone, using its current files. */
  async enablePlugin(args: t.EnablePlugin, options?: CallOptions): Promise<t.PluginInfo> { return this.transport.json(request(["POST","plugins","never","body"], args, options)); }
  /** Disable a plugin. */
  async disablePlugin(args: { name: string }, options?: CallOptions): Promise<t.PluginInfo> { return this.transport.json(request(["DELETE","plugins/{name}","never"], args, options)); }
  /** Run a plugin command. It can use only files that both you and the plugin may use. */
  async callPlugin(args: { name: string } & { arguments?: string[]; command: string }, options?: CallOptions): Promise<t.PluginOutput> { return this.transport.json(request(["POST","plugins/{name}/call","never","body"], args, options)); }
  /** List what is wrong with the zone. */
  async listProblems(args: { check?: boolean } = {}, options?: CallOptions): Promise<t.HealthProblem[]> { return this.transport.json(request(["GET","problems","always"], args, options)); }
  /** List the proposals that wait for a review. */
  async listProposals(args: { cursor?: string | null; limit?: number | null } = {}, options?: CallOptions): Promise<t.ProposalPage> { return this.transport.json(request(["GET","proposals","always"], args, options)); }
  /** Accept the changes of a proposal that you have reviewed. */
  async acceptProposal(args: t.AcceptProposal, options?: CallOptions): Promise<t.DecidedProposal> { return this.transport.json(request(["POST","proposals/accept","never","body"], args, options)); }
  /** Show the proposal of your key, with the verdicts and comments of its reviewers. */
  async getOwnProposal(options?: CallOptions): Promise<t.Proposal> { return this.transport.json(request(["GET","proposals/own","always"], {}, options)); }
  /** Reject a proposal, and drop its changes. */
  async rejectProposal(args: t.RejectProposal, options?: CallOptions): Promise<t.DecidedProposal> { return this.transport.json(request(["POST","proposals/reject","never","body"], args, options)); }
  /** Send a proposal back to its author with a comment. Its changes are kept. */
  async returnProposal(args: t.ReturnProposal, options?: CallOptions): Promise<t.DecidedProposal> { return this.transport.json(request(["POST","proposals/return","never","body"], args, options)); }
  /** Show what accepting a proposal would change. */
  async reviewProposal(args: t.ReviewProposal, options?: CallOptions): Promise<t.ProposalReview> { return this.transport.json(request(["POST","proposals/review","always","body"], args, options)); }
  /** Ask for a review of the changes that your key has proposed. */
  async submitProposal(args: t.SubmitProposal, options?: CallOptions): Promise<t.Proposal> { return this.transport.json(request(["POST","proposals/submit","never","body"], args, options)); }
  /** List the read-only keys that can also propose changes: yours, and those that you delegated. Administrators see all. */
  async listProposingKeys(options?: CallOptions): Promise<t.ProposingKeys> { return this.transport.json(request(["GET","proposing-keys","always"], {}, options)); }
  /** List the public links that you created. Administrators see all links. */
  async listPublicLinks(options?: CallOptions): Promise<t.PublicLink[]> { return this.transport.json(request(["GET","public-links","always"], {}, options)); }
  /** Create a URL at which a file or directory can be read without an API key. Only its owners may do this. */
  async createPublicLink(args: t.CreatePublicLink, options?: CallOptions): Promise<t.PublicLink> { return this.transport.json(request(["POST","public-links","never","body"], args, options)); }
  /** Revoke a public link, with immediate effect. Its creator and the owners of the shared path may do this. */
  async revokePublicLink(args: { id: string }, options?: CallOptions): Promise<t.PublicLink> { return this.transport.json(request(["DELETE","public-links/{id}","never"], args, options)); }
  /** List the work queues that the caller may use in one zone. */
  async listQueues(args: { cursor?: string | null; limit?: number | null; path_prefix?: string | null } = {}, options?: CallOptions): Promise<t.TaskQueuePage> { return this.transport.json(request(["GET","queues","always"], args, options)); }
  /** Delete the tasks of a work queue permanently. */
  async clearQueue(args: t.ClearQueue, options?: CallOptions): Promise<t.TaskQueue> { return this.transport.json(request(["POST","queues/clear","never","body"], args, options)); }
  /** Set who may use a work queue, besides its creator and administrators. */
  async shareQueue(args: t.ShareQueue, options?: CallOptions): Promise<t.TaskQueue> { return this.transport.json(request(["POST","queues/share","never","body"], args, options)); }
  /** List the quotas that apply to a path, and how much of each is used. */
  async listQuotas(args: { path?: string | null } = {}, options?: CallOptions): Promise<t.QuotaUse[]> { return this.transport.json(request(["GET","quotas","always"], args, options)); }
  /** Change the quota of a directory, or with the path `/` of the whole zone. */
  async setQuota(args: t.SetQuota, options?: CallOptions): Promise<t.QuotaUse[]> { return this.transport.json(request(["PATCH","quotas","never","body"], args, options)); }
  /** Check that a content of a given size would fit into the quotas, without sending it. */
  async checkSpace(args: { append?: boolean; path: string; size: number }, options?: CallOptions): Promise<t.QuotaUse[]> { return this.transport.json(request(["GET","quotas/check","always"], args, options)); }
  /** Show how up to date the SQL tables are. */
  async recordsStatus(options?: CallOptions): Promise<t.RecordsStatus> { return this.transport.json(request(["GET","records","always"], {}, options)); }
  /** Rebuild the SQL tables from the zone, in the background. */
  async rebuildRecords(options?: CallOptions): Promise<t.RecordsStatus> { return this.transport.json(request(["POST","records/rebuild","never"], {}, options)); }
  /** Wait until the SQL tables include a revision. */
  async waitForRecords(args: { revision?: number | null; timeout_ms?: number | null } = {}, options?: CallOptions): Promise<t.RecordsStatus> { return this.transport.json(request(["GET","records/wait","always"], args, options)); }
  /** List denied requests, newest first. */
  async listRefusals(args: { actor?: string | null; limit?: number | null } = {}, options?: CallOptions): Promise<t.Refusal[]> { return this.transport.json(request(["GET","refusals","always"], args, options)); }
  /** List the stored relationships, without evaluating permissions. */
  async readRelations(args: { cursor?: string | null; limit?: number | null; object?: string | null; subject?: string | null } = {}, options?: CallOptions): Promise<t.RelationPage> { return this.transport.json(request(["GET","relations","always"], args, options)); }
  /** Write and delete relationships, such as `report:plan#reader@user:ann`, in one commit. */
  async writeRelations(args: t.WriteRelations = {}, options?: CallOptions): Promise<t.CurrentRevision> { return this.transport.json(request(["POST","relations","never","body"], args, options)); }
  /** List the changes to relationships, roles and groups after a revision. The request waits up to 30 seconds for a change. */
  async watchRelations(args: { after?: number | null } = {}, options?: CallOptions): Promise<t.RelationChanges> { return this.transport.json(request(["GET","relations/changes","always"], args, options)); }
  /** Check whether subjects have permissions, and return the reasons for each result. */
  async checkRelations(args: t.CheckRelations, options?: CallOptions): Promise<t.Verdict[]> { return this.transport.json(request(["POST","relations/check","never","body"], args, options)); }
  /** Expand a permission on an object by one level, to show how it is composed. */
  async expandRelation(args: { question: string }, options?: CallOptions): Promise<t.RelationExpansion> { return this.transport.json(request(["GET","relations/expand","always"], args, options)); }
  /** List the objects on which a subject has a permission, or the subjects that have a permission on an object. */
  async lookUpRelations(args: { cursor?: string | null; facts?: string | null; limit?: number | null; question: string }, options?: CallOptions): Promise<t.RelationPage> { return this.transport.json(request(["GET","relations/lookup","always"], args, options)); }
  /** Show the schema that defines the object types for relationships. */
  async getRelationSchema(options?: CallOptions): Promise<t.RelationSchema> { return this.transport.json(request(["GET","relations/schema","always"], {}, options)); }
  /** Replace the zone's own type definitions. The request fails if an existing relationship does not fit the new schema. */
  async setRelationSchema(args: t.SetRelationSchema, options?: CallOptions): Promise<t.CurrentRevision> { return this.transport.json(request(["PUT","relations/schema","never","body"], args, options)); }
  /** Rename a file or a whole tree, in one commit. */
  async rename(args: t.Rename, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","rename","with_key","body"], args, options)); }
  /** Restore a directory, selected paths in it, or a file to an earlier state. */
  async restore(args: t.Restore, options?: CallOptions): Promise<t.UndoReport> { return this.transport.json(request(["POST","restore","never","body"], args, options)); }
  /** Remove a retention policy. History that was already deleted is not restored. */
  async removeRetention(args: { pattern: string }, options?: CallOptions): Promise<t.RetentionPolicy[]> { return this.transport.json(request(["DELETE","retention","never"], args, options)); }
  /** List the retention policies. */
  async listRetention(options?: CallOptions): Promise<t.RetentionPolicy[]> { return this.transport.json(request(["GET","retention","always"], {}, options)); }
  /** Set how much history is kept for the paths that match a pattern. */
  async setRetention(args: t.SetRetention, options?: CallOptions): Promise<t.RetentionPolicy> { return this.transport.json(request(["PUT","retention","never","body"], args, options)); }
  /** Apply the retention policies now, and delete the history that they no longer keep. */
  async runRetention(args: { dry_run?: boolean } = {}, options?: CallOptions): Promise<t.CompactReport> { return this.transport.json(request(["POST","retention/run","never"], args, options)); }
  /** Show the latest revision of the zone. */
  async revision(options?: CallOptions): Promise<t.CurrentRevision> { return this.transport.json(request(["GET","revision","always"], {}, options)); }
  /** Restore an earlier version of a file as its newest version. */
  async rollback(args: t.Rollback, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","rollback","never","body"], args, options)); }
  /** Create a credential with which S3 clients act as your API key. */
  async createS3Credential(args: t.CreateS3Credential = {}, options?: CallOptions): Promise<t.S3Credential> { return this.transport.json(request(["POST","s3/credentials","never","body"], args, options)); }
  /** List the saves of a file, newest first. */
  async saves(args: { before?: number | null; limit?: number | null; path: string }, options?: CallOptions): Promise<t.Save[]> { return this.transport.json(request(["GET","saves","always"], args, options)); }
  /** Create a token with which an external directory manages users and groups at `/scim/v2`. */
  async createScimToken(args: t.CreateScimToken = {}, options?: CallOptions): Promise<t.NewKey> { return this.transport.json(request(["POST","scim-tokens","never","body"], args, options)); }
  /** Search files and documents for passages, by keywords and by meaning. */
  async search(args: t.SearchPassages, options?: CallOptions): Promise<t.SearchAnswer> { return this.transport.json(request(["POST","search","always","body"], args, options)); }
  /** Show the progress of the search index, and which of your files are not searched. */
  async searchStatus(args: { path?: string | null; wait_ms?: number | null } = {}, options?: CallOptions): Promise<t.SearchStatus> { return this.transport.json(request(["GET","search/status","always"], args, options)); }
  /** Sign in with a password. The request needs no API key, and returns one that is valid for 12 hours. */
  async signIn(args: t.SignIn, options?: CallOptions): Promise<t.NewKey> { return this.transport.json(request(["POST","sessions","never","body"], args, options)); }
  /** Revoke the role that a subject was granted on a file or directory. */
  async unshare(args: { path: string; with: string }, options?: CallOptions): Promise<t.Sharing> { return this.transport.json(request(["DELETE","shares","never"], args, options)); }
  /** Show who has which role on a file or directory, and where each role was granted. */
  async who(args: { origin?: boolean; path: string }, options?: CallOptions): Promise<t.Sharing> { return this.transport.json(request(["GET","shares","always"], args, options)); }
  /** Grant a role on a file or directory, replacing the subject's existing role there. */
  async share(args: t.Share, options?: CallOptions): Promise<t.Sharing> { return this.transport.json(request(["POST","shares","never","body"], args, options)); }
  /** Restrict a directory, so that it is visible only to administrators and to those it is shared with. */
  async restrict(args: t.Restrict, options?: CallOptions): Promise<t.Sharing> { return this.transport.json(request(["POST","shares/restrict","never","body"], args, options)); }
  /** Explain why a subject does or does not have a role on a file or directory. */
  async why(args: { path: string; role?: "viewer" | "editor" | "owner" | "denied"; subject: string }, options?: CallOptions): Promise<t.Verdict> { return this.transport.json(request(["GET","shares/why","always"], args, options)); }
  /** Remove a site from a zone, leave the zone, or withdraw an invitation. */
  async removeSite(args: { force?: boolean; site?: string | null; zone: string }, options?: CallOptions): Promise<t.ZoneStatus> { return this.transport.json(request(["DELETE","sites","never"], args, options)); }
  /** Show the consistency mode of a zone, its copies and their lag. */
  async getZoneStatus(args: { zone: string }, options?: CallOptions): Promise<t.ZoneStatus> { return this.transport.json(request(["GET","sites","always"], args, options)); }
  /** Change the consistency mode of a zone, at all of its sites. The zone stays in use. */
  async setConsistency(args: t.SetConsistency, options?: CallOptions): Promise<t.ZoneStatus> { return this.transport.json(request(["PUT","sites/consistency","never","body"], args, options)); }
  /** Invite another site to keep a full copy of a zone, as an equal. */
  async shareReplica(args: t.ShareReplica, options?: CallOptions): Promise<t.ReplicaInvitation> { return this.transport.json(request(["POST","sites/invitations","never","body"], args, options)); }
  /** Accept an invitation to keep a copy of a zone, and mount that copy. */
  async joinReplica(args: t.JoinReplica, options?: CallOptions): Promise<t.ZoneStatus> { return this.transport.json(request(["POST","sites/join","never","body"], args, options)); }
  /** Wait until the changes in a zone have reached more of its copies. */
  async waitForReplication(args: { level?: "local" | "quorum" | "all"; path: string; revision?: number | null; wait_ms?: number | null }, options?: CallOptions): Promise<t.Replicated> { return this.transport.json(request(["GET","sites/wait","always"], args, options)); }
  /** List the skills that you can use, or search for those that fit a task. */
  async listSkills(args: { query?: string | null; tier?: "workspace" | "shared" | "system" | null; workspace?: string | null } = {}, options?: CallOptions): Promise<t.SkillList> { return this.transport.json(request(["GET","skills","always"], args, options)); }
  /** Export a skill as a zip archive. */
  async exportSkill(args: { dependencies?: boolean; name: string; workspace?: string | null }, options?: CallOptions): Promise<t.SkillArchive> { return this.transport.json(request(["GET","skills/export","always"], args, options)); }
  /** Install the skills in a zip archive. Either all are installed or none is. */
  async importSkills(args: t.ImportSkills, options?: CallOptions): Promise<t.SkillList> { return this.transport.json(request(["POST","skills/import","never","body"], args, options)); }
  /** Install a skill by copying it into a tier, together with any missing dependencies. */
  async installSkill(args: t.InstallSkill, options?: CallOptions): Promise<t.SkillList> { return this.transport.json(request(["POST","skills/install","never","body"], args, options)); }
  /** Show a skill with its files and any problems. */
  async skill(args: { name: string; tier?: "workspace" | "shared" | "system" | null; workspace?: string | null }, options?: CallOptions): Promise<t.Skill> { return this.transport.json(request(["GET","skills/one","always"], args, options)); }
  /** List the skill proposals and their status. */
  async listSkillProposals(options?: CallOptions): Promise<t.SkillProposals> { return this.transport.json(request(["GET","skills/proposals","always"], {}, options)); }
  /** Propose a skill for the shared tier. It is installed there once someone else approves it. */
  async publishSkill(args: t.PublishSkill, options?: CallOptions): Promise<t.SkillProposal> { return this.transport.json(request(["POST","skills/proposals","never","body"], args, options)); }
  /** Approve or reject a proposed skill. This requires admin rights or write access to `/skills/shared`. An agent cannot approve a skill from its own chain of delegation, and only administrators may approve their own proposals. */
  async decideSkill(args: { id: string } & { approve?: boolean; reason?: string | null }, options?: CallOptions): Promise<t.SkillProposal> { return this.transport.json(request(["POST","skills/proposals/{id}","never","body"], args, options)); }
  /** List snapshots, ordered by name. */
  async listSnapshots(args: { cursor?: string | null; limit?: number | null; path?: string | null; tag?: string | null } = {}, options?: CallOptions): Promise<t.SnapshotPage> { return this.transport.json(request(["GET","snapshots","always"], args, options)); }
  /** Create a snapshot of a directory. */
  async createSnapshot(args: t.CreateSnapshot, options?: CallOptions): Promise<t.Snapshot> { return this.transport.json(request(["POST","snapshots","never","body"], args, options)); }
  /** Delete a snapshot, which must not be pinned. */
  async deleteSnapshot(args: { name: string; path?: string | null }, options?: CallOptions): Promise<t.Snapshot> { return this.transport.json(request(["DELETE","snapshots/{name}","never"], args, options)); }
  /** Show a snapshot. */
  async getSnapshot(args: { name: string; path?: string | null }, options?: CallOptions): Promise<t.Snapshot> { return this.transport.json(request(["GET","snapshots/{name}","always"], args, options)); }
  /** Change the description, tags, pin or expiry of a snapshot. */
  async updateSnapshot(args: { name: string } & { description?: string | null; expires?: string | null; path?: string | null; pinned?: boolean | null; tags?: string[] | null }, options?: CallOptions): Promise<t.Snapshot> { return this.transport.json(request(["PATCH","snapshots/{name}","never","body"], args, options)); }
  /** Run a SQL query over files, metadata, tags, operations, versions and snapshots. */
  async sql(args: t.AskSql, options?: CallOptions): Promise<t.SqlAnswer> { return this.transport.json(request(["POST","sql","never","body"], args, options)); }
  /** List the tables and columns that SQL queries can use. */
  async sqlSchema(options?: CallOptions): Promise<t.SqlSchema> { return this.transport.json(request(["GET","sql/schema","always"], {}, options)); }
  /** Show the attributes of a file, directory or link. */
  async stat(args: { at?: string; no_follow?: boolean; path: string }, options?: CallOptions): Promise<t.Stat> { return this.transport.json(request(["GET","stat","always"], args, options)); }
  /** Show what takes the zone's storage, and what would free it. */
  async storageUsage(args: { path?: string | null } = {}, options?: CallOptions): Promise<t.StorageUsage> { return this.transport.json(request(["GET","storage","always"], args, options)); }
  /** Delete a connected account's token, and revoke it at the provider. */
  async revokeAccount(args: { email: string; provider: string }, options?: CallOptions): Promise<t.RevokedAccount> { return this.transport.json(request(["DELETE","store-accounts","never"], args, options)); }
  /** List your connected accounts. An administrator sees everyone's. */
  async listAccounts(options?: CallOptions): Promise<t.StoreAccount[]> { return this.transport.json(request(["GET","store-accounts","always"], {}, options)); }
  /** Finish connecting your account, or renew it. The zone's administrators can then attach its folders. */
  async connectAccount(args: t.ConnectAccount, options?: CallOptions): Promise<t.StoreAccount> { return this.transport.json(request(["POST","store-accounts","never","body"], args, options)); }
  /** Begin to connect your account at Google, Microsoft or Dropbox. */
  async authorizeAccount(args: t.AuthorizeAccount, options?: CallOptions): Promise<t.AccountAuthorization> { return this.transport.json(request(["POST","store-accounts/authorize","never","body"], args, options)); }
  /** Check that a connected account works, by renewing its access token. */
  async checkAccount(args: t.CheckAccount, options?: CallOptions): Promise<t.StoreAccount> { return this.transport.json(request(["POST","store-accounts/check","never","body"], args, options)); }
  /** List the providers whose accounts can be connected for attached stores. */
  async listAccountProviders(options?: CallOptions): Promise<t.AccountProvider[]> { return this.transport.json(request(["GET","store-accounts/providers","always"], {}, options)); }
  /** Detach a store from the tree. Nothing is deleted from the store. */
  async unmountStore(args: { path: string }, options?: CallOptions): Promise<t.StoreMount> { return this.transport.json(request(["DELETE","stores","never"], args, options)); }
  /** List the attached stores. */
  async listStores(args: { check?: boolean } = {}, options?: CallOptions): Promise<t.StoreMount[]> { return this.transport.json(request(["GET","stores","always"], args, options)); }
  /** Attach an external bucket or folder as a directory, keeping its own layout. */
  async mountStore(args: t.MountStore, options?: CallOptions): Promise<t.StoreMount> { return this.transport.json(request(["POST","stores","never","body"], args, options)); }
  /** Scan an attached store, or a directory in it, for changes made by other programs. */
  async syncStore(args: t.SyncStore, options?: CallOptions): Promise<t.StoreSync> { return this.transport.json(request(["POST","stores/sync","never","body"], args, options)); }
  /** Create a symbolic link. */
  async symlink(args: t.MakeSymlink, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","symlink","with_key","body"], args, options)); }
  /** Make all changes acknowledged so far durable. */
  async sync(options?: CallOptions): Promise<t.CurrentRevision> { return this.transport.json(request(["POST","sync","never"], {}, options)); }
  /** Show the tags of a file or directory. */
  async tags(args: { at?: string; path: string }, options?: CallOptions): Promise<t.Tags> { return this.transport.json(request(["GET","tags","always"], args, options)); }
  /** Add and remove tags, in one commit. */
  async setTags(args: t.SetTags, options?: CallOptions): Promise<t.Changed> { return this.transport.json(request(["POST","tags","with_key","body"], args, options)); }
  /** List the tasks of a work queue, grouped by state. */
  async listTasks(args: { cursor?: string | null; limit?: number | null; queue: string; state?: "waiting" | "running" | "done" | "failed" | "cancelled" | null }, options?: CallOptions): Promise<t.TaskPage> { return this.transport.json(request(["GET","tasks","always"], args, options)); }
  /** Submit a task to the work queue of a directory. */
  async submitTask(args: t.SubmitTask, options?: CallOptions): Promise<t.Task> { return this.transport.json(request(["POST","tasks","with_key","body"], args, options)); }
  /** Submit several tasks to one work queue, in one commit. */
  async submitTasks(args: t.SubmitTasks, options?: CallOptions): Promise<t.SubmittedTasks> { return this.transport.json(request(["POST","tasks/batch","with_key","body"], args, options)); }
  /** Cancel a waiting or running task. */
  async cancelTask(args: t.CancelTask, options?: CallOptions): Promise<t.Task> { return this.transport.json(request(["POST","tasks/cancel","never","body"], args, options)); }
  /** Complete a leased task, and write its files in the same commit. */
  async completeTask(args: t.CompleteTask, options?: CallOptions): Promise<t.CompletedTask> { return this.transport.json(request(["POST","tasks/complete","with_key","body"], args, options)); }
  /** Report that an attempt at a leased task has failed. */
  async failTask(args: t.FailTask, options?: CallOptions): Promise<t.Task> { return this.transport.json(request(["POST","tasks/fail","with_key","body"], args, options)); }
  /** Extend the lease of a task. */
  async heartbeatTask(args: t.HeartbeatTask, options?: CallOptions): Promise<t.Task> { return this.transport.json(request(["POST","tasks/heartbeat","with_key","body"], args, options)); }
  /** Take the next task from a work queue, and lease it. */
  async nextTask(args: t.NextTask, options?: CallOptions): Promise<t.TakenTask> { return this.transport.json(request(["POST","tasks/next","with_key","body"], args, options)); }
  /** Put a failed or cancelled task back in its queue, with all its attempts. */
  async retryTask(args: t.RetryTask, options?: CallOptions): Promise<t.Task> { return this.transport.json(request(["POST","tasks/retry","never","body"], args, options)); }
  /** Get the state and result of a task. */
  async getTask(args: { id: string; queue: string; wait_ms?: number }, options?: CallOptions): Promise<t.Task> { return this.transport.json(request(["GET","tasks/state","always"], args, options)); }
  /** Read the text of a document: PDF, Word, Excel, PowerPoint, HTML, e-mail, a notebook, or text in any encoding. */
  async readText(args: { at?: string; path: string }, options?: CallOptions): Promise<t.FileText> { return this.transport.json(request(["GET","text","always"], args, options)); }
  /** List the newest trajectories, without their steps. */
  async listTrajectories(args: { by?: string | null; kind?: string | null; limit?: number | null; needs_relearning?: boolean; status?: string | null } = {}, options?: CallOptions): Promise<t.Trajectories> { return this.transport.json(request(["GET","trajectories","always"], args, options)); }
  /** Start a trajectory, which records what you do for a task. */
  async startTrajectory(args: t.StartTrajectory, options?: CallOptions): Promise<t.Trajectory> { return this.transport.json(request(["POST","trajectories","never","body"], args, options)); }
  /** Show a trajectory with all of its events. */
  async trajectory(args: { id: string }, options?: CallOptions): Promise<t.Trajectory> { return this.transport.json(request(["GET","trajectories/{id}","always"], args, options)); }
  /** Add a step, an end event or feedback to a trajectory. */
  async addToTrajectory(args: { id: string } & { event: { by?: string | null; data?: unknown; kind?: "step" | "start" | "end" | "feedback" | "relearn" | "reflected"; label?: string | null; score?: number | null; text?: string | null; time?: string | null } }, options?: CallOptions): Promise<t.Trajectory> { return this.transport.json(request(["POST","trajectories/{id}","never","body"], args, options)); }
  /** Extract lessons from a trajectory with the node's language model. The lessons are stored as memories that await approval. */
  async reflect(args: { id: string }, options?: CallOptions): Promise<t.Lessons> { return this.transport.json(request(["POST","trajectories/{id}/reflect","never"], args, options)); }
  /** Undo operations. */
  async undo(args: t.Undo = {}, options?: CallOptions): Promise<t.UndoReport> { return this.transport.json(request(["POST","undo","never","body"], args, options)); }
  /** Show the progress or result of a large undo or restore. */
  async undoJob(args: { id: string; path?: string; wait_ms?: number | null }, options?: CallOptions): Promise<t.UndoJob> { return this.transport.json(request(["GET","undo/jobs/{id}","always"], args, options)); }
  /** List the unfinished uploads of your API key, or of the whole zone. */
  async listUploads(args: { all?: boolean; cursor?: string | null; limit?: number | null } = {}, options?: CallOptions): Promise<t.UploadPage> { return this.transport.json(request(["GET","uploads","always"], args, options)); }
  /** Cancel an unfinished upload, and delete the data that it has received. */
  async cancelUpload(args: { id: number }, options?: CallOptions): Promise<t.UnfinishedUpload> { return this.transport.json(request(["POST","uploads/{id}/cancel","never"], args, options)); }
  /** Count the files and bytes in a subtree. Use `/` for the whole zone. */
  async usage(args: { at?: string; path: string }, options?: CallOptions): Promise<t.Usage> { return this.transport.json(request(["GET","usage","always"], args, options)); }
  /** List user accounts, including deleted ones. */
  async listUsers(options?: CallOptions): Promise<t.User[]> { return this.transport.json(request(["GET","users","always"], {}, options)); }
  /** Create a user account. Existing keys for this user name become keys of the account. */
  async createUser(args: t.CreateUser, options?: CallOptions): Promise<t.User> { return this.transport.json(request(["POST","users","never","body"], args, options)); }
  /** Delete a user account, and end its keys, shares with other nodes, locks and tasks. The user's files remain, and the name cannot be reused. */
  async deleteUser(args: { name: string }, options?: CallOptions): Promise<t.User> { return this.transport.json(request(["DELETE","users/{name}","never"], args, options)); }
  /** Change a user account. The change applies from the user's next request. */
  async updateUser(args: { name: string } & { disabled?: boolean | null; email?: string | null; rights?: "read-only" | "read-write" | "admin" | null; scim_name?: string | null; subject?: string | null }, options?: CallOptions): Promise<t.User> { return this.transport.json(request(["PATCH","users/{name}","never","body"], args, options)); }
  /** End all access of a person who leaves, in every zone, and hand over what they owned. */
  async offboardUser(args: { name: string } & { dry_run?: boolean; successor?: string | null }, options?: CallOptions): Promise<t.Offboarding> { return this.transport.json(request(["POST","users/{name}/offboard","never","body"], args, options)); }
  /** Set a user's password, and end that user's logins. */
  async setPassword(args: { name: string } & { current?: string | null; password: string }, options?: CallOptions): Promise<t.User> { return this.transport.json(request(["PUT","users/{name}/password","never","body"], args, options)); }
  /** Read all stored data and check it against its hashes. */
  verify(options?: CallOptions): AsyncGenerator<t.VerifyProgress> { return this.transport.lines(request(["POST","verify","never"], {}, options)); }
  /** List the versions of a file, newest first. */
  async versions(args: { before?: number | null; limit?: number | null; path: string }, options?: CallOptions): Promise<t.Version[]> { return this.transport.json(request(["GET","versions","always"], args, options)); }
  /** List your webhooks. Administrators see all webhooks. */
  async listWebhooks(options?: CallOptions): Promise<t.Subscription[]> { return this.transport.json(request(["GET","webhooks","always"], {}, options)); }
  /** Create a webhook that sends the changes that you may see to a URL, in signed requests. */
  async createWebhook(args: t.CreateWebhook, options?: CallOptions): Promise<t.Subscription> { return this.transport.json(request(["POST","webhooks","never","body"], args, options)); }
  /** Remove a webhook and its delivery history. */
  async removeWebhook(args: { name: string }, options?: CallOptions): Promise<t.Subscription> { return this.transport.json(request(["DELETE","webhooks/{name}","never"], args, options)); }
  /** List the deliveries of a webhook, with the responses. */
  async listDeliveries(args: { cursor?: string | null; limit?: number | null; name: string; state?: "retrying" | "delivered" | "dead" | null }, options?: CallOptions): Promise<t.DeliveryPage> { return this.transport.json(request(["GET","webhooks/{name}/deliveries","always"], args, options)); }
  /** Resume a webhook that was disabled, and resend events. */
  async replayWebhook(args: { name: string } & { after?: number | null; dead?: boolean }, options?: CallOptions): Promise<t.Subscription> { return this.transport.json(request(["POST","webhooks/{name}/replay","never","body"], args, options)); }
  /** Generate a new signing secret for a webhook. */
  async rotateWebhookSecret(args: { name: string } & { overlap_seconds?: number | null }, options?: CallOptions): Promise<t.Subscription> { return this.transport.json(request(["POST","webhooks/{name}/rotate","never","body"], args, options)); }
  /** Show the identity and rights of your API key. */
  async whoami(options?: CallOptions): Promise<t.Identity> { return this.transport.json(request(["GET","whoami","always"], {}, options)); }
  /** List the workflows below a directory, whether or not they are enabled. */
  async listWorkflows(args: { path?: string | null } = {}, options?: CallOptions): Promise<t.Workflow[]> { return this.transport.json(request(["GET","workflows","always"], args, options)); }
  /** List the approvals that workflow executions are waiting for and that are addressed to you. */
  async listApprovals(args: { cursor?: string | null; limit?: number | null } = {}, options?: CallOptions): Promise<t.ApprovalPage> { return this.transport.json(request(["GET","workflows/approvals","always"], args, options)); }
  /** Approve or reject a step of a workflow execution. Only a person can do this. */
  async decideApproval(args: t.DecideApproval, options?: CallOptions): Promise<t.Approval> { return this.transport.json(request(["POST","workflows/approvals/decide","never","body"], args, options)); }
  /** Cancel a workflow execution. The effects of its finished steps are not reverted. */
  async cancelWorkflowRun(args: t.CancelRun, options?: CallOptions): Promise<t.WorkflowRun> { return this.transport.json(request(["POST","workflows/cancel","never","body"], args, options)); }
  /** Allow or forbid `run` steps in the workflows of a directory. */
  async allowCommands(args: t.AllowCommands = {}, options?: CallOptions): Promise<t.CommandDirectories> { return this.transport.json(request(["POST","workflows/commands","never","body"], args, options)); }
  /** Disable a workflow, and cancel its executions. */
  async disableWorkflow(args: t.DisableWorkflow, options?: CallOptions): Promise<t.Workflow> { return this.transport.json(request(["POST","workflows/disable","never","body"], args, options)); }
  /** Enable the current version of a workflow file. The workflow runs with the rights of your key. */
  async enableWorkflow(args: t.EnableWorkflow, options?: CallOptions): Promise<t.Workflow> { return this.transport.json(request(["POST","workflows/enable","never","body"], args, options)); }
  /** Resume a failed or cancelled workflow execution after its last finished step. */
  async retryWorkflowRun(args: t.RetryRun, options?: CallOptions): Promise<t.WorkflowRun> { return this.transport.json(request(["POST","workflows/retry","never","body"], args, options)); }
  /** List workflow executions, newest first. */
  async listWorkflowRuns(args: { cursor?: string | null; limit?: number | null; state?: "waiting" | "queued" | "running" | "succeeded" | "failed" | "cancelled" | "refused" | null; workflow?: string | null } = {}, options?: CallOptions): Promise<t.RunPage> { return this.transport.json(request(["GET","workflows/runs","always"], args, options)); }
  /** Start a workflow manually, now or at a later time. */
  async runWorkflow(args: t.RunWorkflow, options?: CallOptions): Promise<t.WorkflowRun> { return this.transport.json(request(["POST","workflows/runs","never","body"], args, options)); }
  /** Delete the record of a finished workflow execution, including the outputs of its steps. The effects of the steps are not reverted. */
  async deleteWorkflowRun(args: { id: number }, options?: CallOptions): Promise<t.WorkflowRun> { return this.transport.json(request(["DELETE","workflows/runs/{id}","never"], args, options)); }
  /** Show a workflow execution with its steps. */
  async getWorkflowRun(args: { id: number; wait_ms?: number }, options?: CallOptions): Promise<t.WorkflowRun> { return this.transport.json(request(["GET","workflows/runs/{id}","always"], args, options)); }
  /** Simulate the current version of a workflow file, and report what it would do. Nothing is changed or sent. */
  async testWorkflow(args: t.TestWorkflow, options?: CallOptions): Promise<t.WorkflowRun> { return this.transport.json(request(["POST","workflows/test","always","body"], args, options)); }
  /** List the workspaces that you may see. */
  async listWorkspaces(args: { cursor?: string | null; limit?: number | null } = {}, options?: CallOptions): Promise<t.WorkspacePage> { return this.transport.json(request(["GET","workspaces","always"], args, options)); }
  /** Register a directory as a workspace. */
  async registerWorkspace(args: t.RegisterWorkspace, options?: CallOptions): Promise<t.Workspace> { return this.transport.json(request(["POST","workspaces","never","body"], args, options)); }
  /** Show the registration of a workspace. */
  async getWorkspace(args: { path: string }, options?: CallOptions): Promise<t.Workspace> { return this.transport.json(request(["GET","workspaces/info","always"], args, options)); }
  /** Unregister a workspace. */
  async unregisterWorkspace(args: t.UnregisterWorkspace, options?: CallOptions): Promise<t.Workspace> { return this.transport.json(request(["POST","workspaces/unregister","never","body"], args, options)); }
  /** Download a directory as a ZIP file. */
  async downloadZip(args: { at?: string; path: string }, options?: CallOptions): Promise<ReadableStream<Uint8Array>> { return this.transport.bytes(request(["GET","zip","always"], args, options)); }
  /** Export the whole zone, with its history, as an archive. */
  async archive(args: { secrets?: boolean } = {}, options?: CallOptions): Promise<ReadableStream<Uint8Array>> { return this.transport.bytes(request(["GET","zone/archive","always"], args, options)); }
  /** List all zones except the root zone. */
  async listZones(options?: CallOptions): Promise<t.ZoneInfo[]> { return this.transport.json(request(["GET","zones","always"], {}, options)); }
  /** Create a zone, and return the API key of its first administrator. */
  async createZone(args: t.CreateZone, options?: CallOptions): Promise<t.NewKey> { return this.transport.json(request(["POST","zones","never","body"], args, options)); }
  /** Destroy a zone with all its files, history and keys. This cannot be undone. */
  async destroyZone(args: { confirm: string; name: string }, options?: CallOptions): Promise<t.ZoneInfo> { return this.transport.json(request(["DELETE","zones/{name}","never"], args, options)); }
  /** Show a zone with its quota and usage. The zone's own administrators may also do this. */
  async describeZone(args: { name: string }, options?: CallOptions): Promise<t.ZoneInfo> { return this.transport.json(request(["GET","zones/{name}","always"], args, options)); }
  /** Change the description or the quota of a zone. */
  async updateZone(args: { name: string } & { description?: string | null; quota?: { bytes?: number | null; files?: number | null; requests_per_second?: number | null }; storage_quota?: number | null }, options?: CallOptions): Promise<t.ZoneInfo> { return this.transport.json(request(["PATCH","zones/{name}","never","body"], args, options)); }
}
