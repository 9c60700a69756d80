// Tests an OAuth grant that is limited to proposing.

import assert from "node:assert/strict";
import { it } from "node:test";
import { Node } from "./support/node.js";
import { Assistant, ok, signIn } from "./support/oauth.js";

const node = await new Node().start();
await node.write({ "/team/plan": "the plan" });
const client = await Assistant.register(node.url);
const admin = await signIn(node.url, { key: node.key });
const access = { path: "/team", rights: "read-only", propose: true };

it("the changes of a proposing grant wait for a person, also after a refresh", async () => {
  const first = await client.connect(admin, access);
  assert.match(first.scope, /write/);
  const written = ok(await client.call(first, "write", { path: "/team/note", content: "a draft" }));
  assert.match(written.text, /until a person accepts/);

  const tokens = ok(await client.refresh(first));
  assert.match(ok(await client.call(tokens, "read", { path: "/team/note" })).text, /a draft/);
  ok(await client.call(tokens, "write", { path: "/team/more", content: "another" }));
  assert.ok(ok(await client.call(tokens, "write", { path: "/outside", content: "x" })).result.isError);
  assert.equal(node.cli("ls /team"), "plan");

  const { proposals } = await node.call("GET", "proposals");
  assert.equal(proposals.length, 1);
  const [{ id, author, delegator }] = proposals;
  assert.match(author, /^agent:helper/);
  assert.equal(delegator, "user:admin");
  const { review } = await node.post("proposals/review", { id });
  await node.post("proposals/accept", { id, reviewed: review.token });
  assert.deepEqual([await node.read("/team/note"), await node.read("/team/more")], ["a draft", "another"]);
});

it("a client that has asked only to read cannot be allowed to propose", async () => {
  assert.equal((await client.consent(admin, access, { scope: "read" })).status, 400);
});
