// The Rust test starts a cluster of two nodes with the zone `lab`. The link is from the second node.

import { assertAccessible, openPage } from "./support/browser.js";
import { test } from "./support/test.js";

test("any member shows the activity, the members and the leaders", async () => {
  const page = await openPage(process.env.LINK);
  await page.see("admin changed 1 file");
  await page.menu("Cluster");
  await page.see("leads the root zone");
  await page.see(/^lab$/);
  await assertAccessible(page);
});
