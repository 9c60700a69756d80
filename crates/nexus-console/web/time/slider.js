// The slider that moves a folder or a file through its history.

import { get } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, moment } from "../lib/format.js";
import { usePages } from "../lib/load.js";
import { canWrite } from "../lib/login.js";
import { isWithin, relativeTo } from "../lib/paths.js";
import { useRole } from "../lib/roles.js";
import { go, here, href } from "../lib/router.js";
import { askToRestore } from "../review/undo.js";
import { ask } from "../ui/overlays.js";
import { button, name, who } from "../ui/parts.js";
import { show } from "../ui/states.js";
import { askToFork, askToSnapshot, POINT_HINT } from "./snapshots.js";

/** @type {Record<string, string>} */
const VERBS = { write: "wrote", create: "created", delete: "deleted", rename: "renamed", copy: "made the copy" };

/** @type {(record: Api["Record"], path: string) => View} */
function describe({ actor, time, revision, session, changes }, path) {
  const own = changes.filter((it) => isWithin(it.path, path) || isWithin(it.old_path ?? "", path));
  return [
    who(actor),
    el(
      "span.grow.wide",
      own.length === 1
        ? [
            `${VERBS[own[0].kind.replace(/^(file|dir)_/, "")] ?? `${own[0].kind.replaceAll("_", " ")}:`} `,
            name(relativeTo(own[0].path, path)),
          ]
        : `made ${count(own.length, "change")}`,
      session && [" in ", el("a.underlined", { href: href("session", "", { name: session }) }, session)],
    ),
    el("span.muted", `${moment(time)} · revision ${revision}`),
  ];
}

/** @param {{path: string, at?: string, isFolder: boolean}} props */
export function Slider({ path, at, isFolder }) {
  const log = usePages(
    (cursor) => get("log", { path_prefix: path, newest_first: true, limit: 200, cursor }),
    (page) => page.records,
    [path],
    { watch: path },
  );
  const canChange = useRole([path]);
  const jump = () =>
    ask("Go to a point in time", {
      fields: { at: { label: "Point", hint: POINT_HINT } },
      submit: "Go",
      action: ({ at }) => go(here({ at: at.trim() })),
    });
  return el(
    "div.card.pad.stack",
    show(log, (records) => {
      const index = at ? records.findIndex((it) => it.revision <= Number(at)) : 0;
      const record = records[index];
      return [
        el("div.row", {}, record ? describe(record, path) : at ? `As it was at ${at}` : "No recent change was found."),
        el("input", {
          type: "range",
          "aria-label": "Point in time",
          "aria-valuetext": record ? `${moment(record.time)}, revision ${record.revision}` : at,
          min: 1 - records.length,
          max: 0,
          value: record ? -index : 1 - records.length,
          disabled: !records.length,
          onInput({ currentTarget: { valueAsNumber } }) {
            go(here({ at: valueAsNumber ? records[-valueAsNumber].revision : "now" }), { replace: true });
          },
        }),
      ];
    }),
    el(
      "div.row",
      log.more && button("Load earlier changes", log.more),
      button("Go to a point…", jump),
      el("span.grow"),
      at && button("Compare with now", href("compare", path, { from: at }), { icon: "GitCompare" }),
      at &&
        canChange &&
        button("Restore this state", () => askToRestore({ path, at }), { icon: "Undo2", style: "primary" }),
      !at &&
        isFolder &&
        canWrite() && [
          button("Take a snapshot", () => askToSnapshot(path), { icon: "Camera" }),
          button("Fork", () => askToFork(path), { icon: "GitFork" }),
        ],
    ),
  );
}
