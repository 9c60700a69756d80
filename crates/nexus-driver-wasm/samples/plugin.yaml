name: guard
version: "1.0"
description: Keeps out what begins with SECRET.
component: guard.wat
hooks:
  - { when: before, actions: write, timeout: 1s }
commands:
  cat: Prints a file
