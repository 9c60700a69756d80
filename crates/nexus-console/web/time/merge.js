// The review of a fork's merge, and the resolution of its conflicts.

import { allow, get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, size } from "../lib/format.js";
import { useAction, useLoad } from "../lib/load.js";
import { nameOf, resolve } from "../lib/paths.js";
import { go, href } from "../lib/router.js";
import { Code } from "../preview/code.js";
import { readText, TEXT_BYTES_MAX } from "../preview/content.js";
import { conflictsIn, resolver } from "../review/conflicts.js";
import { backupList } from "../review/leftovers.js";
import { loadDiff } from "../review/node-diff.js";
import { reportRevertible } from "../review/outcome.js";
import { review } from "../review/review.js";
import { closeDialog, openDialog } from "../ui/overlays.js";
import { badge, button, card, name, pageHead } from "../ui/parts.js";
import { problem, show } from "../ui/states.js";
import { table } from "../ui/table.js";
import { h, useState } from "../vendor/core.js";

/**
 * `if_match` and `inFork` are the etags of the two files between which the person chose.
 * @typedef {Api["MergeResolution"] & {inFork?: string | null, markerLength?: number}} Resolution
 */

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
  removed: "Removed in the target, changed in the fork",
  changed: "Changed in the target, removed in the fork",
  renamed: "Renamed differently",
  kind: "A file on one side, a folder on the other",
};

/** @type {(plan: Api["MergeReport"], path: string) => string} */
const inFork = (plan, path) => resolve(plan.fork, `./${path.slice(plan.into.length)}`);

/** @param {Resolution | undefined} choice */
const isSettled = (choice) =>
  !!choice && (choice.take !== "content" || !conflictsIn(choice.content ?? "", choice.markerLength).length);

/** @type {(plan: Api["MergeReport"], path: string) => Promise<Resolution>} */
async function combine(plan, path) {
  const copy = inFork(plan, path);
  const [base, ours, theirs] = await Promise.all([
    readText(copy, `${plan.base}`).catch(allow("not_found")),
    readText(path),
    readText(copy, `${plan.merged}`),
  ]);
  if (!ours.isExact || !theirs.isExact)
    throw new Error(`only UTF-8 text of up to ${size(TEXT_BYTES_MAX)} can be combined; choose one side`);
  const { text, marker_length } = await post("merge/texts", {
    base: base?.text ?? "",
    ours: ours.text ?? "",
    theirs: theirs.text ?? "",
  });
  return {
    path,
    take: "content",
    content: text,
    if_match: ours.etag,
    inFork: theirs.etag,
    markerLength: marker_length,
  };
}

/** @type {(plan: Api["MergeReport"], path: string, at?: string) => Promise<Pick<Resolution, "if_match" | "inFork">>} */
async function etagsOf(plan, path, at) {
  const stats = [path, inFork(plan, path)].map((path) =>
    get("stat", { path, at, no_follow: true }).catch(allow("not_found", "wrong_type")),
  );
  const [target, copy] = await Promise.all(stats);
  return { if_match: target?.etag, inFork: copy?.etag };
}

/**
 * Merges, unless the fork or a file with a conflict has changed since the person saw it.
 * @type {(plan: Api["MergeReport"], chosen: Resolution[]) => Promise<Api["MergeReport"]>}
 */
async function mergeAsSeen(plan, chosen) {
  for (const { path, take, ...seen } of chosen) {
    const now = await etagsOf(plan, path);
    if (now.if_match !== seen.if_match || now.inFork !== seen.inFork)
      throw new Error(
        `${path} has changed since your choice, so nothing was merged; ${take === "content" ? "open Combine, and start again" : "choose again"}`,
      );
  }
  if ((await get("diff/tree", { path: plan.fork, from: `${plan.merged}`, limit: 1 })).changes.length)
    throw new Error("the fork has changed meanwhile, so nothing was merged; review it again");
  const resolutions = chosen.map(({ path, take, content, if_match }) => ({
    path,
    take,
    if_match,
    content: take === "content" ? content : undefined,
  }));
  return post("merge", { fork: plan.fork, resolutions });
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
    resolver(text, conflictsIn(text, choice.markerLength), ["The target", "The fork"], onChange),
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

/** @type {(fork: string, done: Api["MergeReport"]) => void} */
function finish(fork, { applied, into, changes, revision, backups }) {
  if (!applied) throw new Error("there are new conflicts, so nothing was merged; resolve them too");
  choicesByFork.delete(fork);
  go(href("files", into));
  const left = backups.length ? ` Left ${count(backups.length, "backup")} unchanged.` : "";
  reportRevertible(`Merged ${count(changes.length, "change")}.${left}`, revision ? [revision] : [], into);
}

/** @param {PageProps} props */
export function MergePage({ path: fork }) {
  const planned = useLoad(() => post("merge", { fork, dry_run: true }), [fork], { once: true });
  const { run, isBusy, error } = useAction();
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
    const chosen = paths.flatMap((path) => choices.get(path) ?? []);
    const merge = async () => finish(fork, await mergeAsSeen(plan, chosen).finally(planned.reload));
    /** @type {(path: string, take: Resolution["take"], label: string) => View} */
    const option = (path, take, label) =>
      el(
        "button.button",
        {
          "aria-disabled": isBusy,
          "aria-pressed": choices.get(path)?.take === take,
          onClick: () =>
            run(async () => {
              const again = () => combine(plan, path);
              const known = choices.get(path);
              const first =
                take !== "content"
                  ? { path, take, ...(await etagsOf(plan, path, `${plan.merged}`)) }
                  : known?.take === take
                    ? known
                    : await again();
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
      backupList(plan.backups, "These backups were made when a file was saved. The merge leaves them unchanged."),
      changesOf(plan),
    ];
  });
}
