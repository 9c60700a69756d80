// The lists of snapshots and forks.

import { del, fileUrl, get, post, requestJson } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { RECHECK_MS, usePages } from "../lib/load.js";
import { canWrite, home } from "../lib/login.js";
import { forEditors } from "../lib/roles.js";
import { go, href } from "../lib/router.js";
import { askToRestore } from "../review/undo.js";
import { act, ask, confirmButton, report } from "../ui/overlays.js";
import { button, card, fileLink, pageHead, time, who } from "../ui/parts.js";
import { loadedTable } from "../ui/table.js";

export const POINT_HINT = "A revision, a snapshot's name, a time such as 2026-05-01T09:00:00Z, or an age such as 2h.";

/** @param {string} path */
export const askToSnapshot = (path) =>
  ask("Take a snapshot", {
    submit: "Take snapshot",
    fields: {
      name: { label: "Name", placeholder: "before-release" },
      path: { label: "Folder", value: path },
      description: { label: "Description", optional: true },
    },
    action: async (fields) => report(`Took the snapshot ${(await post("snapshots", fields)).name}.`),
  });

/** @param {string} path */
export const askToFork = (path) =>
  ask("Fork a folder", {
    submit: "Fork",
    fields: {
      from: { label: "Folder", value: path },
      to: { label: "Path of the fork", value: path.length > 1 ? `${path}-fork` : "" },
    },
    action: (fields) => post("forks", { ...fields, parents: true }).then(() => go(href("files", fields.to))),
  });

/** @param {string} fork */
async function update(fork) {
  const { conflicts, left_out } = await post("forks/update", { fork });
  const kept = conflicts.length ? ` It keeps its own side of ${count(conflicts.length, "conflict")}.` : "";
  report(
    `The fork has the changes of its origin.${kept}${left_out.length ? ` Left out: ${left_out.join(", ")}.` : ""}`,
  );
}

export function SnapshotsPage() {
  const snapshots = usePages(
    (cursor) => get("snapshots", { cursor }),
    (page) => page.snapshots,
    [],
    { everyMs: RECHECK_MS },
  );
  const forks = usePages(
    (cursor) => get("forks", { cursor }),
    (page) => page.forks,
    [],
    { everyMs: RECHECK_MS },
  );
  return [
    pageHead(
      "Snapshots and forks",
      "A snapshot names the state of a folder. A fork is an instant copy that can be merged back.",
    ),
    card(
      "Snapshots",
      loadedTable(snapshots, "No snapshots", {
        Name: (it) => [
          el("a", { href: href("files", it.path, { at: it.name }) }, it.name),
          el("p.small.muted", it.description),
        ],
        Folder: (it) => fileLink(it.path),
        By: (it) => who(it.actor),
        Taken: (it) => time(it.time),
        Actions: ({ name, path }) => [
          button("Compare", href("compare", path, { from: name })),
          forEditors(
            path,
            button("Restore", () => askToRestore({ path, at: name })),
            confirmButton(
              "Delete",
              name,
              "Retention may then remove the versions that only this snapshot protects.",
              () => del("snapshots/{name}", { name, path }),
            ),
          ),
        ],
      }),
      canWrite() && button("Take a snapshot", () => askToSnapshot(home()), { icon: "Camera" }),
    ),
    card(
      "Forks",
      loadedTable(forks, "No forks", {
        Fork: (it) => fileLink(it.path),
        Of: (it) => (it.origin_path ? fileLink(it.origin_path) : "Deleted, or out of your reach"),
        By: (it) => who(it.created_by),
        Created: (it) => time(it.created),
        Actions: ({ path, origin_path }) => [
          origin_path && button("Review and merge", href("merge", path), { icon: "GitMerge" }),
          forEditors(
            path,
            origin_path && button("Update from origin", () => act(() => update(path))),
            confirmButton("Delete", path, "The changes that were not merged stay only in the history.", () =>
              requestJson("DELETE", fileUrl(path, { recursive: true })),
            ),
          ),
        ],
      }),
      canWrite() && button("Fork a folder", () => askToFork(""), { icon: "GitFork" }),
    ),
  ];
}
