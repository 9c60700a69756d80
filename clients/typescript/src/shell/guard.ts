// Keeps a script from destroying changes that the shell's earlier scripts have not seen.

import { NexusError } from "../errors.js";
import type { Plan } from "./plan.js";
import type { Entry } from "./tree.js";

const FILES_MAX = 10_000;

export class Guard {
  /** The etag that a script last read or wrote, by path. An empty one marks a refused write. */
  readonly #seen = new Map<string, string>();
  readonly #mustRead: boolean;

  constructor(mustRead: boolean) {
    this.#mustRead = mustRead;
  }

  check(plan: Plan): void {
    for (const file of plan.replaced) this.#check(file, this.#mustRead);
    for (const file of plan.removed) this.#check(file, false);
  }

  /** Records what a committed script has read, moved and written. `etags` has the new contents, by path. */
  learn(plan: Plan, etags: Map<string, string>): void {
    const known = [...plan.paths].map(([{ stored, appended }, path]): [string, string | undefined] => {
      const before = stored && (stored.read ? stored.etag : this.#seen.get(stored.path));
      return [path, appended && before !== stored?.etag ? before : (etags.get(path) ?? before)];
    });
    for (const { stored } of [...plan.paths.keys(), ...plan.removed]) if (stored) this.#seen.delete(stored.path);
    for (const [path, etag] of known) if (etag !== undefined) this.#remember(path, etag);
  }

  #check({ stored }: Entry, mustRead: boolean): void {
    if (!stored || stored.read) return;
    const { path, etag } = stored;
    const seen = this.#seen.get(path);
    if (seen === undefined ? !mustRead : seen === etag) return;
    this.#remember(path, seen ?? "");
    const reason = seen ? "has changed since it was last read" : "exists and has not been read";
    throw new NexusError("conflict", `the file ${reason}; read it before you replace or remove it`, { path });
  }

  #remember(path: string, etag: string): void {
    this.#seen.delete(path);
    this.#seen.set(path, etag);
    if (this.#seen.size > FILES_MAX) this.#seen.delete(this.#seen.keys().next().value ?? "");
  }
}
