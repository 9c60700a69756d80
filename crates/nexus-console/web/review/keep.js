// The dialogs that keep or drop the changes of a local run.

import { requestJson } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { capitalised, count } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { ask, dialogForm, openDialog, report } from "../ui/overlays.js";
import { badge, choices } from "../ui/parts.js";
import { notice, show } from "../ui/states.js";
import { h, useState } from "../vendor/core.js";
import { pathList } from "./leftovers.js";

/** @typedef {{name: string, version: string, folder: string, running: boolean, in_place: boolean, changes_project: boolean, files: import("./change-tree.js").Change[], commits: string[], notes: string[]}} Run */
/** @typedef {{files: number, conflicts: {path: string, reason: string}[], lines: {mark: string, path: string, files: number}[], notes: string[]}} Outcome */

/** The path that selects everything in the project, including ignored files, directories and commits. */
export const PROJECT = ".";

/** @param {{run: Run, paths: string[], warnings: string[]}} props */
function KeepPreview({ run, paths, warnings }) {
  const [choice, setChoice] = useState(/** @type {"skip" | "overwrite"} */ ("skip"));
  /** @type {(dry_run: boolean) => Promise<Outcome>} */
  const keep = (dry_run) =>
    requestJson("POST", "/run/keep", { paths, version: run.version, on_conflict: choice, dry_run });
  const planned = useLoad(() => keep(true), [choice], { once: true });
  const action = async () => {
    const { files, conflicts, notes } = await keep(false);
    const left = conflicts.length ? [`${count(conflicts.length, "file")} had conflicts.`] : [];
    report([`Kept ${count(files, "file")}.`, ...left, ...notes.map(capitalised)].join(" "));
  };
  return [
    el(
      "p.muted",
      run.in_place ? "These changes stay in your folder. " : "These changes are merged into your real files. ",
      el("code", `nexus run undo ${run.name}`),
      " reverts the most recent keep.",
    ),
    show(planned, ({ conflicts, lines, notes }) => [
      warnings.length + notes.length > 0 &&
        notice(
          "warn",
          [...new Set([...warnings, ...notes])].map((it) => el("p", capitalised(it))),
        ),
      pathList(
        "Conflicts",
        conflicts.map((it) => [it.path, badge(it.reason, "warn")]),
      ),
      pathList(
        "Effects",
        lines.map((it) => [it.path, badge(it.files > 1 ? `${count(it.files, "file")} ${it.mark}` : it.mark)]),
      ),
    ]),
    (choice !== "skip" || !!planned.data?.conflicts.length) &&
      choices(
        "Files with conflicts",
        { skip: "Leave them in the run", overwrite: "Replace mine with the run's version" },
        choice,
        setChoice,
      ),
    planned.data && dialogForm({ submit: "Keep", action }),
  ];
}

/** @type {(run: Run, paths: string[]) => void} */
export function askToKeep(run, paths) {
  if (!paths.includes(PROJECT))
    return openDialog(`Keep ${count(paths.length, "file")}?`, h(KeepPreview, { run, paths, warnings: [] }));
  const warnings = [
    ...(run.notes.length ? ["This includes the changes in the project that are not shown."] : []),
    ...(run.commits.length ? ["Changes that you dropped are still in the commits."] : []),
    ...run.notes,
  ];
  const title = run.commits.length ? "Keep all files and commits?" : "Keep all changes?";
  openDialog(title, h(KeepPreview, { run, paths, warnings }));
}

/** @type {(run: Run, paths: string[]) => void} */
export function askToDrop({ version, commits, in_place }, paths) {
  const isAll = paths.includes(PROJECT);
  const what = isAll
    ? `all changes in the project, also those that are not shown${commits.length ? ", and its commits" : ""}`
    : `these changes${commits.length ? ", except in its commits" : ""}`;
  ask(isAll ? "Drop all changes?" : `Drop the changes to ${count(paths.length, "file")}?`, {
    text: `The run discards ${what}. Your real files ${in_place ? "are restored" : "stay as they are"}.`,
    submit: "Drop",
    isDangerous: true,
    action: async () =>
      report(`Dropped ${count((await requestJson("POST", "/run/drop", { paths, version })).files, "file")}.`),
  });
}
