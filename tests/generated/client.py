"""Uses the client that openapi-python-client makes of the description."""

import importlib
import io
import json
import os
import pkgutil

import nexus_api
from nexus_api.api.files import read, write
from nexus_api.api.history import versions
from nexus_api.models import Error
from nexus_api.types import File

for module in pkgutil.walk_packages(nexus_api.__path__, "nexus_api."):
    importlib.import_module(module.name)

client = nexus_api.AuthenticatedClient(os.environ["NEXUS_URL"], os.environ["NEXUS_API_KEY"])
path, content = "from python/café.bin", bytes(range(256))
for _ in range(2):
    changed = write.sync(path, client=client, body=File(io.BytesIO(content)), parents=True)
    assert changed.stat.size == 256, changed
assert read.sync(path, client=client).payload.read() == content
assert len(versions.sync(client=client, path=f"/{path}")) == 2
missing = read.sync("missing", client=client)
assert isinstance(missing, Error) and missing.error.kind == "not_found", missing

with open("api.json", encoding="utf-8") as file:
    paths = json.load(file)["paths"].values()
operations = [one for path in paths for name, one in path.items() if name != "parameters"]
assert len({one["operationId"] for one in operations}) == len(operations)
assert all(answer["description"] for one in operations for answer in one["responses"].values())
