// Commits the plan of a script, and undoes it.

import type { Nexus } from "../client.js";
import { hasKind, NexusError } from "../errors.js";
import { isWithin } from "./paths.js";
import type { Plan } from "./plan.js";
import { BYTES_MAX } from "./tree.js";

const STEPS_MAX = 10_000;

export interface Commit {
  /** The changed paths. Each revision is that of the path's own zone. */
  changes: { path: string; revision: number }[];
  /** The paths that moved entries had before. */
  sources: string[];
  created: string[];
}

/** Adds each commit to `commits` once it is made, and returns the etags of the written files. */
export async function commit(nx: Nexus, plan: Plan, commits: Commit[]): Promise<Map<string, string>> {
  const { steps, extras, sources } = plan;
  const etags = new Map<string, string>();
  if (steps.length + extras.length > STEPS_MAX || new Blob([JSON.stringify({ steps })]).size > BYTES_MAX) {
    throw new NexusError("limit_exceeded", "a script can change 10,000 entries and 64 MiB; divide the work");
  }
  if (steps.length > 0) {
    const results = (await nx.batch({ steps })).changes;
    const changes = steps.map((step, index) => {
      const { revision = 0, stat } = results[index] ?? {};
      if (step.op === "write" && stat?.etag) etags.set(step.path, stat.etag);
      // The result of a rename has the revision of its destination.
      return { path: "to" in step ? step.to : step.path, revision };
    });
    const created = steps.flatMap((it) => (it.op === "write" && it.if_none_match ? [it.path] : []));
    commits.push({ changes, sources, created });
  }
  for (const { path, send } of extras) {
    commits.push({ changes: [{ path, revision: (await send(nx)).revision }], sources: [], created: [] });
  }
  return etags;
}

/** Undoes commits, newest first, and removes each from the list. Returns the affected paths. */
export async function undo(nx: Nexus, root: string, commits: Commit[]): Promise<string[]> {
  const mounts = (await nx.listMounts()).map((it) => it.path).filter((it) => isWithin(it, root));
  mounts.sort((a, b) => b.length - a.length);
  const zoneOf = (path: string) => mounts.find((top) => isWithin(path, top)) ?? root;
  const paths = new Set<string>();
  for (let last = commits.at(-1); last; last = commits.at(-1)) {
    const parts = new Map(last.changes.map((it) => [zoneOf(it.path), it.revision]));
    await check(nx, parts, last);
    for (const [top, revision] of parts) {
      const report = await undoPart(nx, top, revision, false);
      for (const { path } of report?.effects ?? []) paths.add(path);
      // A report also names the commit's parts in other zones.
      const left = report?.remaining.find((it) => it.path === top || !parts.has(it.path ?? ""));
      if (left) throw new NexusError("conflict", `the undo is incomplete: ${left.path ?? top}: ${left.message}`);
    }
    commits.pop();
  }
  return [...paths].sort();
}

/**
 * Fails unless each zone can undo its part, every moved entry would return and every new file would go. The node
 * takes some later moves for an editor's way of saving a file, and then undoes less.
 */
async function check(nx: Nexus, parts: Map<string, number>, { sources, created }: Commit): Promise<void> {
  const [away, staying] = [new Set(sources), new Set(created)];
  for (const [top, revision] of parts) {
    const report = await undoPart(nx, top, revision, true);
    if (!report) return;
    for (const { path, kind } of report.effects) {
      staying.delete(path);
      if (kind !== "remove") away.delete(path);
    }
  }
  const refusal = (path: string, what: string) =>
    new NexusError("conflict", `because of later changes, the undo would not ${what}; nothing was undone`, { path });
  for (const path of away) throw refusal(path, "move this entry back");
  for (const path of staying) {
    const stat = await nx.stat({ path, no_follow: true }).catch((error) => {
      if (!hasKind(error, "not_found")) throw error;
    });
    if (stat) throw refusal(path, "remove this new file");
  }
}

/** Returns nothing if the part is already undone, for example as the other half of a move between zones. */
async function undoPart(nx: Nexus, path_prefix: string, operation: number, dry_run: boolean) {
  try {
    return await nx.undo({ operation, path_prefix, dry_run });
  } catch (error) {
    if (!hasKind(error, "already_exists")) throw error;
  }
}
