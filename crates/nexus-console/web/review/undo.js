// The dialogs that preview an undo or a restore, and then perform it.

import { post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { actorName, count } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { foldersAbove, parentOf } from "../lib/paths.js";
import { LongList } from "../ui/long-list.js";
import { act, dialogForm, openDialog, report } from "../ui/overlays.js";
import { badge, button, choices, name } from "../ui/parts.js";
import { empty, notice, show } from "../ui/states.js";
import { h, useRef, useState } from "../vendor/core.js";

/** @import {Change} from "./change-tree.js" */
/** @typedef {{expected?: Change[], onDone?: () => void}} UndoOptions `expected` has the files that the person means. */

const CHOICES = {
  skip: "Leave them as they are",
  force: "Undo what is possible without touching the lines of others",
  discard: "Undo them, and discard what others did to them",
};
const EFFECTS = {
  remove: "Remove",
  bring_back: "Bring back",
  rename_back: "Rename back",
  restore_content: "Restore",
  attributes: "Restore attributes",
  metadata: "Restore metadata",
  unknown: "Change",
};

/**
 * A folder is not counted in addition to its entries.
 * @param {Api["UndoReport"]} outcome
 */
function filesOf({ effects }) {
  const paths = new Set(effects.map((it) => it.path));
  for (const { path } of effects) paths.delete(parentOf(path));
  return count(paths.size, "file");
}

/** @type {(label: string, rows: [path: string, remark: View][]) => View} */
export const pathList = (label, rows) =>
  rows.length > 0 &&
  el(
    "div.card.path-list",
    h(LongList, {
      label,
      length: rows.length,
      rowHeight: 32,
      row: (index) => [el("span.name.tail", name(rows[index][0])), rows[index][1]],
    }),
  );

/** @param {Api["UndoReport"]} outcome */
function preview({ conflicts, effects, merged, kept }) {
  const mergedPaths = new Map(
    merged.map((it) => [it.path, it.odds.length ? "Merge, except conflicting lines" : "Merge, keeping later edits"]),
  );
  /** @param {Api["UndoConflict"]} conflict */
  const cause = ({ collected, actor }) =>
    collected ? "Earlier state has expired" : `Changed by ${actorName(actor ?? "somebody else")}`;
  return [
    conflicts.length > 0 && notice("warn", `${count(conflicts.length, "file")} cannot simply be taken back.`),
    pathList(
      "Conflicts",
      conflicts.map((it) => [it.path, badge(cause(it), "warn")]),
    ),
    pathList(
      "Work of others",
      kept
        .filter((path) => !conflicts.some((it) => it.path === path))
        .map((path) => [path, badge("Stays, as the work of others", "info")]),
    ),
    pathList(
      "Effects",
      effects.map((it) => [
        it.path,
        badge(mergedPaths.get(it.path) ?? EFFECTS[it.kind], it.kind === "remove" ? "bad" : "plain"),
      ]),
    ),
    !effects.length && empty("Check", "Nothing would change"),
  ];
}

/**
 * Reports a change, with a button that reverts it. `path` leads to the zone of the revisions.
 * @type {(text: string, revisions: number[], path?: string) => void}
 */
export function reportRevertible(text, revisions, path) {
  const revert = () => act(() => post("undo", { operation: revisions[0], path_prefix: path }), "Reverted.");
  report(text, revisions.length === 1 && button("Revert", revert));
}

/**
 * Fails, and renews the preview, if an action would now do something other than what was shown.
 * @type {(shown: import("../lib/load.js").Loaded<Api["UndoReport"]>, plan: () => Promise<Api["UndoReport"]>) => Promise<void>}
 */
async function checkUnchanged(shown, plan) {
  const gist = (/** @type {typeof shown.data} */ it) => JSON.stringify([it?.effects, it?.kept]);
  if (gist(await plan()) === gist(shown.data)) return;
  shown.reload();
  throw new Error(
    "more has changed since the preview, so nothing was done; check the new preview, and stop an agent that is still working",
  );
}

/** @type {(expected: Change[], plan: Api["UndoReport"]) => View} */
function omissions(expected, { effects, conflicts, kept }) {
  const named = new Set([...effects.flatMap((it) => [it.path, it.from]), ...conflicts.map((it) => it.path), ...kept]);
  const left = expected.filter(
    (it) => ![it.path, it.old_path ?? it.path, ...foldersAbove([it])].some((path) => named.has(path)),
  );
  return (
    left.length > 0 &&
    notice(
      "info",
      `Not in this list: ${count(left.length, "file")}, such as ${left[0].path}. Such a file was already taken back, has moved, or involves a folder that is out of your reach.`,
    )
  );
}

/** @param {{request: Api["Undo"]} & UndoOptions} props */
function UndoPreview({ request, expected = [], onDone }) {
  const [choice, setChoice] = useState(/** @type {keyof CHOICES} */ ("skip"));
  const theirs = useRef(/** @type {string[]} */ ([])).current;
  const undo = (dry_run = true, on_conflict = choice) =>
    post("undo", {
      ...request,
      dry_run,
      ...(on_conflict === "discard" ? { on_conflict: "force", discard: theirs } : { on_conflict }),
    });
  const planned = useLoad(
    async () => {
      if (choice === "discard") theirs.splice(0, theirs.length, ...(await undo(true, "force")).kept);
      return undo();
    },
    [choice],
    { once: true },
  );
  const action = async () => {
    await checkUnchanged(planned, undo);
    const done = await undo(false);
    const skipped =
      choice === "skip" && done.conflicts.length ? ` Left ${count(done.conflicts.length, "file")} with conflicts.` : "";
    reportRevertible(
      `Took back the changes to ${filesOf(done)}.${skipped}`,
      done.mounts?.length ? [] : done.revisions,
      request.path_prefix ?? undefined,
    );
    onDone?.();
  };
  const isContested =
    choice !== "skip" || !!planned.data?.kept.length || planned.data?.conflicts.some((it) => it.can_force);
  return [
    show(planned, (plan) => [
      choice === "discard" &&
        pathList(
          "Discarded",
          theirs.map((path) => [path, badge("Loses the work of others", "bad")]),
        ),
      preview(plan),
      omissions(expected, plan),
    ]),
    isContested && choices("Files that others have changed since", CHOICES, choice, setChoice),
    !!planned.data?.effects.length &&
      dialogForm({ submit: `Undo ${filesOf(planned.data)}`, isDangerous: choice === "discard", action }),
  ];
}

/** @type {(request: Api["Undo"], options?: UndoOptions) => void} */
export const askToUndo = (request, options) =>
  openDialog(
    "Undo these changes?",
    el(
      "p.muted",
      "A folder in this list stands for everything in it. The undo is a new change, which you can undo in turn.",
    ),
    h(UndoPreview, { request, ...options }),
  );

/** @param {Api["Restore"]} request */
function RestorePreview(request) {
  const plan = () => post("restore", { ...request, dry_run: true });
  const planned = useLoad(plan, [], { once: true });
  const action = async () => {
    await checkUnchanged(planned, plan);
    const done = await post("restore", request);
    reportRevertible(`Restored ${filesOf(done)}.`, done.revisions, request.path);
  };
  return show(planned, (plan) => [
    preview(plan),
    plan.effects.length > 0 && dialogForm({ submit: `Restore ${filesOf(plan)}`, action }),
  ]);
}

/** @param {Api["Restore"]} request */
export const askToRestore = (request) =>
  openDialog(
    "Restore the earlier state?",
    el(
      "p.muted",
      "This takes back everybody's later changes. They stay in the history. A folder in this list stands for everything in it.",
    ),
    h(RestorePreview, request),
  );
