// The versions that lost against a concurrent change at another site of an eventual zone.

import { loadConflicts } from "../inbox/waiting.js";
import { post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { size } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { forEditors } from "../lib/roles.js";
import { loadDiff } from "../review/node-diff.js";
import { detailsView } from "../review/review.js";
import { act, ask, confirmButton, openDialog } from "../ui/overlays.js";
import { button, fileLink, pageHead, time, who } from "../ui/parts.js";
import { notice, show } from "../ui/states.js";
import { table } from "../ui/table.js";

/** @param {Api["SiteConflict"]} conflict */
async function compare({ path, version }) {
  const details = await loadDiff({ path, from: `v${version}` });
  openDialog("From the losing version to the present one", detailsView(details));
}

/** @param {Api["SiteConflict"]} conflict */
const restore = ({ path, etag, winner_is_directory }) =>
  ask("Restore the losing version", {
    text: "At the same path it becomes the newest version. To keep both, enter an unused path.",
    submit: "Restore",
    action: ({ to }) => post("conflicts/resolve", { path, etag, restore_to: to }),
    fields: { to: { label: "Path", value: winner_is_directory ? `${path}.restored` : path } },
  });

/** @param {Api["SiteConflict"][]} conflicts */
export const conflictTable = (conflicts) =>
  table(conflicts, "There are no conflicts", {
    File: (it) => fileLink(it.path),
    Kept: (it) => [
      who(it.winner_author),
      el("p.small.muted", `${it.winner_is_directory ? "a folder, " : ""}at site ${it.winner_site}`),
    ],
    Lost: (it) => [who(it.author), el("p.small.muted", `at site ${it.site}, ${size(it.size)}, `, time(it.time))],
    Actions: (it) => [
      Boolean(it.version) && button("Compare", () => act(() => compare(it))),
      forEditors(
        it.path,
        button("Restore…", () => restore(it)),
        confirmButton("Dismiss", "this conflict", "The path stays as it is, at all sites.", () =>
          post("conflicts/resolve", { path: it.path, etag: it.etag }),
        ),
      ),
    ],
  });

/** @param {PageProps} props */
export function ConflictsPage({ path }) {
  const loaded = useLoad(() => loadConflicts(path), [path], { everyMs: 5000 });
  return [
    pageHead(
      "Conflicts",
      "Changes that sites of an eventual zone made at the same time, and that could not be merged.",
    ),
    show(loaded, ({ items, hasMore, warnings }) => [
      warnings?.map((text) => notice("warn", text)),
      hasMore && notice("warn", "More conflicts appear as you resolve these."),
      el("div.card", conflictTable(items)),
    ]),
  ];
}
