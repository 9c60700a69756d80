// The dialogs that preview an undo or a restore, and then perform it.

import { post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { foldersAbove, parentOf } from "../lib/paths.js";
import { dialogForm, openDialog } from "../ui/overlays.js";
import { badge, choices } from "../ui/parts.js";
import { empty, notice, show } from "../ui/states.js";
import { h, useRef, useState } from "../vendor/core.js";
import { leftovers, pathList } from "./leftovers.js";
import { describeDiff } from "./node-diff.js";
import { follow } from "./outcome.js";
import { fileCards } from "./review.js";
import { awaitJobs, partsOf } from "./undo-jobs.js";

/** @import {Change} from "./change-tree.js" */
/**
 * @typedef {object} UndoOptions
 * @property {Change[]} [expected] The files that the person means.
 * @property {string[]} [actors] Everybody who worked in the session.
 * @property {() => void} [onDone]
 */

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

/** @param {Api["UndoReport"]} outcome */
const hasJob = (outcome) => partsOf(outcome).some((it) => it.job);

/**
 * A folder is not counted in addition to its entries.
 * @param {Api["UndoReport"]} outcome
 */
function filesOf(outcome) {
  if (hasJob(outcome)) return "all files";
  const { effects } = outcome;
  const paths = new Set(effects.map((it) => it.path));
  for (const { path } of effects) paths.delete(parentOf(path));
  return count(paths.size, "file");
}

/** @param {Api["UndoReport"]} outcome */
const resultingTexts = ({ diffs = [] }) =>
  diffs.length > 0 &&
  el(
    "div.stack.resulting",
    el("h3", "How the files will change"),
    fileCards({
      changes: diffs.map((it) => ({ ...it, kind: "modified" })),
      root: "/",
      load: async ({ diff, omitted }) => (diff ? describeDiff(diff) : { notes: omitted ? [omitted] : [] }),
    }),
  );

/** @param {Api["UndoReport"]} outcome */
function preview(outcome) {
  const { effects, merged } = outcome;
  const mergedPaths = new Map(
    merged.map((it) => [it.path, it.odds.length ? "Merge, except conflicting lines" : "Merge, keeping later edits"]),
  );
  return [
    leftovers(outcome),
    pathList(
      "Effects",
      effects.map((it) => [
        it.path,
        badge(mergedPaths.get(it.path) ?? EFFECTS[it.kind], it.kind === "remove" ? "bad" : "plain"),
      ]),
    ),
    hasJob(outcome) && notice("info", "This change is large, so only its first files are listed."),
    resultingTexts(outcome),
    !effects.length && empty("Check", "Nothing would change"),
  ];
}

/**
 * Fails, and renews the preview, if an action would now do something other than what was shown.
 * @type {(shown: import("../lib/load.js").Loaded<Api["UndoReport"]>, plan: () => Promise<Api["UndoReport"]>) => Promise<void>}
 */
async function checkUnchanged(shown, plan) {
  const gist = (/** @type {typeof shown.data} */ it) => JSON.stringify([it?.effects, it?.kept, it?.diffs]);
  if (gist(await plan()) === gist(shown.data)) return;
  shown.reload();
  throw new Error(
    "more has changed since the preview, so nothing was done; check the new preview, and stop an agent that is still working",
  );
}

/** @type {(expected: Change[], plan: Api["UndoReport"]) => View} */
function omissions(expected, { effects, conflicts, remaining, kept }) {
  const named = new Set([
    ...effects.flatMap((it) => [it.path, it.from]),
    ...[...conflicts, ...remaining].map((it) => it.path),
    ...kept,
  ]);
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
  /** @type {(chosen: keyof CHOICES) => Pick<Api["Undo"], "on_conflict" | "discard">} */
  const optionsFor = (chosen) =>
    chosen === "discard" ? { on_conflict: "force", discard: theirs } : { on_conflict: chosen };
  const undo = (dry_run = true, chosen = choice) =>
    post("undo", { ...request, ...optionsFor(chosen), dry_run, diff: dry_run, allow_job: true });
  const plan = (chosen = choice) => undo(true, chosen).then(awaitJobs);
  const planned = useLoad(
    async () => {
      if (choice === "discard") theirs.splice(0, theirs.length, ...(await plan("force")).kept);
      return plan();
    },
    [choice],
    { once: true },
  );
  const action = async () => {
    await checkUnchanged(planned, plan);
    const started = await undo(false);
    follow(started, `Took back the changes to ${filesOf(started)}.`, optionsFor(choice));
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

/**
 * Mounts at the same path have the same session name, although their work is unrelated.
 * @param {{request: Api["Undo"]} & UndoOptions} props
 */
function ActorChoice({ request, actors = [], expected, onDone }) {
  const [actor, setActor] = useState(/** @type {string | undefined} */ (undefined));
  if (actors.length < 2 || !request.session?.startsWith("mount:")) return h(UndoPreview, { request, expected, onDone });
  return [
    choices(
      "Several mounts share this session. Whose changes do you mean?",
      Object.fromEntries(actors.map((it) => [it, it])),
      actor,
      setActor,
    ),
    actor && h(UndoPreview, { key: actor, request: { ...request, actor }, onDone }),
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
    h(ActorChoice, { request, ...options }),
  );

/** @param {Api["Restore"]} request */
function RestorePreview(request) {
  const plan = () => post("restore", { ...request, dry_run: true }).then(awaitJobs);
  const planned = useLoad(plan, [], { once: true });
  const action = async () => {
    await checkUnchanged(planned, plan);
    const started = await post("restore", request);
    follow(started, `Restored ${filesOf(started)}.`);
  };
  return show(planned, (plan) => [
    preview(plan),
    plan.effects.length > 0 && dialogForm({ submit: `Restore ${filesOf(plan)}`, action }),
  ]);
}

/** @param {Api["Restore"]} request */
export const askToRestore = (request) =>
  openDialog(
    request.only_deleted ? "Restore what was deleted?" : "Restore the earlier state?",
    el(
      "p.muted",
      request.only_deleted
        ? "Files that exist now stay as they are."
        : "This takes back everybody's later changes. They stay in the history.",
      " A folder in this list stands for everything in it.",
    ),
    h(RestorePreview, { ...request, allow_job: true }),
  );
