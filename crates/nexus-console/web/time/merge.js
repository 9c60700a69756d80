// The review of a fork's merge, and the resolution of its conflicts.

import { allow, get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { useAction, useLoad } from "../lib/load.js";
import { nameOf, resolve } from "../lib/paths.js";
import { go, href } from "../lib/router.js";
import { Code } from "../preview/code.js";
import { readText } from "../preview/content.js";
import { conflictsIn, resolver } from "../review/conflicts.js";
import { loadDiff } from "../review/node-diff.js";
import { review } from "../review/review.js";
import { reportRevertible } from "../review/undo.js";
import { closeDialog, openDialog } from "../ui/overlays.js";
import { badge, button, card, name, pageHead } from "../ui/parts.js";
import { problem, show } from "../ui/states.js";
import { table } from "../ui/table.js";
import { h, useState } from "../vendor/core.js";

/** @typedef {Api["MergeResolution"]} Resolution */

/**
 * The person's choices for each fork, which last while they look at other pages.
 * @type {Map<string, Map<string, Resolution>>}
 */
const choicesByFork = new Map();
addEventListener("beforeunload", (event) => {
  if ([...choicesByFork.values()].some((choices) => choices.size)) event.preventDefault();
});

/** @type {Record<string, string>} */
const CAUSES = {
  content: "Both changed the content",
  added: "Both added it",
  removed: "Removed on one side, changed on the other",
  changed: "Changed on one side, removed on the other",
  renamed: "Renamed differently",
  kind: "A file on one side, a folder on the other",
};

/** @type {(plan: Api["MergeReport"], path: string) => string} */
const inFork = (plan, path) => resolve(plan.fork, `./${path.slice(plan.into.length)}`);

/** @param {Resolution | undefined} choice */
const isSettled = (choice) => !!choice && (choice.take !== "content" || !conflictsIn(choice.content ?? "").length);

/** @type {(plan: Api["MergeReport"], path: string) => Promise<Resolution>} */
async function combine(plan, path) {
  /** @type {(path: string, at?: string) => ReturnType<typeof readText>} */
  const read = async (path, at) => readText(path, await get("stat", { path, at }), at);
  const copy = inFork(plan, path);
  const [base, ours, theirs] = await Promise.all([
    read(copy, `${plan.base}`).catch(allow("not_found")),
    read(path),
    read(copy, `${plan.merged}`),
  ]);
  if (!ours.isExact || !theirs.isExact)
    throw new Error("only UTF-8 text of up to 4 MiB can be combined; choose one side");
  const { text } = await post("merge/texts", {
    base: base?.text ?? "",
    ours: ours.text ?? "",
    theirs: theirs.text ?? "",
  });
  return { path, take: "content", content: text, if_match: ours.etag };
}

/** @param {{first: Resolution, again: () => Promise<Resolution>, choose: (choice: Resolution) => void}} props */
function Combiner({ first, again, choose }) {
  const [choice, setChoice] = useState(first);
  const { run, error } = useAction();
  const text = choice.content ?? "";
  const set = (/** @type {Resolution} */ changed) => {
    setChoice(changed);
    choose(changed);
  };
  const onChange = (/** @type {string} */ content) => set({ ...choice, content });
  return [
    resolver(text, conflictsIn(text), ["The target", "The fork"], onChange),
    el("div.card.pane", h(Code, { path: choice.path, text, label: "Result", onChange })),
    problem(error),
    el(
      "div.row.end",
      button("Start again", () => run(async () => set(await again()))),
      button("Done", closeDialog, { style: "primary" }),
    ),
  ];
}

/** @param {Api["MergeReport"]} plan */
function changesOf(plan) {
  const all = [...plan.changes, ...plan.conflicts.map(({ path }) => ({ path, kind: "conflict", old_path: undefined }))];
  const changes = [...new Map(all.map((it) => [it.path, it])).values()].map((it) => ({
    ...it,
    at: plan.merged,
    kind: ["added", "removed", "renamed", "conflict"].includes(it.kind) ? it.kind : "modified",
  }));
  return review({
    changes,
    root: plan.into,
    async load({ path, old_path, at }) {
      const sides = {
        path: inFork(plan, old_path ?? path),
        to_path: inFork(plan, path),
        from: `${plan.base}`,
        to: `${at}`,
      };
      return (
        (await loadDiff(sides).catch(allow("wrong_type", "not_found"))) ?? {
          note: "This is a folder, or has another name in the fork.",
        }
      );
    },
  });
}

/** @param {PageProps} props */
export function MergePage({ path: fork }) {
  const planned = useLoad(() => post("merge", { fork, dry_run: true }), [fork]);
  const { run, error } = useAction();
  const [, render] = useState({});
  /** @type {Map<string, Resolution>} */
  const choices = choicesByFork.get(fork) ?? new Map();
  const choose = (/** @type {Resolution} */ choice) => {
    choicesByFork.set(fork, choices.set(choice.path, choice));
    render({});
  };
  return show(planned, (plan) => {
    const paths = [...new Set(plan.conflicts.map((it) => it.path))];
    const open = paths.filter((path) => !isSettled(choices.get(path))).length;
    const merge = async () => {
      const resolutions = paths
        .flatMap((path) => choices.get(path) ?? [])
        .map((it) => (it.take === "content" ? it : { path: it.path, take: it.take }));
      const done = await post("merge", { fork, resolutions }).finally(planned.reload);
      if (!done.applied) throw new Error("there are new conflicts, so nothing was merged; resolve them too");
      choicesByFork.delete(fork);
      go(href("files", done.into));
      reportRevertible(
        `Merged ${count(done.changes.length, "change")}.`,
        done.revision ? [done.revision] : [],
        done.into,
      );
    };
    /** @type {(path: string, take: Resolution["take"], label: string) => View} */
    const option = (path, take, label) =>
      el(
        "button.button",
        {
          "aria-pressed": choices.get(path)?.take === take,
          onClick: () =>
            run(async () => {
              const again = () => combine(plan, path);
              const known = { ...choices.get(path), path, take };
              const first = take === "content" && known.content == null ? await again() : known;
              choose(first);
              if (take === "content") openDialog(`Combine ${nameOf(path)}`, h(Combiner, { first, again, choose }));
            }),
        },
        label,
      );
    return [
      pageHead(
        `Merge ${nameOf(fork)}`,
        ["The changes of ", name(fork), " go into ", name(plan.into), " in one commit."],
        button("Merge", () => run(merge), {
          icon: "GitMerge",
          style: "primary",
          disabled: open > 0 || !(plan.changes.length || paths.length),
        }),
      ),
      problem(error),
      paths.length > 0 &&
        card(
          "Conflicts",
          table(plan.conflicts, "", {
            File: (it) => name(it.path),
            Cause: (it) => CAUSES[it.kind] ?? `Both changed the ${it.kind}`,
            Actions: ({ path, kind }) => [
              option(path, "into", "Keep the target"),
              !["kind", "renamed"].includes(kind) && option(path, "fork", "Take the fork"),
              kind === "content" && option(path, "content", "Combine…"),
            ],
          }),
          open ? badge(`${open} to resolve`, "warn") : badge("All resolved", "good"),
        ),
      changesOf(plan),
    ];
  });
}
