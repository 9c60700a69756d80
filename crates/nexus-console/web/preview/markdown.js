// Renders Markdown from the parser's tokens. HTML in the source stays text.

import { fileUrl } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { decodePath, parentOf, resolve } from "../lib/paths.js";
import { href } from "../lib/router.js";
import { useMemo } from "../vendor/core.js";
import { markdownIt } from "../vendor/markdown.js";

const parser = markdownIt({ html: false });
/** Keeps the ids of headings apart from the ids and global names of the page. */
const ID_PREFIX = "heading-";

/** @typedef {ReturnType<typeof parser.parse>[number]} Token */
/** @typedef {{path: string, at?: string}} Place */

/**
 * An image on another host becomes a link, because loading it would tell that host who reads the file.
 * @type {(token: Token, children: View, place: Place) => View}
 */
function reference(token, children, { path, at }) {
  const address = String(token.attrGet("href") ?? token.attrGet("src"));
  if (/^(https?|mailto):/i.test(address))
    return el("a", { href: address, target: "_blank", rel: "noreferrer" }, children);
  if (token.tag === "a" && /^#./.test(address))
    return el("a", { href: `#${ID_PREFIX}${decodePath(address.slice(1)).toLowerCase()}` }, children);
  if (/^([\w+.-]+:|\/\/|#)/.test(address)) return children;
  const target = resolve(parentOf(path), decodePath(address.replace(/[?#].*/, "")));
  if (token.type === "image") return el("img", { src: fileUrl(target, { at }), alt: token.content, loading: "lazy" });
  return el("a", { href: href("files", target, { at }) }, children);
}

/** @type {(token: Token, place: Place) => View} */
function leaf(token, place) {
  if (token.type === "inline") return build((token.children ?? []).values(), place);
  if (token.type === "image") return reference(token, token.content || "image", place);
  if (token.type === "softbreak") return "\n";
  if (token.tag === "code") return el(token.block ? "pre" : "code", token.content);
  return token.tag ? el(token.tag) : token.content.replace(/^\[ \] /, "☐ ").replace(/^\[x\] /i, "☑ ");
}

/**
 * Consumes tokens up to the one that closes the present element.
 * @type {(tokens: Iterator<Token>, place: Place) => View[]}
 */
function build(tokens, place) {
  const views = [];
  for (let token = tokens.next().value; token && token.nesting >= 0; token = tokens.next().value) {
    const content = token.nesting ? build(tokens, place) : leaf(token, place);
    if (!token.nesting || token.hidden) views.push(content);
    else
      views.push(
        token.tag === "a"
          ? reference(token, content, place)
          : el(token.tag, { id: token.attrGet("id"), start: token.attrGet("start") }, content),
      );
  }
  return views;
}

/**
 * Gives each heading an id, by the rules of GitHub's anchors.
 * @param {Token[]} tokens
 */
function nameHeadings(tokens) {
  /** @type {Map<string, number>} */
  const uses = new Map();
  for (const [index, token] of tokens.entries()) {
    if (token.type !== "heading_open") continue;
    const title = (tokens[index + 1].children ?? []).map((it) => (it.type === "image" ? "" : it.content)).join("");
    const slug = title
      .toLowerCase()
      .replace(/[^\p{L}\p{M}\p{N}_ -]/gu, "")
      .replaceAll(" ", "-");
    const earlier = uses.get(slug) ?? 0;
    uses.set(slug, earlier + 1);
    token.attrSet("id", ID_PREFIX + (earlier ? `${slug}-${earlier}` : slug));
  }
}

/** @param {Place & {text: string}} props */
export function Markdown({ text, ...place }) {
  return useMemo(() => {
    const [skipped = "", frontMatter] = text.match(/^\ufeff?(?:---\r?\n(.*?)\n---\r?\n)?/s) ?? [];
    const tokens = parser.parse(text.slice(skipped.length), {});
    nameHeadings(tokens);
    const body = build(tokens.values(), place);
    return el(
      "div.scroll",
      { tabIndex: 0 },
      el("div.prose", { dir: "auto" }, frontMatter && el("pre", frontMatter), body),
    );
  }, [text, place.path, place.at]);
}
