export const join = (directory: string, name: string) => `${directory === "/" ? "" : directory}/${name}`;

export const isWithin = (path: string, top: string) => top === "/" || path === top || path.startsWith(`${top}/`);

/** Returns the names in a path, with `.` and `..` resolved. */
export function split(path: string): string[] {
  const names: string[] = [];
  for (const name of path.split("/")) {
    if (name === "..") names.pop();
    else if (name !== "" && name !== ".") names.push(name);
  }
  return names;
}

export const resolve = (base: string, path: string) =>
  `/${split(path.startsWith("/") ? path : `${base}/${path}`).join("/")}`;

/** The shell keeps these directories in memory. */
const SYSTEM = ["/bin", "/dev", "/proc", "/tmp", "/usr"];

/** Says where the shell shows a directory of Nexus: at the same path, or below `/nexus` if that path is taken. */
export class Place {
  readonly root: string;
  readonly #prefix: string;

  constructor(root: string) {
    this.root = root;
    this.#prefix = root === "/" || SYSTEM.some((it) => isWithin(root, it)) ? "/nexus" : "";
  }

  toShell(path: string): string {
    return resolve("/", this.#prefix + path);
  }

  /** Converts an absolute path of the shell, or returns nothing if it is outside the root. */
  toNexus(path: string): string | undefined {
    return isWithin(path, this.toShell(this.root)) ? path.slice(this.#prefix.length) || "/" : undefined;
  }
}
