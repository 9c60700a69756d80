import assert from "node:assert/strict";
import { assertAccessible, openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";
import { test } from "./support/test.js";

const node = await new Node().start();
const page = await openConsole(node);
const [ada, coder] = [await node.newKey("user", "ada"), await node.newKey("agent", "coder")];

test("an empty node shows what to do first", async () => {
  await page.see("Add some files");
  await assertAccessible(page);
});

test("a person finds the session that broke 30 files, and takes it back in three clicks", async () => {
  const paths = Array.from({ length: 30 }, (_, index) => `/app/src/${index}.py`);
  const good = "good\n1\n2\n3\n";
  for (const path of paths) await ada.write({ [path]: good });
  for (const [index, path] of paths.entries()) {
    await coder.inSession("cleanup").write({ [path]: good.replace("good", "broken") });
    if (index % 10 === 0) await coder.inSession(`notes-${index}`).write({ [`/app/${index}.md`]: "useful" });
  }
  await ada.write({ [paths[7]]: "broken\n1\n2\n3\nby ada\n" });
  await page.see("coder changed 30 files in /app/src");
  await page.see("2 working now");

  await page.use("cleanup");
  await page.see("broken");
  await page.use("Undo all");
  await page.submit("Undo 30 files");

  await page.see("Took back the changes to 30 files");
  for (const path of paths) assert.equal(await node.read(path), path === paths[7] ? `${good}by ada\n` : good);
  assert.equal(await node.read("/app/10.md"), "useful");
  await page.goBack();
  await page.see("Undone", page.row("cleanup"));
});

test("chosen files are undone after a preview that shows the conflicts", async () => {
  const all = (text) => ({ "/b/chosen": text, "/b/contested": text, "/b/other": text });
  await ada.write(all("old\n"));
  await coder.inSession("partly").write(all("new\n"));
  await ada.write({ "/b/contested": "newer\n" });
  await page.visit("session?name=partly");
  for (const name of ["chosen", "contested"]) await page.field(`Select ${name}`).check();
  await page.use("Undo 2 files");
  await page.see("Changed by ada", page.row("/b/contested"));
  await page.submit("Undo 1 file");
  await page.see("Left 1 file with conflicts");
  assert.deepEqual(await Promise.all(Object.keys(all()).map(node.read)), ["old\n", "newer\n", "new\n"]);
  await page.use("Revert");
  await page.see("Reverted.");
  assert.equal(await node.read("/b/chosen"), "new\n");

  await page.field("Select contested").check();
  await page.use("Undo 1 file");
  await page.getByLabel("discard what others did").check();
  await page.submit("Undo 1 file");
  await page.see("Taken back", page.getByRole("article", { name: "/b/contested" }));
  assert.equal(await node.read("/b/contested"), "old\n");
});

test("work without a session is one growing story, and no undo goes beyond its preview", async () => {
  const stray = await node.newKey("agent", "stray");
  await stray.write({ "/b/other": "lost" });
  await page.visit("");
  await page.use("Changes by stray");
  await stray.write({ "/b/new/litter": "" });
  await page.field("Select new/").check();
  await page.use("Undo 1 file");
  await page.row("/b/new/litter").waitFor();
  await ada.write({ "/b/new/litter": "wanted" });
  await page.submit("Undo 1 file");
  await page.see("Nothing would change");
  await page.keyboard.press("Escape");
  await page.field("Select new/").uncheck();
  await page.use("Undo all");
  await page.submit("Undo 1 file");
  await page.dialog.waitFor({ state: "detached" });
  assert.deepEqual([await node.read("/b/other"), await node.read("/b/new/litter")], ["new\n", "wanted"]);
});

test("an undo is a story of its own", async () => {
  await node.write({ "/unrelated": "" });
  await page.visit("");
  await page.use("Undo by admin");
  await page.see("admin changed 1 file in /b");
});

test("the filter of a review finds a name as macOS writes it", async () => {
  await coder.inSession("accents").write({ ["/c/café".normalize("NFD")]: "espresso", "/c/tea": "oolong" });
  await page.visit("session?name=accents");
  await page.see("oolong");
  await page.field("Filter the files").fill("café");
  await page.seeNo("oolong");
  await page.see("espresso");
});

test("a mounted zone that does not answer delays no other", async () => {
  for (const name of ["near", "far"]) {
    await node.post("zones", { name, at: `/${name}` });
    await node.inSession(`work-${name}`).write({ [`/${name}/file`]: "" });
  }
  let answer;
  const answered = new Promise((done) => {
    answer = done;
  });
  await page.route(/path_prefix=%2Ffar|unchecked=false/, (route) => answered.then(() => route.continue()));
  await page.visit("");
  await page.see("work-near");
  await page.see("Waiting for /far");
  await coder.inSession("meanwhile").write({ "/meanwhile": "" });
  await page.see("meanwhile");
  answer();
  await page.see("work-far");
});
