// The review of a fork or a proposal. It shows the result of the merge, and merges exactly that.

import { ApiError, isKind } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, number, printable } from "../lib/format.js";
import { RECHECK_MS, refresh, useAction, useLoad } from "../lib/load.js";
import { useRole } from "../lib/roles.js";
import { dialogForm, openDialog } from "../ui/overlays.js";
import { badge, button } from "../ui/parts.js";
import { notice, problem, show } from "../ui/states.js";
import { h, useMemo, useState } from "../vendor/core.js";
import { backupList, pathList } from "./leftovers.js";
import { Conflicts } from "./merge-conflicts.js";
import { changesOf, detailsOf, hasOpenConflict } from "./merge-entry.js";
import {
  areChoicesCurrent,
  choicesFor,
  isOutdated,
  loadPages,
  loadPlan,
  pathsChangedBetween,
  withNeeds,
} from "./merge-plan.js";
import { review } from "./review.js";

/** @import {Page, Plan, Source} from "./merge-plan.js" */
/** @typedef {Pick<Api["Merge"], "only" | "resolutions" | "reviewed">} Reviewed */

/**
 * @typedef {object} Props
 * @property {Source} source
 * @property {string} verb What the button does.
 * @property {boolean} [isReadOnly]
 * @property {(reviewed: Reviewed) => Promise<void>} merge
 * @property {(plan: Plan, latest: Page | undefined, mergeButton: View) => View} head The button is absent for a reader.
 * @property {View} [ifMissing]
 */

const CHANGED = "This has changed since you opened it, or somebody else has decided.";

/** @type {(verb: string, unseen: Api["MergeEntry"][], action: () => Promise<void>) => void} */
const askAboutUnseen = (verb, unseen, action) =>
  openDialog(
    `${verb} contents that are not shown?`,
    el("p.muted", "The review cannot show these contents. To leave them out, cancel, and tick the other files."),
    pathList(
      "Not shown",
      unseen.map((it) => [it.path, badge("Not shown", "warn")]),
    ),
    dialogForm({ submit: `${verb} them too`, isDangerous: true, action }),
  );

/** @type {(result: Api["MergeReview"], more: () => void) => View} */
function omissions({ entries, total, hidden, next }, more) {
  const unseen = entries.filter((it) => it.not_shown).length;
  const advice = "Tick the files that you want";
  return [
    hidden > 0 && notice("warn", `You may not read ${count(hidden, "further change")}. ${advice}.`),
    next &&
      notice(
        "warn",
        `Only ${number(entries.length)} of ${count(total, "change")} are shown. ${advice}, or show the rest.`,
        button("Show more", more),
      ),
    unseen > 0 && notice("warn", `The content of ${count(unseen, "file")} cannot be shown.`),
  ];
}

/** @type {(result: Api["MergeReview"]) => View} */
function sideEffects({ new_readers: opened = [], copied_links: links = [] }) {
  return [
    opened.length > 0 && notice("warn", "More people can read these after the merge than can read their originals."),
    pathList(
      "New readers",
      opened.map(({ path, readers }) => [path, badge(printable(readers.join(", ")), "warn")]),
    ),
    links.length > 0 && notice("info", "These hard links become separate files."),
    pathList(
      "Hard links",
      links.map((path) => [path, badge("Copy", "info")]),
    ),
  ];
}

/** @param {Props & {plan: Plan, changed: Set<string>, isLoading: boolean, reload: () => void, more: () => void}} props */
function PlanView({ source, verb, isReadOnly, merge, head, plan, changed, isLoading, reload, more }) {
  const { result, resolutions } = plan;
  const [chosen, choose] = useState(/** @type {Set<string>} */ (new Set()));
  // The page never replaces a review by itself, or a click could merge what has just appeared.
  const [failure, setFailure] = useState(/** @type {{plan: Plan, isOutdated: boolean} | undefined} */ (undefined));
  const latest = useLoad(() => loadPages(source, {}, 1), [plan], { everyMs: RECHECK_MS, once: true });
  const { run, error } = useAction();
  const changes = useMemo(() => changesOf(plan, source.sides), [plan]);
  const canMerge = useRole(changes.map((it) => it.old_path ?? it.path)) && !isReadOnly;
  const selected = withNeeds(result.entries, chosen);
  const needed = selected.filter((it) => !chosen.has(it.path));
  const only = selected.length ? selected.map(({ path, digest }) => ({ path, digest })) : undefined;
  const entries = only ? selected : result.entries;
  const isBlocked = !entries.length || entries.some(hasOpenConflict) || (!only && (result.hidden > 0 || !!result.next));
  const commit = async () => {
    try {
      if (!(await areChoicesCurrent(source, plan)))
        throw new ApiError({ kind: "conflict", message: "a file has changed since your choice, so nothing was done" });
      await merge({ resolutions, only, reviewed: only ? undefined : result.token });
    } catch (error) {
      setFailure({ plan, isOutdated: isKind(error, "conflict", "not_found") });
      throw error;
    }
    for (const { path } of entries.flatMap((it) => it.conflicts)) choicesFor(source).delete(path);
    if (!only) choicesFor(source).clear();
    choose(new Set());
    if (only) reload();
    refresh();
  };
  const unseen = entries.filter((it) => it.not_shown);
  const start = () => (unseen.length ? askAboutUnseen(verb, unseen, commit) : run(commit));
  const label = `${verb} ${only ? count(only.length, "change") : "all"}`;
  const hasChanged =
    (failure?.plan === plan && failure.isOutdated) ||
    isKind(latest.error, "not_found") ||
    (latest.data && isOutdated(plan.plain, latest.data.review));
  return [
    head(
      plan,
      latest.data,
      canMerge && button(label, start, { icon: "Check", style: "primary", disabled: isBlocked || isLoading }),
    ),
    failure?.plan === plan && problem(error),
    hasChanged && notice("warn", CHANGED, button("Review again", reload)),
    changed.size > 0 &&
      notice("info", `Look again at ${count(changed.size, "file")} with changes since you opened this.`),
    omissions(result, more),
    // A proposal's own warnings already say this.
    !plan.proposal && sideEffects(result),
    needed.length > 0 &&
      notice(
        "info",
        `Your selection includes ${count(needed.length, "change")} that it needs, such as ${printable(needed[0].path)}.`,
      ),
    h(Conflicts, { source, plan, canChoose: canMerge, onChange: reload }),
    backupList(result.backups, "These backups were made when a file was saved. The merge leaves them unchanged."),
    review({
      changes,
      root: result.into,
      load: detailsOf,
      actions: ({ path }) => changed.has(path) && badge("Changed during your review", "warn"),
      selection: canMerge ? { chosen, choose } : undefined,
    }),
  ];
}

/** @param {Props} props */
export function MergeReview(props) {
  /** @type {{pages: number, changed: Set<string>, shown?: Plan}} */
  const state = useMemo(() => ({ pages: 1, changed: new Set() }), []);
  const load = async () => {
    const plan = await loadPlan(props.source, state.pages);
    if (state.shown) for (const path of pathsChangedBetween(state.shown.plain, plan.plain)) state.changed.add(path);
    state.shown = plan;
    return plan;
  };
  const loaded = useLoad(load, [], { once: true });
  const [replaced, setReplaced] = useState(/** @type {Plan | undefined} */ (undefined));
  const reload = () => {
    setReplaced(loaded.data);
    loaded.reload();
  };
  const more = () => {
    // All pages are loaded again, so doubling keeps the total cost linear.
    state.pages *= 2;
    reload();
  };
  if (props.ifMissing && isKind(loaded.error, "not_found")) return props.ifMissing;
  const { changed } = state;
  return show(loaded, (plan) => h(PlanView, { ...props, plan, changed, isLoading: plan === replaced, reload, more }));
}
