# For openapi-python-client: what the media types that it does not know are made of.
content_type_overrides:
  application/x-ndjson: text/plain
  application/offset+octet-stream: application/octet-stream
  application/vnd.nexus.zone-archive: application/octet-stream
  application/zip: application/octet-stream
post_hooks: []
