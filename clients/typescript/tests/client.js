import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { test } from "node:test";
import { losing } from "./support.js";

async function all(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

export default ({ nx, connect, directory }) => {
  test("files keep their names and bytes, and conditions hold", async () => {
    const root = await directory();
    const names = ["#a", "%2e%2e", "100%", "a b+c&d", "a?b=c", "a\\b", "é😀"];
    for (const name of names) await nx.write(`${root}/${name}`, name);
    const listed = await all(nx.entries({ path: root, limit: 2 }));
    assert.deepEqual(listed.map((it) => it.path.slice(root.length + 1)).sort(), names);
    for (const name of names) {
      assert.equal((await nx.read(`${root}/${name}`)).text(), name);
      assert.equal((await nx.stat({ path: `${root}/${name}` })).size, Buffer.byteLength(name));
    }
    const path = `${root}/lines`;
    await nx.write(path, "a\nb\nc\n", { exclusive: true });
    const { etag } = await nx.read(path);
    await nx.append(path, "d\n");
    await assert.rejects(nx.write(path, "", { if_match: etag }), { kind: "conflict", outcomeUnknown: false });
    await assert.rejects(nx.write(path, "", { exclusive: true }), { kind: "already_exists" });
    await nx.write(path, "A\nb\nc\n", { based_on: etag });
    assert.equal((await nx.read(path)).text(), "A\nb\nc\nd\n");
    assert.equal((await nx.read(path, { offset: 2, length: 3 })).text(), "b\nc");
    assert.equal((await nx.read(path, { version: 1 })).text(), "a\nb\nc\n");
    await nx.remove(path);
    await assert.rejects(nx.read(path), { name: "NexusError", kind: "not_found" });
  });

  test("bad input is refused before anything is sent", async () => {
    const client = connect({ fetch: assert.fail });
    const refused = { kind: "invalid_argument" };
    for (const path of ["/a/../../keys", "relative", "/"]) await assert.rejects(client.read(path), refused);
    await assert.rejects(client.revokeKey({ key_id: ".." }), refused);
    await assert.rejects(client.write("/a", { not: "bytes" }), refused);
    await assert.rejects(client.withSession("two\nlines").write("/a", ""), refused);
    assert.throws(() => connect({ url: "localhost" }), refused);
  });

  test("streams go both ways", async () => {
    const [path, data] = [`${await directory()}/large`, randomBytes(3 << 20)];
    await nx.write(path, new Blob([data]).stream());
    const hash = createHash("sha256");
    for await (const piece of (await nx.readStream(path)).body) hash.update(piece);
    assert.equal(hash.digest("hex"), createHash("sha256").update(data).digest("hex"));
  });

  test("after a lost response, only what is safe is sent again", async () => {
    const root = await directory({ "from/a": "a" });
    await connect({ fetch: losing(/^POST/, 2) }).append(`${root}/log`, "once");
    assert.equal((await connect({ fetch: losing(/^GET/) }).read(`${root}/log`)).text(), "once");
    const unknown = { kind: "unavailable", outcomeUnknown: true };
    await assert.rejects(connect({ fetch: losing(/^POST/) }).fork({ from: `${root}/from`, to: `${root}/to` }), unknown);
    await assert.rejects(connect({ fetch: losing(/^PUT/) }).write(`${root}/s`, new Blob(["s"]).stream()), unknown);
    await assert.rejects(connect({ fetch: losing(/^PUT/, 99), retryForMs: 100 }).write(`${root}/t`, "t"), unknown);
  });

  test("a request that was turned away is repeated, until its signal ends it", async () => {
    const busy = (seconds) => new Response("", { status: 429, headers: { "retry-after": seconds } });
    const root = await directory({ "from/a": "a" });
    let calls = 0;
    const client = connect({ fetch: async (...args) => (calls++ ? fetch(...args) : busy("0")) });
    await client.fork({ from: `${root}/from`, to: `${root}/to` });
    const controller = new AbortController();
    const waiting = connect({ fetch: async () => busy("10") }).whoami({ signal: controller.signal });
    setImmediate(() => controller.abort());
    await assert.rejects(waiting, { name: "AbortError" });
  });

  test("a session is undone, and a fork is merged", async () => {
    const root = await directory({ "main/a": "one\n" });
    const task = nx.withSession();
    await task.write(`${root}/main/a`, "two\n");
    await nx.write(`${root}/main/b`, "other\n");
    assert.equal((await all(nx.history({ session: task.session }))).length, 1);
    await task.undoSession();
    await nx.fork({ from: `${root}/main`, to: `${root}/try` });
    await nx.append(`${root}/try/a`, "three\n");
    assert.ok((await nx.merge({ fork: `${root}/try` })).applied);
    const lines = await all(nx.grep({ path: `${root}/main`, pattern: "." }));
    assert.deepEqual(lines.map((it) => it.content).sort(), ["one", "other", "three"]);
  });

  test("a watch covers subzones, and resumes without gaps or repeats", async () => {
    const root = await directory({ "sub/a": "" });
    await nx.splitZone({ path: `${root}/sub`, name: "watched" });
    let cut;
    const breakable = async (...args) => {
      const { body } = await fetch(...args);
      return new Response(body.pipeThrough(new TransformStream({ start: (stream) => (cut = stream) })));
    };
    const events = await connect({ fetch: breakable, onWarning() {} }).watch({ path: root });
    for (const name of ["one", "sub/two", "three"]) {
      await nx.write(`${root}/${name}`, name);
      assert.equal((await events.next()).value.changes[0].path, `${root}/${name}`);
      cut.error(new TypeError("terminated"));
    }
    await events.return();
  });
};
