// Loads the sessions in a folder, and keeps them current.

import { get } from "../lib/api.js";
import { refresh, useLoad, useLoadEach } from "../lib/load.js";
import { useMemo } from "../vendor/core.js";
import { addressOf } from "./story.js";
import { sumOf, warningsFor, ZONES_MAX, zonesAt } from "./zones.js";

/** @import {Summary} from "./story.js" */

/** Between full reloads, which notice changed rights, only the sessions with new changes are fetched. */
const FULL_RELOAD_MS = 15_000;

/** @type {(one: Summary, other: Summary) => boolean} */
const isSame = (one, other) =>
  one.session || other.session
    ? one.session === other.session
    : one.actor === other.actor &&
      one.first_revision <= other.last_revision &&
      other.first_revision <= one.last_revision;

/** @type {(newer: Summary[], older: Summary[]) => Summary[]} */
const joined = (newer, older) => [...newer, ...older.filter((one) => !newer.some((other) => isSame(one, other)))];

/** @type {(filter: RequestOf<"get", "activity">, pages: number, known?: Api["ActivityPage"]) => Promise<Api["ActivityPage"]>} */
async function loadZone(filter, pages, known) {
  const news = known && (await get("activity", { ...filter, since: known.revision }));
  if (news && !news.next) return { ...known, revision: news.revision, sessions: joined(news.sessions, known.sessions) };
  const all = await get("activity", filter);
  for (let loaded = 1; loaded < pages && all.next; loaded++) {
    const page = await get("activity", { ...filter, cursor: all.next });
    [all.sessions, all.next] = [joined(all.sessions, page.sessions), page.next];
  }
  return all;
}

/** @type {() => {validUntil: number, byZone: Map<string, Api["ActivityPage"]>}} */
const newCache = () => ({ validUntil: Date.now() + FULL_RELOAD_MS, byZone: new Map() });

/**
 * The whole list of zones waits for every peer, so the direct mounts stand in until it arrives.
 * @param {string} path
 */
function useZones(path) {
  const direct = useLoad(() => zonesAt(path, { unchecked: true }), [path], { once: true });
  const all = useLoad(() => zonesAt(path), [path], { everyMs: FULL_RELOAD_MS, once: true });
  return { zones: all.data ?? direct.data ?? [path], isListed: !!all.data, listError: all.error };
}

/**
 * Returns the sessions of the zones that have answered. `awaited` has the other zones.
 * @param {string} path
 * @param {string} [actor]
 */
export function useActivity(path, actor) {
  const state = useMemo(() => ({ pages: 1, cache: newCache() }), [path, actor]);
  const { zones, isListed, listError } = useZones(path);
  const load = async (/** @type {string} */ zone) => {
    if (Date.now() >= state.cache.validUntil) state.cache = newCache();
    const { byZone } = state.cache;
    // With `since`, the node leaves out the subzones, which are loaded separately.
    const page = await loadZone({ actor, path_prefix: zone, since: 0 }, state.pages, byZone.get(zone));
    byZone.set(zone, page);
    const sessions = page.sessions.map((it) => /** @type {Summary} */ ({ ...it, scope: it.session ? path : zone }));
    return { sessions, next: page.next };
  };
  const feeds = useLoadEach(zones.slice(0, ZONES_MAX), load, [state], { watch: path, everyMs: FULL_RELOAD_MS });
  const parts = feeds.flatMap((it) => it.data?.sessions ?? []);
  const sessions = [...Map.groupBy(parts, addressOf).values()].map((same) => same.reduce(sumOf));
  sessions.sort((one, other) => Date.parse(other.ended) - Date.parse(one.ended));
  const errors = feeds.map((it) => it.error);
  const warnings = warningsFor(zones, errors);
  if (!isListed && listError instanceof Error) warnings.push(`Mounted zones may be missing: ${listError.message}`);
  const awaited = feeds.flatMap((it, index) => (it.data || it.error ? [] : zones[index]));
  // The page says that there is nothing, or that it has failed, only after every answer.
  const isSettled = !awaited.length && (isListed || !!listError);
  const canShow = isSettled ? feeds.some((it) => it.data) : sessions.length > 0;
  return {
    data: canShow ? { sessions, warnings, awaited, hasMore: feeds.some((it) => it.data?.next) } : undefined,
    error: isSettled ? errors[0] : undefined,
    reload: () => refresh(),
    more() {
      [state.pages, state.cache] = [state.pages + 1, newCache()];
      for (const feed of feeds) feed.reload();
    },
  };
}
