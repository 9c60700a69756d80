// The console that a node serves.

import { allow } from "./lib/api.js";
import { el } from "./lib/dom.js";
import { identity, resume, signIn } from "./lib/login.js";
import { takeFragment } from "./lib/router.js";
import { useStore } from "./lib/store.js";
import { Shell } from "./shell/shell.js";
import { logo, SignIn } from "./shell/sign-in.js";
import { Title } from "./ui/parts.js";
import { problem } from "./ui/states.js";
import { h, render } from "./vendor/core.js";

/** Uses the one-time link or the cookie, and returns the error to show if neither works. */
async function start() {
  const fragment = takeFragment();
  const link = fragment.get("login");
  const refusal = link ? await signIn({ link }).catch((error) => error) : fragment.get("error");
  if (identity.value) return;
  return (
    (await resume()
      .catch(allow("unauthenticated"))
      .catch((error) => error)) ?? refusal
  );
}

/** @param {{error: unknown}} props */
function App({ error }) {
  if (useStore(identity)) return h(Shell, {});
  return el(
    "main.welcome",
    el("div.card.stack", logo(), h(Title, { title: "Sign in" }), problem(error), h(SignIn, {})),
  );
}

render(h(App, { error: await start() }), document.body);
