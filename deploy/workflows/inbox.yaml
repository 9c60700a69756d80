description: Files the PDFs that arrive in inbox, and remembers what they say.
on:
  files: { paths: inbox/*.pdf, settle: 200ms }
steps:
  # A restricted inbox keeps its archive inside, so that filing shows a document to nobody new.
  - parse: { to: "{{ 'inbox/' if event.restricted }}archive/{{ event.stem }}.txt" }
  - tag: { add: [filed, "{{ event.time[:4] }}"] }
  - move:
      to: "{{ 'inbox/' if event.restricted }}archive/"
      replace: true   # an earlier one of its name stays in the history
  # This goes to the personal memories of whoever enabled the workflow.
  - remember:
      text: "{{ event.name }} says: {{ steps.parse.text[:2000] }}"
      source: "{{ steps.move.path }}"
