// Declares a test in the browser.

import assert from "node:assert/strict";
import { it } from "node:test";
import { browser, faults } from "./browser.js";

// Node.js 20 runs a global `after` hook only once nothing else is open, so the last test closes the browser.
let remaining = 0;

/** The test also fails on any of the browser's `faults`. A failure shows the text of the newest page. */
export function test(name, body) {
  remaining++;
  it(name, async (context) => {
    try {
      await body();
      assert.deepEqual(faults, []);
    } catch (error) {
      context.diagnostic([...faults, await browser.contexts().at(-1)?.pages()[0]?.innerText("body")].join("\n"));
      throw error;
    } finally {
      faults.length = 0;
      if (--remaining === 0) await browser.close();
    }
  });
}
