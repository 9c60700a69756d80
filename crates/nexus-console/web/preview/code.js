// Shows or edits text with CodeMirror.

import { extensionOf } from "../lib/paths.js";
import { spliceOf } from "../lib/splice.js";
import { h, useLayoutEffect, useRef } from "../vendor/core.js";
import * as cm from "../vendor/editor.js";

const LANGUAGES = Object.entries({
  "c h": cm.c,
  "cc cpp hpp": cm.cpp,
  cs: cm.csharp,
  css: cm.css,
  go: cm.go,
  "htm html": cm.html,
  java: cm.java,
  "cjs js jsx mjs": cm.javascript,
  "ipynb json jsonl": cm.json,
  kt: cm.kotlin,
  py: cm.python,
  rb: cm.ruby,
  rs: cm.rust,
  "bash sh zsh": cm.shell,
  sql: cm.standardSQL,
  toml: cm.toml,
  "ts tsx": cm.typescript,
  "svg xml": cm.xml,
  "yaml yml": cm.yaml,
});

/**
 * @typedef {object} Props
 * @property {string} path Its extension selects the language.
 * @property {string} text
 * @property {string} [version] Ctrl-Z does not take back a text that arrives with a new version.
 * @property {string} label
 * @property {number} [line] The line to show first.
 * @property {(text: string) => void} [onChange] Without it, the text cannot be edited.
 * @property {() => void} [onSubmit] Called for Ctrl-S and Ctrl-Enter.
 */

/**
 * Separates a text from the byte order mark and the line ending that editing must preserve.
 * @param {string} text
 */
function layoutOf(text) {
  const mark = text.startsWith("\ufeff") ? "\ufeff" : "";
  const ending = text.includes("\r\n") && !/(?<!\r)\n/.test(text) ? "\r\n" : "\n";
  return { text, mark, ending, body: text.slice(mark.length).replaceAll(ending, "\n") };
}

/** @param {Props} props */
export function Code(props) {
  const { path, text, label, line, onChange } = props;
  const parent = useRef(/** @type {HTMLDivElement | null} */ (null));
  const own = useRef({
    props,
    layout: layoutOf(""),
    view: /** @type {cm.EditorView | undefined} */ (undefined),
  }).current;
  const isSameVersion = own.props.version === props.version;
  own.props = props;
  useLayoutEffect(() => {
    const language = LANGUAGES.find(([extensions]) => extensions.split(" ").includes(extensionOf(path)));
    const run = () => {
      own.props.onSubmit?.();
      return true;
    };
    own.layout = layoutOf(text);
    own.view = new cm.EditorView({
      parent: parent.current ?? undefined,
      doc: own.layout.body,
      extensions: [
        cm.EditorView.cspNonce.of(document.querySelector("script")?.nonce ?? ""),
        cm.EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
        cm.EditorView.clipboardInputFilter.of((pasted) => pasted.replaceAll("\r\n", "\n")),
        cm.EditorView.editable.of(!!onChange),
        cm.EditorState.readOnly.of(!onChange),
        cm.EditorState.lineSeparator.of("\n"),
        cm.keymap.of([
          { key: "Mod-s", run },
          { key: "Mod-Enter", run },
          ...cm.defaultKeymap,
          ...cm.historyKeymap,
          ...cm.searchKeymap,
        ]),
        [cm.lineNumbers(), cm.history(), cm.highlightSpecialChars(), cm.syntaxHighlighting(cm.classHighlighter)],
        language ? cm.StreamLanguage.define(language[1]) : cm.EditorView.lineWrapping,
        line ? cm.highlightActiveLine() : [],
        cm.EditorView.updateListener.of(({ docChanged, state: { doc } }) => {
          if (!docChanged) return;
          own.layout.text = own.layout.mark + doc.sliceString(0, doc.length, own.layout.ending);
          own.props.onChange?.(own.layout.text);
        }),
      ],
    });
    if (line && line >= 1 && line <= own.view.state.doc.lines) {
      const anchor = own.view.state.doc.line(Math.floor(line)).from;
      own.view.dispatch({ selection: { anchor }, effects: cm.EditorView.scrollIntoView(anchor, { y: "center" }) });
    }
    if (props.onSubmit) own.view.focus();
    return () => own.view?.destroy();
  }, [path, line]);
  useLayoutEffect(() => {
    if (!own.view || text === own.layout.text) return;
    own.layout = layoutOf(text);
    own.view.dispatch({
      changes: spliceOf(own.view.state.doc.toString(), own.layout.body),
      annotations: cm.Transaction.addToHistory.of(isSameVersion),
    });
  }, [text]);
  return h("div", { ref: parent, class: "code" });
}
