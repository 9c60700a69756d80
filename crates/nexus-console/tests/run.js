// The Rust test prepares a run that changed the files `good`, `bad` and `later`, and checks the outcome.

import { assertAccessible, openPage } from "./support/browser.js";
import { test } from "./support/test.js";

test("files of a local run are kept and dropped", async () => {
  const page = await openPage(process.env.LINK);
  await page.see("by the agent");
  await assertAccessible(page);
  await page.use("Keep", page.getByRole("article", { name: "good" }));
  await page.submit("Keep");
  await page.see("Kept 1 file");
  await page.reload();
  await page.field("Select bad").check();
  await page.use("Drop 1 file");
  await page.submit("Drop");
  await page.see("1 file changed in");
  await page.use("End review");
  await page.see("The review has ended");
});
