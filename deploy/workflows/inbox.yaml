description: Files the PDFs that arrive in inbox, and remembers what they say.
on:
  files: { paths: inbox/*.pdf, settle: 200ms }
steps:
  # If the inbox is restricted, the archive stays inside it, so that nobody gains access to a document.
  - parse: { to: "{{ 'inbox/' if event.restricted }}archive/{{ event.stem }}.txt" }
  - tag: { add: [filed, "{{ event.time[:4] }}"] }
  - move:
      to: "{{ 'inbox/' if event.restricted }}archive/"
      replace: true   # an existing file with the same name is replaced, but stays in the history
  # The memory is stored in the personal directory of the user who enabled the workflow.
  - remember:
      text: "{{ event.name }} says: {{ steps.parse.text[:2000] }}"
      source: "{{ steps.move.path }}"
