// What agents remember, for a person to correct, approve or forget.

import { del, fileUrl, patch, post, request } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad } from "../lib/load.js";
import { parentOf } from "../lib/paths.js";
import { forEditors } from "../lib/roles.js";
import { go, here } from "../lib/router.js";
import { readText } from "../preview/content.js";
import { form } from "../ui/form.js";
import { act, ask, confirmButton, dialogForm, openDialog } from "../ui/overlays.js";
import { badge, button, card, fileLink, pageHead, time, who } from "../ui/parts.js";
import { empty, notice, show } from "../ui/states.js";
import { INDEX_WAIT_MS } from "./search.js";

const SHOWN_MAX = 200;
/** Ends the passage that stands for a long memory in a list. */
const EXCERPT_MARK = "[…]";

/**
 * Reads the file of a memory, and fails if it no longer has the text that the person saw.
 * @type {(path: string, seen: string) => Promise<{file: string, start: number, etag?: string}>}
 */
async function readUnchanged(path, seen) {
  const { text: file = "", etag, isExact } = await readText(path);
  const start = file.lastIndexOf(seen);
  if (start < 0 || !isExact)
    throw new Error("the memory's file has another text by now, so nothing was done; open the file to see it");
  return { file, start, etag };
}

/**
 * A memory is a file. Changing its text in place keeps its audience, and its history has the correction.
 * @param {Api["Memory"]} memory
 */
const askToCorrect = ({ path, text: old }) =>
  ask("Correct the memory", {
    fields: { text: { label: "Text", type: "lines", value: old } },
    submit: "Save",
    async action({ text }) {
      const { file, start, etag } = await readUnchanged(path, old);
      const body = file.slice(0, start) + text.trim() + file.slice(start + old.length);
      await request(fileUrl(path), { method: "PUT", body, headers: { "if-match": `"${etag}"` } });
    },
  });

/** @type {(path: string, etag?: string | null) => Promise<unknown>} */
const activate = (path, etag) => patch("memories", { path, state: "active", if_match: etag });

/** @param {string} path */
async function askToApproveWhole(path) {
  const { text, etag, isExact } = await readText(path);
  if (!isExact) throw new Error("this memory cannot be shown whole; review its file, and use `nexus memories approve`");
  openDialog(
    "Approve this memory?",
    el("p.passage", { dir: "auto" }, text),
    dialogForm({ submit: "Approve", action: () => activate(path, etag) }),
  );
}

/** @param {Api["Memory"]} memory */
export function memoryView(memory) {
  const { path, text, state, pinned, sources, tags, mount, etag } = memory;
  const approve = () =>
    text.endsWith(EXCERPT_MARK) ? act(() => askToApproveWhole(path)) : act(() => activate(path, etag), "Approved.");
  return el(
    "li.row",
    { key: path },
    el(
      "div.grow.wide",
      el("p.passage", { dir: "auto" }, text),
      el(
        "div.row.small.muted",
        sources[0] && who(sources[0].by),
        time(memory.valid_from),
        badge(memory.kind),
        mount && badge(`from ${mount}`),
        pinned && badge("pinned", "info"),
        tags.map((tag) => badge(`#${tag}`)),
        fileLink(path),
      ),
    ),
    !mount &&
      forEditors(
        parentOf(path),
        el(
          "div.actions",
          state === "pending" && button("Approve", approve, { style: "primary" }),
          button("Correct", () => askToCorrect(memory)),
          confirmButton("Forget", "this memory", "It is erased with its whole history. This cannot be undone.", () =>
            readUnchanged(path, text).then(() => del("memories", { path })),
          ),
        ),
      ),
  );
}

/** @type {(state: "active" | "pending", query?: string) => import("../lib/load.js").Loaded<Api["Recollection"]>} */
const useMemories = (state, query) =>
  useLoad(
    () =>
      post("memories/recall", {
        query,
        state,
        scope: "all",
        limit: SHOWN_MAX,
        tokens: 100_000,
        wait_ms: INDEX_WAIT_MS,
      }),
    [query],
    { watch: "/memories" },
  );

/** @param {Api["Recollection"]} recollection */
const list = ({ memories, left_out, missing }) => [
  missing.map((reason) => notice("warn", reason)),
  memories.length
    ? el("ul.items", memories.map(memoryView))
    : empty("Brain", "No memories", "Agents store them with the remember tool."),
  (left_out > 0 || memories.length === SHOWN_MAX) && notice("info", "There may be more. Search to find them."),
];

/** @param {PageProps} props */
export function MemoryPage({ query: { q } }) {
  const pending = useMemories("pending", q);
  const active = useMemories("active", q);
  return [
    pageHead("Memory", "What agents will recall in later tasks."),
    form({
      isInline: true,
      submit: "Search",
      action: (fields) => go(here(fields)),
      fields: { q: { label: "Search the memories", type: "search", value: q, optional: true } },
    }),
    !!pending.data?.memories.length && card("Waiting for approval", list(pending.data)),
    card("Remembered", show(active, list)),
  ];
}
