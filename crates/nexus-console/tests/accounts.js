// The Rust test starts a mock of Google, which consents at once and has one document.

import assert from "node:assert/strict";
import { assertAccessible, openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";
import { test } from "./support/test.js";

const node = await new Node().start(JSON.parse(process.env.SETTINGS));

test("a person connects an account, and a redirect that began elsewhere is refused", async () => {
  const page = await openConsole(node, { key: (await node.newKey("user", "ana")).key });
  await page.visit("accounts?code=theirs&state=theirs");
  await page.see("did not begin in this tab");
  await page.use("Connect Dropbox");
  await page.see("ana@example.com is connected");
  await page.use("Check");
  await page.see("The account works");
  assert.equal(new URL(page.url()).search, "");
  await assertAccessible(page);
});

test("the administrator of another zone connects, attaches and revokes", async () => {
  const page = await openConsole(node, { key: node.cli("zone create lab") });
  await page.menu("Connected accounts");
  await page.use("Connect Google Drive");
  await page.use("Attach a folder");
  await page.submit("Attach", { Folder: "root" });
  await page.see("Plan.md");
  await page.menu("Connected accounts");
  await page.use("Revoke");
  await page.submit("Revoke");
  await page.see("No connected accounts");
});
