// Queries on the SQL tables of a zone.

import { get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { useAction, useLoad } from "../lib/load.js";
import { go, here } from "../lib/router.js";
import { Store, useStore } from "../lib/store.js";
import { Code } from "../preview/code.js";
import { button, card, pageHead } from "../ui/parts.js";
import { empty, problem, show } from "../ui/states.js";
import { grid } from "../ui/table.js";
import { h, useEffect, useState } from "../vendor/core.js";

const ROWS_MAX = 500;
const statement = new Store(
  "SELECT author, count(*) AS files, sum(size) AS bytes\nFROM files\nWHERE kind = 'file'\nGROUP BY author\nORDER BY bytes DESC",
);

/** @param {Api["SqlTable"]} table */
const describe = ({ name, about, columns }) =>
  el(
    "details",
    el("summary.mono", name),
    el("p.small.muted", about),
    columns.map((it) => el("p.small", { title: it.about }, el("code", it.name), el("span.muted", ` ${it.kind}`))),
  );

/** @param {PageProps} props */
export function SqlPage({ query }) {
  const sql = useStore(statement);
  const schema = useLoad(() => get("sql/schema"), []);
  const [answer, setAnswer] = useState(/** @type {Api["SqlAnswer"] | undefined} */ (undefined));
  const { run, isBusy, error } = useAction();
  // A statement in a link is shown, but runs only when the person says so.
  useEffect(() => statement.set(query.q ?? sql), [query.q]);
  const onSubmit = () =>
    run(async () => {
      go(here({ q: sql }), { replace: true });
      setAnswer(await post("sql", { sql, limit: ROWS_MAX }));
    });
  const result =
    answer &&
    card(
      `${answer.truncated ? "The first " : ""}${count(answer.rows.length, "row")}`,
      grid(
        answer.columns,
        answer.rows.map((row) => row.map((value) => value ?? el("em.muted", "null"))),
      ),
      el("span.muted", `As of revision ${answer.revision}`),
    );
  return [
    pageHead(
      "SQL",
      "Read-only queries on files, versions and operations.",
      button(isBusy ? "Running…" : "Run query", onSubmit, { style: "primary" }),
    ),
    el(
      "div.split",
      el(
        "div.card.pad.stack.scroll",
        el("h2", "Tables"),
        show(schema, (it) => it.tables.map(describe)),
      ),
      el(
        "div.stack.scroll",
        el(
          "div.card",
          h(Code, { path: ".sql", text: sql, label: "Query", onChange: (text) => statement.set(text), onSubmit }),
        ),
        problem(error) ?? result ?? empty("Database", "No result yet", "Press Ctrl-Enter to run the query."),
      ),
    ),
  ];
}
