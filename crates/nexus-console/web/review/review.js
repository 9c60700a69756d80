// The review of a set of changes. Sessions, comparisons, merges and local runs all use it.

import { el } from "../lib/dom.js";
import { capitalised, count, number, printable } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { foldersAbove, relativeTo } from "../lib/paths.js";
import { here, route } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { button, name } from "../ui/parts.js";
import { empty, show } from "../ui/states.js";
import { h, useEffect, useMemo, useRef, useState } from "../vendor/core.js";
import { ChangeTree, kindMark, selector } from "./change-tree.js";
import { Diff } from "./diff.js";

const FILES_AT_ONCE = 8;

/** @import {Change, Selection} from "./change-tree.js" */
/** @typedef {{diff?: string, added?: number, removed?: number, notes?: string[], note?: View, status?: View}} Details */

/**
 * @template {Change} C
 * @typedef {object} Props
 * @property {C[]} changes
 * @property {string} root The directory to which the shown paths are relative.
 * @property {(change: C) => Promise<Details>} load
 * @property {(change: C) => View} [actions]
 * @property {Selection} [selection]
 */

/**
 * Keeps the files that the person has selected. `paths` has those that are still among the changes.
 * @param {Change[] | undefined} changes
 */
export function useSelection(changes = []) {
  const [chosen, choose] = useState(/** @type {Set<string>} */ (new Set()));
  // The path of a folder stands for everything in it, so it counts only if all of that is selected.
  const partial = foldersAbove(changes.filter((it) => !chosen.has(it.path)));
  const selected = changes.filter((it) => chosen.has(it.path) && !partial.has(it.path));
  const paths = selected.flatMap((it) => (it.old_path ? [it.path, it.old_path] : it.path));
  return {
    chosen,
    choose,
    paths,
    wholeFolders: [...foldersAbove(selected)].filter((it) => !partial.has(it)),
    label: selected.length ? count(selected.length, "file") : "all",
    clear: () => choose(new Set()),
  };
}

/** @param {Details} details */
export const detailsView = ({ notes = [], note, diff }) => [
  (notes.length > 0 || note) &&
    el(
      "div.pad.muted",
      notes.map((it) => el("p", printable(capitalised(it)))),
      note,
    ),
  diff && h(Diff, { diff }),
];

/** @param {Props<Change> & {change: Change}} props */
function FileCard({ change, root, load, actions }) {
  const [isOpen, setOpen] = useState(true);
  const details = useLoad(() => load(change), [JSON.stringify(change)]);
  const { added = 0, removed = 0 } = details.data ?? {};
  return el(
    "article.card",
    { "aria-label": change.path },
    el(
      "header",
      button(isOpen ? "Collapse" : "Expand", () => setOpen(!isOpen), {
        icon: isOpen ? "ChevronDown" : "ChevronRight",
        iconOnly: true,
        style: "quiet",
      }),
      kindMark(change.kind),
      el(
        "h2.grow.mono",
        change.old_path && [name(relativeTo(change.old_path, root)), " → "],
        name(relativeTo(change.path, root)),
      ),
      details.data?.status,
      added > 0 && el("span.tally.added", `+${number(added)}`),
      removed > 0 && el("span.tally.removed", `−${number(removed)}`),
      actions?.(change),
    ),
    isOpen && show(details, detailsView),
  );
}

/**
 * Shows the files from `first` on, and adds more as the person scrolls.
 * @param {Props<Change> & {first: number}} props
 */
function FileCards({ first, ...props }) {
  const [shown, setShown] = useState(FILES_AT_ONCE);
  const end = useRef(/** @type {HTMLDivElement | null} */ (null));
  useEffect(() => {
    const observer = new IntersectionObserver(
      (seen) => seen.some((it) => it.isIntersecting) && setShown(shown + FILES_AT_ONCE),
    );
    if (end.current) observer.observe(end.current);
    return () => observer.disconnect();
  });
  return el(
    "div.stack.scroll",
    first > 0 &&
      button(`Show from the beginning (${count(first, "earlier file")})`, here({ file: undefined }), {
        style: "quiet",
      }),
    props.changes
      .slice(first, first + shown)
      .map((change) => h(FileCard, { ...props, change, key: change.path + change.kind })),
    first + shown < props.changes.length &&
      h("div", { ref: end, class: "more muted" }, count(props.changes.length - first - shown, "more file")),
  );
}

/** @param {Props<any>} props */
function Review(props) {
  const { file } = useStore(route).query;
  const [filter, setFilter] = useState("");
  const changes = useMemo(() => {
    const wanted = filter.normalize().toLowerCase();
    const matching = props.changes.filter((it) => it.path.normalize().toLowerCase().includes(wanted));
    return matching.sort((one, other) => (one.path < other.path ? -1 : 1));
  }, [props.changes, filter]);
  const { root, selection } = props;
  const first = Math.max(
    0,
    changes.findIndex((it) => it.path === file),
  );
  return el(
    "div.split",
    el(
      "div.card.pane",
      el(
        "header",
        {},
        selection &&
          selector(
            "all files",
            changes.map((it) => it.path),
            selection,
          ),
        el("input.grow", {
          type: "search",
          "aria-label": "Filter the files",
          placeholder: `Filter ${count(props.changes.length, "file")}`,
          onInput: (event) => setFilter(event.currentTarget.value),
        }),
      ),
      h(ChangeTree, { changes, root, selection, current: file }),
    ),
    changes.length
      ? h(FileCards, { ...props, changes, first, key: file })
      : empty("Search", "No file matches the filter"),
  );
}

/**
 * Shows only the diffs, without the tree.
 * @type {<C extends Change>(props: Props<C>) => View}
 */
export const fileCards = (props) => h(FileCards, { .../** @type {Props<any>} */ (props), first: 0 });

/** @type {<C extends Change>(props: Props<C>) => View} */
export const review = (props) =>
  props.changes.length ? h(Review, props) : el("div.card", empty("Check", "No changes", "No file differs."));
