description: Files the PDFs that arrive in inbox, and remembers what they say.
on:
  files: { paths: inbox/*.pdf, settle: 200ms }
steps:
  - parse: { to: "archive/{{ event.stem }}.txt" }
  - tag: { add: [filed, "{{ event.time[:4] }}"] }
  - move: { to: archive/, replace: true }   # an earlier one of its name stays in the history
  - remember:
      text: "{{ event.name }} says: {{ steps.parse.text[:2000] }}"
      source: "{{ steps.move.path }}"
