// Users and groups.

import { del, get, patch, post, put } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { actorName } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { act, ask, confirmButton } from "../ui/overlays.js";
import { button, card, pageHead, time, who } from "../ui/parts.js";
import { loadedTable } from "../ui/table.js";
import { RIGHTS } from "./keys.js";
import { stateBadge } from "./status.js";

/** @param {string} name */
const askForPassword = (name) =>
  ask(`Set a password for ${name}`, {
    text: "A user who signs in through an identity provider needs none.",
    submit: "Set password",
    fields: { password: { label: "New password", type: "password", autocomplete: "new-password" } },
    action: ({ password }) => put("users/{name}/password", { name, password }),
  });

const askForUser = () =>
  ask("Add a user", {
    submit: "Add",
    fields: { name: { label: "Name" }, email: { label: "Email (optional)", optional: true }, rights: RIGHTS },
    action: async ({ name, email, rights }) =>
      askForPassword((await post("users", { name: name.trim(), email: email.trim() || undefined, rights })).name),
  });

/** @param {Api["User"]} user */
const userActions = ({ name, rights, disabled }) => [
  button("Rights", () =>
    ask(`Rights of ${name}`, {
      submit: "Save",
      fields: { rights: { ...RIGHTS, value: rights } },
      action: ({ rights }) => patch("users/{name}", { name, rights }),
    }),
  ),
  button("Password", () => askForPassword(name)),
  button(disabled ? "Enable" : "Disable", () => act(() => patch("users/{name}", { name, disabled: !disabled }))),
  confirmButton("Delete", name, "The user can no longer sign in. Their files and history stay.", () =>
    del("users/{name}", { name }),
  ),
];

/** @param {Api["Group"]} [group] */
const askForGroup = (group) =>
  ask(group ? "Change a group" : "Add a group", {
    submit: "Save",
    fields: {
      name: { label: "Name", value: group?.name },
      members: {
        label: "Members",
        type: "lines",
        value: group?.members.join("\n"),
        optional: !!group,
        hint: "One on each line, such as user:ada or agent:coder.",
      },
    },
    async action({ name, members }) {
      if (name !== group?.name && (await get("groups")).some((it) => actorName(it.name) === actorName(name.trim())))
        throw new Error("a group with this name exists; change that group, or choose another name");
      const [before, after] = [name === group?.name ? group.members : [], members.split(/[\s,]+/).filter(Boolean)];
      return post("groups", {
        name: name.trim(),
        add: after.filter((it) => !before.includes(it)),
        remove: before.filter((it) => !after.includes(it)),
      });
    },
  });

export function UsersPage() {
  const users = useLoad(() => get("users"), []);
  const groups = useLoad(() => get("groups"), []);
  return [
    pageHead("Users and groups", "The people who can sign in to this zone."),
    card(
      "Users",
      loadedTable(users, "No users", {
        Name: (it) => who(`user:${it.name}`),
        Email: (it) => it.email,
        Rights: (it) => RIGHTS.options[it.rights],
        State: (it) => stateBadge(it.deleted ? "deleted" : it.disabled ? "disabled" : "active"),
        Added: (it) => time(it.created),
        Actions: (it) => !it.deleted && userActions(it),
      }),
      button("Add a user", askForUser, { icon: "Plus" }),
    ),
    card(
      "Groups",
      loadedTable(groups, "No groups", {
        Name: (it) => it.name,
        Members: (it) => el("div.row", it.members.map(who)),
        Actions: (it) => button("Change", () => askForGroup(it)),
      }),
      button("Add a group", askForGroup, { icon: "Plus" }),
    ),
  ];
}
