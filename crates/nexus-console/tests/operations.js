import assert from "node:assert/strict";
import { assertAccessible, openConsole, openPage } from "./support/browser.js";
import { Node } from "./support/node.js";
import { test } from "./support/test.js";

// The Rust test starts an S3 server, and passes a bucket and its credentials.
const node = await new Node().start(JSON.parse(process.env.SETTINGS));
const page = await openConsole(node);

test("a healthy node lists no problems", async () => {
  await page.visit("health");
  await page.see("No problems");
});

test("a quota is set, applies and is removed", async () => {
  await node.write({ "/a/file": "x" });
  await page.visit("usage/a");
  await page.use("Set a quota");
  await page.submit("Set quota", { Limit: "0.5" });
  await page.see("1 B of 512 KiB");
  await assert.rejects(node.write({ "/a/large": "x".repeat(600_000) }));
  await page.use("Set a quota");
  await page.submit("Set quota", { Limit: "0" });
  await page.see("No quota applies");
});

test("a workflow shows its signing secret, and its steps are approved and rejected", async () => {
  await node.write({
    "/.nexus/workflows/pay.yaml": `on: {manual: true, webhook: {signed: true}}
steps: [approval: {message: Order it}, approval: {message: Pay it}]`,
  });
  await page.menu("Workflows");
  await page.use("Enable");
  await page.submit("Enable");
  await page.see("Signing secret");
  await page.keyboard.press("Escape");
  const { id } = await node.post("workflows/runs", { workflow: "pay" });
  await page.menu("Inbox");
  await page.use("Approve");
  await page.submit("Approve");
  await page.see("Pay it");
  await page.use("Reject");
  await page.submit("Reject", { "Comment (optional)": "Too dear" });
  const run = await node.call("GET", `workflows/runs/${id}?wait_ms=60000`);
  assert.equal(run.steps[0].output.approver, "user:admin");
  assert.match(run.reason, /rejected by user:admin: Too dear/);
  await node.post("workflows/disable", { workflow: "pay" });
  await node.remove("/.nexus/workflows/pay.yaml");
});

test("a job runs, and a backup is made and checked", async () => {
  await page.menu("Jobs");
  await page.use("Start a job");
  await page.submit("Start");
  await page.see("succeeded", page.row("verify"));
  await page.menu("Backups");
  await page.use("Back up now");
  await page.submit("Back up", { Bucket: process.env.BUCKET });
  await page.use("Check");
  await page.submit("Check");
  await page.see("The backup is intact");
});

test("a failed task shows its error, and is retried and cancelled", async () => {
  const { id } = await node.post("tasks", { queue: "/a", payload: "translate" });
  const { task } = await node.post("tasks/next", { queue: "/a" });
  await node.post("tasks/fail", { queue: "/a", id, token: task.token, error: "no dictionary", permanent: true });
  await page.menu("Tasks");
  await page.use("/a");
  await page.see("no dictionary", page.row("translate"));
  await page.use("Retry");
  await page.see("waiting", page.row("translate"));
  await page.use("Cancel");
  await page.see("cancelled", page.row("translate"));
});

test("a new zone is mounted and drawn, and work in it is reviewed and undone through the mount", async () => {
  await page.menu("Zones");
  await page.use("Create a zone");
  await page.submit("Create zone", { Name: "lab", "Mount it at (optional)": "/lab" });
  const lab = node.withKey(await page.dialog.locator("pre").innerText());
  await page.keyboard.press("Escape");
  await page.see("/lab", page.getByRole("img", { name: "Graph of the mounts" }));
  await lab.write({ "/result": "right" });
  const coder = await node.newKey("agent", "coder");
  await node.post("shares", { path: "/lab", with: "agent:coder", role: "editor" });
  await coder.inSession("across").write({ "/a/file": "y", "/lab/result": "wrong" });
  await page.use("Files");
  await page.see("Mounted zone", page.row("lab"));
  await page.use("Activity");
  await page.see("coder changed 2 files in /");
  await page.use("across");
  await page.see("wrong");
  await page.use("Undo all");
  await page.submit("Undo 2 files");
  await page.see("Took back");
  assert.deepEqual([await node.read("/a/file"), await lab.read("/result")], ["x", "right"]);
});

test("a user who is added to a zone signs in with a password, and signs out", async () => {
  await page.menu("Zones");
  await page.use("lab");
  await page.see("Zone lab");
  await page.menu("Users and groups");
  await page.use("Add a user");
  await page.submit("Add", { Name: "ada" });
  await page.submit("Set password", { "New password": "correct horse battery" });
  await page.dialog.waitFor({ state: "detached" });

  const ada = await openPage(`${node.url}/zone:lab/console/files/result`);
  await assertAccessible(ada);
  await ada.submit("Sign in", { "User name": "ada", Password: "correct horse battery" }, ada);
  await ada.see(/^right$/);
  await ada.use("Sign out");
  await ada.see("User name");
});
