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
  await node.write({ "/f/late.txt": "unseen" });
  await page.use("Merge");
  await page.see("The fork has changed meanwhile");
  await page.see("unseen");
  await page.use("Merge");
  await page.see(/^Merged/);
  assert.deepEqual(await texts(), ["original\n", "fork\n", "original\nfork\n"]);

  await page.use("Snapshots and forks");
  await page.use("Restore", page.row("before"));
  await page.submit("Restore 4 files");
  await page.see("Restored 4 files");
  assert.deepEqual(await texts(), ["base\n", "base\n", "base\n"]);
});
