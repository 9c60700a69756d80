// Describes one entry in the review of a merge.

import { count, size } from "../lib/format.js";
import { badge, who } from "../ui/parts.js";
import { conflictAt } from "./merge-plan.js";

/** @typedef {import("./change-tree.js").Change & {entry: Api["MergeEntry"], remark?: string}} MergeChange */

const CARRIED_NAMES_MAX = 10;

/** @param {Api["MergeEntry"]} entry */
export const hasOpenConflict = (entry) => entry.conflicts.some((it) => !it.resolved);

/** @type {(plan: import("./merge-plan.js").Plan, sides: [string, string]) => MergeChange[]} */
export const changesOf = ({ result, taken }, [target, changed]) =>
  result.entries.map((entry) => {
    const { path, old_path, kind, conflicts } = entry;
    if (hasOpenConflict(entry)) {
      const remark = `This conflicts. Taking ${changed} would change the following.`;
      return { path, old_path, kind: "conflict", entry: conflictAt(taken, conflicts[0].path) ?? entry, remark };
    }
    const remark = kind === "unchanged" ? `This stays as it is in ${target}.` : undefined;
    return { path, old_path, kind: kind === "moved" ? "renamed" : kind, entry, remark };
  });

/** @param {Api["EntryState"]} state */
const describe = ({ kind, link, size: bytes }) =>
  kind === "directory" ? "a folder" : link != null ? `a link to ${link}` : `a file of ${size(bytes)}`;

/** @param {Api["EntryState"]} state */
const modeOf = ({ mode }) => mode.toString(8).padStart(4, "0");

/**
 * Returns what a diff of the content cannot show.
 * @param {Api["MergeEntry"]} entry
 */
function otherChanges({ before, after, diff, metadata, carries, carries_more }) {
  const states = [before && `Before: ${describe(before)}.`, after && `After: ${describe(after)}.`];
  const unnamed = carries_more || carries.length > CARRIED_NAMES_MAX;
  return [
    (!diff || before?.link != null || after?.link != null) && states.filter(Boolean).join(" "),
    before && after && before.mode !== after.mode && `The mode changes from ${modeOf(before)} to ${modeOf(after)}.`,
    !before && after?.kind === "file" && (after.mode & 0o7113) !== 0 && `It has the mode ${modeOf(after)}.`,
    before &&
      after &&
      (before.uid !== after.uid || before.gid !== after.gid) &&
      `The owner changes from ${before.uid}:${before.gid} to ${after.uid}:${after.gid}.`,
    after?.kind === "file" && after.links > 1 && `The file has ${count(after.links, "hard link")}, which all change.`,
    ...metadata.map((it) => `The value ${it.key} changes from ${it.before ?? "nothing"} to ${it.after ?? "nothing"}.`),
    carries.length > 0 &&
      `These move with it, unchanged: ${carries.slice(0, CARRIED_NAMES_MAX).join(", ")}${unnamed ? " and more" : ""}.`,
  ];
}

/** @type {(change: MergeChange) => Promise<import("./review.js").Details>} */
export async function detailsOf({ entry, remark }) {
  const { diff, notes, not_shown, author } = entry;
  const lines = (/** @type {RegExp} */ sign) => diff?.match(sign)?.length;
  const sentences = [remark, not_shown && `The content is not shown: ${not_shown}.`, ...notes, ...otherChanges(entry)];
  return {
    diff: diff ?? undefined,
    added: lines(/^\+/gm),
    removed: lines(/^-/gm),
    notes: sentences.flatMap((it) => it || []),
    status: [not_shown && badge("Not shown", "warn"), author && who(author)],
  };
}
