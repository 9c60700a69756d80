// What was deleted below a folder, and the contents of a deleted folder.

import { PathBar } from "../files/path-bar.js";
import { get } from "../lib/api.js";
import { el, icon } from "../lib/dom.js";
import { usePages } from "../lib/load.js";
import { parentOf, relativeTo } from "../lib/paths.js";
import { forEditors } from "../lib/roles.js";
import { href } from "../lib/router.js";
import { askToRestore } from "../review/undo.js";
import { button, name, pageHead, time, who } from "../ui/parts.js";
import { notice } from "../ui/states.js";
import { loadedTable } from "../ui/table.js";
import { h } from "../vendor/core.js";

/** @type {(label: string, path: string, at: string) => View} */
const restoreButton = (label, path, at) =>
  forEditors(
    parentOf(path),
    button(label, () => askToRestore({ path, at, only_deleted: true }), { icon: "Undo2" }),
  );

/** @type {(entry: {path: string, kind: string}, folder: string, at: string) => View} */
const entryLink = ({ path, kind }, folder, at) =>
  el(
    "a.row",
    { href: href(kind === "directory" ? "deleted" : "files", path, { at }) },
    icon(kind === "directory" ? "Folder" : "File"),
    name(relativeTo(path, folder)),
  );

/**
 * Skips the pages in which the node found no deletion.
 * @type {(path: string, cursor?: string) => Promise<Api["DeletionPage"]>}
 */
async function nextDeletions(path, cursor) {
  const page = await get("deleted", { path, cursor });
  return page.next && !page.deletions.length ? nextDeletions(path, page.next) : page;
}

/** @param {{path: string}} props */
function Deletions({ path }) {
  const deletions = usePages(
    (cursor) => nextDeletions(path, cursor),
    (page) => page.deletions,
    [path],
    { watch: path },
  );
  return loadedTable(deletions, "Nothing that was deleted here is still missing", {
    Name: (it) => entryLink(it, path, `${it.before}`),
    "Deleted by": (it) => who(it.actor),
    When: (it) => time(it.time),
    Session: (it) => it.session && el("a", { href: href("session", "", { name: it.session }) }, name(it.session)),
    Actions: (it) => restoreButton("Restore", it.path, `${it.before}`),
  });
}

/** @param {{path: string, at: string}} props */
function Contents({ path, at }) {
  const entries = usePages(
    (cursor) => get("list", { path, at, cursor, limit: 200 }),
    (page) => page.entries,
    [path, at],
  );
  return loadedTable(entries, "This folder was empty", {
    Name: (it) => entryLink(it, path, at),
    Actions: (it) => restoreButton("Restore", it.path, at),
  });
}

/** @param {PageProps} props */
export const DeletedPage = ({ path, query: { at } }) => [
  pageHead("Deleted files", h(PathBar, { page: "deleted", path }), at && restoreButton("Restore all", path, at)),
  at && notice("info", "This is the folder as it was before its deletion."),
  el("div.card", at ? h(Contents, { path, at }) : h(Deletions, { path })),
];
