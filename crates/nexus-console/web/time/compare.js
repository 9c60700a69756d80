// The differences of a folder or a file between two points in time.

import { zonesAt } from "../activity/zones.js";
import { PathBar } from "../files/path-bar.js";
import { get } from "../lib/api.js";
import { useLoad, usePages } from "../lib/load.js";
import { parentOf } from "../lib/paths.js";
import { useRole } from "../lib/roles.js";
import { go, href } from "../lib/router.js";
import { loadDiff } from "../review/node-diff.js";
import { review, useSelection } from "../review/review.js";
import { askToRestore } from "../review/undo.js";
import { form } from "../ui/form.js";
import { button, pageHead } from "../ui/parts.js";
import { show } from "../ui/states.js";
import { moreButton } from "../ui/table.js";
import { h } from "../vendor/core.js";

/**
 * An age such as `1h` moves, so each change has the revision with which it was compared.
 * A revision belongs to one zone, so a folder with mounts keeps the point as it was given.
 * @type {(path: string, from: string, to?: string) => import("../lib/load.js").Paged<Api["TreeChange"] & {since: string}>}
 */
const useChanges = (path, from, to) =>
  usePages(
    async (cursor) => {
      const page = await get("diff/tree", { path, from, to, cursor, expand: true, limit: 10_000 });
      const zones = await zonesAt(path, { unchecked: true });
      return { ...page, since: zones.length > 1 ? from : `${page.from}` };
    },
    ({ changes, since }) => {
      // The tree already shows a folder whose entries were added or removed with it.
      const parents = new Set(changes.map((it) => `${it.kind} ${parentOf(it.path)}`));
      return changes
        .filter((it) => (it.old && it.new) || !parents.has(`${it.kind} ${it.path}`))
        .map((it) => ({ ...it, since }));
    },
    [path, from, to],
    { watch: to ? undefined : path },
  );

/** @param {PageProps} props */
export function ComparePage({ path, query: { from = "1h", to } }) {
  const changes = useChanges(path, from, to);
  const suggestions = useLoad(() => get("snapshots"), []).data?.snapshots.map((it) => it.name);
  const selection = useSelection(changes.data);
  // A restore starts from the present, so only a comparison with the present shows what it does.
  const canRestore = useRole(changes.data?.map((it) => it.path) ?? []) && !to && !!changes.data?.length;
  return [
    pageHead(
      "Compare",
      h(PathBar, { page: "compare", path, query: { from, to } }),
      canRestore &&
        button(
          `Restore ${selection.label}`,
          () => askToRestore({ path, at: changes.data?.[0].since ?? from, paths: selection.paths }),
          {
            icon: "Undo2",
          },
        ),
    ),
    form({
      isInline: true,
      submit: "Compare",
      action: (points) => go(href("compare", path, points)),
      fields: {
        from: { label: "From (a revision, snapshot, time or age)", value: from, suggestions },
        to: { label: "To", value: to, suggestions, optional: true, placeholder: "Now" },
      },
    }),
    show(changes, (changes) =>
      review({
        changes,
        root: path,
        selection: canRestore ? selection : undefined,
        load: (it) =>
          loadDiff({ path: it.old_path ?? it.path, to_path: it.path, from: it.since, to }, (it.new ?? it.old)?.kind),
      }),
    ),
    moreButton(changes.more),
  ];
}
