// The entries of a folder, loaded page by page as the person scrolls.

import { get, post } from "../lib/api.js";
import { el, icon } from "../lib/dom.js";
import { findByName } from "../lib/find.js";
import { count, size } from "../lib/format.js";
import { useLoad, usePages } from "../lib/load.js";
import { isAdmin } from "../lib/login.js";
import { relativeTo } from "../lib/paths.js";
import { go, here, href } from "../lib/router.js";
import { LongList } from "../ui/long-list.js";
import { badge, name, time, who } from "../ui/parts.js";
import { empty, show } from "../ui/states.js";
import { h, useMemo, useState } from "../vendor/core.js";

const FOUND_MAX = 1000;
/** The next page is requested when fewer rows than this are left. */
const ROWS_AHEAD = 500;
const AUTHORS_MAX = 200;
const byName = new Intl.Collator(undefined, { numeric: true });

/** @param {Api["DirEntry"][]} entries */
export const foldersFirst = (entries) =>
  entries.toSorted(
    (one, other) =>
      Number(other.kind === "directory") - Number(one.kind === "directory") || byName.compare(one.path, other.path),
  );

/** @param {Api["DirEntry"]} entry */
export function entryIcon({ kind, stat }) {
  if (kind !== "directory") return icon(kind === "symlink" ? "Link" : stat?.external ? "Cloud" : "File");
  return el("span.folder", icon(stat?.mount ? "Network" : "Folder"));
}

/** @param {{entries: Api["DirEntry"][], path: string, at?: string, query: Query, more?: () => void}} props */
function Entries({ entries, path, at, query, more }) {
  const [[start, end], setRange] = useState([0, 0]);
  const stores = useLoad(async () => (isAdmin() ? get("stores") : []), []);
  const authors = useMemo(() => /** @type {Map<string, Api["LastChange"]>} */ (new Map()), [at]);
  useLoad(
    async () => {
      // The last change of a folder itself says nothing about the files in it.
      const paths = entries
        .slice(start, Math.min(end, start + AUTHORS_MAX))
        .filter((it) => it.kind !== "directory")
        .map((it) => it.path);
      if (paths.length)
        for (const change of await post("last-changes", { paths, at })) authors.set(change.path, change);
    },
    [entries, start, end],
    { once: true },
  );
  /** @param {number} index */
  const row = (index) => {
    const entry = entries[index];
    const last = authors.get(entry.path);
    const story = last?.session
      ? href("session", "", { name: last.session })
      : href("files", entry.path, { at: "now" });
    return el(
      "div.entry",
      el(
        "a",
        { href: href("files", entry.path, query), "data-folder": entry.kind === "directory" ? entry.path : undefined },
        entryIcon(entry),
        name(relativeTo(entry.path, path)),
        entry.stat?.mount && badge("Mounted zone", "info"),
        stores.data?.some((it) => it.path === entry.path) && badge("Attached store", "info"),
        entry.stat?.external && badge("In an attached store"),
        entry.stat?.target && el("span.muted.name", "→ ", name(entry.stat.target)),
      ),
      el("span.wide-only", last && el("a", { href: story }, who(last.actor))),
      el("span.muted.wide-only", entry.kind !== "directory" && time(last?.time ?? entry.stat?.modified)),
      el("span.muted", entry.kind === "file" && entry.stat && size(entry.stat.size)),
    );
  };
  return h(LongList, {
    label: "Entries",
    length: entries.length,
    rowHeight: 40,
    row,
    onRange(start, end) {
      setRange([start, end]);
      if (entries.length - end < ROWS_AHEAD) more?.();
    },
  });
}

/** @param {{path: string, at?: string, query: PageProps["query"], actions: View}} props */
export function Listing({ path, at, query, actions }) {
  const { find = "" } = query;
  const load = async (/** @type {string | undefined} */ cursor) => {
    const page = await get("list", { path, at, cursor, details: true, limit: cursor ? 5000 : 1000 });
    // A folder that takes several pages stays in the node's order.
    return cursor || page.next ? page : { ...page, entries: foldersFirst(page.entries) };
  };
  const all = usePages(load, (page) => page.entries, [path, at], { watch: at ? undefined : path, isShallow: true });
  const found = useLoad(
    async (signal) => (find ? findByName(find, path, { limit: FOUND_MAX, at, signal }) : []),
    [path, at, find],
  );
  const [shown, more] = find ? [found] : [all, all.more];
  const isCut = more || found.data?.length === FOUND_MAX;
  return el(
    "div.card.pane",
    el(
      "header",
      el("input", {
        type: "search",
        "aria-label": "Find by name",
        placeholder: "Find by name",
        value: find,
        onInput: (event) => go(here({ find: event.currentTarget.value }), { replace: true }),
      }),
      el("span.grow.muted", shown.data && `${isCut ? "First " : ""}${count(shown.data.length, "item")}`),
      actions,
    ),
    show(shown, (entries) => {
      if (entries.length || more) return h(Entries, { entries, path, at, query: { at: query.at }, more });
      return find
        ? empty("Search", "No name matches")
        : empty("Folder", "This folder is empty", actions ? "Drop files or folders here to upload them." : "");
    }),
  );
}
