// The choice between light and dark, which follows the system until the person makes one.

const { style } = document.documentElement;
style.colorScheme = localStorage.getItem("theme") ?? "";

export function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const chosen = (style.colorScheme || system) === "dark" ? "light" : "dark";
  style.colorScheme = chosen === system ? "" : chosen;
  localStorage.setItem("theme", style.colorScheme);
}
