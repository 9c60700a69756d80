import assert from "node:assert/strict";
import { assertAccessible, openConsole } from "./support/browser.js";
import { Node } from "./support/node.js";
import { addTeam, SETTINGS, showView, VIEWS } from "./support/team.js";
import { test } from "./support/test.js";

/** These views use every colour. */
const COLOURFUL = ["session", "code", "sharing"];

const node = await new Node().start(SETTINGS);
await addTeam(node);
const page = await openConsole(node);
const desktop = page.viewportSize();

for (const view of VIEWS)
  test(`the view "${view[0]}" shows the team's work, is accessible and fits a phone`, async () => {
    await page.setViewportSize(desktop);
    await showView(page, view);
    assert.deepEqual(await page.locator(".notice.bad").allInnerTexts(), []);
    await assertAccessible(page);
    if (COLOURFUL.includes(view[0])) {
      await page.emulateMedia({ colorScheme: "dark" });
      await assertAccessible(page, { runOnly: "color-contrast" });
      await page.emulateMedia({ colorScheme: "light" });
    }
    await page.setViewportSize({ width: 375, height: 700 });
    assert.equal(await page.locator("main").evaluate((it) => it.scrollWidth - it.clientWidth), 0);
  });
