// Hooks that load data and keep it current, and that run a person's actions.

import { useLayoutEffect, useMemo, useRef, useState } from "../vendor/core.js";
import { isTemporary, throttle } from "./api.js";
import { isWithin, parentOf } from "./paths.js";
import { Store } from "./store.js";

/** Nothing announces that a role has expired, or was revoked in a mounted zone. */
export const RECHECK_MS = 10_000;
const RELOAD_PAUSE_MS = 100;
const changedPaths = new Store(/** @type {string[] | undefined} */ (undefined));

/**
 * Reloads the data that watches these paths, or all data.
 * @param {string[]} [paths]
 */
export const refresh = (paths) => changedPaths.set(paths);

/** @type {(ms: number) => Promise<void>} */
export const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

/**
 * @template T
 * @typedef {{data?: T, error?: unknown, reload: () => void}} Loaded
 */

/**
 * @typedef {object} LoadOptions
 * @property {string} [watch] Reload when anything changes at, below or above this path.
 * @property {boolean} [isShallow] Ignore the changes in the subfolders of `watch`.
 * @property {number} [everyMs] Reload at this interval, for data that the change feed does not cover.
 * @property {boolean} [once] Keep the first result, unless `reload` is called.
 */

/**
 * Keeps `state` current until the returned function is called. Loads never overlap, and the data stays while the
 * node is away.
 * @type {<T>(state: Loaded<T>, load: (signal: AbortSignal) => Promise<T>, options: LoadOptions, onChange: () => void) => () => void}
 */
export function keepLoaded(state, load, { watch, isShallow, everyMs, once }, onChange) {
  const ended = new AbortController();
  let [isWanted, isRunning] = [false, false];
  state.reload = async () => {
    isWanted = true;
    while (isWanted && !isRunning && !ended.signal.aborted) {
      [isWanted, isRunning] = [false, true];
      const began = performance.now();
      try {
        [state.data, state.error] = [await load(ended.signal), undefined];
      } catch (error) {
        [state.data, state.error] = [isTemporary(error) ? state.data : undefined, error];
      }
      onChange();
      // In a busy zone, a page loads for at most half of the time.
      await sleep(Math.max(RELOAD_PAUSE_MS, performance.now() - began, throttle.until - Date.now()));
      isRunning = false;
    }
  };
  state.reload();
  const unsubscribe = changedPaths.subscribe(() => {
    const isAffected = changedPaths.value?.some(
      (path) => watch && ((isShallow ? parentOf(path) === watch : isWithin(path, watch)) || isWithin(watch, path)),
    );
    if ((isAffected ?? true) && (!once || state.error)) state.reload();
  });
  const timer = everyMs && setInterval(() => document.hidden || state.reload(), everyMs);
  return () => {
    ended.abort();
    unsubscribe();
    clearInterval(timer);
  };
}

/**
 * Loads data for `keys`, and keeps it current.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {unknown[]} keys
 * @param {LoadOptions} options
 * @returns {Loaded<T>}
 */
export function useLoad(load, keys, options = {}) {
  const [, render] = useState({});
  const state = useMemo(() => /** @type {Loaded<T>} */ ({ reload() {} }), keys);
  useLayoutEffect(() => keepLoaded(state, load, options, () => render({})), [state]);
  return state;
}

/**
 * Works like one `useLoad` for each name, so that a slow load delays no other.
 * @template T
 * @param {string[]} names
 * @param {(name: string) => Promise<T>} load
 * @param {unknown[]} keys
 * @param {LoadOptions} options
 * @returns {Loaded<T>[]}
 */
export function useLoadEach(names, load, keys, options) {
  const [, render] = useState({});
  const running = useMemo(() => /** @type {Map<string, {state: Loaded<T>, stop: () => void}>} */ (new Map()), keys);
  /** @type {Loaded<T>[]} */
  const states = names.map((name) => running.get(name)?.state ?? { reload() {} });
  const stopExcept = (/** @type {string[]} */ kept) => {
    for (const [name, { stop }] of running) {
      if (kept.includes(name)) continue;
      stop();
      running.delete(name);
    }
  };
  useLayoutEffect(() => {
    stopExcept(names);
    for (const [index, name] of names.entries()) {
      if (running.has(name)) continue;
      const stop = keepLoaded(
        states[index],
        () => load(name),
        options,
        () => render({}),
      );
      running.set(name, { state: states[index], stop });
    }
  });
  useLayoutEffect(() => () => stopExcept([]), [running]);
  return states;
}

/**
 * @template T
 * @typedef {Loaded<T[]> & {more?: () => void}} Paged
 */

/**
 * Loads the first page of a list, and another at each call of `more`.
 * @template {{next?: string | null}} P
 * @template T
 * @param {(cursor?: string) => Promise<P>} load
 * @param {(page: P) => T[]} itemsOf
 * @param {unknown[]} keys
 * @param {LoadOptions} [options]
 * @returns {Paged<T>}
 */
export function usePages(load, itemsOf, keys, options) {
  const known = useMemo(() => ({ pages: /** @type {P[]} */ ([]), wanted: 1 }), keys);
  const loaded = useLoad(
    async (signal) => {
      const pages = known.wanted > known.pages.length ? [...known.pages] : [];
      do pages.push(await load(pages.at(-1)?.next ?? undefined));
      while (pages.length < known.wanted && pages.at(-1)?.next && !signal.aborted);
      [known.pages, known.wanted] = [pages, pages.length];
      return pages.flatMap(itemsOf);
    },
    keys,
    options,
  );
  const more = () => {
    if (known.wanted > known.pages.length && !loaded.error) return;
    known.wanted = known.pages.length + 1;
    loaded.reload();
  };
  return { ...loaded, more: known.pages.at(-1)?.next ? more : undefined };
}

/** Runs one action at a time, and keeps its error for display. */
export function useAction() {
  const isRunning = useRef(false);
  const [state, setState] = useState(/** @type {{isBusy?: boolean, error?: unknown}} */ ({}));
  /** @param {() => unknown} action */
  const run = async (action) => {
    if (isRunning.current) return;
    isRunning.current = true;
    setState({ isBusy: true });
    try {
      await action();
      setState({});
    } catch (error) {
      setState({ error });
    }
    isRunning.current = false;
  };
  return { ...state, run };
}
