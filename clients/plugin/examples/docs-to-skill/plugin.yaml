name: docs-to-skill
version: "1.0"
description: Turns a folder of documentation into a skill.
component: docs_to_skill.wasm
steps:
  build: Makes the skill `to` from the Markdown and text files below `from`, with the given `description`
