// just-bash's filesystem interface for one script. It changes only the tree in memory.

import type { CpOptions, FileContent, FsStat, IFileSystem, MkdirOptions, RmOptions } from "just-bash";
import { NexusError } from "../errors.js";
import { type Encoding, fromBytes, toBytes } from "./bytes.js";
import { isWithin, join, type Place, resolve, split } from "./paths.js";
import type { Entry, Tree } from "./tree.js";

const LINKS_MAX = 40;
/** Bounds the memory of a script's writes, as just-bash does for its own filesystem. */
const WRITTEN_MAX = 1 << 30;

// Commands print these messages, so they are those of just-bash's own filesystem.
const MESSAGES = {
  EEXIST: "file already exists",
  EINVAL: "invalid argument",
  EISDIR: "illegal operation on a directory",
  ELOOP: "too many levels of symbolic links",
  ENOENT: "no such file or directory",
  ENOTDIR: "not a directory",
  ENOTEMPTY: "directory not empty",
  EPERM: "operation not permitted",
};

/** A name in a directory, and its entry if it has one. `path` is the real path in Nexus. */
interface Slot {
  directory: Entry;
  name: string;
  path: string;
  entry?: Entry;
}

/** Paths are relative to the mount point, as `MountableFs` passes them. */
export class ScriptFs implements IFileSystem {
  readonly #tree: Tree;
  readonly #root: Entry;
  readonly #place: Place;
  #written = 0;

  constructor(tree: Tree, root: Entry, place: Place) {
    this.#tree = tree;
    this.#root = root;
    this.#place = place;
  }

  async readFile(path: string, encoding?: Encoding): Promise<string> {
    return fromBytes(await this.readFileBuffer(path), encoding);
  }

  async readFileBuffer(path: string): Promise<Uint8Array> {
    const { entry } = await this.#existing(path, "open", true);
    if (entry.kind !== "file") throw this.#error("EISDIR", "read", path);
    if (entry.appended && entry.stored) entry.stored.read = true;
    return this.#tree.content(entry);
  }

  async writeFile(path: string, content: FileContent, encoding?: Encoding): Promise<void> {
    const file = await this.#writable(path);
    this.#put(file, toBytes(content, encoding), path);
    file.appended = false;
  }

  async appendFile(path: string, content: FileContent, encoding?: Encoding): Promise<void> {
    const [file, added] = [await this.#writable(path), toBytes(content, encoding)];
    const wasRead = file.stored?.read;
    const fetched = await this.#tree.content(file);
    const old = file.written ?? fetched;
    const whole = new Uint8Array(old.length + added.length);
    whole.set(old);
    whole.set(added, old.length);
    if (file.stored && !file.written) [file.appended, file.stored.read] = [true, wasRead ?? false];
    this.#put(file, whole, path);
  }

  async createExclusive(path: string, { mode, directory }: { mode: number; directory?: boolean }): Promise<void> {
    const call = directory ? "mkdir" : "open";
    const slot = await this.#find(path, call, false);
    if (slot.entry) throw this.#error("EEXIST", call, path);
    slot.directory.children.set(slot.name, this.#tree.create(directory ? "directory" : "file", mode));
  }

  exists(path: string): Promise<boolean> {
    return this.#existing(path, "stat", true).then(Boolean, () => false);
  }

  async stat(path: string): Promise<FsStat> {
    return statOf((await this.#existing(path, "stat", true)).entry);
  }

  async lstat(path: string): Promise<FsStat> {
    return statOf((await this.#existing(path, "lstat", false)).entry);
  }

  async mkdir(path: string, { recursive = false }: MkdirOptions = {}): Promise<void> {
    const { directory, name, entry } = await this.#find(path, "mkdir", recursive, recursive);
    if (!entry) directory.children.set(name, this.#tree.create("directory", 0o755));
    else if (entry.kind === "file") throw this.#error("EEXIST", "mkdir", path);
    else if (!recursive) throw this.#error("EEXIST", "mkdir", path, "directory already exists");
  }

  async readdir(path: string): Promise<string[]> {
    const { entry } = await this.#existing(path, "scandir", true);
    if (entry.kind !== "directory") throw this.#error("ENOTDIR", "scandir", path);
    return (await this.#tree.list(entry)).map(([name]) => name);
  }

  async rm(path: string, { recursive, force }: RmOptions = {}): Promise<void> {
    const slot = await this.#existing(path, "rm", false).catch((error) => {
      if (!force || error.code !== "ENOENT") throw error;
    });
    if (!slot) return;
    if (slot.entry.kind === "directory") {
      const names = await this.readdir(path);
      if (names.length > 0 && !recursive) throw this.#error("ENOTEMPTY", "rm", path);
      for (const name of names) await this.rm(join(path, name), { recursive });
    }
    slot.directory.children.set(slot.name, null);
  }

  async cp(from: string, to: string, options: CpOptions = {}): Promise<void> {
    const { entry, path } = await this.#existing(from, "cp", false);
    if (entry.kind === "directory") {
      if (!options.recursive) throw this.#error("EISDIR", "cp", from, "is a directory");
      if (isWithin((await this.#find(to, "cp", true, true)).path, path)) throw this.#error("EINVAL", "cp", to);
      await this.mkdir(to, { recursive: true });
      for (const name of await this.readdir(from)) await this.cp(join(from, name), join(to, name), options);
    } else if (entry.kind === "symlink") {
      const slot = await this.#find(to, "cp", false, true);
      if (slot.entry?.kind === "directory") throw this.#error("EISDIR", "cp", to);
      slot.directory.children.set(slot.name, this.#link(entry.target ?? ""));
    } else {
      const content = await this.#tree.content(entry);
      const file = await this.#writable(to);
      this.#put(file, content, to);
      [file.mode, file.appended] = [entry.mode, false];
    }
  }

  async mv(from: string, to: string): Promise<void> {
    const source = await this.#existing(from, "mv", false);
    const target = await this.#find(to, "mv", false, true);
    const isDirectory = source.entry.kind === "directory";
    if (source.path === target.path) return;
    if (isWithin(target.path, source.path)) throw this.#error("EINVAL", "mv", to);
    if (target.entry && isDirectory !== (target.entry.kind === "directory")) {
      throw this.#error(isDirectory ? "ENOTDIR" : "EISDIR", "mv", to);
    }
    if (target.entry && isDirectory) {
      // just-bash merges the two directories.
      for (const name of await this.readdir(from)) await this.mv(join(from, name), join(to, name));
    } else target.directory.children.set(target.name, source.entry);
    source.directory.children.set(source.name, null);
  }

  async chmod(path: string, mode: number): Promise<void> {
    (await this.#existing(path, "chmod", true)).entry.mode = mode & 0o7777;
  }

  async utimes(path: string, _accessed: Date, mtime: Date): Promise<void> {
    const { entry } = await this.#existing(path, "utimes", true);
    // The commit gives the current time to whatever it writes, so `touch new` needs no second commit.
    const isImplied = (entry.written || !entry.stored) && Math.abs(Date.now() - mtime.getTime()) < 1000;
    [entry.mtime, entry.touched] = [new Date(mtime.getTime()), !isImplied];
  }

  async symlink(target: string, path: string): Promise<void> {
    const slot = await this.#find(path, "symlink", false, true);
    if (slot.entry) throw this.#error("EEXIST", "symlink", path);
    const inNexus = target.startsWith("/") ? this.#place.toNexus(resolve("/", target)) : target;
    if (!inNexus) throw this.#error("EPERM", "symlink", path, "the target is not in Nexus");
    slot.directory.children.set(slot.name, this.#link(inNexus));
  }

  async link(existing: string, path: string): Promise<void> {
    const { entry } = await this.#existing(existing, "link", false);
    if (entry.kind !== "file") throw this.#error("EPERM", "link", existing);
    const slot = await this.#find(path, "link", false, true);
    if (slot.entry) throw this.#error("EEXIST", "link", path);
    slot.directory.children.set(slot.name, entry);
  }

  async readlink(path: string): Promise<string> {
    const { target } = (await this.#existing(path, "readlink", false)).entry;
    if (target === undefined) throw this.#error("EINVAL", "readlink", path);
    return target.startsWith("/") ? this.#place.toShell(target) : target;
  }

  async realpath(path: string): Promise<string> {
    return resolve("/", (await this.#existing(path, "realpath", true)).path.slice(this.#place.root.length));
  }

  resolvePath(base: string, path: string): string {
    return resolve(base, path);
  }

  /** This method cannot wait for a listing. Globs and `find` do not use it. */
  getAllPaths(): string[] {
    return [];
  }

  /** Walks a path and its links, which cannot lead out of the root. With `create`, it makes missing parents. */
  async #find(given: string, call: string, follow: boolean, create = false): Promise<Slot> {
    const { root } = this.#place;
    const top: Slot = { directory: this.#root, name: "", path: root, entry: this.#root };
    let [slot, names, links] = [top, split(given), 0];
    for (let name = names.shift(); name !== undefined; name = names.shift()) {
      if (!slot.entry && create) {
        slot.entry = slot.directory.children.get(slot.name) ?? this.#tree.create("directory", 0o755);
        slot.directory.children.set(slot.name, slot.entry);
      }
      const { entry: directory, path } = slot;
      if (directory?.kind !== "directory") throw this.#error(create ? "ENOTDIR" : "ENOENT", call, given);
      slot = { directory, name, path: join(path, name), entry: await this.#tree.child(directory, name) };
      if (slot.entry?.target === undefined || (names.length === 0 && !follow)) continue;
      if (++links > LINKS_MAX) throw this.#error("ELOOP", call, given);
      const target = resolve(path, slot.entry.target);
      if (!isWithin(target, root)) throw this.#error("ENOENT", call, given);
      [slot, names] = [top, [...split(target.slice(root.length)), ...names]];
    }
    return slot;
  }

  async #existing(path: string, call: string, follow: boolean): Promise<Required<Slot>> {
    const { entry, ...slot } = await this.#find(path, call, follow);
    if (!entry) throw this.#error("ENOENT", call, path);
    return { entry, ...slot };
  }

  async #writable(path: string): Promise<Entry> {
    const { directory, name, entry } = await this.#find(path, "open", true, true);
    const file = entry ?? directory.children.get(name) ?? this.#tree.create("file", 0o644);
    if (file.kind !== "file") throw this.#error("EISDIR", "write", path);
    directory.children.set(name, file);
    return file;
  }

  #put(file: Entry, content: Uint8Array, path: string): void {
    this.#tree.checkSize(content.length, this.#inShell(path));
    this.#written += content.length - (file.written?.length ?? 0);
    if (this.#written > WRITTEN_MAX) this.#tree.fail(new NexusError("limit_exceeded", "the script wrote over 1 GiB"));
    Object.assign(file, { written: content, size: content.length, mtime: new Date(), touched: false });
  }

  #link(target: string): Entry {
    return { ...this.#tree.create("symlink", 0o777), target, size: target.length };
  }

  #inShell(path: string): string {
    return this.#place.toShell(this.#place.root + path);
  }

  #error(code: keyof typeof MESSAGES, call: string, path: string, message = MESSAGES[code]): Error {
    return Object.assign(new Error(`${code}: ${message}, ${call} '${this.#inShell(path)}'`), { code });
  }
}

function statOf({ id, kind, mode, size, mtime }: Entry): FsStat {
  const kinds = { isFile: kind === "file", isDirectory: kind === "directory", isSymbolicLink: kind === "symlink" };
  return { ...kinds, mode, size, mtime, identity: `nexus:${id}` };
}
