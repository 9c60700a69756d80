import assert from "node:assert/strict";
import { test } from "node:test";
import { defineCommand } from "just-bash";
import { NexusShell } from "nexus-filesystem/just-bash";
import { losing } from "./support.js";

/** Returns a shell whose command `meanwhile` calls a function in the middle of a script. */
function interrupted(client, root, action) {
  const command = defineCommand("meanwhile", async () => {
    await action();
    return { stdout: "", stderr: "", exitCode: 0 };
  });
  return new NexusShell(client, { root, bash: { customCommands: [command] } });
}

async function succeeds(shell, script) {
  const { stdout, stderr, exitCode } = await shell.exec(script);
  assert.deepEqual({ script, stderr, exitCode }, { script, stderr: "", exitCode: 0 });
  return stdout;
}

async function fails(shell, script, kind) {
  const result = await shell.exec(script);
  assert.deepEqual([script, result.error?.kind, result.exitCode, result.changed], [script, kind, 1, []]);
  assert.match(result.stderr, /None of the script's changes were saved/);
  return result;
}

export default ({ nx, connect, directory, delegate, tree }) => {
  const text = async (path) => (await nx.read(path)).text();

  test("a rewritten file gets one new version, and a moved one keeps its history", async () => {
    const root = await directory({ a: "1\n" });
    const shell = new NexusShell(nx, { root });
    for (const script of ["echo 2 > a", "echo 3 > t; mv t a", "mv a b; touch -d 2020-02-03T00:00:00Z b"]) {
      await succeeds(shell, script);
    }
    const { version, modified } = await nx.stat({ path: `${root}/b` });
    assert.deepEqual([version, new Date(modified).getUTCFullYear()], [3, 2020]);
    await shell.undo();
    await shell.client.undoSession();
    assert.deepEqual(await tree(root), { a: "file 0644 1\n" });
  });

  test("a move out of a restricted directory warns of its new readers", async () => {
    const root = await directory({ "hr/pay": "1\n" });
    await nx.restrict({ path: `${root}/hr` });
    const { stderr, exitCode } = await new NexusShell(nx, { root }).exec("mv hr/pay .");
    assert.match(stderr, /^nexus: warning: \S+\/pay can now be read by everyone/);
    assert.equal(exitCode, 0);
  });

  test("what another writer does during a script is never lost", async () => {
    for (const [script, path, kind] of [
      ["sed -i s/old/new/ d/a", "d/a", "conflict"],
      ["echo more >> d/a", "d/a", "conflict"],
      ["rm d/a", "d/a", "conflict"],
      ["echo mine > d/b", "d/b", "already_exists"],
      ["mv d/a d/b", "d/b", "already_exists"],
      ["rm -r d", "d/b", "not_empty"],
    ]) {
      const root = await directory({ "d/a": "old\n" });
      const shell = interrupted(nx, root, () => nx.write(`${root}/${path}`, "theirs"));
      await fails(shell, `echo x > x; ${script}; meanwhile`, kind);
      const expected = { d: "directory 0755 ", "d/a": "file 0644 old\n", [path]: "file 0644 theirs" };
      assert.deepEqual(await tree(root), expected);
    }
  });

  test("what another writer does between scripts must be read first", async () => {
    const root = await directory({ a: "old\n", unread: "", edited: "" });
    const shell = new NexusShell(nx, { root, mustRead: true });
    await succeeds(shell, "cat a; echo more >> unread; echo more >> edited; sed -i 1d edited; echo draft > /tmp/t");
    await nx.write(`${root}/a`, "theirs\n");
    await succeeds(shell, "echo more >> a; mv a b");
    for (const script of ["echo mine > b", "rm b", "mv /tmp/t b", "echo x > unread", "rm unread"]) {
      await fails(shell, script, "conflict");
    }
    for (const script of ["cat b", "mv /tmp/t b", "echo again > b"]) await succeeds(shell, script);
    await nx.write(`${root}/b`, "theirs\n");
    await assert.rejects(shell.undo(), { kind: "conflict" });
    assert.equal(await text(`${root}/b`), "theirs\n");
  });

  test("calls at the same time take turns, and a lost response commits once", async () => {
    const root = await directory({ log: "" });
    const shell = new NexusShell(connect({ fetch: losing(/batch/, 2) }), { root });
    await Promise.all([1, 2, 3].map((it) => succeeds(shell, `echo ${it} >> log`)));
    assert.equal(await text(`${root}/log`), "1\n2\n3\n");
    const unlucky = new NexusShell(connect({ fetch: losing(/batch/), retryForMs: 0 }), { root });
    assert.match((await unlucky.exec("echo 4 >> log")).stderr, /may have been saved/);
  });

  test("a failed read, a revoked key, a limit or a signal saves nothing", async () => {
    const root = await directory({ a: "x\n", b: "x\n" });
    const before = await tree(root);
    const flaky = new NexusShell(connect({ fetch: losing(/files.*\/b$/), retryForMs: 0 }), { root });
    assert.equal((await fails(flaky, "grep -r x . | wc -l | tee count", "unavailable")).stdout, "");
    const { key, secret } = await delegate(root);
    const revoked = interrupted(connect({ key: secret }), root, () => nx.revokeKey({ key_id: key.key_id }));
    await fails(revoked, "echo y > a; meanwhile; cat b 2>/dev/null; true", "unauthenticated");
    const reader = connect({ key: (await delegate(root, { rights: "read-only" })).secret });
    await fails(new NexusShell(reader, { root }), "echo y > a", "permission_denied");
    await fails(new NexusShell(nx, { root: `${root}/missing` }), "ls", "not_found");
    await fails(
      new NexusShell(nx, { root }),
      "mkdir d; cd d; mkdir {1..101}/{1..50} {1..101}/x{1..50} -p",
      "limit_exceeded",
    );
    const controller = new AbortController();
    const stopped = interrupted(nx, root, () => controller.abort());
    await assert.rejects(stopped.exec("echo y > a; meanwhile", { signal: controller.signal }), { name: "AbortError" });
    assert.deepEqual(await tree(root), before);
  });

  test("scripts stay within their root, which can be the whole zone", async () => {
    const top = await directory({ "in/a": "a\n", outside: "outside\n" });
    await nx.symlink({ path: `${top}/in/link`, target: "../outside" });
    const { stdout } = await new NexusShell(nx, { root: `${top}/in` }).exec("cat link ../outside; echo x > ../outside");
    assert.deepEqual([stdout, await text(`${top}/outside`)], ["", "outside\n"]);
    const whole = new NexusShell(nx, { root: "/" });
    assert.equal(
      await succeeds(whole, `cd .${top}; ln -s $PWD/in/a b; readlink -f b; cat b`),
      `/nexus${top}/in/a\na\n`,
    );
    assert.equal(await text(`${top}/b`), "a\n");
    assert.deepEqual(await whole.undo(), [`${top}/b`]);
  });

  test("a directory is listed once, and a file is read once", async () => {
    const root = await directory(Object.fromEntries(Array.from({ length: 20 }, (_, it) => [`d/${it}.txt`, "x\n"])));
    let requests = 0;
    const shell = new NexusShell(connect({ fetch: (...args) => ++requests && fetch(...args) }), { root });
    await succeeds(shell, "ls -l */*.txt; grep -r x .; cat d/*");
    assert.equal(requests, 23);
  });

  test("an undo that would lose a moved file is refused, and works once the later edit is undone", async () => {
    const root = await directory({ a: "1\n2\n3\n" });
    const shell = new NexusShell(nx, { root });
    await succeeds(shell, "sed s/1/B/ a > b");
    const before = await tree(root);
    await succeeds(shell, "mv b a");
    const { revision } = await nx.write(`${root}/a`, "B\n2\ntheirs\n");
    const edited = await tree(root);
    await assert.rejects(shell.undo(), { kind: "conflict" });
    assert.deepEqual(await tree(root), edited);
    await nx.undo({ operation: revision });
    await shell.undo();
    assert.deepEqual(await tree(root), before);
  });

  test("a conflict in one zone leaves the script's changes in every zone", async () => {
    for (const path of ["a", "sub/b"]) {
      const root = await directory({ a: "a\n", "sub/b": "b\n" });
      await nx.splitZone({ path: `${root}/sub`, name: root.slice(1) });
      const shell = new NexusShell(nx, { root });
      await succeeds(shell, "echo mine | tee a sub/b");
      await nx.write(`${root}/${path}`, "theirs\n");
      const before = await tree(root);
      await assert.rejects(shell.undo(), { kind: "conflict" });
      assert.deepEqual(await tree(root), before);
    }
  });

  for (const propose of [false, true]) {
    test(`a key for one folder works across a subzone, ${propose ? "as a proposal" : "directly"}`, async () => {
      const root = await directory({ a: "a\n", "sub/b": "b\n", "sub/c": "c\n" });
      await nx.splitZone({ path: `${root}/sub`, name: root.slice(1) });
      const { key, secret } = await delegate(root, propose && { rights: "read-only", propose });
      const agent = connect({ key: secret });
      const shell = new NexusShell(agent, { root });
      const states = [await tree(root)];
      for (const script of ["echo 1 >> sub/b", "echo 2 | tee -a a sub/b", "mv sub/c c; echo 3 >> c; echo 4 > sub/d"]) {
        await succeeds(shell, script);
        states.push(await tree(root, agent));
      }
      assert.equal(await succeeds(shell, "cat a c sub/*"), "a\n2\nc\n3\nb\n1\n2\n4\n");
      assert.deepEqual(await tree(root), propose ? states[0] : states[3]);
      for (const state of [states[2], states[1]]) {
        await shell.undo();
        assert.deepEqual(await tree(root, agent), state);
      }
      if (propose) {
        const { review } = await nx.reviewProposal({ id: key.key_id });
        await nx.acceptProposal({ id: key.key_id, reviewed: review.token });
      }
      assert.deepEqual(await tree(root), states[1]);
      const inner = connect({ key: (await delegate(`${root}/sub`)).secret });
      const below = new NexusShell(inner, { root: `${root}/sub` });
      await succeeds(below, "rm b");
      assert.deepEqual(await below.undo(), [`${root}/sub/b`]);
    });
  }
};
