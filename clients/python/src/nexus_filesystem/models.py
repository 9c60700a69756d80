"""The responses of the API as frozen dataclasses, and the typed dictionaries that requests contain."""

from ._codec import Model
from ._generated.models import *  # noqa: F403
from ._generated.models import Changed


class Content(Model):
    """Bytes of a file, with the etag and number of the version that they belong to."""

    data: bytes
    etag: str
    version: int
    revision: int


class Written(Changed):
    """The result of a write. If `merged` is set, the file also has lines that others changed."""

    merged: bool = False
