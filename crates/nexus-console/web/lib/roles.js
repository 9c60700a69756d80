// What the login's roles allow, so that a page offers only that. The node still checks every request.

import { h, useRef } from "../vendor/core.js";
import { get, isKind } from "./api.js";
import { RECHECK_MS, useLoad } from "./load.js";
import { canWrite, identity, isAdmin } from "./login.js";
import { parentOf } from "./paths.js";

/** @typedef {"editor" | "owner"} Role */

const CHECKS_MAX = 8;

/**
 * The checks that are under way, which the rows of a list share.
 * @type {Map<string, Promise<boolean>>}
 */
const running = new Map();

/** Returns the answer for every path if the key alone decides. A delegate has no roles of its own to ask about. */
const byKey = () => (canWrite() && !isAdmin() && identity.value?.kind === "user" ? undefined : canWrite());

/** @type {(path: string, role: Role) => Promise<boolean>} */
async function check(path, role) {
  try {
    return (await get("shares/why", { path, role, subject: `user:${identity.value?.id}` })).allowed;
  } catch (error) {
    // Without a verdict the action is offered, and its own error says what is wrong.
    return isKind(error, "not_found") && path !== "/" ? hasRole(parentOf(path), role) : true;
  }
}

/**
 * A path that does not exist has the roles of its folder.
 * @type {(path: string, role?: Role) => Promise<boolean>}
 */
export async function hasRole(path, role = "editor") {
  const known = byKey();
  if (known !== undefined) return known;
  const key = `${role} ${path}`;
  const verdict = running.get(key) ?? check(path, role).finally(() => running.delete(key));
  running.set(key, verdict);
  return verdict;
}

/**
 * Returns whether the login has the role on any of the paths. Of many paths, one in each folder is checked.
 * @type {(paths: string[], role?: Role, options?: import("./load.js").LoadOptions) => boolean}
 */
export function useRole(paths, role = "editor", options = { everyMs: RECHECK_MS }) {
  const checked = paths.length > CHECKS_MAX ? [...new Map(paths.map((it) => [parentOf(it), it])).values()] : paths;
  const known = byKey() ?? (checked.length > CHECKS_MAX || undefined);
  const load = async () => known ?? (await Promise.all(checked.map((it) => hasRole(it, role)))).includes(true);
  const verdict = useLoad(load, [role, known ?? JSON.stringify(checked)], options);
  // The previous verdict stands in, so that the buttons do not flicker when the paths change.
  const last = useRef(false);
  last.current = known ?? verdict.data ?? last.current;
  return last.current;
}

/** @type {(props: {path: string, children?: View}) => View} */
const ForEditors = ({ path, children }) => useRole([path], "editor", { once: true }) && children;

/**
 * Shows the buttons of a row only to a login that may change the path.
 * @type {(path: string, ...buttons: View[]) => View}
 */
export const forEditors = (path, ...buttons) => h(ForEditors, { path }, buttons);
