export { default as markdownIt } from "markdown-it";
