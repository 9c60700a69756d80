import { MountableFs } from "just-bash";
import { isWithin, join, resolve } from "./paths.js";

const WAITING = "/proc/.moved";

/** The shell's whole filesystem, which is in memory except for the directory of Nexus. */
export class Mounts extends MountableFs {
  /** The paths that the current script has moved into Nexus. */
  readonly #moved: string[] = [];

  constructor() {
    super();
    this.mkdirSync("/tmp", { recursive: true });
  }

  /** Without this method, commands take a link for its target. */
  async readdirWithFileTypes(path: string) {
    const entry = async (name: string) => ({ name, ...(await this.lstat(join(path, name))) });
    return Promise.all((await this.readdir(path)).map(entry));
  }

  /** Keeps what is moved into Nexus until `settle`, because the commit may be refused. */
  override async mv(from: string, to: string): Promise<void> {
    const inNexus = (path: string) => this.getMounts().some((it) => isWithin(resolve("/", path), it.mountPoint));
    if (inNexus(from) || !inNexus(to)) return super.mv(from, to);
    await this.cp(from, to, { recursive: true });
    await super.mv(from, `${WAITING}/${this.#moved.length}`);
    this.#moved.push(from);
  }

  /** Ends a script. If its changes were not saved, what it moved into Nexus returns to its place. */
  async settle(saved: boolean): Promise<void> {
    const moved = [...this.#moved.splice(0).entries()].reverse();
    for (const [index, path] of saved ? [] : moved) {
      const waiting = `${WAITING}/${index}`;
      if (await this.exists(waiting)) await super.mv(waiting, path);
    }
    await this.rm(WAITING, { recursive: true, force: true });
  }
}
