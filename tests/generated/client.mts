// Uses the types that openapi-typescript makes of the description, through openapi-fetch.

import createClient from "openapi-fetch";
import type { paths } from "./api.js";

declare const process: { env: Record<string, string> };

function check(holds: boolean, what: unknown): asserts holds {
  if (!holds) throw new Error(JSON.stringify(what));
}

const headers = { authorization: `Bearer ${process.env.NEXUS_API_KEY}` };
const client = createClient<paths>({ baseUrl: process.env.NEXUS_URL, headers });
const path = { path: "from typescript/café.txt" };

const written = await client.PUT("/api/v2/files/{path}", {
  params: { path, query: { parents: true } },
  body: "hello",
  bodySerializer: (body) => body,
});
check(written.data?.stat?.size === 5, written);
const read = await client.GET("/api/v2/files/{path}", { params: { path }, parseAs: "text" });
check(read.data === "hello", read);
const listed = await client.GET("/api/v2/list", { params: { query: { path: "/from typescript" } } });
check(listed.data?.entries[0].path === `/${path.path}`, listed);
const missing = await client.GET("/api/v2/stat", { params: { query: { path: "/missing" } } });
check(missing.error?.error.kind === "not_found", missing);
