// The versions that lost against a concurrent change at another site of an eventual zone.

import { fromZones, zonesAt } from "../activity/zones.js";
import { get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { size } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { Diff } from "../review/diff.js";
import { act, ask, confirmButton, openDialog } from "../ui/overlays.js";
import { button, fileLink, pageHead, time, who } from "../ui/parts.js";
import { notice, show } from "../ui/states.js";
import { table } from "../ui/table.js";
import { h } from "../vendor/core.js";

const SHOWN_MAX = 200;

/** @param {Api["SiteConflict"]} conflict */
async function compare({ path, version }) {
  const diff = await get("diff", { path, from: `v${version}` });
  openDialog(
    "From the losing version to the present one",
    diff.binary
      ? el("p", "This file is not UTF-8 text, or is too large to compare by lines.")
      : h(Diff, { diff: diff.diff }),
  );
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
const list = (conflicts) =>
  table(conflicts, "There are no conflicts", {
    File: (it) => fileLink(it.path),
    Kept: (it) => [
      who(it.winner_author),
      el("p.small.muted", `${it.winner_is_directory ? "a folder, " : ""}at site ${it.winner_site}`),
    ],
    Lost: (it) => [who(it.author), el("p.small.muted", `at site ${it.site}, ${size(it.size)}, `, time(it.time))],
    Actions: (it) => [
      Boolean(it.version) && button("Compare", () => act(() => compare(it))),
      button("Restore…", () => restore(it)),
      confirmButton("Dismiss", "this conflict", "The path stays as it is, at all sites.", () =>
        post("conflicts/resolve", { path: it.path, etag: it.etag }),
      ),
    ],
  });

/** @param {PageProps} props */
export function ConflictsPage({ path }) {
  const load = async () => fromZones(await zonesAt(path), (path) => get("conflicts", { path, limit: SHOWN_MAX }));
  return [
    pageHead(
      "Conflicts",
      "Changes that sites of an eventual zone made at the same time, and that could not be merged.",
    ),
    show(useLoad(load, [path], { everyMs: 5000 }), ({ parts, warnings }) => [
      warnings.map((text) => notice("warn", text)),
      parts.some((it) => it.next) && notice("warn", "More conflicts appear as you resolve these."),
      el("div.card", list(parts.flatMap((it) => it.conflicts).sort((a, b) => a.path.localeCompare(b.path)))),
    ]),
  ];
}
