// The Rust test lets two sites collide on the files `dismissed` and `restored`, and checks the outcome.

import { assertAccessible, openPage } from "./support/browser.js";
import { test } from "./support/test.js";

test("conflicts in a mounted zone are compared, dismissed and restored", async () => {
  const page = await openPage(process.env.LINK);
  await page.menu("Inbox");
  await page.see("at site b", page.row("/team/dismissed"));
  await assertAccessible(page);
  await page.use("Compare", page.row("/team/dismissed"));
  await page.see("written at a", page.dialog);
  await page.keyboard.press("Escape");
  await page.use("Dismiss", page.row("/team/dismissed"));
  await page.submit("Dismiss");
  await page.seeNo("/team/dismissed");
  await page.use("Restore…", page.row("/team/restored"));
  await page.submit("Restore");
  await page.see("Nothing is waiting for you");
});
