// Loads the sessions in a folder, and keeps them current.

import { get } from "../lib/api.js";
import { useLoad } from "../lib/load.js";
import { useMemo } from "../vendor/core.js";
import { addressOf } from "./story.js";
import { fromZones, sumOf, zonesAt } from "./zones.js";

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

/** @type {(zones: string[]) => {zones: string[], validUntil: number, byZone: Map<string, Api["ActivityPage"]>}} */
const newCache = (zones) => ({ zones, validUntil: zones.length && Date.now() + FULL_RELOAD_MS, byZone: new Map() });

/**
 * @param {string} path
 * @param {string} [actor]
 */
export function useActivity(path, actor) {
  const state = useMemo(() => ({ pages: 1, cache: newCache([]) }), [path, actor]);
  const load = async () => {
    if (Date.now() >= state.cache.validUntil) state.cache = newCache(await zonesAt(path));
    const { zones, byZone } = state.cache;
    const { parts, warnings } = await fromZones(zones, async (zone) => {
      const page = await loadZone({ actor, path_prefix: zone }, state.pages, byZone.get(zone));
      byZone.set(zone, page);
      return page.sessions.map((it) => /** @type {Summary} */ ({ ...it, scope: it.session ? path : zone }));
    });
    const sessions = [...Map.groupBy(parts.flat(), addressOf).values()].map((same) => same.reduce(sumOf));
    sessions.sort((one, other) => Date.parse(other.ended) - Date.parse(one.ended));
    return { sessions, warnings, hasMore: [...byZone.values()].some((it) => it.next) };
  };
  const loaded = useLoad(load, [state], { watch: path, everyMs: FULL_RELOAD_MS });
  const more = () => {
    [state.pages, state.cache.validUntil] = [state.pages + 1, 0];
    loaded.reload();
  };
  return { ...loaded, more };
}
