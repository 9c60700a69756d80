// Installs the packed file in an empty project, and there checks and runs the examples of the guide and the README.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { copyFileSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { startNode, temporary } from "./support.js";

const source = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));
const { url, key, nx } = await startNode();
const project = temporary();
const env = { PATH: process.env.PATH, HOME: temporary(), NEXUS_URL: url, NEXUS_API_KEY: key };

function run(program, ...args) {
  return promisify(execFile)(program, args, { cwd: project, env }).catch((error) => {
    assert.fail(`${error.message}${error.stdout}`);
  });
}

function examples(page) {
  return Array.from(readFileSync(source(page), "utf8").matchAll(/^```ts\n(.*?)^```/gms), (it) => it[1]).join("\n");
}

test("the packed file needs no other package, and the examples compile and work", async () => {
  const { version } = JSON.parse(readFileSync(source("package.json")));
  assert.equal(version, readFileSync(source("../../Cargo.toml"), "utf8").match(/^version = "(.*)"/m)[1]);
  writeFileSync(join(project, "package.json"), '{ "type": "module" }');
  await run("npm", "pack", "--offline", "--ignore-scripts", source(""));
  await run("npm", "install", "--offline", "--no-audit", `./nexus-filesystem-${version}.tgz`);
  const installed = readdirSync(join(project, "node_modules")).filter((it) => !it.startsWith("."));
  assert.deepEqual(installed, ["nexus-filesystem"]);
  await run("node", "--input-type=module", "--eval", 'import "nexus-filesystem"');

  for (const peer of ["@types", "ai", "just-bash"]) {
    symlinkSync(source(`node_modules/${peer}`), join(project, "node_modules", peer));
  }
  copyFileSync(source("tests/model.js"), join(project, "model.js"));
  writeFileSync(
    join(project, "model.d.ts"),
    'export function scriptedModel(calls: unknown): import("ai").LanguageModel',
  );
  const model = `import { scriptedModel } from "./model.js";
    const model = scriptedModel([["bash", { command: "echo summary > SUMMARY.md" }]]);\n`;
  writeFileSync(join(project, "guide.ts"), model + examples("../../docs/guides/typescript.md"));
  writeFileSync(join(project, "readme.ts"), examples("README.md"));
  const strict = ["--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022", "--types", "node"];
  await run(source("node_modules/.bin/tsc"), ...strict, "guide.ts", "readme.ts");
  assert.match((await run("node", "readme.js")).stdout, /^Hello/);
  assert.match((await run("node", "guide.js")).stdout, /\/project\/plan\.md/);
  assert.equal((await nx.read("/project/SUMMARY.md")).text(), "summary\n");
});
