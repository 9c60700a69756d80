// Bundles each module of libraries/ into web/vendor, with the licences of the packages in it.

import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

const OUT = "web/vendor";
const entries = readdirSync("libraries");
rmSync(OUT, { recursive: true, force: true });
const { metafile } = await build({
  entryPoints: entries.map((name) => `libraries/${name}`),
  outdir: OUT,
  bundle: true,
  minify: true,
  format: "esm",
  metafile: true,
  lineLimit: 500,
});
for (const name of entries) {
  // esbuild writes control characters in strings as they are, which terminals and editors mangle.
  const escaped = readFileSync(`${OUT}/${name}`, "utf8").replace(
    /(?![\n\t])\p{Cc}/gu,
    (it) => `\\x${it.charCodeAt(0).toString(16).padStart(2, "0")}`,
  );
  writeFileSync(`${OUT}/${name}`, escaped);
  writeFileSync(`${OUT}/${name.replace(/js$/, "d.ts")}`, `export * from "../../libraries/${name}";\n`);
}

const folders = Object.keys(metafile.inputs).flatMap((file) => file.match(/.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? []);
const notices = [...new Set(folders)].sort().map((folder) => {
  const { name, version, license } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
  const file = readdirSync(folder).find((file) => /^licen[cs]e/i.test(file));
  if (!file) throw new Error(`${name} has no licence file, so it cannot be bundled`);
  return `# ${name} ${version} (${license})\n\n${readFileSync(`${folder}/${file}`, "utf8").trim()}\n`;
});
writeFileSync(`${OUT}/LICENSES.txt`, notices.join("\n"));
