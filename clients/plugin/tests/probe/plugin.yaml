name: probe
version: "1"
component: probe.wasm
hooks:
  - { actions: write, paths: /hooked, timeout: 1s }
commands:
  probe: Performs its arguments
steps:
  probe: Performs its `words`
settings:
  start: { description: The words to perform at the start, default: "" }
  stop: { description: The words to perform at the stop, default: "" }
  token: { secret: true, default: none }
