// The Rust test starts an OpenID Connect provider, and a node on which only ann has an account.

import { openPage } from "./support/browser.js";
import { test } from "./support/test.js";

test("a person signs in at the identity provider, or learns why not", async () => {
  for (const [login, text] of [
    ["eve", "no active account"],
    ["ann", /^ann$/],
  ]) {
    // The provider takes this header in place of a password.
    const page = await openPage(process.env.LINK, { extraHTTPHeaders: { login } });
    await page.use("Continue with single sign-on");
    await page.see(text);
  }
});
