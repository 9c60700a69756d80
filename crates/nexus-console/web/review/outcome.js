// The messages that report the progress and the result of an undo or a restore, and offer to revert it.

import { post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, number } from "../lib/format.js";
import { act, announce, openDialog, report } from "../ui/overlays.js";
import { button } from "../ui/parts.js";
import { leftovers } from "./leftovers.js";
import { awaitJobs, joined, partsOf, sessionOf } from "./undo-jobs.js";

/** @param {Api["Job"]["progress"]} progress */
const showProgress = ({ total, checked = 0, done = 0 }) =>
  announce("info", [
    total
      ? `${done ? "Made" : "Checked"} ${number(done || checked)} of ${count(total, "change")}.`
      : "Preparing the changes.",
    " The job continues if you close this page.",
    el("progress", { "aria-label": "Progress", value: checked + done, max: 2 * total || 1 }),
  ]);

/** @type {(done: Api["UndoReport"], text: string, revert?: View) => void} */
function reportResult(done, text, revert) {
  const { conflicts, remaining, backups } = done;
  const left = [
    conflicts.length > 0 && `Left ${count(conflicts.length, "file")} with conflicts.`,
    remaining.length > 0 && "Some of the selected work remains.",
    backups.length > 0 && `Left ${count(backups.length, "backup")} unchanged.`,
  ].filter(Boolean);
  const details = left.length > 0 && button("Details", () => openDialog("What was left", leftovers(done)));
  if (conflicts.length || remaining.length) announce("warn", ["Only partly done.", ...left].join(" "), details, revert);
  else report([text, ...left].join(" "), details, revert);
}

/** @param {ReturnType<typeof partsOf>} parts */
export function revertButton(parts) {
  const revert = async () => {
    const all = [];
    for (const { path, job, revisions } of parts) {
      const work = job ? { session: sessionOf(job) } : { operation: revisions[0] };
      all.push(await awaitJobs(await post("undo", { ...work, path_prefix: path, allow_job: true }), showProgress));
    }
    reportResult(joined(all[0], ...all.slice(1)), "Reverted.");
  };
  const isRevertible = parts.length > 0 && parts.every((it) => it.job || it.revisions.length === 1);
  return isRevertible && button("Revert", () => act(revert));
}

/**
 * Reports a change, with a button that reverts it. `path` leads to the zone of the revisions.
 * @type {(text: string, revisions: number[], path?: string) => void}
 */
export const reportRevertible = (text, revisions, path) => report(text, revertButton([{ path, revisions }]));

/**
 * Follows an undo or a restore to its end. `text` is shown only if nothing is left.
 * @type {(started: Api["UndoReport"], text: string, choice?: Partial<Pick<Api["Undo"], "on_conflict" | "discard">>) => Promise<void>}
 */
export const follow = (started, text, { on_conflict, discard = [] } = {}) =>
  act(async () => {
    const done = await awaitJobs(started, showProgress);
    // The report also lists the conflicts that were overridden.
    const conflicts = done.conflicts.filter(
      (it) => on_conflict !== "force" || done.kept.includes(it.path) || !(it.can_force || discard.includes(it.path)),
    );
    reportResult({ ...done, conflicts }, text, revertButton(partsOf(started)));
  });
