// The Rust test starts an OpenID Connect provider, and a node on which only ann has an account.

import { openPage } from "./support/browser.js";
import { Assistant } from "./support/oauth.js";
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

test("the identity provider returns a person to the consent page", async () => {
  const { origin } = new URL(process.env.LINK);
  const page = await openPage((await Assistant.register(origin)).url("authorize"), {
    extraHTTPHeaders: { login: "ann" },
  });
  await page.use("Continue with single sign-on");
  await page.see("Access goes to assistant.test");
  await page.see("Signed in as ann");
});
