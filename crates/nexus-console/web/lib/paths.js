// Paths in a zone, and their form in addresses.

/** @param {string} path */
export const nameOf = (path) => path.slice(path.lastIndexOf("/") + 1) || "/";

/** @param {string} path */
export const parentOf = (path) => path.slice(0, Math.max(1, path.lastIndexOf("/")));

/** @param {string} path */
export const extensionOf = (path) => path.match(/\.([^./]+)$/)?.[1].toLowerCase() ?? "";

/** @type {(path: string, directory: string) => boolean} */
export const isWithin = (path, directory) => directory === "/" || `${path}/`.startsWith(`${directory}/`);

/** @type {(path: string, directory: string) => string} */
export const relativeTo = (path, directory) =>
  isWithin(path, directory) ? path.slice(directory.length).replace(/^\//, "") || nameOf(path) : path;

/** @type {(directory: string, path: string) => string} */
export function resolve(directory, path) {
  const names = [];
  for (const name of (path.startsWith("/") ? path : `${directory}/${path}`).split("/")) {
    if (name === "..") names.pop();
    else if (name && name !== ".") names.push(name);
  }
  return `/${names.join("/")}`;
}

/** @param {string} path */
export const encodePath = (path) => path.toWellFormed().split("/").map(encodeURIComponent).join("/");

/**
 * A percent sign that begins no escape was typed by hand, and stands for itself.
 * @param {string} path
 */
export const decodePath = (path) =>
  new URLSearchParams(`p=${path.replace(/[+&]/g, encodeURIComponent)}`).get("p") ?? "";

/** @param {Query} query */
export function encodeQuery(query) {
  const present = Object.entries(query).filter(([, value]) => value != null && value !== "");
  return present.length ? `?${new URLSearchParams(present.map(([name, value]) => [name, String(value)]))}` : "";
}

/**
 * Returns every folder above any of the paths, except the root.
 * @param {{path: string}[]} items
 */
export function foldersAbove(items) {
  /** @type {Set<string>} */
  const folders = new Set();
  for (const { path } of items)
    for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1))
      folders.add(path.slice(0, end));
  return folders;
}
