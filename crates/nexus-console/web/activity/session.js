// The review of one session.

import { allow, get } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { RECHECK_MS, useLoad } from "../lib/load.js";
import { isWithin, parentOf } from "../lib/paths.js";
import { useRole } from "../lib/roles.js";
import { href } from "../lib/router.js";
import { describeDiff, ifTooLarge, loadDiff, TOO_LARGE } from "../review/node-diff.js";
import { review, useSelection } from "../review/review.js";
import { askToUndo } from "../review/undo.js";
import { badge, button, pageHead } from "../ui/parts.js";
import { notice, show } from "../ui/states.js";
import { sentence, tallies, titleOf, undoneBadge } from "./story.js";
import { bordersAt, fromZones, sumOf } from "./zones.js";

/** @type {(path: string, at?: number) => Promise<string | undefined>} */
async function stateOf(path, at) {
  const stat = await get("stat", { path, at: at?.toString(), no_follow: true }).catch(allow("not_found", "wrong_type"));
  return stat && `${stat.kind} ${stat.etag} ${stat.mode} ${stat.target}`;
}

/** @import {Details} from "../review/review.js" */
/** @typedef {{session?: string, actor?: string}} Author */

/**
 * Loads the session's own changes to a file, without those that others made in between.
 * @type {(author: Author, change: Api["ChangedFile"]) => Promise<Details>}
 */
async function loadOwnDiff(author, { path, old_path, kind, before, after, file_kind, interleaved }) {
  const sides = { path: old_path ?? path, to_path: path, from: `${before}`, to: `${after}` };
  if (file_kind !== "file") return loadDiff(sides, file_kind);
  const request = { ...author, path, old_path: old_path ?? undefined, kind, before, after };
  const own = await get("activity/diff", request).catch(ifTooLarge);
  if (!own) return { note: TOO_LARGE };
  const { diffs, incomplete } = own;
  // The plain comparison names a changed mode, and has no lines of others if they did not touch the file.
  if (!diffs.length && !incomplete)
    return interleaved ? { note: "The session did not change the content." } : loadDiff(sides);
  const parts = diffs.map((it) => describeDiff(it, interleaved ? undefined : sides));
  const interruption = parts.length > 1 ? "Others saved the file in between. Their lines are left out." : [];
  return {
    diff: parts.map(({ diff = "" }) => diff.slice(diff.search(/^@@/m))).join(""),
    added: parts.reduce((sum, it) => sum + (it.added ?? 0), 0),
    removed: parts.reduce((sum, it) => sum + (it.removed ?? 0), 0),
    notes: [...new Set([incomplete ?? [], interruption, ...parts.map((it) => it.notes ?? [])].flat())],
    note: parts[0]?.note,
  };
}

/** @type {(author: Author, change: Api["ChangedFile"]) => Promise<Details>} */
async function load(author, change) {
  const { path, old_path, before, after } = change;
  const [details, left, present] = await Promise.all([
    loadOwnDiff(author, change),
    stateOf(path, after),
    stateOf(path),
  ]);
  if (present === left) return details;
  const isUndone = (await stateOf(old_path ?? path, before)) === (old_path ? await stateOf(old_path) : present);
  const since = el("a", { href: href("compare", path, { from: after }) }, badge("Changed since", "warn"));
  return { ...details, status: isUndone ? badge("Taken back", "info") : since };
}

/** @param {Api["ChangedFile"]} it */
const actions = (it) => [
  it.interleaved && badge("Others edited it too", "warn"),
  button("Open", href("files", it.path, it.kind === "removed" ? { at: it.before } : {}), { style: "quiet" }),
];

/**
 * Revisions belong to one zone, so only a named session can span several.
 * @param {string} path
 * @param {RequestOf<"get", "activity/changes">} selected
 */
async function loadReview(path, selected) {
  if (!selected.session) {
    // The actor may have worked on since the address was made.
    const { sessions } = await get("activity", { actor: selected.actor, since: selected.to, path_prefix: path });
    const same = sessions.find((it) => !it.session && it.first_revision === selected.from);
    selected.to = same?.last_revision ?? selected.to;
  }
  const zones = selected.session ? await bordersAt(path) : [path];
  const { parts, warnings } = await fromZones(zones, (path_prefix) =>
    get("activity/changes", { ...selected, path_prefix }),
  );
  return { summary: parts.map((it) => it.summary).reduce(sumOf), files: parts.flatMap((it) => it.files), warnings };
}

/** @param {PageProps} props */
export function SessionPage({ path, query: { name: session, actor, from, to } }) {
  const selected = session ? { session } : { actor, from: Number(from), to: Number(to) };
  const loaded = useLoad(() => loadReview(path, selected), [path, session, actor, from, to], {
    watch: path,
    everyMs: RECHECK_MS,
  });
  const selection = useSelection(loaded.data?.files);
  const canUndo = useRole(loaded.data?.files.length ? loaded.data.files.map((it) => it.path) : [path]);
  const work = session
    ? { session }
    : { actor, since: `${Number(from) - 1}`, until: `${loaded.data?.summary.last_revision}` };
  const undo = () => {
    // Naming a whole folder also removes it, if the session created it.
    const folders = new Set(selection.wholeFolders.filter((it) => isWithin(it, path)));
    const paths = [...folders, ...selection.paths].filter((it) => !folders.has(parentOf(it)));
    const expected = loaded.data?.files.filter((it) => !paths.length || selection.chosen.has(it.path));
    const actors = loaded.data && [loaded.data.summary.actor, ...loaded.data.summary.other_actors];
    askToUndo({ ...work, path_prefix: path, paths }, { expected, actors, onDone: selection.clear });
  };
  return show(loaded, ({ summary, files, warnings }) => [
    pageHead(
      titleOf(summary),
      sentence(summary),
      el("div.row.tallies", undoneBadge(summary), tallies(summary)),
      canUndo && button(`Undo ${selection.label}`, undo, { icon: "Undo2", style: "primary" }),
    ),
    session &&
      path !== "/" &&
      notice(
        "info",
        `Only the changes in ${path} are shown.`,
        button("Show the whole session", href("session", "", { name: session })),
      ),
    warnings.map((warning) => notice("warn", warning)),
    summary.truncated &&
      notice(
        "warn",
        "This session is too large to list whole. “Undo all” also takes back the changes that are not shown.",
      ),
    review({
      changes: files,
      root: summary.directory,
      load: (change) => load(session ? { session } : { actor }, change),
      actions,
      selection: canUndo ? selection : undefined,
    }),
  ]);
}
