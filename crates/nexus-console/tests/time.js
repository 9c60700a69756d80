import assert from "node:assert/strict";
import { openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";
import { test } from "./support/test.js";

const node = await new Node().start();
const page = await openConsole(node);

test("the slider shows a folder as it was, to compare and restore", async () => {
  const coder = await node.newKey("agent", "coder");
  await node.write({ "/p/changed": "first\n", "/p/deleted": "needed\n" });
  await coder.write({ "/p/changed": "second\n" });
  await coder.remove("/p/deleted");
  await page.visit("files/p");
  await page.see("coder", page.row("changed"));
  await page.use("History");
  await page.field("Point in time").press("ArrowLeft");
  await page.row("deleted").waitFor();
  await page.keyboard.press("ArrowLeft");
  await page.see("admin", page.row("changed"));

  await page.use("Compare with now");
  await page.see("second");
  await page.field("Select deleted").check();
  await page.use("Restore 1 file");
  await page.submit("Restore 1 file");
  await page.see("Restored 1 file");
  assert.deepEqual([await node.read("/p/deleted"), await node.read("/p/changed")], ["needed\n", "second\n"]);
  await page.use("Dismiss");

  await page.goBack();
  await page.use("Restore this state");
  await page.submit("Restore 1 file");
  await page.see("Restored 1 file");
  assert.equal(await node.read("/p/changed"), "first\n");
});

test("a fork is merged with its conflicts resolved on the page, and a snapshot brings back the state before", async () => {
  const names = ["ours.txt", "theirs.txt", "both.txt"];
  const fill = (folder, text) => node.write(Object.fromEntries(names.map((name) => [`${folder}/${name}`, text])));
  const texts = () => Promise.all(names.map((name) => node.read(`/m/${name}`)));
  await fill("/m", "base\n");
  await page.use("Snapshots and forks");
  await page.use("Take a snapshot");
  await page.submit("Take snapshot", { Name: "before", Folder: "/m" });
  await page.use("Fork a folder");
  await page.submit("Fork", { Folder: "/m", "Path of the fork": "/f" });
  await page.see("3 items");
  await fill("/m", "original\n");
  await fill("/f", "fork\n");

  await page.goBack();
  await page.use("Review and merge");
  await page.use("Keep the target", page.row("/m/ours.txt"));
  await page.use("Take the fork", page.row("/m/theirs.txt"));
  await page.use("Combine…", page.row("/m/both.txt"));
  await page.use("Use both");
  await page.submit("Done");
  await page.see("All resolved");
  await node.write({ "/f/late.txt": "unseen" });
  await page.use("Merge all");
  await page.getByRole("alert").waitFor();
  await page.use("Review again");
  await page.see("Changed during your review", page.getByRole("article").filter({ hasText: "unseen" }));
  await assert.rejects(node.read("/m/late.txt"));
  await node.write({ "/f/ours.txt": "later\n" });
  await page.use("Merge all");
  await page.getByRole("alert").waitFor();
  await page.use("Review again");
  await page.see("Changed since your choice", page.row("/m/ours.txt"));
  await page.use("Keep the target", page.row("/m/ours.txt"));
  await page.use("Merge all");
  await page.see(/^Merged/);
  assert.deepEqual(await texts(), ["original\n", "fork\n", "original\nfork\n"]);

  await page.use("Snapshots and forks");
  await page.use("Restore", page.row("before"));
  await page.submit("Restore 4 files");
  await page.see("Restored 4 files");
  assert.deepEqual(await texts(), ["base\n", "base\n", "base\n"]);
});

test("a review shows the edits in a renamed folder, and chosen files are merged with what they need", async () => {
  await node.write({ "/app/src/pay": "old\n", "/app/other": "old\n" });
  node.cli("fork /app /try");
  node.cli("mv /try/src /try/lib");
  await node.write({ "/try/lib/pay": "changed line\n", "/try/lib/new": "added line\n", "/try/other": "later\n" });
  await page.visit("merge/try");
  await page.see("changed line");
  await page.see("added line");
  await page.field("Select lib/pay").check();
  await page.use("Merge 2 changes");
  await page.see(/^Merged/);
  await page.seeNo("changed line");
  assert.deepEqual([await node.read("/app/lib/pay"), await node.read("/app/other")], ["changed line\n", "old\n"]);
  await assert.rejects(node.read("/app/lib/new"));
});

test("blame, a session and the preview of its undo tell an agent's lines from a person's", async () => {
  const writer = (await node.newKey("agent", "writer")).inSession("polish");
  const save = (client, first, middle, last) =>
    client.write({ "/essay": [first, ..."abcdefgh", middle, ..."ijklmnop", last, ""].join("\n") });
  await save(node, "opening", "middle", "ending");
  await save(writer, "better opening", "middle", "ending");
  await save(node, "better opening", "by a person", "ending");
  await save(writer, "better opening", "by a person", "better ending");
  await page.visit("files/essay");
  await page.use("Blame");
  await page.see("admin", page.locator(".line", { hasText: "by a person" }));
  await page.use("writer", page.locator(".line", { hasText: "better ending" }));
  await page.see("Their lines are left out");
  const added = (scope) => scope.locator(".line.added code").allInnerTexts();
  assert.deepEqual(await added(page), ["better opening", "better ending"]);
  await page.use("Undo all");
  await page.see(/^ending$/, page.dialog.locator(".line.added"));
  assert.deepEqual(await added(page.dialog), ["opening", "ending"]);
});

test("text in UTF-16 is compared by its lines", async () => {
  const utf16 = (text) => ({ "/fee": Buffer.from(`\ufeff${text}\n`, "utf16le") });
  await node.write(utf16("Fee: 1000"));
  await node.inSession("raise").write(utf16("Fee: 9000"));
  await page.visit("session?name=raise");
  await page.see("Fee: 9000", page.locator(".line.added"));
});
