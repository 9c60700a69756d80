// Commits the plan of a script, and undoes it.

import type { Nexus } from "../client.js";
import { hasKind, NexusError } from "../errors.js";
import { isWithin } from "./paths.js";
import type { Plan } from "./plan.js";
import { BYTES_MAX } from "./tree.js";

const STEPS_MAX = 10_000;

/** The paths that one commit has changed. Each revision is that of the path's own zone. */
export type Commit = { path: string; revision: number }[];

/** Adds each commit to `commits` once it is made, and returns the etags of the written files. */
export async function commit(nx: Nexus, { steps, extras }: Plan, commits: Commit[]): Promise<Map<string, string>> {
  const etags = new Map<string, string>();
  if (steps.length + extras.length > STEPS_MAX || new Blob([JSON.stringify({ steps })]).size > BYTES_MAX) {
    throw new NexusError("limit_exceeded", "a script can change 10,000 entries and 64 MiB; divide the work");
  }
  if (steps.length > 0) {
    const { changes } = await nx.batch({ steps });
    const made = steps.flatMap((step, index) => {
      const { revision = 0, stat } = changes[index] ?? {};
      if (step.op === "write" && stat?.etag) etags.set(step.path, stat.etag);
      // The result of a rename has the revision of its destination.
      return [{ path: "to" in step ? step.to : step.path, revision }];
    });
    commits.push(made);
  }
  for (const { path, send } of extras) commits.push([{ path, revision: (await send(nx)).revision }]);
  return etags;
}

/** Undoes commits, newest first, and removes each from the list. Returns the affected paths. */
export async function undo(nx: Nexus, root: string, commits: Commit[]): Promise<string[]> {
  const mounts = (await nx.listMounts({ unchecked: true })).map((it) => it.path).filter((it) => isWithin(it, root));
  mounts.sort((a, b) => b.length - a.length);
  const paths = new Set<string>();
  const send = (path_prefix: string, operation: number, dry_run: boolean) =>
    nx.undo({ operation, path_prefix, dry_run }).catch((error) => {
      // The commit is already undone, for example as the other half of a move between zones.
      if (!hasKind(error, "already_exists")) throw error;
    });
  for (let last = commits.at(-1); last; last = commits.at(-1)) {
    const parts = new Map(last.map((it) => [mounts.find((top) => isWithin(it.path, top)) ?? root, it.revision]));
    if (parts.size > 1) for (const [top, revision] of parts) await send(top, revision, true);
    for (const [top, revision] of parts) {
      const report = await send(top, revision, false);
      for (const { path } of report?.effects ?? []) paths.add(path);
      const left = report?.remaining[0];
      if (left) throw new NexusError("conflict", `the undo is incomplete: ${left.path ?? top}: ${left.message}`);
    }
    commits.pop();
  }
  return [...paths].sort();
}
