// The Rust test prepares a run in place with changes that the page does not list, and checks the outcome.

import { openPage } from "./support/browser.js";
import { test } from "./support/test.js";

test("dropping all of a run includes what is not shown", async () => {
  const page = await openPage(process.env.LINK);
  await page.see("such as logs (2 in all)");
  await page.use("Drop all");
  await page.see("also those that are not shown, and its commits");
  await page.submit("Drop");
  await page.see("0 files changed in");
  await page.use("End review");
  await page.see("The review has ended");
});
