// The conflicts of a merge, and the choices that resolve them.

import { el } from "../lib/dom.js";
import { capitalised, size } from "../lib/format.js";
import { useAction } from "../lib/load.js";
import { patched } from "../lib/patch.js";
import { nameOf } from "../lib/paths.js";
import { readText, TEXT_BYTES_MAX } from "../preview/content.js";
import { closeDialog, openDialog } from "../ui/overlays.js";
import { badge, button, card, name } from "../ui/parts.js";
import { lazy, problem } from "../ui/states.js";
import { table } from "../ui/table.js";
import { h, useLayoutEffect, useState } from "../vendor/core.js";
import { conflictsIn, resolver } from "./conflicts.js";
import { choicesFor, conflictAt, loadPages, versionsAt } from "./merge-plan.js";

/** @import {Choice, Plan, Source} from "./merge-plan.js" */

const MARKER_LENGTH = 7;
const Code = lazy(async () => (await import("../preview/code.js")).Code);

/** @type {(kind: string, sides: Source["sides"]) => string} */
function causeOf(kind, [target, changed]) {
  /** @type {Record<string, string>} */
  const causes = {
    added: "Both added it",
    removed: `Removed in ${target}, changed in ${changed}`,
    changed: `Changed in ${target}, removed in ${changed}`,
    renamed: "Renamed differently",
    kind: "A file on one side, a folder on the other",
  };
  return causes[kind] ?? `Both changed the ${kind}`;
}

/**
 * Returns both versions between conflict markers. They come from the review, because a reviewer cannot read the
 * files of a proposal.
 * @type {(source: Source, plan: Plan, path: string) => Promise<Choice>}
 */
async function combine(source, { plain, taken }, path) {
  const paths = [conflictAt(plain.entries, path)?.path ?? path];
  const { review } = await loadPages(source, { paths, diffs: true, strategy: "markers" });
  const entry = conflictAt(review.entries, path);
  const target = entry?.diff && !entry.notes.length ? await readText(entry.old_path ?? entry.path) : undefined;
  const content = patched(target?.text ?? "", entry?.diff ?? "");
  if (target && target.etag !== entry?.before?.etag) throw new Error("the file has just changed; try again");
  if (!target?.isExact || new Blob([content]).size !== entry?.after?.size)
    throw new Error(`only UTF-8 text of up to ${size(TEXT_BYTES_MAX)} can be combined; choose one side`);
  if (conflictsIn(content, MARKER_LENGTH).some(([whole]) => whole.match(/^={7}\r?$/gm)?.length !== 1))
    throw new Error("the conflicting lines look like conflict markers, so they cannot be combined; choose one side");
  return { path, take: "content", content, between: versionsAt(taken, path), isSettled: false };
}

/** @param {{source: Source, first: Choice, again: () => Promise<Choice>, onClose: () => void}} props */
function Combiner({ source, first, again, onClose }) {
  const [choice, setChoice] = useState(first);
  const { run, error } = useAction();
  useLayoutEffect(() => onClose, []);
  const text = choice.content ?? "";
  const set = (/** @type {Choice} */ changed) => {
    const isSettled = !conflictsIn(changed.content ?? "", MARKER_LENGTH).length;
    setChoice(changed);
    choicesFor(source).set(changed.path, { ...changed, isSettled });
  };
  const onChange = (/** @type {string} */ content) => set({ ...choice, content });
  const [target, changed] = source.sides.map(capitalised);
  return [
    resolver(text, conflictsIn(text, MARKER_LENGTH), [target, changed], onChange),
    el("div.card.pane", h(Code, { path: choice.path, text, label: "Result", onChange })),
    problem(error),
    el(
      "div.row.end",
      button("Start again", () => run(async () => set(await again()))),
      button("Done", closeDialog, { style: "primary" }),
    ),
  ];
}

/** @param {{source: Source, plan: Plan, canChoose: boolean, onChange: () => void}} props */
export function Conflicts({ source, plan, canChoose, onChange }) {
  const { run, isBusy, error } = useAction();
  const choices = choicesFor(source);
  /** @type {(path: string, take: Choice["take"]) => Promise<void>} */
  const choose = async (path, take) => {
    if (take !== "content") {
      choices.set(path, { path, take, between: versionsAt(plan.taken, path), isSettled: true });
      return onChange();
    }
    const [known, again] = [choices.get(path), () => combine(source, plan, path)];
    const first = known?.take === take ? known : await again();
    openDialog(`Combine ${nameOf(path)}`, h(Combiner, { source, first, again, onClose: onChange }));
  };
  /** @type {(path: string, take: Choice["take"], label: string) => View} */
  const option = (path, take, label) =>
    el(
      "button.button",
      {
        "aria-disabled": isBusy,
        "aria-pressed": plan.resolutions.some((it) => it.path === path && it.take === take),
        onClick: () => run(() => choose(path, take)),
      },
      label,
    );
  /** @param {string} path */
  const staleness = (path) => {
    const choice = choices.get(path);
    if (!choice || choice.between === versionsAt(plan.taken, path)) return null;
    const advice = choice.take === "content" ? "Open Combine, and start again." : "Choose again.";
    return el("p", badge(`Changed since your choice. ${advice}`, "warn"));
  };
  const conflicts = plan.plain.entries.flatMap((it) => it.conflicts);
  const open = plan.result.unresolved;
  if (!conflicts.length) return null;
  return card(
    "Conflicts",
    [
      problem(error),
      table(conflicts, "", {
        File: (it) => name(it.path),
        Cause: (it) => [causeOf(it.kind, source.sides), staleness(it.path)],
        Actions: ({ path, kind }) =>
          canChoose && [
            option(path, "into", `Keep ${source.sides[0]}`),
            !["kind", "renamed"].includes(kind) && option(path, "fork", `Take ${source.sides[1]}`),
            kind === "content" && option(path, "content", "Combine…"),
          ],
      }),
    ],
    open ? badge(`${open} to resolve`, "warn") : badge("All resolved", "good"),
  );
}
