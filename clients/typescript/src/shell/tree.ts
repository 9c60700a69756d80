// The files as one script sees them: what it has fetched from the node, with its own changes on top.

import { DefenseInDepthBox } from "just-bash";
import type { Nexus } from "../client.js";
import { hasKind, NexusError } from "../errors.js";
import type { Stat } from "../generated/types.js";
import { join } from "./paths.js";

/** The largest file that a script can read or write, and the size of a batch. */
export const BYTES_MAX = 64 << 20;
/** Beyond this total, contents are fetched again for each read. */
const CACHE_BYTES = 256 << 20;

/** An entry as the node had it when the script first looked. */
export interface Stored {
  path: string;
  parent?: Entry;
  name: string;
  mode: number;
  etag?: string;
  /** Whether the script has read the content with this etag. */
  read: boolean;
  /** The entries of a directory that have been fetched. */
  children: Map<string, Entry>;
}

export interface Entry {
  id: number;
  kind: Stat["kind"];
  mode: number;
  size: number;
  mtime: Date;
  target?: string;
  stored?: Stored;
  /** The content that the script has written. */
  written?: Uint8Array;
  /** Whether `written` only adds to the stored content. */
  appended?: boolean;
  /** Whether `mtime` has to be sent to the node. */
  touched?: boolean;
  /** A directory's entries. `null` is a name that is known to be free. */
  children: Map<string, Entry | null>;
}

export class Tree {
  /** The first failed request. just-bash reports any such error as a missing file, or not at all. */
  failure: unknown;
  readonly #nx: Nexus;
  readonly #signal?: AbortSignal;
  readonly #listings = new Map<Entry, Promise<void>>();
  readonly #contents = new Map<Entry, Uint8Array>();
  #cached = 0;
  #ids = 0;

  constructor(nx: Nexus, signal?: AbortSignal) {
    this.#nx = nx;
    this.#signal = signal;
  }

  async open(path: string): Promise<Entry> {
    const stat = await this.#nx.stat({ path }, { signal: this.#signal });
    if (stat.kind !== "directory") throw new NexusError("wrong_type", "the shell's root must be a directory", { path });
    return this.#entry(stat, path, "");
  }

  create(kind: Entry["kind"], mode: number): Entry {
    return { id: ++this.#ids, kind, mode, size: 0, mtime: new Date(), children: new Map() };
  }

  async child(directory: Entry, name: string): Promise<Entry | undefined> {
    await this.#listings.get(directory);
    if (directory.stored && !directory.children.has(name) && !this.#listings.has(directory)) {
      const path = join(directory.stored.path, name);
      const stat = await this.#request(() =>
        this.#nx.stat({ path, no_follow: true }, { signal: this.#signal }).catch((error) => {
          // A name that the node does not allow, such as a long pattern, names no file either.
          if (!hasKind(error, "not_found") && !hasKind(error, "invalid_argument")) throw error;
        }),
      );
      this.#learn(directory, name, path, stat ?? undefined);
    }
    return directory.children.get(name) ?? undefined;
  }

  /** Returns all entries of a directory, sorted by name. */
  async list(directory: Entry): Promise<[string, Entry][]> {
    const path = directory.stored?.path;
    if (path && !this.#listings.has(directory)) {
      const listing = this.#request(async () => {
        for await (const it of this.#nx.entries({ path, details: true, limit: 10_000 }, { signal: this.#signal })) {
          const name = it.path.slice(it.path.lastIndexOf("/") + 1);
          const stat = it.stat ?? (await this.#nx.stat({ path: it.path, no_follow: true }, { signal: this.#signal }));
          this.#learn(directory, name, join(path, name), stat);
        }
      });
      this.#listings.set(directory, listing);
    }
    await this.#listings.get(directory);
    return present(directory).sort(([a], [b]) => (a < b ? -1 : 1));
  }

  async content(file: Entry): Promise<Uint8Array> {
    const { stored } = file;
    const known = file.written ?? this.#contents.get(file);
    if (known || !stored) return known ?? new Uint8Array();
    this.checkSize(file.size, stored.path);
    const options = { if_match: stored.read ? stored.etag : undefined, signal: this.#signal };
    const { data, etag } = await this.#request(() => this.#nx.read(stored.path, options));
    if (file.written) return file.written;
    if (stored.read && stored.etag !== etag) {
      this.fail(new NexusError("conflict", "the file changed while the script read it", { path: stored.path }));
    }
    // A later write must depend on the content that the script has seen.
    [stored.etag, stored.read, file.size] = [etag, true, data.length];
    this.#cached += data.length;
    if (this.#cached <= CACHE_BYTES) this.#contents.set(file, data);
    return data;
  }

  checkSize(size: number, path: string): void {
    if (size <= BYTES_MAX) return;
    this.fail(new NexusError("limit_exceeded", "the shell cannot read or write a file of more than 64 MiB", { path }));
  }

  fail(error: unknown): never {
    this.failure ??= error;
    throw error;
  }

  async #request<T>(send: () => Promise<T>): Promise<T> {
    if (this.failure) throw this.failure;
    // While a script runs, just-bash blocks timers and other globals that `fetch` needs.
    return DefenseInDepthBox.runTrustedAsync(send).catch((error) => this.fail(error));
  }

  /** Records what the node has under a name, unless the script has already seen or changed that name. */
  #learn(directory: Entry, name: string, path: string, stat?: Stat): void {
    if (directory.children.has(name)) return;
    const entry = stat && this.#entry(stat, path, name, directory);
    directory.children.set(name, entry ?? null);
    if (entry) directory.stored?.children.set(name, entry);
  }

  #entry(stat: Stat, path: string, name: string, parent?: Entry): Entry {
    const mode = Number.parseInt(stat.mode, 8);
    const etag = stat.kind === "file" ? (stat.etag ?? undefined) : undefined;
    const stored = { path, parent, name, mode, etag, read: false, children: new Map() };
    const attributes = { size: stat.size, mtime: new Date(stat.modified), target: stat.target ?? undefined };
    return { ...this.create(stat.kind, mode), ...attributes, stored };
  }
}

/** Returns the entries that a directory is known to have. */
export function present(directory: Entry): [string, Entry][] {
  return [...directory.children].filter((pair): pair is [string, Entry] => pair[1] !== null);
}
