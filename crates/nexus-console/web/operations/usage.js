// Where the bytes of a zone are, and how much of each quota is used.

import { PathBar } from "../files/path-bar.js";
import { get, patch } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { capitalised, number, size } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { href } from "../lib/router.js";
import { ask } from "../ui/overlays.js";
import { button, card, name, pageHead } from "../ui/parts.js";
import { show } from "../ui/states.js";
import { table } from "../ui/table.js";
import { h } from "../vendor/core.js";
import { bar, gauge } from "./status.js";

const KINDS = { bytes: "Size of the files", storage: "All storage, with history", files: "Number of files" };

/** @type {(path: string, kind?: string) => void} */
const askForQuota = (path, kind) =>
  ask("Set a quota", {
    submit: "Set quota",
    fields: {
      path: { label: "Folder", value: path },
      kind: { label: "Kind", value: kind, options: KINDS },
      limit: { label: "Limit", type: "number", hint: "In MiB, or in files. 0 removes the quota." },
    },
    action: ({ path, kind, limit }) =>
      patch("quotas", { path, [kind]: Math.round(Number(limit) * (kind === "files" ? 1 : 2 ** 20)) }),
  });

/** @param {string} text */
const withCode = (text) => text.split("`").map((part, index) => (index % 2 ? el("code", part) : part));

/** @param {PageProps} props */
export function UsagePage({ path }) {
  const usage = useLoad(() => get("storage", { path }), [path]);
  return [
    pageHead("Usage", h(PathBar, { page: "usage", path })),
    show(usage, ({ bytes, estimated, parts, largest, quotas }) => [
      card(`${estimated ? "About " : ""}${size(bytes)} stored in this zone`, [
        el(
          "div.pad.chart",
          bar(
            parts.map((it) => it.bytes),
            bytes,
          ),
        ),
        table(
          parts.filter((it) => it.bytes),
          "Nothing is stored",
          {
            Part: (it) =>
              el(
                "span.who",
                el(`span.swatch.series-${parts.indexOf(it)}`),
                it.name === "sql" ? "SQL tables" : capitalised(it.name),
              ),
            Size: (it) => size(it.bytes),
            "To free it": (it) => el("span.muted", withCode(capitalised(it.advice))),
          },
        ),
      ]),
      card(
        "Quotas",
        table(quotas, "No quota applies", {
          Folder: (it) => name(it.path),
          Kind: (it) => KINDS[it.kind],
          Used: (it) => gauge(it.used, it.limit, it.kind === "files" ? number : size),
          Actions: (it) => button("Change", () => askForQuota(it.path, it.kind)),
        }),
        button("Set a quota", () => askForQuota(path), { icon: "Plus" }),
      ),
      card(
        "Largest entries",
        table(largest, "No entries", {
          Path: (it) => el("a", { href: href("usage", it.path) }, name(it.path)),
          Files: (it) => size(it.bytes),
          History: (it) => size(it.history_bytes),
          Share: (it) =>
            bar([it.bytes, it.history_bytes], Math.max(...largest.map((it) => it.bytes + it.history_bytes))),
        }),
      ),
    ]),
  ];
}
