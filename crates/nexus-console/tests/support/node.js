// Starts a real node from the folder that NEXUS_PROGRAMS names, and calls it as its users do.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";

const programs = process.env.NEXUS_PROGRAMS;
if (!programs) throw new Error("set NEXUS_PROGRAMS to the folder that has nexus and nexus-node");

class Client {
  headers = {};

  with(headers) {
    return Object.assign(new Client(), { url: this.url, headers: { ...this.headers, ...headers } });
  }

  withKey = (key) => this.with({ authorization: `Bearer ${key}` });
  inSession = (name) => this.with({ "x-nexus-session": name });

  async send(method, route, body, headers) {
    const init = { method, body, headers: { connection: "close", ...this.headers, ...headers } };
    const response = await fetch(`${this.url}/api/v2/${route}`, init);
    if (!response.ok) throw new Error(`${method} ${route}: ${await response.text()}`);
    return response;
  }

  async call(method, route, body) {
    return (await this.send(method, route, JSON.stringify(body), { "content-type": "application/json" })).json();
  }

  post = (route, body) => this.call("POST", route, body);
  read = async (path) => Buffer.from(await (await this.send("GET", fileRoute(path))).arrayBuffer()).toString();
  indexed = () => this.call("GET", "search/status?wait_ms=100000");
  remove = (path) => this.call("DELETE", fileRoute(path));

  /** Writes each file in a commit of its own. */
  async write(files) {
    for (const [path, content] of Object.entries(files))
      await (await this.send("PUT", `${fileRoute(path)}?parents=true`, content)).json();
  }

  async newKey(kind, id, rights = "read-write") {
    const { secret, key } = await this.post("keys", { kind, id, rights, name: kind === "user" ? "laptop" : id });
    return Object.assign(this.withKey(secret), { key: secret, keyId: key.key_id });
  }
}

export const fileRoute = (path) => `files${path.split("/").map(encodeURIComponent).join("/")}`;

/** A node, and a client with its first key. The node and its data end with this process. */
export class Node extends Client {
  folder = mkdtempSync(`${tmpdir()}/nexus-console-`);

  constructor() {
    super();
    process.on("exit", () => {
      this.process?.kill("SIGKILL");
      rmSync(this.folder, { recursive: true, maxRetries: 10 });
    });
  }

  /** A later start uses the same port, which the sockets of other tests on 127.0.0.1 cannot take meanwhile. */
  async start(env = {}, host = "127.0.39.2") {
    const listen = this.url ? new URL(this.url).host : `${host}:0`;
    this.process = spawn(
      "setpriv",
      ["--pdeathsig=KILL", `${programs}/nexus-node`, "--data", "data", "--listen", listen],
      {
        cwd: this.folder,
        env: { NEXUS_LOG_LEVEL: "error", ...env },
        stdio: ["ignore", "pipe", "inherit"],
      },
    );
    for await (const line of createInterface(this.process.stdout)) {
      this.key ??= line.match(/admin key: (\S+)/)?.[1];
      this.url ??= line.match(/^listening on (\S+)/)?.[1];
      if (!this.key || !this.url) continue;
      this.process.unref();
      this.process.stdout.unref();
      return Object.assign(this, { headers: { authorization: `Bearer ${this.key}` } });
    }
    throw new Error("the node ended before it listened");
  }

  async kill() {
    this.process.kill("SIGKILL");
    await once(this.process, "exit");
  }

  cli(line, key = this.key) {
    const env = { NEXUS_URL: this.url, NEXUS_API_KEY: key, HOME: this.folder };
    return execFileSync(`${programs}/nexus`, line.split(" "), { env, encoding: "utf8", stdio: "pipe" }).trim();
  }
}
