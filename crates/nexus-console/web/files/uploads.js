// The uploads in progress, which continue while the person looks at other pages.

import { hasLoginEnded, isTemporary, newSession } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, number, size } from "../lib/format.js";
import { sleep } from "../lib/load.js";
import { href } from "../lib/router.js";
import { Store, useStore } from "../lib/store.js";
import { button, name } from "../ui/parts.js";
import { problem } from "../ui/states.js";
import { send } from "./sending.js";

/** @import {Item} from "./sending.js" */

const FILES_AT_ONCE = 3;
const RETRY_MS = 1000;
const batches = new Store(/** @type {Batch[]} */ ([]));
const changed = () => batches.set([...batches.value]);

/** The files of one drop. They form a session, so they can be reviewed and undone together. */
class Batch {
  session = newSession("upload");
  stopper = new AbortController();
  /** @type {(Item & {error: unknown})[]} */
  failed = [];
  /** @type {unknown} */
  waitsFor;
  isRunning = false;
  sent = { files: 0, bytes: 0 };

  /** @param {Item[]} items */
  constructor(items) {
    this.total = { files: items.length, bytes: items.reduce((sum, it) => sum + (it.file?.size ?? 0), 0) };
  }

  /** @param {Item[]} items */
  async run(items) {
    const queue = items.values();
    [this.failed, this.isRunning] = [[], true];
    changed();
    await Promise.all(
      Array.from({ length: FILES_AT_ONCE }, async () => {
        for (const item of queue) await this.#sendPatiently(item);
      }),
    );
    [this.waitsFor, this.isRunning] = [undefined, false];
    changed();
  }

  /** @param {Item} item */
  async #sendPatiently(item) {
    let counted = 0;
    const onProgress = (/** @type {number} */ bytes) => {
      this.sent.bytes += bytes - counted;
      [counted, this.waitsFor] = [bytes, undefined];
      changed();
    };
    for (; !this.stopper.signal.aborted; await sleep(RETRY_MS)) {
      if (hasLoginEnded.value) continue;
      try {
        await send(item, this.session, this.stopper.signal, onProgress);
        this.sent.files++;
        return onProgress(item.file?.size ?? 0);
      } catch (error) {
        if (!isTemporary(error)) {
          this.failed.push({ ...item, error });
          return onProgress(0);
        }
        this.waitsFor = error;
        changed();
      }
    }
  }

  close() {
    this.stopper.abort();
    batches.set(batches.value.filter((it) => it !== this));
  }
}

/** @param {Item[]} items */
export function upload(items) {
  const batch = new Batch(items);
  batches.set([...batches.value.filter((it) => it.isRunning || it.failed.length), batch]);
  batch.run(items);
}

/** @param {Batch} batch */
function progress(batch) {
  const { sent, total, failed, isRunning, waitsFor, session } = batch;
  return el(
    "section.card.pad.stack",
    { "aria-label": "Upload" },
    el(
      "div.row",
      el(
        "strong.grow",
        { role: isRunning ? undefined : "status" },
        `${isRunning ? "Uploading:" : "Uploaded"} ${number(sent.files)} of ${count(total.files, "file")}`,
      ),
      !isRunning && sent.files > 0 && button("Review", href("session", "", { name: session })),
      button(isRunning ? "Stop" : "Close", () => batch.close()),
    ),
    isRunning && el("progress", { "aria-label": "Uploaded bytes", value: sent.bytes, max: total.bytes || 1 }),
    isRunning &&
      el(
        "p.small.muted",
        `${size(sent.bytes)} of ${size(total.bytes)}`,
        !!waitsFor && ". The upload will continue by itself.",
      ),
    problem(waitsFor),
    failed.slice(0, 3).map((it) => el("div", name(it.path), problem(it.error))),
    !isRunning && failed.length > 0 && button(`Try ${count(failed.length, "file")} again`, () => batch.run(failed)),
  );
}

export function Uploads() {
  return el("div.uploads.stack", useStore(batches).map(progress));
}

addEventListener("beforeunload", (event) => {
  if (batches.value.some((it) => it.isRunning)) event.preventDefault();
});
