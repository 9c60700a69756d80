import assert from "node:assert/strict";
import { openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";
import { test } from "./support/test.js";

const node = await new Node().start();
const page = await openConsole(node);
const ada = await node.newKey("user", "ada");
const snippet = (label) => page.getByRole("figure", { name: label }).locator("pre").innerText();
await node.inSession("payroll").write({ "/hr/walrus.txt": "a walrus earns well", "/open/menu.txt": "soup" });

test("a folder is restricted and shared with a group, and the page says who can see it and why", async () => {
  await node.post("groups", { name: "staff", add: ["user:ada"] });
  await page.visit("sharing/hr");
  await page.use("Restrict");
  await page.submit("Restrict");
  await page.submit("Check", { "User or agent": "user:ada" }, page.getByRole("main").filter({ hasText: "Unrestrict" }));
  await page.see("user:ada does not have this access");
  await assert.rejects(ada.read("/hr/walrus.txt"));
  await page.use("Give a role");
  await page.submit("Share", { With: "group:staff" });
  await page.see("staff", page.getByRole("status").filter({ hasText: "user:ada has this access" }));
  assert.equal(await ada.read("/hr/walrus.txt"), "a walrus earns well");
});

test("a public link works until it is revoked", async () => {
  await page.visit("sharing/open/menu.txt");
  await page.use("Create a link");
  await page.submit("Create link");
  const link = await snippet("Link");
  assert.equal(await (await fetch(link)).text(), "soup");
  await page.keyboard.press("Escape");
  await page.use("Revoke");
  await page.submit("Revoke");
  await page.see("No public links");
  assert.equal((await fetch(link)).ok, false);
});

test("the configuration for an agent reaches its folder and no other", async () => {
  await page.menu("Agents");
  await page.use("Connect an agent");
  await page.submit("Create key", { Name: "cook", Folder: "/open" });
  const { url, headers } = JSON.parse(await snippet("Cursor and other MCP clients")).mcpServers.nexus;
  const cook = node.with({ authorization: headers.Authorization });
  assert.equal(url, `${node.url}/mcp`);
  assert.equal(await cook.read("/open/menu.txt"), "soup");
  await assert.rejects(cook.write({ "/elsewhere": "" }));
});

test("a viewer and a read-only key are offered no change", async () => {
  const page = await openConsole(node, { key: ada.key });
  await page.visit("files/open/menu.txt");
  await page.getByRole("link", { name: "Edit" }).waitFor();
  const reader = await openConsole(node, { key: (await node.newKey("user", "eve", "read-only")).key });
  for (const [viewer, path, text] of [
    [page, "hr/walrus.txt", "earns well"],
    [reader, "open/menu.txt", "soup"],
  ]) {
    await viewer.visit(`files/${path}`);
    await viewer.see(text);
    await viewer.getByRole("link", { name: "Edit" }).waitFor({ state: "detached" });
    assert.deepEqual(await viewer.locator(".page-head > .row > *").allInnerTexts(), ["Download", "Sharing"]);
  }
  assert.doesNotMatch(await reader.getByRole("navigation", { name: "Pages" }).textContent(), /Inbox|Keys|Operations/);
  await Promise.all([page.close(), reader.close()]);
});

test("after a revocation, an open page says so, and no view shows what is hidden", async () => {
  const page = await openConsole(node, { key: ada.key });
  await page.visit("files/hr/walrus.txt");
  await page.see("earns well");
  await node.call("DELETE", "shares?path=/hr&with=group:staff");
  await page.see("not shared with you");
  await page.field("Contents of hr").waitFor({ state: "detached" });
  for (const [view, text] of [
    ["files/?find=txt", "1 item"],
    ["", "admin changed 1 file"],
    ["session?name=payroll", "soup"],
    ["files/?at=now", "revision"],
    ["compare/?from=1", "soup"],
    ["search?q=earns", "Nothing was found"],
    ["keys", "not available to you"],
  ]) {
    await page.visit(view);
    await page.see(text);
    await page.settle();
    assert.doesNotMatch(await page.innerHTML("body"), /walrus|\bhr\b/, view);
  }
});

test("a person with a composed root sees the activity in its folders", async () => {
  const ben = await node.newKey("user", "ben");
  await node.post("mounts", { source: "root:/open", path: "/kitchen", root_of: "user:ben" });
  const page = await openConsole(node, { key: ben.key });
  await page.use("payroll");
  await page.see("changed 1 file in /kitchen");
  await page.see("soup");
});
