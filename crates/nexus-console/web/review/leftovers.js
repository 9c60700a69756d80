// The lists of what an undo, a restore or a merge leaves as it is.

import { el } from "../lib/dom.js";
import { actorName, count, printable } from "../lib/format.js";
import { LongList } from "../ui/long-list.js";
import { badge, name } from "../ui/parts.js";
import { notice } from "../ui/states.js";
import { h } from "../vendor/core.js";

/** @type {(label: string, rows: [path: string, remark: View][]) => View} */
export const pathList = (label, rows) =>
  rows.length > 0 &&
  el(
    "div.card.path-list",
    h(LongList, {
      label,
      length: rows.length,
      rowHeight: 32,
      row: (index) => [el("span.name.tail", name(rows[index][0])), rows[index][1]],
    }),
  );

/**
 * Shows each message once, above the paths that it explains.
 * @type {<T extends {path?: string | null, message?: string | null}>(label: string, items: T[], remark: (item: T) => string) => View}
 */
const explained = (label, items, remark) =>
  [...Map.groupBy(items, (it) => it.message)].map(([message, same]) => [
    message && el("p.muted", printable(message)),
    pathList(
      label,
      same.flatMap((it) => (it.path ? [[it.path, badge(remark(it), "warn")]] : [])),
    ),
  ]);

/** @param {Api["UndoConflict"]} conflict */
const cause = ({ collected, actor, message }) =>
  collected
    ? "Earlier state has expired"
    : message && !actor
      ? "Conflict"
      : `Changed by ${actorName(actor ?? "somebody else")}`;

/** @type {(backups: string[], text: string) => View} */
export const backupList = (backups, text) =>
  backups.length > 0 && [
    notice("info", text),
    pathList(
      "Backups",
      backups.map((path) => [path, badge("Backup", "info")]),
    ),
  ];

/** @param {Api["UndoReport"]} outcome */
export const leftovers = ({ conflicts, remaining, kept, backups }) => [
  conflicts.length > 0 && notice("warn", `${count(conflicts.length, "file")} cannot simply be taken back.`),
  explained("Conflicts", conflicts, cause),
  remaining.length > 0 && notice("warn", "Some of the selected work remains."),
  explained("Remaining work", remaining, () => "Remains"),
  pathList(
    "Work of others",
    kept
      .filter((path) => !conflicts.some((it) => it.path === path))
      .map((path) => [path, badge("Stays, as the work of others", "info")]),
  ),
  backupList(backups, "These backups were made when others saved a file. They keep the text that is taken back."),
];
