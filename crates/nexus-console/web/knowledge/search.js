// Searches the contents of files.

import { post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { capitalised, count } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { home } from "../lib/login.js";
import { go, href } from "../lib/router.js";
import { form } from "../ui/form.js";
import { card, fileLink, pageHead } from "../ui/parts.js";
import { empty, notice, show } from "../ui/states.js";

const HITS_MAX = 50;
/** How long a query waits for recent changes to be indexed. */
export const INDEX_WAIT_MS = 5000;

/** @param {Api["Hit"]} hit */
function passage({ text, words }) {
  if (!words.length) return text;
  const pattern = words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|");
  return text
    .split(new RegExp(`((?<![a-z])(?:${pattern})[a-z]*)`, "iu"))
    .map((part, index) => (index % 2 ? el("mark", part) : part));
}

/** @param {Api["Hit"]} hit */
const hitView = (hit) =>
  el(
    "li",
    el(
      "div.row",
      el("strong", fileLink(hit.path, hit.page ? { page: hit.page } : { line: hit.first_line })),
      el(
        "span.muted",
        hit.heading && `${hit.heading} · `,
        hit.page ? `page ${hit.page}` : `line ${hit.first_line}`,
        hit.copies.length > 0 && ` · also in ${count(hit.copies.length, "other file")}`,
      ),
    ),
    el("p.passage", { dir: "auto" }, passage(hit)),
  );

/** @param {PageProps} props */
export function SearchPage({ query: { q, path = home() } }) {
  const found = useLoad(
    async () => (q ? post("search", { query: q, path, limit: HITS_MAX, wait_ms: INDEX_WAIT_MS }) : null),
    [q, path],
  );
  return [
    pageHead("Search", "Finds passages in code, notes, PDFs and Office documents."),
    form({
      isInline: true,
      submit: "Search",
      action: (fields) => go(href("search", "", fields)),
      fields: {
        q: { label: "Words or a question", type: "search", value: q },
        path: { label: "In the folder", value: path },
      },
    }),
    show(found, (answer) => {
      if (!answer)
        return empty("Search", "Search everything that you may read", "Put words in quotes to find an exact phrase.");
      const { hits, missing, quotes_ignored } = answer;
      return [
        missing.map((reason) => notice("warn", capitalised(reason))),
        quotes_ignored && notice("info", "No file has the exact phrase, so these passages match its words."),
        hits.length
          ? card(
              `${hits.length === HITS_MAX ? "The best " : ""}${count(hits.length, "passage")}`,
              el("ul.items", hits.map(hitView)),
            )
          : empty("Search", "Nothing was found", "Try other words, or a larger folder."),
      ];
    }),
  ];
}
