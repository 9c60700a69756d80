// Follows the jobs of an undo or a restore that is too large for one commit.

import { get, isTemporary } from "../lib/api.js";
import { sleep } from "../lib/load.js";

const POLL_MS = 500;
const LOST = {
  cause: "more",
  message: "The node no longer has the list of what is left. Preview the same change again to see it.",
};

/** @typedef {(progress: Api["Job"]["progress"]) => void} OnProgress */

/**
 * Returns what was done in each zone, with the path that leads to the zone.
 * @type {(outcome: Api["UndoReport"]) => {path?: string, revisions: number[], job?: string | null}[]}
 */
export const partsOf = ({ zone_path, revisions, job, mounts = [] }) =>
  [{ path: zone_path || undefined, revisions, job }, ...mounts].filter((it) => it.job || it.revisions.length);

/** @param {string} job */
export const sessionOf = (job) => `undo-${job}`;

/** @type {(id: string, path: string, onProgress?: OnProgress) => Promise<Partial<Api["UndoReport"]>>} */
async function reportOf(id, path, onProgress) {
  onProgress?.({});
  for (;;) {
    const status = await get("undo/jobs/{id}", { id, path, wait_ms: POLL_MS }).catch((error) => {
      // The job resumes when the node returns.
      if (!isTemporary(error)) throw error;
      return sleep(POLL_MS);
    });
    if (!status) continue;
    const { job, report } = status;
    if (job.state === "succeeded" && report) return report;
    // A restart loses the report, but not the counters.
    if (job.state === "succeeded") return job.progress.conflicts || job.progress.remaining ? { remaining: [LOST] } : {};
    if (job.ended)
      throw new Error(
        `the job did not finish: ${job.error ?? job.state}. Any changes that it made are in the session ${sessionOf(id)}`,
      );
    onProgress?.(job.progress);
    if (job.state === "paused") await sleep(POLL_MS);
  }
}

/**
 * Waits for the jobs that a response names, and adds their results to it.
 * @type {(started: Api["UndoReport"], onProgress?: OnProgress) => Promise<Api["UndoReport"]>}
 */
export async function awaitJobs(started, onProgress) {
  const reports = [];
  for (const { job, path } of partsOf(started)) if (job) reports.push(await reportOf(job, path ?? "/", onProgress));
  return joined(started, ...reports);
}

/**
 * Returns the first report, with the files of all.
 * @type {(...all: [Api["UndoReport"], ...Partial<Api["UndoReport"]>[]]) => Api["UndoReport"]}
 */
export const joined = (...all) => ({
  ...all[0],
  effects: all.flatMap((it) => it.effects ?? []),
  conflicts: all.flatMap((it) => it.conflicts ?? []),
  merged: all.flatMap((it) => it.merged ?? []),
  kept: all.flatMap((it) => it.kept ?? []),
  remaining: all.flatMap((it) => it.remaining ?? []),
  backups: all.flatMap((it) => it.backups ?? []),
  diffs: all.flatMap((it) => it.diffs ?? []),
});
