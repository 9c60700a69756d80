import assert from "node:assert/strict";
import { assertAccessible, openConsole } from "./support/browser.js";
import { fileRoute, Node } from "./support/node.js";
import { test } from "./support/test.js";

const node = await new Node().start();
const [ada, coder] = [await node.newKey("user", "ada"), await node.newKey("agent", "coder")];
const page = await openConsole(node, { key: ada.key });
const MARKUP = "<img src=x onerror=alert(1)>";
const assertMissing = (path) => assert.rejects(node.read(path), /not_found/);

async function saveWithBackup(path, text) {
  const editor = ada.with({ "x-nexus-program": "editor" });
  await editor.post("rename", { from: path, to: `${path}.bak` });
  await editor.write({ [path]: text });
}

test("one file of a deleted folder is restored, and then the rest beside a newer file", async () => {
  await ada.write({ [`/team/docs/${MARKUP}`]: "one", "/team/docs/plan": "two" });
  await coder.call("DELETE", `${fileRoute("/team/docs")}?recursive=true`);
  await page.visit("files/team");
  await page.use("Deleted");
  await page.see("coder", page.row("docs"));
  await page.use("docs", page.row("docs"));
  await page.use("Restore", page.row(MARKUP));
  await page.submit("Restore 1 file");
  await page.see("Restored 1 file");
  assert.equal(await node.read(`/team/docs/${MARKUP}`), "one");
  await assertMissing("/team/docs/plan");
  await page.use("Dismiss");

  await ada.write({ "/team/docs/newer": "three" });
  await page.use("Restore all");
  await page.submit("Restore 1 file");
  await page.see("Restored 1 file");
  assert.deepEqual([await node.read("/team/docs/plan"), await node.read("/team/docs/newer")], ["two", "three"]);
});

test("the history of a file lists the saves from before an editor replaced it", async () => {
  await coder.write({ "/saved": "a\nb\nc\nfirst draft\n" });
  await saveWithBackup("/saved", "a\nb\nc\nfinal\n");
  await page.visit("files/saved?at=now");
  await page.see("Current", page.row("editor"));
  await page.use("Show", page.row("coder"));
  await page.see("first draft");
});

test("an undo that leaves work says so, and names that work and the backups", async () => {
  const names = "ann\ncat\ndan\neve\nfay\n";
  const both = (text) => ({ [`/left/${MARKUP}`]: text, "/left/users": text });
  await ada.write(both(names));
  await coder.inSession("add").write(both(`${names}bot\n`));
  await ada.write({ [`/left/${MARKUP}`]: names.replace("cat", "bot\ncat") });
  await saveWithBackup("/left/users", `ada\n${names}bot\n`);
  const { remaining } = await ada.post("undo", { session: "add", dry_run: true });
  await page.visit("session?name=add");
  await page.use("Undo all");
  await page.see(remaining[0].message, page.dialog);
  await page.submit(/^Undo \d/);
  await page.see("Only partly done");
  assert.equal(await node.read("/left/users"), `ada\n${names}`);
  await page.use("Details");
  await page.see("Remains", page.row(`/left/${MARKUP}`));
  await page.see("Backup", page.row("/left/users.bak"));
  await assertAccessible(page);
});

test("a conflict about which file is which is explained", async () => {
  await node.write({ "/offer": "a\nb\nc\nd\n" });
  await coder.inSession("offer").write({ "/offer": "A\nb\nc\nd\n" });
  await ada.with({ "x-nexus-program": "mv" }).post("rename", { from: "/offer", to: "/filed" });
  await ada.with({ "x-nexus-program": "cp" }).write({ "/offer": "A\nb\nc\nD\n" });
  const { conflicts } = await ada.post("undo", { session: "offer", dry_run: true });
  await page.visit("session?name=offer");
  await page.use("Undo all");
  await page.see(conflicts[0].message, page.dialog);
});

test("a session that two mounts share is undone for the chosen actor", async () => {
  await coder.inSession("mount:/work").write({ "/junk": "" });
  await ada.inSession("mount:/work").write({ "/report": "wanted" });
  await page.visit("session?name=mount:/work");
  await page.see("wanted");
  await page.use("Undo all");
  await page.field("agent:coder").check();
  await page.submit("Undo 1 file");
  await page.see("Took back the changes to 1 file");
  await assertMissing("/junk");
  assert.equal(await node.read("/report"), "wanted");
});

test("a merge names the backups that it leaves unchanged", async () => {
  await node.write({ "/m/text": "a\nb\nc\nd\ne\n" });
  node.cli("fork /m /f", ada.key);
  await ada.write({ "/f/text": "A\nb\nc\nd\ne\n" });
  await saveWithBackup("/m/text", "a\nb\nc\nd\nE\n");
  await page.visit("merge/f");
  await page.see("Backup", page.row("/m/text.bak"));
});

test("a restore that needs a job shows its progress, and is reverted with one click", async () => {
  // Together, the metadata of these files just exceeds the 64 MiB of one commit.
  const paths = Array.from({ length: 66 }, (_, index) => `/big/${index}`);
  const metadata = Object.fromEntries(Array.from({ length: 16 }, (_, index) => [`key${index}`, " ".repeat(65_000)]));
  const files = () => JSON.parse(node.cli("--json du /big")).files;
  await page.visit("deleted/team");
  for (const path of paths)
    await coder.post("batch", { steps: [{ op: "write", path, content: "text", metadata, parents: true }] });
  const { revision } = await node.call("GET", "revision");
  for (const path of paths) await coder.remove(path);
  await page.visit(`deleted/big?at=${revision}`);
  await page.use("Restore all");
  await page.dialog.getByRole("button", { name: /^Restore / }).waitFor();
  // This looks at every frame. A locator would look twice a second, and could miss a short job.
  const shown = page.waitForFunction(() => document.querySelector("progress")?.checkVisibility());
  await page.submit(/^Restore /);
  await shown;
  await page.see(/^Restored /);
  assert.equal(files(), paths.length);
  await page.use("Revert");
  await page.see("Reverted.");
  assert.equal(files(), 0);
});
