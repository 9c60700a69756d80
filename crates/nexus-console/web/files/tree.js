// The tree of folders and files beside the current one.

import { get } from "../lib/api.js";
import { el, icon } from "../lib/dom.js";
import { useLoad } from "../lib/load.js";
import { isWithin, nameOf } from "../lib/paths.js";
import { href } from "../lib/router.js";
import { name } from "../ui/parts.js";
import { show } from "../ui/states.js";
import { h, useEffect, useState } from "../vendor/core.js";
import { entryIcon, foldersFirst } from "./listing.js";

const ENTRIES_MAX = 100;

/** @param {{entry: Api["DirEntry"], current: string, depth: number}} props */
function Branch({ entry, current, depth }) {
  const { path, kind } = entry;
  const [isOpen, setOpen] = useState(false);
  useEffect(() => setOpen(isOpen || isWithin(current, path)), [current]);
  const toggle = {
    "aria-label": `Contents of ${nameOf(path)}`,
    "aria-expanded": isOpen,
    onClick: () => setOpen(!isOpen),
  };
  return el(
    "li",
    el(
      "div.tree-row",
      { style: { "--depth": String(depth) } },
      kind === "directory"
        ? el("button.toggle", toggle, icon(isOpen ? "ChevronDown" : "ChevronRight"))
        : el("span.toggle"),
      el(
        "a",
        {
          href: href("files", path),
          "aria-current": path === current,
          "data-folder": kind === "directory" ? path : undefined,
        },
        entryIcon(entry),
        name(nameOf(path)),
      ),
    ),
    isOpen && kind === "directory" && h(Tree, { path, current, depth: depth + 1 }),
  );
}

/** @type {(props: {path: string, current: string, depth?: number}) => View} */
export function Tree({ path, current, depth = 0 }) {
  const listing = useLoad(() => get("list", { path, details: true, limit: ENTRIES_MAX }), [path], {
    watch: path,
    isShallow: true,
  });
  return show(listing, ({ entries, next }) =>
    el(
      "ul",
      foldersFirst(entries).map((entry) => h(Branch, { entry, current, depth, key: entry.path })),
      next &&
        el(
          "li.tree-row",
          { style: { "--depth": String(depth + 2) } },
          el("a.muted", { href: href("files", path) }, "All entries…"),
        ),
    ),
  );
}
