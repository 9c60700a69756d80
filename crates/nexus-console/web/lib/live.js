// Follows the change feed, and refreshes what it makes outdated.

import { apiUrl, get, hasLoginEnded, isKind, stream } from "./api.js";
import { refresh, sleep } from "./load.js";
import { home } from "./login.js";
import { Store } from "./store.js";

const RETRY_MS = 1000;
const REFUSED_RETRY_MS = 15_000;
const RIGHTS_CHECK_MS = 5000;

export const connection = new Store(/** @type {"live" | "offline" | "paused"} */ ("paused"));

/** @param {AbortSignal} signal */
async function follow(signal) {
  while (!signal.aborted) {
    let pause = RETRY_MS;
    try {
      // The first event has no record. It refreshes everything, which covers the time without a feed.
      for await (const event of stream(apiUrl("mounts/watch", { path: home() }), signal)) {
        const { record } = /** @type {Api["TreeEvent"]} */ (event);
        connection.set("live");
        refresh(record?.changes.flatMap((change) => [change.path, change.old_path ?? change.path]));
      }
    } catch (error) {
      if (signal.aborted) return;
      const isOffline = error instanceof TypeError || isKind(error, "unavailable");
      connection.set(isOffline ? "offline" : "paused");
      if (!isOffline) {
        pause = REFUSED_RETRY_MS;
        refresh();
      }
    }
    await sleep(pause);
  }
}

/**
 * Changes of rights are not in the feed, but they raise the revision.
 * @param {AbortSignal} signal
 */
async function followRights(signal) {
  for (let known; !signal.aborted; await sleep(RIGHTS_CHECK_MS)) {
    // The feed reports a failure to the person.
    const revision = (await get("revision").catch(() => null))?.revision;
    if (revision !== known) refresh(["/"]);
    known = revision;
  }
}

/** Only a visible tab keeps a feed open, because a browser allows six HTTP/1 connections to a host. */
export function followChanges() {
  let running = new AbortController();
  const restart = () => {
    running.abort();
    running = new AbortController();
    if (document.hidden || hasLoginEnded.value) return;
    follow(running.signal);
    followRights(running.signal);
  };
  document.addEventListener("visibilitychange", restart);
  hasLoginEnded.subscribe(restart);
  restart();
}
