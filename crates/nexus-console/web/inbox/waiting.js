// Keeps the lists of what waits for this person, which the menu counts and the inbox shows.

import { fromZones, zonesAt } from "../activity/zones.js";
import { allow, get, post } from "../lib/api.js";
import { count } from "../lib/format.js";
import { keepLoaded, RECHECK_MS } from "../lib/load.js";
import { canWrite, home } from "../lib/login.js";
import { parentOf } from "../lib/paths.js";
import { hasRole } from "../lib/roles.js";
import { Store } from "../lib/store.js";

/**
 * @template T
 * @typedef {{items: T[], hasMore?: boolean, warnings?: string[]}} List
 */

const LIST_MAX = 200;
const PAGES_MAX = 20;
const INDEX_WAIT_MS = 1000;

/** @type {<T>(load: (cursor?: string) => Promise<{items: T[], next?: string | null}>) => Promise<List<T>>} */
async function firstPages(load) {
  let { items, next } = await load();
  for (let pages = 1; next && items.length < LIST_MAX && pages < PAGES_MAX; pages++) {
    const page = await load(next);
    [items, next] = [[...items, ...page.items], page.next];
  }
  return { items, hasMore: !!next };
}

async function loadProposals() {
  let unexamined = 0;
  const found = await firstPages(async (cursor) => {
    const page = await get("proposals", { cursor });
    unexamined += page.unexamined;
    return { items: page.proposals, next: page.next };
  });
  const warning = `${count(unexamined, "proposal")} could not be examined. An administrator's inbox says why.`;
  return { ...found, warnings: unexamined ? [warning] : [] };
}

const loadApprovals = () =>
  firstPages((cursor) =>
    get("workflows/approvals", { cursor }).then(({ approvals, next }) => ({ items: approvals, next })),
  );

async function loadSkills() {
  const pending = (await get("skills/proposals")).proposals.filter((it) => it.status === "pending");
  return { items: pending.length && (await hasRole("/skills/shared")) ? pending : [] };
}

async function loadMemories() {
  const { memories, left_out } = await post("memories/recall", {
    state: "pending",
    scope: "all",
    limit: LIST_MAX,
    tokens: 100_000,
    wait_ms: INDEX_WAIT_MS,
  });
  const allowed = await Promise.all(memories.map((it) => !it.mount && hasRole(parentOf(it.path))));
  return {
    items: memories.filter((_, index) => allowed[index]),
    hasMore: left_out > 0 || memories.length === LIST_MAX,
  };
}

/** @type {(path: string) => Promise<List<Api["SiteConflict"]>>} */
export async function loadConflicts(path) {
  const { parts, warnings } = await fromZones(await zonesAt(path), (path) =>
    get("conflicts", { path, limit: LIST_MAX }),
  );
  const items = parts.flatMap((it) => it.conflicts).sort((one, other) => one.path.localeCompare(other.path));
  return { items, hasMore: parts.some((it) => it.next), warnings };
}

/** Changes whenever one of the lists has been loaded. */
export const inboxVersion = new Store({});

/**
 * @template T
 * @param {() => Promise<List<T>>} load
 */
function list(load) {
  /** @type {import("../lib/load.js").Loaded<List<T>>} */
  const loaded = { reload() {} };
  /** @type {() => Promise<List<T>>} */
  const ifAvailable = async () =>
    (canWrite() && (await load().catch(allow("not_found", "permission_denied", "unsupported")))) || { items: [] };
  const follow = () => keepLoaded(loaded, ifAvailable, { everyMs: RECHECK_MS }, () => inboxVersion.set({}));
  return Object.assign(loaded, { follow });
}

export const inbox = {
  proposals: list(loadProposals),
  approvals: list(loadApprovals),
  skills: list(loadSkills),
  memories: list(loadMemories),
  conflicts: list(() => loadConflicts(home())),
};

export function followInbox() {
  for (const { follow } of Object.values(inbox)) follow();
}

/** Returns the count as text, which is empty if nothing waits. A proposal that was sent back waits for its agent. */
export function waitingCount() {
  const lists = Object.values(inbox).map((it) => it.data);
  const returned = inbox.proposals.data?.items.filter((it) => it.state === "returned").length ?? 0;
  const total = lists.reduce((sum, it) => sum + (it?.items.length ?? 0), -returned);
  return total ? `${total}${lists.some((it) => it?.hasMore) ? "+" : ""}` : "";
}
