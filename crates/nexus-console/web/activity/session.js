// The review of one session.

import { get } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad } from "../lib/load.js";
import { canWrite } from "../lib/login.js";
import { href } from "../lib/router.js";
import { loadDiff } from "../review/node-diff.js";
import { review, useSelection } from "../review/review.js";
import { askToUndo } from "../review/undo.js";
import { badge, button, pageHead } from "../ui/parts.js";
import { notice, show } from "../ui/states.js";
import { sentence, tallies, titleOf, undoneBadge } from "./story.js";
import { added, fromZones, zonesAt } from "./zones.js";

/** @param {Api["ChangedFile"]} it */
const load = (it) =>
  loadDiff({ path: it.old_path ?? it.path, to_path: it.path, from: `${it.before}`, to: `${it.after}` }, it.file_kind);

/** @param {Api["ChangedFile"]} it */
const actions = (it) => [
  it.interleaved && badge("Includes edits by others", "warn"),
  button("Open", href("files", it.path, it.kind === "removed" ? { at: it.before } : {}), { style: "quiet" }),
];

/**
 * Revisions belong to one zone, so only a named session can span several.
 * @param {string} path
 * @param {RequestOf<"get", "activity/changes">} selected
 */
async function loadReview(path, selected) {
  const zones = selected.session ? await zonesAt(path) : [path];
  const { parts, warnings } = await fromZones(zones, (path_prefix) =>
    get("activity/changes", { ...selected, path_prefix }),
  );
  return { summary: parts.map((it) => it.summary).reduce(added), files: parts.flatMap((it) => it.files), warnings };
}

/** @param {PageProps} props */
export function SessionPage({ path, query: { name: session, actor, from, to } }) {
  const selected = session ? { session } : { actor, from: Number(from), to: Number(to) };
  const loaded = useLoad(() => loadReview(path, selected), [path, session, actor, from, to], {
    watch: session && path,
  });
  const selection = useSelection(loaded.data?.files);
  const work = session ? { session } : { actor, since: `${Number(from) - 1}`, until: to };
  const undo = () => askToUndo({ ...work, path_prefix: path, paths: selection.paths }, selection.clear);
  return show(loaded, ({ summary, files, warnings }) => [
    pageHead(
      titleOf(summary),
      sentence(summary),
      el("div.row.tallies", undoneBadge(summary), tallies(summary)),
      canWrite() && button(`Undo ${selection.label}`, undo, { icon: "Undo2", style: "primary" }),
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
    review({ changes: files, root: summary.directory, load, actions, selection: canWrite() ? selection : undefined }),
  ]);
}
