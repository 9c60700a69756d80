// Starts a real node. `NEXUS_PROGRAMS` names the folder of the programs.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { Nexus } from "nexus-filesystem";

const programs = process.env.NEXUS_PROGRAMS ?? new URL("../../../target/debug", import.meta.url).pathname;

/** Returns a folder that is deleted when the tests end. */
export function temporary() {
  const folder = mkdtempSync(join(tmpdir(), "nexus-typescript-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

export async function startNode() {
  const home = temporary();
  const args = ["--data", join(home, "data"), "--listen", "127.0.0.1:0", "--set", "log.level=error"];
  const node = spawn(join(programs, "nexus-node"), args, { env: { HOME: home }, stdio: ["ignore", "pipe", "pipe"] });
  const exited = once(node, "exit");
  after(() => node.kill("SIGKILL") && exited);
  let output = "";
  const [, url, key] = await new Promise((resolve, reject) => {
    const read = (piece) => {
      output += piece;
      const found = output.match(/listening on (\S+)\n.*?(sk-\S+)\n/s);
      if (found) resolve(found);
    };
    node.stdout.on("data", read);
    node.stderr.on("data", read);
    exited.then(() => reject(new Error(`the node exited: ${output}`)), reject);
  });
  const connect = (options) => new Nexus({ url, key, ...options });
  const nx = connect();
  let count = 0;
  return {
    url,
    key,
    nx,
    connect,
    /** Makes a new directory with these files, and returns its path. */
    async directory(files = {}) {
      const root = `/test-${++count}`;
      const write = ([name, data]) => {
        const content = { base64: Buffer.from(data).toString("base64") };
        return { op: "write", path: `${root}/${name}`, content, parents: true };
      };
      await nx.batch({ steps: [{ op: "mkdir", path: root }, ...Object.entries(files).map(write)] });
      return root;
    },
    /** Returns a key for one directory. */
    delegate: (path, more) =>
      nx.delegate({ agent: "coder", path, rights: "read-write", until: new Date(Date.now() + 3.6e6), ...more }),
    /** Describes everything below a directory, as the node has it. */
    async tree(root, client = nx) {
      const found = {};
      for await (const { path, kind, stat } of client.entries({ path: root, recursive: true, details: true })) {
        const content = kind === "file" ? Buffer.from((await client.read(path)).data).toString("latin1") : "";
        found[path.slice(root.length + 1)] =
          kind === "symlink" ? `-> ${stat.target}` : `${kind} ${stat.mode} ${content}`;
      }
      return found;
    },
  };
}

/** Returns a `fetch` that loses the responses to the first `count` requests that match, after the node has acted. */
export function losing(pattern, count = 1) {
  return async (url, init) => {
    const response = await fetch(url, init);
    if (!pattern.test(`${init.method} ${url}`) || count-- <= 0) return response;
    await response.body?.cancel();
    throw new TypeError("fetch failed", { cause: { code: "ECONNRESET" } });
  };
}
