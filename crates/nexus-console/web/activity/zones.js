// Each zone has its own log, so the activity in a tree is joined from those of its zones.

import { allow, get, isKind } from "../lib/api.js";
import { isWithin, parentOf } from "../lib/paths.js";

/** @import {Summary} from "./story.js" */

const MOUNTS_MAX = 20;
export const ZONES_MAX = 1 + MOUNTS_MAX;
const SUMS = /** @type {const} */ (["operations", "undone", "added", "modified", "removed", "renamed", "bytes"]);

/**
 * Returns a folder, followed by the mount points below it.
 * With `unchecked`, it waits for no mounted zone, and lacks the mounts inside them.
 * @param {string} path
 */
export async function zonesAt(path, { unchecked = false } = {}) {
  // The caller's request for the folder itself reports why it cannot be read.
  const mounts = await get("mounts", { path, unchecked }).catch(allow("not_found", "permission_denied", "wrong_type"));
  const below = mounts?.filter((it) => isWithin(it.path, path)) ?? [];
  return [...new Set([path, ...below.map((it) => it.path)])];
}

/**
 * Returns a folder, followed by the mount points below it that are not subzones.
 * @type {(path: string) => Promise<string[]>}
 */
export async function bordersAt(path) {
  const listed = get("mounts", { path, only: "borders" });
  const mounts = await listed.catch(allow("not_found", "permission_denied", "wrong_type", "unavailable"));
  const below = mounts?.filter((it) => it.path !== path && isWithin(it.path, path)) ?? [];
  return [path, ...(await Promise.all(below.map((it) => (it.problem ? [it.path] : bordersAt(it.path))))).flat()];
}

/**
 * Says which zones are left out. `errors` is in the order of `paths`.
 * @type {(paths: string[], errors: unknown[]) => string[]}
 */
export function warningsFor(paths, errors) {
  const warnings = errors.flatMap((error, index) =>
    error instanceof Error && !isKind(error, "not_found", "permission_denied")
      ? `Changes in ${paths[index]} are missing: ${error.message}`
      : [],
  );
  if (paths.length > ZONES_MAX)
    warnings.push(`Only ${MOUNTS_MAX} mounted zones are included. For another, open it in Files and choose Sessions.`);
  return warnings;
}

/**
 * Loads from each zone that has something for the person. Fails only if all of them do.
 * @type {<T>(paths: string[], load: (path: string) => Promise<T>) => Promise<{parts: T[], warnings: string[]}>}
 */
export async function fromZones(paths, load) {
  const asked = paths.slice(0, ZONES_MAX).map(load);
  const results = await Promise.allSettled(asked);
  const parts = results.flatMap((it) => (it.status === "fulfilled" ? [it.value] : []));
  if (!parts.length) await asked[0];
  const errors = results.map((it) => it.status === "rejected" && it.reason);
  return { parts, warnings: warningsFor(paths, errors) };
}

/** @type {(one: Summary, other: Summary) => Summary} */
export function sumOf(one, other) {
  const whole = { ...one };
  for (const field of SUMS) whole[field] += other[field];
  if (Date.parse(other.started) < Date.parse(one.started)) whole.started = other.started;
  if (Date.parse(other.ended) > Date.parse(one.ended)) whole.ended = other.ended;
  while (!isWithin(other.directory, whole.directory)) whole.directory = parentOf(whole.directory);
  whole.other_actors = [...new Set([one.actor, ...one.other_actors, other.actor, ...other.other_actors])].slice(1);
  whole.paths = [...one.paths, ...other.paths].slice(0, 4);
  whole.truncated ||= other.truncated;
  return whole;
}
