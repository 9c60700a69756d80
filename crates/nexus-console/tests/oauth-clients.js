// The official MCP clients connect with OAuth, while a person consents in the browser.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { Client, StreamableHTTPClientTransport, UnauthorizedError } from "@modelcontextprotocol/client";
import { assertAccessible, openPage } from "./support/browser.js";
import { Node } from "./support/node.js";
import { Assistant } from "./support/oauth.js";
import { test } from "./support/test.js";

const PASSWORD = "a long password";
// The TypeScript client requires TLS on any other address.
const node = await new Node().start({}, "127.0.0.1");
await node.write({ "/team/docs/plan": "the plan", "/private/pay": "the salaries" });
node.cli("users add ann");
await node.call("PUT", "users/ann/password", { password: PASSWORD });
node.cli("zone create lab");
const labKey = node.cli("keys create bob --rights read-write --zone lab");

const listener = createServer((_, response) => response.end("Back at the assistant"))
  .listen(0, "127.0.0.1")
  .unref();
await once(listener, "listening");
const callback = `http://127.0.0.1:${listener.address().port}/done`;

async function returned(page) {
  await page.see("Back at the assistant");
  return new URL(page.url()).searchParams;
}

/** Keeps the TypeScript client's state in `saved`. */
const providerWith = (saved) => ({
  redirectUrl: callback,
  clientMetadata: { client_name: "Helpful Writer", redirect_uris: [callback] },
  clientInformation: () => saved.client,
  saveClientInformation: (client) => Object.assign(saved, { client }),
  tokens: () => saved.tokens,
  saveTokens: (tokens) => Object.assign(saved, { tokens }),
  codeVerifier: () => saved.verifier,
  saveCodeVerifier: (verifier) => Object.assign(saved, { verifier }),
  discoveryState: () => saved.discovery,
  saveDiscoveryState: (discovery) => Object.assign(saved, { discovery }),
  redirectToAuthorization: (url) => Object.assign(saved, { url }),
});

test("the TypeScript client connects, keeps its reads across a refresh, and is revoked in the console", async () => {
  const [saved, client] = [{}, new Client({ name: "test", version: "1" })];
  const transport = () =>
    new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`), { authProvider: providerWith(saved) });
  await assert.rejects(client.connect(transport()), UnauthorizedError);
  const page = await openPage(saved.url.href);
  await page.submit("Sign in", { "User name": "ann", Password: PASSWORD }, page);
  await page.see("Helpful Writer");
  await page.field("Access").selectOption("Read and write");
  await page.field("Expires").selectOption("In a year");
  await page.submit("Allow", { Folder: "/team/d" }, page);
  await page.see("There is no such folder");
  await page.locator('option[value="/team/docs"]').waitFor({ state: "attached" });
  await assertAccessible(page);
  await page.submit("Allow", { Folder: "/team/docs" }, page);
  await transport().finishAuth(await returned(page));
  assert.ok(Date.parse((await node.call("GET", "delegations")).keys[0].expires) > Date.now() + 300 * 86_400_000);

  await client.connect(transport());
  try {
    const call = (name, input) => client.callTool({ name, arguments: input });
    assert.ok((await call("write", { path: "plan", content: "unread" })).isError);
    assert.match((await call("read", { path: "plan" })).content[0].text, /the plan/);
    const before = Object.assign(saved.tokens, { access_token: "expired" });
    // Each of these calls sends the same refresh token.
    const outside = await Promise.all([1, 2, 3].map(() => call("read", { path: "/private/pay" })));
    assert.ok(outside.every((it) => it.isError));
    assert.notEqual(saved.tokens.refresh_token, before.refresh_token);
    await call("write", { path: "plan", content: "a better plan" });
    assert.equal(await node.read("/team/docs/plan"), "a better plan");

    await page.goto(`${node.url}/console/agents`);
    await page.use("Revoke", page.row("helpful-writer@127.0.0.1"));
    await page.submit("Revoke");
    await page.see(/^revoked$/i);
    await assert.rejects(call("read", { path: "plan" }), /revoked/);
  } finally {
    await client.close();
  }
});

test("the Python client connects to a profile of another zone, and only reads", async () => {
  await node.withKey(labKey).write({ "/notes/plan": "the plan" });
  const python = spawn(
    "../../.tools/clients/bin/python",
    ["../../tests/clients/mcp_oauth.py", `${node.url}/zone:lab/mcp/filesystem`, callback],
    { env: { HOME: node.folder }, stdio: ["pipe", "pipe", "inherit"] },
  );
  const exit = once(python, "exit");
  try {
    for await (const url of createInterface(python.stdout)) {
      const page = await openPage(url);
      await page.submit("Sign in", { "API key": node.key }, page);
      await page.see("cannot delegate here");
      await page.use("Sign out");
      await page.submit("Sign in", { "API key": labKey }, page);
      await page.submit("Allow", { Folder: "/notes" }, page);
      python.stdin.end(`${await returned(page)}\n`);
    }
    assert.deepEqual(await exit, [0, null]);
  } finally {
    python.kill();
  }
});

test("a person who came by a link denies, and a wrong request leads nowhere", async () => {
  const [page, client] = [
    await openPage(node.cli("console --print", labKey)),
    await Assistant.register(node.url, [callback]),
  ];
  await page.see(/^Live$/);
  await page.goto(client.url("authorize"));
  await page.see("has not registered");
  assert.equal(await page.getByRole("link").count(), 0);
  await page.goto(client.url("authorize", { redirect_uri: callback }));
  await page.see(`${node.url}/zone:lab/mcp`);
  client.issuer += "/zone:lab";
  await page.goto(client.url("authorize", { redirect_uri: callback, scope: "read" }));
  assert.equal(await page.field("Access").innerText(), "Read only");
  await page.use("Deny");
  assert.deepEqual(Object.fromEntries(await returned(page)), {
    error: "access_denied",
    iss: client.issuer,
    state: "a b&é",
  });
});
