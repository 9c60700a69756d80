// Writes `src/generated` from a node's OpenAPI description, or with `--check` fails if it is stale.
// Usage: node tools/generate.js URL [--check]. `cargo xtask docs` runs this script.

import { existsSync, readFileSync, writeFileSync } from "node:fs";

const PREFIX = "/api/v2/";
const WRITTEN_BY_HAND = ["read", "write", "append", "remove"];
const FOR_BROWSERS = ["head", "events_ws", "events_ticket"];
const FOR_TUS = ["options", "create", "end", "upload_offset", "go_on", "instead"];
// `set_attributes` has a hand-written route, and so no policy. A plugin's command may have effects.
const RETRY = { set_attributes: "with_key", call_plugin: "never" };
// Only a node may send this argument, when it forwards a request across a mount.
const INTERNAL = { why: "groups" };
const SCALARS = { string: "string", integer: "number", number: "number", boolean: "boolean", null: "null" };

const sorted = (object) => Object.entries(object).sort(([a], [b]) => (a < b ? -1 : 1));
const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const union = (parts) => [...new Set(parts)].join(" | ");
const grouped = (type) => (/ [|&] /.test(type) ? `(${type})` : type);

/** Returns the first paragraph of a description as a comment. */
function comment(text, indent) {
  const line = (text ?? "").split("\n\n")[0].replace(/\s+/g, " ").replaceAll("*/", "*\\/");
  return line ? `${indent}/** ${line} */\n` : "";
}

/** Translates a schema. `scope` is put before the name of another schema. */
function typeOf(schema, scope) {
  if (typeof schema !== "object") return "unknown";
  if (schema.$ref) return scope + schema.$ref.split("/").pop();
  if ("const" in schema) return JSON.stringify(schema.const);
  if (schema.enum) return union(schema.enum.map((value) => JSON.stringify(value)));
  const variants = (schema.oneOf ?? schema.anyOf)?.map((variant) => typeOf(variant, scope));
  if (schema.properties) {
    const fields = sorted(schema.properties).map(([key, field]) => {
      const name = /^[a-z_]\w*$/i.test(key) ? key : JSON.stringify(key);
      return `${name}${schema.required?.includes(key) ? "" : "?"}: ${typeOf(field, scope)}`;
    });
    return `{ ${fields.join("; ")} }${variants ? ` & (${union(variants)})` : ""}`;
  }
  if (variants) return union(variants);
  if (Array.isArray(schema.type)) return union(schema.type.map((type) => typeOf({ ...schema, type }, scope)));
  if (schema.type === "array") return `${grouped(typeOf(schema.items, scope))}[]`;
  if (schema.type === "object") return `{ [key: string]: ${typeOf(schema.additionalProperties, scope)} }`;
  return SCALARS[schema.type] ?? "unknown";
}

/** Returns the declaration of a method's first parameter, or nothing if the operation has no arguments. */
function parameter(operation, schemas) {
  const id = operation.operationId;
  const body = operation.requestBody?.content["application/json"].schema;
  const inUrl = (operation.parameters ?? []).filter(
    (it) => ["path", "query"].includes(it.in) && it.name !== INTERNAL[id],
  );
  if (body && inUrl.some((it) => it.in === "query")) throw new Error(`${id} has both a query and a body`);
  const properties = Object.fromEntries(inUrl.map((it) => [it.name, it.schema]));
  const required = inUrl.filter((it) => it.required).map((it) => it.name);
  const parts = [inUrl.length > 0 && { properties, required }, body].filter(Boolean);
  if (parts.length === 0) return "";
  const needed = parts.some((part) => (schemas[part.$ref?.split("/").pop()] ?? part).required?.length);
  return `args: ${parts.map((part) => typeOf(part, "t.")).join(" & ")}${needed ? "" : " = {}"}, `;
}

function method(verb, route, operation, schemas) {
  const id = operation.operationId;
  const [media, content] = Object.entries(operation.responses[200]?.content ?? {})[0] ?? [];
  const type = content ? typeOf(content.schema, "t.") : "void";
  let [how, returned] = ["bytes", "Promise<ReadableStream<Uint8Array>>"];
  if (!media || media === "application/json") [how, returned] = ["json", `Promise<${type}>`];
  if (media === "application/x-ndjson") [how, returned] = ["lines", `AsyncGenerator<${type}>`];
  const retry = verb === "get" ? "always" : (RETRY[id] ?? operation["x-nexus-retry"] ?? "never");
  const row = [verb.toUpperCase(), route.slice(PREFIX.length), retry, ...(operation.requestBody ? ["body"] : [])];
  const args = parameter(operation, schemas);
  const call = `this.transport.${how}(request(${JSON.stringify(row)}, ${args ? "args" : "{}"}, options))`;
  return `${comment(operation.summary, "  ")}  ${how === "lines" ? "" : "async "}${camel(id)}(${args}options?: CallOptions): ${returned} { return ${call}; }\n`;
}

function modules({ paths, components: { schemas } }) {
  const omitted = [...WRITTEN_BY_HAND, ...FOR_BROWSERS, ...FOR_TUS];
  const methods = sorted(paths).flatMap(([route, verbs]) =>
    sorted(verbs)
      .filter(([verb, operation]) => verb !== "parameters" && !omitted.includes(operation.operationId))
      .map(([verb, operation]) => method(verb, route, operation, schemas)),
  );
  return {
    "types.ts": sorted(schemas)
      .map(([name, schema]) => `export type ${name} = ${typeOf(schema, "")};\n`)
      .join(""),
    "operations.ts": `import { type CallOptions, request } from "../request.js";
import type { Transport } from "../transport.js";
import type * as t from "./types.js";

export abstract class Operations {
  protected abstract readonly transport: Transport;
${methods.join("")}}
`,
  };
}

const [url, check] = process.argv.slice(2);
const api = await (await fetch(`${url}${PREFIX}openapi.json`)).json();
for (const [name, code] of Object.entries(modules(api))) {
  const file = new URL(`../src/generated/${name}`, import.meta.url);
  const text = `// Generated from the OpenAPI description by \`cargo xtask docs\`. Do not edit.\n${code}`;
  if (check !== "--check") writeFileSync(file, text);
  else if (!existsSync(file) || readFileSync(file, "utf8") !== text) {
    console.error(`${file.pathname} is stale; run \`cargo xtask docs\` and commit the result`);
    process.exitCode = 1;
  }
}
