// The page of a folder or a file, as it is now or as it was.

import { get, isKind } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { RECHECK_MS, useLoad } from "../lib/load.js";
import { home, identity } from "../lib/login.js";
import { nameOf, parentOf } from "../lib/paths.js";
import { useRole } from "../lib/roles.js";
import { href } from "../lib/router.js";
import { mayBeEditable, Preview } from "../preview/preview.js";
import { Saves } from "../time/saves.js";
import { Slider } from "../time/slider.js";
import { button, fileLink, pageHead, tabs } from "../ui/parts.js";
import { empty, lazy, show } from "../ui/states.js";
import { h } from "../vendor/core.js";
import { addButtons, downloadButton, moveAndDelete } from "./actions.js";
import { useDrop } from "./dropping.js";
import { Listing } from "./listing.js";
import { PathBar } from "./path-bar.js";
import { Tree } from "./tree.js";

const Blame = lazy(async () => (await import("../time/blame.js")).Blame);

/** @param {PageProps} props */
export function FilesPage({ path, query }) {
  // `at=now` shows the slider at its right end.
  const at = query.at === "now" ? undefined : query.at;
  const stat = useLoad(() => get("stat", { path, at }), [path, at], {
    watch: path,
    isShallow: true,
    everyMs: RECHECK_MS,
  });
  const isFolder = stat.data?.kind === "directory";
  const isBlame = !!query.blame && stat.data?.kind === "file";
  const canChange = useRole([path]) && !query.at && !!stat.data;
  const canMove = [useRole([parentOf(path)]), useRole([path], "owner")].includes(true);
  const isOver = useDrop(canChange && isFolder && path);
  const missing = () =>
    el(
      "div.card",
      empty(
        "File",
        at ? "Nothing to show at this point" : "Nothing is here",
        at && stat.error instanceof Error
          ? `The node says: ${stat.error.message}.`
          : "It was moved or deleted, never existed, or is not shared with you.",
        !query.at && button("Look in the history", href("files", path, { at: "now" })),
      ),
    );
  return [
    pageHead(
      path === "/" ? "Files" : nameOf(path),
      h(PathBar, { page: "files", path, query: { at: query.at } }),
      canChange && canMove && path !== "/" && moveAndDelete(path),
      stat.data && downloadButton(path, isFolder, at),
      button("Sharing", href("sharing", path), { icon: "Share2" }),
      canChange &&
        stat.data &&
        mayBeEditable(path, stat.data) &&
        button("Edit", href("edit", path), { icon: "Pencil", style: "primary" }),
    ),
    el(
      "div.split",
      el(
        "nav.card.scroll.tree.wide-only",
        { "aria-label": "Tree" },
        h(Tree, { path: home(), current: path }),
        identity.value?.other_prefixes?.map((prefix) => el("div.tree-row", fileLink(prefix))),
      ),
      el(
        isOver ? "div.stack.drop-target" : "div.stack",
        { key: path },
        tabs("Views", [
          ["Current", href("files", path), !query.at && !isBlame],
          ["History", href("files", path, { at: "now" }), !!query.at && !isBlame],
          stat.data?.kind === "file" && ["Blame", href("files", path, { at: query.at, blame: true }), isBlame],
          ["Sessions", href("", "", { path }), false],
          ["Deleted", href("deleted", path), false],
        ]),
        query.at && h(Slider, { path, at, isFolder }),
        query.at && stat.data?.kind === "file" && !isBlame && h(Saves, { path }),
        isKind(stat.error, "not_found")
          ? missing()
          : show(stat, (stat) =>
              isFolder
                ? h(Listing, { path, at, query, actions: canChange && addButtons(path) })
                : isBlame
                  ? h(Blame, { path, at })
                  : h(Preview, { path, stat, at, query }),
            ),
      ),
    ),
  ];
}
