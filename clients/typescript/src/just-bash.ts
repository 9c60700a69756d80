// A shell over a directory of Nexus, with no mount. Each script is one commit.

import { Bash, type BashOptions, type ExecOptions } from "just-bash";
import type { Nexus } from "./client.js";
import { NexusError } from "./errors.js";
import { type Commit, commit, undo } from "./shell/commits.js";
import { ScriptFs } from "./shell/filesystem.js";
import { Guard } from "./shell/guard.js";
import { Mounts } from "./shell/mounts.js";
import { Place, resolve } from "./shell/paths.js";
import { Plan } from "./shell/plan.js";
import { Tree } from "./shell/tree.js";

export interface ShellOptions {
  /** The directory of Nexus that scripts can use. It must exist. */
  root: string;
  /** Refuse to replace a file that no script of this shell has read or written. The default is false. */
  mustRead?: boolean;
  /** Options for just-bash, such as `env`, `customCommands` or `executionLimits`. */
  bash?: Omit<BashOptions, "fs" | "files">;
}

export interface ShellResult {
  stdout: string;
  stderr: string;
  exitCode: number;
  /** The paths in Nexus that were written, created, removed or moved to. */
  changed: string[];
  /** Why the script's changes were not saved, or not all of them. `stderr` says so too. */
  error?: Error;
}

/** How many scripts `undo` can go back. */
const UNDO_MAX = 100;

/** Runs scripts with just-bash, one at a time. Create one shell for each conversation. */
export class NexusShell {
  /** The client that makes the commits. If the given client had no session, this one has a random one. */
  readonly client: Nexus;
  /** The root in Nexus. */
  readonly root: string;
  readonly #place: Place;
  readonly #mounts = new Mounts();
  readonly #bash: Bash;
  readonly #guard: Guard;
  readonly #done: Commit[][] = [];
  #queue: Promise<unknown> = Promise.resolve();

  constructor(client: Nexus, { root, mustRead = false, bash }: ShellOptions) {
    if (!root?.startsWith("/")) throw new NexusError("invalid_argument", "`root` must be a path that begins with /");
    this.client = client.session ? client : client.withSession();
    this.root = resolve("/", root);
    this.#place = new Place(this.root);
    this.#guard = new Guard(mustRead);
    this.#bash = new Bash({ cwd: this.pathOf(this.root), ...bash, fs: this.#mounts });
  }

  /** Returns the path at which scripts see a path of Nexus. */
  pathOf(path: string): string {
    return this.#place.toShell(path);
  }

  /** Runs a script and commits its changes, whatever its exit code. It rejects only if `signal` ends the script. */
  exec(script: string, options: ExecOptions = {}): Promise<ShellResult> {
    return this.#inTurn(() => this.#run(script, options));
  }

  /** Undoes the latest script that changed files and is not yet undone. Returns the affected paths in Nexus. */
  undo(): Promise<string[]> {
    return this.#inTurn(async () => {
      const commits = this.#done.at(-1);
      if (!commits) throw new NexusError("not_found", "this shell has no script left to undo");
      const paths = await undo(this.client.withSession(null), this.root, commits);
      this.#done.pop();
      return paths;
    });
  }

  async #run(script: string, options: ExecOptions): Promise<ShellResult> {
    const tree = new Tree(this.client, options.signal);
    const commits: Commit[] = [];
    let result: Omit<ShellResult, "changed"> = { stdout: "", stderr: "", exitCode: 1 };
    try {
      const root = await tree.open(this.root);
      this.#mounts.mount(this.pathOf(this.root), new ScriptFs(tree, root, this.#place));
      const { stdout, stderr, exitCode } = await this.#bash.exec(script, options);
      options.signal?.throwIfAborted();
      // After a failed read the output may be wrong, so it is dropped.
      if (tree.failure) throw tree.failure;
      result = { stdout, stderr, exitCode };
      const plan = new Plan(root);
      this.#guard.check(plan);
      this.#guard.learn(plan, await commit(this.client, plan, commits));
      await this.#mounts.settle(true);
    } catch (thrown) {
      await this.#mounts.settle(commits.length > 0);
      const cause = tree.failure ?? thrown;
      const error = cause instanceof Error ? cause : new Error(String(cause));
      const unknown = error instanceof NexusError && error.outcomeUnknown;
      if (!unknown && commits.length === 0) options.signal?.throwIfAborted();
      let outcome = "None of the script's changes were saved.";
      if (unknown) outcome = "The script's changes may have been saved; look before you repeat it.";
      else if (commits.length > 0) outcome = "The script's changes were saved, except some links, modes or times.";
      result = { ...result, stderr: `${result.stderr}nexus: ${error.message}\n${outcome}\n`, exitCode: 1, error };
    }
    if (commits.length > 0 && this.#done.push(commits) > UNDO_MAX) this.#done.shift();
    for (const warning of commits.flatMap((it) => it.warnings)) result.stderr += `nexus: warning: ${warning}\n`;
    const changed = new Set(commits.flatMap((it) => it.changes).map((it) => it.path));
    return { ...result, changed: [...changed].filter((it) => !/\/\.nexus-[0-9a-f]{32}(\/|$)/.test(it)).sort() };
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(work);
    this.#queue = result.catch(() => {});
    return result;
  }
}
