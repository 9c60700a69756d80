// Describes a session in a few words.

import { el } from "../lib/dom.js";
import { actorName, capitalised, count, duration, now, number, size } from "../lib/format.js";
import { href } from "../lib/router.js";
import { badge, name, time } from "../ui/parts.js";

/** @typedef {Api["SessionSummary"] & {scope?: string}} Summary `scope` is the folder that it covers. */

/** A session counts as working for this long after its latest change. */
const WORKING_MS = 120_000;
const KINDS = /** @type {const} */ (["added", "modified", "renamed", "removed"]);

/** @param {Summary} it */
export const isWorking = (it) => now() - Date.parse(it.ended) < WORKING_MS;

/** @param {Summary} it */
export const titleOf = (it) => it.session ?? `${capitalised(it.operation ?? "changes")} by ${actorName(it.actor)}`;

/** @param {Summary} it */
export const addressOf = (it) =>
  href(
    "session",
    it.scope,
    it.session ? { name: it.session } : { actor: it.actor, from: it.first_revision, to: it.last_revision },
  );

/** @param {Summary} it */
export const undoneBadge = (it) => !!it.undone && badge(it.undone < it.operations ? "Partly undone" : "Undone", "info");

/** @param {Summary} it */
export const tallies = (it) =>
  KINDS.map((kind) => it[kind] > 0 && el(`span.tally.${kind}`, `${number(it[kind])} ${kind}`));

/** @param {Summary} it */
export function sentence(it) {
  const files = KINDS.reduce((sum, kind) => sum + it[kind], 0);
  const length = Date.parse(it.ended) - Date.parse(it.started);
  return [
    el("strong", { title: it.actor }, actorName(it.actor)),
    it.on_behalf_of && [" for ", el("strong", actorName(it.on_behalf_of))],
    it.other_actors.length > 0 && [", with ", el("strong", it.other_actors.map(actorName).join(", ")), ","],
    ` changed ${it.truncated ? "at least " : ""}${count(files, "file")} in `,
    name(it.directory),
    it.bytes > 0 && ` · ${size(it.bytes)}`,
    " · ",
    time(it.ended),
    length >= 1000 && `, over ${duration(length)}`,
    it.program && ` · ${it.program}`,
  ];
}
