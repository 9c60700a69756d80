// The dialogs that preview an undo or a restore, and then perform it.

import { post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { actorName, count } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { parentOf } from "../lib/paths.js";
import { LongList } from "../ui/long-list.js";
import { act, dialogForm, openDialog, report } from "../ui/overlays.js";
import { badge, button, choices, name } from "../ui/parts.js";
import { empty, notice, show } from "../ui/states.js";
import { h, useState } from "../vendor/core.js";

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
    h(LongList, { label, length: rows.length, rowHeight: 32, row: (index) => [name(rows[index][0]), rows[index][1]] }),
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
      kept.map((path) => [path, badge("Stays, as the work of others", "info")]),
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

/** @param {{request: Api["Undo"], onDone?: () => void}} props */
function UndoPreview({ request, onDone }) {
  const [choice, setChoice] = useState(/** @type {"skip" | "force"} */ ("skip"));
  const planned = useLoad(() => post("undo", { ...request, on_conflict: choice, dry_run: true }), [choice], {
    once: true,
  });
  return [
    show(planned, preview),
    (choice === "force" || planned.data?.conflicts.some((it) => it.can_force)) &&
      choices(
        "Files with conflicts",
        { skip: "Leave them as they are", force: "Undo them too, as far as the work of others allows" },
        choice,
        setChoice,
      ),
    !!planned.data?.effects.length &&
      dialogForm({
        submit: `Undo ${filesOf(planned.data)}`,
        async action() {
          const done = await post("undo", { ...request, on_conflict: choice });
          const skipped =
            choice === "skip" && done.conflicts.length
              ? ` Left ${count(done.conflicts.length, "file")} with conflicts.`
              : "";
          reportRevertible(
            `Took back the changes to ${filesOf(done)}.${skipped}`,
            done.mounts?.length ? [] : done.revisions,
            request.path_prefix ?? undefined,
          );
          onDone?.();
        },
      }),
  ];
}

/** @type {(request: Api["Undo"], onDone?: () => void) => void} */
export const askToUndo = (request, onDone) =>
  openDialog(
    "Undo these changes?",
    el("p.muted", "The undo is a new change, which you can undo in turn."),
    h(UndoPreview, { request, onDone }),
  );

/** @param {Api["Restore"]} request */
function RestorePreview(request) {
  const planned = useLoad(() => post("restore", { ...request, dry_run: true }), [], { once: true });
  const action = async () => {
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
    el("p.muted", "This takes back everybody's later changes. They stay in the history."),
    h(RestorePreview, request),
  );
