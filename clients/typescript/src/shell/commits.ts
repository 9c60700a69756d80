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
  /** The node's warnings, such as that more people can now read a moved file. */
  warnings: string[];
}

/** Adds each commit to `commits` once it is made, and returns the etags of the written files. */
export async function commit(nx: Nexus, plan: Plan, commits: Commit[]): Promise<Map<string, string>> {
  const { steps, extras } = plan;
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
    commits.push({ changes, warnings: results.flatMap((it) => it.warnings ?? []) });
  }
  for (const { path, send } of extras) {
    const { revision, warnings = [] } = await send(nx);
    commits.push({ changes: [{ path, revision }], warnings });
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
    if (parts.size > 1) await check(nx, parts);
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

/** Each zone undoes its part separately, so a conflict in any of them must be found before the first one starts. */
async function check(nx: Nexus, parts: Map<string, number>): Promise<void> {
  for (const [top, revision] of parts) {
    const [conflict] = (await undoPart(nx, top, revision, true))?.conflicts ?? [];
    if (!conflict) continue;
    const why = conflict.message ?? "later changes depend on the script; undo them first";
    throw new NexusError("conflict", why, { path: conflict.path });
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
