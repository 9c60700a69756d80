import assert from "node:assert/strict";
import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client";
import { assertAccessible, openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";
import { test } from "./support/test.js";

const node = await new Node().start();
const ada = await node.newKey("user", "ada");
await ada.write({ "/shop/fee": "Fee: 1000\n", "/shop/terms": "Pay in a week\n" });
const page = await openConsole(node, { key: ada.key });
const MARKUP = "<img src=x onerror=alert(1)>";
const assertMissing = (path) => assert.rejects(node.read(path), /not_found/);

/** Lets a new agent propose the files, and opens the review. */
async function propose(id, files) {
  const { secret, key } = await node.post("keys", { kind: "agent", id, name: id, rights: "read-only", propose: true });
  const agent = Object.assign(node.withKey(secret), { keyId: key.key_id });
  await agent.write(files);
  await page.visit(`proposal?id=${agent.keyId}`);
  await page.see(`Changes by ${id}`);
  return agent;
}

test("a person accepts what an agent has proposed over MCP in three clicks", async () => {
  await page.use("Connect an agent");
  await page.field("Access").selectOption("Propose changes");
  await page.submit("Create key", { Name: "clerk", Folder: "/shop" });
  const snippet = page.getByRole("figure", { name: "Cursor and other MCP clients" }).locator("pre");
  const { url, headers } = JSON.parse(await snippet.innerText()).mcpServers.nexus;
  const client = new Client({ name: "test", version: "1" });
  await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers } }));
  try {
    await client.callTool({ name: "read", arguments: { path: "fee" } });
    const written = await client.callTool({ name: "write", arguments: { path: "fee", content: "Fee: 1200\n" } });
    assert.ok(!written.isError, JSON.stringify(written));
  } finally {
    await client.close();
  }
  assert.equal(await node.read("/shop/fee"), "Fee: 1000\n");
  await page.reload();
  await page.see("1 waiting");

  await page.getByRole("link", { name: /^Inbox/ }).click();
  await page.use("Changes by clerk");
  await page.see("Fee: 1200");
  await page.use("Accept all");

  await page.see("Nothing is waiting for you");
  await page.seeNo("1 waiting");
  assert.equal(await node.read("/shop/fee"), "Fee: 1200\n");
  await page.use("Dismiss");
  await page.menu("Agents");
  await page.see("Propose changes", page.row("clerk"));
});

test("nothing unseen is accepted, and the rest is sent back and rejected", async () => {
  const agent = await propose("hasty", { "/shop/good": "wanted\n", "/shop/blob": new Uint8Array([255, 0]) });
  await page.see("The content of 1 file cannot be shown");
  await agent.write({ "/shop/late": MARKUP });
  await page.use("Accept all");
  await page.submit("Accept them too");
  await page.dialog.getByRole("alert").waitFor();
  await page.submit("Cancel");
  await assertMissing("/shop/good");
  await page.use("Review again");
  await page.see(MARKUP);

  await page.field("Select shop/good").check();
  await page.use("Accept 1 change");
  await page.seeNo("wanted");
  assert.equal(await node.read("/shop/good"), "wanted\n");
  await assertMissing("/shop/late");
  await page.use("Dismiss");

  await page.use("Send back");
  await page.submit("Send back", { Comment: MARKUP });
  await page.see("Sent back", page.row("hasty"));
  assert.equal((await agent.call("GET", "proposals/own")).decisions[0].comment, MARKUP);
  await node.call("DELETE", `keys/${agent.keyId}`);
  await page.use("Review", page.row("hasty"));
  await page.see("ada sent it back");
  await page.see(/revoked/);
  await assertAccessible(page);
  await page.use("Reject");
  await page.submit("Reject");
  await page.see("Nothing is waiting for you");
  await assertMissing("/shop/late");
});

test("a conflict with the shared file is combined", async () => {
  await propose("lenient", { "/shop/terms": "Pay in a month\n" });
  await ada.write({ "/shop/terms": "Pay at once\n" });
  await page.reload();
  await page.see("Pay in a month");
  await page.use("Combine…");
  await page.use("Use both");
  await page.submit("Done");
  await page.use("Accept all");
  await page.see("Nothing is waiting for you");
  assert.equal(await node.read("/shop/terms"), "Pay at once\nPay in a month\n");
});

test("a reviewer is told that another has decided", async () => {
  const { keyId: id } = await propose("second", { "/shop/unwanted": "spam\n" });
  const { proposal } = await node.post("proposals/review", { id });
  await node.post("proposals/reject", { id, version: proposal.version });
  await page.use("Accept all");
  await page.see("somebody else has decided");
  await assertMissing("/shop/unwanted");
});

test("a proposed skill is read and approved", async () => {
  const text = "---\nname: sums\ndescription: Adds numbers.\n---\nCheck each sum twice.\n";
  await node.write({ "/drafts/sums/SKILL.md": text });
  await node.post("skills/proposals", { name: "/drafts/sums" });
  await page.menu("Inbox");
  await page.use("sums");
  await page.see("Check each sum twice.");
  await page.use("Approve");
  await page.submit("Approve");
  await page.see("The skill was approved");
  assert.equal(await node.read("/skills/shared/sums/SKILL.md"), text);
});
